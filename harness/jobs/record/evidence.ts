// Formats faults, exits and lock events for the report, and selects the events that form one job's timeline.
import type { Evidence } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { formatNanoseconds } from "../../core/words.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";
import {
  type AppEvent,
  type CommandEvent,
  type EffectEvent,
  listWorkerEvents,
  processOf,
  type WorkerEvent,
} from "../../service/record/events.ts";
import { type LockHold, MAX_STDOUT_LAG_NS, splitKey } from "../infer/locks.ts";
import type { AppFault, IndexedRound } from "./read-round.ts";
import { wordsOf } from "./redis-commands.ts";

interface WorkerIdentity {
  worker: number;
  role?: string | undefined;
}

/** Formats a list of jobs: `job 7`, `jobs 7, 8 and 2 more`, or `3 jobs` if the names are not known. */
export function formatJobList(count: number, names: readonly string[]): string {
  const jobs = count === 1 ? "job" : "jobs";
  const shown = names.slice(0, Math.min(count, 5));
  if (shown.length === 0) return `${count} ${jobs}`;
  return `${jobs} ${shown.join(", ")}${count > shown.length ? ` and ${count - shown.length} more` : ""}`;
}

/** Names a worker: `worker 2`, or `api 2` if the program has roles. */
export const formatWorkerName = ({ worker, role = "worker" }: WorkerIdentity): string =>
  worker === 0 ? "a worker" : `${role} ${worker}`;

/** Describes a fault as a clause, such as `the test paused worker 1 for 31 s`. */
export function describeFault({ name, effects, workers, role, startNs, endNs }: AppFault): string {
  const worker = formatWorkerName({ worker: workers[0] ?? 0, role });
  const lasted = formatNanoseconds(endNs - startNs);
  if (effects.worker === "stopped") return `the test paused ${worker} for ${lasted}`;
  if (effects.worker === "killed") return `the test killed ${worker}`;
  if (effects.worker !== undefined) return `the test told ${worker} to shut down`;
  if (effects.clock?.of === "worker") return `the test set ${worker}'s clock ahead`;
  if (name === "refuse") return `the test closed and refused connections for ${lasted}`;
  if (name === "reset-handshake") return `the test reset each new connection during its handshake for ${lasted}`;
  if (effects.takesKeys === "amnesia") return "the test restarted Redis without its data";
  if (name === "redis-restart") return "the test restarted Redis";
  if (name === "postgres-restart") return `the test restarted PostgreSQL, which took ${lasted}`;
  if (name === "sentinel-failover") return "the sentinels promoted a replica";
  if (name.endsWith("failover")) return "the test made Redis fail over";
  if (effects.server !== undefined) return `the test stopped Redis for ${lasted}`;
  return `the test injected ${name}${endNs - startNs > 1e8 ? ` for ${lasted}` : ""}`;
}

export const describeFaults = (faults: readonly AppFault[]): string =>
  faults.length === 1 && faults[0]
    ? describeFault(faults[0])
    : `the test injected ${[...new Set(faults.map(({ name }) => name))].join(", ")}`;

/**
 * Returns the last database command that a process sent before it crashed or was killed, or undefined if none was
 * recorded.
 */
export const findLastCommand = (events: readonly AppEvent[], death: AppEvent): string | undefined =>
  listWorkerEvents(events, "last-command").find((event) => processOf(event) === processOf(death))?.detail.command;

/** Describes a process's exit as a clause, such as `the test killed worker 2`. */
export function describeExit(
  end: WorkerEvent<"killed" | "stopping" | "crashed">,
  name = formatWorkerName(end),
): string {
  if (end.outcome === "killed") return `the test killed ${name}`;
  if (end.outcome === "stopping") return `the test told ${name} to end`;
  return `${name} ended by itself (${end.detail.signal ?? `exit code ${end.detail.code}`})`;
}

/**
 * Finds the periods in which any worker held a job's locks. A lock belongs to the job if its key contains the job's
 * name or id, or else if it was the worker's only lock during the effect.
 */
export function findJobLockHolds(
  { holds, commands }: IndexedRound,
  job: string,
  effects: readonly EffectEvent[],
): LockHold[] {
  const ofJob = commands.get(job) ?? [];
  const isNear = (hold: LockHold, event: CommandEvent) =>
    processOf(hold) === processOf(event) && Math.abs(hold.grant.atNs - event.atNs) < MAX_STDOUT_LAG_NS;
  const byId = ofJob.flatMap((command) => {
    const { ids = [] } = command.detail;
    const near = holds.filter((hold) => isNear(hold, command) && splitKey(hold.key).some((part) => ids.includes(part)));
    // If several lock keys match numbers in the dequeue reply, prefer the earliest number. The job id comes first, and
    // later numbers are counts or options.
    const rank = ({ key }: LockHold) => ids.findLastIndex((id) => splitKey(key).includes(id));
    const distance = ({ grant }: LockHold) => Math.abs(grant.atNs - command.atNs);
    return near.toSorted((a, b) => distance(a) - distance(b) || rank(a) - rank(b)).slice(0, 1);
  });
  const words = wordsOf(job).filter((word) => /\d/.test(word));
  const byName = () =>
    holds.filter(({ key }) => splitKey(key).some((part) => part === job || (words.length === 1 && part === words[0])));
  const alone = () =>
    effects.flatMap((effect) => {
      const during = holds.filter(
        ({ grant, release, ...hold }) =>
          processOf(hold) === processOf(effect) &&
          grant.atNs <= effect.atNs &&
          (release?.atNs ?? effect.atNs) >= effect.atNs - MAX_STDOUT_LAG_NS / 50,
      );
      return during.length === 1 ? during : [];
    });
  const own = [() => byId, byName, alone].reduce<LockHold[]>((found, find) => (found.length > 0 ? found : find()), []);
  // Also show the worker that got the lock next, because its acquisition marks when the first worker lost the lock.
  const all = own.flatMap((hold) => (hold.next && hold.release?.worker !== hold.worker ? [hold, hold.next] : [hold]));
  return [...new Set(all)].sort((a, b) => a.grant.atNs - b.grant.atNs);
}

const MAX_TIMELINE_EVENTS = 48;

/**
 * Builds a job's timeline: its commands, locks, lease expiries and effects, and the faults and crashes in the same
 * period.
 */
export function buildJobTimeline(
  round: IndexedRound,
  own: readonly Evidence[],
  holds: readonly LockHold[],
): Evidence[] {
  const events = [...own, ...holds.flatMap(listLockEvents)].sort((a, b) => a.atNs - b.atNs);
  const ofWorkers = events.filter(({ worker, op }) => worker > 0 || op === "effect");
  const firstNs = (ofWorkers[0] ?? events[0])?.atNs ?? 0;
  // For a lost job, show faults from its submission on. It can be lost before any worker gets it, if Redis delivers it
  // to a client that has timed out.
  const [fromNs, toNs] = ofWorkers.some(({ op }) => op === "effect")
    ? [firstNs, events.at(-1)?.atNs ?? 0]
    : [events[0]?.atNs ?? 0, firstNs + 60e9];
  const processes = new Set(ofWorkers.map(processOf));
  const workers = new Set(ofWorkers.map(({ worker }) => worker));
  const faults = round.faults.filter(
    ({ startNs, endNs, process, workers: hit }) =>
      startNs <= toNs &&
      endNs >= fromNs &&
      (process === undefined ? hit.length === 0 || hit.some((one) => workers.has(one)) : processes.has(process)),
  );
  const crashes = round
    .workerEvents("crashed")
    .filter((crash) => processes.has(processOf(crash)) && crash.atNs <= toNs);
  const all = [...events, ...crashes, ...faults.flatMap(eventsOfFault)].sort((a, b) => a.atNs - b.atNs);
  all.splice(MAX_TIMELINE_EVENTS / 2, all.length - MAX_TIMELINE_EVENTS);
  return all;
}

export const eventsOfFault = ({ injected, healed }: FaultWindow): HistoryEvent[] =>
  [injected, healed].filter((event) => event !== undefined);

export function listLockEvents({ key, grant, renewal, release, leaseEndNs, next }: LockHold): Evidence[] {
  const hasLease = Number.isFinite(leaseEndNs);
  const hasExpired = hasLease && !release && (next === undefined || next.grant.atNs >= leaseEndNs - MAX_STDOUT_LAG_NS);
  const { round, arm } = grant;
  const expiry = { kind: "expired", node: 1, physicalKey: key };
  const atNs = Math.round(Math.min(leaseEndNs, next?.grant.atNs ?? leaseEndNs)) - 1;
  return [
    { ...grant, promiseEndsAtNs: hasLease ? Math.round(leaseEndNs) : undefined },
    ...(renewal ? [renewal] : []),
    ...(release
      ? [
          {
            ...release,
            note: release.worker === grant.worker ? undefined : `deletes the lock of ${formatWorkerName(grant)}`,
          },
        ]
      : []),
    ...(hasExpired ? [{ atNs, round, arm, op: "trace", phase: "info", worker: 0, detail: expiry } as const] : []),
  ];
}
