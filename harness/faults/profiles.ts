import { formatDurationMs } from "../core/config/units.ts";

/** The adjustable magnitudes of a fault profile, in ms. The keys match the command-line options. */
export interface FaultSizes {
  /** The 99th percentile of the network delay. */
  jitter: number;
  /** How long Redis pauses. */
  pause: number;
  /** How far a worker's clock is ahead. */
  clockOffset: number;
}

/**
 * For each adjustable magnitude of a profile: the faults that it controls, and its text in the plan language.
 * `partition` replaces `redis-pause` on external servers.
 */
export const sizedFaults: Readonly<Record<keyof FaultSizes, { names: readonly string[]; write(ms: number): string }>> =
  {
    jitter: {
      names: ["latency"],
      write: (ms) => `jitter(base=${formatDurationMs(Math.min(0.2, ms))}, p99=${formatDurationMs(ms)})`,
    },
    pause: { names: ["redis-pause", "partition"], write: (ms) => `redis-pause(at=1s, for=${formatDurationMs(ms)})` },
    clockOffset: {
      names: ["worker-clock"],
      write: (ms) => `worker-clock(offset=${formatDurationMs(ms, { signed: true })}, target=worker:any)`,
    },
  };

export const SIZE_NAMES = Object.keys(sizedFaults) as (keyof FaultSizes)[];

export const DEFAULT_SIZES: FaultSizes = { jitter: 1.5, pause: 2_000, clockOffset: 60_000 };

/** Returns how much a chosen Redis pause exceeds the default. Each round must be longer by that amount. */
export const extraPauseMs = (pauseMs = DEFAULT_SIZES.pause): number =>
  Math.ceil(Math.max(0, pauseMs - DEFAULT_SIZES.pause));

/** A named, predefined fault plan, which adapts to any round of at least `minRoundMs`. */
export interface FaultProfile {
  name: string;
  /**
   * The profile's name in stored plans and results, if that differs from `name`. It keeps results comparable across
   * releases.
   */
  storedName?: string;
  /** A one-sentence description of the profile, without a final full stop. */
  summary: string;
  /** The shortest round that the profile fits into, with the default pause length. */
  minRoundMs: number;
  /**
   * The shortest round that the profile supports by shortening its pauses. It does not apply if the user chose the
   * pause length.
   */
  shrinksToMs?: number;
  /** The magnitudes, such as jitter or pause length, that the user can adjust in this profile. */
  sizes?: readonly (keyof FaultSizes)[];
  /** Returns the profile's plan for a round of this length, in the plan language. See `PlanContext` for `catchUpMs`. */
  text(roundMs: number, sizes: FaultSizes, catchUpMs?: number): string;
}

/** The faults of a profile repeat about this often. */
export const CYCLE_MS = 5_000;

/** How long a worker is paused. That is longer than the default visibility timeout, so its jobs are redelivered. */
export const WORKER_PAUSE_MS = 2_400;

const defaultProfile: FaultProfile = {
  name: "default",
  storedName: "article",
  summary:
    "Network jitter, a 2 s Redis pause, a worker paused beyond the queue's visibility timeout, and a worker's clock set one minute ahead",
  minRoundMs: 4_000,
  shrinksToMs: 1_000,
  sizes: SIZE_NAMES,
  text(roundMs, { jitter, pause, clockOffset }, catchUpMs = 0) {
    const extraMs = extraPauseMs(pause);
    const { cycleMs, every } = cycles(roundMs, CYCLE_MS + extraMs);
    const usualMs = cycleMs - extraMs;
    const scale = roundMs < this.minRoundMs ? roundMs / CYCLE_MS : 1;
    // Pause the worker after the Redis pause, because it cannot take a new job while Redis is paused. The two pauses
    // overlap only if the faults repeat more often than every 5 s.
    const stopAt = rounded(extraMs + catchUpMs * scale + Math.min(0.51 * usualMs, usualMs - 2_450 * scale));
    return [
      sizedFaults.jitter.write(jitter),
      `redis-pause(at=${rounded(usualMs * 0.08)}, every=${every}, for=${scale < 1 ? rounded(pause * scale) : formatDurationMs(pause)})`,
      `worker-stop(at=${stopAt}, every=${every}, for=${rounded((WORKER_PAUSE_MS - catchUpMs) * scale)}, target=worker:any)`,
      sizedFaults.clockOffset.write(clockOffset),
    ].join(", ");
  },
};

export const faultProfiles: readonly FaultProfile[] = [
  {
    name: "none",
    summary: "No faults: measures only performance, not correctness",
    minRoundMs: 0,
    text: () => "",
  },
  defaultProfile,
  { ...defaultProfile, name: "article", summary: "An older name for the default profile" },
  {
    name: "crashes",
    summary: "The default faults, each time followed by a worker's crash, up to six times per round",
    minRoundMs: CYCLE_MS,
    sizes: SIZE_NAMES,
    text(roundMs, { jitter, pause, clockOffset }) {
      const { cycleMs, every } = cycles(roundMs, Math.max(CYCLE_MS + extraPauseMs(pause), Math.floor(roundMs / 6)));
      const stopAtMs = cycleMs - WORKER_PAUSE_MS - 300;
      return [
        sizedFaults.jitter.write(jitter),
        `redis-pause(at=${rounded(stopAtMs - pause - 100)}, every=${every}, for=${formatDurationMs(pause)})`,
        `worker-stop(at=${rounded(stopAtMs)}, every=${every}, for=${rounded(WORKER_PAUSE_MS)}, target=worker:any)`,
        `worker-kill(at=${rounded(cycleMs - 200)}, every=${every}, target=worker:any)`,
        sizedFaults.clockOffset.write(clockOffset),
      ].join(", ");
    },
  },
  {
    name: "incident",
    summary: "Redis stalls once for 2 s",
    minRoundMs: 3_000,
    sizes: ["jitter", "pause"],
    text: (roundMs, { jitter, pause }) =>
      `${sizedFaults.jitter.write(jitter)}, redis-pause(at=${rounded((roundMs - extraPauseMs(pause)) * 0.2)}, for=${formatDurationMs(pause)})`,
  },
  {
    name: "gentle",
    summary: "Everyday faults: jitter, a 300 ms Redis pause and a 300 ms worker pause",
    minRoundMs: 2_000,
    text(roundMs) {
      const { every, at } = cycles(roundMs, 2_000);
      return [
        "jitter(base=0.2ms, p99=1.5ms)",
        `redis-pause(at=${at(0.2)}, every=${every}, for=300ms)`,
        `worker-stop(at=${at(0.6)}, every=${every}, for=300ms, target=worker:any)`,
      ].join(", ");
    },
  },
  {
    name: "harsh",
    summary:
      "The default faults, overlapping and more frequent: two workers stopped, two Redis pauses, clocks ahead and behind",
    minRoundMs: 5_000,
    text(roundMs) {
      const { every, at } = cycles(roundMs, 5_000);
      return [
        "jitter(base=0.5ms, p99=20ms)",
        `redis-pause(at=${at(0.05)}, every=${every}, for=2s)`,
        `redis-pause(at=${at(0.7)}, every=${every}, for=1s)`,
        `worker-stop(at=${at(0.2)}, every=${every}, for=2.5s, target=worker:any)`,
        `worker-stop(at=${at(0.45)}, every=${every}, for=2.5s, target=worker:any)`,
        "worker-clock(offset=+60s, target=worker:any)",
        "worker-clock(offset=-5s, target=worker:any)",
      ].join(", ");
    },
  },
  {
    name: "chaos",
    summary: "Random faults, targets, times and parameters, derived from the seed for each round",
    minRoundMs: 500,
    text: (roundMs) => `random(faults=${Math.max(3, Math.round(roundMs / 1_500))})`,
  },
];

/**
 * Divides a round into equal cycles of at least `minMs`. The returned `at` formats a fraction of a cycle as a duration.
 */
function cycles(roundMs: number, minMs: number): { cycleMs: number; every: string; at(part: number): string } {
  // Keep each cycle near 5 s, so that a long round has many faults. A cycle must still be at least `minMs` long.
  const count = Math.max(1, Math.floor(roundMs / Math.max(CYCLE_MS, minMs)));
  const cycleMs = Math.floor(roundMs / count);
  return { cycleMs, every: formatDurationMs(cycleMs), at: (part) => rounded(cycleMs * part) };
}

const rounded = (ms: number): string => `${Math.floor(ms / 10) * 10}ms`;
