import { expect, test } from "vitest";
import { type FaultParameters, type PlannedFault, withSides } from "../../../harness/contracts/fault.ts";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { expandFaults, readFaultPlan } from "../../../harness/faults/plan-language/fault-plan.ts";
import { definitionOf, faultRegistry } from "../../../harness/faults/registry.ts";
import { listFaultErrors, withFaultDefaults } from "../../../harness/lock/plan/stored-fault.ts";

const LINK = "client:1-node:1";

const faultOf = (name: string, target: string, parameters: FaultParameters): PlannedFault =>
  withSides({ id: "f1", name, targets: [target], parameters, trigger: { kind: "at", atMs: 0 } } as const);

test.each<[string, string, FaultParameters, string | undefined]>([
  ["latency", LINK, { base: 5 }, undefined],
  ["worker-clock", "worker:1", { step: -600 }, undefined],
  ["latency", LINK, { base: "5ms" }, 'base must be a number of ms, not "5ms"'],
  ["latency", LINK, { base: -5 }, "base must be at least 0, not -5"],
  ["redis-pause", "node:1", { base: 5 }, "it has no parameter base"],
  ["bandwidth", LINK, {}, "the parameter rate is missing"],
  ["error-reply", LINK, { command: 5 }, "command must be a text, not 5"],
  ["error-reply", LINK, { probability: 2 }, "probability must be at most 1, not 2"],
  ["error-reply", LINK, { nth: 1.5 }, "nth must be a whole number, not 1.5"],
  ["latency", LINK, { base: 5, direction: 1 }, "direction must be one of"],
  ["partition", LINK, { a: "client:1", b: 1 }, 'b must be a string such as "client:1+node:2", not 1'],
  ["partition", LINK, { a: "node:1", b: "client:1" }, undefined],
  [
    "partition",
    LINK,
    { a: "client:2", b: "node:1" },
    'its targets must be the links between a and b: ["client:2-node:1"]',
  ],
  ["partition", LINK, { a: "client:1" }, "a also needs b"],
  ["latency", LINK, { base: 5, jitter: 2, p99: 50 }, "p99 and jitter are mutually exclusive"],
  ["latency", LINK, { base: 50, p99: 5 }, "p99 must not be less than base"],
  ["worker-stop", "node:1", {}, 'its target must be a worker, not "node:1"'],
  ["worker-stop", "worker:any", {}, 'its target must be a worker, not "worker:any"'],
])(
  "a stored plan's fault is validated against its definition (%s on %s with the parameters %o: %s)",
  (name, target, parameters, mistake) => {
    const fault = faultOf(name, target, parameters);
    const [first] = listFaultErrors(fault, definitionOf(name));
    expect(first).toEqual(mistake && expect.stringContaining(mistake));
  },
);

test("a stored plan is invalid if it gives a duration to an instantaneous fault such as a worker kill", () => {
  const fault = { ...faultOf("worker-kill", "worker:1", {}), forMs: 5 };
  expect([...listFaultErrors(fault, definitionOf(fault.name))]).toEqual([
    expect.stringContaining("cannot have a duration (forMs)"),
  ]);
});

test("a stored fault's missing parameters get their defaults", () => {
  const { parameters } = withFaultDefaults(faultOf("partition", LINK, { direction: "replies" }));
  expect(parameters).toEqual({ way: "both", direction: "replies", mode: "hold", toxicity: 1 });
});

test("every fault that the plan language generates passes validation", () => {
  const counts = { nodes: 3, workers: 3, sentinels: 3 };
  const context = { faults: faultRegistry, counts, topology: "sentinel", roundMs: 600_000, rounds: 1 } as const;
  const plan = readFaultPlan({ name: "test", text: "random(faults=20)" }, context);
  const faults = Array.from({ length: 30 }, (_, seed) =>
    expandFaults(plan, context, () => randomStream(seed, "faults")),
  );
  expect(faults.flat().flatMap((fault) => [...listFaultErrors(fault, definitionOf(fault.name))])).toEqual([]);
});
