// The defects of `harness converge`.

import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { groupBy } from "../../harness/core/collections.ts";
import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import { groupFailuresByCause } from "../../harness/results/converge-causes.ts";
import type { ConvergeCrdt, ConvergeFailure, ConvergeResult } from "../../harness/results/converge-schema.ts";
import { matchesKnownFinding } from "../../harness/results/known.ts";
import { identifyFailure } from "../../harness/results/tested.ts";
import { formatNumber } from "../format.ts";
import { drawSpaceTime } from "../html/charts/space-time.ts";
import {
  type CrdtCounterexample,
  describeDifferences,
  describeFailingStep,
  describeFinalStateFailure,
  describeShrinking,
  oracleTitle,
  regionIdsOf,
  sortFailures,
} from "../summary/converge.ts";
import type { Defect } from "./defect.ts";
import { describeReplicaSteps, makeTimeShortener } from "./replica-steps.ts";

export function listConvergeDefects(result: ConvergeResult): Defect[] {
  return result.crdts.flatMap((crdt) => {
    if (crdt.mutant) return [];
    const identify = (failure: ConvergeFailure) => identifyFailure(result, crdt.name, failure);
    // An accepted counterexample must not stand for a new one.
    const byAcceptance = groupBy(sortFailures(crdt), (failure) =>
      identify(failure).every((found) => matchesKnownFinding(result.known ?? [], found)),
    );
    return [...byAcceptance.values()].flatMap(groupFailuresByCause).map(([failure, ...others]) => {
      const defect = describeCounterexample({ crdt, failure });
      const harms = new Set(others.flatMap(({ oracle }) => (oracle === failure.oracle ? [] : oracleTitle(oracle))));
      return {
        ...defect,
        notes: harms.size === 0 ? defect.notes : [...defect.notes, `Consequences: ${[...harms].join("; ")}.`],
        findings: [failure, ...others].flatMap(identify),
      };
    });
  });
}

/** Headlines for oracles whose titles do not fit every failure, such as a duplicate. The titles stay, because known findings store them. */
const HEADLINES: Readonly<Record<string, string>> = {
  "SYNC-CHANGED": "The only writer's data changed without an edit",
};

export const nameFailure = (failure: ConvergeFailure): string =>
  diagnose(failure)?.title ?? HEADLINES[failure.oracle] ?? capitalizeFirstWord(oracleTitle(failure.oracle));

export function describeCounterexample({ crdt, failure }: CrdtCounterexample): Defect {
  const { oracle, index, seed, replay, sources } = failure;
  const regionIds = regionIdsOf(crdt, failure);
  const steps = describeReplicaSteps(failure, crdt.regionIds);
  const { cause, fix } = diagnose(failure, crdt.regionIds) ?? {};
  return {
    title: `${nameFailure(failure)}${oracleTitle(oracle) === oracle ? "" : ` (${oracle})`}`,
    subject: crdt.name,
    place: sources?.[0]?.place ?? failure.place,
    sources,
    steps,
    notes: [describeOutcome(failure, crdt.regionIds), cause ?? []].flat().map(makeTimeShortener(failure)),
    fix,
    replay,
    findings: [],
    id: anchorOfCounterexample(crdt, crdt.failures.indexOf(failure)),
    types: [{ check: oracle, class: oracleTitle(oracle), count: crdt.failed[oracle] ?? 1 }],
    ...(steps.length > 0 && {
      details: [`Found in schedule ${formatNumber(index)} of seed ${seed}, ${describeShrinking(failure)}.`],
      // An application's requests do not fit the fixed rows of this diagram, so they get the usual lanes.
      ...(!failure.needs && { diagram: () => drawSpaceTime(failure, regionIds) }),
    }),
  };
}

const MAX_DIFFERENCES = 3;

/** Names only the fields that differ, if the result has them. Whole views can fill a screen. */
function describeOutcome(failure: ConvergeFailure, regionIds: readonly string[]): string {
  const differences = describeDifferences(failure, regionIds).slice(0, MAX_DIFFERENCES);
  if (differences.length === 0 || failure.failedAt < failure.steps.length)
    return describeFailingStep(failure, regionIds);
  return `${describeFinalStateFailure(failure, regionIds)}: ${differences.join("; ").replace(/^view: /, "")}.`;
}

export const anchorOfCounterexample = ({ name }: ConvergeCrdt, index: number): string =>
  `counterexample-${name.replace(/[^a-zA-Z0-9-]+/g, "-").slice(0, 60)}${index > 0 ? `-${index + 1}` : ""}`;
