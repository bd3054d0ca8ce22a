// The figures of a long run over time, in constant memory.
import type { Latency, LongRunPoint, MemoryUse } from "../../results/lock-schema.ts";
import { mergeLatencies } from "../../statistics/histogram.ts";
import { sumFields } from "../../statistics/sums.ts";

/** What one part measured, or several consecutive parts. */
export interface TimelineEntry {
  loadMs: number;
  holdfastRssBytes?: number | undefined;
  arms: {
    name: string;
    isLock: boolean;
    executed: number;
    duplicated: number;
    lost: number;
    acquire: Latency;
    memory?: MemoryUse | undefined;
  }[];
}

/** The most points of a timeline. It is even, so that all points can be joined in pairs. */
const MAX_POINTS = 240;

/** Keeps a point for each part. When there are too many, each point covers twice as many parts from then on. */
export class Timeline {
  private entries: TimelineEntry[] = [];
  private partsPerPoint = 1;
  private parts = 0;

  add(entry: TimelineEntry): void {
    if (this.parts === MAX_POINTS * this.partsPerPoint) {
      const { entries } = this;
      this.entries = Array.from({ length: MAX_POINTS / 2 }, (_, at) => join(entries[2 * at]!, entries[2 * at + 1]!));
      this.partsPerPoint *= 2;
    }
    const startsPoint = this.parts % this.partsPerPoint === 0;
    this.entries.push(startsPoint ? entry : join(this.entries.pop()!, entry));
    this.parts += 1;
  }

  /** The points as a result stores them. Only the locks keep their histograms, so that the report stays small. */
  points(): LongRunPoint[] {
    return this.entries.map(({ arms, ...point }) => ({
      ...point,
      arms: arms.map(({ isLock, acquire: { hdr, ...acquire }, ...arm }) => ({
        ...arm,
        acquire: isLock ? { ...acquire, hdr } : acquire,
      })),
    }));
  }
}

/** Adds up the counts of two consecutive entries. Memory is a level, so the later one counts. */
function join(earlier: TimelineEntry, later: TimelineEntry): TimelineEntry {
  return {
    ...later,
    loadMs: earlier.loadMs + later.loadMs,
    arms: later.arms.map((arm, index) => {
      const before = earlier.arms[index]!;
      return {
        ...arm,
        ...sumFields([before, arm], "executed", "duplicated", "lost"),
        acquire: mergeLatencies([before.acquire, arm.acquire]),
      };
    }),
  };
}
