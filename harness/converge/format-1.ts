import { z } from "zod";
import { DEFAULT_ELEMENTS, DEFAULT_VALUES, type Field } from "../contracts/crdt-fields.ts";
import { Random } from "../core/random-stream.ts";
import { asItems, readView } from "./oracles/views.ts";
import { KIND } from "./schedule/schedule.ts";
import { type Task, wait } from "./task.ts";
import { storeValue } from "./values.ts";
import { EVENTS } from "./world/events.ts";
import { type RecordedStep, type Recording, recordStep } from "./world/recorded-steps.ts";
import { REGION_IDS } from "./world/region.ts";
import type { PreparedAdapter } from "./world/replica.ts";
import { Runner } from "./world/runner.ts";
import type { World } from "./world/world.ts";

/**
 * Migrates counterexample files of format 1. They store each step as integers whose meaning depends on the simulation's
 * state, so the migration runs the steps and records them by name. The tables here must never change, or old files
 * would decode differently.
 */

/**
 * A format 1 schedule is an integer array in groups of this size: a header, [pool, finish, deep, random], and then each
 * event's kind and three arguments.
 */
const WIDTH = 4;
// biome-ignore format: a table
const KINDS = ["operation", "clock", "send", "deliver", "again", "lose", "cut", "heal", "restart", "amnesia", "collect", "forward"] as const;
const POOLS = 32;
const CLOCK_STEPS_MS = [
  1, -1, 0, 1, 2, 5, 10, -2, -10, 1, 1_000, -1_000, 1, 30_000, -30_000, 2, 59_999, 60_000, 60_001, -60_001, 1, 120_000,
  -120_000, 3_600_000, -3_600_000, 86_400_000, -86_400_000, 3,
];
/**
 * The order of each built-in CRDT's encodings when format 1 was written. Old files select an encoding by its index in
 * this order.
 */
const ENCODINGS = new Map([
  ["yjs", "update-v1 update-v2 diff-v1 diff-v2 diff-of-update own-updates own-merged own-merged-v2"],
  ["automerge", "save changes changes-since save-since sync sync-since own-changes"],
  ["loro", "snapshot update json update-since json-since shallow-since own-updates"],
]);

export const integersSchema = z.object({
  regions: z.int().min(2).max(9),
  /**
   * How operation arguments were generated. With `unit`, every increment is +1 or -1, and every written value is
   * unique.
   */
  arguments: z.enum(["any", "unit"]),
  deep: z.boolean(),
  all: z.boolean(),
  schedule: z
    .array(z.int32().nonnegative())
    .min(WIDTH)
    .refine(({ length }) => length % WIDTH === 0, `needs ${WIDTH} numbers for the header and for each event`)
    .refine(
      (numbers) => numbers.every((kind, at) => at === 0 || at % WIDTH !== 0 || kind < KINDS.length),
      `has an event of a kind above ${KINDS.length - 1}`,
    ),
});

export type Integers = z.infer<typeof integersSchema> & { crdt: { argument: string } };

export const eventsIn = ({ schedule }: Integers): number => schedule.length / WIDTH - 1;

const NOTHING: RecordedStep = { event: "deliver", message: -1 };

/** Runs a format 1 counterexample up to its failing step, and returns its steps in the current format. */
export function* recordIntegers(adapter: PreparedAdapter, file: Integers, heartbeat?: Int32Array): Task<Recording> {
  const { regions, deep, all, schedule } = file;
  const [pool = 0, finish = 0, , random = 0] = schedule;
  const encodings = ENCODINGS.get(file.crdt.argument)?.split(" ") ?? adapter.encodings.map(({ name }) => name);
  const cells = cellsOfPool(adapter.fields, pool % POOLS);
  const events = eventsIn(file);
  const options = { regions, encodings, heartbeat, maxEvents: Math.max(1, events), allOracles: all };
  const runner = new Runner(adapter, { ...options, arguments: file.arguments });
  const operations = new Operations(runner.world, file.arguments === "unit");
  // Fill the recording with placeholders, which are replaced by decoded steps just before they run. The placeholders
  // are operations, so that the runner allocates enough capacity.
  const steps = Array<RecordedStep>(events).fill({ event: "operation", region: "", kind: "", field: "" });
  const recording = { regions, deep, all, cells, encodings, finish, random, steps };
  let decided = 0;
  yield* wait(
    runner.replay(recording, {
      skipsFinish: true,
      before(event) {
        const [kind = 0, a = 0, b = 0, c = 0] = schedule.slice(WIDTH * (event + 1));
        steps[event] = stepOf(runner.world, operations, KINDS[kind]!, [a, b, c]) ?? NOTHING;
        decided++;
      },
      after(event, didSomething) {
        const step = steps[event]!;
        if (!didSomething) steps[event] = NOTHING;
        else if (step.event === "operation" && runner.world.action.refusal !== undefined) step.refused = true;
      },
    }),
  );
  return { ...recording, steps: steps.slice(0, decided).filter((step) => step !== NOTHING) };
}

type Arguments = readonly [a: number, b: number, c: number];

function stepOf(
  world: World,
  operations: Operations,
  event: (typeof KINDS)[number],
  [a, b, c]: Arguments,
): RecordedStep | undefined {
  const region = REGION_IDS[a % world.regions.length]!;
  if (event === "operation") return operations.next([a, b, c]);
  if (event === "clock") return { event, region, ms: CLOCK_STEPS_MS[b % CLOCK_STEPS_MS.length]! };
  if (event === "amnesia")
    return { event, region, sameId: (b % 2 === 1 && world.adapter.survives?.includes("identity")) || undefined };
  // Only operations, clock jumps and total data loss need their own format 1 decoding. The current code decodes the
  // other event kinds in the same way as format 1.
  if (!EVENTS[KIND[event]]!.choose(world, a, b, c)) return undefined;
  if (event === "send" || event === "forward") world.action.message = world.mail.count;
  return recordStep(world, event);
}

function cellsOfPool(fields: readonly Field[], pool: number): Recording["cells"] {
  const random = new Random().seed(0x9e37, pool);
  const choose = (domain: readonly string[], mayBeTwo: boolean): readonly string[] => {
    if (pool === 0) return domain.slice(0, 1);
    const rest = domain.slice(0, pool % 4 === 1 ? 2 : undefined);
    const length = Math.min(rest.length, mayBeTwo ? 1 + random.below(2) : 1);
    return Array.from({ length }, () => rest.splice(random.below(rest.length), 1)[0]!);
  };
  return fields.flatMap((field) => {
    const keys = field.keys ? choose(field.keys, ["register", "map", "unique"].includes(field.type)) : [""];
    return keys.flatMap((key) => {
      const elements = field.type === "set" ? choose(field.elements ?? DEFAULT_ELEMENTS, true) : [""];
      return elements.map((element): [string, string, string] => [field.name, key, element]);
    });
  });
}

function kindsOf(field: Field): readonly string[] {
  switch (field.type) {
    case "register":
    case "map":
      return field.deletable === false ? ["set"] : ["set", "set", "set", "delete"];
    case "set":
      return field.removable === false ? ["add"] : ["add", "remove"];
    case "counter":
      return ["increment", "increment", ...(field.resets ? ["reset"] : [])];
    case "bounded-counter":
      return ["increment", "decrement", "decrement", ...(field.transfers === false ? [] : ["transfer"])];
    case "list":
      return ["insert", "insert", "erase"];
    case "unique":
      return ["claim"];
    default:
      return [];
  }
}

/** Decodes format 1 operations: integer `a` selects the region, `b` the operation, and `c` its arguments. */
class Operations {
  private readonly world: World;
  private readonly isUnit: boolean;
  private freshValues = 0;
  private increments = 0;

  constructor(world: World, isUnit: boolean) {
    this.world = world;
    this.isUnit = isUnit;
  }

  next([a, b, c]: Arguments): RecordedStep | undefined {
    const { regions, pool, adapter } = this.world;
    const author = regions[a % regions.length]!;
    const step = { event: "operation", region: REGION_IDS[author.index]! } as const;
    const onCells = pool.cells.flatMap((cell) => kindsOf(cell.group.field).map((kind) => ({ kind, cell })));
    const choices = [...onCells, ...(adapter.operations ?? [])];
    const chosen = choices[b % choices.length]!;
    if (!("cell" in chosen)) {
      const values = chosen.arguments ?? [undefined];
      return { ...step, kind: "own", field: chosen.name, value: storeValue(values[c % values.length]) };
    }
    const { kind, cell } = chosen;
    const { field, key } = cell.group;
    const named = { ...step, kind, field: field.name, key };
    const items = () => asItems(readView(author.view ?? author.replica.value(), cell.group))?.length ?? 0;
    switch (kind) {
      case "set":
        return { ...named, value: storeValue(this.value(field, c)) };
      case "claim":
        return { ...named, value: `${author.id}-${this.freshValues++}` };
      case "increment":
        return { ...named, amount: this.amount(field, c) };
      case "decrement":
        return { ...named, amount: 1 + (c % 3) };
      case "transfer": {
        const to = (author.index + 1 + ((c >>> 2) % (regions.length - 1))) % regions.length;
        return { ...named, amount: 1 + (c % 3), to: REGION_IDS[to]! };
      }
      case "insert":
        return { ...named, index: c % (items() + 1), value: storeValue(this.fresh(field)) };
      case "erase":
        return items() === 0 ? undefined : { ...named, index: c % items() };
      default:
        return field.type === "set" ? { ...named, element: cell.element } : named;
    }
  }

  private value(field: Field, c: number): unknown {
    const special = ("values" in field ? field.values : undefined) ?? DEFAULT_VALUES;
    return this.isUnit || c % 4 !== 3 || special.length === 0 ? this.fresh(field) : special[(c >>> 2) % special.length];
  }

  private fresh(field: Field): unknown {
    const number = this.freshValues++;
    return "fresh" in field && field.fresh ? field.fresh(number) : number;
  }

  private amount(field: Field, c: number): number {
    if (field.type !== "counter") return this.isUnit ? 1 : 1 + (c % 3);
    const size = this.isUnit ? 1 : 3 ** (this.increments++ % 16);
    return c % 2 === 1 && field.decrements !== false ? -size : size;
  }
}
