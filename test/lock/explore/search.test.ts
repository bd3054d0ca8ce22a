import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Finding } from "../../../harness/contracts/check.ts";
import { HarnessError } from "../../../harness/core/errors.ts";
import { isRealFault, serializeFault } from "../../../harness/lock/explore/faults.ts";
import { describeScheduleSteps, parseSchedule, type Schedule } from "../../../harness/lock/explore/schedule.ts";
import { searchForKnownDefect, searchForLockDefects } from "../../../harness/lock/explore/search.ts";
import { finding, holder, lock, outcomeWith } from "./fake-outcomes.ts";

/**
 * Sets up a fake search whose schedules take 1 ms each. A finding with `isWarning` is reported as a warning at 300 ms.
 */
function fakeSearch(findingsOf: (schedule: Schedule) => Finding[], more = {}) {
  const seen = { defects: [], counts: [], played: [] };
  const outcomeOf = (schedule: Schedule) => {
    const all = findingsOf(schedule);
    const moment = { atMs: 300, holders: [], sent: { command: "DEL", worker: 2 } };
    const warnings = all.filter(({ isWarning }) => isWarning);
    return outcomeWith({
      findings: all.filter(({ isWarning }) => !isWarning),
      warnings,
      moments: Object.fromEntries(warnings.map((one) => [`${one.check}: ${one.class}`, [moment]])),
      order: JSON.stringify(schedule.faults.map(({ name }) => name)),
    });
  };
  const run = async (schedule: Schedule) => {
    seen.played.push(schedule);
    return { outcome: outcomeOf(schedule), cpuMs: 1 };
  };
  const options = {
    lock,
    holder: undefined,
    seed: 1,
    budget: { timeMs: 150 },
    runners: [run],
    confirm: async (schedule: Schedule) => outcomeOf(schedule),
    onProgress: ({ schedules }) => seen.counts.push(schedules),
    onDefects: (all) =>
      seen.defects.push(...all.filter((one) => !seen.defects.some(({ schedule }) => schedule === one.schedule))),
    ...more,
  };
  return { seen, options, run };
}

/** Runs a fake search. A defect appears in `defects` again each time the search finds a better schedule for it. */
async function searched(findingsOf: (schedule: Schedule) => Finding[], more = {}) {
  const { seen, options } = fakeSearch(findingsOf, more);
  return { ...(await searchForLockDefects(options)), ...seen };
}

const has = (name: string) => (schedule: Schedule) =>
  schedule.faults.some((fault) => serializeFault(fault).plan.startsWith(`${name}(`));

test("the lock search reports a defect once, with a minimal schedule", async () => {
  const { defects } = await searched((schedule) =>
    has("worker-stop")(schedule) && schedule.jobs.length >= 2 ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects.map(({ tag }) => tag)).toEqual(["exclusion: broken promise"]);
  const [{ schedule } = { schedule: undefined }] = defects;
  expect(schedule?.faults.map(({ name }) => name)).toEqual(["worker-stop"]);
  expect(schedule).toMatchObject({ workers: 1, jobs: [{ key: "k1" }, { key: "k1" }] });
  expect(schedule?.commandTimeoutMs).toBeUndefined();
});

test("a search that finds nothing runs its minimum of schedules, even after its time is up", async () => {
  const budget = { timeMs: 1, minSchedules: 400 };
  expect((await searched(() => [], { budget })).tried.schedules).toBeGreaterThanOrEqual(400);
  const failing = await searched(() => [finding("exclusion", "broken promise")], { budget });
  expect(failing.tried.schedules).toBeLessThan(400);
});

test("a fault in --skip-faults appears in no targeted or random schedule, and the result names it", async () => {
  const trustsClocks = (schedule: Schedule) =>
    has("worker-clock")(schedule) ? [finding("exclusion", "broken promise")] : [];
  const options = { holder, budget: { schedules: 300 } };
  expect((await searched(trustsClocks, options)).defects).toHaveLength(1);
  const { defects, played, leftOut } = await searched(trustsClocks, { ...options, skipFaults: ["worker-clock"] });
  expect(defects).toEqual([]);
  expect(played.some(has("worker-stop"))).toBe(true);
  expect(leftOut).toEqual(["worker-clock (--skip-faults)"]);
});

test("the search result counts the targeted schedules that could not run", async () => {
  const { run, options } = fakeSearch(() => [], { holder, budget: { schedules: 1 } });
  let refused = 0;
  const refuseTwo = async (schedule) =>
    schedule.faults.length > 0 && ++refused <= 2 ? { outcome: undefined, cpuMs: 1 } : await run(schedule);
  const { leftOut } = await searchForLockDefects({ ...options, runners: [refuseTwo] });
  expect(leftOut).toEqual(["2 aimed schedules whose faults are mutually exclusive"]);
});

const isOnTime = ({ jobs }: Schedule) => jobs.every(({ atMs }) => atMs % 100 === 0);

test("a defect that does not reproduce under other timings is marked as needing exact timing", async () => {
  const { defects } = await searched((schedule) =>
    isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects).toMatchObject([{ needsExactTiming: true, schedule: { jobs: { length: 1 } } }]);
});

test("the lock search reports a timing-sensitive defect again when a later schedule reproduces it reliably", async () => {
  let played = 0;
  const { defects } = await searched((schedule) =>
    ++played > 70 || isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects.map(({ needsExactTiming }) => needsExactTiming)).toEqual([true, false]);
});

test("shrinking a lock schedule keeps a job if the defect would reproduce only with exact timing without it", async () => {
  const { defects } = await searched((schedule) =>
    schedule.jobs.length >= 2 || isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects).toMatchObject([{ needsExactTiming: false, schedule: { jobs: { length: 2 } } }]);
});

test("the lock search reports progress while it shrinks, but does not count shrinking attempts as tested schedules", async () => {
  const { tried, counts, played } = await searched(() => [finding("exclusion", "broken promise")]);
  expect(counts.at(-1)).toBe(tried.schedules);
  expect(played.length).toBeGreaterThan(tried.schedules);
  expect(counts.length).toBeGreaterThan(tried.schedules);
});

/** Returns the defects that the regression test for a stolen key reports. That test's fault is triggered by a DEL. */
async function foundAgain(
  findingsOf: (schedule: Schedule) => Finding[],
  foundAfter = 1,
  tag = "exclusion: broken promise",
) {
  const plan = "delay-request(at=0ms, nth=1, command='DEL', target=client:1, delay=1300ms, for=3s)";
  const schedule = parseSchedule({ workers: 2, jobs: [], faults: [{ plan, told: "" }], seed: 1 });
  const { options } = fakeSearch(findingsOf, { holder });
  const { defects, tried } = await searchForKnownDefect({ schedule, defect: { tag, seed: 1, foundAfter } }, options);
  return { tags: defects.map(({ tag }) => tag), schedules: tried.schedules };
}

test("a regression test finds its ownership defect again even if the lock has changed to another unsafe command", async () => {
  const findingsOf = (schedule: Schedule) =>
    has("redis-oom")(schedule) ? [finding("ownership", "deleted"), finding("exclusion", "released early")] : [];
  expect((await foundAgain(findingsOf, 1, "ownership: extended")).tags).toEqual(["ownership: deleted"]);
});

test("a regression test searches for its lock defect if the stored schedule no longer shows it, and ignores other defects", async () => {
  const under = (name: string, kind: string) => (schedule: Schedule) =>
    has(name)(schedule) ? [finding("exclusion", kind)] : [];
  const tags = ["exclusion: broken promise"];
  expect(await foundAgain(under("delay-request", "broken promise"))).toEqual({ tags, schedules: 1 });
  // Here the defect is reproduced by a targeted schedule.
  expect(await foundAgain(under("redis-oom", "broken promise"))).toMatchObject({ tags });
  // Here the defect is reproduced only by a random schedule.
  expect(
    await foundAgain((schedule) => (schedule.jobsThrow ? [finding("exclusion", "broken promise")] : []), 50),
  ).toEqual({ tags, schedules: 100 });
  expect(await foundAgain(under("redis-oom", "released early"), 1e6)).toEqual({ tags: [], schedules: 500 });
});

test("a defect found in the last schedule is still fully shrunk", async () => {
  let played = 0;
  const { defects } = await searched(() => (++played < 5 ? [] : [finding("exclusion", "broken promise")]), {
    budget: { schedules: 5 },
  });
  expect(defects).toMatchObject([
    { needsExactTiming: false, schedule: { workers: 1, jobs: { length: 1 }, faults: [] } },
  ]);
});

test("the lock search reports a defect again when a later schedule reproduces it in far fewer steps", async () => {
  let played = 0;
  const { defects } = await searched(
    (schedule) => {
      const isShown = ++played > 1_000 || describeScheduleSteps(schedule).length > 3;
      return isShown && schedule.faults.length > 0 ? [finding("exclusion", "broken promise")] : [];
    },
    { budget: { timeMs: 1_200 } },
  );
  expect(defects.map(({ schedule }) => describeScheduleSteps(schedule).length)).toEqual([4, 1]);
});

test("the lock search reports only the root cause if an earlier finding turns out to be its symptom", async () => {
  const { defects } = await searched(
    ({ workers, concurrency }) => [
      ...(workers > 1 ? [finding("hygiene", "token used again")] : []),
      ...(concurrency ? [finding("exclusion", "same holder")] : []),
    ],
    { holder },
  );
  expect(defects.map(({ tag }) => tag)).toEqual(["exclusion: same holder"]);
});

test("two simultaneous holders are attributed to a known bug only in schedules with the fault that triggers it", async () => {
  const tagsWith = async (name: string) => {
    const { defects } = await searched((schedule) => [
      ...(has("worker-clock")(schedule) ? [finding("exclusion", "worker's clock")] : []),
      ...(has(name)(schedule) ? [finding("exclusion", "broken promise")] : []),
    ]);
    return defects.map(({ tag }) => tag).sort();
  };
  expect(await tagsWith("worker-clock")).toEqual(["exclusion: worker's clock"]);
  expect(await tagsWith("worker-stop")).toEqual(["exclusion: broken promise", "exclusion: worker's clock"]);
});

test("the lock search does not report a defect's consequences, such as a duplicate job, as separate defects", async () => {
  const { defects } = await searched((schedule) =>
    has("worker-kill")(schedule) ? [finding("exclusion", "broken promise"), finding("duplicates", "concurrent")] : [],
  );
  expect(defects.map(({ tag, findings }) => [tag, findings.length])).toEqual([["exclusion: broken promise", 2]]);
});

test("the lock search does not report a consequence of an earlier defect as a new defect, even if a schedule shows only that consequence", async () => {
  const { defects, properties } = await searched(
    (schedule) => [
      ...(has("delay-reply")(schedule) ? [finding("liveness", "no grant")] : []),
      ...(has("redis-oom")(schedule) ? [finding("lost work", "never executed")] : []),
    ],
    { holder },
  );
  expect(defects.map(({ tag }) => tag)).toEqual(["liveness: no grant"]);
  // The table of properties still shows both violations.
  expect(properties.map(({ name, state }) => `${name} ${state}`)).toEqual(["liveness violated", "lost work violated"]);
});

test("a failure that no lock can prevent does not hide a real violation of the same kind", async () => {
  let played = 0;
  const { defects } = await searched(() => [{ ...finding("exclusion", "expired hold"), inherent: ++played < 60 }]);
  expect(defects.map(({ inherent }) => inherent)).toEqual([true, false]);
});

test("the search reports a job that outlives its lease once, whatever the symptoms", async () => {
  const { defects } = await searched((schedule) =>
    [
      ...(has("worker-stop")(schedule) ? [finding("late effects", "after a long stop")] : []),
      ...(has("redis-pause")(schedule) ? [finding("exclusion", "expired hold")] : []),
      ...(has("delay-reply")(schedule) ? [finding("duplicates", "concurrent")] : []),
    ].map((one) => ({ ...one, inherent: true })),
  );
  expect(defects).toHaveLength(1);
});

const warning = (check: string, kind: string) => ({ ...finding(check, kind), isWarning: true });

test("the search reports a harmless warning once, and runs a bounded number of schedules to try to turn it into a violation", async () => {
  const { defects, suspicions, played } = await searched(() => [warning("validity", "no key")], {
    budget: { schedules: 200 },
  });
  expect([defects, suspicions.map(({ tag }) => tag)]).toEqual([[], ["validity: no key"]]);
  const provoked = played.filter(({ jobs }) => jobs.some(({ atMs }) => atMs === 305));
  expect(provoked.length).toBeGreaterThan(20);
  expect(provoked.length).toBeLessThan(played.length / 2);
});

test.each([1, 2, 3])(
  "the lock search follows up on a warning until it causes a violation, even with a time budget of zero (seed %i)",
  async (seed) => {
    const isLate = ({ faults }: Schedule) =>
      faults.some(({ name, command }) => name === "delay-request" && command.fromMs === 299);
    const { defects } = await searched(
      (schedule) =>
        isLate(schedule)
          ? [finding("validity", "no key"), finding("exclusion", "broken promise")]
          : [warning("validity", "no key")],
      { holder, seed, budget: { timeMs: 0 } },
    );
    expect(defects.map(({ tag, schedule }) => [tag, schedule.faults.length])).toEqual([["validity: no key", 1]]);
  },
);

test("the search tries to turn a warning into a violation even if it appears in the last schedule", async () => {
  const target = {
    name: "DEL",
    worker: 1,
    job: 1,
    atMs: 2_000,
    earlierMs: [],
    freeAtMs: 2_900,
    lastGrantedJob: 1,
    leaseMs: 1_200,
  };
  const isLate = ({ faults }) =>
    faults.some(({ name, command }) => name === "delay-request" && command.fromMs === 1_980);
  let played = 0;
  const play = async (schedule) =>
    outcomeWith(
      isLate(schedule)
        ? { findings: [finding("ownership", "deleted")] }
        : { targets: ++played === 20 ? { "ownership: unguarded": target } : {} },
    );
  const runners = [async (schedule) => ({ outcome: await play(schedule), cpuMs: 1 })];
  const { defects } = await searched(() => [], { runners, confirm: play, budget: { schedules: 20 }, isBrief: true });
  expect(defects.map(({ tag }) => tag)).toEqual(["ownership: deleted"]);
});

test("a violation that a fresh process cannot reproduce makes the search inconclusive", async () => {
  const { defects, doubt } = await searched(() => [finding("exclusion", "broken promise")], {
    confirm: async () => undefined,
  });
  expect([defects, doubt]).toEqual([[], expect.stringContaining("could not reproduce it in a fresh process")]);
});

test("a lock search with a fixed seed and schedule count gives the same findings, whatever the number and speed of its processes", async () => {
  const findingsOf = (schedule: Schedule) =>
    has("worker-kill")(schedule) && has("reset")(schedule) ? [finding("exclusion", "broken promise")] : [];
  const { options, run } = fakeSearch(findingsOf, { holder, budget: { schedules: 300 } });
  const alone = await searchForLockDefects(options);
  expect([alone.tried.schedules, alone.defects.length]).toEqual([300, 1]);
  const slow = (schedule: Schedule) => sleep(1).then(() => run(schedule));
  expect(await searchForLockDefects({ ...options, runners: [run, slow, sleep(5, run)] })).toEqual(alone);
});

test("the lock search's random schedules include each kind of fault on its own", async () => {
  const { played } = await searched(() => [], { budget: { schedules: 400 } });
  const alone = played.flatMap(({ faults }) => (faults.length === 1 ? [faults[0].name] : []));
  expect([...new Set(alone)].sort()).toEqual([
    "delay-reply",
    "delay-request",
    "error-reply",
    "lose-reply",
    "redis-failover",
    "redis-kill",
    "redis-oom",
    "redis-pause",
    "redis-restart",
    "redis-script-flush",
    "reset",
    "reset-after-apply",
    "worker-clock",
    "worker-kill",
    "worker-stop",
    "worker-terminate",
  ]);
});

test("before its random schedules, the lock search injects each kind of fault at each of the holder's commands", async () => {
  const { played } = await searched(() => [], { holder, budget: { schedules: 1 } });
  const ways = [
    "got the reply 1.3 s late.",
    "it reached Redis 1.3 s late.",
    "got an error reply.",
    "the reply was lost.",
    "its connection was reset before the reply came.",
  ];
  const each = (name: string) => ways.map((way) => `Worker 2 sent its first ${name}, and ${way}`);
  const between = ["paused for 1.3 s.", "died."].map(
    (way) => `Between its first SET and the next DEL, worker 2 ${way}`,
  );
  const withFaults = played.slice(played.findIndex(({ faults }) => faults.some(isRealFault)));
  expect(withFaults.filter(({ faults }) => !faults.some(isRealFault))).toEqual([]);
  expect(withFaults.slice(0, 12).flatMap(describeScheduleSteps)).toEqual([...each("DEL"), ...between, ...each("SET")]);
  expect(withFaults.slice(14, 23).flatMap(describeScheduleSteps)).toEqual([
    "After 0.28 s, worker 2 could not reach server 1 for 1.3 s.",
    "After 0.28 s, Redis went down for 1.3 s.",
    "After 0.32 s, Redis restarted with its keys.",
    "After 0.28 s, the replica fell behind, and was promoted to primary 0.04 s later.",
    "After 0.02 s, worker 2 got SIGTERM.",
    "At the start, worker 2 could not reach server 1 for 1.3 s.",
    "At the start, Redis went down for 1.3 s.",
    "After 0.02 s, Redis restarted with its keys.",
    "At the start, the replica fell behind, and was promoted to primary 0.04 s later.",
  ]);
});

test("the lock search counts each distinct order in which workers took over the lock once", async () => {
  const orders = ["a", undefined, "b", "a", undefined];
  const run = async () => ({ outcome: outcomeWith({ order: orders.shift() }), cpuMs: 1 });
  const { tried } = await searched(() => [], { runners: [run], budget: { schedules: 5 } });
  expect(tried).toEqual({ schedules: 5, takeOverOrders: 2, lastNewOrder: 3 });
});

test("a lock schedule that cannot run uses up the search's time budget, but is not counted as tested", async () => {
  const runners = [async () => ({ outcome: undefined, cpuMs: 50 })];
  expect(await searched(() => [], { runners })).toMatchObject({ tried: { schedules: 0 }, properties: [] });
});

test("a search ends exactly when its time budget is used up", async () => {
  expect(await searched(() => [], { budget: { timeMs: 7 } })).toMatchObject({ tried: { schedules: 7 }, leftOut: [] });
});

test("a check that throws in one schedule makes the whole search inconclusive", async () => {
  const errors = [undefined, "First.", "Second."];
  const runners = [async () => ({ outcome: outcomeWith({ checkError: errors.shift() }), cpuMs: 1 })];
  expect((await searched(() => [], { runners })).doubt).toBe("First.");
  expect((await searched(() => [])).doubt).toBeUndefined();
});

test("the lock search aims its random faults at the Redis commands that the lock was seen to send", async () => {
  const { options, run, seen } = fakeSearch(() => []);
  await searchForLockDefects({
    ...options,
    runners: [(one) => run(one).then(() => ({ outcome: outcomeWith({ commands: ["ZADD"] }), cpuMs: 1 }))],
  });
  expect(seen.played.flatMap(describeScheduleSteps).join()).toContain("ZADD");
});

test("the search gives each job a new key if the lock allows only one completed job per key", async () => {
  const once = { ...lock, capabilities: { ...lock.capabilities, oncePerKey: true } };
  const { played } = await searched(() => [], { lock: once, budget: { schedules: 1 } });
  expect(played[0].jobs.slice(0, 3).map(({ key }) => key)).toEqual(["k1", "k2", "k3"]);
});

test("the lock search later runs variations of random schedules that reached new behavior", async () => {
  const { played } = await searched(() => [], { budget: { schedules: 200 } });
  const varied = played.filter(({ jobs }, index) => played.slice(0, index).some((other) => other.jobs === jobs));
  expect(varied.length).toSatisfy((count) => count > 20 && count < 70);
  expect(varied.some(({ jobs }) => jobs === played[0].jobs)).toBe(false);
});

test("the search runs variants of a failure that no lock can prevent, and reports one example of it", async () => {
  const limit = { ...finding("exclusion", "expired hold"), inherent: true };
  const moments = { "exclusion: expired hold": [{ atMs: 300, holders: [] }] };
  let provoked = 0;
  const run = async ({ jobs }) => {
    provoked += jobs.some(({ atMs }) => atMs === 305);
    return { outcome: outcomeWith({ findings: [limit], moments }), cpuMs: 1 };
  };
  expect((await searched(() => [], { runners: [run], isBrief: true })).limits).toEqual([limit]);
  expect(provoked).toBeGreaterThan(20);
});

test("a regression test keeps searching for its defect if the stored schedule shows only a failure that no lock can prevent", async () => {
  const findingsOf = (schedule: Schedule) => [
    { ...finding("exclusion", "broken promise"), inherent: !has("redis-oom")(schedule) },
  ];
  const { tags, schedules } = await foundAgain(findingsOf);
  expect([tags, schedules > 1]).toEqual([["exclusion: broken promise"], true]);
});

test("a counterexample omits a fault that only makes a race condition more likely", async () => {
  const { defects } = await searched((schedule) =>
    has("worker-stop")(schedule) || isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects.map(({ schedule }) => schedule.faults)).toEqual([[]]);
});

test.each([
  [10, false],
  [3_000, true],
])(
  "a lock search that has found a defect ends early only if its schedules are slow (%i ms each: %s)",
  async (cpuMs, hasEndedEarly) => {
    const { options, run } = fakeSearch(() => [finding("exclusion", "broken promise")], { holder });
    const runners = [async (schedule) => ({ ...(await run(schedule)), cpuMs })];
    const result = await searchForLockDefects({ ...options, runners, budget: { schedules: 200 } });
    expect(result).toMatchObject({ hasEndedEarly, defects: [{ tag: "exclusion: broken promise" }] });
    expect(result.tried.schedules < 10).toBe(hasEndedEarly);
    expect(result.defects[0].shrunkInMs).toBeLessThanOrEqual(8_000 + 7 * cpuMs);
  },
);

test.each([true, false])(
  "the search keeps any violation that it found before a simulation process got stuck (violation found: %s)",
  async (isBroken) => {
    const { options, run, seen } = fakeSearch(() => (isBroken ? [finding("exclusion", "broken promise")] : []), {
      holder,
    });
    const stuck = new HarnessError("It never awaits.", { code: "NEVER_YIELDS", exitCode: 2 });
    const searching = searchForLockDefects({
      ...options,
      runners: [(one) => (seen.played.length < 3 ? run(one) : Promise.reject(stuck))],
    });
    if (isBroken) expect((await searching).properties).toMatchObject([{ state: "violated" }]);
    else await expect(searching).rejects.toBe(stuck);
  },
);
