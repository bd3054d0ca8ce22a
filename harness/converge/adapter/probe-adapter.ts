import { DEFAULT_ELEMENTS, DEFAULT_VALUES, type Field, type SetField } from "../../contracts/crdt-fields.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { START_MS } from "../schedule/schedule.ts";
import { isPromise } from "../task.ts";
import { nthUniqueValue, show, storeValue, UnstorableValue } from "../values.ts";
import type { Traits } from "../world/capabilities.ts";
import { NEW_VALUE } from "../world/operation.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import { type PreparedAdapter, withOverrides } from "../world/replica.ts";
import { Runner } from "../world/runner.ts";
import type { Failure } from "../world/world.ts";

/**
 * The adapter behaviour that `probeAdapter` detected before the search. It is plain data, so that one thread can probe
 * and share the result.
 */
export interface ProbeResult extends Traits {
  unsupported: Unsupported[];
  /** True if any adapter call returned a promise. */
  isAsync?: boolean;
}

/**
 * A value or operation that Holdfast tests by default, but that the CRDT cannot handle even without concurrent writes.
 */
interface Unsupported {
  field: string;
  kind: "value" | "element" | "delete" | "remove" | "decrement";
  /** The index of the unsupported value in DEFAULT_VALUES, or of the element in DEFAULT_ELEMENTS. */
  index?: number;
  /** The replica's wrong behaviour, as text for the report, such as `shows null`. */
  how: string;
  /** True if the replica rejected the operation with an error code. The search still generates such an operation. */
  isRefused?: boolean;
  /** True for a value whose write throws, that JSON cannot represent, or that is RESERVED. */
  isHarmless?: boolean;
}

export const NOTHING_PROBED: ProbeResult = { unsupported: [] };

/**
 * Detects which default values and operations a CRDT supports without concurrency, so that the search reports only
 * replication bugs. Anything that a field declares explicitly must work, and is not probed. A step counts as
 * unsupported only if the same sequence passes without it.
 */
export async function probeAdapter(adapter: PreparedAdapter, heartbeat?: Int32Array): Promise<ProbeResult> {
  const probe = new Probe(adapter, heartbeat);
  const undefinedFields = await probe.findUndefinedFields();
  const writesLate = adapter.server && adapter.writesLate === undefined && (await probe.findLateWrites());
  const sendsInParts = adapter.server && (await probe.detectPagination());
  const unsupported: Unsupported[] = [];
  for (const field of adapter.fields) unsupported.push(...(await probe.findUnsupported(field)));
  const traits = { writesLate: writesLate || undefined, sendsInParts: sendsInParts || undefined, undefinedFields };
  return { unsupported, isAsync: await probe.findPromises(), ...traits };
}

/** Returns a copy of the adapter whose field declarations exclude the unsupported values and operations. */
export function narrowAdapter(adapter: PreparedAdapter, { unsupported }: ProbeResult): PreparedAdapter {
  const leftOut = unsupported.filter(({ isRefused }) => !isRefused);
  if (leftOut.length === 0) return adapter;
  const fields = adapter.fields.map((field) =>
    leftOut.filter((each) => each.field === field.name).reduce(narrow, field),
  );
  return withOverrides(adapter, { fields });
}

function narrow(field: Field, { kind, index = 0 }: Unsupported): Field {
  if (isRegister(field)) {
    // Replace the unsupported value with a placeholder. Removing it would shift the other values, and change what
    // existing seeds write.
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

/** Groups the skipped values and operations by field and kind, and starts a sentence for each group. */
function describeUnsupported(unsupported: readonly Unsupported[]): (Unsupported & { text: string })[] {
  const groups = Map.groupBy(unsupported, ({ field, kind }) => JSON.stringify([field, kind]));
  return [...groups.values()].map((group) => {
    const list = group.map((each) => `${nameOf(each)} (${each.how})`).join(", ");
    return { ...group[0]!, text: `${group[0]!.field} does not support ${list}.` };
  });
}

export function probeWarnings({ unsupported, undefinedFields = [] }: ProbeResult): Warning[] {
  const skipped = describeUnsupported(unsupported.filter(({ isHarmless }) => isHarmless)).map(({ text, kind }) =>
    warning(
      "converge: special values",
      `${text} The search skipped these values. To choose the tested values yourself, declare \`${DECLARATIONS[kind]}\`.`,
    ),
  );
  const shown = undefinedFields.map((field) =>
    warning(
      "converge: undefined before the first write",
      `${field} returns undefined until it is first written, so an unwritten field cannot be told from a written undefined. Declare \`default: undefined\`.`,
    ),
  );
  return [...skipped, ...shown];
}

/** Describes what the search skipped although it may be a bug. Only the adapter's author can tell, by declaring it. */
export const probeAssumptions = ({ unsupported }: ProbeResult): string[] =>
  describeUnsupported(unsupported.filter(({ isHarmless }) => !isHarmless)).map(({ text, kind }) => {
    const declaration =
      kind === "value" || kind === "element"
        ? `list the supported ones in the field's \`${DECLARATIONS[kind]}\``
        : `add \`${DECLARATIONS[kind]}: false\` to the field`;
    return `${text} If that is intended, ${declaration}.`;
  });

function nameOf({ kind, index = 0 }: Unsupported): string {
  if (kind === "value") return show(DEFAULT_VALUES[index]);
  if (kind === "element") return `the element ${show(DEFAULT_ELEMENTS[index])}`;
  return kind === "decrement" ? "negative increments" : `"${kind}"`;
}

const isRegister = (field: Field) => field.type === "register" || field.type === "map";

/** Many correct CRDTs use `null` as their tombstone, and a plain object cannot hold the key `__proto__`. */
const RESERVED: readonly unknown[] = [null, "__proto__"];

/**
 * Whether JSON cannot represent the value. A CRDT may lose such a value in serialization, but losing any other value is
 * a failure.
 */
const isLostInJson = (value: unknown): boolean => value === undefined || Number.isNaN(value) || Object.is(value, -0);

/**
 * The ids of the three replicas that are used to detect an adapter's capabilities. If the adapter has a server, FIRST
 * is the server and the others are its clients.
 */
const [FIRST, WRITER, READER] = REGION_IDS as [string, string, string];

/**
 * The number of client pushes used to detect a server that delays persistence, such as one that flushes every second
 * push.
 */
const MAX_PROBE_PUSHES = 4;
/**
 * The numbers of queued writes used to detect paginated sync. The largest exceeds the writes of any default-length
 * schedule.
 */
const BACKLOG_SIZES = [1, 4, 32, 640];

type OperationStep = Extract<RecordedStep, { event: "operation" }>;

/** Steps that may corrupt a written value, such as a restart. `where` describes them in the warning. */
interface ValueRoundTrip {
  where: string;
  steps: RecordedStep[];
}

interface FailedRoundTrip {
  failure: Failure;
  where: string;
}

interface Outcome {
  failure: Failure | undefined;
  /** The code with which the last operation was refused. */
  refusal: string | undefined;
  /** Whether the last operation changed the writing replica's value. */
  hadEffect: boolean;
  /** Whether any adapter call returned a promise. */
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

  /** Finds the register fields that read as `undefined` before their first write, or after a deletion. */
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

  /**
   * Detects a server that persists asynchronously: a received write is temporarily invisible, withheld or lost in a
   * restart, but eventually reaches all replicas.
   */
  async findLateWrites(): Promise<boolean> {
    const { fields, encodings, survives = [] } = this.adapter;
    const encoding = encodings[0]!.name;
    const endings: RecordedStep[][] = [
      transfer(FIRST, READER, encoding, MAX_PROBE_PUSHES),
      [{ event: "restart", region: FIRST }],
      ...(survives.includes("buffer") ? [[{ event: "restart", region: FIRST, without: "buffer" } as const]] : []),
    ];
    const pushes: RecordedStep[] = [];
    for (let push = 0; push < MAX_PROBE_PUSHES && fields[0] !== undefined; push++) {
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

  /**
   * Detects paginated sync: a single push or response carries only some of the pending writes, but all of them
   * eventually arrive.
   */
  async detectPagination(): Promise<boolean> {
    const { fields, encodings } = this.adapter;
    const encoding = encodings[0]!.name;
    const inParts = { ...this.traits, sendsInParts: true as const };
    // Spread the writes over all keys, because page sizes are counted in rows.
    const rows = fields.flatMap((field): Field[] => field.keys?.map((key) => ({ ...field, keys: [key] })) ?? [field]);
    for (const count of rows.length === 0 ? [] : BACKLOG_SIZES) {
      const writes = Array.from({ length: count }, (_, number) =>
        write(rows[number % rows.length]!, number + 1),
      ).flat();
      const pull = [...transfer(READER, FIRST, encoding, 1), ...transfer(FIRST, READER, encoding, 2)];
      const steps = [...writes, ...transfer(WRITER, FIRST, encoding, 0), ...pull];
      const { failure, wasProlonged } = await this.run(steps, this.traits, false);
      if (failure === undefined && !wasProlonged) continue;
      // Do not blame paginated sync if a single write already fails, or if the same steps still fail when the checks
      // allow for pagination.
      if (count === 1 || (await this.run(steps, inParts, false)).failure !== undefined) return false;
      this.traits = inParts;
      return true;
    }
    return false;
  }

  /** Whether the adapter returns a promise when it creates a replica, applies a write or transfers a message. */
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

  /**
   * Tries one kind of operation on a field, and reports it as unsupported if it throws, is rejected or has no effect. A
   * wrong effect is a bug, which the main search reports.
   */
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
    const ways: ValueRoundTrip[] = [];
    for (const way of this.listRoundTrips()) {
      if (await this.passes([...write(field, 1), ...way.steps])) ways.push(way);
    }
    // Also test overwriting 0, because a CRDT may treat a similar value, such as -0, as unchanged and skip the write.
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
      const leaves = isLostInJson(value) ? ways.map(({ where, steps }) => ({ where, steps: [set, ...steps] })) : [];
      const failed = await this.firstFailure([{ where: "", steps: [set] }, ...overwrites, ...leaves]);
      if (failed) found.push({ field: field.name, kind: "value", index, ...describeLoss(value, failed) });
      else if (others.length > 0) others.push(set);
    }
    return found;
  }

  private async firstFailure(ways: readonly ValueRoundTrip[]): Promise<FailedRoundTrip | undefined> {
    for (const { where, steps } of ways) {
      const { failure } = await this.run(steps);
      if (failure !== undefined) return { failure, where };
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
      if (failure !== undefined)
        found.push({ field: field.name, kind: "element", index, ...describeLoss(element, { failure, where: "" }) });
    }
    return found;
  }

  /** Lists the step sequences that serialize a written value: a save and reload, and a message in each encoding. */
  private *listRoundTrips(): Iterable<ValueRoundTrip> {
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

function describeLoss(value: unknown, { failure, where }: FailedRoundTrip): Pick<Unsupported, "how" | "isHarmless"> {
  const { thrown, actual } = failure;
  const symptom = thrown ? actual : `shows ${actual.replace("(absent)", "nothing")}`;
  return { how: `${symptom}${where}`, isHarmless: Boolean(thrown) || isLostInJson(value) || RESERVED.includes(value) };
}

const elementOf = (field: SetField): string => (field.elements ?? DEFAULT_ELEMENTS)[0]!;

const operation = (field: Field, step: Partial<OperationStep>): OperationStep => ({
  event: "operation",
  region: WRITER,
  kind: "",
  field: field.name,
  key: field.keys?.[0],
  ...step,
});

/**
 * Builds the simplest write to a field, using its `number`-th unique value. Returns no step if the value cannot be
 * serialized. Most callers avoid 0, which a CRDT may treat as empty.
 */
function write(field: Field, number: number): OperationStep[] {
  if (field.type === "set") return [operation(field, { kind: "add", element: elementOf(field) })];
  if (field.type.endsWith("counter")) return [operation(field, { kind: "increment", amount: 1 })];
  const kind = isRegister(field) ? "set" : field.type === "unique" ? "claim" : "insert";
  try {
    return [operation(field, { kind, value: storeValue(nthUniqueValue(field, number)) })];
  } catch (error) {
    if (error instanceof UnstorableValue) return [];
    throw error;
  }
}

const transfer = (region: string, to: string, encoding: string, message: number, options = {}): RecordedStep[] => [
  { event: "send", region, to, encoding, message, ...options },
  { event: "deliver", message },
];
