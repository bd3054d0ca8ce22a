import { expect, test } from "vitest";
import { parseLockPlan } from "../../harness/contracts/lock-plan.ts";
import { planMatrixCell } from "../../harness/lock/matrix/cell-plan.ts";
import { cellOf, lockOf, scenarioOf, workloads } from "./matrix/matrix-under-test.ts";

const plan = planMatrixCell(cellOf(lockOf("a"), scenarioOf("s")), workloads);
const round = plan.rounds[0]!;
const inRound = (change: object) => ({ rounds: [{ ...round, ...change }] });
const kill = { id: "f1", name: "worker-kill", targets: ["worker:1"], parameters: {}, trigger: { kind: "at", atMs: 0 } };

test.each([
  ["there is no lock or baseline with index 3", inRound({ order: [3] })],
  ["arm 0 is there twice", inRound({ order: [0, 0] })],
  ["job j1 is there twice", inRound({ arrivals: [...round.arrivals, ...round.arrivals] })],
  ["the id f1 is there twice", inRound({ faults: [kill, kill] })],
  ["there is no worker 9", inRound({ faults: [{ ...kill, targets: ["worker:9"] }] })],
  ["the name a is there twice", { arms: [...plan.arms, ...plan.arms] }],
  ["round 1 is there twice", { trials: [{ scenario: "s", plan }] }],
  [
    "there is no lock or baseline with index 1",
    { trials: [{ scenario: "s", plan: { ...plan, ...inRound({ round: 2, order: [1] }) } }] },
  ],
])("an inconsistent lock plan is rejected: %s", (message, change) => {
  expect(() => parseLockPlan({ ...plan, ...change })).toThrow(message);
});

test.each([
  ["an older plan without sides", {}],
  ["a plan in which a was edited", { sides: { a: ["client:3"], b: ["node:1"] } }],
])("a stored partition fault takes its two sides from its parameters a and b: %s", (_, stored) => {
  const partition = { ...kill, name: "partition", parameters: { a: "client:1+client:2", b: "node:1" }, ...stored };
  const { rounds } = parseLockPlan({ ...plan, ...inRound({ faults: [partition] }) });
  expect(rounds[0]?.faults[0]?.sides).toEqual({ a: ["client:1", "client:2"], b: ["node:1"] });
});
