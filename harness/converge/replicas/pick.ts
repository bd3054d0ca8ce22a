import type { Picker } from "../../contracts/replicas.ts";
import { Random } from "../../core/random-stream.ts";
import { show } from "../values.ts";
import type { ActionStep, RecordedChoice } from "./steps.ts";

/**
 * Thrown to skip an action that asks `pick` for a random item of an empty list, such as deleting a row when there are
 * none.
 */
export const NOTHING_TO_PICK_ERROR = new Error("pick() was given an empty list, so the action is skipped");

/**
 * Most bugs need two actions on the same item. To make that likely, some actions (those with an odd seed) choose only
 * among a list's first few items.
 */
const CONTENDED_ITEM_COUNT = 3;

/**
 * Implements `pick`, the function from which a user's action gets random arguments, and records the results for replay.
 */
export class ArgumentPicker {
  readonly made: RecordedChoice[] = [];
  /** The random arguments that the action has received from `pick`, in order. */
  readonly values: unknown[] = [];
  readonly pick: Picker;
  /**
   * For each random choice that the action made, the names of all items that it could choose from. A rerun uses them to
   * detect deleted items.
   */
  private readonly lists: (readonly (string | undefined)[])[] = [];
  private readonly source: string;
  private readonly original: ArgumentPicker | undefined;
  private readonly step: ActionStep;
  private readonly random: Random;
  private readonly recordsItemNames: boolean;

  /**
   * @param recordsItemNames whether to record picked items by name. That is slow, so it is done only for steps that may
   * be replayed
   * @param original in a baseline run, the choices to repeat
   */
  constructor(
    step: ActionStep,
    action: (...args: never[]) => unknown,
    recordsItemNames: boolean,
    original?: ArgumentPicker,
  ) {
    this.source = recordsItemNames ? String(action) : "";
    this.original = original;
    this.step = step;
    this.recordsItemNames = recordsItemNames;
    this.random = new Random().seed(step.seed, 0);
    const pick = <Item>(items: Iterable<Item>) => this.keep(this.pickItem(items));
    pick.fresh = () => this.keep(this.pickFresh());
    pick.int = (least: number, most: number) => this.keep(this.pickNumber(least, most));
    this.pick = pick;
  }

  /** Formats the action as a call with its picked values: `move("v1", "done")`. */
  describe(): string {
    const discarded = detectUnusedPickResults(this.source);
    const isGuard = (at: number) =>
      (discarded.length === this.made.length && discarded[at]) ||
      (this.lists[at]?.length === 1 && (this.values[at] ?? true) === true);
    const words = this.made.map(({ fresh, name, index }) => (fresh ? show(fresh) : (name ?? `item ${index}`)));
    return `${this.step.name}(${words.filter((_, at) => !isGuard(at)).join(", ")})`;
  }

  get fresh(): string[] {
    return this.made.flatMap(({ fresh }) => fresh ?? []);
  }

  private keep<Value>(value: Value): Value {
    this.values.push(value);
    return value;
  }

  /**
   * Called when a rerun cannot find the item that the action originally picked. Returns true if the item was probably
   * deleted. If the list is no shorter and shares no item with the original list, the rerun merely has different random
   * ids.
   */
  private isGone(names: readonly (string | undefined)[]): boolean {
    const before = this.original?.lists[this.made.length];
    return before !== undefined && (names.length < before.length || before.some((name) => names.includes(name)));
  }

  private get recorded(): RecordedChoice | undefined {
    return this.step.picks[this.made.length];
  }

  private pickItem<Item>(given: Iterable<Item>): Item {
    if (!(Symbol.iterator in Object(given)))
      throw new TypeError(
        `pick needs a list, but got ${given instanceof Promise ? "a promise. Await it first" : (identifyItem(given) ?? "an object")}`,
      );
    const items: readonly Item[] = Array.isArray(given) ? given : [...given];
    const name = this.recorded?.name;
    let index = this.drawIndex(items.length, this.step.seed % 2 === 1 ? CONTENDED_ITEM_COUNT : items.length);
    if (name !== undefined && identifyItem(items[index]) !== name) {
      const names = items.map(identifyItem);
      if (names.includes(name)) index = names.indexOf(name);
      else if (this.isGone(names)) throw NOTHING_TO_PICK_ERROR;
    }
    if (this.recordsItemNames && !this.original) this.lists[this.made.length] = items.map(identifyItem);
    this.made.push({ index, name: this.recordsItemNames ? identifyItem(items[index]) : undefined });
    return items[index]!;
  }

  private pickNumber(least: number, most: number): number {
    if (!Number.isInteger(least) || !Number.isInteger(most))
      throw new TypeError(`pick.int needs two whole numbers, but got ${show(least)} and ${show(most)}`);
    const count = Math.min(most - least + 1, Number.MAX_SAFE_INTEGER);
    const index = this.drawIndex(count, count);
    this.made.push({ index, name: String(least + index) });
    return least + index;
  }

  private pickFresh(): string {
    // A unique value is "v" plus the step id. Further values of one step, and new values in a replay, get a suffix to
    // avoid collisions with the recorded values.
    const isFirst = this.made.every((choice) => choice.fresh === undefined);
    const fresh =
      this.recorded?.fresh ??
      (isFirst && this.step.picks.length === 0 ? `v${this.step.id}` : `v${this.step.id}-${this.made.length}`);
    this.made.push({ fresh });
    return fresh;
  }

  private drawIndex(count: number, among: number): number {
    if (count <= 0) throw NOTHING_TO_PICK_ERROR;
    const drawn = Math.floor(this.random.fraction() * Math.min(count, among));
    return Math.min(this.recorded?.index ?? drawn, count - 1);
  }
}

/**
 * Guesses, for each `pick()` call in an action's source, whether its result is discarded. Such a call only skips the
 * action if a list is empty, so the report does not show it as an argument. A wrong guess affects only that display.
 * `pick([])` always throws, so it is not counted.
 */
const detectUnusedPickResults = (source: string): boolean[] =>
  Array.from(
    source.matchAll(/(?<=(\$\{|\S)\s*)\bpick(\.\w+)?\((?!\[\]\))/g),
    ([, before = "", method]) => !method && /^[;{}]$/.test(before),
  );

const MAX_ITEM_NAME_LENGTH = 80;

/**
 * Identifies an item for replay: by its id if it has one, otherwise by its value. Returns undefined for class instances
 * and deep objects.
 */
export function identifyItem(item: unknown): string | undefined {
  if (typeof item === "function") return item.name || undefined;
  if (typeof item === "object" && item !== null && "id" in item && Object(item.id) !== item.id)
    return `{id: ${show(item.id)}}`;
  return isShallowData(item, 3) ? show(item).slice(0, MAX_ITEM_NAME_LENGTH) : undefined;
}

const isShallowData = (value: unknown, depth: number): boolean =>
  Object(value) !== value ||
  (depth > 0 &&
    (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype) &&
    Object.values(value as object).every((item) => isShallowData(item, depth - 1)));
