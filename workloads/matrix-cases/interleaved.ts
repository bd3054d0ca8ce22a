// Scenarios that race two jobs within one process, for locks that cannot run in virtual time. The proxy only delays one
// reply, which widens a race window that normally lasts microseconds.
import type { ReachCondition, Scenario, ScenarioJob } from "../../harness/contracts/scenario.ts";
import { callsOf, windowsOf } from "./reach.ts";

type Operation = "acquire" | "release";

const TTL_MS = 3_000;
/**
 * The scenario repeats its race once per step, and step n delays the reply to the nth command of the acquire or
 * release. Three steps cover the longest case, a release with WATCH, GET and a transaction.
 */
const STEPS = [1, 2, 3];
const STEP_MS = 2_500;
/**
 * The window in which the proxy withholds a reply, relative to the start of each step. The first job's acquire or
 * release starts in this window. The second job keeps running until after the window has ended.
 */
const HOLD = { atMs: 400, forMs: 750 };
const FIRST_JOB = { acquire: { atMs: 550, forMs: 50 }, release: { atMs: 0, forMs: 550 } };
const SECOND_JOB = { atMs: 850, forMs: 700 };
/**
 * Two jobs that check the lock after each race. The first must be refused if SECOND_JOB holds the lock. The second
 * shows whether the race left a key behind in Redis.
 */
const LATER_JOBS = [
  { atMs: 1_350, forMs: 20 },
  { atMs: 2_100, forMs: 20 },
];

const startOfStepMs = (step: number): number => (step - 1) * STEP_MS;

const listJobs = (operation: Operation, step: number): ScenarioJob[] =>
  [FIRST_JOB[operation], SECOND_JOB, ...LATER_JOBS].map(({ atMs, forMs }) => ({
    key: `k${step}`,
    atMs: startOfStepMs(step) + atMs,
    forMs,
  }));

const secondJobAsked = (operation: Operation): ReachCondition => ({
  name: `another job requested the lock while each reply of the first job's ${operation} was held`,
  reached(round) {
    const [calls, acquires] = [callsOf(round, operation), callsOf(round, "acquire")];
    const reached = windowsOf(round, "pause-between").filter(({ startNs, endNs }) => {
      const first = calls.find((call) => call.startNs >= startNs);
      return first && acquires.some((second) => second.startNs > first.startNs && second.startNs < endNs);
    });
    return reached.length === STEPS.length;
  },
});

const interleaved = (operation: Operation): Scenario => ({
  name: `interleaved-${operation}`,
  summary: `Without any fault, another job of the same process requests the lock before each reply of the ${operation}`,
  correctLock: "Jobs share no token or other state, so each releases its own key",
  needsConcurrentJobs: true,
  plan: () => ({
    workers: 1,
    concurrency: 4,
    ttlMs: TTL_MS,
    visibilityMs: 2 * TTL_MS,
    onSkip: "drop",
    load: { jobs: STEPS.flatMap((step) => listJobs(operation, step)) },
    faults: STEPS.map(
      (step) => `pause-between(key='*', nth=${step}, at=${startOfStepMs(step) + HOLD.atMs}ms, for=${HOLD.forMs}ms)`,
    ).join(", "),
    // Add one TTL, so that any key that the last step leaves behind expires within the round.
    roundMs: STEPS.length * STEP_MS + TTL_MS,
  }),
  reach: [secondJobAsked(operation)],
});

export const interleavedTrials: readonly Scenario[] = [interleaved("acquire"), interleaved("release")];
