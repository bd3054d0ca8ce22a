// @module-tag gate
// @module-tag build

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

/** A counter that counts a duplicated message twice. If `crashes` is set, it also throws after a restart. */
const defineCounter = (crashes: boolean) => `
const load = (log, { id }) => ({
  apply({ amount, number }) { log = [...log, { id, number, amount }]; },
  receive(theirs) { log = [...log, ...theirs.filter((each) => each.id !== id)]; },
  export: () => log,
  save: () => log,
  value: () => ({ likes: log.reduce((sum, { amount }) => sum + amount, 0) }),
});
export const createAdapter = () => ({
  name: "likes",
  fields: [{ name: "likes", type: "counter" }],
  create: (context) => load([], context),
  load(log, context) {
    if (${crashes} && log.length === 2) throw new TypeError("the log is damaged");
    return load(log, context);
  },
});`;

test("converge announces a new defect while it searches, but not an accepted one", async () => {
  const cwd = folderForTest();
  const search = async (crashes: boolean) => {
    writeFileSync(join(cwd, "likes.mjs"), defineCounter(crashes));
    const line = "converge --crdt ./likes.mjs --seed 1 --threads 1 --schedules 60 --ops 12";
    const { stderr } = await startHarness(line.split(" "), cwd);
    return stderr.split("\n").filter((each) => each.startsWith("Found: "));
  };
  expect(await search(false)).not.toEqual([]);
  await startHarness(["accept"], cwd);
  expect(await search(true)).toEqual([expect.stringMatching(/threw|exception|crash/i)]);
}, 120_000);
