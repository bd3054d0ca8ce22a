import { randomUUID } from "node:crypto";
import { Redis } from "ioredis";
import { type CrdtEntry, crdtRegistry } from "../../../workloads/crdts/registry.ts";
import { HybridLogicalClock } from "../../../workloads/crdts/types/hlc.ts";
import { lockRegistry } from "../../../workloads/locks/registry.ts";
import type { CrdtAdapter, Replica, ReplicaContext } from "../../contracts/crdt-adapter.ts";
import { DEFAULT_ELEMENTS, type Field, type Operation, type OperationKind } from "../../contracts/crdt-fields.ts";
import type { CreateLock, LockNode } from "../../contracts/lock-adapter.ts";
import { MUTEX_SERVER } from "../../contracts/mutex-server.ts";
import { loadAdapter } from "../../converge/adapter/load-adapter.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { loadModule, requireExportedFunction } from "../../core/load-module.ts";
import { type FaultProxy, startFaultProxy } from "../../faults/proxy/fault-proxy.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { makeRedisPassword, type RedisServer, startRedisServer } from "../../redis/server.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import type { Run } from "../run.ts";
import { findWorkload, loadLockAdapter } from "../workloads.ts";
import { type MicroBenchmark, type PreparedBenchmark, timeBenchmarkBatch } from "./run-benchmarks.ts";

/** All benchmarks of `harness bench`, in the order in which they run. */
export function benchmarkRegistry(servers: BenchServers): readonly MicroBenchmark[] {
  return [
    ...lockBenchmarks(servers),
    ...proxyBenchmarks(servers),
    ...crdtBenchmarks,
    ...clockBenchmarks,
    ...measureBenchmarks,
  ];
}

/**
 * Selects benchmarks by their names, or by the first parts of names (`lock`, `crdt/document`). Without names, all run
 * except those of npm packages. If a benchmark is compared with another one, that one runs too.
 * @throws UsageError for an unknown name
 */
export function chooseBenchmarks(all: readonly MicroBenchmark[], names: readonly string[]): readonly MicroBenchmark[] {
  const chosen = new Set<MicroBenchmark>();
  if (names.length === 0) for (const one of all) if (one.onlyByName !== true) chosen.add(one);
  for (const name of names) {
    const exact = all.filter((one) => one.name === name);
    const under = all.filter((one) => one.name.startsWith(`${name}/`));
    const found =
      exact.length > 0 ? exact : under.some((one) => !one.onlyByName) ? under.filter((one) => !one.onlyByName) : under;
    if (found.length === 0) throw unknownName(name, all);
    for (const one of found) chosen.add(one);
  }
  const peers = new Set([...chosen].map(({ ratioTo }) => ratioTo));
  return all.filter((one) => chosen.has(one) || peers.has(one.name));
}

function unknownName(name: string, all: readonly MicroBenchmark[]): UsageError {
  const names = all.flatMap((one) => [one.name, one.name.slice(0, one.name.lastIndexOf("/"))]);
  return new UsageError(
    `There is no benchmark "${name}".${didYouMean(name, [...new Set(names)])} \`harness list benchmarks\` lists them.`,
    { code: "UNKNOWN_NAME" },
  );
}

/** Servers for the benchmarks. Each starts when the first benchmark needs it, and ends with the run. */
export class BenchServers {
  readonly #run: Run<"bench"> | undefined;
  readonly #redisBin: string | undefined;
  #redis: Promise<RedisInstallation> | undefined;
  #folder: Promise<string> | undefined;
  #servers = new Map<number, Promise<RedisServer>>();
  #proxy: Promise<FaultProxy> | undefined;

  /** @param run undefined: benchmarks are only listed, and no server starts */
  constructor(run?: Run<"bench">, redisBin?: string) {
    this.#run = run;
    this.#redisBin = redisBin;
  }

  /** Returns the Redis servers `node:1` to `node:count`, and starts those that are not running yet. */
  async nodes(count: number): Promise<RedisServer[]> {
    const numbers = Array.from({ length: count }, (_, index) => index + 1);
    return await Promise.all(
      numbers.map((number) => {
        const server = this.#servers.get(number) ?? this.#start(number);
        this.#servers.set(number, server);
        return server;
      }),
    );
  }

  /** Returns an address that reaches the first Redis server through the fault proxy, with no faults active. */
  async behindProxy(): Promise<ServerLogin> {
    const [server] = await this.nodes(1);
    this.#proxy ??= this.#started.supervisor().then((supervisor) => startFaultProxy({ supervisor, seed: 1 }));
    const { host, port, password } = server as RedisServer;
    return { ...(await (await this.#proxy).addNode({ name: "node:1", upstream: { host, port } })), password };
  }

  async close(): Promise<void> {
    await (await this.#proxy?.catch(() => undefined))?.close();
  }

  get #started(): Run<"bench"> {
    if (!this.#run)
      throw new Error("This benchmark needs a server, but no server is started when benchmarks are only listed.");
    return this.#run;
  }

  async #start(number: number): Promise<RedisServer> {
    const run = this.#started;
    this.#redis ??= run.findRedis({ redisBin: this.#redisBin });
    this.#folder ??= run.temporaryFolder();
    const [redis, folder, supervisor] = await Promise.all([this.#redis, this.#folder, run.supervisor()]);
    return await startRedisServer({ redis, supervisor, folder, name: `node:${number}`, password: makeRedisPassword() });
  }
}

const OPERATIONS = 2_000;

/** A fake wall clock that advances 1 ms every eight reads, so that timestamps collide as they do under load. */
function steadyClock() {
  let readings = 0;
  return { now: () => 1_700_000_000_000 + (readings++ >> 3) };
}

/** Benchmarks of the hybrid logical clock: timestamping a local event, and receiving a timestamp. */
const clockBenchmarks: readonly MicroBenchmark[] = [
  {
    name: "clock/hlc-now",
    group: "clock",
    unit: "ns",
    summary: "Issues a timestamp for a local event",
    prepare() {
      const clock = new HybridLogicalClock({ node: "fra", clock: steadyClock() });
      return { run: () => timeBenchmarkBatch(OPERATIONS, () => clock.now()) };
    },
  },
  {
    name: "clock/hlc-receive",
    group: "clock",
    unit: "ns",
    summary: "Updates the clock with a received timestamp",
    prepare() {
      const clock = new HybridLogicalClock({ node: "fra", clock: steadyClock() });
      const remote = new HybridLogicalClock({ node: "cai", clock: steadyClock() });
      return {
        run() {
          const stamps = Array.from({ length: OPERATIONS }, () => remote.now());
          return timeBenchmarkBatch(OPERATIONS, (index) => clock.receive(stamps[index] as (typeof stamps)[number]));
        },
      };
    },
  },
];

const HISTOGRAM_OPERATIONS = 20_000;

/** Benchmarks of the latency histogram. */
const measureBenchmarks: readonly MicroBenchmark[] = [
  {
    name: "measure/histogram-record",
    group: "measure",
    unit: "ns",
    summary: `Records one latency out of ${HISTOGRAM_OPERATIONS.toLocaleString("en")}, including the amortized cost of percentiles and encoding`,
    prepare() {
      const values = Float64Array.from(
        { length: HISTOGRAM_OPERATIONS },
        (_, index) => 40_000 + ((index * 7_919) % 2_000_000),
      );
      return {
        run() {
          const startMs = performance.now();
          summariseLatencies(values);
          return { tookMs: performance.now() - startMs, operations: HISTOGRAM_OPERATIONS };
        },
      };
    },
  },
];

/** Benchmarks one Redis round trip, directly and through the idle fault proxy. */
function proxyBenchmarks(servers: BenchServers): readonly MicroBenchmark[] {
  return [
    {
      name: "proxy/direct",
      group: "proxy",
      unit: "µs",
      summary: "SET NX PX, directly to the server",
      prepare: async () => roundTrips((await servers.nodes(1))[0]!),
    },
    {
      name: "proxy/through",
      group: "proxy",
      unit: "µs",
      summary: "SET NX PX, through the fault proxy without a fault",
      ratioTo: "proxy/direct",
      prepare: async () => roundTrips(await servers.behindProxy()),
    },
  ];
}

type ServerLogin = Pick<RedisServer, "host" | "port" | "password">;

function roundTrips({ host, port, password }: ServerLogin): PreparedBenchmark {
  const redis = new Redis({ host, port, password });
  let number = 0;
  return {
    async run() {
      await redis.set(`proxy:${number++ % 1_000}`, "token", "PX", 1_000, "NX");
      return undefined;
    },
    async close() {
      redis.disconnect();
    },
  };
}

const TTL_MS = 30_000;
const KEYS = 1_000;
const BARE = "lock/bare-ioredis";
const RELEASE = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return 0`;

/** Benchmarks each lock's sequential acquire/release cycle against the same two commands in plain ioredis. */
function lockBenchmarks(servers: BenchServers): readonly MicroBenchmark[] {
  const locks = lockRegistry.filter(
    // Skip the `mutex-server` lock: it needs its own server, which only `harness lock` starts.
    ({ name, family, queue }) => (family === "own" || family === "npm") && queue === undefined && name !== MUTEX_SERVER,
  );
  return [bare(servers), ...locks.map(({ name, family }) => cycle(name, family === "npm", servers))];
}

function bare(servers: BenchServers): MicroBenchmark {
  return {
    name: BARE,
    group: "lock",
    unit: "µs",
    summary: "SET NX PX and the release script, using plain ioredis",
    async prepare() {
      const [{ host, port, password }] = (await servers.nodes(1)) as [RedisServer];
      const redis = new Redis({ host, port, password });
      redis.defineCommand("releaseOwn", { numberOfKeys: 1, lua: RELEASE });
      const release = Reflect.get(redis, "releaseOwn") as (key: string, token: string) => Promise<unknown>;
      let number = 0;
      return {
        async run() {
          const key = `bare:${number++ % KEYS}`;
          const token = randomUUID();
          await redis.set(key, token, "PX", TTL_MS, "NX");
          await release.call(redis, key, token);
          return undefined;
        },
        async close() {
          redis.disconnect();
        },
      };
    },
  };
}

function cycle(name: string, onlyByName: boolean, servers: BenchServers): MicroBenchmark {
  return {
    name: `lock/${name}`,
    group: "lock",
    unit: "µs",
    summary: "Acquires and releases a key that is free",
    ratioTo: BARE,
    onlyByName,
    prepare: () => prepareCycle(name, servers),
  };
}

async function prepareCycle(name: string, servers: BenchServers): Promise<PreparedBenchmark> {
  const found = findWorkload("lock", name, ".");
  const { capabilities } = await loadLockAdapter(found);
  const nodes = await servers.nodes(capabilities?.nodes ?? 1);
  const createLock = requireExportedFunction<CreateLock>(
    await loadModule(found.ref.path),
    "createLock",
    found.ref.path,
  );
  const lock = await createLock({
    nodes: nodes.map(({ host, port, password }): LockNode => ({ host, port, db: 0, ...(password && { password }) })),
    keyPrefix: `bench:${name}:`,
    clock: Date,
    options: {},
  });
  const { signal } = new AbortController();
  let number = 0;
  let failed = 0;
  return {
    async run() {
      // Use a new key for each cycle, so that a failed acquire on a slow machine cannot block the next acquire.
      const key = `key:${number++}`;
      const outcome = await lock.acquire(key, TTL_MS, { signal });
      if (outcome.outcome === "refused") throw new Error(`${name} failed to lock a key that nobody held.`);
      if (outcome.outcome === "granted") await lock.release(key, outcome.token);
      else failed += 1;
      return undefined;
    },
    warning: () =>
      failed === 0
        ? undefined
        : `${failed} of ${number} acquisitions of ${name} failed; their time is included in the result.`,
    close: () => lock.close(),
  };
}

/**
 * The benchmark replaces its replica after this many operations, to keep the state as small as in a fuzzing schedule.
 */
const CRDT_OPERATIONS = 64;

/** Measures for each correct data type how long it takes to apply an operation, and to receive a state. */
const crdtBenchmarks: readonly MicroBenchmark[] = crdtRegistry
  .filter(({ family }) => family === "reference" || family === "library")
  .flatMap((entry) => [applies(entry), receives(entry)]);

function common({ name, family, needsPackage }: CrdtEntry, what: string) {
  const onlyByName = family === "library" || needsPackage !== undefined;
  return {
    name: `crdt/${name}/${what}`,
    group: "crdt",
    unit: "µs",
    onlyByName,
  } as const;
}

function applies(entry: CrdtEntry): MicroBenchmark {
  return {
    ...common(entry, "apply"),
    summary: `Applies one of ${CRDT_OPERATIONS} local operations, and reads the value`,
    async prepare() {
      const adapter = await loadEntry(entry);
      const operations = operationsFor(adapter.fields, 0);
      return {
        run() {
          const replica = adapter.create(context(adapter, 0));
          return timeBenchmarkBatch(operations.length, (index) => {
            replica.apply(operations[index] as Operation);
            replica.value();
          });
        },
      };
    },
  };
}

function receives(entry: CrdtEntry): MicroBenchmark {
  return {
    ...common(entry, "receive"),
    summary: `Merges the state of a peer that has applied ${CRDT_OPERATIONS} operations, and reads the value`,
    async prepare() {
      const adapter = await loadEntry(entry);
      const [ours, theirs] = [filled(adapter, 0), filled(adapter, 1)];
      const saved = ours.save();
      const messages = messagesOf(adapter, theirs);
      return {
        run() {
          const replicas = Array.from({ length: 16 }, () => adapter.load(saved, context(adapter, 0), undefined));
          return timeBenchmarkBatch(replicas.length, (index) => {
            const replica = replicas[index] as Replica;
            for (const message of messages) replica.receive(message);
            replica.value();
          });
        },
      };
    },
  };
}

/** Loads a built-in CRDT adapter. The cast is safe because all built-in adapters are synchronous. */
const loadEntry = ({ name, module }: CrdtEntry): Promise<CrdtAdapter> =>
  loadAdapter({ name, path: resolveDistFile(`workloads/${module}.js`) }) as Promise<CrdtAdapter>;

function filled(adapter: CrdtAdapter, index: number): Replica {
  const replica = adapter.create(context(adapter, index));
  for (const operation of operationsFor(adapter.fields, index)) replica.apply(operation);
  return replica;
}

/**
 * The whole state of a replica as messages. It uses a `full` encoding if there is one, otherwise the first encoding.
 */
function messagesOf(adapter: CrdtAdapter, replica: Replica): unknown[] {
  const full = adapter.encodings.find(({ kind }) => kind === "full") ?? adapter.encodings[0];
  if (!full) throw new Error(`${adapter.name} has no encoding`);
  const request = { peer: "fra", since: undefined };
  const ranges = full.kind === "operations" ? Array.from({ length: CRDT_OPERATIONS }, (_, from) => from) : [0];
  return ranges
    .map((from) =>
      replica.export(full.name, { ...request, from, to: full.kind === "operations" ? from + 1 : CRDT_OPERATIONS }),
    )
    .filter((message) => message !== undefined);
}

/** Multi-character region ids, like those that the fuzzer uses. */
const regions = ["fra", "cai"] as const;

function context(adapter: CrdtAdapter, index: number): ReplicaContext {
  let wallMs = 1_700_000_000_000 + index;
  let drawn = index + 1;
  return {
    id: regions[index] ?? "fra",
    index,
    regions,
    number: index + 1,
    locale: "en",
    sharedService: new Map(),
    clock: { now: () => ++wallMs },
    genesis: adapter.genesis?.(),
    random() {
      drawn = (Math.imul(drawn, 1_664_525) + 1_013_904_223) >>> 0;
      return drawn / 2 ** 32;
    },
    reaches: () => true,
    learned: () => {},
  };
}

/** Generates a CRDT benchmark's operations, spread over all fields and a few keys. */
function operationsFor(fields: readonly Field[], region: number): Operation[] {
  return Array.from({ length: CRDT_OPERATIONS }, (_, number) => {
    const field = fields[number % fields.length] as Field;
    const keys = field.keys ?? [""];
    return operation(field, keys[(number >> 2) % Math.min(4, keys.length)] ?? "", number, region);
  });
}

const kinds: Readonly<Record<Field["type"], OperationKind>> = {
  register: "set",
  map: "set",
  set: "add",
  counter: "increment",
  "bounded-counter": "increment",
  list: "insert",
  tree: "insert",
  unique: "claim",
};

function operation(field: Field, key: string, number: number, region: number): Operation {
  const elements = field.type === "set" ? (field.elements ?? DEFAULT_ELEMENTS) : [""];
  const value = "fresh" in field && field.fresh ? field.fresh(2 * number + region) : 2 * number + region;
  return {
    kind: kinds[field.type],
    field: field.name,
    key,
    number,
    value,
    element: elements[number % elements.length] ?? "",
    amount: 1 + (number % 3),
    index: 0,
    parent: "",
    to: "",
  };
}
