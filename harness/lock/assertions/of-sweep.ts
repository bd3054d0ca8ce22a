// Judges the limits of a sweep. A sweep of the rate looks for the highest rate that keeps them, which is the lock's
// capacity. Any other sweep must keep them at every step.

import type { AssertionResult } from "../../results/assertion-schema.ts";
import { isWithinLimit } from "../../results/figures/assertion.ts";
import { findDecidingRow, judgeReading } from "../../results/figures/judged-assertion.ts";
import { lockFigures } from "../../results/figures/lock.ts";
import { collectLockMeasurements } from "../../results/figures/lock-figure.ts";
import { isSweepOfServers, type LockResult, type ParameterSweep, type SweepPoint } from "../../results/lock-schema.ts";
import { groupSweepPointsByLock } from "../../results/sweep.ts";
import type { LockAssertion } from "./assertion.ts";
import { judgeAssertion } from "./judge.ts";

/** In a sweep of the rate, a limit on `rate` or `knee` is one on the capacity, and not on each step. */
const isOfCapacity = ({ figure }: LockAssertion, of: ParameterSweep["of"]): boolean =>
  of === "rate" && (figure === lockFigures.rate.name || figure === lockFigures.knee.name);

/** Adds the judged limits to each lock's point of one step. @param part the result of one of the step's runs */
export function judgeSweepStep(
  points: readonly SweepPoint[],
  part: LockResult,
  { of, assertions }: { of: ParameterSweep["of"]; assertions: readonly LockAssertion[] },
): SweepPoint[] {
  const ofStep = assertions.filter((assertion) => !isOfCapacity(assertion, of));
  const arms = points.map((point) => ({ ...point, seriesStepMs: 0, series: [] }));
  return points.map((point, index) => {
    if (point.role !== "lock" || ofStep.length === 0) return point;
    const result = { ...part, arms, plan: { ...part.plan, roundMs: point.roundMs, rounds: point.rounds.length } };
    const from = collectLockMeasurements(result, arms[index]!);
    return { ...point, assertions: ofStep.map((assertion) => judgeAssertion(assertion, point.name, from)) };
  });
}

/** One result for each lock and limit of a whole sweep. @param nameStep names a step, such as `4 workers` */
export function judgeSweep(
  sweep: ParameterSweep,
  assertions: readonly LockAssertion[],
  nameStep: (value: number) => string,
): AssertionResult[] {
  const locks = groupSweepPointsByLock(sweep.points.filter(({ role }) => role === "lock"));
  return [...locks].flatMap(([arm, points]) => {
    const knee = sweep.knees?.find((one) => one.arm === arm);
    // A search for a TTL means some of its steps to fail, so only the TTL that it chose counts.
    const chosen = knee ? (knee.heldPerSecond ?? points[0]!.value) : sweep.ttls?.find((one) => one.arm === arm)?.ttlMs;
    const judged = points.filter(({ value }) => value === (chosen ?? value));
    return assertions.flatMap((assertion) => {
      if (isOfCapacity(assertion, sweep.of)) return judgeCapacity(assertion, arm, sweep);
      const rows = judged.flatMap(({ value, assertions = [] }) =>
        assertions
          .filter(({ text }) => text === assertion.text)
          .map((row) => ({
            ...row,
            message: `${isSweepOfServers(sweep.of) ? "With" : "At"} ${nameStep(value)}: ${row.message}`,
          })),
      );
      return findDecidingRow(rows) ?? [];
    });
  });
}

function judgeCapacity(assertion: LockAssertion, arm: string, { points, knees = [] }: ParameterSweep): AssertionResult {
  const { heldPerSecond, failedPerSecond } = knees.find((knee) => knee.arm === arm)!;
  const inUnit = (perSecond: number): number => (assertion.unit === "jobs/min" ? 60 : 1) * perSecond;
  const value = inUnit(heldPerSecond ?? 0);
  if (isWithinLimit(assertion, value)) return judgeReading(assertion, arm, { value });
  const failed = points.find((point) => point.name === arm && point.value === failedPerSecond);
  const withoutLock = knees.find((knee) => points.some(({ name, role }) => name === knee.arm && role === "control"));
  const isLockAtFault =
    failed?.assertions?.some(({ state }) => state === "violated") ||
    (failed?.assertions?.every(({ state }) => state === "held") !== false &&
      isWithinLimit(assertion, inUnit(withoutLock?.heldPerSecond ?? 0)));
  if (failed && isLockAtFault && inUnit(failed.value) <= assertion.limit) {
    const missed = judgeReading(assertion, arm, { value });
    // If even the lowest rate failed, the capacity is unknown, but not 0.
    const message = `Even ${failed.value}/s was not sustained, which misses ${assertion.text}.`;
    return heldPerSecond === null ? { ...missed, value: null, message } : missed;
  }
  const doubt = isLockAtFault
    ? "The limit lies between the rates that were tried. Name the rates, as in --sweep rate=900/s,1000/s."
    : "The machine or the workers ended the sweep, so the lock may reach more. Use a faster or quieter machine.";
  return judgeReading(assertion, arm, { value, doubt });
}
