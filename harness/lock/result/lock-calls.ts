// Times the lock calls of a round, and selects those that a limit on `acquire` or `release` covers.

import type { ReferenceDetail } from "../../contracts/history.ts";
import {
  createOverlapLookup,
  type FaultWindow,
  faultAffectsWorker,
  faultWindows,
  isInterruptingFault,
  overlapsInterval,
  type TimeSpan,
} from "../../history/fault-windows.ts";
import type { JobExecution, RecordedCall, RoundIndex } from "../../history/round-index.ts";
import type { LockHold } from "../checks/holds.ts";
import type { LockRound } from "../checks/round.ts";
import { processOrRoundEndNs } from "../checks/taken-times.ts";

interface TimedCall {
  /** When the call returned. For a call that never did: when its process or the round ended. */
  atNs: number;
  tookNs: number;
  worker: number;
}

export interface TimedAcquire extends TimedCall {
  job: string | undefined;
  key: string | undefined;
  outcome: "granted" | "refused" | "failed";
}

/** The calls of one round. Durations are in ns. */
export interface RoundCalls {
  acquires: readonly TimedAcquire[];
  /** The calls for a free key outside pauses and outages, whether they succeeded or not. */
  freeKeyAcquires: readonly TimedAcquire[];
  acquiresInBurstsNs: readonly number[];
  /** The releases outside pauses and outages. */
  releasesNs: readonly number[];
  /** The plain PINGs after acquires and after releases, outside pauses and outages. Undefined if none was sent. */
  referencesNs: Record<ReferenceDetail["beside"], readonly number[]> | undefined;
  /** How many worker processes made their first call in this round. */
  coldCalls: number;
}

const startOf = ({ atNs, tookNs }: TimedCall): number => atNs - tookNs;

export const isRefused = ({ end }: RecordedCall): boolean => end?.phase === "fail" && end.outcome === "refused";

export function timeLockCalls(round: LockRound): RoundCalls {
  const { index } = round;
  const executions = [...index.executions.values()];
  const acquires = executions.flatMap((execution) =>
    execution.acquires.flatMap((call) => timeAcquire(round, execution, call) ?? []),
  );
  const releases = executions.flatMap((execution) =>
    execution.releases.flatMap((call) => timeCall(round, execution, call) ?? []),
  );
  const isPaused = createPauseDetector(index, acquires);
  const hasFreeKey = createFreeKeyDetector(round, acquires);
  const durationsOutsidePauses = (calls: readonly TimedCall[]): number[] =>
    calls.filter((call) => !isPaused(call)).map(({ tookNs }) => tookNs);
  const pingsAfter = (call: ReferenceDetail["beside"]): number[] =>
    durationsOutsidePauses(
      index.references
        .filter(({ detail }) => detail?.beside === call)
        .map(({ atNs, worker, detail }) => ({ atNs, worker, tookNs: Number(detail?.tookNs) })),
    );
  return {
    acquires,
    freeKeyAcquires: acquires.filter((call) => hasFreeKey(call) && !isPaused(call)),
    acquiresInBurstsNs: acquires.filter(isPaused).map(({ tookNs }) => tookNs),
    releasesNs: durationsOutsidePauses(releases),
    referencesNs:
      index.references.length === 0 ? undefined : { acquire: pingsAfter("acquire"), release: pingsAfter("release") },
    coldCalls: countColdProcesses(index, executions),
  };
}

function timeCall(round: LockRound, execution: JobExecution, { invoke, end }: RecordedCall): TimedCall | undefined {
  const atNs = end?.atNs ?? processOrRoundEndNs(round, execution);
  const reportedNs = end?.detail?.tookNs;
  const tookNs = typeof reportedNs === "number" ? reportedNs : invoke && atNs - invoke.atNs;
  return tookNs === undefined ? undefined : { atNs, tookNs, worker: execution.worker };
}

function timeAcquire(round: LockRound, execution: JobExecution, call: RecordedCall): TimedAcquire | undefined {
  const timed = timeCall(round, execution, call);
  const outcome = call.end?.phase === "ok" ? "granted" : isRefused(call) ? "refused" : "failed";
  return timed && { ...timed, job: execution.job, key: call.end?.key ?? execution.key, outcome };
}

function countColdProcesses({ armRound }: RoundIndex, executions: readonly JobExecution[]): number {
  const idOf = ({ worker, incarnation }: { worker: number; incarnation?: number | undefined }) =>
    `${worker}.${incarnation}`;
  const warm = armRound.events.filter(({ op, detail }) => op === "worker" && detail?.isWarm === true);
  return new Set(executions.map(idOf)).difference(new Set(warm.map(idOf))).size;
}

/**
 * Returns a predicate for whether nobody else had a call's key. A lock may keep a key after its release, as a done
 * marker does, so a refusal counts only while the key has never been taken.
 */
function createFreeKeyDetector(round: LockRound, acquires: readonly TimedAcquire[]): (call: TimedAcquire) => boolean {
  const ttlNs = round.plan.ttlMs * 1e6;
  const holdsByKey = Map.groupBy(round.holds, ({ key }) => key);
  const keys = new Map<string | undefined, { firstTakenNs: number; takenDuring(span: TimeSpan): TimeSpan[] }>();
  for (const [key, calls] of Map.groupBy(acquires, (call) => call.key)) {
    // A call that failed may have set the key all the same.
    const failed = calls.filter(({ outcome }) => outcome === "failed");
    const taken = [
      ...(holdsByKey.get(key ?? "") ?? []).map((hold) => spanUntilFreed(hold, ttlNs)),
      ...failed.map(({ atNs }) => ({ startNs: atNs, endNs: atNs + ttlNs })),
    ];
    const firstTakenNs = calls.reduce(
      (first, call) => (call.outcome === "refused" ? first : Math.min(first, startOf(call))),
      Number.POSITIVE_INFINITY,
    );
    keys.set(key, { firstTakenNs, takenDuring: createOverlapLookup(taken) });
  }
  return (call) => {
    const { firstTakenNs, takenDuring } = keys.get(call.key)!;
    if (call.outcome === "refused") return call.atNs < firstTakenNs;
    // The call's own hold begins at its end.
    return !takenDuring({ startNs: startOf(call), endNs: call.atNs }).some(({ startNs }) => startNs < call.atNs);
  };
}

/** A key stays in Redis until its release has been confirmed, or else until its TTL ends. */
function spanUntilFreed({ startNs, endNs, execution }: LockHold, ttlNs: number): TimeSpan {
  const released = execution.releases.find(({ end }) => end?.phase === "ok" && end.atNs >= startNs)?.end;
  return { startNs, endNs: released?.atNs ?? endNs + ttlNs };
}

/** Returns a predicate for whether a call overlapped a pause, an outage, or its worker's recovery from one. */
function createPauseDetector(index: RoundIndex, acquires: readonly TimedAcquire[]): (call: TimedCall) => boolean {
  const windows = faultWindows(index).filter(isInterruptingFault);
  const burstEndsNs = findBurstEnds(index, windows, acquires);
  const grantsByWorker = Map.groupBy(
    acquires.filter(({ outcome }) => outcome === "granted").toSorted((a, b) => a.atNs - b.atNs),
    ({ worker }) => worker,
  );
  const lookups = new Map<number, (span: TimeSpan) => TimeSpan[]>();

  function extendUntilRecovered(window: FaultWindow, worker: number): TimeSpan {
    const { startNs, endNs, effects } = window;
    // A client that has lost its connection stays without one until its next attempt, which a grant shows.
    const mayDisconnect = effects.server === "gone" || effects.link !== undefined;
    const grant = mayDisconnect ? grantsByWorker.get(worker)?.find(({ atNs }) => atNs > endNs) : undefined;
    return { startNs, endNs: Math.max(endNs, burstEndsNs.get(window) ?? 0, grant?.atNs ?? 0) };
  }

  return (call) => {
    const { worker, atNs } = call;
    const during = lookups.getOrInsertComputed(worker, () =>
      createOverlapLookup(
        windows.filter((one) => faultAffectsWorker(one, worker)).map((one) => extendUntilRecovered(one, worker)),
      ),
    );
    return during({ startNs: startOf(call), endNs: atNs }).some((span) => overlapsInterval(span, startOf(call), atNs));
  };
}

/** Finds the end of the burst after each pause: when all jobs that arrived during the pause had called acquire. */
function findBurstEnds(
  index: RoundIndex,
  windows: readonly FaultWindow[],
  acquires: readonly TimedAcquire[],
): Map<FaultWindow, number> {
  const during = createOverlapLookup(windows);
  const endsNs = new Map<FaultWindow, number>();
  for (const [job = "", [first]] of Map.groupBy(acquires, ({ job }) => job)) {
    const arrivedNs = plannedNs(index.arrivals.get(job) ?? {});
    if (!first || arrivedNs === undefined) continue;
    // End the post-pause burst just after the last acquire was called, since a blocking acquire may return much later.
    const calledNs = startOf(first) + 1;
    for (const window of during({ startNs: arrivedNs, endNs: arrivedNs }))
      if (faultAffectsWorker(window, first.worker) && overlapsInterval(window, arrivedNs, arrivedNs))
        endsNs.set(window, Math.max(endsNs.get(window) ?? 0, calledNs));
  }
  return endsNs;
}

/** When a job was meant to arrive. */
export function plannedNs({ invoke, end }: RecordedCall): number | undefined {
  const planned = (invoke ?? end)?.detail?.plannedAtNs;
  return typeof planned === "number" ? planned : (invoke ?? end)?.atNs;
}
