import { expect, test } from "vitest";
import { printPlan } from "../../harness/cli/dry-run.ts";

const plan = {
  schema: "harness.plan/1",
  seed: 7,
  roundMs: 5_000,
  check: null,
  command: ["node", "my worker.js"],
  crdts: [{ name: "a" }, { name: "b", path: "/b.js", argument: "./b.js", options: { keepsKeys: true } }],
};
const json = JSON.stringify(plan);

function printed(wantsJson, isTerminal) {
  let text = "";
  printPlan(json, wantsJson, { stdout: (more) => (text += more), width: 80, isTerminal });
  return text;
}

test("--dry-run prints the plan as a table on a terminal", () => {
  expect(printed(false, true).split("\n").slice(2)).toEqual([
    "  seed     7",
    "  round    5s",
    "  command  node 'my worker.js'",
    "  crdts    name a",
    '           ./b.js {"keepsKeys":true}',
    "",
  ]);
});

test("--dry-run prints the plan as JSON to a pipe, or with --json", () => {
  expect([printed(false, false), printed(true, true)]).toEqual([json, json]);
});
