import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { type OptionSource, optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { orderArmRounds } from "../../harness/lock/run/planned-rounds.ts";

const request = (flags: OptionSource["texts"] = {}) =>
  makeLockRequest(resolveOptions(lockOptionTable, [optionSourceFromFlags({ seed: ["1"], ...flags })]), {
    cwd: tmpdir(),
    argv: ["lock"],
    file: undefined,
  });

/** The time allowed between two rounds for workers to connect and servers to be flushed, in ms. */
const PAUSE_MS = 1_000;

test("the default lock run is planned to take no longer than 90 s", async () => {
  const { plan } = await request();
  const plannedRounds = orderArmRounds(plan, true);
  const arms = plannedRounds.flatMap((armRound) => [armRound, ...(armRound.companions ?? [])]);
  expect(arms.map(({ arm }) => arm.name)).toEqual(expect.arrayContaining(["none", "set-nx"]));
  expect(plan.trials?.length).toBeGreaterThan(0);
  const plannedMs = plannedRounds.reduce((sum, armRound) => sum + armRound.plan.roundMs + PAUSE_MS, 0);
  expect(plannedMs).toBeLessThanOrEqual(90_000);
});

test("harness lock's default faults are allowed on an external Redis server, but an explicit Redis pause is rejected", async () => {
  const { plan } = await request({ redis: ["redis://127.0.0.1:1"] });
  const names = plan.rounds.flatMap(({ faults }) => faults.map(({ name }) => name));
  expect(names).toEqual(expect.arrayContaining(["partition", "worker-stop"]));
  await expect(request({ redis: ["redis://127.0.0.1:1"], faults: ["redis-pause(for=1s)"] })).rejects.toThrow(
    "would affect other clients",
  );
});

test("harness lock --sweep keys plans one acquire loop per worker, and no extra failure scenarios", async () => {
  const { sweep, searchedLocks, replay } = await request({ sweep: ["keys=8,1"] });
  const plan = sweep!.planOf({ ...sweep!.first, value: 8 });
  expect(sweep!.first.value).toBe(1);
  expect(plan.load).toEqual({ kind: "max", inFlight: 1, hotKeys: { count: 8, holdMs: 2, retryAfterMs: 10 } });
  expect([plan.trials, searchedLocks]).toEqual([undefined, []]);
  expect(replay).toBe("npx harness lock --sweep keys=8,1 --seed 1");
});

test("--sweep pause gives each step its own faults", async () => {
  const { sweep } = await request({ sweep: ["pause=0,1s,8s"] });
  const pausesMs = (value: number) =>
    sweep!
      .planOf({ ...sweep!.first, value })
      .rounds[0]!.faults.flatMap(({ name, forMs }) => (name === "redis-pause" ? forMs : []));
  expect([0, 1_000, 8_000].map(pausesMs)).toEqual([[], [1_000, 1_000], [8_000]]);
});

test("--sweep ttl fits its load and values to the job times", async () => {
  const { sweep, plan, virtual } = await request({ sweep: ["ttl"], jobTime: ["5s-40s"] });
  expect([virtual, sweep!.values]).toEqual([true, [5_000, 8_000, 14_000, 23_000, 39_000, 67_000]]);
  expect(plan.arms.map(({ name }) => name)).toEqual(["set-nx", "set-nx-renewing"]);
  const jobsMs = plan.rounds[0]!.arrivals.map(({ durationUs }) => durationUs / 1_000);
  expect(jobsMs.length).toBeGreaterThanOrEqual(150);
  expect(jobsMs.filter((ms) => ms < 5_000 || ms > 40_000)).toEqual([]);
  expect(plan.rounds[0]!.faults.filter(({ name }) => name === "worker-kill")).toHaveLength(6);
  const seeds = [1, 2].map((confirmation) => sweep!.planOf({ ...sweep!.first, confirmation }).seed);
  expect(new Set([plan.seed, ...seeds]).size).toBe(3);
});

test("harness lock --sweep rate plans one no-lock baseline and no faults, and begins at the given rate", async () => {
  const { plan } = await request({ sweep: ["rate"], rate: ["100/s"] });
  expect(plan.arms.map(({ name }) => name)).toEqual(["none", "set-nx"]);
  expect(plan.rounds.map(({ arrivals, faults }) => [arrivals.length, faults.length])).toEqual([
    [150, 0],
    [150, 0],
  ]);
});

const faultsOf = async (flags: OptionSource["texts"]) =>
  (await request(flags)).plan.rounds.map(({ faults }) => faults.map(({ id: _, ...fault }) => fault));

test("--jitter, --pause and --clock-offset resize their faults, and keep the rest of the plan", async () => {
  const { plan } = await request();
  const expected = structuredClone(plan);
  for (const { faults } of expected.rounds) {
    const named = (name: string) => faults.find((fault) => fault.name === name)!;
    Object.assign(named("latency").parameters, { p99: 50 });
    Object.assign(named("redis-pause"), { forMs: 1_000 });
    Object.assign(named("worker-clock").parameters, { offset: -5_000 });
  }
  expect((await request({ jitter: ["50ms"], pause: ["1s"], clockOffset: ["-5s"] })).plan).toEqual(expected);
  expect((await request({ jitter: ["1.5ms"], pause: ["2s"], clockOffset: ["1m"] })).plan).toEqual(plan);
  expect((await faultsOf({ jitter: ["50us"] }))[0]![0]!.parameters).toMatchObject({ base: 0.05, p99: 0.05 });
});

test.each([
  ["jitter", "latency", {}],
  ["pause", "redis-pause", {}],
  ["pause", "partition", { redis: ["redis://127.0.0.1:1"] }],
  ["clockOffset", "worker-clock", {}],
])(
  "setting %s to 0 removes the fault %s, and the other faults keep their times and targets",
  async (flag, name, flags) => {
    const all = await faultsOf(flags);
    expect(all[0]!.map((fault) => fault.name)).toContain(name);
    const others = all.map((faults) => faults.filter((fault) => fault.name !== name));
    expect(await faultsOf({ ...flags, [flag]: ["0"] })).toEqual(others);
  },
);

test("--pause 20s lengthens the rounds, so that the default faults can pause a worker after Redis has resumed", async () => {
  const { plan } = await request({ pause: ["20s"] });
  expect(plan.roundMs).toBe(23_000);
  expect(plan.rounds[0]!.faults.slice(2)).toMatchObject([
    { name: "redis-pause", trigger: { atMs: 400 }, forMs: 20_000 },
    { name: "worker-stop", trigger: { atMs: 20_550 }, forMs: 2_400 },
  ]);
  await expect(request({ pause: ["20s"], duration: ["15s"] })).rejects.toThrow("that fits one round is 22s");
});

test("--pause resizes the pause of a fault profile even if the profile is combined with other faults", async () => {
  const [faults] = await faultsOf({ pause: ["1s"], faults: ["incident, worker-kill(at=1s)"] });
  expect(faults).toContainEqual(expect.objectContaining({ name: "redis-pause", forMs: 1_000 }));
});

test.each([
  [{ jitter: ["50ms"], faults: ["redis-pause(for=1s)"] }, "write jitter(base=200us, p99=50ms) in --faults"],
  [{ pause: ["1s"], faults: ["harsh"] }, "--pause changes only the fault profile default or crashes or incident"],
  [{ pause: ["0"], faults: ["none"] }, "remove --pause and name only the faults that you want"],
  [{ clockOffset: ["1m"], preset: ["incident"] }, "write worker-clock(offset=+60s, target=worker:any) in --faults"],
  [{ jitter: ["5ms"], rate: ["max"] }, "--rate max measures only performance, without faults: remove either --jitter"],
  [{ pause: ["1s"], sweep: ["rate"] }, "--sweep rate measures only performance, without faults: remove either --pause"],
])("an option that sizes a fault is rejected if it affects none of the chosen faults: %j", async (flags, way) => {
  await expect(request(flags)).rejects.toThrow(way);
});

test.each([
  [{ duration: ["12s"] }, 3, 4_000, 2_000, /^$/],
  [{ duration: ["10s"] }, 2, 5_000, 2_000, /2 rounds instead of 3/],
  [{ rounds: ["5"] }, 5, 5_000, 2_000, /--duration 25s/],
  [{ duration: ["15s"], pause: ["5s"] }, 2, 7_500, 5_000, /2 rounds instead of 3/],
  [{ duration: ["10s"], rounds: ["5"] }, 5, 2_000, 800, /pauses are shortened/],
  [{ duration: ["1s"] }, 1, 1_000, 400, /1 round instead of 3.*pauses are shortened/],
])(
  "harness lock with %j plans %d rounds of %d ms with a Redis pause of %d ms",
  async (flags, rounds, roundMs, pauseMs, note) => {
    const { plan, adjustments } = await request(flags);
    const pause = plan.rounds[0].faults.find(({ name }) => name === "redis-pause");
    expect([plan.rounds.length, plan.roundMs, pause.forMs]).toEqual([rounds, roundMs, pauseMs]);
    expect(adjustments.join(" ")).toMatch(note);
  },
);

test("the throughput benchmark runs on the user's own Redis only with --allow-saturation", async () => {
  const redis = ["redis://127.0.0.1:1"];
  expect((await request({ redis })).benchmarks).toEqual(["latency"]);
  expect((await request({ redis, allowSaturation: ["true"] })).benchmarks).toEqual(["latency", "throughput"]);
});

const handlersOfRound = (plan) =>
  orderArmRounds(plan, true)
    .filter(({ round }) => round.round === 1)
    .map((armRound) => [armRound, ...armRound.companions].map(({ arm }) => arm.name));

test("a built-in lock shares its workers with its baselines, a library only with its plain handler, and a user's lock with nothing", async () => {
  const { plan } = await request();
  expect(handlersOfRound(plan)).toEqual([["set-nx", "none-literal", "none", "set-nx, plain handler"]]);
  plan.arms[2].lock.path = plan.arms[2].lock.path.replace("set-nx.js", "npm/redlock-5.js");
  expect(handlersOfRound(plan)).toEqual([
    ["none", "none-literal"],
    ["set-nx", "set-nx, plain handler"],
  ]);
  plan.arms[2].lock.path = "/project/my-lock.ts";
  expect(handlersOfRound(plan)).toEqual([["none", "none-literal"], ["set-nx"], ["set-nx, plain handler"]]);
});

test("with BullMQ, the job handler marks jobs as done unless --ack after is set, and the user's queue options are kept", async () => {
  const { plan } = await request({ queue: ["bullmq(lockDurationMs=700)"] });
  expect(plan).toMatchObject({ ack: "after", usesDoneMarker: true, hasPlainHandler: true });
  expect(plan.queue.options).toMatchObject({ lockDurationMs: 700, stalledIntervalMs: 200 });
  const { plan: plain } = await request({ queue: ["bullmq"], ack: ["after"] });
  expect([plain.usesDoneMarker, plain.hasPlainHandler, plain.queue.options]).toEqual([undefined, undefined, undefined]);
  expect(plain.arms.map(({ look }) => look)).toEqual([false, false]);
});
