// Drives an adapter's replicas through the long run. It bypasses the reference model, whose cost grows with the square
// of the operations.

import type { Encoding } from "../../contracts/crdt-adapter.ts";
import { ABSENT } from "../../contracts/crdt-adapter.ts";
import { DEFAULT_ELEMENTS, type OperationKind } from "../../contracts/crdt-fields.ts";
import { Random } from "../../core/random-stream.ts";
import type { ChangeKind } from "../../results/converge-costs.ts";
import { asItems, asPairs, readView } from "../oracles/views.ts";
import { copyView } from "../replicas/copy.ts";
import { type KeyPool, type OperationTemplate, poolOfCells } from "../schedule/key-pool.ts";
import { START_MS } from "../schedule/schedule.ts";
import { fingerprint, same, showBeside } from "../values.ts";
import { collect } from "../world/events.ts";
import { failByException } from "../world/exception.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { makeOperation } from "../world/operation.ts";
import type { Region } from "../world/region.ts";
import type { World } from "../world/world.ts";
import { measureParts } from "./bytes.ts";
import {
  type CountedData,
  countRoundsToAgree,
  LongRunFailure,
  type MeasuredReplicas,
  NotMeasured,
  type RepeatableAction,
} from "./measured-replicas.ts";

/** The most keys of a map, or elements of a set, that the run uses. Adapters declare only a few. */
const MAX_CELLS_PER_FIELD = 5;
/** Lists and trees stay near this length. */
const STEADY_ITEMS = 20;
const MS_PER_OPERATION = 10;
const WRITES: readonly OperationKind[] = ["set", "insert"];
const REMOVALS: readonly OperationKind[] = ["delete", "remove", "erase", "decrement"];

export async function withAdapterReplicas<Value>(
  world: World,
  checkTime: () => void,
  work: (replicas: MeasuredReplicas) => Promise<Value>,
): Promise<Value> {
  world.begin({ pool: choosePool(world), finishBits: 0, randomSeed: 0, startMs: START_MS }, 0, false);
  world.heartbeat[HEARTBEAT.waits] = 1;
  try {
    for (const region of world.regions) await world.create(region);
    return await work(new AdapterReplicas(world, await chooseEncoding(world), checkTime));
  } catch (error) {
    if (error instanceof LongRunFailure || error instanceof NotMeasured) throw error;
    failByException(world, 0, error, "the adapter ");
    throw new LongRunFailure(world.failure!);
  } finally {
    world.heartbeat[HEARTBEAT.waits] = 0;
  }
}

/** Chooses the first elements of one set, and the first keys of any other field. */
function choosePool({ adapter }: World): KeyPool {
  const names = adapter.fields.flatMap((field) => {
    const { name, keys = [""] } = field;
    const cells =
      field.type === "set"
        ? (field.elements ?? DEFAULT_ELEMENTS).map((element) => [name, keys[0]!, element] as const)
        : keys.map((key) => [name, key, ""] as const);
    return cells.slice(0, MAX_CELLS_PER_FIELD);
  });
  return poolOfCells(adapter, names);
}

interface ChosenEncoding extends Encoding {
  /** True if its messages carry a library's bytes, even if some of them are empty. */
  isBinary: boolean;
}

/** Chooses the encoding that sends the least, as an application would. Within a kind, a first message decides. */
async function chooseEncoding({ capabilities: { encodings }, hasServer, regions }: World): Promise<ChosenEncoding> {
  const kinds = hasServer ? ["delta", "full", "operations"] : ["delta", "operations", "full"];
  const kind = kinds.find((wanted) => encodings.some((encoding) => encoding.kind === wanted));
  const candidates: (ChosenEncoding & { bytes: number })[] = [];
  for (const encoding of encodings.filter((each) => each.kind === kind)) {
    const request = { peer: regions[1]!.id, since: undefined, from: 0, to: 0 };
    const message = kind === "operations" ? undefined : await regions[0]!.replica.export(encoding.name, request);
    candidates.push({
      ...encoding,
      isBinary: measureParts(message).binaryBytes > 0,
      bytes: countPayloadBytes(message),
    });
  }
  return candidates.toSorted((one, other) => one.bytes - other.bytes)[0]!;
}

/** An adapter wraps a library's bytes in an object that only the test needs, so those bytes count alone. */
function countPayloadBytes(value: unknown): number {
  const { binaryBytes, textBytes } = measureParts(value);
  return binaryBytes || textBytes;
}

class AdapterReplicas implements MeasuredReplicas {
  readonly count: number;
  readonly countedTraffic: string;
  readonly backlogKinds: readonly ChangeKind[];
  private readonly world: World;
  private readonly checkTime: () => void;
  private readonly encoding: ChosenEncoding;
  private readonly writers: readonly Region[];
  /** For each key, element or custom operation, the operations that the adapter supports on it. */
  private readonly targets: OperationTemplate[][];
  private readonly random = new Random().seed(0, 0);
  /** The broadcast operations that have not arrived yet, in the order in which they were sent. */
  private inFlight: { from: Region; to: Region; message: unknown; version: unknown }[] = [];
  private readonly editedSinceView = new Map<Region, Set<unknown>>();
  /** The length of each list to which the first replica appends, until it runs another kind of operation. */
  private readonly listLengths = new Map<OperationTemplate, number>();
  private offline: Region | undefined;
  private sentBytes: number | undefined;

  constructor(world: World, encoding: ChosenEncoding, checkTime: () => void) {
    this.world = world;
    this.checkTime = checkTime;
    this.encoding = encoding;
    this.writers = world.regions.slice(world.hasServer ? 1 : 0);
    this.count = this.writers.length;
    this.countedTraffic = `messages in the encoding "${this.encoding.name}"`;
    const templates = world.pool.templates.filter(({ kind }) => kind !== "undo");
    this.targets = [...Map.groupBy(templates, ({ cell, own }) => cell ?? own).values()];
    this.backlogKinds = templates.some(({ kind }) => REMOVALS.includes(kind))
      ? ["additions", "removals"]
      : ["additions"];
  }

  async act(replica: number): Promise<void> {
    const region = this.writers[replica]!;
    await this.edit(region, this.drawTarget());
  }

  listEdits(): (() => Promise<void>)[] {
    const region = this.writers[0]!;
    // Twice for each field, which both adds and removes a key or an element.
    const targets = this.listFirstTargets().flatMap((target) => [target, target]);
    return targets.map((target) => () => this.edit(region, target));
  }

  listActions(): RepeatableAction[] {
    // Only these operations write a new value each time. All others are repeated together.
    const writes = this.listFirstTargets().flatMap(([first]) => (WRITES.includes(first!.kind) ? first! : []));
    const ofFields = writes.map(
      (template): RepeatableAction => ({
        name: `"${template.kind}" on ${template.cell!.group.field.name}`,
        kind: template.kind === "insert" ? "additions" : "edits",
        run: (replica) => this.append(this.writers[replica]!, template),
      }),
    );
    return [...ofFields, { name: "a random operation", kind: "edits", run: (replica) => this.act(replica) }];
  }

  async makeBacklog(kind: ChangeKind, count: number): Promise<void> {
    const writer = this.writers[0]!;
    // Additions remove nothing, so the positions in the first view stay valid.
    writer.view = copyView(writer.replica.value());
    // A set has only a few elements, so each must be added again between its removals.
    for (let left = count; left > 0; left--)
      await (kind === "additions" ? this.apply(writer, this.drawTarget()[0]!) : this.edit(writer, this.drawTarget()));
  }

  async sync(): Promise<void> {
    const { world } = this;
    const online = world.regions.filter((region) => region !== this.offline);
    this.checkTime();
    // The clients go first, so that a server can pass on their changes in the same round.
    for (const from of world.hasServer ? online.toReversed() : online) {
      if (this.encoding.kind === "operations") await this.broadcast(from);
      else for (const to of online) if (to !== from && world.isLinked(from.index, to.index)) await this.send(from, to);
    }
    for (const region of online) region.view = undefined;
    if (world.capabilities.collects) for (const region of online) await collect(world, region);
  }

  async readViews(): Promise<unknown[]> {
    const online = this.writers.filter((region) => region !== this.offline);
    // An operation that coordinates with other replicas may have changed them.
    for (const { replica } of online) await replica.readAgain?.();
    return online.map(({ replica }) => copyView(replica.value()));
  }

  async readWrittenValues(): Promise<Set<unknown>> {
    const [view] = await this.readViews();
    const written = this.targets.flatMap(([first]) => (first!.kind === "set" ? [first!.cell!.group] : []));
    return new Set(written.map((group) => fingerprint([group.field.name, group.key, readView(view, group)])));
  }

  async whileOffline(work: () => Promise<void>): Promise<void> {
    const { world } = this;
    const writer = this.writers[0]!;
    this.setOffline(this.writers.at(-1));
    await work();
    await this.agree();
    // Empty the sets, so that any element that the offline replica brings back is visible.
    for (const template of this.targets.flat()) if (template.kind === "remove") await this.apply(writer, template);
    await this.agree();
    const [before] = await this.readViews();
    this.setOffline(undefined);
    await this.agree();
    const [after] = await this.readViews();
    // A server that persists late may still be passing on writes from before.
    if (same(before, after) || world.hasServer) return;
    const expected = `the return of a replica that wrote nothing leaves ${showBeside(before, after)}`;
    throw new LongRunFailure({
      oracle: "RESURRECTED",
      region: writer.index,
      expected,
      actual: showBeside(after, before),
    });
  }

  async agree(): Promise<void> {
    if ((await countRoundsToAgree(this)) !== undefined) return;
    // A server may send its backlog in pages that change no view.
    if (this.world.hasServer) throw new NotMeasured("the clients did not catch up with their server");
    const views = await this.readViews();
    const region = views.findIndex((view) => !same(view, views[0]));
    const expected = `${this.writers[region]!.id} shows what ${this.writers[0]!.id} shows: ${showBeside(views[0], views[region])}`;
    throw new LongRunFailure({ oracle: "DIVERGED", region, expected, actual: showBeside(views[region], views[0]) });
  }

  async measureState(): ReturnType<MeasuredReplicas["measureState"]> {
    const state = await this.measureRegion(this.writers[0]!);
    return { state, server: this.world.hasServer ? await this.measureRegion(this.world.regions[0]!) : undefined };
  }

  async countSentBytes(work: () => Promise<unknown>): Promise<number> {
    this.sentBytes = 0;
    await work();
    const bytes = this.sentBytes;
    this.sentBytes = undefined;
    return bytes;
  }

  private async measureRegion({ replica }: Region): Promise<CountedData> {
    const { encodings } = this.world.capabilities;
    const full = encodings.find(({ kind }) => kind === "full");
    // To export any range of its operations on request, an adapter saves a log that its data type would not need.
    const savesLog = encodings.some(({ kind }) => kind === "operations");
    if (!full || !savesLog) return { bytes: countPayloadBytes(await replica.save()), counted: "the result of save()" };
    const message = await replica.export(full.name, {
      peer: this.writers.at(-1)!.id,
      since: undefined,
      from: 0,
      to: 0,
    });
    return { bytes: countPayloadBytes(message), counted: `the encoding "${full.name}"` };
  }

  private listFirstTargets(): OperationTemplate[][] {
    const byField = Map.groupBy(this.targets, ([first]) => first!.cell?.group.field ?? first!.own);
    return [...byField.values()].map(([target]) => target!);
  }

  /** Applies an operation that removes nothing. It inserts at the end of a list, which builds the longest chain. */
  private async append(region: Region, template: OperationTemplate): Promise<void> {
    const { group } = template.cell!;
    region.view ??= copyView(region.replica.value());
    if (group.field.type !== "list" || region !== this.writers[0]) return await this.apply(region, template);
    const readLength = () => asItems(readView(copyView(region.replica.value()), group))?.length ?? 0;
    const [length, countBefore] = [this.listLengths.get(template) ?? readLength(), region.ownCount];
    await this.apply(region, template, length);
    this.listLengths.set(template, length + region.ownCount - countBefore);
  }

  private drawTarget(): OperationTemplate[] {
    if (this.targets.length === 0) throw new NotMeasured("the adapter has no operation");
    return this.targets[this.random.below(this.targets.length)]!;
  }

  private async edit(region: Region, templates: readonly OperationTemplate[]): Promise<void> {
    const edited = this.editedSinceView.getOrInsert(region, new Set());
    // Reading a library's value is slow, so the last view serves until the part to edit may have changed.
    if (region.view === undefined || edited.has(templates)) {
      region.view = copyView(region.replica.value());
      edited.clear();
    }
    edited.add(templates);
    this.listLengths.clear();
    await this.apply(region, this.chooseSteadyOperation(region, templates));
  }

  /** Removes what is there, and adds what is not, so that half of the operations leave a tombstone. */
  private chooseSteadyOperation({ view }: Region, templates: readonly OperationTemplate[]): OperationTemplate {
    const [addition, removal] = [templates[0]!, templates.find(({ kind }) => REMOVALS.includes(kind))];
    if (!removal) return addition;
    const { group, element } = removal.cell!;
    const shown = readView(view, group);
    if (removal.kind === "delete") return shown === ABSENT ? addition : removal;
    if (removal.kind === "remove") return asItems(shown)?.includes(element) ? removal : addition;
    const size = removal.kind === "erase" ? (group.field.type === "tree" ? asPairs : asItems)(shown)?.length : shown;
    return Number(size) > STEADY_ITEMS ? removal : addition;
  }

  private async apply(region: Region, template: OperationTemplate, index?: number): Promise<void> {
    const { world } = this;
    world.heartbeat[HEARTBEAT.progress]!++;
    this.checkTime();
    for (const { clock } of world.regions) clock.ms += MS_PER_OPERATION;
    const drawn = makeOperation(world, region, template, 2 * this.random.below(64));
    const operation = drawn && index !== undefined ? { ...drawn, index } : drawn;
    if (operation && (await region.replica.apply(operation)) === undefined) region.ownCount++;
  }

  private async send(from: Region, to: Region): Promise<void> {
    const { version } = this.world.peerVersions;
    const since = version[this.pairOf(from, to)];
    const message = await from.replica.export(this.encoding.name, { peer: to.id, since, from: 0, to: 0 });
    await this.noteSent(message);
    await this.deliver(from, to, message, from.replica.version?.());
  }

  private async broadcast(from: Region): Promise<void> {
    const request = { peer: "", since: undefined, from: from.broadcast, to: from.ownCount };
    const message = request.to > request.from ? await from.replica.export(this.encoding.name, request) : undefined;
    from.broadcast = from.ownCount;
    for (const to of this.world.regions.filter((region) => region !== from)) {
      await this.noteSent(message);
      this.inFlight.push({ from, to, message, version: from.replica.version?.() });
    }
    for (const each of this.inFlight.splice(0)) {
      const isWaiting =
        each.to === this.offline || !(await this.deliver(each.from, each.to, each.message, each.version));
      if (isWaiting) this.inFlight.push(each);
    }
  }

  /** Returns false if the receiver refuses the message. As in the search, the sender's version travels with it. */
  private async deliver(from: Region, to: Region, message: unknown, version: unknown): Promise<boolean> {
    this.world.heartbeat[HEARTBEAT.progress]!++;
    if (message !== undefined && (await to.replica.receive(message)) !== undefined) return false;
    this.world.peerVersions.version[this.pairOf(to, from)] = version;
    return true;
  }

  private async noteSent(message: unknown): Promise<void> {
    const { codec } = this.world.adapter;
    if (this.sentBytes === undefined || message === undefined) return;
    const { binaryBytes } = measureParts(message);
    if (this.encoding.isBinary || binaryBytes > 0) this.sentBytes += binaryBytes;
    else this.sentBytes += countPayloadBytes(codec ? await codec.encode(message) : message);
  }

  private setOffline(offline: Region | undefined): void {
    const { links, regions } = this.world;
    this.offline = offline;
    links.healAll();
    for (const other of offline ? regions.filter((region) => region !== offline) : []) {
      links.cut[this.pairOf(offline!, other)] = 1;
      links.cut[this.pairOf(other, offline!)] = 1;
      links.cutCount++;
    }
  }

  private pairOf(one: Region, other: Region): number {
    return one.index * this.world.regions.length + other.index;
  }
}
