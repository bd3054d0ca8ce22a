// Judges the limits of `--assert`. A missed limit is violated, unless the machine could explain the miss. It is then
// not tested.
import { mergeRoundMetrics } from "../../results/add-figures.ts";
import type { AssertionResult } from "../../results/assertion-schema.ts";
import { isWithinLimit } from "../../results/figures/assertion.ts";
import { findDecidingRow, judgeReading, type Reading } from "../../results/figures/judged-assertion.ts";
import { hasFigure, lockFigures } from "../../results/figures/lock.ts";
import {
  collectLockMeasurements,
  type LockCount,
  type LockFigure,
  type LockFigureSource,
  type LockValue,
  loadDurationMinutes,
} from "../../results/figures/lock-figure.ts";
import { MAX_MACHINE_FACTOR } from "../../results/figures/machine-delay.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { countExpectedAtMost } from "../../statistics/intervals.ts";
import { STATE_DETECTION_TIME } from "../checks/failover.ts";
import { MAIN_BASELINE } from "../plan/plain-handler.ts";
import type { LockAssertion } from "./assertion.ts";
import { isQuiet, QUIETER, readMissInRounds, readPreciseLatency } from "./latency.ts";

/** Judges a limit on every measurement of its figure. The worst decides, and a benchmark comes before the rounds. */
export function judgeAssertion(assertion: LockAssertion, arm: string, from: LockFigureSource): AssertionResult {
  const measured = assertion.aggregates
    .map(({ figure }) => figure)
    .filter((figure) => hasFigure(figure, from))
    .toSorted((a, b) => Number(a.phase === "rounds") - Number(b.phase === "rounds"));
  const rows = measured.flatMap((figure, index) => {
    const reading = read(assertion, figure, from, index === 0);
    return reading ? judgeReading(assertion, arm, { ...reading, where: describePlace(assertion, figure, from) }) : [];
  });
  const inStages = measured.flatMap((figure, index) => listMissesInStages(assertion, arm, figure, from, index === 0));
  return findDecidingRow([...inStages, ...rows]) ?? judgeReading(assertion, arm, { value: undefined });
}

/** The stages that are over a limit, worst first. Otherwise long quiet stages would hide a burst. */
function listMissesInStages(
  assertion: LockAssertion,
  arm: string,
  figure: LockFigure,
  from: LockFigureSource,
  isPrecise: boolean,
): AssertionResult[] {
  const stages = figure.isPerStage ? (from.arm.stages ?? []) : [];
  const rows = stages.flatMap(({ stage, acquireOutsideFaults, grant, response }, index) => {
    const figures = { ...from.arm, acquireOutsideFaults, grant, response };
    const ofStage = { ...from, arm: figures, lock: from.lock && figures };
    const reading = hasFigure(figure, ofStage) ? read(assertion, figure, ofStage, isPrecise) : undefined;
    if (reading?.value === undefined || isWithinLimit(assertion, reading.value)) return [];
    return judgeReading(assertion, arm, { ...reading, where: `in stage ${index + 1} (${stage})` });
  });
  return rows.sort((a, b) => b.value! - a.value!);
}

/** Judges a limit on what the benchmarks have measured, without the rounds. */
export const judgeBenchmark = (
  assertion: LockAssertion,
  arm: string,
  measured: Pick<LockFigureSource, "latency" | "fullLoad">,
): AssertionResult => judgeAssertion(assertion, arm, { arm: mergeRoundMetrics([]), lock: undefined, ...measured });

/**
 * Judges a limit on a few rounds of a long run. They are one of many samples, so they cannot confirm it.
 * Returns undefined unless they miss it by more than chance and the machine explain.
 */
export function findMissInStretch(
  assertion: LockAssertion,
  arm: string,
  from: LockFigureSource,
  falseAlarmRate: number,
): AssertionResult | undefined {
  const figure = assertion.aggregates.find(
    ({ figure }) => figure.phase === "rounds" && hasFigure(figure, from),
  )?.figure;
  if (!figure || (figure.type === "latency" && figure.showsMaximum)) return undefined;
  if (figure.type === "latency" && from.arm.reference) {
    const reading = readMissInRounds(assertion, figure, from, falseAlarmRate);
    return reading && judgeReading(assertion, arm, { ...reading, where: describePlace(assertion, figure, from) });
  }
  if (figure.type === "count" && assertion.unit === "share") {
    const { seen, n } = figure.read(from)!;
    if (seen <= countExpectedAtMost(n, assertion.limit, falseAlarmRate)) return undefined;
  }
  const row = judgeAssertion(assertion, arm, from);
  return row.state === "violated" ? row : undefined;
}

/** Says where a value was measured, if the figure's name leaves that open. */
function describePlace({ aggregates, unit }: LockAssertion, { phase }: LockFigure, { result }: LockFigureSource) {
  if (result?.simulated) return phase === "rounds" && /ms|\//.test(unit) ? "in simulated time" : undefined;
  if (aggregates.every(({ figure }) => figure.phase === phase)) return undefined;
  return phase === "rounds" ? "in the rounds" : "in the benchmark";
}

function read(
  assertion: LockAssertion,
  figure: LockFigure,
  from: LockFigureSource,
  isPrecise: boolean,
): Reading | undefined {
  if (figure.type === "count") return readCount(assertion, figure, from);
  if (figure.type === "value") return readValue(assertion, figure, from);
  if (!isPrecise) return readMissInRounds(assertion, figure, from);
  const reading = readPreciseLatency(assertion, figure, from);
  const isKept = reading.value !== undefined && isWithinLimit(assertion, reading.value);
  if (figure === lockFigures.downtime && isKept && from.lock?.failover?.assumesDetection)
    return { ...reading, doubt: `But Holdfast assumed a short detection time. ${STATE_DETECTION_TIME}` };
  // Workers that compete for keys send no PINGs.
  const lacksPings = figure.phase === "rounds" && !from.arm.reference;
  if (!lacksPings && !waitsForOtherJobs(figure, from)) return reading;
  return { ...reading, doubt: reading.doubt ?? doubtTiming(assertion, figure, from, reading) };
}

/** A wait for a shared key adds up the delays of all jobs before it, so the delay of one PING does not bound it. */
const waitsForOtherJobs = (figure: LockFigure, { result }: LockFigureSource): boolean =>
  (figure === lockFigures.grant || figure === lockFigures.response) && (result?.config.keys ?? "per-job") !== "per-job";

function readCount(assertion: LockAssertion, figure: LockCount, from: LockFigureSource): Reading | undefined {
  const { seen, n } = figure.read(from)!;
  if (n === 0) return undefined;
  const inUnit = (count: number): number => (assertion.unit === "share" ? count / n : count);
  const withoutStalls = inUnit(seen - (figure.readStalled?.(from) ?? 0));
  const isExplained = !isWithinLimit(assertion, inUnit(seen)) && isWithinLimit(assertion, withoutStalls);
  return {
    value: inUnit(seen),
    doubt: isExplained ? `The machine's stalls could explain that. ${QUIETER}` : undefined,
  };
}

function readValue(assertion: LockAssertion, figure: LockValue, from: LockFigureSource): Reading {
  const value = figure.read(from)!;
  if (figure.exact || isWithinLimit(assertion, value)) return { value };
  if (figure === lockFigures.rate) return { value, doubt: doubtRate(assertion, from) };
  // Counts and their distribution over the workers are not timings.
  const isTiming = figure.unit !== "" && figure.unit !== "index";
  return { value, doubt: isTiming ? doubtTiming(assertion, figure, from, { value }) : undefined };
}

function doubtTiming(
  assertion: LockAssertion,
  { phase }: LockFigure,
  from: LockFigureSource,
  { value }: Reading,
): string | undefined {
  if (value === undefined || isWithinLimit(assertion, value)) return undefined;
  const onQuietMachine = assertion.operator.startsWith(">") ? value * MAX_MACHINE_FACTOR : value / MAX_MACHINE_FACTOR;
  const wasBusy = phase === "rounds" ? hadOtherWork(from) : from.latency !== undefined && !isQuiet(from.latency);
  const isExplained = wasBusy && isWithinLimit(assertion, onQuietMachine);
  return isExplained ? `The machine was busy, which could explain that. ${QUIETER}` : undefined;
}

/** The share of all processors that the run's own servers and orchestrator may use without being measured. */
const UNMEASURED_SHARE = 0.25;

/** Whether other programs used the processors during the rounds. */
function hadOtherWork({ arm: { machine, redisUsage }, result }: LockFigureSource): boolean {
  if (machine?.busyShare === undefined || !result) return false;
  const availableMs = result.environment.cores * loadDurationMinutes(result) * 60_000;
  return machine.busyShare - (machine.workerCpuMs + (redisUsage?.cpuMs ?? 0)) / availableMs > UNMEASURED_SHARE;
}

/** The baseline is the control for a rate: if it misses the limit too, the lock is not the cause. */
function doubtRate(assertion: LockAssertion, { result }: LockFigureSource): string | undefined {
  const baseline = result?.arms.find(({ name }) => name === MAIN_BASELINE);
  const withoutLock = result && baseline && lockFigures.rate.read(collectLockMeasurements(result, baseline));
  return withoutLock === undefined || isWithinLimit(assertion, withoutLock)
    ? undefined
    : "The workers missed it without a lock too. Use more --workers, a higher --concurrency, or a faster machine.";
}

/** Judges each limit for each lock of a run that is no sweep. */
export function judgeAssertions(result: LockResult, assertions: readonly LockAssertion[]): AssertionResult[] {
  return result.arms
    .filter(({ role }) => role === "lock")
    .flatMap((arm) => assertions.map((one) => judgeAssertion(one, arm.name, collectLockMeasurements(result, arm))));
}

const MAX_ATTEMPTS = 3;

/** Repeats a measurement while the machine could explain its miss. A miss that it cannot explain is final. */
export async function measureUntilSettled(
  measure: () => Promise<unknown>,
  judge: () => readonly AssertionResult[],
  signal: AbortSignal,
): Promise<void> {
  for (let attempt = 1; attempt <= MAX_ATTEMPTS && !signal.aborted; attempt += 1) {
    await measure();
    const missed = judge().filter(({ state, value }) => state !== "held" && value !== null);
    if (missed.length === 0 || missed.some(({ state }) => state === "violated")) return;
  }
}
