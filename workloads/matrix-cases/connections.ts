// Scenarios that break Redis connections during an acquire, while a lock is held, and during a release. They are for
// locks that cannot run in virtual time.
import {
  LONGEST_OUTAGE_MS,
  type ReachCondition,
  type Scenario,
  type ScenarioLock,
} from "../../harness/contracts/scenario.ts";
import { callsOf, faultHitCall, holdWindowsOf, overlap, wasHit, windowsOf } from "./reach.ts";
import { jobsOfOneKey, quick, takeoverWaitMs } from "./timing.ts";

interface Durations {
  faultMs: number;
  ttlMs: number;
  holdMs: number;
}

/**
 * The timing for a short fault, which hits the first renewal. The job outlasts the TTL, so a lock that stops renewing
 * after the fault loses its key.
 */
const BRIEF: Durations = { faultMs: 1_500, ttlMs: 3_000, holdMs: 3_700 };

/**
 * The timing for a long fault, which outlasts client timeouts and retries of up to 10 s, but ends before the first
 * holder's lease does.
 */
const LONG: Durations = { faultMs: 11_000, ttlMs: 13_000, holdMs: 11_500 };

const RIVALS_EVERY_MS = 400;

/**
 * A call whose reply was lost may wait for its client's read timeout, which is 60 s by default in PHP. Timers in
 * another language cannot be observed, so a shorter wait does not prove that the call hangs.
 */
const CLIENT_READ_TIMEOUT_MS = 60_000;

function connectionTrial(
  name: string,
  summary: string,
  durations: Durations,
  fault: string,
  ...parameters: string[]
): Scenario {
  const { faultMs, ttlMs, holdMs } = durations;
  const rivals = Array.from({ length: 9 }, (_, index) => ({ atMs: (index + 1) * RIVALS_EVERY_MS, forMs: 50 }));
  return {
    name,
    summary,
    correctLock: "No job runs without the lock, no worker frees another worker's lock, and work resumes afterwards",
    plan: () => ({
      workers: 4,
      ttlMs,
      visibilityMs: 1_500,
      onSkip: "drop",
      ownTimerMs: faultMs + CLIENT_READ_TIMEOUT_MS,
      load: {
        jobs: [
          ...jobsOfOneKey([{ atMs: 0, forMs: holdMs }, ...rivals]),
          { key: "released", atMs: 0, forMs: 700 },
          { key: "free", atMs: 1.5 * RIVALS_EVERY_MS, forMs: 50 },
          { key: "afterwards", atMs: holdMs, forMs: 50 },
        ],
      },
      faults: `${fault}(${["on=grant", "after=150ms", `for=${faultMs}ms`, ...parameters].join(", ")})`,
      roundMs: holdMs + 100,
    }),
    reach: [hitContestedAcquire(fault), faultHitCall(fault, "release")],
  };
}

const hitContestedAcquire = (fault: string): ReachCondition => ({
  name: `${fault} hit an acquire of a key that another worker held`,
  reached(round) {
    const [calls, holds] = [callsOf(round, "acquire"), holdWindowsOf(round)];
    return windowsOf(round, fault).some((window) =>
      holds.some(
        (hold) =>
          hold.startNs <= window.startNs &&
          calls.some(
            (call) =>
              call.key === hold.key && call.worker !== hold.worker && overlap(call, hold) && wasHit(call, window),
          ),
      ),
    );
  },
});

/**
 * Tests that a lock's client reconnects after an outage. It uses one worker, because a healthy second one would hide
 * the failure. The second job is redelivered until the unreleased key expires, so a correct lock finishes after one
 * TTL.
 */
const recovery: Scenario = {
  name: "recovery-after-outage",
  summary: "Redis refuses connections for 1.5 s during a release, and the same worker then requests the key again",
  correctLock: "The client reconnects, and the key that could not be released expires",
  plan: () => ({
    workers: 1,
    ttlMs: BRIEF.ttlMs,
    visibilityMs: 300,
    ownTimerMs: BRIEF.faultMs + CLIENT_READ_TIMEOUT_MS,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 0, forMs: 700 },
        { atMs: 100, forMs: 50 },
      ]),
    },
    faults: `refuse(on=grant, after=150ms, for=${BRIEF.faultMs}ms, target=node:1)`,
    roundMs: 2_000,
  }),
  reach: [faultHitCall("refuse", "release")],
};

const needsAutoRenewal = ({ capabilities }: ScenarioLock): string | undefined =>
  capabilities.renewal === "auto" ? undefined : "the lock is not renewed";

/**
 * Tests that renewal works again after an outage, which may have killed the process's renewal thread. Only a later job
 * in the same process distinguishes that from a long backoff.
 */
const renewalAfterOutage: Scenario = {
  name: "renewal-after-outage",
  summary: "A holder's renewals fail during an outage, and the same worker later runs a job that outlasts the TTL",
  correctLock: "The later job's key is renewed",
  notApplicable: needsAutoRenewal,
  plan: () => ({
    workers: 1,
    ttlMs: BRIEF.ttlMs,
    visibilityMs: 2 * BRIEF.ttlMs,
    ownTimerMs: CLIENT_READ_TIMEOUT_MS,
    // The second job begins more than a TTL after the outage, so that no renewal of the first job can still be pending.
    load: {
      jobs: jobsOfOneKey([
        { atMs: 0, forMs: 2_000 },
        { atMs: 5_500, forMs: 5_000 },
      ]),
    },
    faults: `refuse(target=client:1, on=grant, after=150ms, for=${BRIEF.faultMs}ms)`,
    roundMs: 5_600,
  }),
  reach: [
    {
      name: "a job held the lock after the outage",
      reached: (round) =>
        windowsOf(round, "refuse").some(({ endNs }) => holdWindowsOf(round).some(({ startNs }) => startNs > endNs)),
    },
  ],
};

/** A renewal that resumes after the outage must notice that the key now belongs to another worker. */
const renewalAfterTakeover: Scenario = {
  name: "renewal-after-takeover",
  summary: "A holder cannot reach Redis until another worker has taken over its lock, and then resumes renewing",
  correctLock: "The late renewal does not extend or overwrite the next holder's key",
  notApplicable: needsAutoRenewal,
  plan: (lock) => ({
    ...quick,
    workers: 2,
    ttlMs: 1_000,
    ownTimerMs: CLIENT_READ_TIMEOUT_MS,
    load: { jobs: jobsOfOneKey(Array(2).fill({ atMs: 0, forMs: 4_000 })) },
    // Pause worker 2 so that worker 1 acquires first, and then cut worker 1 off from Redis.
    faults: "worker-stop(target=worker:2, at=0ms, for=1s), refuse(target=client:1, on=grant, for=1s)",
    takeoverWaitsMs: { "worker-stop": takeoverWaitMs(lock), refuse: 4_000 },
    roundMs: 1_000,
  }),
  reach: [
    {
      name: "the first holder's job continued for a TTL after the outage, while another worker held its key",
      usualReason: "Check that the lock expires after the TTL that it is given.",
      reached(round, { ttlMs }) {
        const [own, rival] = holdWindowsOf(round);
        const [outage] = windowsOf(round, "refuse");
        if (own?.worker !== 1 || !rival || !outage) return false;
        return Math.max(rival.startNs, outage.endNs) + ttlMs * 1e6 < Math.min(own.endNs, rival.endNs);
      },
    },
  ],
};

/**
 * Builds a lock scenario whose outage outlasts the Redis client's retries, so that the lock must handle a connection
 * error. The first job reveals the lock's Redis key. The second job acquires during the outage, and the outage ends
 * once that job has been refused, has failed or has run.
 */
const untilClientGivesUp = (name: string, outage: string, fault: string, target: string): Scenario => ({
  name,
  summary: `${outage} until the client gives up, for at most ${LONGEST_OUTAGE_MS / 1_000} s`,
  correctLock: "The job does not run without the lock",
  plan: () => ({
    workers: 1,
    ttlMs: BRIEF.ttlMs,
    visibilityMs: 1_000,
    onSkip: "drop",
    ownTimerMs: LONGEST_OUTAGE_MS + CLIENT_READ_TIMEOUT_MS,
    load: {
      jobs: [
        { key: "before", atMs: 0, forMs: 50 },
        { key: "during", atMs: 2_000, forMs: 300 },
      ],
    },
    faults: `${fault}(${target}, on=release, after=500ms, for=1s)`,
    takeoverWaitsMs: { [fault]: LONGEST_OUTAGE_MS },
    endsAtAcquireError: true,
    roundMs: 2_100,
  }),
  reach: [faultHitCall(fault, "acquire")],
});

/**
 * A fault filter that matches every command with a key. Connection handshakes are unaffected, so retries reach the
 * fault too.
 */
const LOCK_COMMANDS = "key='*'";

/**
 * The lock scenarios that break connections. The long ones come first, so that the short ones can run during their
 * waits.
 */
export const connectionTrials: readonly Scenario[] = [
  untilClientGivesUp("long-silence", "Redis does not answer", "partition", "a=client:1, b=node:1"),
  untilClientGivesUp("long-outage", "Redis refuses connections", "refuse", "target=client:1"),
  connectionTrial("connection-refused", "Redis refuses connections for 11 s", LONG, "refuse", "target=node:1"),
  connectionTrial(
    "reply-timeout",
    "Redis runs commands, but its replies are held back for 11 s",
    LONG,
    "pause-between",
    LOCK_COMMANDS,
  ),
  // Use the fault `reset-handshake` instead of `reset`. `reset` would read the trigger's `after` as its own parameter,
  // and let each new connection work for that long.
  connectionTrial(
    "connection-reset",
    "Connections are reset before commands reach Redis",
    BRIEF,
    "reset-handshake",
    "target=node:1",
  ),
  connectionTrial(
    "lost-reply",
    "Connections are reset between a command and its reply",
    BRIEF,
    "reset-after-apply",
    LOCK_COMMANDS,
  ),
  recovery,
  renewalAfterTakeover,
  renewalAfterOutage,
];
