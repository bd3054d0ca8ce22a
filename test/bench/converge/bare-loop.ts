import type { CrdtAdapter, Replica, ReplicaContext } from "../../../harness/contracts/crdt-adapter.ts";
import type { Operation, OperationKind } from "../../../harness/contracts/crdt-fields.ts";
import {
  type Cell,
  makePool,
  type OperationTemplate,
  POOL_COUNT,
} from "../../../harness/converge/schedule/key-pool.ts";
import {
  CLOCK_STEPS_MS,
  HEAD,
  HEADER,
  KIND,
  SAME_OPERATION,
  START_MS,
  STRIDE,
} from "../../../harness/converge/schedule/schedule.ts";
import { same } from "../../../harness/converge/values.ts";

interface Message {
  from: number;
  to: number;
  content: unknown;
  version: unknown;
}

const IDS = ["fra", "cai", "iad", "gru"];

/**
 * A simple hand-written test loop, the baseline for the runner's speed. It runs the same schedules on the same
 * replicas, cycles through the encodings, and compares the replicas after a final exchange. It has no oracles and
 * tracks no coverage.
 */
export class BareLoop {
  private readonly adapter: CrdtAdapter;
  private readonly regions: number;
  private readonly stateEncodings: readonly string[];
  private readonly usesVersions: boolean;
  private readonly pools = new Map<number, ReturnType<typeof makePool>>();
  private readonly wallMs: number[];
  private contexts: ReplicaContext[] = [];
  private replicas: Replica[] = [];
  private versions: unknown[] = [];
  private own: number[] = [];
  private sent: number[] = [];
  private flying: Message[] = [];
  private past: Message[] = [];
  private backups: ({ saved: unknown; own: number } | undefined)[] = [];

  constructor(adapter: CrdtAdapter, regions: number) {
    this.adapter = adapter;
    this.regions = regions;
    this.wallMs = new Array(regions).fill(0);
    this.stateEncodings = adapter.encodings.filter(({ kind }) => kind !== "operations").map(({ name }) => name);
    this.usesVersions = adapter.encodings.some(({ kind }) => kind === "delta");
  }

  /** Runs a schedule, and returns whether all replicas are equal at the end. */
  run(schedule: Int32Array): boolean {
    const { adapter, regions, wallMs } = this;
    const { templates } = this.pool(Math.abs(schedule[HEAD.pool]!));
    wallMs.fill(START_MS);
    this.contexts = wallMs.map((_, index) => this.context(index, index + 1));
    this.replicas = this.contexts.map((context) => adapter.create(context));
    this.versions = [];
    this.own = wallMs.map(() => 0);
    this.sent = wallMs.map(() => 0);
    this.flying = [];
    this.past = [];
    this.backups = [];
    let number = 0;
    let template = templates[0]!;
    for (let at = HEADER; at < schedule.length; at += STRIDE) {
      const a = schedule[at + 1]!;
      const b = schedule[at + 2]!;
      const c = schedule[at + 3]!;
      const region = a % regions;
      switch (schedule[at]) {
        case KIND.operation:
          if (b !== SAME_OPERATION) template = templates[b % templates.length]!;
          this.operate(region, template, c, number++);
          break;
        case KIND.clock:
          wallMs[region]! += CLOCK_STEPS_MS[b % CLOCK_STEPS_MS.length]!;
          break;
        case KIND.send:
          this.send(region, (region + 1 + (b % (regions - 1))) % regions, c);
          break;
        case KIND.deliver:
          if (this.flying.length > 0) this.past.push(this.deliver(this.flying.splice(a % this.flying.length, 1)[0]!));
          break;
        case KIND.again:
          if (this.past.length > 0) this.deliver(this.past[a % this.past.length]!);
          break;
        case KIND.forward:
          if (this.past.length > 0) this.flying.push({ ...this.past[a % this.past.length]!, to: b % regions });
          break;
        case KIND.restart:
          this.replicas[region] = adapter.load(this.replicas[region]!.save(), this.contexts[region]!, undefined);
          break;
        case KIND.backup:
          this.backups[region] = { saved: this.replicas[region]!.save(), own: this.own[region]! };
          break;
        case KIND.restore:
          this.restore(region);
          break;
        case KIND.amnesia:
          this.contexts[region] = this.context(region, 10 + at);
          this.replicas[region] = adapter.create(this.contexts[region]);
          this.own[region] = 0;
          this.sent[region] = 0;
          this.backups[region] = undefined;
          break;
      }
    }
    wallMs.fill(Math.max(...wallMs));
    this.exchange(schedule[HEAD.finish]! % this.stateEncodings.length);
    const first = this.replicas[0]!.value();
    if (!this.replicas.every((replica) => same(replica.value(), first))) return false;
    this.exchange(0);
    return this.replicas.every((replica) => same(replica.value(), first));
  }

  private operate(region: number, { kind, cell, own }: OperationTemplate, choice: number, number: number): void {
    const replica = this.replicas[region]!;
    const { type = "own", name = own?.name ?? "" } = cell?.group.field ?? {};
    const items = type === "list" || type === "tree" ? shownItems(replica, name) : [];
    if ((kind === "erase" || kind === "move") && items.length === 0) return;
    const item = items[choice % Math.max(1, items.length)];
    const operation: Operation = {
      kind,
      field: name,
      key: cell?.group.key ?? "",
      value:
        valueToMove(type, kind, item) ?? own?.arguments?.[choice % own.arguments.length] ?? freshValue(cell, number),
      element: cell?.element ?? "",
      amount: (choice % 3) + 1,
      index: kind === "insert" ? choice % (items.length + 1) : choice % Math.max(1, items.length),
      parent: "",
      to: "",
      number,
    };
    if (replica.apply(operation) === undefined) this.own[region]!++;
  }

  /**
   * Restores one region from its backup: the first one, starting at `first`, that has made no change since the backup.
   */
  private restore(first: number): void {
    const { adapter, regions, versions } = this;
    for (let step = 0; step < regions; step++) {
      const region = (first + step) % regions;
      const backup = this.backups[region];
      if (backup === undefined || backup.own !== this.own[region]) continue;
      this.replicas[region] = adapter.load(backup.saved, this.contexts[region]!, undefined);
      for (let other = 0; other < regions; other++) {
        versions[region * regions + other] = undefined;
        versions[other * regions + region] = undefined;
      }
      return;
    }
  }

  private send(from: number, to: number, choice: number): void {
    const { adapter, regions, flying } = this;
    const replica = this.replicas[from]!;
    const { name, kind } = adapter.encodings[choice % adapter.encodings.length]!;
    if (kind !== "operations") {
      flying.push(this.message(name, from, to));
      return;
    }
    const content = replica.export(name, {
      peer: "",
      since: undefined,
      from: this.sent[from]!,
      to: this.own[from]!,
    });
    this.sent[from] = this.own[from]!;
    for (let peer = 0; peer < regions; peer++) {
      if (peer !== from) flying.push({ from, to: peer, content, version: undefined });
    }
  }

  private message(encoding: string, from: number, to: number): Message {
    const replica = this.replicas[from]!;
    const since = this.versions[from * this.regions + to];
    const content = replica.export(encoding, { peer: this.contexts[to]!.id, since, from: 0, to: 0 });
    return { from, to, content, version: this.usesVersions ? replica.version?.() : undefined };
  }

  private deliver(message: Message): Message {
    const { from, to, content, version } = message;
    if (content !== undefined) this.replicas[to]!.receive(content);
    if (version !== undefined) this.versions[to * this.regions + from] = version;
    return message;
  }

  /** Exchanges state between all replicas. Every message is encoded before any is delivered. */
  private exchange(encoding: number): void {
    const { adapter, regions } = this;
    const name = this.stateEncodings[encoding]!;
    const forAll = adapter.encodings.find((each) => each.name === name)!.kind === "full";
    const messages: Message[] = [];
    for (let from = 0; from < regions; from++) {
      let last: Message | undefined;
      for (let to = 0; to < regions; to++) {
        if (to === from) continue;
        last = last !== undefined && forAll ? { ...last, to } : this.message(name, from, to);
        messages.push(last);
      }
    }
    for (const message of messages) this.deliver(message);
  }

  private pool(number: number) {
    const known = this.pools.get(number % POOL_COUNT);
    if (known !== undefined) return known;
    const made = makePool(this.adapter, number % POOL_COUNT);
    this.pools.set(number % POOL_COUNT, made);
    return made;
  }

  private context(index: number, number: number): ReplicaContext {
    const { wallMs } = this;
    return {
      id: number <= this.regions ? IDS[index]! : `${IDS[index]}${number}`,
      index,
      number,
      regions: IDS,
      clock: { now: () => wallMs[index]! },
      locale: "en",
      genesis: this.adapter.genesis?.(),
      random: Math.random,
      reaches: () => true,
      sharedService: new Map(),
      learned: () => {},
    };
  }
}

const shownItems = (replica: Replica, field: string): ArrayLike<unknown> =>
  (replica.value() as Record<string, ArrayLike<unknown> | undefined>)[field] ?? "";

/**
 * Returns the target of a move or an erase. A tree node is listed together with its parent, so only the node is
 * returned.
 */
function valueToMove(type: string, kind: OperationKind, item: unknown): unknown {
  if (kind !== "move" && kind !== "erase") return undefined;
  return type === "tree" ? (item as [string, string])[0] : item;
}

function freshValue(cell: Cell | undefined, number: number): unknown {
  const field = cell?.group.field;
  if (field?.type === "tree") return `n${number}`;
  return field?.type === "list" && field.fresh !== undefined ? field.fresh(number) : number;
}
