import { expect, test } from "vitest";
import { readFaultPlan } from "../../harness/faults/plan-language/fault-plan.ts";
import { expandAppFaults, makeFaultContext } from "../../harness/jobs/outages/fault-language.ts";
import { resolvePostgresTarget } from "../../harness/postgres/faults.ts";

function listTargets(written: string, hasPostgres = true) {
  const context = makeFaultContext({ workers: 1, topology: "single", hasPostgres, roundMs: 60_000 });
  const text = resolvePostgresTarget(written, context.postgresNode);
  return expandAppFaults(readFaultPlan({ name: "--faults", text }, context), context, 1).flatMap(
    ({ targets }) => targets,
  );
}

test.for([
  ["refuse(for=1s)", ["node:1", "node:2"]],
  ["partition(for=1s, target=client:1-postgres)", ["client:1-node:2"]],
  ["postgres-restart(for=1s)", ["node:2"]],
  ["redis-pause(for=1s)", ["node:1"]],
  ["managed-failover(target=client:1)", ["client:1-node:1"]],
] as const)("in a run with both Redis and PostgreSQL, the fault %s targets %j", ([text, targets]) => {
  expect(listTargets(text)).toEqual(targets);
});

test("a seed gives the same random fault targets with and without PostgreSQL", () => {
  expect(listTargets("random(faults=8)")).toEqual(listTargets("random(faults=8)", false));
});

test("a fault is rejected if its server is missing or of the wrong kind", () => {
  expect(() => listTargets("postgres-restart(for=1s)", false)).toThrow("postgres-restart needs the option postgres");
  expect(() => listTargets("redis-kill(target=postgres)")).toThrow("redis-kill does not apply to the targeted server");
});
