// The one table that says what decides each figure of a comparison. docs/reference/results.md shows the same table to
// users.
//
// Every rule measures an interval for head / base, and `judgeChange` holds that interval against the figure's
// threshold. A new entry in `lockFigures` gets its rule from its type and phase, and its threshold from the entry.

import type { ComparedMetric, FigureEvidence } from "../../harness/results/compare-schema.ts";
import { compareBestCases } from "./best-case.ts";
import { compareDowntime } from "./failover.ts";
import type { RegressionThresholds } from "./judge.ts";
import {
  type BaseAndHeadMeasurements,
  bothRunsHaveBestCase,
  bothRunsRecordedStalls,
  type ComparedLockMetric,
  compareBenchmarks,
  compareCounts,
  compareExactCosts,
  prefixMetricsWithLockName,
} from "./lock-rules.ts";
import { compareLongUse } from "./long-use.ts";
import { compareRoundsBesideBenchmarks, compareRoundTimings } from "./round-timings.ts";

interface Rule {
  evidence: FigureEvidence;
  /** True if the figures depend on the machine, so that they need each run's PINGs as a reference. */
  isTiming: boolean;
  applies(sides: BaseAndHeadMeasurements): boolean;
  compare(sides: BaseAndHeadMeasurements, thresholds: RegressionThresholds): ComparedLockMetric[];
}

const always = (): boolean => true;

const haveBenchmarks = (sides: BaseAndHeadMeasurements): boolean =>
  bothRunsHaveBestCase(sides) || bothRunsRecordedStalls(sides);

const LOCK_RULES: readonly Rule[] = [
  { evidence: "count", isTiming: false, applies: always, compare: compareCounts },
  { evidence: "exact", isTiming: false, applies: always, compare: compareExactCosts },
  { evidence: "failover", isTiming: false, applies: always, compare: compareDowntime },
  { evidence: "best case", isTiming: true, applies: bothRunsHaveBestCase, compare: compareBestCases },
  { evidence: "long use", isTiming: true, applies: bothRunsHaveBestCase, compare: compareLongUse },
  { evidence: "benchmark", isTiming: true, applies: haveBenchmarks, compare: compareBenchmarks },
  { evidence: "rounds", isTiming: true, applies: (sides) => !haveBenchmarks(sides), compare: compareRoundTimings },
  { evidence: "rounds", isTiming: true, applies: haveBenchmarks, compare: compareRoundsBesideBenchmarks },
];

/** How each kind of evidence is explained in a report. `judge.ts` and `unreferenced.ts` produce the last two. */
export const EVIDENCE_TEXTS: Readonly<Record<FigureEvidence, string>> = {
  count: "Failures are counted, and a rise must be statistically significant.",
  exact: "The value does not depend on the machine.",
  "best case": "Each call's best time in many passes, which a busy machine barely changes.",
  "long use": "Processor time while one instance of the lock stays in use.",
  failover: "An outage is spent waiting for timeouts, so the machine's speed matters little.",
  benchmark: "Timings that the machine affects. They fail only on a clear regression.",
  rounds: "Timings from the job rounds, which share the machine with the jobs.",
  "round by round": "Each round is one sample of an exact rank test, with Holm's correction.",
  "no reference": "The machine's speed is unknown, so only a drastic slowdown fails.",
};

/** Judges either the timings of one lock in two runs, or its other figures. */
export function applyLockRules(
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds | undefined,
  { isTiming }: Pick<Rule, "isTiming">,
): ComparedMetric[] {
  const rows = LOCK_RULES.filter((rule) => rule.isTiming === isTiming && rule.applies(sides)).flatMap(
    ({ evidence, compare }) => compare(sides, thresholds ?? {}).map((row) => ({ ...row, evidence })),
  );
  return prefixMetricsWithLockName(rows, sides);
}
