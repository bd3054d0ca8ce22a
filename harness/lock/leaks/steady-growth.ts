// Tells a leak from warm-up, noise and a bounded pool, in a level that is read after each round of a long run.

export interface Reading {
  /** The lock's calls, and the time under load, since the counted things began to exist. */
  calls: number;
  atMs: number;
  level: number;
}

/** A stretch of readings is split into this many parts, and the level must rise in each. */
const PARTS = 4;
export const MIN_READINGS = PARTS + 1;
/** Each part must have at least this share of the rate of the whole stretch. Warm-up fades, and a step has none. */
const MIN_SHARE_OF_RATE = 0.4;
const MAX_READINGS = 240;

/**
 * Finds steady growth that lasts until the latest reading: over all readings, or else over their last half, quarter and
 * so on, because a leak may begin late.
 */
export function findSteadyGrowth(
  readings: readonly Reading[],
  minGrowth: number,
): { grewBy: number; calls: number } | undefined {
  if (readings.length < MIN_READINGS) return undefined;
  const edges = Array.from(
    { length: MIN_READINGS },
    (_, at) => readings[Math.round((at * (readings.length - 1)) / PARTS)]!,
  );
  const [first, last] = [edges[0]!, edges.at(-1)!];
  if (last.level - first.level < minGrowth) return undefined;
  const leastRate = MIN_SHARE_OF_RATE * rateBetween(first, last);
  return edges.slice(1).every((edge, at) => rateBetween(edges[at]!, edge) >= leastRate)
    ? { grewBy: last.level - first.level, calls: last.calls - first.calls }
    : findSteadyGrowth(readings.slice(Math.floor(readings.length / 2)), minGrowth);
}

const rateBetween = (from: Reading, to: Reading): number =>
  (to.level - from.level) / Math.max(1, to.calls - from.calls);

/** The readings of one level, in constant memory. When there are too many, every other one is dropped. */
export class Readings {
  private kept: Reading[] = [];
  private latest: Reading = { calls: 0, atMs: 0, level: 0 };
  private keepsEvery = 1;
  private count = 0;

  /** Adds the level after a round with this many calls and this length. */
  add(level: number, round: { calls: number; loadMs: number }): void {
    if (this.count === MAX_READINGS * this.keepsEvery) {
      this.kept = this.kept.filter((_, at) => at % 2 === 0);
      this.keepsEvery *= 2;
    }
    this.latest = { level, calls: this.latest.calls + round.calls, atMs: this.latest.atMs + round.loadMs };
    if (this.count++ % this.keepsEvery === 0) this.kept.push(this.latest);
  }

  list(): Reading[] {
    return [...new Set([...this.kept, this.latest])];
  }
}
