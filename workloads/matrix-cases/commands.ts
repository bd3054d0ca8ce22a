import type { ArmRound } from "../../harness/contracts/check.ts";
import type { ReachCondition, Scenario } from "../../harness/contracts/scenario.ts";
import { firstOf, needsCommandTimeout, needsFencing, needsOwnAcquire, needsRedis } from "./needs.ts";
import {
  callsOf,
  eventsOf,
  faultDuringAcquire,
  faultHitCall,
  holdWindowsOf,
  isHeldByRival,
  overlap,
  wasHit,
  windowsOf,
  withinHold,
} from "./reach.ts";
import { ACQUIRE, DELETE, jobsOfOneKey, MINT, quick, steadyJobs, takeoverWaitMs, worker1First } from "./timing.ts";

export const lateReplies: Scenario = {
  name: "late-replies",
  summary: "Every reply arrives 400 ms late, with a lock TTL of 300 ms",
  correctLock: "An acquire that takes longer than the TTL fails, and every job is done once the delay ends",
  notApplicable: firstOf(needsOwnAcquire, needsRedis),
  plan: () => ({
    workers: 2,
    concurrency: 2,
    ttlMs: 300,
    visibilityMs: 400,
    claimIntervalMs: 50,
    load: { jobs: [1, 2, 3, 4].map((number) => ({ key: `k${number}`, atMs: number * 60, forMs: 50 })) },
    faults: "latency(base=400ms, for=900ms)",
    roundMs: 1_500,
  }),
  reach: [faultDuringAcquire("latency")],
};

export const lateReplyOrphan: Scenario = {
  name: "late-reply-orphan",
  summary:
    "Replies take 50 ms with a command timeout of 20 ms, so Redis sets keys for acquires that have already failed",
  correctLock: "The keys of failed acquires are released or expire, and every job is done in the end",
  notApplicable: firstOf(needsOwnAcquire, needsRedis, needsCommandTimeout),
  plan: () => ({
    workers: 2,
    concurrency: 2,
    ttlMs: 600,
    visibilityMs: 200,
    claimIntervalMs: 50,
    commandTimeoutMs: 20,
    load: { jobs: steadyJobs({ everyMs: 200, untilMs: 1_500, forMs: 50 }) },
    faults: "latency(base=50ms, at=100ms, for=900ms)",
    roundMs: 2_000,
  }),
  reach: [
    {
      name: "an acquire was not answered in time",
      reached(round) {
        const calls = callsOf(round, "acquire").filter(({ outcome }) => outcome !== "granted" && outcome !== "refused");
        return windowsOf(round, "latency").some((window) => calls.some((call) => overlap(call, window)));
      },
    },
  ],
};

const DELETE_TTL_MS = 1_000;
const DELETE_DELAY_MS = 700;

export const delayedDelete: Scenario = {
  name: "delayed-delete",
  summary:
    "The command that deletes a key arrives late, after the TTL has expired and another worker has taken the lock",
  correctLock: "The late release does not delete the next holder's lock",
  notApplicable: firstOf(needsOwnAcquire, needsRedis),
  plan: () => ({
    ...quick,
    workers: 3,
    ttlMs: DELETE_TTL_MS,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 100, forMs: 600 },
        { atMs: 100, forMs: 600 },
        { atMs: 100, forMs: 600 },
      ]),
    },
    faults: `${worker1First(2)}, delay-request(command='${DELETE}', delay=${DELETE_DELAY_MS}ms, target=client:1, on=grant, after=20ms, for=2s)`,
    roundMs: 3_000,
  }),
  reach: [
    {
      name: "a release that was sent in time was delayed until another worker held the lock",
      reached(round) {
        const holds = holdWindowsOf(round);
        return callsOf(round, "release").some((release) => {
          const own = holds.find(({ execution }) => execution === release.execution);
          const inTime = own !== undefined && release.startNs < own.askedNs + DELETE_TTL_MS * 1e6;
          const arrivesNs = release.startNs + DELETE_DELAY_MS * 1e6;
          return (
            inTime &&
            holds.some((next) => next.startNs > release.startNs && next.startNs < arrivesNs && next.endNs > arrivesNs)
          );
        });
      },
    },
  ],
};

/**
 * Builds a lock scenario in which a release's DEL arrives after another worker has acquired the lock. Unlike in the
 * scenario `delayed-delete`, each step waits for the previous one, and releases by Lua script are not delayed.
 */
function lateDelete(name: string, summary: string, atRelease?: { fault: string; reach: ReachCondition }): Scenario {
  // Pause worker 2 so that worker 1 acquires first, and delay worker 1's DEL. Later jobs make sure that worker 2 then
  // gets the key.
  const faults =
    "worker-stop(target=worker:2, at=0ms, for=1s), delay-request(command='DEL|UNLINK', target=client:1, for=1s)";
  return {
    name,
    summary,
    correctLock: "The late DEL does not delete the next holder's lock",
    plan: (lock) => ({
      workers: 2,
      ttlMs: DELETE_TTL_MS,
      visibilityMs: 300,
      ownTimerMs: takeoverWaitMs(lock),
      load: { jobs: jobsOfOneKey([{ atMs: 0, forMs: 200 }, ...Array(3).fill({ atMs: 0, forMs: 400 })]) },
      faults: atRelease ? `${faults}, ${atRelease.fault}` : faults,
      takeoverWaitsMs: { "worker-stop": takeoverWaitMs(lock), "delay-request": takeoverWaitMs(lock) },
      roundMs: 1_000,
    }),
    reach: [lateDeleteHadRival, ...(atRelease ? [atRelease.reach] : [])],
  };
}

const lateDeleteHadRival: ReachCondition = {
  name: "a release was atomic, or its DEL arrived while another worker held the key",
  reached(round, { ttlMs }) {
    const holds = holdWindowsOf(round);
    const [own] = holds;
    const [delay] = windowsOf(round, "delay-request");
    const release = callsOf(round, "release").find(({ execution }) => execution === own?.execution);
    if (own?.worker !== 1 || !delay || !release) return false;
    return (
      !sendsPlainDelete(round) ||
      (release.startNs < own.askedNs + ttlMs * 1e6 && isHeldByRival(holds, own, delay.endNs, ttlMs))
    );
  },
};

const releaseScriptWasReset: ReachCondition = {
  name: "a release's script lost its connection, or the release used no script",
  reached(round) {
    const [reset] = windowsOf(round, "reset-after-apply");
    const release = callsOf(round, "release").find(({ worker }) => worker === 1);
    if (!reset || !release) return false;
    const usedScript = eventsOf(round, "trace").some(
      ({ atNs, detail }) =>
        detail?.worker === release.worker &&
        /^(EVAL|FCALL)/.test(String(detail.command)) &&
        release.startNs <= atNs &&
        atNs <= release.endNs,
    );
    return wasHit(release, reset) || (reset.startNs <= release.startNs && release.startNs < reset.endNs && !usedScript);
  },
};

export const lateDeleteTrials: readonly Scenario[] = [
  lateDelete(
    "two-step-release",
    "A DEL that is not part of a script reaches Redis only after another worker has taken over the key",
  ),
  lateDelete(
    "failed-release",
    "A release script gets a connection error, and any DEL that follows arrives after another worker has taken over the key",
    {
      fault: "reset-after-apply(command='EVAL|FCALL', target=client:1, on=grant, for=1s)",
      reach: releaseScriptWasReset,
    },
  ),
];

const sendsPlainDelete = (round: ArmRound): boolean =>
  eventsOf(round, "trace").some(
    ({ detail }) => ["DEL", "UNLINK"].includes(String(detail?.command)) && detail?.client !== "lua",
  );

const FENCE_TTL_MS = 1_000;

export const delayedFence: Scenario = {
  name: "delayed-fence",
  summary: "The command that creates a fencing token arrives late, when another worker holds the key",
  correctLock: "Each holder has a higher fencing token than the one before, so the current holder's write is accepted",
  notApplicable: firstOf(needsOwnAcquire, needsRedis, needsFencing),
  plan: () => ({
    ...quick,
    workers: 2,
    ttlMs: FENCE_TTL_MS,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 100, forMs: 700 },
        { atMs: 100, forMs: 700 },
      ]),
    },
    faults: `${worker1First(1)}, delay-request(command='${MINT}', nth=1, delay=1.4s, target=client:1, for=2s)`,
    roundMs: 3_000,
  }),
  reach: [
    {
      name: "an acquire took longer than its lease",
      reached(round) {
        const calls = callsOf(round, "acquire").filter(({ startNs, endNs }) => endNs - startNs > FENCE_TTL_MS * 1e6);
        return windowsOf(round, "delay-request").some((window) => calls.some((call) => overlap(call, window)));
      },
    },
  ],
};

interface Applied {
  name: string;
  /** The operation that Redis executed, as a phrase for the summary, such as "an acquire". */
  what: string;
  operation: "acquire" | "release";
  /** What a correct lock does with the reply to the repeated command. */
  shows: string;
  fault: string;
  isAboutTokens?: boolean;
}

function resetAfterApply({ name, what, operation, shows, fault, isAboutTokens = false }: Applied): Scenario {
  return {
    name,
    summary: `The connection breaks after Redis has executed ${what} and before the reply, so the client sends it again`,
    correctLock: `The repeated command does no harm: ${shows}`,
    notApplicable: isAboutTokens
      ? firstOf(needsOwnAcquire, needsRedis, needsFencing)
      : firstOf(needsOwnAcquire, needsRedis),
    plan: () => ({
      ...quick,
      workers: 2,
      ttlMs: 1_200,
      load: {
        jobs: jobsOfOneKey([
          { atMs: 100, forMs: 200 },
          { atMs: 100, forMs: 200 },
        ]),
      },
      faults: `${worker1First(1)}, ${fault}`,
      roundMs: 1_500,
    }),
    reach: [faultHitCall("reset-after-apply", operation)],
  };
}

export const resetScenarios: readonly Scenario[] = [
  resetAfterApply({
    name: "reset-after-apply",
    what: "an acquire",
    operation: "acquire",
    shows: "the retried acquire recognizes its own key, and succeeds",
    fault: `reset-after-apply(command='${ACQUIRE}', nth=1, target=client:1, for=1.2s)`,
  }),
  resetAfterApply({
    name: "reset-after-release",
    what: "a release",
    operation: "release",
    shows: "the client learns that it released the lock",
    fault: `reset-after-apply(command='${DELETE}', nth=1, target=client:1, on=grant, after=20ms, for=1s)`,
  }),
  resetAfterApply({
    name: "reset-after-mint",
    what: "the command that creates a fencing token",
    operation: "acquire",
    shows: "one fencing token is skipped, and the next holder still has a higher token",
    fault: `reset-after-apply(command='${MINT}', nth=1, target=client:1, for=1.2s)`,
    isAboutTokens: true,
  }),
];

interface Forgotten {
  name: string;
  summary: string;
  fault: string;
  parameters?: readonly string[];
  /** The duration of the second job, during which Redis loses its script cache, in ms. */
  forMs: number;
}

/** Builds a scenario in which every server loses its script cache between the second acquire and its release. */
function scriptsForgotten({ name, summary, fault, parameters = [], forMs }: Forgotten): Scenario {
  return {
    name,
    summary,
    correctLock: "The release is retried with the full script text, and succeeds",
    notApplicable: firstOf(needsOwnAcquire, needsRedis),
    plan: () => ({
      workers: 1,
      ttlMs: 3_000,
      visibilityMs: 1_000,
      load: {
        jobs: [
          { key: "k1", atMs: 0, forMs: 100 },
          { key: "k2", atMs: 300, forMs },
          { key: "k2", atMs: 500, forMs: 100 },
        ],
      },
      faults: `${fault}(${["on=grant", "nth=2", "after=100ms", ...parameters].join(", ")})`,
      roundMs: 1_100 + forMs,
    }),
    reach: [
      {
        name: "the script cache was lost between an acquire and its release",
        reached(round) {
          const releases = callsOf(round, "release");
          return withinHold(round, fault).some(({ hold }) =>
            releases.some(({ execution }) => execution === hold.execution),
          );
        },
      },
    ],
  };
}

export const scriptFlushScenarios: readonly Scenario[] = [
  scriptsForgotten({
    name: "script-flush",
    summary: "The servers' script cache is flushed between a grant and its release",
    fault: "redis-script-flush",
    forMs: 400,
  }),
  scriptsForgotten({
    name: "script-flush-restart",
    summary: "The servers restart between a grant and its release, with their keys but without their scripts",
    fault: "redis-restart",
    parameters: ["emptied=no"],
    forMs: 900,
  }),
];
