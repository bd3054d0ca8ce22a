// Finds the cause of a finding by experiment: its schedule is played again with one change. If the lock then works,
// that was the cause.
import { relative } from "node:path";
import type { Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { faultWindows, loadStartNs, overlapsInterval } from "../../history/fault-windows.ts";
import { findingTag, isProvenCause } from "../../results/causes.ts";
import { provenCause } from "../checks/checker.ts";
import { faultEventsIn } from "../checks/evidence.ts";
import { listCommandsHitByFault } from "../checks/fault-hits.ts";
import { endsWithNoScript, IGNORED_NOSCRIPT } from "../checks/ineffective-release.ts";
import type { LockRound } from "../checks/round.ts";
import { faultStartAt } from "./faults.ts";
import {
  type AcquireReleaseCycle,
  findLatestLockCycle,
  type LeftoverRedisItem,
  listLockCycles,
  outlastsLease,
} from "./leftovers.ts";
import { LockCallSiteRecorder } from "./lock-calls.ts";
import type { ExecutedSchedule, SchedulePlayer } from "./play.ts";
import { jobAt, type Schedule } from "./schedule.ts";

/**
 * The lock properties whose violations are diagnosed by rerunning without a leftover key or with a restarted worker.
 * Mutual exclusion is excluded: any change may shift a race's timing, so a passing rerun would prove nothing.
 */
const CURABLE = ["progress", "release", "renewal"];
const MAX_REMOVALS = 6;

interface Experiment {
  schedule: Schedule;
  played: ExecutedSchedule;
  play: SchedulePlayer;
}

/** Adds a diagnosis to each finding whose cause a rerun of the schedule confirms. */
export async function diagnoseByRerunning(
  schedule: Schedule,
  played: ExecutedSchedule,
  play: SchedulePlayer,
): Promise<ExecutedSchedule> {
  const experiment = { schedule, played, play };
  // A violation and a warning may have the same tag, and neither may replace the other.
  const cures = new Map<Finding, Finding>();
  const explained = new Map<string | undefined, Finding>();
  for (const finding of [...played.findings, ...played.warnings]) {
    if (finding.inherent || finding.causedBy || !CURABLE.includes(finding.property ?? "")) continue;
    const cured =
      (await repeatReleases(finding, experiment)) ??
      (await removeLeftovers(finding, experiment)) ??
      (await restartWorker(finding, experiment));
    if (!cured) continue;
    cures.set(finding, cured);
    explained.getOrInsert(findingTag(finding), cured);
  }
  function explain(finding: Finding): Finding {
    if (finding.inherent) return finding;
    const reason = played.findings.find((other) => findingTag(other) === finding.causedBy);
    const root = explained.get(finding.causedBy) ?? explained.get(reason?.causedBy);
    const { diagnosis } = explained.get(findingTag(finding)) ?? root ?? finding;
    return cures.get(finding) ?? (diagnosis ? { ...finding, diagnosis } : finding);
  }
  return { ...played, findings: played.findings.map(explain), warnings: played.warnings.map(explain) };
}

/** True if the rerun has no violation, and does not report the finding even as a warning. */
const isCured = (finding: Finding, { findings, warnings }: ExecutedSchedule): boolean =>
  findings.every(({ inherent }) => inherent) &&
  ![...findings, ...warnings].some((other) => findingTag(other) === findingTag(finding));

const describePlace = (place: unknown): string =>
  typeof place === "string" ? ` at ${relative(process.cwd(), place)}` : "";

/** How many further jobs each worker gets, to see whether a failure of its release lasts. */
const LATER_JOBS = 3;

/** Tests whether a release that was refused with NOSCRIPT ever works again, by giving each worker further jobs. */
async function repeatReleases(finding: Finding, { schedule, played, play }: Experiment): Promise<Finding | undefined> {
  if (finding.diagnosis?.cause !== IGNORED_NOSCRIPT.cause) return undefined;
  const { roundMs } = played.round.plan;
  // Each key may stay until it expires, so the jobs are more than a lease apart.
  const gapMs = 2 * played.round.ttlMs;
  const jobs = Array.from({ length: LATER_JOBS * schedule.workers }, (_, at) =>
    jobAt(roundMs + at * gapMs, 1, `later${at}`),
  );
  const longer = { ...schedule, jobs: [...schedule.jobs, ...jobs], roundMs: roundMs + jobs.length * gapMs };
  const round = (await play(longer, { calls: new LockCallSiteRecorder() }))?.round;
  const first = round?.holds.find((hold) => endsWithNoScript(round, hold));
  if (!round || !first) return undefined;
  const { worker, incarnation } = first.execution;
  const later = round.holds.filter(
    ({ execution, startNs }) =>
      execution.worker === worker && execution.incarnation === incarnation && startNs > first.endNs,
  );
  if (later.length < 2 || !later.every((hold) => endsWithNoScript(round, hold))) return undefined;
  const lasting = `When Holdfast added more jobs, all ${later.length} later releases of worker ${worker} failed in the same way.`;
  return {
    ...finding,
    title: "After Redis has lost its scripts, every release fails",
    diagnosis: { ...IGNORED_NOSCRIPT, cause: `${IGNORED_NOSCRIPT.cause} ${lasting}` },
  };
}

async function removeLeftovers(finding: Finding, { schedule, played, play }: Experiment): Promise<Finding | undefined> {
  const { round, leftovers } = played;
  // Ignore leftover keys that expired on time, even if removing them early would help a waiter that never retries.
  const suspects = leftovers.filter(
    (one) => outlastsLease(round, one) || one.endNs >= (finding.evidence.at(-1)?.atNs ?? 0),
  );
  for (const removed of [...Map.groupBy(suspects, ({ shape }) => shape).values()].slice(0, MAX_REMOVALS)) {
    const first = removed[0]!;
    // For the lock's own key, keep the more specific diagnosis from the history, such as a missing TTL.
    const isLockKey = round.entries.some(
      (entry) => entry.written.event.detail === first.written.detail && round.holderOf(entry),
    );
    if (isProvenCause(finding.diagnosis) && (first.kind === "key" || isLockKey)) continue;
    // Removing a holder's key always unblocks the others, so that rerun does not explain why a release missed the key.
    if (isLockKey && !outlastsLease(round, first) && first.ending === "returned") continue;
    const again = await play(schedule, { removed });
    if (again && isCured(finding, again) && again.round.holds.some(({ startNs }) => startNs > first.sinceNs))
      return blameLeftover(finding, first, round);
  }
  return undefined;
}

function blameLeftover(
  finding: Finding,
  { kind, written, sinceNs, endNs, ending }: LeftoverRedisItem,
  round: LockRound,
): Finding {
  const { command, worker, place } = (written as HistoryEvent).detail ?? {};
  const isForEver = !Number.isFinite(endNs);
  const lasts = isForEver ? "has no TTL, and nobody removes it" : `stays for ${formatNanoseconds(endNs - sinceNs)}`;
  const when = ending === "crashed" ? `worker ${worker} crashed` : `worker ${worker}'s call ${ending}`;
  const cause =
    `A leftover ${kind} blocks the lock. ${command}${describePlace(place)} wrote it, and it was still there after ${when}. It ${lasts}. ` +
    "When Holdfast removed it, the same schedule passed.";
  const expiry =
    kind === "key"
      ? "give it a TTL of at most one lease, which only its owner extends"
      : "give each one a deadline that its owner extends, and let other workers remove the overdue ones";
  // Other workers share a counter, so deleting it would lose their counts.
  const cleanup = /INCR|DECR/.test(String(command)) ? `Undo the ${command}` : `Remove the ${kind}`;
  const fix = `${cleanup} on every path out of the call. A crash or a Redis error can prevent that, so also ${expiry}.`;
  const origin = [
    { ...written, note: `this ${kind} is left behind` },
    ...faultEventsIn(round, { startNs: written.atNs, endNs: sinceNs }, [Number(worker)]),
  ];
  const evidence = [
    ...origin,
    ...finding.evidence.filter(({ op, atNs }) => !origin.some((event) => event.op === op && event.atNs === atNs)),
  ];
  return {
    ...finding,
    diagnosis: provenCause(cause, fix),
    evidence: evidence.sort((a, b) => a.atNs - b.atNs),
    ...(!isForEver && { blockedMs: Math.round((endNs - sinceNs) / 1e6) }),
  };
}

/**
 * Tests whether in-memory state causes a finding, by restarting the worker as its failing call begins. The new process
 * must then acquire the lock.
 */
async function restartWorker(finding: Finding, { schedule, played, play }: Experiment): Promise<Finding | undefined> {
  const { round } = played;
  const isShown = ({ execution }: AcquireReleaseCycle): boolean =>
    finding.evidence.some((event) => event.op === "acquire" && event.execution === execution.id);
  const failing =
    finding.property === "release"
      ? undefined
      : listLockCycles(round).find((use) => isShown(use) && isUndisturbed(round, use));
  if (!failing) return undefined;
  const { worker, incarnation, job } = failing.execution;
  const earlier = findLatestLockCycle(round, worker, failing.startNs - 1);
  if (earlier?.execution.incarnation !== incarnation || earlier.endNs > failing.startNs) return undefined;
  const when = faultStartAt(Math.ceil((failing.startNs - loadStartNs(round.index)) / 1e6));
  const again = await play({ ...schedule, faults: [...schedule.faults, { name: "worker-kill", worker, when }] });
  const hasRecovered = again?.round.holds.some(
    ({ execution }) => execution.worker === worker && execution.incarnation > incarnation && execution.job === job,
  );
  if (!again || !hasRecovered || !isCured(finding, again)) return undefined;

  const isRenewal = finding.property === "renewal";
  const cause = `After an earlier call, worker ${worker}'s process no longer ${isRenewal ? "renews" : "acquires"} the lock. When Holdfast restarted the worker, the same schedule passed.`;
  const fix =
    "Reset what the lock keeps in memory, such as a flag, a promise, a timer or a closed connection, on every path out of the call (`finally`).";
  // Keep an existing proven diagnosis, such as a NOSCRIPT error, because it is more specific than "restarting the
  // worker helped".
  return !isRenewal && isProvenCause(finding.diagnosis)
    ? undefined
    : { ...finding, diagnosis: provenCause(cause, fix) };
}

/**
 * True if no fault or other holder delayed a stuck lock call. Only then does a cure by restarting its worker implicate
 * that worker.
 */
function isUndisturbed(round: LockRound, use: AcquireReleaseCycle): boolean {
  const isHit = faultWindows(round.index).some((fault) =>
    fault.params.error === undefined
      ? overlapsInterval(fault, use.startNs, use.endNs)
      : listCommandsHitByFault(fault).some(({ atNs }) => atNs >= use.startNs),
  );
  const isTaken = round
    .entriesNamed(use.execution.key ?? "")
    .some(
      (entry) =>
        entry.written.worker !== use.execution.worker && entry.startNs < use.startNs && entry.endNs > use.startNs,
    );
  return !isHit && !isTaken;
}
