// What an entry in the list of a lock's figures says beyond any figure, and what it reads from.

import { sum } from "../../statistics/sums.ts";
import type { ArmFigures, ArmResult, LatencyBenchmark, LockCosts, LockResult, PeakThroughput } from "../lock-schema.ts";
import type { CountFigure, LatencyFigure, PercentileName, ValueFigure } from "./figure.ts";

/** The measurement phases of a lock run. Reports group the figures by phase, in this order. */
export const MEASUREMENT_PHASES = [
  "rounds",
  "latency",
  "pause",
  "saturation",
  "best case",
  "long use",
  "virtual time",
  "leaks",
  "sweep",
] as const;
export type MeasurementPhase = (typeof MEASUREMENT_PHASES)[number];

/** Jobs at a fixed rate, `--rate max`, or `--rate max --keys N`. */
export type Load = "jobs" | "max" | "hot keys";

export const loadOf = ({ hotKeys, cyclesPerSecond }: ArmFigures): Load =>
  hotKeys ? "hot keys" : cyclesPerSecond === null ? "jobs" : "max";

/** Whether the run had `--rate max`. */
export const isClosedLoop = ({ arms }: { arms: readonly ArmFigures[] }): boolean =>
  arms.some((arm) => loadOf(arm) !== "jobs");

/** The table of a closed loop or of a sweep. `faults` is that of a sweep under faults. */
export type LoadTable = Load | "faults";

/** What a run must have to measure a figure. `harness/commands/lock/assertions.ts` checks each before the start. */
export type Condition =
  | "real time"
  | "JavaScript"
  | "own JavaScript"
  | "full length"
  | "saturation"
  | "pause"
  | "failover"
  | "crash"
  | "burst"
  | "no faults"
  | "counted commands";

/** What a figure reads from. A single round, and a step of a sweep, have only `arm` and `lock`. */
export interface LockFigureSource {
  /** The figures of the rounds. */
  arm: ArmFigures & { name?: string };
  /** The same, but undefined for a no-lock baseline. */
  lock: ArmFigures | undefined;
  result?: LockResult;
  latency?: LatencyBenchmark | undefined;
  fullLoad?: PeakThroughput | undefined;
  costs?: LockCosts | undefined;
}

/** All measurements of one lock or no-lock baseline: its rounds, benchmarks and command counts. */
export interface LockMeasurements extends Required<LockFigureSource> {
  arm: ArmResult;
  lock: ArmResult | undefined;
}

export function collectLockMeasurements(result: LockResult, arm: ArmResult): LockMeasurements {
  const isOwn = (entry: { arm: string }): boolean => entry.arm === arm.name;
  return {
    result,
    arm,
    lock: arm.role === "lock" ? arm : undefined,
    latency: result.latency?.find(isOwn),
    fullLoad: result.fullLoad?.find(isOwn),
    costs: result.costs?.find(isOwn),
  };
}

/** The source for one round, or for several merged ones. */
export const sourceOfRounds = (arm: ArmFigures, { role }: Pick<ArmResult, "role">): LockFigureSource => ({
  arm,
  lock: role === "lock" ? arm : undefined,
});

/** The length of each lock's load. The timeline has it for a long run, whose last part may have been cut short. */
export const loadDurationMinutes = ({ plan, parts }: LockResult): number =>
  (sum(parts?.timeline ?? [], ({ loadMs }) => loadMs) || plan.roundMs * plan.rounds * (parts?.done ?? 1)) / 60_000;

export interface OfLock {
  phase: MeasurementPhase;
  /** The loads that measure the figure. Absent: all. */
  loads?: readonly Load[];
  /** What else the run must have, beyond the figure's phase. */
  needs?: readonly Condition[];
  /** How the rounds are merged, for a number that `figuresOf` stores in `figures` under the figure's name. */
  merge?: "sum" | "max" | "mean";
  /** Which calls the figure covers, if another entry has the same name: `outside pauses`. */
  covers?(from: LockFigureSource): string | undefined;
  /** Whether a passing run at a fixed rate prints the figure in the terminal. The report always includes it. */
  isOnScreen?(from: LockMeasurements): boolean;
  /** The tables of closed loops and sweeps that show the figure. A latency lists its percentiles there. */
  tables?: Partial<Record<LoadTable, true | readonly PercentileName[]>>;
  /** True if each stage of a load has this latency, and must keep a limit on it. */
  isPerStage?: boolean;
  /** True if even a complete run may lack this figure, so that a comparison can pass without it. */
  isOptional?: boolean;
  /** True if a single event determines the figure, so that only a drastic change fails a comparison. */
  isExtreme?: boolean;
}

export type LockLatency = LatencyFigure<LockFigureSource> & OfLock;
export type LockCount = CountFigure<LockFigureSource> & OfLock;
export type LockValue = ValueFigure<LockFigureSource> & OfLock;
export type LockFigure = LockLatency | LockCount | LockValue;

/** A figure's label, with the calls that it covers: `Acquire outside pauses`. */
export const labelWithScope = ({ label, covers }: LockFigure, from: LockFigureSource): string =>
  [label, covers?.(from)].filter(Boolean).join(" ");
