import type { Check, Finding } from "../../contracts/check.ts";
import type { HistoryEvent, WitnessDetail } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { greatest, groupBy } from "../../core/collections.ts";
import { count, duration } from "../../core/words.ts";
import { allowedWaitNs, faultWindows, isInterruption } from "../../history/fault-windows.ts";
import {
  capabilitiesOf,
  type Execution,
  indexRound,
  isPlainRefusal,
  isUnsuccessful,
  type RecordedCall,
  type RoundIndex,
} from "../../history/round-index.ts";
import { effectsByJob } from "./effects.ts";
import { excerpt, worker } from "./findings.ts";
import { holdsOf } from "./holds.ts";
import { takenTimesOf } from "./taken-times.ts";

/** What happened to the jobs of a round. */
interface JobFates {
  /** The queue confirmed them, or they were executed. */
  offered: ReadonlySet<string>;
  executed: ReadonlySet<string>;
  /** Acknowledged without being executed, as `--on-skip drop` says. */
  dropped: ReadonlySet<string>;
  /** Neither executed nor dropped at the end of the round. Empty for a round that was cut short. */
  lost: ReadonlySet<string>;
  /**
   * Jobs that were not executed because another job held the key at their last try, with the time of that try, ns. They
   * might have been executed in a longer round.
   */
  waiting: ReadonlyMap<string, number>;
  /** Jobs that got no answer from the lock, because the workers were busy with other jobs until the end of the round. */
  queued: ReadonlySet<string>;
}

/** A lost update: a write replaced another one that its writer had not read. */
interface LostUpdate {
  index: RoundIndex;
  /** The write that was lost, and the one that replaced it. */
  lost: HistoryEvent;
  by: HistoryEvent;
}

/** Every job is executed, and no update is lost. A control arm must not lose a job either. */
export const lostWork: Check = {
  name: "lost work",
  summary: "Every job is done, or dropped on purpose, and no change is lost",
  classes: {
    "never executed": {
      title: "A job was never done",
      why: "The queue had accepted the job, and the round ended without anybody having done it.",
      fix: "The evidence shows the last worker that got the job, and what the lock answered. A lock must grant a free key, even if others that waited for it have died.",
      followsFrom: [
        "liveness: no grant",
        "liveness: left by a release",
        "liveness: left by a refusal",
        "hang: acquire",
        "orphan lock: kept alive",
        "orphan lock: renewed after a failed release",
        "fencing: worker's clock",
        "fencing: token went backwards",
      ],
    },
    "acknowledged unexecuted": {
      title: "A job was acknowledged, but never done",
      why: "A worker told the queue that the job is done, although its work had not taken place. The queue does not deliver such a job again.",
      fix: 'Acknowledge a job only after its work has succeeded. A refused lock means "not now", and not "done".',
    },
    "lost update": {
      title: "A change was overwritten by a worker that had not seen it",
      why: "The worker had read the old value before the change, and wrote its own result over it.",
      fix: "Read and write while the lock is held, and let the resource refuse a write that rests on an old version.",
      followsFrom: ["exclusion", "fencing: token out of order", "fencing: token went backwards"],
    },
  },
  timed: true,
  followsFromHang: true,
  check(run) {
    const findings: Finding[] = [];
    const indices = run.armRounds.map(indexRound);
    const fatesOf = (index: RoundIndex) => jobFates(index, run.plan);
    const controls = new Set(run.plan.arms.filter(({ role }) => role === "control").map(({ name }) => name));
    const lost = indices.flatMap((index) => {
      const stepsByJob = fatesOf(index).lost.size > 0 ? executionsByJob(index) : undefined;
      return [...fatesOf(index).lost].map((job) => describe(index, job, stepsByJob?.get(job) ?? []));
    });
    for (const group of groupBy(lost, ({ index, class: kind }) => `${index.armRound.arm}\n${kind}`).values()) {
      findings.push(lostJobs(group));
    }
    // Lost updates are what a control is expected to show.
    const updates = indices.filter(({ armRound }) => !controls.has(armRound.arm)).flatMap(lostUpdatesOf);
    for (const group of groupBy(updates, ({ index }) => index.armRound.arm).values()) findings.push(lostUpdates(group));
    return findings;
  },
  doubts(run) {
    const queued = run.armRounds.flatMap((armRound) => {
      const { queued: jobs } = jobFates(indexRound(armRound), run.plan);
      return [...jobs].map((job) => ({ job, arm: armRound.arm }));
    });
    const waiting = run.armRounds.flatMap((armRound) => {
      const index = indexRound(armRound);
      const endNs = index.milestones.get("gave-up")?.atNs ?? 0;
      return [...jobFates(index, run.plan).waiting].map(([job, lastTryNs]) => {
        const silentNs = endNs - lastTryNs;
        return {
          index,
          job,
          silentNs,
          wasForgotten: silentNs > 2 * run.plan.visibilityMs * 1e6 + allowedWaitNs(run.plan),
        };
      });
    });
    const tooSlow = [...groupBy(queued, ({ arm }) => arm)].map(
      ([arm, jobs]) =>
        `${count(jobs.length, "job")} of ${arm}, such as ${jobs[0]!.job}, were still in the queue when the round had to end: the ` +
        "workers could not keep up. In `harness lock`, take more workers (--workers), fewer jobs (--rate) or shorter ones (--job-time).",
    );
    const keptOutJobs = groupBy(waiting, ({ index, wasForgotten }) => `${index.armRound.arm}\n${wasForgotten}`);
    return [
      ...tooSlow,
      ...[...keptOutJobs.values()].map((jobs) => {
        const { index, job, silentNs, wasForgotten } = greatest(jobs, (one) => one.silentNs);
        const who = `${count(jobs.length, "job")} of ${index.armRound.arm}, such as ${job},`;
        if (!wasForgotten) {
          return (
            `${who} still waited for a key that others held when the round had to end. ` +
            "In `harness lock`, more keys (--keys), fewer jobs (--rate) or shorter ones (--job-time) let them come to their turn."
          );
        }
        const clocks = faultWindows(index).some(({ effects }) => effects.clock?.of === "worker");
        const why = clocks ? " It may count its delays by the clocks of the workers, which a fault had set wrong." : "";
        return `${who} found their keys held, and the queue did not deliver them again in the last ${duration(silentNs)} of the round.${why}`;
      }),
    ];
  },
};

export function jobFates(index: RoundIndex, plan: LockPlan): JobFates {
  const executed = new Set(effectsByJob(index).keys());
  const confirmed = [...index.arrivals].filter(([, { end }]) => end?.phase === "ok").map(([job]) => job);
  const offered = new Set([...confirmed, ...executed]);
  const dropped = new Set<string>();
  for (const { job, skips } of index.executions.values()) {
    if (job === undefined || executed.has(job)) continue;
    if (skips.some(({ outcome }) => outcome === "dropped")) dropped.add(job);
  }
  for (const job of dropped) offered.add(job);
  const cameToItsEnd = index.milestones.has("drained") || index.milestones.has("gave-up");
  const open = cameToItsEnd ? [...offered].filter((job) => !executed.has(job) && !dropped.has(job)) : [];
  const waiting = open.length > 0 && !neverWorked(index) ? keptOut(index, plan) : new Map<string, number>();
  const queued = open.length > 0 && isBusyToTheEnd(index, plan) ? neverAnswered(index, open) : new Set<string>();
  return {
    offered,
    executed,
    dropped,
    queued,
    lost: new Set(open.filter((job) => !waiting.has(job) && !queued.has(job))),
    waiting: new Map([...waiting].filter(([job]) => open.includes(job))),
  };
}

/** True if nobody ever got the lock, and the acquires threw even before any fault. Then no job can have waited for a holder. */
function neverWorked(index: RoundIndex): boolean {
  if (holdsOf(index).length > 0) return false;
  const firstFaultNs = Math.min(
    ...faultWindows(index)
      .filter(isInterruption)
      .map(({ startNs }) => startNs),
  );
  const calls = [...index.executions.values()].flatMap(({ acquires }) => acquires);
  // A call that a fault met may have taken the key. So all calls before the fault must have ended before it.
  const early = calls.filter(({ invoke }) => invoke && invoke.atNs < firstFaultNs);
  return early.length > 0 && early.every(({ end }) => end?.error !== undefined && end.atNs < firstFaultNs);
}

/** Was anybody still at work when the round had to end? */
function isBusyToTheEnd(index: RoundIndex, plan: LockPlan): boolean {
  const endNs = index.milestones.get("gave-up")?.atNs;
  if (endNs === undefined) return false;
  return [...index.executions.values()].some(({ last }) => last.atNs >= endNs - allowedWaitNs(plan));
}

/** Jobs that were never delivered, or whose worker ended while it waited for the lock. */
function neverAnswered(index: RoundIndex, open: readonly string[]): Set<string> {
  const answered = new Set(
    [...index.executions.values()]
      .filter(({ acquires, acks, skips }) => acquires.some(({ end }) => end) || acks.length + skips.length > 0)
      .map(({ job }) => job),
  );
  return new Set(open.filter((job) => !answered.has(job)));
}

/** A call of acquire, from its beginning to its answer. */
interface Try {
  key: string;
  atNs: number;
  endNs: number;
  execution: Execution;
}

/** The jobs whose last try was refused while another job may have had the key, with the time of that try. */
function keptOut(index: RoundIndex, plan: LockPlan): Map<string, number> {
  const takenTimes = takenTimesOf(index, plan);
  const { tellsLoss } = capabilitiesOf(index);
  const lastTries = new Map<string, Try & { refused: boolean }>();
  for (const execution of index.executions.values()) {
    const { job, key, acquires } = execution;
    const last = acquires.at(-1);
    if (job === undefined || key === undefined || !last?.invoke) continue;
    const { atNs } = last.invoke;
    // A function such as withLock may throw when it is refused.
    const refused = tellsLoss ? isPlainRefusal(last) : isUnsuccessful(last);
    if (atNs >= (lastTries.get(job)?.atNs ?? 0))
      lastTries.set(job, { key, atNs, endNs: last.end?.atNs ?? atNs, refused, execution });
  }
  // The holder may be an earlier try of the same job, whose worker has died.
  // A worker that asked a moment later may have got the key before the answer to this try.
  const isHeld = ({ key, atNs, endNs, execution }: Try) =>
    takenTimes.get(key)?.some((taken) => taken.execution !== execution && taken.startNs <= endNs && atNs < taken.endNs);
  return new Map([...lastTries].flatMap(([job, last]) => (last.refused && isHeld(last) ? [[job, last.atNs]] : [])));
}

/** Finds writes that replaced a newer version than the one that their writer had read. */
export function lostUpdatesOf(index: RoundIndex): LostUpdate[] {
  const found: LostUpdate[] = [];
  const latest = new Map<string, HistoryEvent>();
  for (const entry of index.witness) {
    const { document, version, readVersion }: WitnessDetail = entry.detail ?? {};
    if (typeof document !== "string" || entry.outcome === "fenced") continue;
    const before = latest.get(document);
    const stale = typeof version === "number" && typeof readVersion === "number" && readVersion < version - 1;
    if (before && stale) found.push({ index, lost: before, by: entry });
    latest.set(document, entry);
  }
  return found;
}

interface LostJob {
  index: RoundIndex;
  job: string;
  class: "never executed" | "acknowledged unexecuted";
  steps: readonly Execution[];
}

function describe(index: RoundIndex, job: string, steps: readonly Execution[]): LostJob {
  const acknowledged = steps.some(({ acks }) => acks.some(({ end }) => end?.phase === "ok"));
  return { index, job, class: acknowledged ? "acknowledged unexecuted" : "never executed", steps };
}

function executionsByJob(index: RoundIndex): Map<string, Execution[]> {
  return groupBy(index.executions.values(), ({ job }) => job ?? "");
}

function lostJobs(lost: readonly LostJob[]): Finding {
  const { index, job, class: kind, steps } = lost[0]!;
  const arrival = index.arrivals.get(job);
  const last = steps.at(-1);
  const ack = steps.flatMap(({ acks }) => acks).find(({ end }) => end?.phase === "ok")?.end;
  const ended = index.milestones.get("drained") ?? index.milestones.get("gave-up");
  const deliveries = steps.length === 0 ? "it was never delivered" : `it was delivered ${count(steps.length, "time")}`;
  const more = lost.length > 1 ? ` ${count(lost.length, "job")} in all.` : "";
  const why =
    kind === "never executed"
      ? `Job ${job} was never executed: ${deliveries}${whyNeverDone(steps)}.`
      : `Job ${job} was acknowledged without ever having had its effect.`;
  return {
    check: lostWork.name,
    class: kind,
    arm: index.armRound.arm,
    count: lost.length,
    message: `${why}${more}`,
    evidence: excerpt(
      arrivalEvidence(arrival, steps, job),
      [last?.deliver, last ? `its last delivery, to ${worker(last)}` : ""],
      [ack, "it is acknowledged, and cannot come again"],
      [kind === "never executed" ? last?.last : undefined, "the last that is known of it"],
      [ended, "the round ends without its effect"],
    ),
  };
}

/**
 * The event that shows the arrival of a job. It is the queue's confirmation, or the call if a worker got the job before
 * the confirmation.
 */
function arrivalEvidence(
  arrival: RecordedCall | undefined,
  steps: readonly Execution[],
  job: string,
): [HistoryEvent | undefined, string] {
  const { invoke, end } = arrival ?? {};
  const before = end !== undefined && steps.every(({ deliver }) => deliver === undefined || deliver.atNs >= end.atNs);
  return before || !invoke ? [end ?? invoke, `the queue has ${job}`] : [invoke, `${job} goes into the queue`];
}

/** Why no delivery of the job had its effect, as the end of a sentence. */
function whyNeverDone(steps: readonly Execution[]): string {
  const write = steps.flatMap(({ effects }) => effects).at(-1)?.end;
  if (write?.outcome === "fenced") {
    return `, and its last write was refused, because its fencing token ${write.fencingToken} was too low`;
  }
  const ends = steps.flatMap(({ acquires }) => acquires.flatMap(({ end }) => (end ? [end] : [])));
  if (ends.at(-1)?.detail?.reason === "done") {
    const threw = steps.flatMap(({ skips }) => skips).find(({ outcome }) => outcome === "failed")?.error;
    return `, and the lock refused it as done${threw === undefined ? "" : `, although its job had thrown: "${threw}"`}`;
  }
  const last = ends.at(-1);
  // If another job had held the key at the last try, this job would count as waiting.
  if (last?.outcome === "refused") {
    const reason = last.detail?.reason;
    return `, and the lock refused it at last although nobody held the key${reason === undefined ? "" : ` ("${reason}")`}`;
  }
  if (ends.length === 0 || ends.some(({ error }) => error === undefined)) return "";
  return `, and no acquire succeeded (${ends.at(-1)?.error})`;
}

function lostUpdates(updates: readonly LostUpdate[]): Finding {
  const { index, lost, by } = updates[0]!;
  const reader = by.execution === undefined ? undefined : index.executions.get(by.execution);
  const writer = lost.execution === undefined ? undefined : index.executions.get(lost.execution);
  const { document, readVersion, version }: WitnessDetail = by.detail ?? {};
  const more = updates.length > 1 ? ` ${count(updates.length, "update")} in all.` : "";
  return {
    check: lostWork.name,
    class: "lost update",
    arm: index.armRound.arm,
    count: updates.length,
    message: `The write of ${lost.job} to ${document} is lost: ${by.job} had read version ${readVersion} and wrote version ${version} over it.${more}`,
    evidence: excerpt(
      [
        reader?.acquires.find(({ end }) => end?.phase === "ok")?.end,
        `the execution that overwrites begins on ${reader ? worker(reader) : "a worker"}`,
      ],
      [writer?.effects[0]?.invoke, "the write that is lost"],
      [reader?.effects[0]?.invoke, `the write over it, by one who had read version ${readVersion}`],
      [lost, "the witness takes the write that is lost"],
      [by, "the witness takes the write over it"],
    ),
  };
}
