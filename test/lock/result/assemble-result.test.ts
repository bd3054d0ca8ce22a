// @module-tag gate

import { describe, expect, test } from "vitest";
import type { ArmRound } from "../../../harness/contracts/check.ts";
import type { PlannedFault } from "../../../harness/contracts/fault.ts";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import type { LockPlan } from "../../../harness/contracts/lock-plan.ts";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { expandFaults, type PlanContext, readFaultPlan } from "../../../harness/faults/plan-language/fault-plan.ts";
import { faultRegistry } from "../../../harness/faults/registry.ts";
import { assembleLockResult, judgeRun, type LockRunMeta, traceWarnings } from "../../../harness/lock/judge-run.ts";
import { type LockResult, lockResultSchema } from "../../../harness/results/lock-schema.ts";
import {
  armOf,
  arrival,
  attempt,
  blind,
  command,
  execution,
  fault,
  milestone,
  planOf,
  runOf,
  witnessed,
} from "../checks/hand-written.ts";
import { meta } from "./meta.ts";

const stop: PlannedFault = {
  id: "f1",
  name: "worker-stop",
  targets: ["worker:1"],
  parameters: {},
  trigger: { kind: "at", atMs: 2000 },
  forMs: 1000,
};

const planned = (faults: PlannedFault[] = [stop], over: Partial<LockPlan> = {}) =>
  planOf({ rounds: [1, 2].map((round) => ({ round, order: [0, 1], arrivals: [], faults })), ...over });

/** Builds a round of ten jobs, 1 s apart. The jobs listed in `twice` are executed by two workers concurrently. */
function roundOf(arm: string, round: number, { twice = [] as number[], faults = true } = {}): ArmRound {
  const events: HistoryEvent[] = [
    milestone(0, "load-start"),
    milestone(10_000, "load-end"),
    milestone(11_000, "drained"),
  ];
  for (let n = 0; n < 10; n += 1) {
    const [job, at] = [`j${n}`, n * 1000 + 100];
    const key = `k-${job}`;
    events.push(
      ...arrival(job, at, at + 2),
      ...execution({
        worker: 1,
        job,
        key,
        deliver: at + 5,
        acquire: [at + 6, at + 7],
        effect: [at + 500, at + 501],
        ack: [at + 502, at + 505],
        release: [at + 506, at + 507],
      }),
      witnessed(10_500 + n, `${job}/1@1.1`),
    );
    if (!twice.includes(n)) continue;
    events.push(
      ...execution({
        worker: 2,
        job,
        key,
        attempt: 2,
        deliver: at + 200,
        acquire: [at + 201, at + 202],
        effect: [at + 600, at + 601],
        ack: [at + 602, at + 603],
        release: [at + 604, at + 605],
      }),
      witnessed(10_520 + n, `${job}/2@2.1`),
    );
  }
  if (faults) {
    const target = { name: "worker-stop", target: "worker:1" };
    events.push(fault(2000, "inject", target), fault(3000, "heal", target));
  }
  return { arm, round, events: events.map((event) => ({ ...event, arm, round })).sort((a, b) => a.atNs - b.atNs) };
}

function resultOf(plan: LockPlan, armRounds: ArmRound[], over: Partial<LockRunMeta> = {}): LockResult {
  return assembleLockResult({ plan, armRounds }, judgeRun({ plan, armRounds }, { scenarios: [] }), {
    ...meta,
    ...over,
  });
}

/** Adds a second worker's refused request for the first job's lock. */
function contested({ arm, round, events }: ArmRound): ArmRound {
  const refused = attempt(2, [150, 151], { job: "j0", key: "k-j0", attempt: 9 }).map((one) => ({ ...one, arm, round }));
  return { arm, round, events: [...events, ...refused].sort((a, b) => a.atNs - b.atNs) };
}

const powerful = [2, 3, 4];
const run = (controlTwice: number[], lockTwice: number[] = [], plan = planned(), faults = true) =>
  resultOf(
    plan,
    [1, 2].flatMap((round) => [
      roundOf("none", round, { twice: controlTwice, faults }),
      roundOf("set-nx", round, { twice: lockTwice, faults }),
    ]),
  );

describe("a lock result's metrics", () => {
  const result = run(powerful);
  const [control, lock] = result.arms;

  test("a lock run's metrics match the schema after a JSON round trip", () => {
    expect(lockResultSchema.parse(JSON.parse(JSON.stringify(result)))).toEqual(JSON.parse(JSON.stringify(result)));
  });

  test("a lock run's metrics count offered, executed, duplicated and lost jobs", () => {
    expect(control?.jobs).toMatchObject({ offered: 20, executed: 20, duplicated: 6, concurrentDuplicates: 6, lost: 0 });
    expect(control?.jobs).toMatchObject({ sequentialDuplicates: 0, maxExecutionsOfOneJob: 2, duplicateRate: 0.3 });
    expect(lock?.jobs).toMatchObject({ duplicated: 0, lost: 0 });
    expect(lock?.jobs.duplicateRate95[1]).toBeCloseTo(1 - 0.05 ** (1 / 20), 12);
    expect(control?.rounds.map(({ round, jobs }) => [round, jobs.duplicated])).toEqual([
      [1, 3],
      [2, 3],
    ]);
  });

  test("a lock run's metrics include acquire latency, response time from the planned arrival, and service time from the delivery", () => {
    expect(lock?.acquire).toMatchObject({ count: 20 });
    expect(lock?.acquire.p50Ms).toBeCloseTo(1, 2);
    expect(lock?.response.p50Ms).toBeCloseTo(505, 0);
    expect(lock?.service.p50Ms).toBeCloseTo(500, 0);
    expect(lock?.throughputPerMin).toBeCloseTo(60, 10);
    expect(lock?.starts).toMatchObject({ late: 20, dropped: 0, lateP50Ms: 2 });
    expect(lock?.cyclesPerSecond).toBeNull();
  });

  test("a delivered job counts as enqueued, even if the queue confirms it later or never", () => {
    const soonDelivered = ["set-nx", "none"].map((arm) => {
      const armRound = roundOf(arm, 1, { faults: false });
      const events = armRound.events
        .filter(({ op, phase, job }) => !(op === "arrive" && phase === "ok" && job === "j3"))
        .map((event) => (event.op === "arrive" && event.phase === "ok" ? { ...event, atNs: event.atNs + 8e6 } : event));
      return { ...armRound, events };
    });
    const plan = planOf({ rounds: [{ round: 1, order: [0, 1], arrivals: [], faults: [] }] });
    for (const arm of resultOf(plan, soonDelivered).arms) {
      expect(arm.starts).toMatchObject({ dropped: 0, lateP50Ms: 5, lateP99Ms: 5 });
    }
  });

  test("the acquire latency measured outside faults excludes a paused worker's calls, but not other workers' calls", () => {
    // Worker 1 is paused from 2 s to 3 s, so its acquire at 2.1 s is excluded. Worker 2's acquire at 2.3 s in the
    // control arm counts.
    expect(lock?.acquireOutsideFaults.count).toBe(18);
    expect(control?.acquire.count).toBe(26);
    expect(control?.acquireInBursts?.count).toBe(2);
  });

  test("a lock run's time series has a point per 100 ms until the queue is drained, and includes every job", () => {
    expect(lock?.seriesStepMs).toBe(100);
    const first = lock?.series.filter(({ round }) => round === 1) ?? [];
    expect(first.map(({ atMs }) => atMs)).toEqual(Array.from({ length: 100 }, (_, step) => step * 100));
    const total = (pick: (point: (typeof first)[number]) => number) =>
      first.reduce((sum, point) => sum + pick(point), 0);
    expect([total(({ offered }) => offered), total(({ achieved }) => achieved)]).toEqual([10, 10]);
    expect(control?.series.reduce((sum, { duplicates }) => sum + duplicates, 0)).toBe(6);
    expect(first[1]).toMatchObject({ offered: 1, achieved: 0, acquireP50Ms: 1 });
    expect(first[1]?.acquireSample).toEqual({ count: 1, valuesMs: [1] });
    expect(first[2]).toMatchObject({ offered: 0, acquireP50Ms: null });
  });

  test("a lock run's metrics record when each fault was injected and healed", () => {
    expect(result.faults).toHaveLength(4);
    expect(result.faults[0]).toMatchObject({ id: "f1", arm: "none", round: 1, injectedAtMs: 2000, healedAtMs: 3000 });
    expect(result.faults.every(({ error }) => error === undefined)).toBe(true);
  });

  test("a lock run with only one no-lock baseline reports how many duplicate jobs the lock prevented, and no such figure for the already-done check", () => {
    expect(result.removed).toEqual({ byLook: null, byLock: [{ arm: "set-nx", jobs: 6 }] });
  });

  test("a lock run's metrics give an upper bound on the duplicate rate per job, per job in flight during a pause, and per injected fault", () => {
    expect(result.bounds).toMatchObject([
      {
        arm: "set-nx",
        jobs: { n: 20, duplicated: 0 },
        jobsInFlightDuringFaults: { n: 2, duplicated: 0 },
        faultWindows: { n: 2, withDuplicates: 0 },
      },
    ]);
    expect(result.bounds[0]?.faultWindows.upper95).toBeCloseTo(1 - 0.05 ** 0.5, 12);
  });

  test("a lock run's metrics suggest a TTL from the measured hold times", () => {
    expect(result.advice.jobTimeP999Ms).toBeCloseTo(499, 6);
    expect(result.advice.suggestedTtlMs).toBe(750);
    expect(result.advice.lockWorthIt.product).toBeCloseTo(0.499, 6);
    expect(result.advice.lockWorthIt).toMatchObject({ productPerKey: 0, worthIt: true });
  });
});

describe("a lock run's status", () => {
  test("a lock run passes if the lock has no violation, and the no-lock baseline has enough duplicate jobs", () => {
    const rounds = [1, 2].flatMap((round) => [roundOf("none", round, { twice: powerful }), roundOf("set-nx", round)]);
    expect(resultOf(planned(), rounds).statusReason).toContain("No two workers competed for the same lock.");
    const result = resultOf(planned(), rounds.map(contested));
    expect(result.power).toEqual({ concurrentDuplicatesInControl: 6, faultWindows: 2, enough: true });
    expect(result.status).toBe("passed");
    expect(result.statusReason).toContain("No violation was found in 2 fault windows (periods with an active fault).");
  });

  test("a lock run with a violation fails, regardless of the no-lock baseline", () => {
    for (const control of [powerful, []]) {
      const result = run(control, [2]);
      expect(result.status).toBe("failed");
      expect(result.statusReason).toContain("set-nx: The same job ran twice at the same time (2 times)");
    }
  });

  test("a lock run is UNKNOWN and suggests stronger faults if the no-lock baseline has no duplicate jobs", () => {
    const result = run([]);
    expect(result).toMatchObject({ status: "unknown", power: { enough: false } });
    expect(result.statusReason).toContain("no job ran twice at the same time in 20 s");
    expect(result.statusReason).toContain("--faults default");
  });

  test("a lock run is UNKNOWN and suggests a longer duration if the no-lock baseline has too few duplicate jobs", () => {
    const result = run([2]);
    expect(result.power).toMatchObject({ concurrentDuplicatesInControl: 2, faultWindows: 2, enough: false });
    expect(result.statusReason).toContain("`--duration 75s` should be enough");
  });

  test("a lock run is UNKNOWN if the no-lock baseline's duplicate jobs occurred while no fault was active", () => {
    expect(run([5, 6, 7])).toMatchObject({ status: "unknown", power: { faultWindows: 0, enough: false } });
  });

  test("if both network jitter and a pause were active, the duplicate jobs of the no-lock baseline are attributed only to the pause", () => {
    const oneStop = [1, 2].flatMap((round) =>
      ["none", "set-nx"].map((arm) => {
        const { events, ...rest } = roundOf(arm, round, { twice: arm === "none" ? powerful : [], faults: round === 1 });
        const jitter = { id: "f9", name: "jitter", target: "network" };
        const trouble = [fault(0, "inject", jitter), fault(10_500, "heal", jitter)];
        const more = (round === 1 ? trouble : []).map((event) => ({ ...event, arm, round }));
        return { ...rest, events: [...events, ...more].sort((a, b) => a.atNs - b.atNs) };
      }),
    );
    const rounds = [1, 2].map((round) => ({ round, order: [0, 1], arrivals: [], faults: round === 1 ? [stop] : [] }));
    const result = resultOf(planned([], { rounds }), oneStop);
    expect(result.bounds[0]?.faultWindows.n).toBe(1);
    expect(result).toMatchObject({ status: "unknown", power: { faultWindows: 1, enough: false } });
    expect(result.statusReason).toContain("during 1 fault: a verdict needs 5 duplicated jobs");
  });

  test("a lock run on an external Redis can pass, because the default faults give the no-lock baseline enough duplicates", () => {
    const context: PlanContext = {
      faults: faultRegistry,
      topology: "external",
      counts: { nodes: 1, workers: 4, sentinels: 0 },
      roundMs: 10_000,
      rounds: 2,
      refusesHarmfulFaults: true,
    };
    const faults = expandFaults(readFaultPlan({ name: "--faults", text: "article" }, context), context, (entry) =>
      randomStream(1, "faults", entry),
    );
    const trouble = faults.flatMap(({ id, name, targets, trigger, forMs = 0 }) => {
      const atMs = trigger.kind === "at" ? trigger.atMs : 0;
      const detail = { id, name, target: targets.join(" ") };
      return [fault(atMs, "inject", detail), fault(atMs + forMs, "heal", detail)];
    });
    // These jobs run while the workers are cut off from the server, but no worker is paused.
    const cutOff = [0, 1, 5, 6];
    const rounds = [1, 2].flatMap((round) =>
      ["none", "set-nx"].map((arm) => {
        const { events } = roundOf(arm, round, { twice: arm === "none" ? cutOff : [], faults: false });
        const more = trouble.map((event) => ({ ...event, arm, round }));
        return { arm, round, events: [...events, ...more].sort((a, b) => a.atNs - b.atNs) };
      }),
    );
    const result = resultOf(planned(faults, { topology: "external" }), rounds.map(contested));
    expect(result).toMatchObject({ status: "passed", power: { faultWindows: 4, enough: true } });
  });

  test("a lock run is UNKNOWN if a planned fault was never injected, or never undone", () => {
    const missing = run(powerful, [], planned([stop, { ...stop, id: "f2", trigger: { kind: "at", atMs: 4000 } }]));
    expect(missing.status).toBe("unknown");
    expect(missing.statusReason).toContain("worker-stop (f2) on worker:1, in round 1 of none, was not injected");
    const waiting = run(
      powerful,
      [],
      planned([stop, { ...stop, id: "f2", trigger: { kind: "on", event: "grant", nth: 9, afterMs: 0 } }]),
    );
    expect(waiting.statusReason).toContain(
      "was not injected, because its trigger (grant number 9) did not occur in time",
    );
    const rounds = [1, 2].flatMap((round) => [roundOf("none", round, { twice: powerful }), roundOf("set-nx", round)]);
    const unhealed = rounds.map((each) => ({
      ...each,
      events: each.events.filter(({ detail }) => detail?.action !== "heal"),
    }));
    expect(resultOf(planned(), unhealed)).toMatchObject({ status: "unknown" });
  });

  test("a lock run is UNKNOWN if a check threw, the runner reported a problem, or the baseline or the lock is missing", () => {
    const rounds = [roundOf("none", 1, { twice: [2, 3, 4, 5, 6] }), roundOf("none", 2, { twice: [2] })];
    expect(resultOf(planned(), rounds, { unknown: ["the queue did not answer after healing"] })).toMatchObject({
      status: "unknown",
      statusReason: "The queue did not answer after healing.",
    });
    expect(resultOf(planned([stop], { arms: [armOf("none", "control")] }), rounds).statusReason).toContain(
      "Only the baselines",
    );
    const alone = planned([stop], { arms: [armOf("set-nx", "lock")] });
    expect(resultOf(alone, [roundOf("set-nx", 1), roundOf("set-nx", 2)]).statusReason).toContain(
      "baseline without a lock was skipped",
    );
  });

  test("a run without faults says that it measures only performance", () => {
    const result = run([], [], planned([]), false);
    expect(result).toMatchObject({ status: "passed", power: null });
    expect(result.statusReason).toContain("measures only performance and says nothing about safety");
  });

  test("a performance-only lock run is UNKNOWN if no job arrived", () => {
    const silent = resultOf(planned([]), [{ arm: "set-nx", round: 1, events: [] }]);
    expect(silent.status).toBe("unknown");
    expect(silent.statusReason).toMatch(/^No job arrived\. .*--rate.*--duration/);
  });

  test.each([[[]], [[2]]])(
    "if an interrupt leaves the no-lock baseline with too few duplicate jobs (%j), the result blames the interrupt, not --duration",
    (twice) => {
      const rounds = [roundOf("none", 1, { twice }), roundOf("set-nx", 1)];
      const { properties } = resultOf(planned(), rounds, { interrupted: "Ctrl-C in round 2" });
      expect(properties.find(({ name }) => name === "jobs")).toMatchObject({
        state: "not tested",
        message: "The run was interrupted before the baseline without a lock produced enough duplicates for a verdict.",
      });
    },
  );

  test("an interrupted lock run has a valid result even without any rounds, and keeps the findings so far", () => {
    const empty = resultOf(planned(), [], { interrupted: "interrupted before the first round" });
    expect(empty).toMatchObject({ status: "interrupted", statusReason: "Interrupted before the first round." });
    expect(() => lockResultSchema.parse(JSON.parse(JSON.stringify(empty)))).not.toThrow();
    const found = resultOf(planned(), [roundOf("set-nx", 1, { twice: [2] })], { interrupted: "Ctrl-C in round 2" });
    expect(found).toMatchObject({ status: "interrupted" });
    expect(found.statusReason).toContain("Until then: set-nx: The same job ran twice");
  });
});

test("an acquire's recorded duration takes precedence over its event timestamps", () => {
  const round = roundOf("set-nx", 1);
  const events = round.events.map((event) =>
    event.op === "acquire" && event.phase === "ok" ? { ...event, detail: { tookNs: 400_000 } } : event,
  );
  const [told] = resultOf(planned([stop]), [{ ...round, events }]).arms.filter(({ role }) => role === "lock");
  expect(told?.acquire).toMatchObject({ count: 10 });
  expect(told?.acquire.p50Ms).toBeCloseTo(0.4, 2);
});

describe("advice notes", () => {
  const topics = (result: LockResult) => result.advice.notes.map(({ topic }) => topic);

  test("the report suggests renewal or fencing after an expired lease, and a longer TTL after a short one", () => {
    const result = run(powerful, [2], planned([stop], { ttlMs: 150 }));
    expect(topics(result)).toEqual(expect.arrayContaining(["ttl", "renewal"]));
  });

  test("the report suggests --ack inside after sequential duplicates with --ack after", () => {
    const round = roundOf("set-nx", 1);
    const again = execution({
      worker: 2,
      job: "j9",
      key: "k-j9",
      attempt: 2,
      acquire: [9700, 9701],
      effect: [9800, 9801],
      release: [9802, 9803],
    });
    const events = [...round.events, ...again, witnessed(10_600, "j9/2@2.1")].sort((a, b) => a.atNs - b.atNs);
    const result = resultOf(planned([stop], { ack: "after" }), [{ ...round, events }]);
    expect(result.findings).toMatchObject([{ check: "duplicates", class: "sequential" }]);
    expect(result.advice.notes.find(({ topic }) => topic === "ack")?.text).toContain("--ack inside");
  });

  test("the report suggests redelivery if jobs were dropped because their lock was held", () => {
    const round = roundOf("set-nx", 1);
    const skipped: HistoryEvent = {
      atNs: 9_850e6,
      wallMs: 0,
      arm: "set-nx",
      round: 1,
      worker: 2,
      incarnation: 1,
      op: "skip",
      phase: "ok",
      execution: "j8/2@2.1",
      job: "j-skipped",
      key: "k-j8",
      outcome: "dropped",
    };
    const events = [...round.events, ...arrival("j-skipped", 9_800, 9_801), skipped].sort((a, b) => a.atNs - b.atNs);
    const result = resultOf(planned([stop], { onSkip: "drop" }), [{ ...round, events }]);
    expect(result.arms.find(({ name }) => name === "set-nx")?.jobs.dropped).toBe(1);
    expect(result.advice.notes.find(({ topic }) => topic === "skip")?.text).toMatch(
      /^A job was acknowledged without being done.* redeliver such jobs/,
    );
    expect(topics(run(powerful))).not.toContain("skip");
  });
});

test("no number in a result is NaN or infinite, however little was recorded", () => {
  const numbers = (value: unknown): number[] =>
    typeof value === "number"
      ? [value]
      : typeof value === "object" && value !== null
        ? Object.values(value).flatMap(numbers)
        : [];
  const cases = [
    resultOf(planned(), []),
    resultOf(planned(), [{ arm: "set-nx", round: 1, events: [] }]),
    resultOf(planned(), [{ arm: "none", round: 1, events: [{ ...milestone(0, "load-start"), arm: "none" }] }]),
    resultOf(planned([], { load: { kind: "max", inFlight: 4 } }), []),
    run(powerful),
  ];
  for (const result of cases) {
    expect(numbers(result).every(Number.isFinite)).toBe(true);
    expect(() => lockResultSchema.parse(result)).not.toThrow();
  }
});

test("gaps in the command trace cause a warning for locks, but not for baselines", () => {
  const events = [blind(500, 200), blind(900, 50, 2)];
  const gapsOf = (arm: string) => traceWarnings(runOf(events, {}, arm));
  expect(gapsOf("set-nx")).toEqual([
    expect.stringMatching(/^The command trace of set-nx was interrupted 2 times, for 250 ms/),
  ]);
  expect(gapsOf("none")).toEqual([]);
  expect(traceWarnings(runOf([]))).toEqual([]);
});

test("a Redis command trace that was read late causes a warning only if its timestamps are unknown", () => {
  const at = (atMs: number, serverMs: number) => command(atMs, "SET k1 t1 NX PX 1000", { serverMs });
  const delaysOf = (...events: ReturnType<typeof at>[]) => traceWarnings(runOf(events));
  expect(delaysOf(at(5, 5), at(200, 10))).toEqual([]);
  expect(delaysOf(at(5, 5), at(3200, 10))).toEqual([]);
  expect(delaysOf(at(5, 5), at(8200, 10))).toEqual([expect.stringMatching(/^For 1 of 2 commands in the trace of /)]);
});

test("a lock result's reference PING latency excludes PINGs during an injected pause, and is omitted if the history has no PINGs", () => {
  const trip = (atMs: number, beside: string, tookMs: number) => ({
    ...milestone(atMs, ""),
    op: "reference",
    worker: 1,
    detail: { beside, tookNs: tookMs * 1e6 },
  });
  const trips = [
    trip(500, "acquire", 1),
    trip(2_900, "acquire", 800),
    trip(2_950, "release", 2),
    trip(600, "release", 2),
  ];
  const lockOf = (more) => {
    const rounds = [1, 2].map((number) => {
      const { arm, round, events } = roundOf(planned().arms.at(-1).name, number);
      return { arm, round, events: [...events, ...more].sort((a, b) => a.atNs - b.atNs) };
    });
    return resultOf(planned(), rounds).arms.at(-1);
  };
  const { reference, ...figures } = lockOf(trips);
  expect(reference).toMatchObject({
    besideAcquire: { count: 2, maxMs: expect.closeTo(1) },
    besideRelease: { count: 2 },
  });
  expect(lockOf([]).reference).toBeUndefined();
  expect(figures).toMatchObject({ acquire: lockOf([]).acquire, jobs: lockOf([]).jobs });
});

test("a round in which the whole run stood still is not judged, and keeps a short run from passing", () => {
  const rounds = planned().arms.flatMap(({ name }) => [1, 2].map((number) => roundOf(name, number)));
  const stoodStill = { ...milestone(4_000, "stood-still"), detail: { forMs: 60_000 } };
  const spoiled = rounds.with(-1, { ...rounds.at(-1), events: [...rounds.at(-1).events, stoodStill] });
  const result = resultOf(planned(), spoiled);
  expect(result.arms.at(-1).rounds).toHaveLength(1);
  expect([result.status, result.mishap]).toEqual(["unknown", expect.stringContaining("stood still for 60 s")]);
});
