import { formatShard } from "../../results/shards.ts";
import { type SimulationResult, sortRoutes } from "../../results/simulation-schema.ts";
import { sumSchedulesByFaults } from "../../results/simulation-suite.ts";
import { describeTooFewSchedules, FAULT_COVERAGE_PROPERTY } from "../../search/first-pass.ts";
import { CONDITION_NEVER_TRUE_MESSAGE } from "../../search/tally.ts";
import { sum } from "../../statistics/sums.ts";
import { describeFindingKey } from "../../verdict/finding-key.ts";
import type { Property } from "../../verdict/property.ts";
import { isKnownViolation, isNewViolation, mergePropertyResults } from "../../verdict/verdict.ts";

type Merged = Required<
  Pick<
    SimulationResult,
    "schedules" | "schedulesByFaults" | "covered" | "warnings" | "limits" | "struck" | "passedOver"
  >
> & {
  properties: Property[];
  leftOut: string[];
  routes?: SimulationResult["routes"];
  assumptions?: SimulationResult["assumptions"];
};

/**
 * Merges the results of a sharded search. Pass each shard once, starting with the shard whose counterexample is to be
 * shown.
 */
export function mergeSearches(parts: readonly SimulationResult[]): Merged {
  const schedules = sum(parts, (part) => part.schedules);
  const properties = mergeTables(parts);
  const covered = mergeCovered(parts);
  const isFailed = parts[0]!.counterexample !== undefined;
  const leftOut = (isFailed ? parts.slice(0, 1) : parts).flatMap(({ leftOut = [], share }) =>
    leftOut.filter((text) => !share?.leftOut.includes(text)),
  );
  const isShort = covered && covered.kindsCovered < covered.kinds;
  if (isShort && !isFailed && !properties.some(({ name }) => name === FAULT_COVERAGE_PROPERTY))
    leftOut.push(describeTooFewSchedules(schedules, covered));
  const assumptions = dropRepeats(
    parts.flatMap((part) => part.assumptions ?? []),
    ({ name }) => name,
  );
  return {
    properties,
    leftOut: [...new Set(leftOut)],
    ...(assumptions.length > 0 && { assumptions }),
    ...(parts[0]!.routes && {
      routes: dropRepeats(sortRoutes(parts.flatMap(({ routes = [] }) => routes)), ({ route }) => route),
    }),
    limits: dropRepeats(
      parts.flatMap(({ limits = [] }) => limits),
      ({ message }) => message,
    ),
    warnings: [...new Set(parts.flatMap((part) => part.warnings))],
    schedules,
    schedulesByFaults: sumSchedulesByFaults(parts),
    covered,
    struck: dropRepeats(
      parts.flatMap(({ struck = [] }) => struck),
      String,
    ),
    passedOver: dropRepeats(
      parts.flatMap(({ passedOver = [] }) => passedOver),
      describeFindingKey,
    ),
  };
}

const dropRepeats = <Item>(items: readonly Item[], name: (item: Item) => string): Item[] =>
  [...Map.groupBy(items, name).values()].map((same) => same[0]!);

/**
 * Merges the shards' property results. A property that one shard could not test stays untested, even if it passed in
 * the others. If any property is violated, none is reported as passed.
 */
function mergeTables(parts: readonly SimulationResult[]): Property[] {
  const all = parts.flatMap(({ properties = [] }) => properties);
  const violated = all.filter(isNewViolation);
  const untested = parts.flatMap(({ properties = [], shard }) =>
    properties.flatMap((one): Property[] =>
      one.state === "not tested" ? [{ ...one, message: `Shard ${formatShard(shard!)}: ${one.message}` }] : [],
    ),
  );
  if (!agree(parts)) untested.unshift({ name: FAULT_COVERAGE_PROPERTY, state: "not tested", message: OTHER_CODE });
  const testedEverywhere = all.filter(({ name }) => !untested.some((property) => property.name === name));
  const known = testedEverywhere.filter(isKnownViolation);
  if (violated.length > 0) return mergePropertyResults([...violated, ...known, ...untested]);
  const held = testedEverywhere.filter(({ state }) => state === "held");
  const unreached = parts
    .flatMap(({ share }) => share?.unreached ?? [])
    .map((name): Property => ({ name, state: "not tested", message: CONDITION_NEVER_TRUE_MESSAGE }));
  return mergePropertyResults([...untested, ...known, ...held, ...unreached]);
}

const OTHER_CODE =
  "The run without faults was not the same in all shards, so they cannot be merged. Give every machine the same code and packages, and look for external inputs, such as a file.";

const agree = (parts: readonly SimulationResult[]): boolean =>
  new Set(parts.flatMap(({ share }) => share?.fingerprint ?? [])).size <= 1;

/**
 * Merges the shards' fault coverage. A command counts as covered only if every shard has run its share of that
 * command's faults.
 */
function mergeCovered(parts: readonly SimulationResult[]): SimulationResult["covered"] {
  const [{ covered, shard }] = parts as [SimulationResult];
  if (!covered) return undefined;
  const addsUp = parts.length === shard!.count && parts.every((part) => part.share && part.covered) && agree(parts);
  const countLeft = (key: "kindsLeft" | "commandsLeft") => new Set(parts.flatMap(({ share }) => share![key])).size;
  return {
    ...covered,
    commandsCovered: addsUp ? covered.commands - countLeft("commandsLeft") : 0,
    kindsCovered: addsUp ? covered.kinds - countLeft("kindsLeft") : 0,
    branches: Math.max(...parts.map((part) => part.covered?.branches ?? 0)),
  };
}
