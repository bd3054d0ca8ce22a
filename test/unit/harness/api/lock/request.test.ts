import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { lockTable, makeLockRequest } from "../../../../../harness/api/lock/request.ts";
import { fromFlags, type Given, resolveOptions } from "../../../../../harness/core/config/option.ts";
import { turnsOf } from "../../../../../harness/lock/run/run.ts";

const request = (flags: Given["texts"] = {}) =>
  makeLockRequest(resolveOptions(lockTable, [fromFlags({ seed: ["1"], ...flags })]), {
    cwd: tmpdir(),
    argv: ["lock"],
    file: undefined,
  });

/** What the plan leaves for the pause between two rounds, in which workers connect and servers are emptied, ms. */
const PAUSE_MS = 1_000;

test("the default run is planned to take no longer than 90 s", async () => {
  const { plan } = await request();
  const turns = turnsOf(plan);
  expect(turns.map(({ arm }) => arm.name)).toEqual(expect.arrayContaining(["none", "set-nx"]));
  expect(plan.trials?.length).toBeGreaterThan(0);
  const plannedMs = turns.reduce((sum, turn) => sum + turn.plan.roundMs + PAUSE_MS, 0);
  expect(plannedMs).toBeLessThanOrEqual(90_000);
});

test("the default faults need no permission on a server of somebody else", async () => {
  const { plan } = await request({ redis: ["redis://127.0.0.1:1"] });
  const names = plan.rounds.flatMap(({ faults }) => faults.map(({ name }) => name));
  expect(names).toEqual(expect.arrayContaining(["partition", "worker-stop"]));
  await expect(request({ redis: ["redis://127.0.0.1:1"], faults: ["redis-pause(for=1s)"] })).rejects.toThrow(
    "would hurt others",
  );
});

test("a sweep of keys lets one cycle of each worker compete, and has no trials", async () => {
  const { sweep, searchedLocks, replay } = await request({ sweep: ["keys=8,1"] });
  const plan = sweep!.planOf({ ...sweep!.first, value: 8 });
  expect(sweep!.first.value).toBe(1);
  expect(plan.load).toEqual({ kind: "max", inFlight: 1, hotKeys: { count: 8, holdMs: 2, retryAfterMs: 10 } });
  expect([plan.trials, searchedLocks]).toEqual([undefined, []]);
  expect(replay).toBe("npx harness lock --sweep keys=8,1 --seed 1");
});

test("a sweep of the rate has one baseline and no faults, and begins at the given rate", async () => {
  const { plan } = await request({ sweep: ["rate"], rate: ["100/s"] });
  expect(plan.arms.map(({ name }) => name)).toEqual(["none", "set-nx"]);
  expect(plan.rounds.map(({ arrivals, faults }) => [arrivals.length, faults.length])).toEqual([
    [150, 0],
    [150, 0],
  ]);
});
