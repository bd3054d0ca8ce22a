import { describe, expect, test } from "vitest";
import type { LockCapabilities } from "../../../../harness/contracts/lock-adapter.ts";
import { parseLockPlan } from "../../../../harness/contracts/lock-plan.ts";
import { planMatrixCell } from "../../../../harness/lock/matrix/cell-plan.ts";
import { brokenLocks } from "../../../../workloads/locks/registry.ts";
import { scenarioRegistry, trialScenarios } from "../../../../workloads/matrix-cases/registry.ts";
import { cellOf, lockOf, workloads } from "../../../unit/harness/lock/matrix/matrix-under-test.ts";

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

describe.each(scenarioRegistry.map((scenario) => [scenario.name, scenario] as const))("scenario %s", (_, scenario) => {
  const applicable = locks.filter((lock) => scenario.notApplicable?.(lock) === undefined);

  test("applies to some lock, and gives a plan that can be run for each of them", () => {
    expect(applicable.length).toBeGreaterThan(0);
    for (const lock of applicable) {
      const plan = planMatrixCell(cellOf(lock, scenario), workloads);
      expect(parseLockPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
      const last = plan.rounds[0]?.arrivals.at(-1);
      expect((last?.atUs ?? 0) / 1_000).toBeLessThan(plan.roundMs);
    }
  });

  test("is not reached by a history in which nothing happened", () => {
    const plan = planMatrixCell(cellOf(applicable[0]!, scenario), workloads);
    const empty = { arm: "any", round: 1, events: [] };
    expect(scenario.reach.length).toBeGreaterThan(0);
    expect(scenario.reach.some(({ reached }) => reached(empty, plan))).toBe(false);
  });

  test("says what it is, in sentences without a full stop", () => {
    for (const text of [scenario.summary, scenario.correctLock, ...scenario.reach.map(({ name }) => name)]) {
      expect(text).toMatch(/[^.]$/);
      expect(text.length).toBeGreaterThan(5);
    }
  });
});

test("a job outlives its TTL only where the lock can be renewed, or may renew itself", () => {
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

test("a default run renews locks, and its TTLs are no whole seconds, so that a lock that rounds them is found", () => {
  const plans = trialScenarios.map((scenario) => planMatrixCell(cellOf(lockOf("any"), scenario), workloads));
  const telling = plans.filter(({ ttlMs, renewEveryMs }) => ttlMs % 1_000 !== 0 && renewEveryMs !== undefined);
  expect(telling.map(({ ttlMs }) => ttlMs)).toEqual([2_900, 1_900]);
});

test("names are unique, and each broken lock's scenario is there", () => {
  const names = scenarioRegistry.map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
  const missing = brokenLocks.map(({ caughtBy }) => caughtBy?.scenario ?? "").filter((name) => !names.includes(name));
  expect(missing).toEqual([]);
});
