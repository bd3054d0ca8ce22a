// What a figure is. Each is defined once, in `lock.ts` or `converge.ts`, and its type says how it is shown, limited,
// compared and exported.

import type { Proportion } from "../../statistics/intervals.ts";
import type { FigureUnit } from "../assertion-schema.ts";
import type { Latency } from "../lock-schema.ts";

interface FigureOf<From, Value> {
  /** The name in `--assert`, `--threshold`, comparisons and exports. A latency appends a percentile: `acquire.p99`. */
  name: string;
  label: string;
  /** Returns undefined if the figure was not measured. */
  read(from: From): Value | undefined;
  /** The relative change at which a comparison fails, if it differs from the default of the figure's rule. */
  threshold?: number;
}

export const PERCENTILES = {
  p50: { percentile: 50, field: "p50Ms" },
  p90: { percentile: 90, field: "p90Ms" },
  p99: { percentile: 99, field: "p99Ms" },
  "p99.9": { percentile: 99.9, field: "p999Ms" },
  max: { percentile: 100, field: "maxMs" },
} as const;
export type PercentileName = keyof typeof PERCENTILES;

/** A distribution of durations. */
export interface LatencyFigure<From> extends FigureOf<From, Latency> {
  type: "latency";
  /** The percentiles that can fail a comparison by default. */
  compared?: readonly PercentileName[];
  /** True to show the maximum instead of a high percentile, because a single slow call can matter. */
  showsMaximum?: boolean;
}

/** How many jobs or calls failed, out of all. A statistically significant rise fails a comparison. */
export interface CountFigure<From> extends FigureOf<From, Proportion> {
  type: "count";
  /** The number of failures that a machine stall can explain. */
  readStalled?(from: From): number | undefined;
}

/** A single number. */
export interface ValueFigure<From> extends FigureOf<From, number> {
  type: "value";
  unit: FigureUnit;
  /** Absent: lower is better. */
  better?: "higher";
  /** Present if the value is the same on any machine. Noise then excuses neither a missed limit nor a change. */
  exact?: {
    /** The smallest change that counts, in the figure's unit. */
    floor: number;
    /** The timing that this cost affects. Raising that timing's `--threshold` also tolerates a rise in this cost. */
    explains?: string;
    /** Words a change for the headline of a comparison. */
    describeChange?(head: string, base: string): string;
  };
}

export type Figure<From> = LatencyFigure<From> | CountFigure<From> | ValueFigure<From>;

/** One number of a figure, which a limit, a threshold or an export names: `acquire.p99`, `duplicates`. */
export interface Aggregate<Of> {
  name: string;
  label: string;
  unit: FigureUnit;
  better: "lower" | "higher";
  figure: Of;
  /** For a latency. */
  percentile?: PercentileName;
}

export function listAggregates<Of extends Figure<never>>(figure: Of): Aggregate<Of>[] {
  const { name, label } = figure;
  if (figure.type === "count") return [{ name, label, unit: "", better: "lower", figure }];
  if (figure.type === "value") return [{ name, label, unit: figure.unit, better: figure.better ?? "lower", figure }];
  return (Object.keys(PERCENTILES) as PercentileName[]).map((percentile) => ({
    name: `${name}.${percentile}`,
    label: `${label} ${percentile}`,
    unit: "ms",
    better: "lower",
    figure,
    percentile,
  }));
}

export function isMeasured<From>(figure: Figure<From>, from: From): boolean {
  return figure.type === "latency" ? Boolean(figure.read(from)?.count) : figure.read(from) !== undefined;
}

/** How many samples a percentile needs, so that ten lie beyond it. The maximum needs one. */
export function countNeededSamples(name: PercentileName = "max"): number {
  const { percentile } = PERCENTILES[name];
  return percentile === 100 ? 1 : Math.ceil(1_000 / (100 - percentile) - 1e-6);
}

/** Returns undefined if the figure was not measured, or if a percentile has fewer than `minSamples` samples. */
export function readAggregate<From>(
  { figure, percentile = "max" }: Aggregate<Figure<From>>,
  from: From,
  minSamples = countNeededSamples(percentile),
): number | undefined {
  if (figure.type === "value") return figure.read(from);
  if (figure.type === "count") return figure.read(from)?.seen;
  const latency = figure.read(from);
  return latency && latency.count >= minSamples ? (latency[PERCENTILES[percentile].field] ?? undefined) : undefined;
}
