// Minimizes a failing schedule. Each pass proposes simpler variants, such as fewer steps, smaller arguments or fewer
// regions, and keeps those that still fail in the same way. The passes repeat until none makes progress, or the budget
// is used up.

import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { DEFAULT_ELEMENTS, type Field } from "../../contracts/crdt-fields.ts";
import { listSequentialVariants, simplifyAppStep } from "../replicas/steps.ts";
import { CLOCK_STEPS_MS, WRONG_DATE_STEPS_MS } from "../schedule/schedule.ts";
import { runTask, type Task, wait } from "../task.ts";
import { nthUniqueValue, storeValue } from "../values.ts";
import type { RecordedStep, Recording } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";

/**
 * The shrinker's budget, in steps executed across all attempts: 15 s at 30 µs per step. Counting steps instead of time
 * keeps the result deterministic. Most counterexamples are minimal after 5,000 steps.
 */
const MAX_STEPS = 500_000;
/** The fixed cost of one shrinking attempt, in steps, for creating the replicas and running the final exchange. */
const ATTEMPT_OVERHEAD_STEPS = 100;

/** Shrinking passes that try every pair of steps are quadratic, so they run only on schedules up to this length. */
const MAX_STEPS_FOR_PAIRS = 16;

interface ShrinkOptions {
  fields: readonly Field[];
  /** True if region 0 is a server, which the shrinker must not renumber. */
  hasServer?: boolean;
  /** The action names of a `defineReplicas` application. Undefined for a CRDT adapter. */
  actions?: readonly string[] | undefined;
  /** Lowers the number of final exchange orders that the shrinker tries, for slow applications. */
  finishOrders?: number | undefined;
  /** Whether a recording still fails in the same way. Must always give the same answer. */
  stillFails(recording: Recording): Awaitable<boolean>;
  isOver?: IsOver | undefined;
}

/** Called before each shrinking attempt, with the number of attempts so far. Returning true stops the shrinker. */
export type IsOver = (runs: number) => boolean;

interface ShrinkResult {
  recording: Recording;
  /** True if shrinking stopped early, because its time or step budget was used up. */
  wasCutShort: boolean;
}

/**
 * Shrinks a failing schedule until no step or pair of steps can be removed or simplified without losing the failure.
 * The result is deterministic, unless shrinking stops early. Steps refer to messages by number, so removing one step
 * does not change the meaning of the others. The algorithm is delta debugging (Zeller and Hildebrandt, 2002).
 */
export const shrink = (recording: Recording, options: ShrinkOptions): Awaitable<ShrinkResult> =>
  runTask(runPasses(recording, options));

function* runPasses(recording: Recording, options: ShrinkOptions): Task<ShrinkResult> {
  const attempts = new Attempts(options);
  const passes = [removeChunks, simplifyAllAtOnce, simplifySteps, simplifyNames, simplifyRegions, simplifyEnd];
  const lastPasses = [removeOverlaps, useEarlierMessages, removePairs, renumberFresh];
  let current = recording;
  for (let before: Recording | undefined; before !== current && attempts.left > 0;) {
    before = current;
    for (const pass of passes) current = yield* pass(current, attempts);
    for (const pass of lastPasses) if (current === before) current = yield* pass(current, attempts);
  }
  return { recording: current, wasCutShort: attempts.wasCutShort };
}

/** Tests whether shrinking candidates still fail, within the step and time budget, and caches the results. */
class Attempts {
  /** The remaining shrinking budget, in executed steps. */
  left = MAX_STEPS;
  private runs = 0;
  wasCutShort = false;
  readonly fields: readonly Field[];
  readonly hasServer: boolean;
  readonly actions: readonly string[];
  readonly options: ShrinkOptions;
  private readonly answers = new Map<string, boolean>();

  constructor(options: ShrinkOptions) {
    this.options = options;
    this.fields = options.fields;
    this.actions = options.actions ?? [];
    this.hasServer = options.hasServer ?? false;
  }

  /** Returns the first candidate that still fails, or `current` if none does. */
  *first(current: Recording, candidates: Iterable<Recording>): Task<Recording> {
    for (const candidate of candidates) if (yield* this.fails(candidate)) return candidate;
    return current;
  }

  *fails(recording: Recording): Task<boolean> {
    // The passes still propose thousands of candidates, and serializing a long one is slow.
    if (this.wasCutShort) return false;
    const { stillFails, isOver } = this.options;
    const text = JSON.stringify(recording);
    const known = this.answers.get(text);
    if (known !== undefined) return known;
    if (this.left > 0 && isOver?.(this.runs)) this.left = 0;
    if (this.left <= 0) {
      this.wasCutShort = true;
      return false;
    }
    this.runs++;
    this.left -= recording.steps.length + ATTEMPT_OVERHEAD_STEPS;
    const answer = yield* wait(stillFails(recording));
    this.answers.set(text, answer);
    return answer;
  }
}

/** Returns the recording with new steps, dropping any step that refers to a message that is no longer sent. */
function withSteps(recording: Recording, steps: readonly RecordedStep[]): Recording {
  const sent = new Set<number>();
  const kept = steps.filter((step) => {
    if ("message" in step && step.event !== "send" && !sent.has(step.message)) return false;
    if (step.event === "forward") sent.add(step.as);
    if (step.event !== "send") return true;
    const count = step.to === undefined ? recording.regions - 1 : 1;
    for (let at = 0; at < count; at++) sent.add(step.message + at);
    return true;
  });
  return { ...recording, steps: kept };
}

function* removeChunks(recording: Recording, attempts: Attempts): Task<Recording> {
  let current = recording;
  for (let size = Math.ceil(current.steps.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    // Remove steps from the end first, because later steps depend on earlier ones.
    for (let end = current.steps.length; end > 0;) {
      const start = Math.max(0, end - size);
      const candidate = withSteps(current, current.steps.toSpliced(start, end - start));
      if (yield* attempts.fails(candidate)) current = candidate;
      end = Math.min(start, current.steps.length);
    }
  }
  return current;
}

function* removePairs(recording: Recording, attempts: Attempts): Task<Recording> {
  const { steps } = recording;
  if (steps.length > MAX_STEPS_FOR_PAIRS) return recording;
  function* pairs() {
    for (let first = steps.length - 2; first >= 0; first--) {
      for (let second = steps.length - 1; second > first; second--) {
        yield withSteps(recording, steps.toSpliced(second, 1).toSpliced(first, 1));
      }
    }
  }
  return yield* attempts.first(recording, pairs());
}

/** Tries to replace two concurrent calls with sequential ones, because the failure may not depend on their race. */
function* removeOverlaps(recording: Recording, attempts: Attempts): Task<Recording> {
  const { steps } = recording;
  const regions = REGION_IDS.slice(0, recording.regions);
  function* candidates() {
    for (const [at, step] of steps.entries()) {
      if (!("id" in step)) continue;
      for (const calls of listSequentialVariants(step, regions))
        yield { ...recording, steps: steps.toSpliced(at, 1, ...calls) };
    }
  }
  return yield* attempts.first(recording, candidates());
}

/** Tries to deliver an earlier message in place of a later one, so that the later send can be removed. */
function* useEarlierMessages(recording: Recording, attempts: Attempts): Task<Recording> {
  const { steps } = recording;
  if (steps.length > MAX_STEPS_FOR_PAIRS) return recording;
  function* candidates() {
    for (let sending = steps.length - 1; sending >= 0; sending--) {
      const step = steps[sending]!;
      if (step.event !== "send" && step.event !== "forward") continue;
      const later = step.event === "send" ? step.message : step.as;
      for (const other of steps.slice(0, sending)) {
        if (other.event !== "send") continue;
        const replaced = steps.map(
          (each): RecordedStep =>
            (each.event === "deliver" || each.event === "again") && each.message === later
              ? { event: "again", message: other.message }
              : each,
        );
        yield withSteps(recording, replaced.toSpliced(sending, 1));
      }
    }
  }
  return yield* attempts.first(recording, candidates());
}

/**
 * Tries to renumber all values in the order of their writes, to set all amounts to 1, and to move all operations to one
 * region.
 */
function* simplifyAllAtOnce(recording: Recording, attempts: Attempts): Task<Recording> {
  // Maps each field and old value to its new value, because later steps refer to list items and tree nodes by value.
  const renamed = new Map<string, string>();
  let written = 0;
  const simple = recording.steps.map((step) => {
    if (step.event !== "operation") return step;
    const { kind, field, value, parent } = step;
    if (kind === "set" || kind === "insert") {
      const fresh = freshValue(attempts.fields, field, written++);
      renamed.set(JSON.stringify([field, value]), fresh as string);
    }
    const nameOf = (name: unknown) => renamed.get(JSON.stringify([field, name])) ?? name;
    const copy = { ...step };
    if (value !== undefined) copy.value = nameOf(value) as typeof value;
    if (parent !== undefined) copy.parent = nameOf(parent) as string;
    return copy;
  });
  const withValues = yield* tryReplacingSteps(recording, simple, attempts);
  const withAmounts = (amountOf: (amount: number) => number) => (recorded: Recording) =>
    recorded.steps.map((step) =>
      step.event === "operation" && step.amount !== undefined ? { ...step, amount: amountOf(step.amount) } : step,
    );
  const withSigns = yield* tryReplacingSteps(withValues, withAmounts(Math.sign)(withValues), attempts);
  const simplest = yield* tryReplacingSteps(withSigns, withAmounts(() => 1)(withSigns), attempts);
  return yield* gatherOperations(simplest, attempts);
}

/**
 * Tries to make a counterexample more readable, by renaming the unique strings that its actions wrote. The new names
 * are v1, v2 and so on.
 */
function* renumberFresh(recording: Recording, attempts: Attempts): Task<Recording> {
  const fresh = recording.steps.flatMap((step) =>
    step.event === "action" ? step.picks.flatMap((choice) => choice.fresh ?? []) : [],
  );
  const rename = (text: string | undefined) =>
    text?.replaceAll(/\bv\d+(-\d+)?\b/g, (old) => (fresh.includes(old) ? `v${fresh.indexOf(old) + 1}` : "v0"));
  const steps = recording.steps.map((step) =>
    step.event === "action"
      ? {
          ...step,
          picks: step.picks.map((choice) => ({ ...choice, name: rename(choice.name), fresh: rename(choice.fresh) })),
        }
      : step,
  );
  return yield* tryReplacingSteps(recording, steps, attempts);
}

/** Tries to move all operations to one region. This simplifies counterexamples that need many operations. */
function* gatherOperations(recording: Recording, attempts: Attempts): Task<Recording> {
  const { steps } = recording;
  const regions = new Set(steps.flatMap((step) => (step.event === "operation" ? [step.region] : [])));
  if (regions.size < 2) return recording;
  const gathered = [...regions].map((region) => ({
    ...recording,
    steps: steps.map((step) => (step.event === "operation" ? { ...step, region } : step)),
  }));
  return yield* attempts.first(recording, gathered);
}

function freshValue(fields: readonly Field[], name: string, number: number) {
  const field = fields.find((each) => each.name === name);
  return storeValue(field === undefined ? number : nthUniqueValue(field, number));
}

/**
 * Tries one shrinking candidate, in which `steps` replace the recording's steps. Returns the candidate if it differs
 * from `recording` and still fails, and otherwise `recording`.
 */
function* tryReplacingSteps(recording: Recording, steps: RecordedStep[], attempts: Attempts): Task<Recording> {
  if (JSON.stringify(steps) === JSON.stringify(recording.steps)) return recording;
  return yield* attempts.first(recording, [{ ...recording, steps }]);
}

function* simplifySteps(recording: Recording, attempts: Attempts): Task<Recording> {
  let current = recording;
  for (let at = 0; at < current.steps.length; at++) {
    for (let before: Recording | undefined; before !== current;) {
      before = current;
      const candidates = listSimplerSteps(current, current.steps[at]!, attempts.actions).map((step) => ({
        ...before!,
        steps: before!.steps.with(at, step),
      }));
      current = yield* attempts.first(current, candidates);
    }
  }
  return current;
}

/** Lists simpler variants of a step for the shrinker to try, simplest first. */
function listSimplerSteps(recording: Recording, step: RecordedStep, actions: readonly string[]): RecordedStep[] {
  if ("id" in step) return simplifyAppStep(step, actions);
  const forms = simplerArguments(recording, step);
  if (!("during" in step) || !step.during) return forms;
  const { during, ...alone } = step;
  return [alone, ...(during.turns > 0 ? [{ ...step, during: { ...during, turns: 0 } }] : []), ...forms];
}

function simplerArguments({ encodings }: Recording, step: RecordedStep): RecordedStep[] {
  switch (step.event) {
    case "operation": {
      const { parent, ...atTop } = step;
      const { amount = 0, index = 0 } = step;
      const amounts = [1, 2, 3].filter((size) => size < Math.abs(amount)).map((size) => Math.sign(amount) * size);
      return [
        ...(parent === undefined ? [] : [atTop]),
        ...amounts.map((each) => ({ ...step, amount: each })),
        ...Array.from({ length: index }, (_, each) => ({ ...step, index: each })),
      ];
    }
    case "clock":
      return [...new Set([...CLOCK_STEPS_MS, ...WRONG_DATE_STEPS_MS])]
        .filter((ms) => Math.sign(ms) === Math.sign(step.ms) && Math.abs(ms) < Math.abs(step.ms))
        .sort((a, b) => Math.abs(a) - Math.abs(b))
        .map((ms) => ({ ...step, ms }));
    case "send": {
      const { codec, ...plain } = step;
      const earlier = encodings.slice(0, encodings.indexOf(step.encoding)).map((encoding) => ({ ...step, encoding }));
      const fewer = (step.operations ?? 1) > 1 ? [{ ...step, operations: 1 }] : [];
      return [...(codec ? [plain] : []), ...earlier, ...fewer];
    }
    case "restart":
      return step.without === undefined ? [] : [{ event: "restart", region: step.region }];
    case "amnesia":
      return step.sameId === undefined ? [] : [{ event: "amnesia", region: step.region }];
    default:
      return [];
  }
}

/** Tries to drop unused keys and elements, and to rename the others to the first names of their fields. */
function* simplifyNames(recording: Recording, attempts: Attempts): Task<Recording> {
  const used = recording.cells.filter(([field, key, element]) =>
    recording.steps.some(
      (step) =>
        step.event === "operation" &&
        step.field === field &&
        (step.key ?? "") === key &&
        (step.element ?? "") === element,
    ),
  );
  let current =
    used.length === recording.cells.length
      ? recording
      : yield* attempts.first(recording, [{ ...recording, cells: used }]);
  for (const field of attempts.fields) {
    const keys = field.keys ?? [];
    const elements = field.type === "set" ? (field.elements ?? DEFAULT_ELEMENTS) : [];
    current = yield* renameAll(current, attempts, keys, field.name, 1);
    current = yield* renameAll(current, attempts, elements, field.name, 2);
  }
  return current;
}

/** The shrinker tries only the first N names that a field declares as replacements for a key or set element. */
const SIMPLE_NAMES = 16;

/**
 * Tries to rename each of a field's keys or set elements to an earlier, unused name in `domain`.
 * @param place 1 for keys, 2 for elements: the index in a [field, key, element] tuple
 */
function* renameAll(
  recording: Recording,
  attempts: Attempts,
  domain: readonly string[],
  field: string,
  place: 1 | 2,
): Task<Recording> {
  let current = recording;
  const namesOf = ({ cells }: Recording) =>
    new Set(cells.filter(([name]) => name === field).map((cell) => cell[place]));
  for (const name of namesOf(recording)) {
    const taken = namesOf(current);
    const free = domain.slice(0, Math.min(SIMPLE_NAMES, domain.indexOf(name))).filter((other) => !taken.has(other));
    const property = place === 1 ? "key" : "element";
    const renamed = (to: string): Recording => ({
      ...current,
      cells: current.cells.map((cell) =>
        cell[0] === field && cell[place] === name
          ? (cell.with(place, to) as unknown as [string, string, string])
          : cell,
      ),
      steps: current.steps.map((step) =>
        step.event === "operation" && step.field === field && (step[property] ?? "") === name
          ? { ...step, [property]: to }
          : step,
      ),
    });
    current = yield* attempts.first(current, free.map(renamed));
  }
  return current;
}

/**
 * Whether a step applies to all replicas (a wait or a full sync). Its `region` is only a placeholder, which renaming
 * ignores.
 */
const isForAll = ({ event }: RecordedStep): boolean => event === "wait" || event === "rest";

/**
 * How many final exchange orders the shrinker tries. Renaming or removing regions changes that order, which can hide
 * the failure.
 */
const FINAL_EXCHANGE_ORDERS = 16;

/** Tries to rename the regions in the order of their first use, and to drop unused regions. */
function* simplifyRegions(recording: Recording, attempts: Attempts): Task<Recording> {
  const named = recording.steps.flatMap((step) => [
    ...("region" in step && !isForAll(step) ? [step.region] : []),
    ...("to" in step && step.to !== undefined ? [step.to] : []),
  ]);
  const first = attempts.hasServer ? REGION_IDS.slice(0, 1) : [];
  const order = [...new Set([...first, ...named, ...REGION_IDS.slice(0, recording.regions)])];
  const inOrder = (id: string) => REGION_IDS[order.indexOf(id)]!;
  const turned: Recording = {
    ...recording,
    steps: recording.steps.map((step) => {
      const copy = { ...step };
      if ("region" in copy && !isForAll(copy)) copy.region = inOrder(copy.region);
      if ("to" in copy && copy.to !== undefined) copy.to = inOrder(copy.to);
      return copy;
    }),
  };
  let current = recording;
  if (order.some((id, at) => id !== REGION_IDS[at]))
    current = yield* attempts.first(current, withFinishes(turned, attempts));
  const isBroadcast = current.steps.some((step) => step.event === "send" && step.to === undefined);
  const highest = Math.max(1, ...current.steps.flatMap(regionsOf));
  for (let regions = current.regions - 1; regions > highest && !isBroadcast; regions--) {
    const fewer = yield* attempts.first(current, withFinishes({ ...current, regions }, attempts));
    if (fewer === current) break;
    current = fewer;
  }
  return current;
}

const regionsOf = (step: RecordedStep): number[] => [
  ...("region" in step ? [REGION_IDS.indexOf(step.region)] : []),
  ...("to" in step && step.to !== undefined ? [REGION_IDS.indexOf(step.to)] : []),
];

function* withFinishes(recording: Recording, { options }: Attempts): Iterable<Recording> {
  yield recording;
  for (let finish = 0; finish < (options.finishOrders ?? FINAL_EXCHANGE_ORDERS); finish++)
    yield { ...recording, finish };
}

function* simplifyEnd(recording: Recording, attempts: Attempts): Task<Recording> {
  const finishes = Array.from({ length: Math.min(recording.finish, 32) }, (_, finish) => ({ ...recording, finish }));
  const current = yield* attempts.first(recording, finishes);
  return current.random === 0 ? current : yield* attempts.first(current, [{ ...current, random: 0 }]);
}
