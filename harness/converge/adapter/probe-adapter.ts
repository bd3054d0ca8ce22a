import { DEFAULT_ELEMENTS, DEFAULT_VALUES, type Field, type SetField } from "../../contracts/crdt-fields.ts";
import { START_MS } from "../schedule/schedule.ts";
import { isPromise } from "../task.ts";
import { show, storeValue, UnstorableValue, valueNumber } from "../values.ts";
import type { Traits } from "../world/capabilities.ts";
import { NEW_VALUE } from "../world/operation.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import { type PreparedAdapter, withChanges } from "../world/replica.ts";
import { Runner } from "../world/runner.ts";
import type { Failure } from "../world/world.ts";

/** What a few fixed steps before the search have shown. It is plain data, so that one thread can find it for all. */
export interface Probed extends Traits {
  unsupported: Unsupported[];
  /** A call has returned a promise. */
  isAsync?: boolean;
}

/** Something that Holdfast would try by default, and that one replica cannot do even without a rival. */
interface Unsupported {
  field: string;
  kind: "value" | "element" | "delete" | "remove" | "decrement";
  /** For a value or an element: its place among the defaults. */
  index?: number;
  /** What the replica did: `shows null`. */
  how: string;
  /** The replica refused it with a code. Schedules keep it, because a refusal does no harm. */
  isRefused?: boolean;
}

export const NOTHING_PROBED: Probed = { unsupported: [] };

/**
 * Finds out what a type supports without concurrency, so that the search reports only what goes wrong between replicas. Only defaults are
 * probed: what a field declares is a promise. And a step is blamed only if the same steps pass without it.
 */
export async function probeAdapter(adapter: PreparedAdapter, heartbeat?: Int32Array): Promise<Probed> {
  const probe = new Probe(adapter, heartbeat);
  const undefinedFields = await probe.findUndefinedFields();
  const writesLate = adapter.server && adapter.writesLate === undefined && (await probe.findLateWrites());
  const sendsInParts = adapter.server && (await probe.findParts());
  const unsupported: Unsupported[] = [];
  for (const field of adapter.fields) unsupported.push(...(await probe.findUnsupported(field)));
  const traits = { writesLate: writesLate || undefined, sendsInParts: sendsInParts || undefined, undefinedFields };
  return { unsupported, isAsync: await probe.findPromises(), ...traits };
}

/** The adapter with fields that leave out what it does not support. */
export function narrowAdapter(adapter: PreparedAdapter, { unsupported }: Probed): PreparedAdapter {
  const leftOut = unsupported.filter(({ isRefused }) => !isRefused);
  if (leftOut.length === 0) return adapter;
  const fields = adapter.fields.map((field) =>
    leftOut.filter((each) => each.field === field.name).reduce(narrow, field),
  );
  return withChanges(adapter, { fields });
}

function narrow(field: Field, { kind, index = 0 }: Unsupported): Field {
  if (isRegister(field)) {
    // The other values keep their places, so that a seed still writes them at the same steps.
    const values = (field.values ?? DEFAULT_VALUES).with(index, NEW_VALUE);
    return kind === "delete" ? { ...field, deletable: false } : { ...field, values };
  }
  if (field.type === "counter") return { ...field, decrements: false };
  const elements = ((field as SetField).elements ?? DEFAULT_ELEMENTS).filter(
    (each) => each !== DEFAULT_ELEMENTS[index],
  );
  return { ...field, ...(kind === "remove" ? { removable: false } : { elements }) };
}

const DECLARATIONS = {
  value: "values",
  element: "elements",
  delete: "deletable",
  remove: "removable",
  decrement: "decrements",
} as const;

/** One warning for each field and declaration. */
export function probeWarnings({ unsupported, undefinedFields = [] }: Probed): string[] {
  const groups = new Map<string, Unsupported[]>();
  for (const each of unsupported) {
    const key = JSON.stringify([each.field, each.kind]);
    groups.set(key, [...(groups.get(key) ?? []), each]);
  }
  const warnings = [...groups.values()].map((group) => {
    const { field, kind } = group[0]!;
    const list = group.map((each) => `${nameOf(each)} (${each.how})`).join(", ");
    return `${field} does not support ${list}. The search skipped these values. To choose the tested values yourself, declare \`${DECLARATIONS[kind]}\`.`;
  });
  const shown = undefinedFields.map(
    (field) =>
      `${field} returns undefined until it is first written, so an unwritten field cannot be told from a written undefined. Declare \`default: undefined\`.`,
  );
  return [...warnings, ...shown];
}

function nameOf({ kind, index = 0 }: Unsupported): string {
  if (kind === "value") return show(DEFAULT_VALUES[index]);
  if (kind === "element") return `the element ${show(DEFAULT_ELEMENTS[index])}`;
  return kind === "decrement" ? "negative increments" : `"${kind}"`;
}

const isRegister = (field: Field) => field.type === "register" || field.type === "map";

/** Most encodings lose these on purpose. If a message or a save loses any other value, replicas diverge, and that is a failure. */
const isBeyondJson = (value: unknown): boolean => value === undefined || Number.isNaN(value) || Object.is(value, -0);

/** The server, or a peer. The writer is a client of a server too. */
const [FIRST, WRITER, READER] = REGION_IDS as [string, string, string];

/** A server that writes at every push, at every second one or after some time shows it within this many. */
const PUSHES = 4;
/** So many writes wait for one push. The longest schedules of the default length have fewer than the last. */
const BACKLOGS = [1, 4, 32, 640];

type OperationStep = Extract<RecordedStep, { event: "operation" }>;

/** Steps that a value may not survive, and their name in a warning. */
interface Way {
  where: string;
  steps: RecordedStep[];
}

interface Outcome {
  failure: Failure | undefined;
  /** The code with which the last operation was refused. */
  refusal: string | undefined;
  /** Whether the last operation changed what the writer shows. */
  hadEffect: boolean;
  /** Whether a call returned a promise. */
  waited: boolean;
  wasProlonged: boolean;
}

class Probe {
  private readonly adapter: PreparedAdapter;
  private readonly heartbeat: Int32Array | undefined;
  private traits: Traits = {};

  constructor(adapter: PreparedAdapter, heartbeat: Int32Array | undefined) {
    this.adapter = adapter;
    this.heartbeat = heartbeat;
  }

  /** The registers that show `undefined` before their first write, or after a deletion. */
  async findUndefinedFields(): Promise<string[] | undefined> {
    const registers = this.adapter.fields.filter(isRegister);
    const deletions = registers
      .filter(({ deletable }) => deletable !== false)
      .map((field) => [...write(field, 1), operation(field, { kind: "delete" })]);
    for (const steps of [[{ event: "restart", region: WRITER } as const], ...deletions]) {
      for (;;) {
        const { failure } = await this.run(steps);
        const field = registers.find(({ name }) => name === failure?.about);
        const { undefinedFields = [] } = this.traits;
        if (!field || failure!.actual !== show(undefined) || undefinedFields.includes(field.name)) break;
        this.traits = { undefinedFields: [...undefinedFields, field.name] };
      }
    }
    return this.traits.undefinedFields;
  }

  /** Whether the server hides a write that it has received, holds it back or forgets it in a restart, and the write still arrives in the end. */
  async findLateWrites(): Promise<boolean> {
    const { fields, encodings, survives = [] } = this.adapter;
    const encoding = encodings[0]!.name;
    const endings: RecordedStep[][] = [
      transfer(FIRST, READER, encoding, PUSHES),
      [{ event: "restart", region: FIRST }],
      ...(survives.includes("buffer") ? [[{ event: "restart", region: FIRST, without: "buffer" } as const]] : []),
    ];
    const pushes: RecordedStep[] = [];
    for (let push = 0; push < PUSHES && fields[0] !== undefined; push++) {
      pushes.push(...write(fields[0], push + 1), ...transfer(WRITER, FIRST, encoding, push));
      for (const ending of endings) {
        const steps = [...pushes, ...ending];
        if (await this.passes(steps)) continue;
        const late = { ...this.traits, writesLate: true as const };
        if ((await this.run(steps, late, false)).failure !== undefined) continue;
        this.traits = late;
        return true;
      }
    }
    return false;
  }

  /** Whether one push or answer has only some of many writes, and all of them still arrive in the end. */
  async findParts(): Promise<boolean> {
    const { fields, encodings } = this.adapter;
    const encoding = encodings[0]!.name;
    const inParts = { ...this.traits, sendsInParts: true as const };
    // A page counts rows, so the writes go to as many rows as there are.
    const rows = fields.flatMap((field): Field[] => field.keys?.map((key) => ({ ...field, keys: [key] })) ?? [field]);
    for (const count of rows.length === 0 ? [] : BACKLOGS) {
      const writes = Array.from({ length: count }, (_, number) =>
        write(rows[number % rows.length]!, number + 1),
      ).flat();
      const pull = [...transfer(READER, FIRST, encoding, 1), ...transfer(FIRST, READER, encoding, 2)];
      const steps = [...writes, ...transfer(WRITER, FIRST, encoding, 0), ...pull];
      const { failure, wasProlonged } = await this.run(steps, this.traits, false);
      if (failure === undefined && !wasProlonged) continue;
      // One write has no parts.
      if (count === 1 || (await this.run(steps, inParts, false)).failure !== undefined) return false;
      this.traits = inParts;
      return true;
    }
    return false;
  }

  /** Whether a write, a message or making a replica waits. */
  async findPromises(): Promise<boolean> {
    const { fields, encodings } = this.adapter;
    const options = encodings[0]!.kind === "operations" ? { to: undefined, operations: 1 } : {};
    const writes = fields.slice(0, 1).flatMap((field) => write(field, 1));
    return (await this.run([...writes, ...transfer(WRITER, FIRST, encodings[0]!.name, 0, options)])).waited;
  }

  async findUnsupported(field: Field): Promise<Unsupported[]> {
    const first = write(field, 1);
    const { failure, refusal } = await this.run(first);
    if (first.length === 0 || failure !== undefined || refusal !== undefined) return [];
    if (isRegister(field)) {
      const values = field.values === undefined ? await this.findValues(field) : [];
      return [...values, ...(await this.findOperation(field, "delete", field.deletable, { kind: "delete" }))];
    }
    if (field.type === "set") {
      const elements = field.elements === undefined ? await this.findElements(field) : [];
      const removal = { kind: "remove", element: elementOf(field) };
      return [...elements, ...(await this.findOperation(field, "remove", field.removable, removal))];
    }
    if (field.type !== "counter") return [];
    return await this.findOperation(field, "decrement", field.decrements, { kind: "increment", amount: -1 });
  }

  /** An operation is unsupported if it throws, is refused or does nothing. A wrong effect is left to the search. */
  private async findOperation(
    field: Field,
    kind: Unsupported["kind"],
    declared: boolean | undefined,
    step: Partial<OperationStep>,
  ): Promise<Unsupported[]> {
    if (declared !== undefined || !(await this.passes([...write(field, 1), ...write(field, 2)]))) return [];
    const { failure, refusal, hadEffect } = await this.run([...write(field, 1), operation(field, step)]);
    const found = { field: field.name, kind };
    if (failure?.thrown) return [{ ...found, how: failure.actual }];
    if (refusal !== undefined) return [{ ...found, how: `refused with ${refusal}`, isRefused: true }];
    return failure === undefined || hadEffect ? [] : [{ ...found, how: "it has no effect" }];
  }

  private async findValues(field: Field): Promise<Unsupported[]> {
    const ways: Way[] = [];
    for (const way of this.waysOut()) {
      if (await this.passes([...write(field, 1), ...way.steps])) ways.push(way);
    }
    // A type can mistake one value for another, such as -0 for 0, and skip the write.
    const others = (await this.passes([...write(field, 1), ...write(field, 0), ...write(field, 1)]))
      ? write(field, 0)
      : [];
    const found: Unsupported[] = [];
    for (const [index, value] of DEFAULT_VALUES.entries()) {
      const set = operation(field, { kind: "set", value: storeValue(value) });
      const overwrites = others.map((other) => ({
        where: " when it replaces a similar value",
        steps: [other, set, other],
      }));
      const leaves = isBeyondJson(value) ? ways.map(({ where, steps }) => ({ where, steps: [set, ...steps] })) : [];
      const how = await this.firstFailure([{ where: "", steps: [set] }, ...overwrites, ...leaves]);
      if (how !== undefined) found.push({ field: field.name, kind: "value", index, how });
      else if (others.length > 0) others.push(set);
    }
    return found;
  }

  private async firstFailure(ways: readonly Way[]): Promise<string | undefined> {
    for (const { where, steps } of ways) {
      const { failure } = await this.run(steps);
      if (failure !== undefined) return `${howOf(failure)}${where}`;
    }
    return undefined;
  }

  private async passes(steps: RecordedStep[]): Promise<boolean> {
    return (await this.run(steps)).failure === undefined;
  }

  private async findElements(field: Field): Promise<Unsupported[]> {
    const found: Unsupported[] = [];
    for (const [index, element] of DEFAULT_ELEMENTS.entries()) {
      const { failure } = await this.run([operation(field, { kind: "add", element })]);
      if (failure !== undefined) found.push({ field: field.name, kind: "element", index, how: howOf(failure) });
    }
    return found;
  }

  /** Each way on which a value leaves the writer: its save, and its messages. */
  private *waysOut(): Iterable<Way> {
    const { encodings, codec, server } = this.adapter;
    yield { where: " after a restart", steps: [{ event: "restart", region: WRITER }] };
    for (const { name, kind } of encodings) {
      for (const throughCodec of codec === undefined ? [undefined] : [undefined, true as const]) {
        const options = { codec: throughCodec, ...(kind === "operations" && { to: undefined, operations: 1 }) };
        const steps = transfer(WRITER, FIRST, name, 0, options);
        const further: RecordedStep[] = [
          { event: "restart", region: FIRST },
          ...transfer(FIRST, READER, name, 1, options),
        ];
        yield { where: " after a message", steps: server ? [...steps, ...further] : steps };
      }
    }
  }

  private async run(steps: RecordedStep[], traits = this.traits, skipsFinish = true): Promise<Outcome> {
    const regions = 3;
    const maxEvents = Math.max(1, steps.length);
    const runner = new Runner(this.adapter, { regions, maxEvents, traits, heartbeat: this.heartbeat });
    const { world } = runner;
    const cells = steps.flatMap((step): [string, string, string][] =>
      step.event === "operation" ? [[step.field, step.key ?? "", step.element ?? ""]] : [],
    );
    const shown: string[] = [];
    const replayed = runner.replay(
      {
        cells: [...new Map(cells.map((cell) => [JSON.stringify(cell), cell])).values()],
        steps,
        finish: 0,
        random: 0,
        deep: false,
        startMs: START_MS,
      },
      { skipsFinish, after: () => void shown.push(show(world.regions[1]!.view)) },
    );
    const failure = await replayed;
    const hadEffect = shown.at(-1) !== shown.at(-2);
    return {
      failure,
      refusal: world.action.refusal,
      hadEffect,
      waited: isPromise(replayed),
      wasProlonged: world.finalExchange.wasProlonged,
    };
  }
}

const howOf = ({ thrown, actual }: Failure): string =>
  thrown ? actual : `shows ${actual.replace("(absent)", "nothing")}`;

const elementOf = (field: SetField): string => (field.elements ?? DEFAULT_ELEMENTS)[0]!;

const operation = (field: Field, step: Partial<OperationStep>): OperationStep => ({
  event: "operation",
  region: WRITER,
  kind: "",
  field: field.name,
  key: field.keys?.[0],
  ...step,
});

/** The plainest operation of a field. None if its value cannot be recorded. Most probes avoid number 0, which a type may mistake for nothing. */
function write(field: Field, number: number): OperationStep[] {
  if (field.type === "set") return [operation(field, { kind: "add", element: elementOf(field) })];
  if (field.type.endsWith("counter")) return [operation(field, { kind: "increment", amount: 1 })];
  const kind = isRegister(field) ? "set" : field.type === "unique" ? "claim" : "insert";
  try {
    return [operation(field, { kind, value: storeValue(valueNumber(field, number)) })];
  } catch (error) {
    if (error instanceof UnstorableValue) return [];
    throw error;
  }
}

const transfer = (region: string, to: string, encoding: string, message: number, options = {}): RecordedStep[] => [
  { event: "send", region, to, encoding, message, ...options },
  { event: "deliver", message },
];
