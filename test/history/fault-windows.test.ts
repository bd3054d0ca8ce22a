import { expect, test } from "vitest";
import { faultWindows } from "../../harness/history/fault-windows.ts";
import { indexRoundEvents } from "../../harness/history/round-index.ts";

function windowOf(detail) {
  const common = { round: 1, arm: "set-nx", worker: 0, phase: "info" };
  const fault = { id: "f1", target: "node:2", action: "inject", doneAtNs: 3e9, ...detail };
  const events = [
    { ...common, op: "fault", outcome: "inject", atNs: 1e9, detail: fault },
    { ...common, op: "round", outcome: "healed", atNs: 9e9 },
  ];
  return faultWindows(indexRoundEvents({ arm: "set-nx", round: 1, events }))[0];
}

test("a Redis restart fault lasts until the server answers again, and a flush fault is instantaneous", () => {
  expect(windowOf({ effects: { server: "gone" } })).toMatchObject({ startNs: 1e9, endNs: 3e9, nodes: [2] });
  expect(windowOf({ effects: { takesKeys: "flush" } })).toMatchObject({ startNs: 1e9, endNs: 1e9 });
});

test("a fault on one Redis Cluster node is treated as possibly affecting every key", () => {
  expect(windowOf({ effects: {}, inCluster: true }).nodes).toEqual([]);
});
