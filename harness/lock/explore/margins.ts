import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import type { Hold } from "../../lock/checks/holds.ts";
import { RENEW_EVERY_MS, type Schedule, secondsOfMs, TTL_MS } from "./schedule.ts";

/** How much of one fault a lock tolerates while nothing else goes wrong. */
export interface Margin {
  /** The name of the fault. `long job`: there is no fault, and a job lasts long. */
  fault: string;
  /** `A worker may stand still for up to 0.9 s.` */
  told: string;
  /** Up to this length, or size, nothing breaks, ms. */
  standsMs: number;
  /** The shortest length with which something broke, ms. Null: nothing did. */
  breaksMs: number | null;
}

/**
 * The lengths that are tried, ms. A lock can tolerate a long fault and not a shorter one: it refuses an answer that is 3 s late, and takes one that leaves
 * 50 ms of its lease.
 */
const LENGTHS_MS = [300, 600, 900, 1_100, 1_150, 1_200, 1_300, 1_700, 2_400, 3_000] as const;
const STEP_MS = 50;
/** A waiting worker asks for the key at least this often: the end of a lease is noticed up to so much later. */
const ASK_EVERY_MS = 100;

interface Kind {
  fault: string;
  /**
   * In the plan language. Undefined: the first job lasts so long, and nothing else goes wrong.
   * @param beforeRenewal the moment at which the least of the lease is left. Undefined: no renewal was seen
   */
  plan?(worker: number, ms: number, beforeRenewal: string | undefined): string;
  told(howMuch: string): string;
}

const LONG_JOB: Kind = {
  fault: "long job",
  told: (howMuch) => `A job may last ${howMuch}: nobody renews the lock.`,
};

/** Each fault comes at the moment at which it is most likely to break a lock. */
const KINDS: readonly Kind[] = [
  {
    fault: "worker-stop",
    plan: (worker, ms, when = "on=effect, nth=1") => `worker-stop(${when}, target=worker:${worker}, for=${ms}ms)`,
    told: (howMuch) => `A worker may stand still for ${howMuch}.`,
  },
  {
    fault: "redis-pause",
    plan: (_, ms, when = "on=grant, nth=1") => `redis-pause(${when}, for=${ms}ms)`,
    told: (howMuch) => `Redis may stand still for ${howMuch}.`,
  },
  {
    fault: "delay-reply",
    plan: (worker, ms) =>
      `delay-reply(at=0ms, nth=1, command='SET|SETNX|EVAL', target=client:${worker}, base=${ms}ms, for=4s)`,
    told: (howMuch) => `The first reply of an acquire may be late by ${howMuch}.`,
  },
  {
    fault: "worker-clock forward",
    plan: (worker, ms) => `worker-clock(on=grant, nth=1, target=worker:${worker}, step=+${ms}ms)`,
    told: (howMuch) => `The clock of a worker may step forward by ${howMuch}.`,
  },
  {
    fault: "worker-clock back",
    plan: (worker, ms) => `worker-clock(on=grant, nth=1, target=worker:${worker}, step=-${ms}ms)`,
    told: (howMuch) => `The clock of a worker may step back by ${howMuch}.`,
  },
];

/** A job of this length, and others that ask for its key all the time: one that was refused comes again only when the job should be done. */
const askedForAllTheTime = (forMs: number, plan?: string): Schedule => ({
  workers: 2,
  jobs: [
    { key: "k1", atMs: 0, forMs },
    ...Array.from({ length: 15 + Math.ceil(forMs / ASK_EVERY_MS) }, (_, index) => ({
      key: "k1",
      atMs: (index + 1) * ASK_EVERY_MS,
      forMs: 20,
    })),
  ],
  faults: plan === undefined ? [] : [{ plan, told: "" }],
  seed: 1,
});

/** The job during which the fault comes, ms. If the lock is renewed, this job outlives the lease. */
const SHORT_JOB_MS = 100;
const RENEWED_JOB_MS = 2_500;

export interface Renewals {
  /** Who renews the lock while a job runs. */
  renewal: LockCapabilities["renewal"] | "unknown";
  /** The time from a grant to its first renewal, ms. Undefined: no renewal was seen. */
  firstRenewalMs?: number | undefined;
}

/** A command that comes this soon after the grant is still a part of the acquire, ms. */
const ACQUIRE_ENDS_MS = 20;

/** The time from the grant to the first renewal, in a round with one job. Every command counts, because some locks renew without their token. */
export function firstRenewalMsOf({ trace }: RoundIndex, { startNs, endNs }: Hold): number | undefined {
  const first = trace.find(
    ({ atNs, detail }) => detail?.kind === "command" && atNs > startNs + ACQUIRE_ENDS_MS * 1e6 && atNs < endNs,
  );
  return first && (first.atNs - startNs) / 1e6;
}

/** A fault comes this long before a renewal, ms. */
const BEFORE_RENEWAL_MS = 5;

/**
 * Looks for the shortest length of each fault with which something breaks, also what no lock can prevent. A lock that
 * fails without any fault has no margins.
 * @param breaks plays a schedule, and tells whether anything went wrong in it
 * @param isTimeOver faults whose length is not found by then are left out
 */
export async function findMargins(
  { renewal, firstRenewalMs }: Renewals,
  breaks: (schedule: Schedule) => Promise<boolean>,
  isTimeOver: () => boolean = () => false,
): Promise<Margin[]> {
  const jobMs = renewal === "auto" || renewal === "manual" ? RENEWED_JOB_MS : SHORT_JOB_MS;
  const situation = (forMs: number, plan?: string): Schedule => ({
    ...askedForAllTheTime(forMs, plan),
    renewEveryMs: renewal === "manual" ? RENEW_EVERY_MS : undefined,
  });
  if (await breaks(situation(jobMs))) return [];
  const afterMs = Math.floor(firstRenewalMs ?? 0) - BEFORE_RENEWAL_MS;
  const beforeRenewal = afterMs > 0 ? `on=grant, nth=1, after=${afterMs}ms` : undefined;
  const margins: Margin[] = [];
  for (const { fault, plan, told } of renewal === "none" ? [LONG_JOB, ...KINDS] : KINDS) {
    if (isTimeOver()) return margins;
    const breaksWith = (worker: number, ms: number) =>
      breaks(plan === undefined ? situation(ms) : situation(jobMs, plan(worker, ms, beforeRenewal)));
    const broken = await firstBroken(plan === undefined ? [1] : [1, 2], breaksWith);
    if (broken === undefined) {
      const longestMs = LENGTHS_MS.at(-1)!;
      margins.push({ fault, told: told(`${secondsOfMs(longestMs)} or more`), standsMs: longestMs, breaksMs: null });
      continue;
    }
    let { unbrokenMs, breaksMs } = broken;
    while (breaksMs - unbrokenMs > STEP_MS) {
      if (isTimeOver()) return margins;
      const middleMs = Math.round((unbrokenMs + breaksMs) / 2 / STEP_MS) * STEP_MS;
      if (await breaksWith(broken.worker, middleMs)) breaksMs = middleMs;
      else unbrokenMs = middleMs;
    }
    const standsMs = Math.max(0, unbrokenMs - ASK_EVERY_MS);
    const howMuch = standsMs === 0 ? `less than ${secondsOfMs(breaksMs)}` : `up to ${secondsOfMs(standsMs)}`;
    margins.push({ fault, told: told(howMuch), standsMs, breaksMs });
  }
  return margins;
}

/** The first length with which something breaks, and the one before it. Either of the workers may get the first job. */
async function firstBroken(
  workers: readonly number[],
  breaksWith: (worker: number, ms: number) => Promise<boolean>,
): Promise<{ worker: number; unbrokenMs: number; breaksMs: number } | undefined> {
  for (const [at, breaksMs] of LENGTHS_MS.entries()) {
    for (const worker of workers) {
      if (await breaksWith(worker, breaksMs)) return { worker, unbrokenMs: LENGTHS_MS[at - 1] ?? 0, breaksMs };
    }
  }
  return undefined;
}

/** Says how long the key of a dead worker stays, if the lock chooses a much longer lease than it was asked for. */
export function longLease(leaseMs: number): Margin[] {
  if (leaseMs < 2 * TTL_MS) return [];
  return [
    {
      fault: "worker-kill",
      told: `If a worker dies, nobody gets its lock for up to ${secondsOfMs(leaseMs)}: the lock set this TTL instead of ${secondsOfMs(TTL_MS)}.`,
      standsMs: leaseMs,
      breaksMs: null,
    },
  ];
}
