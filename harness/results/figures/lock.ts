// Every figure of a lock run. The screen, the reports, `--assert`, `harness compare` and the exports read this list.
//
// Entries share a name if several phases or loads measure the same thing. A limit then covers all of them.

import { mergeLatencies, summariseLatencies } from "../../statistics/histogram.ts";
import { hasGrowingBacklog } from "../backlog.ts";
import { capitalizeFirstWord } from "../causes.ts";
import { type Leak, readLeakPerCall } from "../leak-schema.ts";
import type { ArmFigures, Latency } from "../lock-schema.ts";
import { countPreventableDuplicates } from "../ttl.ts";
import { isMeasured } from "./figure.ts";
import {
  type Load,
  type LockCount,
  type LockFigure,
  type LockFigureSource,
  type LockLatency,
  type LockMeasurements,
  type LockValue,
  loadDurationMinutes,
  loadOf,
} from "./lock-figure.ts";
import { estimateOwnLatency, latencyAtMs } from "./machine-delay.ts";

const always = (): boolean => true;

/**
 * Divides a total by the executed jobs. With `--rate max`, divides by the acquires, or by the holds if workers compete
 * for keys.
 */
export function averagePerJob(
  total: number | undefined,
  { jobs, acquire, release, grant, hotKeys }: ArmFigures,
): number | undefined {
  const cycles = hotKeys ? ((release ?? grant)?.count ?? 0) : acquire.count;
  const done = jobs.offered > 0 ? jobs.executed : cycles;
  return total === undefined || done === 0 ? undefined : total / done;
}

/** The lock's Redis commands per job, or undefined if they were not counted. */
export const commandsPerJob = (figures: ArmFigures): number | undefined =>
  averagePerJob(figures.redisUsage?.commands, figures);

/**
 * The rate that the workers sustained. A count of the jobs finished during the load would be too low, because it omits
 * those that are still running. That count is used only for a single round, or if the backlog was not measured.
 */
function sustainedPerMin({ result, arm }: LockFigureSource): number | undefined {
  const { backlog, jobs } = arm;
  if (jobs.offered === 0) return undefined;
  if (!result || !backlog || (result.status === "interrupted" && !result.parts)) return arm.throughputPerMin;
  // If the backlog grew, estimate the started jobs from it. Double the count, because the backlog covers only the
  // middle half of each round.
  const begun = hasGrowingBacklog(arm) ? 2 * Math.max(0, backlog.arrived - backlog.grewBy) : jobs.executed;
  return Math.min(begun, jobs.executed) / loadDurationMinutes(result);
}

/** A round records only its own part of a wait that lasted for several rounds, so the whole wait is added. */
function readWaits({ lock }: LockFigureSource): Latency | undefined {
  const starvedMs = lock?.hotKeys?.starvingMs ? lock.hotKeys.longestStarvationMs : 0;
  if (!lock?.grant || starvedMs <= 1.01 * (lock.grant.maxMs ?? Number.POSITIVE_INFINITY)) return lock?.grant;
  return mergeLatencies([lock.grant, summariseLatencies([starvedMs * 1e6])]);
}

export const hasPausedCalls = ({ acquire, acquireOutsideFaults, acquireInBursts }: ArmFigures): boolean =>
  acquireInBursts ? acquireInBursts.count > 0 : acquireOutsideFaults.count < acquire.count;

export type LockCall = "acquire" | "release";

/** The rounds are much slower than the benchmark if the lock's own share of their p90 exceeds both of these. */
const MUCH_SLOWER = { factor: 3, ms: 5 } as const;

function callInRounds(call: LockCall): LockLatency {
  const read = ({ lock }: LockFigureSource) => (call === "acquire" ? lock?.acquireOutsideFaults : lock?.release);
  function isOnScreen(from: LockMeasurements): boolean {
    if (!from.latency) return call === "acquire";
    const { provenMs = 0 } = estimateOwnLatency(read(from), from.arm, 90) ?? {};
    return provenMs > Math.max(MUCH_SLOWER.ms, MUCH_SLOWER.factor * latencyAtMs(from.latency[call], 90));
  }
  return {
    type: "latency",
    name: call,
    label: capitalizeFirstWord(call),
    phase: "rounds",
    covers: ({ lock }) => (lock && hasPausedCalls(lock) ? "outside pauses" : "in the rounds"),
    compared: ["p50", "p90", "p99"],
    read,
    isOnScreen,
  };
}

const callInBenchmark = (call: LockCall): LockLatency => ({
  type: "latency",
  name: call,
  label: capitalizeFirstWord(call),
  phase: "latency",
  compared: ["p50", "p90", "p99"],
  read: ({ latency }) => latency?.[call],
});

function failedInPause(name: "errors" | "unfinished", label: string): LockCount {
  return {
    type: "count",
    name: `pause.${name}`,
    label,
    phase: "pause",
    read({ latency }) {
      const { acquire, errors, unfinished, requests } = latency?.underPause ?? {};
      if (!acquire || errors === undefined || unfinished === undefined) return undefined;
      return { seen: { errors, unfinished }[name], n: requests ?? acquire.count + errors + unfinished };
    },
    readStalled: ({ latency }) => latency?.stalledCalls?.[name],
    isOnScreen: ({ latency }) => Boolean(latency?.underPause?.[name]),
  };
}

/** A PING that took this long shows a stall of the machine, in which a call may have timed out. */
const STALLED_PING_MS = 50;

const failedCallsInRounds: LockCount = {
  type: "count",
  name: "failedCalls",
  label: "Failed or refused calls",
  phase: "rounds",
  merge: "sum",
  covers: () => "for a free key",
  read({ lock }) {
    const seen = lock?.figures?.failedCalls;
    return lock && seen !== undefined ? { seen, n: lock.acquireOutsideFaults.count } : undefined;
  },
  readStalled: ({ lock }) =>
    (lock?.reference?.besideAcquire.maxMs ?? 0) > STALLED_PING_MS ? lock?.figures?.failedCalls : 0,
  isOnScreen: ({ lock }) => Boolean(lock?.figures?.failedCalls),
};

const UNITS_OF_WORK = { jobs: "job", max: "cycle", "hot keys": "grant" } as const;

/** What one job, cycle or grant costs Redis and the worker. */
function costsUnder(load: Load): LockValue[] {
  const common = { type: "value", phase: "rounds", loads: [load] } as const;
  const each = UNITS_OF_WORK[load];
  return [
    {
      ...common,
      name: "commands",
      label: `Commands per ${each}`,
      unit: "",
      needs: ["counted commands"],
      threshold: 0.1,
      // Under contention, the number of commands depends on how long workers wait.
      ...(load !== "hot keys" && { exact: { floor: 0 } }),
      tables: { [load]: true },
      read: ({ lock }) => lock && commandsPerJob(lock),
    },
    {
      ...common,
      name: "redisCpu",
      label: `Redis CPU per ${each}`,
      unit: "ms",
      needs: ["real time", "no faults", "counted commands"],
      tables: load === "jobs" ? {} : { [load]: true },
      read: ({ lock }) => lock && averagePerJob(lock.redisUsage?.cpuMs, lock),
    },
    {
      ...common,
      name: "workerCpu",
      label: `Worker CPU per ${each}`,
      unit: "ms",
      needs: ["real time", "no faults"],
      tables: load === "max" ? { max: true } : {},
      read: ({ arm }) => averagePerJob(arm.machine?.workerCpuMs, arm),
    },
  ];
}

const cyclesUnder = (load: Load, label: string): LockValue => ({
  type: "value",
  name: "cycles",
  label,
  unit: "/s",
  better: "higher",
  phase: "rounds",
  loads: [load],
  threshold: 0.05,
  tables: { [load]: true },
  read: ({ arm }) => arm.cyclesPerSecond ?? undefined,
});

function costsOf(call: LockCall): LockValue[] {
  const common = { type: "value", phase: "virtual time" } as const;
  const floor = 0.15;
  const explains = `${call}.p50`;
  return [
    {
      ...common,
      name: `${call}.roundTrips`,
      label: `Round trips per ${call}`,
      unit: "",
      read: ({ costs }) => costs?.[call].roundTrips,
      exact: {
        floor,
        explains,
        describeChange: (head, base) =>
          `${call} now takes ${head} round trip${head === "1" ? "" : "s"} instead of ${base}`,
      },
    },
    {
      ...common,
      name: `${call}.sleep`,
      label: `Sleep per ${call}`,
      unit: "ms",
      read: ({ costs }) => costs?.[call].sleepMs,
      exact: {
        floor,
        explains,
        describeChange: (head, base) => `${call} now sleeps ${head} ms on average instead of ${base} ms`,
      },
    },
    {
      ...common,
      name: `${call}.commands`,
      label: `Commands per ${call}`,
      unit: "",
      read: ({ costs }) => costs?.[call].commands,
      exact: {
        floor,
        describeChange: (head, base) =>
          `${call} now runs ${head} Redis command${head === "1" ? "" : "s"} instead of ${base}`,
      },
    },
  ];
}

function leakOf(resource: Leak["resource"], one: string, state: string): LockValue {
  const read = ({ result, arm }: LockFigureSource): number | undefined =>
    readLeakPerCall(
      result?.leaks?.find((test) => test.arm === arm.name),
      resource,
    );
  const isHeap = resource === "heap";
  const many = isHeap ? "bytes" : resource;
  return {
    type: "value",
    name: `leaks.${resource}`,
    label: `${capitalizeFirstWord(resource)} left per call`,
    phase: "leaks",
    needs: isHeap ? ["JavaScript"] : [],
    unit: isHeap ? "bytes" : "",
    threshold: 0.5,
    isOptional: true,
    read,
    isOnScreen: (from) => Boolean(read(from)),
    exact: {
      floor: 0.001,
      describeChange: (head, base) =>
        `each call now leaves ${head === "1" ? `one ${one}` : `${head} ${many}`} ${state}${base === "0" ? "" : ` instead of ${base}`}`,
    },
  };
}

/** A figure of a lock whose acquire waits for a busy key. Polling and unfairness are choices, so they fail nothing. */
function ofWaiters(field: "commandsPerSecond" | "commandsPerGrant" | "overtakingShare" | "longestWaitMs") {
  return {
    type: "value",
    phase: "virtual time",
    isOptional: true,
    read: ({ result, arm }: LockFigureSource) => result?.waiters?.find((one) => one.arm === arm.name)?.[field],
    isOnScreen: () => true,
  } as const;
}

const bestCaseOf = (percentile: "p50" | "p99", threshold: number): LockValue & { threshold: number } => ({
  type: "value",
  name: `bestCase.${percentile}`,
  label: `Best-case cost ${percentile}`,
  unit: "ms",
  phase: "best case",
  needs: ["saturation"],
  threshold,
  isOptional: true,
  read: ({ latency }) => latency?.bestCase?.[`${percentile}Ms`],
});

/**
 * The factor by which a call's cost grew from the first checkpoints to the last. Undefined if there are too few. It is
 * the smallest factor that two checkpoints at each end agree on, so that one disturbed checkpoint cannot raise it.
 */
export function estimateCostGrowth(costs: readonly number[]): number | undefined {
  // A cost that grows fast uses up the time after few checkpoints, and must not escape that way.
  const atEachEnd = Math.min(2, Math.floor(costs.length / 2));
  return atEachEnd === 0 ? undefined : Math.min(...costs.slice(-atEachEnd)) / Math.max(...costs.slice(0, atEachEnd));
}

const ofJobs = { phase: "rounds", loads: ["jobs"] } as const;
const ofHotKeys = { phase: "rounds", loads: ["hot keys"] } as const;
const ofLongUse = { phase: "long use", needs: ["own JavaScript", "full length", "saturation"] } as const;

export const lockFigures = {
  downtime: {
    ...ofJobs,
    type: "latency",
    name: "downtime",
    label: "Time without locks",
    needs: ["failover"],
    read: ({ lock }) => lock?.failover?.downtime,
    showsMaximum: true,
    isOnScreen: always,
  },
  lostLocks: {
    ...ofJobs,
    type: "count",
    name: "lostLocks",
    label: "Held locks that were lost",
    needs: ["failover"],
    read: ({ lock }) => lock?.failover && { seen: lock.failover.lostLocks, n: lock.failover.heldLocks },
    isOnScreen: always,
  },
  duplicates: {
    ...ofJobs,
    type: "count",
    name: "duplicates",
    label: "Duplicate jobs",
    read: ({ arm: { jobs } }) => (jobs.offered > 0 ? { seen: jobs.duplicated, n: jobs.executed } : undefined),
    isOnScreen: always,
  },
  preventableDuplicates: {
    ...ofJobs,
    type: "value",
    name: "duplicates.preventable",
    label: "Preventable duplicates",
    unit: "share",
    tables: { faults: true },
    read: ({ arm }) => averagePerJob(countPreventableDuplicates(arm), arm),
  },
  lost: {
    ...ofJobs,
    type: "count",
    name: "lost",
    label: "Lost jobs",
    tables: { faults: true },
    read: ({ arm: { jobs } }) => (jobs.offered > 0 ? { seen: jobs.lost, n: jobs.offered } : undefined),
    isOnScreen: always,
  },
  rate: {
    ...ofJobs,
    type: "value",
    name: "rate",
    label: "Jobs/min",
    unit: "jobs/min",
    better: "higher",
    read: sustainedPerMin,
    isOnScreen: always,
  },
  achieved: {
    ...ofJobs,
    type: "value",
    name: "achieved",
    label: "Share of jobs done",
    unit: "share",
    better: "higher",
    threshold: 0.05,
    read: ({ arm: { jobs } }) => (jobs.offered > 0 ? jobs.executed / jobs.offered : undefined),
  },
  cycles: cyclesUnder("max", "Cycles/s"),
  grants: cyclesUnder("hot keys", "Grants/s"),
  share: {
    ...ofHotKeys,
    type: "value",
    name: "share",
    label: "Share of ceiling",
    unit: "share",
    better: "higher",
    tables: { "hot keys": true },
    read: ({ lock }) => lock?.hotKeys?.shareOfCeiling,
  },
  acquireInRounds: {
    ...callInRounds("acquire"),
    isPerStage: true,
    tables: { max: ["p50", "p99"], jobs: ["p50", "p99"] },
  },
  releaseInRounds: callInRounds("release"),
  failedCallsInRounds,
  pauseInRounds: {
    ...ofJobs,
    type: "latency",
    name: "pause",
    label: "Acquire in or after pauses",
    needs: ["pause"],
    // The rounds also pause workers, so they only stand in for a benchmark that did not run.
    read: ({ lock, latency }) => (latency ? undefined : lock?.acquireInBursts),
    showsMaximum: true,
  },
  response: {
    ...ofJobs,
    type: "latency",
    name: "response",
    label: "Response",
    compared: ["p50", "p90", "p99"],
    tables: { jobs: ["p50", "p99"], faults: ["p50"] },
    isPerStage: true,
    read: ({ arm }) => arm.response,
  },
  service: {
    ...ofJobs,
    type: "latency",
    name: "service",
    label: "From delivery to acknowledgement",
    read: ({ arm }) => arm.service,
  },
  // A count of completed jobs would miss those that still run at the end of a short round.
  backlog: {
    ...ofJobs,
    type: "value",
    name: "backlog",
    label: "Backlog growth",
    unit: "share",
    tables: { jobs: true },
    read: ({ arm: { backlog } }) => (backlog?.arrived ? Math.max(0, backlog.grewBy) / backlog.arrived : undefined),
  },
  drain: {
    ...ofJobs,
    type: "value",
    name: "drain",
    label: "Time to drain a burst",
    unit: "ms",
    needs: ["burst"],
    isExtreme: true,
    read({ arm: { stages = [] } }) {
      const drainsMs = stages.flatMap(({ drainMs }) => drainMs ?? []);
      return drainsMs.length === 0 ? undefined : Math.max(...drainsMs);
    },
  },
  grant: {
    type: "latency",
    name: "grant",
    label: "Lock wait",
    phase: "rounds",
    loads: ["jobs", "hot keys"],
    // The median is not compared, because it would favor an unfair lock.
    compared: ["p99"],
    tables: { "hot keys": ["p50", "p99"], jobs: ["p50", "p99"], faults: ["max"] },
    isPerStage: true,
    read: readWaits,
    isOnScreen: ({ result }) => (result.config.keys ?? "per-job") !== "per-job",
  },
  handOver: {
    ...ofHotKeys,
    type: "latency",
    name: "handOver",
    label: "Hand-over",
    tables: { "hot keys": ["p50"] },
    read: ({ lock }) => lock?.hotKeys?.handOver,
  },
  fairness: {
    ...ofHotKeys,
    type: "value",
    name: "fairness",
    label: "Fairness (Jain)",
    unit: "index",
    better: "higher",
    threshold: 0.05,
    tables: { "hot keys": true },
    read: ({ lock }) => lock?.hotKeys?.fairness ?? undefined,
  },
  starvation: {
    ...ofHotKeys,
    type: "value",
    name: "starvation",
    label: "Longest starvation",
    unit: "ms",
    isExtreme: true,
    tables: { "hot keys": true },
    read: ({ lock }) => lock?.hotKeys?.longestStarvationMs,
  },
  retries: {
    ...ofHotKeys,
    type: "value",
    name: "retries",
    label: "Retries per grant",
    unit: "",
    tables: { "hot keys": true },
    read: ({ lock }) => lock && averagePerJob(lock.hotKeys?.retries, lock),
  },
  crashWait: {
    ...ofJobs,
    type: "latency",
    name: "crashWait",
    label: "Wait after a crash",
    needs: ["crash"],
    showsMaximum: true,
    tables: { faults: ["max"] },
    read: ({ lock }) => lock?.leases?.crashWait,
  },
  unrenewed: {
    ...ofJobs,
    type: "value",
    name: "unrenewed",
    label: "Longest time without renewal",
    unit: "ms",
    tables: { faults: true },
    read: ({ lock }) => lock?.leases?.longestUnrenewedMs,
  },
  acquire: { ...callInBenchmark("acquire"), isOnScreen: always },
  release: callInBenchmark("release"),
  failedCalls: {
    type: "count",
    name: "failedCalls",
    label: "Failed or refused calls",
    phase: "latency",
    read: ({ latency }) => latency?.failures && { seen: latency.failures.count, n: latency.failures.cycles },
    readStalled: ({ latency }) => latency?.stalledCalls?.failures,
    isOptional: true,
    isOnScreen: ({ latency }) => Boolean(latency?.failures?.count),
  },
  cpu: {
    type: "value",
    name: "cpu",
    label: "CPU time per lock",
    unit: "ms",
    phase: "latency",
    needs: ["JavaScript"],
    // Allow for noise: on a loaded machine, the CPU time ratio varies by about 10% even for unchanged code.
    threshold: 0.3,
    isOptional: true,
    read: ({ latency }) => latency?.cpu?.cycleMs,
  },
  pause: {
    type: "latency",
    name: "pause",
    label: "Acquire across the pause",
    phase: "pause",
    compared: ["p50"],
    read: ({ latency }) => latency?.underPause?.acquire,
    isOnScreen: always,
    showsMaximum: true,
  },
  pauseErrors: failedInPause("errors", "Failed acquires"),
  pauseUnfinished: failedInPause("unfinished", "Unfinished acquires"),
  fullLoad: {
    type: "value",
    name: "fullLoad",
    label: "Peak jobs/s",
    unit: "jobs/s",
    better: "higher",
    phase: "saturation",
    // The no-lock reference cancels machine drift, but the lock's share of it still varies by about 5% from run to run,
    // which a single run's confidence interval does not fully show.
    threshold: 0.1,
    read: ({ fullLoad }) => fullLoad?.jobsPerSecond,
    isOnScreen: always,
  },
  // A busy machine has colder caches, which slows a lock library's code more than it slows a PING. These thresholds
  // allow for that.
  bestCaseMedian: bestCaseOf("p50", 0.3),
  bestCaseTail: bestCaseOf("p99", 1.5),
  growth: {
    ...ofLongUse,
    type: "value",
    name: "growth",
    label: "Growth of a call's cost",
    unit: "times",
    threshold: 0.5,
    isOptional: true,
    read: ({ latency }) => estimateCostGrowth(latency?.longUse?.costs ?? []),
  },
  stall: {
    ...ofLongUse,
    type: "value",
    name: "stall",
    label: "Recurring event loop stall",
    unit: "ms",
    threshold: 2,
    isOptional: true,
    read: ({ latency }) => latency?.longUse?.stallMs,
  },
  busyKeyWait: {
    type: "value",
    name: "busyKeyWait",
    label: "Extra wait for a busy key",
    unit: "ms",
    phase: "virtual time",
    // Use a wide regression threshold: many locks add random jitter to their retries, and an unrelated change can shift
    // those random numbers.
    threshold: 0.75,
    isOptional: true,
    read: ({ costs }) => costs?.busyKeyWaitMs,
    exact: {
      floor: 1,
      describeChange: (head, base) =>
        `the wait for a busy key now ends ${head} ms after its release instead of ${base} ms`,
    },
  },
  waiterCommands: {
    ...ofWaiters("commandsPerSecond"),
    name: "waiters.commands",
    label: "Commands/s of one waiter",
    unit: "/s",
    threshold: 0.5,
    exact: {
      floor: 2,
      describeChange: (head, base) => `a waiter now sends ${head} commands per second instead of ${base}`,
    },
  },
  waiterRush: {
    ...ofWaiters("commandsPerGrant"),
    name: "waiters.rush",
    label: "Commands per grant in a rush",
    unit: "",
    threshold: 0.5,
    exact: {
      floor: 2,
      describeChange: (head, base) => `a grant among many waiters now takes ${head} commands instead of ${base}`,
    },
  },
  // The order of the grants and the longest wait depend on a lock's random pauses, as the extra wait does.
  waiterOvertaking: {
    ...ofWaiters("overtakingShare"),
    name: "waiters.overtaking",
    label: "Grants that overtake a waiter",
    unit: "share",
    threshold: 0.5,
    exact: { floor: 0.1 },
  },
  waiterLongestWait: {
    ...ofWaiters("longestWaitMs"),
    name: "waiters.longestWait",
    label: "Longest wait for a hot key",
    unit: "ms",
    threshold: 2,
    exact: { floor: 10, describeChange: (head, base) => `a waiter now waits up to ${head} ms instead of ${base} ms` },
  },
  leakedKeys: leakOf("keys", "key", "in Redis"),
  leakedTimers: leakOf("timers", "timer", "running"),
  leakedListeners: leakOf("listeners", "listener", "attached"),
  leakedConnections: leakOf("connections", "connection", "open"),
  leakedHeap: leakOf("heap", "byte", "on the heap"),
  scans: {
    type: "value",
    name: "scans",
    label: "Scans of all keys per call",
    phase: "leaks",
    needs: ["JavaScript"],
    unit: "",
    threshold: 0.5,
    isOptional: true,
    read({ result, arm }) {
      const test = result?.leaks?.find((one) => one.arm === arm.name);
      return test?.calls ? (test.scan?.perCall ?? 0) : undefined;
    },
    exact: {
      floor: 0.01,
      describeChange: (head, base) => `each call now scans all keys ${head} times instead of ${base}`,
    },
  },
  knee: {
    type: "value",
    name: "knee",
    label: "Highest sustained rate",
    unit: "jobs/s",
    better: "higher",
    phase: "sweep",
    threshold: 0.1,
    isOptional: true,
    read: ({ result, arm }) => result?.sweep?.knees?.find((knee) => knee.arm === arm.name)?.heldPerSecond ?? undefined,
  },
} satisfies Record<string, LockFigure>;

export const allLockFigures: readonly LockFigure[] = [
  ...Object.values(lockFigures),
  ...(["jobs", "max", "hot keys"] as const).flatMap(costsUnder),
  ...costsOf("acquire"),
  ...costsOf("release"),
];

export const hasFigure = (figure: LockFigure, from: LockFigureSource): boolean =>
  (figure.loads?.includes(loadOf(from.arm)) ?? true) && isMeasured(figure, from);

export const listMeasuredFigures = (from: LockFigureSource): LockFigure[] =>
  allLockFigures.filter((figure) => hasFigure(figure, from));
