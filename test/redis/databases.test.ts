// @module-tag long
// @module-tag build

// Redirected Redis URLs keep their database numbers, and `--bullmq` adds its jobs to the workers' database.
import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const FILES = {
  "app.env": "REDIS_URL=redis://127.0.0.1:1/2\nQUEUE_URL=redis://127.0.0.1:1/5",
  "worker.mjs": `import { Worker } from "bullmq";
const { REDIS_URL, QUEUE_URL } = process.env;
if (!REDIS_URL.endsWith("/2") || !QUEUE_URL.endsWith("/5")) throw new Error("got " + REDIS_URL + " " + QUEUE_URL);
new Worker("mail", async ({ data }) => console.log("sent", data.id), { connection: { url: QUEUE_URL } });`,
};

test.each([
  ["passed", "--virtual --cores 1 --faults none"],
  ["passed", "--network private --workers 1 --jobs 5 --faults none"],
  ["failed", "--only-faults redeliver"],
])(
  "harness app supports a BullMQ queue in a different Redis database than REDIS_URL names (status %s with %s)",
  async (status, flags) => {
    const options = ["--json", "--bullmq", "mail", "--effect", "sent (\\S+)", ...flags.split(" ")];
    const command = ["node", "--env-file=app.env", "worker.mjs"];
    const { stdout, stderr } = await startHarness(["app", ...options, "--", ...command], project(FILES, ["bullmq"]));
    expect(JSON.parse(stdout || "{}").status, stderr + stdout.slice(0, 3000)).toBe(status);
  },
);
