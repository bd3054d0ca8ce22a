// Records a CRDT schedule as named steps, and replays them. A generated event's integers change their meaning when
// earlier events are removed, so shrinking and counterexample files use this form instead.

import { z } from "zod";
import type { Loss } from "../../contracts/crdt-adapter.ts";
import { DEFAULT_VALUES, type Operation, type OperationKind } from "../../contracts/crdt-fields.ts";
import { UsageError } from "../../core/errors.ts";
import { isIdOfRegion } from "../region-names.ts";
import { appStepSchemas } from "../replicas/steps.ts";
import type { OperationTemplate } from "../schedule/key-pool.ts";
import { type EventKind, KIND } from "../schedule/schedule.ts";
import { type Task, wait } from "../task.ts";
import { readValue, same, storeValue } from "../values.ts";
import { EVENTS } from "./events.ts";
import { isPossible } from "./operation.ts";
import { canOverlap } from "./overlap.ts";
import { listRegionIds, REGION_IDS } from "./region.ts";
import type { Overlap, World } from "./world.ts";

const region = z.enum(REGION_IDS as [string, ...string[]]);
const message = z.int().nonnegative();
/** A message that is delivered concurrently with this step's call on the same replica (see `Overlap`). */
const during = z.strictObject({ message, isFirst: z.boolean(), turns: z.int().min(0).max(100) }).optional();
const step = <Event extends EventKind, Shape extends z.core.$ZodLooseShape>(event: Event, shape: Shape) =>
  z.strictObject({ event: z.literal(event), ...shape });

/** The required properties of each kind of operation. */
const REQUIRED_PROPERTIES: ReadonlyMap<string, readonly ("value" | "element" | "amount" | "index" | "to")[]> = new Map([
  ["set", ["value"]],
  ["add", ["element"]],
  ["remove", ["element"]],
  ["increment", ["amount"]],
  ["decrement", ["amount"]],
  ["transfer", ["amount", "to"]],
  ["insert", ["value", "index"]],
  ["erase", ["index"]],
  ["move", ["value", "index"]],
  ["claim", ["value"]],
]);

/**
 * One step in a counterexample file. It uses the names of fields, keys and regions, so it keeps its meaning when the
 * adapter changes. Messages are numbered in the order in which they were sent.
 */
const recordedStepSchema = z.discriminatedUnion("event", [
  step("operation", {
    region,
    kind: z.string(),
    field: z.string(),
    key: z.string().optional(),
    element: z.string().optional(),
    value: z.json().optional(),
    amount: z.int().optional(),
    index: z.int().nonnegative("must be 0 or more").optional(),
    parent: z.string().optional(),
    to: region.optional(),
    /** True if the replica rejected this operation when it was recorded. */
    refused: z.literal(true).optional(),
    during,
  }).superRefine((operation, { addIssue }) => {
    for (const property of REQUIRED_PROPERTIES.get(operation.kind) ?? []) {
      if (operation[property] !== undefined) continue;
      addIssue({ code: "custom", path: [property], message: `is missing, and "${operation.kind}" needs it` });
    }
  }),
  step("clock", { region, ms: z.int() }),
  step("send", {
    region,
    to: region.optional(),
    operations: z.int().positive().optional(),
    encoding: z.string(),
    codec: z.literal(true).optional(),
    message,
  }),
  step("deliver", { message, during }),
  step("again", { message }),
  step("lose", { message }),
  step("forward", { message, to: region, as: message }),
  step("cut", { region, to: region }),
  step("heal", { region, to: region }),
  step("restart", { region, without: z.string().optional() }),
  step("amnesia", { region, sameId: z.literal(true).optional() }),
  step("collect", { region }),
  step("backup", { region }),
  step("restore", { region }),
  step("copy", { region, to: region }),
  ...appStepSchemas,
]);

export type RecordedStep = z.infer<typeof recordedStepSchema>;

/** The recorded schedule in a counterexample file. It uses names instead of the integers of a generated schedule. */
export const recordingSchema = z.object({
  regions: z.int().min(2).max(REGION_IDS.length),
  /** Whether the slow checks run, such as the merge laws and the detection of mutated messages. */
  deep: z.boolean(),
  /** Whether all checks run after every step (`--oracles all`). */
  all: z.boolean(),
  /** The keys and set elements that the schedule uses, as [field, key, element]. */
  cells: z.array(z.tuple([z.string(), z.string(), z.string()])),
  /** The names of the adapter's message encodings at the time of recording. */
  encodings: z.array(z.string()).min(1),
  /**
   * `finish` holds random bits that select the final exchange's encoding and delivery order. `random` seeds the
   * replicas' `context.random`.
   */
  finish: z.int().nonnegative(),
  random: z.int().nonnegative(),
  /** The wall clocks' initial time. Older files omit it, and start in January 1970. */
  startMs: z.int().nonnegative().optional(),
  /**
   * The adapter behaviour that was detected before the search, stored so that a replay applies the same checks (see
   * `Traits`).
   */
  writesLate: z.literal(true).optional(),
  sendsInParts: z.literal(true).optional(),
  overlaps: z.literal(true).optional(),
  undefinedFields: z.array(z.string()).optional(),
  steps: z.array(recordedStepSchema),
});

export type Recording = z.infer<typeof recordingSchema>;

/**
 * Converts the current event (`world.action`) into a replayable step. It may be called before or after the event runs.
 */
export function recordStep({ action, adapter, capabilities }: World, event: EventKind): RecordedStep {
  const { encodings } = capabilities;
  const at = REGION_IDS[action.region]!;
  const to = REGION_IDS[action.peer]!;
  const overlap = action.overlap && { during: action.overlap };
  switch (event) {
    case "operation":
      return {
        event,
        region: at,
        ...recordOperation(action.operation!, listRegionIds(adapter)),
        refused: action.refusal !== undefined || undefined,
        ...overlap,
      };
    case "clock":
      return { event, region: at, ms: action.stepMs };
    case "send": {
      const { name, kind } = encodings[action.encoding]!;
      const goes = kind === "operations" ? { operations: action.operations } : { to };
      const codec = action.throughCodec || undefined;
      return { event, region: at, ...goes, encoding: name, codec, message: action.message };
    }
    case "deliver":
      return { event, message: action.message, ...overlap };
    case "again":
    case "lose":
      return { event, message: action.message };
    case "forward":
      return { event, message: action.original, to, as: action.message };
    case "cut":
    case "heal":
    case "copy":
      return { event, region: at, to };
    case "restart":
      return { event, region: at, without: action.lost };
    case "amnesia":
      return { event, region: at, sameId: action.sameId || undefined };
    default:
      return { event, region: at };
  }
}

/** Serializes an operation, keeping only the properties that its kind uses. */
function recordOperation(
  { kind, field, key, element, value, amount, index, parent, to }: Operation,
  ids: readonly string[],
) {
  const hasValue = ["set", "insert", "move", "claim"].includes(kind) || value !== undefined;
  const hasAmount = kind === "increment" || kind === "decrement" || kind === "transfer";
  return {
    kind,
    field,
    key: key || undefined,
    element: kind === "add" || kind === "remove" ? element : undefined,
    value: hasValue ? storeValue(value) : undefined,
    amount: hasAmount ? amount : undefined,
    index: kind === "insert" || kind === "erase" || kind === "move" ? index : undefined,
    parent: parent || undefined,
    to: kind === "transfer" ? REGION_IDS[ids.findIndex((id) => isIdOfRegion(to, id))]! : undefined,
  };
}

/**
 * Thrown if a recorded step is no longer possible, because the adapter has changed. The replay then cannot show whether
 * the bug is fixed.
 */
export class StaleStep extends UsageError {
  constructor(number: number, why: string) {
    super(
      `The counterexample can no longer be replayed: step ${number + 1}: ${why}. The bug may still exist: search again with harness converge.`,
      { code: "STALE_COUNTEREXAMPLE" },
    );
  }
}

/** Replays recorded steps one at a time on a freshly reset simulation. */
export class RecordedSteps {
  private readonly world: World;
  /**
   * Maps the recorded number of a message to its number in this run. A message that is not sent any more has no entry.
   */
  private readonly messages = new Map<number, number>();
  private readonly steps: readonly RecordedStep[];
  private count = 0;

  constructor(world: World, steps: readonly RecordedStep[]) {
    this.world = world;
    this.steps = steps;
  }

  /**
   * Replays the next step. Returns false if it was a no-op.
   * @throws StaleStep if the adapter lacks something that the step uses
   */
  *performNext(): Task<boolean> {
    const step = this.steps[this.count]!;
    const { world, messages } = this;
    const { action } = world;
    if ("id" in step) this.refuse("it was recorded with defineReplicas, but the file exports an adapter");
    const isRecalled = this.loadStep(step);
    action.overlap = isRecalled ? this.loadOverlap(step) : undefined;
    const did = isRecalled && (yield* wait(EVENTS[KIND[step.event]]!.perform(world)));
    this.count++;
    if (did && step.event === "forward") messages.set(step.as, action.message);
    if (did && step.event === "send") {
      for (let at = 0; at < action.sent; at++) messages.set(step.message + at, action.message + at);
    }
    return did;
  }

  /**
   * Loads a recorded step's arguments into `world.action`. Returns false if the message or list item that it refers to
   * does not exist in this run.
   */
  private loadStep(step: RecordedStep): boolean {
    const { action, adapter } = this.world;
    if ("region" in step) action.region = this.regionNamed(step.region);
    if ("to" in step && step.to !== undefined) action.peer = this.regionNamed(step.to);
    switch (step.event) {
      case "operation":
        this.loadOperation(step);
        return isPossible(this.world);
      case "clock":
        action.stepMs = step.ms;
        return true;
      case "send":
        action.encoding = this.world.capabilities.encodings.findIndex(({ name }) => name === step.encoding);
        if (action.encoding < 0) this.refuse(`there is no encoding "${step.encoding}"`);
        action.throughCodec = step.codec === true;
        if (action.throughCodec && adapter.codec === undefined) this.refuse("there is no codec");
        action.operations = step.operations ?? 0;
        return true;
      case "deliver":
      case "again":
      case "lose":
        action.message = this.messages.get(step.message) ?? -1;
        return action.message >= 0;
      case "forward":
        action.original = this.messages.get(step.message) ?? -1;
        return action.original >= 0;
      case "restart":
        action.lost = step.without as Loss | undefined;
        if (action.lost !== undefined && !(adapter.survives ?? []).includes(action.lost)) {
          this.refuse(`the data type does not declare that it survives the loss of its ${action.lost}`);
        }
        return true;
      case "amnesia":
        action.sameId = step.sameId === true;
        return true;
      default:
        return true;
    }
  }

  /**
   * Resolves the message that a recorded step races with. Returns undefined if shrinking has removed it, in which case
   * the step runs alone.
   */
  private loadOverlap(step: RecordedStep): Overlap | undefined {
    if (!("during" in step) || !step.during || !this.world.capabilities.overlaps) return undefined;
    const message = this.messages.get(step.during.message) ?? -1;
    return message >= 0 && canOverlap(this.world, step.event)(message) ? { ...step.during, message } : undefined;
  }

  private loadOperation(step: Extract<RecordedStep, { event: "operation" }>): void {
    const { world } = this;
    const { kind, field, key = "", element = "", amount = 0, index = 0, parent = "", to } = step;
    const template = world.pool.templates.find((each) => isTemplateOf(each, step));
    if (template === undefined) {
      const place = `${field}${key === "" ? "" : `.${key}`}${element === "" ? "" : ` for "${element}"`}`;
      this.refuse(kind === "own" ? `there is no operation "${field}"` : `there is no "${kind}" of ${place}`);
    }
    world.action.template = template;
    const value = step.value === undefined ? undefined : originalOf(readValue(step.value), template);
    const toId = to === undefined ? "" : world.regions[this.regionNamed(to)]!.id;
    const number = world.operationLog.attempts++;
    world.action.operation = {
      kind: kind as OperationKind,
      field,
      key,
      value,
      element,
      amount,
      index,
      parent,
      to: toId,
      number,
    };
  }

  private regionNamed(id: string): number {
    const index = REGION_IDS.indexOf(id);
    if (index >= this.world.regions.length) this.refuse(`there is no region ${id}`);
    return index;
  }

  private refuse(why: string): never {
    throw new StaleStep(this.count, why);
  }
}

function isTemplateOf(
  { kind, cell, own }: OperationTemplate,
  step: Extract<RecordedStep, { event: "operation" }>,
): boolean {
  if (kind !== step.kind) return false;
  if (kind === "undo") return true;
  if (cell === undefined) {
    const values = own!.arguments ?? [undefined];
    const value = step.value === undefined ? undefined : readValue(step.value);
    return own!.name === step.field && values.some((each) => same(each, value));
  }
  const { field, key } = cell.group;
  return field.name === step.field && key === (step.key ?? "") && cell.element === (step.element ?? "");
}

/**
 * Maps a deserialized value back to the declared object that it equals. Generated schedules reuse that object, and a
 * CRDT may compare by `===`, so a replay must keep its identity.
 */
function originalOf(value: unknown, { cell, own }: OperationTemplate): unknown {
  if (typeof value !== "object" || value === null) return value;
  const field = cell?.group.field;
  const values = own?.arguments ?? (field && "values" in field ? field.values : undefined) ?? DEFAULT_VALUES;
  const stored = JSON.stringify(storeValue(value));
  return values.find((each) => same(each, value) && JSON.stringify(storeValue(each)) === stored) ?? value;
}
