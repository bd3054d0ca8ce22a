import { DUPLICATED_ITEM, LOST_FIELD } from "../oracles/registry.ts";
import { same, show, showBeside } from "../values.ts";
import { differsFromAll, splitByKeyOrIndex } from "./compare-views.ts";
import { listGeneratedStrings, listKeysAndPrimitives } from "./copy.ts";
import { findDuplicatedItem } from "./duplicated-item.ts";
import type { ScheduleExecution } from "./execution.ts";
import type { ActionRecord } from "./history.ts";
import { identifyItem } from "./pick.ts";
import { SequentialBaseline } from "./sequential-baseline.ts";
import { findLostField, listDifferences } from "./view-differences.ts";

/**
 * Each of two concurrent actions is also run alone, up to this many times. Few runs are needed, because they only
 * identify timestamps and random ids.
 */
const MAX_SINGLE_ACTION_RUNS = 4;

/**
 * The data that the lost-update check compares for a pair of actions: before both, after running them concurrently,
 * after each of the two sequential orders, and after each action alone. Each inner array has one entry per rerun.
 */
interface ViewsByExecutionOrder {
  concurrent: unknown;
  before: unknown;
  serial: readonly (readonly unknown[])[];
  /** The results of running each of the two actions without the other. */
  alone: readonly (readonly unknown[])[];
}

/**
 * Checks for a lost update in a schedule whose last two actions were concurrent, and whose earlier actions were
 * sequential.
 */
export async function checkForLostUpdate(execution: ScheduleExecution): Promise<void> {
  const { world, devices, history } = execution;
  const { view } = devices.replicas[0]!;
  const earlier = history.records.slice(0, -2);
  const pair = history.records.slice(-2);
  const serial = [pair, pair.toReversed()].map((order) => new SequentialBaseline(execution, [...earlier, ...order]));
  const alone = pair.map((act) => new SequentialBaseline(execution, [...earlier, act]));
  let lost: ActionRecord[] = [];
  let damage: Damage | undefined;
  let isAvoidable = false;
  do {
    for (const baseline of serial) {
      if (!(await baseline.addRun())) return;
      if (!differsFromAll(view, baseline.views)) return world.coverage.count("concurrent pairs");
    }
    for (const baseline of alone)
      if (baseline.runs.length < MAX_SINGLE_ACTION_RUNS && !(await baseline.addRun())) return;
    // Two sequential runs are needed to tell which fields vary by themselves, such as timestamps and random ids.
    if (serial[0]!.runs.length === 1) continue;
    const outcomes: ViewsByExecutionOrder = {
      concurrent: view,
      before: pair[0]!.viewBefore,
      serial: serial.map(({ views }) => views),
      alone: alone.map(({ views }) => views),
    };
    if (removeOrMoveSameItems(outcomes)) return world.coverage.count("concurrent pairs");
    lost = pair.filter((act, side) => isUpdateLost(outcomes, pair, side) && !wasRejectedByServer(act, alone[side]!));
    damage = findDamage(outcomes);
    if (damage) lost = pair;
    isAvoidable =
      damage !== undefined || keepsNeither(outcomes, pair) || areIndependent(outcomes) || dropsAddition(outcomes, pair);
    if (lost.length === 0) return world.coverage.count("concurrent pairs");
  } while (!serial.every(({ isComplete }) => isComplete));
  world.coverage.count("concurrent pairs");
  // Report no lost update if the server rejected either action. If the two actions have the same effect, the missing
  // one may be the rejected one.
  if (!pair.some((act, side) => wasRejectedByServer(act, alone[side]!)))
    reportLostUpdate(execution, { lost, damage, isAvoidable }, serial);
}

/** Harm that the two actions did together, and that no conflict between them forces. */
interface Damage {
  about: string;
  /** What should have happened, and what happened instead. Each is part of a sentence. */
  expected: string;
  observed: string;
}

function findDamage({ concurrent, before, serial, alone }: ViewsByExecutionOrder): Damage | undefined {
  const field = findLostField(concurrent, before, [serial, alone].flat(2));
  if (field !== undefined)
    return { about: LOST_FIELD, expected: `the row keeps ${field} or disappears`, observed: `without ${field}` };
  const item = findDuplicatedItem(concurrent, serial.flat(), [before, ...alone.flat()]);
  if (item === undefined) return undefined;
  return { about: DUPLICATED_ITEM, expected: `${show(item)} has no copy`, observed: `with a copy of ${show(item)}` };
}

/**
 * Whether one result keeps both actions, whatever their order, so that no conflict forces a choice between them. If
 * both have the same effect, their users may have meant the same change, unless it adds to a number.
 */
function areIndependent({ before, serial, alone }: ViewsByExecutionOrder): boolean {
  const [both] = serial[0]!;
  const isDistinct = [[before], ...alone].every((samples) => differsFromAll(both, samples));
  if (!isDistinct || differsFromAll(both, serial[1]!)) return false;
  const isNumber = (text: string | undefined): boolean => /^-?\d/.test(text ?? "");
  return (
    differsFromAll(alone[0]![0], alone[1]!) ||
    listDifferences(alone[0]!, both).every((change) => isNumber(change.before) && isNumber(change.after))
  );
}

/**
 * Whether the result lacks a new value that both sequential orders keep. Two additions to one list do not conflict,
 * even though their order shows.
 */
function dropsAddition(outcomes: ViewsByExecutionOrder, pair: readonly ActionRecord[]): boolean {
  const added = pair.map(({ choices }) => choices.fresh);
  const showsAll = (view: unknown) => added.flat().every((value) => viewContainsText(view, value));
  return (
    added.every(({ length }) => length > 0) &&
    outcomes.serial.every(([view]) => showsAll(view)) &&
    !added.flat().every((value) => keepsText(outcomes, value))
  );
}

function keepsNeither(outcomes: ViewsByExecutionOrder, pair: readonly ActionRecord[]): boolean {
  if (pair.some((_, side) => hasWonConflict(outcomes, side))) return false;
  const fresh = pair.flatMap(({ choices }) => choices.fresh);
  const showsAny = (view: unknown) => fresh.some((value) => viewContainsText(view, value));
  return !fresh.some((value) => keepsText(outcomes, value)) && outcomes.serial.every(([view]) => showsAny(view));
}

/**
 * True if the result is this action's own effect, which the other action replaces in a sequential order. The two then
 * write the same data, as an undo and a concurrent edit do, and either may win. One order is enough, because an undo
 * that comes after the edit may skip to an earlier step.
 */
function hasWonConflict({ concurrent, before, serial, alone }: ViewsByExecutionOrder, side: number): boolean {
  const [own, other] = [alone[side]!, alone[1 - side]!];
  const isReplaced = serial.some(([view]) => !differsFromAll(view, other));
  return isReplaced && differsFromAll(before, own) && !differsFromAll(concurrent, own);
}

/**
 * True if both actions only removed or moved the same items. Sequentially, an action that picks an item by its position
 * would affect a second one, but the users meant the same.
 */
function removeOrMoveSameItems({ concurrent, before, alone }: ViewsByExecutionOrder): boolean {
  const [had, has] = [listGeneratedStrings(before), listGeneratedStrings(concurrent)];
  const removesValue = had.some((value) => !has.includes(value)) && has.every((value) => had.includes(value));
  const isRemovalOrMove = removesValue || addsNothing(before, concurrent);
  return isRemovalOrMove && alone.every((views) => !differsFromAll(concurrent, views));
}

/** Whether `after` has no value that `before` lacks. Text counts by character, as an editor may remove just one. */
function addsNothing(before: unknown, after: unknown): boolean {
  const split = (leaf: unknown): unknown[] => (typeof leaf === "string" ? [...leaf] : [leaf]);
  const group = (view: unknown) => Map.groupBy(listKeysAndPrimitives(view).flatMap(split), (part) => part);
  const had = group(before);
  return [...group(after)].every(([part, { length }]) => length <= (had.get(part)?.length ?? 0));
}

function isUpdateLost(outcomes: ViewsByExecutionOrder, pair: readonly ActionRecord[], side: number): boolean {
  if (keepsNeither(outcomes, pair) || !differsFromAll(outcomes.concurrent, outcomes.alone[1 - side]!)) return true;
  // An update does not count as lost if its unique values appear anywhere in the final view, such as in a conflict
  // copy. Numeric fields are checked regardless.
  const own = pair[side]!.choices.fresh;
  return isUpdateLostInField(outcomes, side, own.length === 0 || own.some((value) => !keepsText(outcomes, value)));
}

/**
 * Whether any string in the view contains `text`. Substrings count, because an editor can insert a value next to other
 * characters.
 */
const viewContainsText = (view: unknown, text: string): boolean =>
  listStrings(view).some((leaf) => leaf.includes(text));

const listStrings = (view: unknown): string[] =>
  listKeysAndPrimitives(view).flatMap((leaf) => (typeof leaf === "string" ? leaf.toLowerCase() : []));

/**
 * Whether the concurrent result keeps an inserted text, even if another insert's characters lie between its own. The
 * string must then have exactly the characters of a sequential result, so that other text cannot supply a lost one.
 */
function keepsText({ concurrent, serial }: ViewsByExecutionOrder, text: string): boolean {
  if (viewContainsText(concurrent, text)) return true;
  const sortCharacters = (leaf: string): string => [...leaf].sort().join("");
  const complete = listStrings(serial).flatMap((leaf) => (leaf.includes(text) ? sortCharacters(leaf) : []));
  return listStrings(concurrent).some((leaf) => isSubsequence(text, leaf) && complete.includes(sortCharacters(leaf)));
}

function isSubsequence(part: string, whole: string): boolean {
  let matched = 0;
  for (const character of whole) if (character === part[matched]) matched += 1;
  return matched === part.length;
}

function isUpdateLostInField(outcomes: ViewsByExecutionOrder, side: number, judgesAnyPart: boolean): boolean {
  const { concurrent, before, serial, alone } = outcomes;
  if (!serial.every((samples) => differsFromAll(concurrent, samples))) return false;
  const matchesOtherActionAlone = !differsFromAll(concurrent, alone[1 - side]!) && differsFromAll(before, alone[side]!);
  const isErased =
    (concurrent == null || same(concurrent, before)) && alone.every((each) => differsFromAll(concurrent, each));
  if ((matchesOtherActionAlone || isErased) && (judgesAnyPart || typeof concurrent === "number")) return true;
  const keys = [...splitByKeyOrIndex(serial[0]![0]).keys()];
  // Two arrays of rows are compared index by index, so skip the comparison if their lengths differ.
  const isMatched = (key: string) => !Array.isArray(concurrent) || splitByKeyOrIndex(concurrent).has(key);
  return keys.filter(isMatched).some((key) => isUpdateLostInField(selectField(outcomes, key), side, judgesAnyPart));
}

function selectField({ concurrent, before, serial, alone }: ViewsByExecutionOrder, key: string): ViewsByExecutionOrder {
  const select = (value: unknown) => splitByKeyOrIndex(value).get(key);
  return {
    concurrent: select(concurrent),
    before: select(before),
    serial: serial.map((samples) => samples.map(select)),
    alone: alone.map((samples) => samples.map(select)),
  };
}

/**
 * Guesses whether the server reported a conflict: the action returned a different result than it does when it runs
 * alone. Numbers other than HTTP 4xx codes are ignored, because they are usually versions. A wrong guess hides a lost
 * update.
 */
function wasRejectedByServer({ isAnswered, result }: ActionRecord, alone: SequentialBaseline): boolean {
  const describe = (value: unknown) => identifyItem(value)?.replaceAll(/\b(?!4\d\d\b)\d+/g, "#");
  const usual = alone.runs.map(({ turns }) => describe(turns.at(-1)!.act?.result));
  return isAnswered && differsFromAll(describe(result), usual);
}

interface LostUpdate {
  lost: readonly ActionRecord[];
  damage: Damage | undefined;
  /** False if the two actions conflict, so that even a correct application may have to drop one. */
  isAvoidable: boolean;
}

function reportLostUpdate(
  { world, devices, history }: ScheduleExecution,
  { lost, damage, isAvoidable }: LostUpdate,
  serial: readonly SequentialBaseline[],
): void {
  const { view, index } = devices.replicas[0]!;
  const { losesNoUpdate = isAvoidable } = devices.application.definition;
  const { records } = history;
  const [one, other] = serial.map(({ views }) => showBeside(views[0], view));
  const sequentialViews = one === other ? one : `${one} or ${other}`;
  const forbidden = lost.find(({ step }) =>
    Array.isArray(losesNoUpdate) ? losesNoUpdate.includes(step.name) : losesNoUpdate,
  );
  if (forbidden) {
    const kept = damage?.expected ?? `${forbidden.device.id}'s ${forbidden.choices.describe()} takes effect`;
    const expected = `${kept}, as it does sequentially: ${sequentialViews}`;
    world.fail("CONCURRENT-LOSS", index, expected, showBeside(view, serial[0]!.views[0]));
    Object.assign(world.failure!, { expectedViews: serial[0]!.views, about: damage?.about });
    return;
  }
  const start = records.length > 2 ? `after ${describeActions(records.slice(0, -2), ", ")}, ` : "";
  const example = `${start}${describeActions(records.slice(-2), " and ")} end as ${show(view)} when concurrent, ${damage ? `${damage.observed}, ` : ""}but sequentially as ${sequentialViews}`;
  for (const { step } of lost)
    world.coverage.noteLimit({ kind: "lost update", action: step.name, actions: records.length, example });
}

export const describeActions = (records: readonly ActionRecord[], separator: string): string =>
  records.map(({ device, choices }) => `${choices.describe()} at ${device.id}`).join(separator);
