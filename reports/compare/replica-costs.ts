// Compares what replicas cost in two runs of `harness converge`.

import type { ComparedMetric, CorrectnessChange } from "../../harness/results/compare-schema.ts";
import type { ConvergeCrdt } from "../../harness/results/converge-schema.ts";
import { costFigures } from "../../harness/results/figures/converge.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { lowerFirstWord } from "../format.ts";
import type { RegressionThresholds } from "./judge.ts";
import { compareExactFigure } from "./lock-rules.ts";
import { findCounterpartInHeadRun } from "./losses.ts";

type Sides = readonly [base: ConvergeCrdt, head: ConvergeCrdt];

/** Pairs the data types whose costs the base run measured. */
function pairCrdts(base: RunResult, head: RunResult): Sides[] {
  if (base.kind !== "converge" || head.kind !== "converge") return [];
  return base.crdts.flatMap((before): Sides[] => {
    const after = head.crdts.find(({ name }) => name === findCounterpartInHeadRun(before.name, base, head));
    return before.costs && after ? [[before, after]] : [];
  });
}

const describeSize = ({ costs }: ConvergeCrdt): string | undefined =>
  costs && `${costs.actions} actions in ${costs.regions} regions`;

const haveSameSize = ([base, head]: Sides): boolean => describeSize(base) === describeSize(head);

export function compareReplicaCosts(
  base: RunResult,
  head: RunResult,
  thresholds: RegressionThresholds = {},
): ComparedMetric[] {
  return pairCrdts(base, head)
    .filter(haveSameSize)
    .flatMap((sides) => {
      const group = sides[0].name;
      const rows = costFigures.flatMap((figure) => compareExactFigure(figure, sides, thresholds));
      return rows.map((row) => ({
        ...row,
        group,
        name: `${group}: ${lowerFirstWord(row.name)}`,
        evidence: "exact" as const,
      }));
    });
}

/** A blocking row for each cost that only the base has, because the head may have become too slow to measure. */
export function listCostsNotCompared(base: RunResult, head: RunResult): CorrectnessChange[] {
  return pairCrdts(base, head).flatMap((sides) => {
    const [before, after] = sides;
    const row = { change: "unknown", group: before.name, fails: false, blocks: true } as const;
    if (Object.keys(after.failed).length > 0) return [];
    if (!haveSameSize(sides))
      return { ...row, what: "costs", base: describeSize(before)!, head: describeSize(after) ?? "not tested" };
    return costFigures
      .filter(({ read }) => read(before) !== undefined && read(after) === undefined)
      .map(({ name }) => ({ ...row, what: name, base: "measured", head: "not tested" }));
  });
}
