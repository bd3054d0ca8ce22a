import { resolve } from "node:path";
import { expect, test } from "vitest";
import { nameBinaries } from "../../harness/lock/sweep/servers.ts";
import { planLockRun } from "../support/lock-request.ts";

const planSteps = ({ sweep }) => sweep.values.map((value) => sweep.planOf({ ...sweep.first, value }));

test("each topology gets the same jobs in the user's order, and its own meaning of a failover", async () => {
  const plans = planSteps(await planLockRun({ sweep: "topology=sentinel, redlock", faults: "failover" }));
  expect(plans.map(({ topology, rounds }) => [topology, rounds[0].faults[0].name])).toEqual([
    ["sentinel", "redis-failover"],
    ["redlock", "redis-kill"],
  ]);
  expect(plans[1].rounds[0].arrivals).toEqual(plans[0].rounds[0].arrivals);
});

test("a sweep of binaries resolves their paths, and keeps the benchmarks", async () => {
  const { sweep, benchmarks } = await planLockRun({ sweep: "redis-bin=b,/opt/a" });
  expect(sweep.names).toEqual([resolve("b"), "/opt/a"]);
  expect(benchmarks).toEqual(["latency", "throughput"]);
});

test("a sweep of the servers may run as fast as possible", async () => {
  const plans = planSteps(await planLockRun({ sweep: "topology=single,cluster", rate: "max" }));
  expect(plans.map(({ load }) => load.kind)).toEqual(["max", "max"]);
});

test.each([
  [{ sweep: "topology=single" }, "two or more"],
  [{ sweep: "topology=single,clustr" }, 'Did you mean "cluster"?'],
  [{ sweep: "redis-bin=a,a" }, "a is in the list twice"],
  [{ topology: "single,cluster" }, "use --sweep topology=single,cluster"],
  [{ sweep: "topology=single,cluster", redis: "redis://127.0.0.1:1" }, "remove --redis"],
  [{ sweep: "redis-bin=a,b", virtual: "true" }, "remove --virtual"],
  [{ sweep: "topology=sentinel,single", faults: "failover" }, "does not work with the topology single"],
  [{ sweep: "topology=redlock,single", lock: "redlock" }, "needs 5 independent Redis nodes"],
  [{ sweep: "topology=single,cluster", virtual: "true" }, "cluster cannot be simulated"],
  [{ sweep: "topology=single,cluster", queueOn: "lock" }, "remove --queue-on"],
])("%j is refused before the start", async (options, message) => {
  await expect(planLockRun(options)).rejects.toMatchObject({ exitCode: 64, message: expect.stringContaining(message) });
});

test("two builds of one version get different names", () => {
  const [redis, valkey] = [
    { flavour: "redis", version: "8.8.0" },
    { flavour: "valkey", version: "9.1.0" },
  ] as const;
  expect(nameBinaries([redis, valkey, redis])).toEqual(["Redis 8.8.0 (1)", "Valkey 9.1.0", "Redis 8.8.0 (3)"]);
});
