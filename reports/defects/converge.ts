// The defects of `harness converge`.

import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import { groupFailuresByCause } from "../../harness/results/converge-causes.ts";
import type { ConvergeCrdt, ConvergeFailure, ConvergeResult } from "../../harness/results/converge-schema.ts";
import { matchesKnownFinding } from "../../harness/results/known.ts";
import { identifyFailure } from "../../harness/results/tested.ts";
import { formatNumber, joinWithAnd } from "../format.ts";
import { drawSpaceTime } from "../html/charts/space-time.ts";
import {
  type CrdtCounterexample,
  describeDifferences,
  describeFailingStep,
  describeFinalStateFailure,
  describeShrinking,
  formatReplicaValue,
  oracleTitle,
  regionIdsOf,
  sortFailures,
} from "../summary/converge.ts";
import type { Defect, DefectStep } from "./defect.ts";
import { describeReplicaSteps, makeTimeShortener } from "./replica-steps.ts";

export function listConvergeDefects(result: ConvergeResult): Defect[] {
  return result.crdts.flatMap((crdt) => {
    if (crdt.mutant) return [];
    const identify = (failure: ConvergeFailure) => identifyFailure(result, crdt.name, failure);
    // An accepted counterexample must not stand for a new one.
    const byAcceptance = Map.groupBy(sortFailures(crdt), (failure) =>
      identify(failure).every((found) => matchesKnownFinding(result.known ?? [], found)),
    );
    const groups = [...byAcceptance.values()].flatMap(groupFailuresByCause);
    return groups.map(([failure, ...others]) => {
      const hasNamesake = groups.some(([other]) => other !== failure && nameFailure(other) === nameFailure(failure));
      const defect = describeCounterexample({ crdt, failure }, hasNamesake);
      const harms = new Set(others.flatMap(({ oracle }) => (oracle === failure.oracle ? [] : oracleTitle(oracle))));
      return {
        ...defect,
        notes: harms.size === 0 ? defect.notes : [...defect.notes, `Consequences: ${[...harms].join("; ")}.`],
        findings: [failure, ...others].flatMap(identify),
      };
    });
  });
}

/**
 * Headlines for oracles whose titles do not fit every failure, such as a duplicate. The titles stay, because known
 * findings store them.
 */
const HEADLINES: Readonly<Record<string, string>> = {
  "SYNC-CHANGED": "The only writer's data changed without an edit",
};

export const nameFailure = (failure: ConvergeFailure): string =>
  diagnose(failure)?.title ?? HEADLINES[failure.oracle] ?? capitalizeFirstWord(oracleTitle(failure.oracle));

/** What tells a failure from others with the same title: its field, or else the actions and faults that it needs. */
const qualifyFailure = ({ about, fieldType, needs = [] }: ConvergeFailure): string =>
  fieldType !== undefined ? ` in ${about}` : needs.length > 0 ? `, with ${joinWithAnd(needs)}` : "";

export function describeCounterexample({ crdt, failure }: CrdtCounterexample, hasNamesake = false): Defect {
  const { oracle, index, seed, replay, sources } = failure;
  const regionIds = regionIdsOf(crdt, failure);
  const steps = describeReplicaSteps(failure, crdt.regionIds);
  const { cause, fix } = diagnose(failure, crdt.regionIds) ?? {};
  return {
    title: `${nameFailure(failure)}${hasNamesake ? qualifyFailure(failure) : ""}${oracleTitle(oracle) === oracle ? "" : ` (${oracle})`}`,
    subject: crdt.name,
    place: sources?.[0]?.place ?? failure.place,
    sources,
    steps,
    notes: [describeOutcome(failure, crdt.regionIds), cause ?? []].flat().map(makeTimeShortener(failure)),
    trigger: describeTrigger(failure),
    contrast: describeContrast(failure, steps, crdt.regionIds),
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

/** Points out a reordering, which no single step shows. */
const describeTrigger = ({ needs, contrast }: ConvergeFailure): string | undefined =>
  contrast && needs?.includes("reordering") ? "A message overtakes an earlier one." : undefined;

function describeContrast(
  failure: ConvergeFailure,
  steps: readonly DefectStep[],
  regionIds: readonly string[],
): string | undefined {
  const number = steps.findIndex(({ isDecisive }) => isDecisive) + 1;
  const { view } = failure.contrast ?? {};
  if (number === 0) return undefined;
  if (!view) return `Without step ${number}.`;
  const [where, shorten] = [view.place && ` for ${view.place}`, makeTimeShortener(failure)];
  return shorten(
    `Without step ${number}. ${regionIds[view.region]} then shows ${formatReplicaValue(view.before)}${where}. Here it shows ${formatReplicaValue(view.after)}.`,
  );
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
