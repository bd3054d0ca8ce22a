import type { Clock } from "../../../harness/contracts/clock.ts";

/** By default, a remote timestamp is rejected if it is more than this far ahead of the local wall clock. */
export const DEFAULT_MAX_DRIFT_MS = 60_000;

/**
 * Advances a hybrid logical clock for a local event. It never goes back, even if the wall clock does.
 * Source: Kulkarni et al. 2014, figure 5, "send or local event".
 * @param last the clock's previous timestamp, which is its whole state
 */
export function tickHlc(last: Timestamp, wallMs: number): Timestamp {
  return wallMs > last.l ? { l: wallMs, c: 0, node: last.node } : { l: last.l, c: last.c + 1, node: last.node };
}

/**
 * Advances a hybrid logical clock for a received timestamp. The result is greater than `last` and `remote`, and not
 * below the wall clock. The caller must first check with `driftMs` that `remote` is not too far ahead.
 * Source: Kulkarni et al. 2014, figure 5, "receive event of message m".
 */
export function joinHlc(last: Timestamp, remote: Timestamp, wallMs: number): Timestamp {
  const l = Math.max(last.l, remote.l, wallMs);
  let c = 0;
  if (l === last.l && l === remote.l) c = Math.max(last.c, remote.c) + 1;
  else if (l === last.l) c = last.c + 1;
  else if (l === remote.l) c = remote.c + 1;
  return { l, c, node: last.node };
}

/** How far a remote timestamp is ahead of the wall clock, in ms; negative when it is behind. */
export function driftMs(remote: Timestamp, wallMs: number): number {
  return remote.l - wallMs;
}

/** Returns the hybrid logical clock's state for a region that has had no events yet. */
export function initialHlc(node: string): Timestamp {
  return { l: 0, c: 0, node };
}

/** A remote timestamp was too far ahead, so the remote or the local wall clock is wrong. Nothing was changed. */
export class ClockDriftError extends Error {
  readonly code = "CLOCK_DRIFT";
  readonly remote: Timestamp;
  readonly driftMs: number;

  constructor(remote: Timestamp, aheadMs: number, maxDriftMs: number, node: string) {
    super(
      `${node} refuses the timestamp ${formatTimestamp(remote)}: it is ${aheadMs} ms ahead of the local wall clock, and the limit is ${maxDriftMs} ms. Compare the clocks of ${node} and ${remote.node}; the message can be sent again.`,
    );
    this.name = "ClockDriftError";
    this.remote = remote;
    this.driftMs = aheadMs;
  }
}

interface HybridLogicalClockOptions {
  /**
   * The id of the region that owns this clock. It must be unique, and a region that has lost its state must not reuse
   * it.
   */
  node: string;
  clock: Clock;
  /** How far a remote timestamp may be ahead of the local wall clock. Defaults to 60,000 ms. */
  maxDriftMs?: number;
  /** The clock's last timestamp before a restart. Restoring it keeps the clock from issuing a timestamp twice. */
  saved?: { l: number; c: number };
}

export class HybridLogicalClock {
  readonly maxDriftMs: number;
  private readonly clock: Clock;
  private stamp: Timestamp;

  constructor({ node, clock, maxDriftMs = DEFAULT_MAX_DRIFT_MS, saved }: HybridLogicalClockOptions) {
    this.clock = clock;
    this.maxDriftMs = maxDriftMs;
    this.stamp = { ...initialHlc(node), ...saved };
  }

  /** Issues the timestamp of a local event or of a message about to be sent. */
  now(): Timestamp {
    this.stamp = tickHlc(this.stamp, this.clock.now());
    return this.stamp;
  }

  /**
   * Advances the clock past a received timestamp, so that all timestamps issued afterwards are greater.
   * @throws ClockDriftError with code `CLOCK_DRIFT` if `remote` is too far ahead. The clock is then unchanged
   */
  receive(remote: Timestamp): Timestamp {
    const wallMs = this.clock.now();
    const aheadMs = driftMs(remote, wallMs);
    if (aheadMs > this.maxDriftMs) throw new ClockDriftError(remote, aheadMs, this.maxDriftMs, this.stamp.node);
    this.stamp = joinHlc(this.stamp, remote, wallMs);
    return this.stamp;
  }
}

/**
 * A timestamp of a hybrid logical clock.
 * Source: S. Kulkarni, M. Demirbas, D. Madappa, B. Avva, M. Leone: Logical Physical Clocks (OPODIS 2014).
 */
export interface Timestamp {
  /** The greatest wall clock time that the issuing region had seen, in ms since the epoch. */
  readonly l: number;
  /** The logical counter, which orders events with the same wall time `l`. */
  readonly c: number;
  /** The region that issued the timestamp, which breaks ties. */
  readonly node: string;
}

/** Order of timestamps: `l`, then `c`, then the node by UTF-16 code unit. Negative, 0 or positive. */
export function compareTimestamps(a: Timestamp, b: Timestamp): number {
  if (a === b) return 0;
  if (a.l !== b.l) return a.l < b.l ? -1 : 1;
  if (a.c !== b.c) return a.c < b.c ? -1 : 1;
  if (a.node === b.node) return 0;
  return a.node < b.node ? -1 : 1;
}

/** Formats a hybrid logical timestamp as `(wall time,counter,region)`, such as `(220000,2,cai)`. */
export function formatTimestamp({ l, c, node }: Timestamp): string {
  return `(${l},${c},${node})`;
}
