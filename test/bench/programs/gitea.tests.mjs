// Imitates API tests for Gitea: it writes comments and reads each one back. It saves its duration to the given file.
import { writeFileSync } from "node:fs";
import scenario from "./gitea.scenario.mjs";

const ROUNDS = 100;

const client =
  ({ headers }) =>
  async (path, { method, json } = {}) => {
    const init = { method, body: JSON.stringify(json), headers: { ...headers, "content-type": "application/json" } };
    const response = await fetch(process.env.BASE_URL + path, init);
    if (!response.ok) throw new Error(`${path} got ${response.status}.`);
    return response;
  };

const state = await scenario.setup({ client });
for (let round = 0; round < ROUNDS; round++) {
  const { id } = await (await scenario.actions.comment(state)).json();
  await (await state.ann(`/api/v1/repos/ann/shop/issues/comments/${id}`)).json();
}
writeFileSync(process.argv[2], String(process.uptime()));
