// A limit of `harness lock --assert`.
import { type Assertion, createAssertionParser } from "../../results/figures/assertion.ts";
import { countNeededSamples } from "../../results/figures/figure.ts";
import { allLockFigures } from "../../results/figures/lock.ts";
import type { LockFigure, MeasurementPhase } from "../../results/figures/lock-figure.ts";

export type LockAssertion = Assertion<LockFigure>;

export const assertionParser = createAssertionParser(allLockFigures, "acquire.p99<5ms");

export const isMeasuredIn = ({ aggregates }: LockAssertion, phase: MeasurementPhase): boolean =>
  aggregates.some(({ figure }) => figure.phase === phase);

/** Whether a limit is on a timing of the rounds, which other work on the machine would disturb. */
export const isOnRoundTimings = (assertion: LockAssertion): boolean =>
  assertion.unit === "ms" && isMeasuredIn(assertion, "rounds");

/** How many samples a phase needs for its limits. */
export const countSamplesForLimits = (assertions: readonly LockAssertion[], phase: MeasurementPhase): number =>
  Math.max(
    0,
    ...assertions
      .filter((assertion) => isMeasuredIn(assertion, phase))
      .map(({ aggregates: [{ percentile }] }) => countNeededSamples(percentile)),
  );
