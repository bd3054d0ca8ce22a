// @module-tag long
// @module-tag build

// A decoy has the symptom of a well-known race condition, but that race's usual fix would not help.
import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const FIX_BY_ACTION = {
  limit: /^In a transaction, lock a shared row/,
  join: /^The second INSERT changed no row/,
  redeem: /^The second UPDATE changed no row/,
  view: /FOR UPDATE in a transaction/,
  cancel: /^In a transaction, lock a shared row/,
};

test("each decoy gets the fix that suits it", async () => {
  const [scenario, schema, server] = ["decoys.scenario.mjs", "schema.sql", "server.mjs"].map((name) =>
    resolve("test/fixtures/race-decoys", name),
  );
  const options = ["--virtual", "--seed", "1", "--faults", "none", "--scenario", scenario, "--postgres", schema];
  const { stdout } = await startHarness(["app", ...options, "--json", "--", "node", server], folderForTest());
  const { counterexample, further } = JSON.parse(stdout);
  const upgrade = [counterexample, ...further].find(({ kind }) => kind.startsWith("upgrade"));
  expect(JSON.stringify(upgrade)).toContain("Deadlock");
  expect(JSON.stringify(upgrade)).not.toContain("same order");
  const fixes = Object.fromEntries([counterexample, ...further].map(({ kind, fix }) => [kind.split(" ")[0], fix]));
  for (const [action, fix] of Object.entries(FIX_BY_ACTION)) expect.soft(fixes[action], action).toMatch(fix);
});
