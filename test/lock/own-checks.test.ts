import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { judgeLock } from "../../harness/lock/judge.ts";
import { loadCustomChecks, resolveCustomCheckFiles } from "../../harness/lock/own-checks.ts";
import { execution, runOf } from "./checks/hand-written.ts";

const folder = mkdtempSync(join(tmpdir(), "holdfast-checks-"));
afterAll(() => rmSync(folder, { recursive: true }));

let files = 0;
async function checksOf(source: string) {
  const file = `check-${++files}.mjs`;
  writeFileSync(join(folder, file), source);
  return await loadCustomChecks({ checks: await resolveCustomCheckFiles([file], folder) });
}

async function rowOf(fields: string, token = "short") {
  const checks = await checksOf(`export default { name: "long tokens", ${fields} };`);
  const run = runOf(execution({ worker: 1, acquire: [0, 10, { token }], release: [20, 30] }));
  return judgeLock(run, { checks }).properties.find(({ name }) => name === "long tokens");
}

const SHORT_TOKENS = `check: ({ armRounds: [{ arm, events }] }) => events.filter(({ token }) => token?.length < 16)
  .map((event) => ({ check: "long tokens", class: "short", arm, count: 1, message: "Too short.", evidence: [event] }))`;

test("a user-defined check is reported as a property that passed or was violated", async () => {
  expect(await rowOf(SHORT_TOKENS)).toMatchObject({ state: "violated", message: "Too short." });
  expect(await rowOf(SHORT_TOKENS, "a-token-that-is-long-enough")).toMatchObject({ state: "held" });
  const warns = `${SHORT_TOKENS}, classes: { short: { title: "Short", why: "It is short.", suspicion: true } }`;
  expect(await rowOf(warns)).toMatchObject({ state: "held" });
});

test.each([
  ['check() { throw new Error("boom"); }', "boom"],
  ["needsTrace: true, check: () => []", "needs a command trace"],
  ['check: () => [], doubts: () => ["Too few tokens."]', "Too few tokens."],
])("a user-defined check with %s is reported as not tested, with the reason", async (fields, why) => {
  expect(await rowOf(fields)).toMatchObject({ state: "not tested", message: expect.stringContaining(why) });
});

test.each([
  ['export default { name: "mine" };', "`check`: must be a function"],
  ['export default { name: "ownership", check: () => [] };', 'the name "ownership" is taken'],
  ['const one = { name: "a", check: () => [] }; export const checks = [one, one];', 'the name "a" is taken'],
])("the invalid --check module %s is rejected with the reason", async (source, problem) => {
  await expect(checksOf(source)).rejects.toMatchObject({
    code: "BAD_CHECK",
    message: expect.stringContaining(problem),
  });
});
