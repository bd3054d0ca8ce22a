// @module-tag gate

import { describe, expect, test } from "vitest";
import type { LockCapabilities } from "../../../harness/contracts/lock-adapter.ts";
import { parseLockPlan } from "../../../harness/contracts/lock-plan.ts";
import { planMatrixCell } from "../../../harness/lock/matrix/cell-plan.ts";
import { brokenLocks } from "../../../workloads/locks/registry.ts";
import { scenarioRegistry, trialScenarios } from "../../../workloads/matrix-cases/registry.ts";
import { cellOf, lockOf, workloads } from "../matrix/matrix-under-test.ts";

const shapes = (["none", "manual", "auto"] as const).flatMap((renewal) =>
  ([1, 5] as const).flatMap((nodes) =>
    (["none", "atomic"] as const).map(
      (fencing): LockCapabilities => ({ renewal, nodes, fencing, client: "any", commandTimeout: "full" }),
    ),
  ),
);
const locks = [
  ...shapes.map((capabilities) =>
    lockOf(`${capabilities.renewal}-${capabilities.nodes}-${capabilities.fencing}`, { capabilities }),
  ),
  lockOf("bullmq", { queue: "bullmq" }),
];

describe.each(scenarioRegistry.map((scenario) => [scenario.name, scenario] as const))(
  "the lock matrix scenario %s",
  (_, scenario) => {
    const applicable = locks.filter((lock) => scenario.notApplicable?.(lock) === undefined);

    test("applies to at least one lock, and gives a valid plan for each lock that it applies to", () => {
      expect(applicable.length).toBeGreaterThan(0);
      for (const lock of applicable) {
        const plan = planMatrixCell(cellOf(lock, scenario), workloads);
        expect(parseLockPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
        const last = plan.rounds[0]?.arrivals.at(-1);
        expect((last?.atUs ?? 0) / 1_000).toBeLessThan(plan.roundMs);
      }
    });

    test("is not counted as tested if the run's history is empty", () => {
      const plan = planMatrixCell(cellOf(applicable[0]!, scenario), workloads);
      const empty = { arm: "any", round: 1, events: [] };
      expect(scenario.reach.length).toBeGreaterThan(0);
      expect(scenario.reach.some(({ reached }) => reached(empty, plan))).toBe(false);
    });

    test("has descriptions that do not end with a full stop", () => {
      for (const text of [scenario.summary, scenario.correctLock, ...scenario.reach.map(({ name }) => name)]) {
        expect(text).toMatch(/[^.]$/);
        expect(text.length).toBeGreaterThan(5);
      }
    });
  },
);

test("the slow-network scenario applies only to locks that can be renewed or might renew themselves", () => {
  const slowNetwork = scenarioRegistry.find(({ name }) => name === "slow-network")!;
  const whyNot = (renewal: LockCapabilities["renewal"], tellsLoss = true) =>
    slowNetwork.notApplicable?.(
      lockOf("any", { capabilities: { renewal, tellsLoss, fencing: "none", nodes: 1, client: "any" } }),
    );
  expect(whyNot("manual")).toBeUndefined();
  expect(whyNot("auto")).toBeUndefined();
  expect(whyNot("none")).toBe("this lock cannot be renewed");
  expect(whyNot("none", false)).toBeUndefined();
});

test("the default lock renewal scenarios use fractional-second TTLs, to expose locks that round them", () => {
  const plans = trialScenarios.map((scenario) => planMatrixCell(cellOf(lockOf("any"), scenario), workloads));
  const telling = plans.filter(({ ttlMs, renewEveryMs }) => ttlMs % 1_000 !== 0 && renewEveryMs !== undefined);
  expect(telling.map(({ ttlMs }) => ttlMs)).toEqual([2_900, 1_900]);
});

test("lock scenario names are unique, and the scenario that should catch each broken lock exists", () => {
  const names = scenarioRegistry.map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
  const missing = brokenLocks.map(({ caughtBy }) => caughtBy?.scenario ?? "").filter((name) => !names.includes(name));
  expect(missing).toEqual([]);
});
