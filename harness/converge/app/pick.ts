import type { Picker } from "../../contracts/replicas.ts";
import { Random } from "../../core/random-stream.ts";
import { show } from "../values.ts";
import type { ActionStep, Choice } from "./steps.ts";

/** Ends an action that has nothing to pick from. */
export const NOTHING_TO_PICK = new Error("There is nothing to pick from, so the action is skipped");

/** Most bugs need two actions on the same item. So an odd seed keeps to this many items at the start of a list. */
const FEW = 3;

/** The choices of one action. */
export class Choices {
  readonly made: Choice[] = [];
  /** What each call of `pick` returned. */
  readonly values: unknown[] = [];
  readonly pick: Picker;
  /** By choice: the names of all items of its list. */
  private readonly lists: (readonly (string | undefined)[])[] = [];
  private readonly source: string;
  private readonly original: Choices | undefined;
  private readonly step: ActionStep;
  private readonly random: Random;
  private readonly takesNames: boolean;

  /**
   * @param takesNames the step is recorded, or a calm run may repeat it. Naming the items would slow down the search
   * @param original in a calm run, the choices that it repeats
   */
  constructor(step: ActionStep, action: (...args: never[]) => unknown, takesNames: boolean, original?: Choices) {
    this.source = takesNames ? String(action) : "";
    this.original = original;
    this.step = step;
    this.takesNames = takesNames;
    this.random = new Random().seed(step.seed, 0);
    const pick = <Item>(items: Iterable<Item>) => this.keep(this.pickItem(items));
    pick.fresh = () => this.keep(this.pickFresh());
    pick.int = (least: number, most: number) => this.keep(this.pickNumber(least, most));
    this.pick = pick;
  }

  /** The action as the user wrote it: `move("v1", "done")`. */
  describe(): string {
    const discarded = listDiscardedPicks(this.source);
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

  /** Whether an item that a calm run does not find is gone. If no item of its list is found, they have other random ids in this run. */
  private isGone(names: readonly (string | undefined)[]): boolean {
    const before = this.original?.lists[this.made.length];
    return before !== undefined && (names.length < before.length || before.some((name) => names.includes(name)));
  }

  private get recorded(): Choice | undefined {
    return this.step.picks[this.made.length];
  }

  private pickItem<Item>(given: Iterable<Item>): Item {
    if (!(Symbol.iterator in Object(given)))
      throw new TypeError(
        `pick needs a list, and got ${given instanceof Promise ? "a promise. Await it first" : (nameItem(given) ?? "an object")}`,
      );
    const items: readonly Item[] = Array.isArray(given) ? given : [...given];
    const name = this.recorded?.name;
    let index = this.drawIndex(items.length, this.step.seed % 2 === 1 ? FEW : items.length);
    if (name !== undefined && nameItem(items[index]) !== name) {
      const names = items.map(nameItem);
      if (names.includes(name)) index = names.indexOf(name);
      else if (this.isGone(names)) throw NOTHING_TO_PICK;
    }
    if (this.takesNames && !this.original) this.lists[this.made.length] = items.map(nameItem);
    this.made.push({ index, name: this.takesNames ? nameItem(items[index]) : undefined });
    return items[index]!;
  }

  private pickNumber(least: number, most: number): number {
    if (!Number.isInteger(least) || !Number.isInteger(most))
      throw new TypeError(`pick.int needs two whole numbers, and got ${show(least)} and ${show(most)}`);
    const count = Math.min(most - least + 1, Number.MAX_SAFE_INTEGER);
    const index = this.drawIndex(count, count);
    this.made.push({ index, name: String(least + index) });
    return least + index;
  }

  private pickFresh(): string {
    // A recorded schedule has renumbered its values, so there the plain name may be taken.
    const isFirst = this.made.every((choice) => choice.fresh === undefined);
    const fresh =
      this.recorded?.fresh ??
      (isFirst && this.step.picks.length === 0 ? `v${this.step.id}` : `v${this.step.id}-${this.made.length}`);
    this.made.push({ fresh });
    return fresh;
  }

  private drawIndex(count: number, among: number): number {
    if (count <= 0) throw NOTHING_TO_PICK;
    const drawn = Math.floor(this.random.fraction() * Math.min(count, among));
    return Math.min(this.recorded?.index ?? drawn, count - 1);
  }
}

/**
 * For each call of `pick` in the source of an action: whether it is a statement of its own, and so only guards the action. A wrong guess changes
 * only the words of a step. `pick([])` never returns, so it is not counted.
 */
const listDiscardedPicks = (source: string): boolean[] =>
  Array.from(
    source.matchAll(/(?<=(\$\{|\S)\s*)\bpick(\.\w+)?\((?!\[\]\))/g),
    ([, before = "", method]) => !method && /^[;{}]$/.test(before),
  );

const LONGEST_NAME = 80;

/** A simple value is its own name, and a row is known by its id. Undefined for an object of a library, which may hold a whole database. */
export function nameItem(item: unknown): string | undefined {
  if (typeof item === "function") return item.name || undefined;
  if (typeof item === "object" && item !== null && "id" in item && Object(item.id) !== item.id)
    return `{id: ${show(item.id)}}`;
  return isSmall(item, 3) ? show(item).slice(0, LONGEST_NAME) : undefined;
}

const isSmall = (value: unknown, depth: number): boolean =>
  Object(value) !== value ||
  (depth > 0 &&
    (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype) &&
    Object.values(value as object).every((item) => isSmall(item, depth - 1)));
