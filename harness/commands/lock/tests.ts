// Decides which tests a lock run includes. Every test runs unless a row of `SKIP_RULES` skips it, and that row's reason
// is shown by the verdict, `--dry-run` and `result.json`. Options for faults and load have no row: they only tune the
// rounds.
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { benchmarkDurationFactor } from "../../lock/benchmark/phase.ts";
import { hasFixedLockKey } from "../../lock/call/call.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import type { LockOptionValues } from "../../lock/options.ts";
import { isSweepOfLoad, isSweepOfServers } from "../../results/lock-schema.ts";
import { LOCK_TESTS, type LockTest, type LockTestName, OPTIONAL_LOCK_TESTS } from "../../results/lock-tests.ts";

export const BENCHMARKS = ["latency", "throughput"] as const;
const CORRECTNESS_TESTS = ["duplicates", "plain-handler", "trials", "search"] as const;

interface RunFacts {
  values: LockOptionValues;
  /** The plan of the rounds. */
  plan: LockPlan;
  locks: readonly MatrixLock[];
  /** True if a long run is split into parts. */
  isSplit: boolean;
}

interface SkipRule {
  skips: readonly LockTestName[];
  /** Returns the reason if the rule applies to this lock. */
  reason(run: RunFacts, lock: MatrixLock): string | false;
}

/** Names the option that turns a run into a pure benchmark, whose rounds only measure performance. */
const pureBenchmarkOption = ({ values, plan }: RunFacts): string | false =>
  isPerformanceOnly(plan) ? "--faults none" : !values.control && "--no-control";

/** `compare --run` starts many short runs, and takes its timings from their rounds. */
const isShortBenchmark = (run: RunFacts): string | false =>
  pureBenchmarkOption(run) && benchmarkDurationFactor(run.plan) < 1 && "short --duration";

/** The first rule that skips a test gives the reason. */
const SKIP_RULES: readonly SkipRule[] = [
  // The rounds of a sweep of the load are benchmarks themselves. Other sweeps also judge their duplicates, and only
  // other servers change what the benchmarks measure.
  { skips: LOCK_TESTS, reason: ({ values }) => isSweepOfLoad(values.sweep?.of) && "--sweep" },
  {
    skips: BENCHMARKS,
    reason: ({ values: { sweep } }) => sweep !== undefined && !isSweepOfServers(sweep.of) && "--sweep",
  },
  {
    skips: LOCK_TESTS.filter((name) => !["duplicates", ...BENCHMARKS].includes(name)),
    reason: ({ values }) => values.sweep !== undefined && "--sweep",
  },
  // A long run watches for leaks under any load.
  {
    skips: ["leaks"],
    reason: (run) => !run.isSplit && (run.values.rate === "max" ? "--rate max" : isShortBenchmark(run)),
  },
  {
    skips: LOCK_TESTS.filter((name) => name !== "leaks"),
    reason: ({ values }) => values.rate === "max" && "--rate max",
  },
  { skips: CORRECTNESS_TESTS, reason: pureBenchmarkOption },
  { skips: BENCHMARKS, reason: ({ values }) => values.virtual && "virtual time" },
  { skips: BENCHMARKS, reason: isShortBenchmark },

  ...OPTIONAL_LOCK_TESTS.map(
    (name): SkipRule => ({ skips: [name], reason: ({ values }) => values.skipTests.includes(name) && "--skip-tests" }),
  ),
  { skips: BENCHMARKS, reason: ({ values }) => values.skipTests.includes("benchmarks") && "--skip-tests" },

  // Trials and benchmarks need the built-in proxy and local workers. Trials also need standalone servers.
  { skips: ["trials", ...BENCHMARKS], reason: ({ values }) => values.toxiproxy !== undefined && "--toxiproxy" },
  { skips: ["trials", ...BENCHMARKS], reason: ({ values }) => values.remoteWorkers > 0 && "--remote-workers" },
  {
    skips: ["trials"],
    reason: ({ values: { topology } }) => topology !== "single" && topology !== "redlock" && `--topology ${topology}`,
  },
  // Trials pause Redis and the throughput benchmark saturates it, which would disrupt its other clients.
  { skips: ["trials"], reason: ({ values }) => values.redis.length > 0 && "--redis" },
  {
    skips: ["throughput"],
    reason: ({ values }) => values.redis.length > 0 && !values.allowSaturation && "--redis without --allow-saturation",
  },

  { skips: ["search"], reason: (_, lock) => lock.isBridged === true && "the lock is not in JavaScript" },
  {
    skips: ["leaks"],
    reason: ({ isSplit }, lock) => lock.isBridged === true && !isSplit && "a lock in another language needs a long run",
  },
  { skips: ["search", "leaks"], reason: (_, lock) => lock.queue !== undefined && "a queue's built-in lock" },
  // The plain handler and the benchmarks run for all locks or for none.
  {
    skips: ["plain-handler"],
    reason: ({ locks }) => locks.some(({ queue }) => queue !== undefined) && "a queue's built-in lock",
  },
  { skips: ["plain-handler"], reason: ({ isSplit }) => isSplit && "a long run" },
  {
    skips: BENCHMARKS,
    reason: ({ locks }) => locks.some(({ module }) => hasFixedLockKey(module.options)) && "a lock with a fixed key",
  },
];

export function listLockTests(run: RunFacts): LockTest[] {
  return run.locks.flatMap((lock) =>
    LOCK_TESTS.map((name): LockTest => {
      const reasons = SKIP_RULES.filter(({ skips }) => skips.includes(name)).map(({ reason }) => reason(run, lock));
      return { name, arm: lock.name, skipped: reasons.find((reason) => reason !== false) };
    }),
  );
}

/** Lists the tests of a replay, which runs only what its plan records. No plan records the search or the benchmarks. */
export function listReplayedLockTests(plan: LockPlan): LockTest[] {
  const hasDuplicatesTest = !isPerformanceOnly(plan) && plan.arms.some(({ role }) => role === "control");
  const isRecorded: Partial<Record<LockTestName, boolean>> = {
    duplicates: hasDuplicatesTest,
    "plain-handler": plan.hasPlainHandler ?? (hasDuplicatesTest && !plan.arms.some(({ look }) => look)),
    trials: plan.trials !== undefined,
  };
  return plan.arms
    .filter(({ role }) => role === "lock")
    .flatMap(({ name: arm }) =>
      LOCK_TESTS.map((name) => ({ name, arm, skipped: isRecorded[name] ? undefined : "not in the replayed plan" })),
    );
}

/** Whether a test runs for this lock or, without `arm`, for any lock. */
export const includesTest = (tests: readonly LockTest[], name: LockTestName, arm?: string): boolean =>
  tests.some((test) => test.name === name && test.arm === (arm ?? test.arm) && test.skipped === undefined);

/** Marks a test as skipped for the locks that turn out not to support it. */
export function skipUnsupportedTest(
  tests: readonly LockTest[],
  name: LockTestName,
  isUnsupported: (arm: string) => boolean,
  reason: string,
): LockTest[] {
  return tests.map((test) =>
    test.name === name && isUnsupported(test.arm) ? { ...test, skipped: test.skipped ?? reason } : test,
  );
}
