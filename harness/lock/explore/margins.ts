import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import type { ExploreResult } from "../../results/explore-schema.ts";
import { type Fault, type FaultStart, faultStartAt, formatMsAsSeconds, nthCommand } from "./faults.ts";
import { type FirstLockHolder, numberCommandOccurrences } from "./faults-at-commands.ts";
import { jobAt, RENEW_EVERY_MS, type Schedule, TTL_MS } from "./schedule.ts";

/** How much of one fault a lock tolerates while nothing else goes wrong. */
export type ToleranceMargin = ExploreResult["margins"][number];

/**
 * The fault lengths to try. Tolerance is not monotonic: a lock may safely reject a reply that is 3 s late, yet accept
 * one that leaves only 50 ms of its lease.
 */
const LENGTHS_MS = [1_150, 1_200, 1_300, 3_000];
const LONGEST_MS = 3_000;
const STEP_MS = 50;
/** A waiting worker asks for the key this often. So the end of a lease is noticed up to this much later. */
const ASK_EVERY_MS = 100;
/** The length of the job that the fault hits. A lock that is renewed gets the longer job, which outlives the lease. */
const SHORT_JOB_MS = 100;
const RENEWED_JOB_MS = 2_500;
/** A fault comes this long before a renewal, when the least of the lease is left. */
const BEFORE_RENEWAL_MS = 5;
/** When measuring how much delay a lock tolerates, faults are aimed at only this many of its first Redis commands. */
const MAX_COMMANDS = 4;

/** A fault whose size is varied to find how much of it a lock tolerates. */
interface VariedFault {
  fault: string;
  /** Builds one schedule for each injection time, with a fault of this size. */
  schedules(ms: number): Schedule[];
  /** The fault sizes to try before bisecting. */
  lengthsMs?: readonly number[];
  say(howMuch: string): string;
}

export interface FaultToleranceInput {
  /** Who renews the lock while a job runs. */
  renewal: LockCapabilities["renewal"];
  holder: FirstLockHolder;
  /** How many may hold the lock at the same time. */
  holders?: number | undefined;
  /**
   * The failing schedules that the search found. The report must not claim that the lock tolerates a fault which broke
   * it in one of them.
   */
  broken?: readonly Schedule[] | undefined;
  /** True if the lock fails even without a fault. */
  failsWithoutFault?: boolean | undefined;
}

function variedOf({ renewal, holder }: FaultToleranceInput): VariedFault[] {
  const { worker } = holder;
  const rival = worker === 1 ? 2 : 1;
  const jobMs = renewal === "auto" || renewal === "manual" ? RENEWED_JOB_MS : SHORT_JOB_MS;
  const during = (faults: Fault[]) => faults.map((fault) => ({ ...askedFor(jobMs, renewal), faults: [fault] }));
  const commands = numberCommandOccurrences(holder).slice(0, MAX_COMMANDS);
  const renewalMs = jobMs > TTL_MS ? holder.commands.find(({ atMs }) => atMs > SHORT_JOB_MS)?.atMs : undefined;
  const inHold: FaultStart[] = [
    { event: "effect", nth: 1, afterMs: 0 },
    ...(renewalMs === undefined ? [] : [faultStartAt(renewalMs - BEFORE_RENEWAL_MS)]),
  ];
  const afterCommands = commands.flatMap(({ command, nth, next }): FaultStart[] => (next ? [{ command, nth }] : []));
  const clockSteps = (stepMs: number) =>
    during([
      { name: "worker-clock", worker: rival, when: faultStartAt(0), stepMs },
      ...[faultStartAt(0), ...inHold].map((when): Fault => ({ name: "worker-clock", worker, when, stepMs })),
    ]);
  const longJob: VariedFault = {
    fault: "long job",
    schedules: (ms) => [askedFor(ms, renewal)],
    say: (howMuch) => `The lock tolerates a job duration of ${howMuch}.`,
  };
  return [
    ...(renewal === "none" ? [longJob] : []),
    {
      fault: "worker-stop",
      schedules: (forMs) =>
        during([...afterCommands, ...inHold].map((when) => ({ name: "worker-stop", worker, when, forMs }))),
      say: (howMuch) => `The lock tolerates a worker pause of ${howMuch}.`,
    },
    {
      fault: "redis-pause",
      schedules: (forMs) => during([faultStartAt(0), ...inHold].map((when) => ({ name: "redis-pause", when, forMs }))),
      say: (howMuch) => `The lock tolerates a Redis pause of ${howMuch}.`,
    },
    {
      fault: "delay-reply",
      schedules: (forMs) =>
        during(
          commands.map(({ command, nth }) => ({
            name: "delay-reply",
            worker,
            forMs,
            command: nthCommand(nth, command),
          })),
        ),
      say: (howMuch) => `The lock tolerates one reply being delayed by ${howMuch}.`,
    },
    {
      fault: "worker-clock forward",
      schedules: clockSteps,
      lengthsMs: [LONGEST_MS],
      say: (howMuch) => `The lock tolerates a worker's clock jumping forward by ${howMuch}.`,
    },
    {
      fault: "worker-clock back",
      schedules: (ms) => clockSteps(-ms),
      lengthsMs: [LONGEST_MS],
      say: (howMuch) => `The lock tolerates a worker's clock jumping back by ${howMuch}.`,
    },
  ];
}

/** A schedule with one job of this length, and short jobs that keep requesting the same lock. */
const askedFor = (forMs: number, renewal: FaultToleranceInput["renewal"]): Schedule => ({
  workers: 2,
  renewEveryMs: renewal === "manual" ? RENEW_EVERY_MS : undefined,
  jobs: [
    jobAt(0, forMs),
    ...Array.from({ length: 15 + Math.ceil(forMs / ASK_EVERY_MS) }, (_, index) =>
      jobAt((index + 1) * ASK_EVERY_MS - 10, 20),
    ),
  ],
  faults: [],
  seed: 1,
});

/**
 * Finds the smallest size of each fault that breaks the lock at any injection time, even if no lock could prevent it. A
 * lock that fails without faults has no margins.
 * @param breaks runs a schedule, and says whether anything went wrong in it
 * @param isTimeOver once it returns true, the remaining margins are skipped
 */
export async function findToleranceMargins(
  lock: FaultToleranceInput,
  breaks: (schedule: Schedule) => Promise<boolean>,
  isTimeOver: () => boolean = () => false,
): Promise<ToleranceMargin[]> {
  // Measure no fault tolerance for a semaphore, because the two workers used here can never exceed its permits.
  if ((lock.holders ?? 1) > 1) return [];
  if (lock.failsWithoutFault || (await breaks(askedFor(SHORT_JOB_MS, lock.renewal)))) return [];
  const margins: ToleranceMargin[] = [];
  for (const { fault, say, ...varied } of variedOf(lock)) {
    if (isTimeOver()) break;
    const found = (lock.broken ?? []).flatMap((schedule) => variedFinding(schedule, fault) ?? []);
    const sizesMs: number[] = [];
    for (const one of [varied, ...found]) sizesMs.push((await smallestBreaking(one, breaks)) ?? Infinity);
    const breaksMs = sizesMs.some(Number.isFinite) ? Math.min(...sizesMs) : null;
    const standsMs = breaksMs === null ? LONGEST_MS : Math.max(0, breaksMs - STEP_MS - ASK_EVERY_MS);
    const howMuch =
      breaksMs === null
        ? `${formatMsAsSeconds(standsMs)} or more`
        : standsMs === 0
          ? `less than ${formatMsAsSeconds(breaksMs)}`
          : `up to ${formatMsAsSeconds(standsMs)}`;
    margins.push({ fault, told: say(howMuch), standsMs, breaksMs });
  }
  return margins;
}

/**
 * Varies the fault size in a failing schedule whose only fault is the one being measured. The search may have found a
 * worse injection time for it.
 */
function variedFinding(schedule: Schedule, name: string): Pick<VariedFault, "schedules" | "lengthsMs"> | undefined {
  const [fault, ...others] = schedule.faults;
  if (!fault || others.length > 0) return undefined;
  const varied = (sizeMs: number, resized: (ms: number) => Fault) => ({
    schedules: (ms: number) => [{ ...schedule, faults: [resized(ms)] }],
    lengthsMs: [sizeMs],
  });
  if (fault.name === "worker-clock" && name === `worker-clock ${fault.stepMs > 0 ? "forward" : "back"}`)
    return varied(Math.abs(fault.stepMs), (ms) => ({ ...fault, stepMs: Math.sign(fault.stepMs) * ms }));
  return fault.name === name && "forMs" in fault ? varied(fault.forMs, (forMs) => ({ ...fault, forMs })) : undefined;
}

async function smallestBreaking(
  { schedules, lengthsMs = LENGTHS_MS }: Pick<VariedFault, "schedules" | "lengthsMs">,
  breaks: (schedule: Schedule) => Promise<boolean>,
): Promise<number | null> {
  // Only injection times that broke the lock are retried with a smaller fault.
  let moments = [...schedules(STEP_MS).keys()];
  const breaksAt = async (ms: number) => {
    const all = schedules(ms);
    const broke = await Promise.all(moments.map((moment) => breaks(all[moment]!)));
    if (broke.includes(true)) moments = moments.filter((_, index) => broke[index]);
    return broke.includes(true);
  };
  let unbrokenMs = 0;
  for (let breaksMs of lengthsMs) {
    if (!(await breaksAt(breaksMs))) {
      unbrokenMs = breaksMs;
      continue;
    }
    while (breaksMs - unbrokenMs > STEP_MS) {
      const middleMs = Math.round((unbrokenMs + breaksMs) / 2 / STEP_MS) * STEP_MS;
      if (await breaksAt(middleMs)) breaksMs = middleMs;
      else unbrokenMs = middleMs;
    }
    return breaksMs;
  }
  return null;
}

/** Says how long the key of a dead worker stays, if the lock chooses a much longer lease than it was asked for. */
export function describeLongLease(leaseMs: number): ToleranceMargin[] {
  if (leaseMs < 2 * TTL_MS) return [];
  return [
    {
      fault: "worker-kill",
      told: `If a worker dies, nobody gets its lock for up to ${formatMsAsSeconds(leaseMs)}: the lock set this TTL instead of ${formatMsAsSeconds(TTL_MS)}.`,
      standsMs: leaseMs,
      breaksMs: null,
    },
  ];
}
