import type { Evidence } from "../../contracts/check.ts";
import { commandText } from "../../contracts/history.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { faultAffectsWorker, isInterruptingFault } from "../../history/fault-windows.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import {
  type AppEvent,
  type CommandEvent,
  type EffectEvent,
  listEffects,
  processOf,
  type WorkerEvent,
} from "../../service/record/events.ts";
import { adviseOnDeletion, adviseOnExpiry } from "../findings.ts";
import { type LockHold, listLockHolds } from "../infer/locks.ts";
import { appliedEffects } from "../judge/guarantee.ts";
import type { JobRecord } from "../judge/record.ts";
import {
  buildJobTimeline,
  describeExit,
  describeFault,
  findJobLockHolds,
  formatWorkerName,
} from "../record/evidence.ts";
import type { AppFault, IndexedRound } from "../record/read-round.ts";

/**
 * Why one job was lost or duplicated. `message` states only recorded facts, and `class` names a cause only if those
 * facts prove it.
 */
export interface JobDiagnosis {
  class: string;
  message: string;
  evidence: readonly Evidence[];
  /** Advice that the recorded events support, if the class alone does not. */
  fix?: string | undefined;
  /** The injected fault that interrupted the job, if known. */
  fault?: AppFault | undefined;
  /** The process that ended while it had the job. */
  process?: string;
}

type Cause = Omit<JobDiagnosis, "evidence">;

const RENEW_UNTIL_DONE =
  "Renew the locks until the last job has ended. If a library does the renewing, look for a newer version.";

const formatCommand = (event: CommandEvent): string => {
  const { command, args, keys } = event.detail;
  return commandText({ command, args, physicalKey: keys[0] ?? "" });
};

/** Explains why a job was lost or executed more than once. */
export function diagnoseJob(whole: IndexedRound, unit: JobRecord): JobDiagnosis {
  const { name, offeredNs, effects: seen } = unit;
  if (name === undefined) return { class: "no effect", message: "", evidence: [] };
  if (unit.tick) return diagnoseCronRun(whole, unit, name);
  const ignored = whole.workerEvents("shared-key").find(({ detail }) => detail.job === name);
  if (ignored && seen.length === 0) return diagnoseIdempotencyKeyReuse(whole, ignored);
  // Check whether the producer used this job id in several batches. If so, the duplicate may come from an earlier
  // batch, which the fault interrupted.
  const isReused = whole.events.some(
    ({ op, job, atNs }) => op === "effect" && job === name && !seen.some((one) => one.atNs === atNs),
  );
  const offers = whole.events.filter(({ op, job }) => op === "arrive" && job === undefined).map(({ atNs }) => atNs);
  const hitNs = seen.length > 0 ? offers.findLast((ns) => ns < (whole.faults[0]?.startNs ?? 0)) : undefined;
  const [fromNs, toNs] = [
    Math.min(hitNs ?? offeredNs, offeredNs),
    offers.find((ns) => ns > (seen.at(-1)?.atNs ?? offeredNs)),
  ];
  const belongsToUnit = ({ atNs, worker }: AppEvent) =>
    !isReused || (atNs >= (worker === 0 ? offeredNs : fromNs) && atNs < (toNs ?? Infinity));
  const commands = new Map([[name, (whole.commands.get(name) ?? []).filter(belongsToUnit)]]);
  const round = { ...whole, commands, holds: whole.holds.filter(({ grant }) => belongsToUnit(grant)) };
  if (seen.length === 0) return diagnoseLoss(round, name);
  const times = new Set(appliedEffects(unit).map(({ atNs }) => atNs));
  const effects = listEffects(whole.events).filter(({ job, atNs }) => job === name && times.has(atNs));
  return diagnoseDuplicate(round, effects);
}

/**
 * Explains a missed or duplicated cron run. Its side effects are selected by time, because they contain no id for the
 * run.
 */
function diagnoseCronRun(round: IndexedRound, unit: JobRecord, name: string): JobDiagnosis {
  if (unit.effects.length === 0) return { class: "no effect", message: "", evidence: [] };
  const times = new Set(appliedEffects(unit).map(({ atNs }) => atNs));
  const effects = listEffects(round.events).filter(({ atNs }) => times.has(atNs));
  // Search all locks, not only the known job locks. A lock that always expires too early is never released, so it was
  // not recognized as one.
  const expired = listLockHolds(round.events).filter(
    ({ grant, lateRelease }) => lateRelease && grant.atNs >= unit.offeredNs,
  );
  return diagnoseDuplicate(
    round.holds.length > 0 ? round : { ...round, holds: expired },
    effects.map((effect) => ({ ...effect, job: name })),
  );
}

export const describeIdempotencyKeyReuse = ({ detail }: WorkerEvent<"shared-key">, name: string): string =>
  `Different jobs share one Idempotency-Key: ${name} sent "${detail.key}" for ${detail.job}, after it had been used for ${detail.firstJob}. A receiver executes only the first of these requests.`;

function diagnoseIdempotencyKeyReuse({ events }: IndexedRound, ignored: WorkerEvent<"shared-key">): JobDiagnosis {
  const first = listEffects(events).filter(({ detail }) => detail.key === ignored.detail.key);
  const evidence = [...first.slice(0, 1), { ...ignored, note: "the same key, so the receiver ignores it" }];
  return { class: "shared key", message: describeIdempotencyKeyReuse(ignored, formatWorkerName(ignored)), evidence };
}

function diagnoseDuplicate(round: IndexedRound, effects: readonly EffectEvent[]): JobDiagnosis {
  const [first, second] = effects as [EffectEvent, EffectEvent];
  const job = first.job;
  const commands = round.commands.get(job) ?? [];
  const holds = findJobLockHolds(round, job, effects);
  const lost = holds.find(
    ({ next, release, worker }) => next && next.grant.atNs <= second.atNs && release?.worker !== worker,
  );
  const taken = lost ? explainLostLock(round, lost, effects) : findInterruption(round, [first, second], commands);
  const newKey = findChangedIdempotencyKey(first, second);
  const again =
    first.worker === second.worker && first.worker > 0
      ? "again"
      : `${first.worker > 0 ? "and" : "and then"} ${formatWorkerName(second)} did it again`;
  const twice = `${capitalizeFirstWord(formatWorkerName(first))} did job ${job}, ${again === "again" ? "and did it again" : again} ${formatNanoseconds(second.atNs - first.atNs)} later.`;
  const noted = effects.map((effect, index) => (index === 0 ? effect : { ...effect, note: "the same job again" }));
  const isFaultFree = !round.faults.some(({ startNs }) => startNs < second.atNs);
  return {
    ...taken,
    class: (newKey ?? taken)?.class ?? (isFaultFree ? "without any fault" : "unexplained"),
    fix: (newKey ?? taken)?.fix,
    message: [twice, taken?.message, newKey?.message, isFaultFree && "There was no fault."].filter(Boolean).join(" "),
    evidence: buildJobTimeline(round, [...commands, ...noted], holds),
  };
}

/** Explains how another worker acquired a lock before its holder had released it. */
function explainLostLock(round: IndexedRound, lost: LockHold, effects: readonly EffectEvent[]): Cause {
  const { endOf, workerEvents } = round;
  const { key, grant, renewal = grant, release, leaseEndNs } = lost;
  const next = (lost.next as LockHold).grant;
  const lock = `lock ${key}${Number.isFinite(leaseEndNs) ? ` (${formatNanoseconds(leaseEndNs - renewal.atNs)})` : ""}`;
  if (release) {
    const message = `${capitalizeFirstWord(formatWorkerName(release))} deleted ${formatWorkerName(lost.grant)}'s ${lock}, and ${formatWorkerName(next)} acquired it.`;
    return {
      class: release.detail.checked ? "unexplained" : "lock removed by another",
      message,
      fix: adviseOnDeletion(lost),
    };
  }
  const endNs = Math.min(leaseEndNs, next.atNs);
  // A targeted fault first holds back the worker's replies, which already stalls it. On a busy machine, the lock may
  // expire before the signal is sent.
  const faults = round.faults.filter((one) => (findHeldSinceNs(round, one) ?? one.startNs) < endNs);
  // If several faults occurred, blame the lock's expiry on the one that ended last. After the earlier ones, the worker
  // still had time to renew the lock.
  const during = faults
    .filter((one) => isInterruptingFault(one) && one.endNs >= renewal.atNs)
    .sort((a, b) => Math.min(b.endNs, endNs) - Math.min(a.endNs, endNs));
  const end = endOf(processOf(lost));
  const ended = end && end.atNs < endNs ? end : undefined;
  const own = faults.filter(({ process }) => process === processOf(lost));
  const fault = ended
    ? own.find(({ effects }) => effects.worker !== "stopped")
    : (during.find((one) => own.includes(one)) ??
      during.find((one) => one.process === undefined && faultAffectsWorker(one, lost.worker)));
  const handOver = `The ${lock} of ${formatWorkerName(lost.grant)} ${next.atNs < leaseEndNs - 1e9 ? "disappeared before its TTL ended" : "expired"}, and ${formatWorkerName(next)} acquired it.`;
  const hasOutlastedLease = effects.some((one) => processOf(one) === processOf(lost) && one.atNs > leaseEndNs);
  const fix = hasOutlastedLease ? adviseOnExpiry(lost, round.events) : undefined;
  const exit = workerEvents("exited").find((one) => processOf(one) === processOf(lost));
  if (ended?.outcome === "stopping" && (exit?.atNs ?? endNs + 1) > endNs) {
    const hasStopped = renewal.atNs < ended.atNs;
    const message = `${capitalizeFirstWord(describeExit(ended))}. It kept running${hasStopped ? ", but did not renew the lock while it shut down" : ""}. ${handOver}`;
    if (!hasStopped) return { class: "lock too short", message, fault, fix };
    return { class: "renewal stopped", message, fault, fix: hasOutlastedLease ? RENEW_UNTIL_DONE : undefined };
  }
  if (ended)
    return {
      class: "worker ended",
      message: `${capitalizeFirstWord(describeExit(ended))} while it was running the job. ${handOver}`,
      fault,
      process: processOf(lost),
    };
  if (!fault) return { class: "lock too short", message: handOver, fix };
  const name = fault.effects.worker === "stopped" ? "worker stood still" : "server away";
  return { class: name, message: `${capitalizeFirstWord(describeFault(fault))}. ${handOver}`, fault };
}

const findHeldSinceNs = ({ marks }: IndexedRound, fault: AppFault | undefined): number | undefined =>
  marks("aimed").find(({ detail }) => detail.fault === fault?.id)?.detail.heldSinceNs;

/** Finds a fault that hit one of the job's workers after its first command for the job, and before the repeat. */
function findInterruption(
  { faults }: IndexedRound,
  effects: readonly [EffectEvent, EffectEvent],
  commands: readonly CommandEvent[],
): Cause | undefined {
  const events = [...commands, ...effects];
  const fault = faults.find(
    ({ process, startNs, endNs }) =>
      startNs < effects[1].atNs &&
      events.some((one) => processOf(one) === process && one.atNs <= Math.max(startNs, endNs)),
  );
  if (!fault) return undefined;
  const name = fault.effects.worker === "stopped" ? "worker stood still" : "worker ended";
  return { class: name, message: `Before the repeat, ${describeFault(fault)}.`, fault };
}

function findChangedIdempotencyKey(first: EffectEvent, second: EffectEvent): Cause | undefined {
  const [one, other] = [first, second].map(({ detail }) => detail.key);
  if (one === undefined || other === undefined) return undefined;
  return { class: "new key", message: `The two requests had different Idempotency-Keys: ${one} and ${other}.` };
}

function diagnoseLoss(round: IndexedRound, job: string): JobDiagnosis {
  const commands = round.commands.get(job) ?? [];
  const evidence = buildJobTimeline(round, commands, findJobLockHolds(round, job, []));
  const ofWorkers = commands.filter(({ worker }) => worker > 0);
  // Ignore workers that exited after the faults had healed. Holdfast restarted those itself, so they did not cause the
  // loss.
  const healedNs = (round.marks("healing")[0] ?? round.marks("healed")[0])?.atNs ?? Number.POSITIVE_INFINITY;
  for (const command of ofWorkers.toReversed()) {
    const process = processOf(command);
    const end = round.endOf(process);
    if (!end || end.atNs > healedNs) continue;
    const fault = round.faults.find((one) => one.process === process && one.effects.worker !== "stopped");
    const heldSinceNs = findHeldSinceNs(round, fault);
    const knewOfIt = ofWorkers.some((one) => processOf(one) === process && one.atNs < (heldSinceNs ?? end.atNs));
    const later = ofWorkers.findLast((one) => one.atNs > command.atNs && processOf(one) !== process);
    const message = `${capitalizeFirstWord(formatWorkerName(command))} sent ${formatCommand(command)} for job ${job}. ${capitalizeFirstWord(describeExit(end))}.${later ? "" : " No other worker picked up the job."}`;
    const { gets, does } = command.detail;
    // Blame the queue for the lost job if the worker died right after dequeuing it, or before seeing the reply. The
    // job's own code cannot have skipped it then.
    const isForgotten = gets || (does === "removes" && command.atNs > (heldSinceNs ?? Infinity));
    const unseen =
      round.hasSelfReportedEffects && knewOfIt && (later !== undefined || !gets)
        ? " If the worker logs the effect after this command, the job may have finished without being logged. --effect-http, --effect-sql and --effect-command observe the real effect instead of the log."
        : "";
    return {
      class: !later && isForgotten ? "never done" : "no effect",
      message: message + unseen,
      evidence,
      fault,
      process,
    };
  }
  const message = ofWorkers.length > 0 ? "" : `No worker sent a command that mentions job ${job}.`;
  return { class: "no effect", message, evidence };
}
