import { describe, expect, test } from "vitest";
import { parseLockPlan } from "../../../harness/contracts/lock-plan.ts";
import { planFailureTrials, planMatrixCell } from "../../../harness/lock/matrix/cell-plan.ts";
import { trialScenarios } from "../../../workloads/matrix-cases/registry.ts";
import { cellOf, lockOf, scenarioOf, workloads } from "./matrix-under-test.ts";

const fenced = { renewal: "none", fencing: "atomic", nodes: 1, client: "x" } as const;

describe("a matrix cell's plan", () => {
  const plan = planMatrixCell(cellOf(lockOf("a"), scenarioOf("s")), workloads);

  test("the plan of a lock-scenario test has one lock and one round, and survives a JSON round trip", () => {
    expect(plan.arms.map(({ name, role }) => [name, role])).toEqual([["a", "lock"]]);
    expect(plan.rounds).toHaveLength(1);
    expect(plan.rounds[0]?.arrivals).toEqual([
      { job: "j1", key: expect.stringMatching(/:k1$/), atUs: 10_000, durationUs: 50_000 },
    ]);
    expect(parseLockPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
  });

  test("the plan of a lock-scenario test makes its random choices from that test's seed", () => {
    const targets = (seed: number) =>
      planMatrixCell(cellOf(lockOf("a"), scenarioOf("s"), { seed }), workloads).rounds[0]?.faults[0]?.targets[0];
    expect(targets(7)).toBe(plan.rounds[0]?.faults[0]?.targets[0]);
    expect(new Set([1, 2, 3, 4, 5, 6, 7, 8].map(targets))).toEqual(new Set(["worker:1", "worker:2"]));
  });

  test("the plan of a lock-scenario test gives the job queue its own Redis, away from the faults, and has the servers that the lock needs", () => {
    expect(plan).toMatchObject({ topology: "single", queueOn: "own", proxied: true });
    const quorum = lockOf("q", { capabilities: { ...fenced, fencing: "none", nodes: 5 } });
    expect(planMatrixCell(cellOf(quorum, scenarioOf("s")), workloads)).toMatchObject({ topology: "redlock" });
  });

  test("the plan of a lock-scenario test gives locks with fencing tokens a job that uses them", () => {
    expect(plan.job.name).toBe("webhook");
    expect(planMatrixCell(cellOf(lockOf("f", { capabilities: fenced }), scenarioOf("s")), workloads).job.name).toBe(
      "invoice",
    );
  });

  test("a lock-scenario test uses an acknowledgement order that its queue supports, and checks for redelivery only with --ack inside", () => {
    expect(plan).toMatchObject({ ack: "inside", arms: [{ look: true }] });
    const inside = planMatrixCell(cellOf(lockOf("b", { queue: "bullmq" }), scenarioOf("s")), workloads);
    expect(inside).toMatchObject({ queue: { name: "bullmq" }, ack: "after", arms: [{ look: false }] });
  });

  test("the plan of a lock-scenario test divides a fixed number of lock cycles among the workers", () => {
    const cycles = scenarioOf("c", {
      plan: () => ({
        workers: 3,
        ttlMs: 100,
        visibilityMs: 100,
        load: { cycles: 100, inFlight: 4, holdMs: 20 },
        faults: "",
        roundMs: 1_000,
      }),
    });
    expect(planMatrixCell(cellOf(lockOf("a"), cycles), workloads).load).toEqual({
      kind: "max",
      inFlight: 4,
      holdMs: 20,
      cycles: 34,
    });
  });
});

test("a lock that allows only one completed job per key gets no failure test in which jobs share a key", () => {
  const lock = lockOf("a");
  const locks = [{ ...lock, capabilities: { ...lock.capabilities, oncePerKey: true } }];
  const scenarios = trialScenarios.filter(({ name }) => name === "contention" || name === "short-lease");
  expect(scenarios.map((scenario) => scenario.notApplicable?.(locks[0]!))).toEqual([undefined, undefined]);
  expect(planFailureTrials({ scenarios, locks, seed: 1, rounds: 1 }, workloads)).toEqual([]);
});
