import type { FaultParameters } from "../contracts/fault.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { formatDurationMs } from "../core/config/units.ts";
import { duration } from "../core/words.ts";
import { quoteIfNeeded } from "../faults/plan-language/parse.ts";
import { faultNamed } from "../faults/registry.ts";
import { effectsOf, isStalledCheckKey, LEADERS_PART, lockName, type SeenLock, seenLocks } from "./locks.ts";
import { commandsByJob, jobCommandOf, takeOf } from "./taken-back.ts";

/** What the first round, without faults, shows about a program. */
interface CalmFacts {
  /** How many different jobs were done. */
  jobs: number;
  /** The time from the first job to the last effect, in ms. */
  workedMs: number;
  locks: readonly SeenLock[];
  /** The lease of the locks of jobs, in ms. null: no such lock was found. */
  leaseMs: number | null;
  /** True: one copy did nearly all jobs, although there were several. It probably leads the others. */
  isLed: boolean;
  /** How often the queue looks for jobs of dead workers, in ms. 0: never, or all the time. */
  recheckMs: number;
  /** The command by which copies get most jobs, and a pattern of its first key. null: no command was found. */
  fetch: { command: string; key: string } | null;
}

export function calmFacts(events: readonly HistoryEvent[]): CalmFacts {
  const locks = seenLocks(events);
  const effects = events.filter(({ op }) => op === "effect");
  const startNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
  const leases = locks.filter(({ ofJobs }) => ofJobs).flatMap(({ leaseMs }) => leaseMs ?? []);
  const rechecks = locks.filter(({ name }) => isStalledCheckKey(name)).flatMap(({ leaseMs }) => leaseMs ?? []);
  return {
    jobs: new Set(effects.map(({ job }) => job)).size,
    workedMs: ((effects.at(-1)?.atNs ?? startNs) - startNs) / 1e6,
    locks,
    leaseMs: leases.length === 0 ? null : Math.max(...leases),
    isLed:
      locks.some(({ ofJobs, granted, refused }) => ofJobs && granted === 1 && refused >= MIN_JOBS) ||
      (effects.length >= MIN_JOBS && mostEffectsOfOneCopy(effects) >= LEADERS_PART * effects.length),
    recheckMs: Math.max(0, ...rechecks),
    fetch: fetchIn(events),
  };
}

/** With fewer jobs than this, one copy may get all of them by chance. With fewer tries than this, all tries to get a lock may fail by chance. */
const MIN_JOBS = 5;

const mostEffectsOfOneCopy = (effects: readonly HistoryEvent[]): number =>
  Math.max(0, ...[...groupBy(effects, ({ worker }) => `${worker}`).values()].map(({ length }) => length));

function fetchIn(events: readonly HistoryEvent[]): CalmFacts["fetch"] {
  const commands = commandsByJob(events);
  const fetches = effectsOf(events).flatMap((effect) => {
    const take = takeOf(effect, commands.get(`${effect.job}`) ?? []);
    if (!take) return [];
    const { command, keys } = jobCommandOf(take);
    return keys[0] === undefined ? [] : [{ command, key: lockName(keys[0].replace(/[*?[\]\\]/g, "\\$&")) }];
  });
  const kinds = [...groupBy(fetches, ({ command, key }) => `${command} ${key}`).values()];
  return kinds.toSorted((a, b) => b.length - a.length)[0]?.[0] ?? null;
}

export interface Trouble {
  /** The faults, as for `--faults`. */
  faults: string;
  /** The longest time for all faults together, in ms. */
  lastsMs: number;
  /** Why the faults last as long as they do: a sentence for the user. */
  reason: string;
}

/** How long Redis stands still if no lock was found, in ms. Many timeouts of clients and queues are this long. */
const USUAL_MS = 10_000;
/** The faults do not outlast a lease that is longer than this, in ms. */
export const MAX_WAIT_MS = 120_000;
const MARGIN_MS = 1_000;
/** How long a reply that contains a job is held back, in ms. */
const LATE_MS = USUAL_MS + MARGIN_MS;

/**
 * The default faults:
 * - One copy is paused in a job, until its lock has expired and another copy has the job.
 * - Copies are killed after an effect, and within a job.
 * - One copy is restarted as in a deployment.
 * - Some replies are slow or lost.
 * - Redis is paused for longer than the lease.
 * - A reply that contains a job comes so late that many clients time out.
 */
export function planTrouble(calm: CalmFacts, { workers, ownsRedis }: { workers: number; ownsRedis: boolean }): Trouble {
  const { jobs, workedMs, leaseMs, recheckMs, fetch } = calm;
  const outageMs = (leaseMs === null || leaseMs > MAX_WAIT_MS ? USUAL_MS : leaseMs) + MARGIN_MS;
  // A queue marks a job in one check, and gives it to another worker in the next. The rest of the time is for the jobs that the others do first.
  // While replies with jobs are held back, no copy takes over a job, so this time is added.
  const stopMs = outageMs + 2 * recheckMs + 2 * workedMs + USUAL_MS + (fetch ? LATE_MS : 0);
  const jobMs = Math.min((workedMs * workers) / Math.max(1, jobs), USUAL_MS);
  // The copy that leads gets its lock only once.
  const event = leaseMs === null || calm.isLed ? "effect" : "grant";
  const nth = (share: number, of: number) => Math.max(1, Math.round((jobs * share) / of));
  const worker = (wanted: number) => `worker:${Math.min(wanted, workers)}`;
  const away = ownsRedis ? "redis-pause" : "partition";
  // A fault right after an effect hits a copy between two jobs. With a delay of a part of the usual job time, it hits
  // the next job. Most jobs have their effect at the end, so a longer delay hits a job more often. The shortest delay
  // is for programs that take a job first, and record their claim afterwards.
  const after = (part: number) => `after=${formatDurationMs(Math.ceil(part * jobMs))}`;
  const ofAll = [
    `worker-kill(on=effect, nth=${nth(0.1, workers)}, target=${worker(2)})`,
    `worker-kill(on=effect, nth=${nth(0.3, workers)}, ${after(0.5)}, target=${worker(2)})`,
    `worker-kill(on=effect, nth=${nth(0.5, workers)}, ${after(0.8)}, target=${worker(2)})`,
    `worker-kill(on=effect, nth=${nth(0.5, workers)}, ${after(0.8)}, target=${worker(3)})`,
    `worker-kill(on=effect, nth=${nth(0.3, workers)}, ${after(0.1)}, target=${worker(3)})`,
    `worker-terminate(on=${event}, nth=${nth(0.1, workers)}, ${after(0.5)}, grace=10s, target=${worker(3)})`,
    `worker-stop(on=${event}, nth=${nth(0.2, workers)}, for=${formatDurationMs(Math.ceil(stopMs))}, target=worker:1)`,
  ];
  // Only the leader has jobs, and any copy may become the leader. So each copy gets these faults.
  const ofLeaders = Array.from({ length: workers }, (_, index) => `target=worker:${index + 1}`).flatMap((target) => [
    `worker-kill(on=${event}, nth=${nth(0.06, 1)}, ${after(0.5)}, ${target})`,
    `worker-terminate(on=${event}, nth=${Math.max(2, nth(0.12, 1))}, ${after(0.5)}, grace=10s, ${target})`,
    `worker-stop(on=${event}, nth=${Math.max(3, nth(0.18, 1))}, for=${formatDurationMs(Math.ceil(outageMs + USUAL_MS))}, ${target})`,
  ]);
  const faults = [
    "latency(base=1ms, p99=20ms, for=10s)",
    "reset-after-apply(probability=0.01, for=5s)",
    ...(calm.isLed ? ofLeaders : ofAll),
    `${away}(on=${event}, nth=${nth(0.4, 1)}, for=${formatDurationMs(Math.ceil(outageMs))})`,
    // This fault comes after the kills. A restarted copy may recover its jobs, and that would hide a lost reply.
    ...(fetch
      ? [
          `pause-between(command=${quoteIfNeeded(fetch.command)}, key=${quoteIfNeeded(fetch.key)}, on=effect#${nth(0.7, 1)}, for=${formatDurationMs(LATE_MS)})`,
        ]
      : []),
  ];
  return {
    // With one or two copies, some faults are identical.
    faults: [...new Set(faults)].join(", "),
    lastsMs: Math.ceil(stopMs + USUAL_MS + LATE_MS + workedMs),
    reason: reasonOf(calm, { outageMs, stopMs }),
  };
}

function reasonOf(
  { leaseMs, recheckMs, locks }: CalmFacts,
  { outageMs, stopMs }: { outageMs: number; stopMs: number },
): string {
  const redis = `Redis for ${duration(outageMs * 1e6)}`;
  if (leaseMs === null) {
    return `No lock was found that a copy holds during a job. A copy will stand still for ${duration(stopMs * 1e6)}, and ${redis}.`;
  }
  const lock = locks.find((one) => one.ofJobs && one.leaseMs === leaseMs);
  const looks = recheckMs === 0 ? "" : `, and the queue looks for lost jobs every ${duration(recheckMs * 1e6)}`;
  const ends = `The lock ${lock?.name} ends after ${duration(leaseMs * 1e6)}${looks}.`;
  return leaseMs > MAX_WAIT_MS
    ? `${ends} The run does not wait so long. A copy will stand still for ${duration(stopMs * 1e6)}, and ${redis}. For longer faults, use --faults.`
    : `${ends} So a copy will stand still until another does its job, at most ${duration(stopMs * 1e6)}, and ${redis}.`;
}

/** Whether this fault pauses a copy. */
export const stopsACopy = (name: string, parameters: FaultParameters): boolean =>
  faultNamed(name)?.effects(parameters).worker === "stopped";
