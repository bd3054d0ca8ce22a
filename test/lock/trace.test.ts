// @module-tag gate
// @module-tag build

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished } from "vitest";
import type { TraceDetail } from "../../harness/contracts/history.ts";
import { type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { definitionOf } from "../../harness/faults/registry.ts";
import type { Journal, JournalEntry } from "../../harness/history/journal.ts";
import { startRedisCommandTrace, type TraceRecorder } from "../../harness/lock/trace/node-trace.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { startTopology } from "../../harness/redis/topologies/registry.ts";
import type { RunningTopology } from "../../harness/redis/topologies/topology.ts";
import { test } from "../needs-redis.ts";

let supervisor: Supervisor;
let single: RunningTopology;
let client: Redis;

beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `lock-trace-${process.pid}` });
  const folder = mkdtempSync(join(tmpdir(), "holdfast-trace-"));
  supervisor.ownFolder(folder);
  single = await startTopology.single({ redis: await findRedis({ supervisor }), supervisor, folder });
  const { host, port } = single.nodes[0]!.direct;
  client = new Redis({ host, port, retryStrategy: () => 20, maxRetriesPerRequest: null });
  client.on("error", () => {});
});
afterAll(async () => {
  client?.disconnect();
  await supervisor?.close();
});
beforeEach(() => single.reset());

const RELEASE = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`;

interface Traced {
  recorder: TraceRecorder;
  entries: JournalEntry[];
  details(kind: TraceDetail["kind"]): Record<string, unknown>[];
  /** Each traced command with its sender, such as `SET client` or `DEL lua`. */
  commands(): string[];
  until(fact: () => boolean): Promise<void>;
}

async function trace(isOwnerKnown = () => true): Promise<Traced> {
  const entries: JournalEntry[] = [];
  const journal: Journal = {
    now: () => 0,
    record: (entry) => entries.push(entry),
    recordJson() {},
    flush() {},
    close() {},
  };
  const recorder = await startRedisCommandTrace({
    nodes: single.clientNodes,
    templates: [{ node: 1, db: 0, role: "lock", before: "lock:", after: "" }],
    journal,
    startNs: process.hrtime.bigint(),
    ownersOf: (address) =>
      isOwnerKnown() && address.endsWith(`:${client.stream.localPort}`) ? [{ worker: 2, sinceNs: 0n }] : [],
  });
  onTestFinished(() => recorder.stop(0));
  const details = (kind: TraceDetail["kind"]) =>
    entries.flatMap(({ detail }) => (detail?.kind === kind ? [detail] : []));
  return {
    recorder,
    entries,
    details,
    commands: () =>
      details("command").map(({ command, client: by }) => `${command} ${/^\d/.test(String(by)) ? "client" : by}`),
    async until(fact) {
      while (!fact()) await new Promise((resolve) => setTimeout(resolve, 10));
    },
  };
}

describe("tracing the commands of one Redis node", () => {
  test("the Redis command trace records a lock's commands in the server's order, including those inside Lua scripts", async () => {
    const { recorder, commands, details, entries } = await trace();
    await client.set("lock:a", "t1", "PX", 5000, "NX");
    await client.set("other", "1");
    await client.eval(RELEASE, 1, "lock:a", "t1");
    await recorder.stop(5_000);
    expect(commands()).toEqual(["SET client", "SET client", "EVAL client", "GET lua", "DEL lua"]);
    expect(details("command").map(({ worker }) => worker)).toEqual([2, 2, 2, 2, 2]);
    expect(details("command")[4]).toMatchObject({ physicalKey: "lock:a", scriptArgs: ["lock:a", "t1"], node: 1 });
    expect(details("gap")).toEqual([]);
    // State entries are excluded, because all keys that are read in one poll share a timestamp.
    const times = entries.filter(({ detail }) => detail?.kind !== "state").map(({ atNs }) => atNs!);
    expect(times).toEqual([...new Set(times)].sort((a, b) => a - b));
    // A key that the lock does not declare is also traced, but without a lock name.
    const names = entries.filter(({ detail }) => detail?.kind === "command").map(({ key }) => key);
    expect(names).toEqual(["a", undefined, "a", "a", "a"]);
  });

  test("the Redis command trace records a transaction on a watched key as WATCH, MULTI, its commands and EXEC", async () => {
    const { recorder, commands } = await trace();
    await client.watch("lock:a");
    await client.multi().del("lock:a").exec();
    await recorder.stop(5_000);
    expect(commands()).toEqual(["WATCH client", "MULTI client", "DEL client", "EXEC client"]);
  });

  test("the Redis command trace records key expirations, and polls the remaining keys", async () => {
    const { details, until } = await trace();
    await client.set("lock:a", "t1", "PX", 400);
    await client.set("lock:stays", "t2");
    await until(() => details("expired").length > 0 && details("state").some(({ pttlMs }) => pttlMs === -1));
    expect(details("expired")[0]).toMatchObject({ physicalKey: "lock:a", node: 1 });
    expect(details("state").find(({ physicalKey }) => physicalKey === "lock:stays")).toMatchObject({
      value: "t2",
      pttlMs: -1,
    });
    expect(details("state").find(({ physicalKey }) => physicalKey === "lock:a")).toMatchObject({ value: "t1" });
  });

  test("the Redis command trace orders a polled key value by when the server read it, however late the reply arrives", async () => {
    const { recorder, entries, details, until } = await trace();
    for (let round = 1; round <= 3; round += 1) {
      await client.set("lock:a", `t${round}`, "PX", 60_000);
      await until(() => details("state").some(({ value }) => value === `t${round}`));
      await client.del("lock:a");
    }
    await recorder.stop(5_000);
    const ordered = entries
      .filter(({ detail }) => detail?.serverMs !== undefined)
      .sort((a, b) => a.atNs! - b.atNs!)
      .map(({ detail }) => Number(detail!.serverMs));
    expect(ordered.length).toBeGreaterThanOrEqual(9);
    expect(ordered).toEqual(ordered.toSorted((a, b) => a - b));
    expect(details("watching")).toEqual([{ kind: "watching", node: 1, db: 0, before: "lock:", after: "" }]);
  });

  test("the Redis command trace attributes commands that a fault sends to that fault", async () => {
    const { recorder, commands } = await trace();
    await client.set("lock:a", "t1", "PX", 60_000);
    await definitionOf("redis-clock").inject(
      { nodes: single.nodes, topology: single, workers: [], network: undefined },
      {
        id: "f1",
        name: "redis-clock",
        targets: ["node:1"],
        parameters: { step: 10_000 },
        trigger: { kind: "at", atMs: 0 },
      },
    );
    await single.nodes[0]!.admin.flushall();
    await recorder.stop(5_000);
    expect(commands()).toEqual(["SET client", "EVAL fault", "PTTL fault", "PEXPIRE fault", "FLUSHALL fault"]);
  });

  test("the Redis command trace records a server restart as a gap, and continues after it", async () => {
    const { recorder, commands, details, until } = await trace();
    await client.set("lock:a", "t1", "PX", 60_000);
    await single.nodes[0]!.server!.restart();
    await until(() => details("gap").length > 0);
    expect(details("gap")[0]).toMatchObject({ node: 1 });
    expect(Number(details("gap")[0]!.forNs)).toBeGreaterThan(0);
    await client.set("lock:b", "t2", "PX", 100);
    await until(() => details("expired").length > 0);
    await recorder.stop(5_000);
    expect(commands()).toEqual(["SET client", "SET client"]);
    expect(details("gap")).toHaveLength(1);
  });
});

test("the Redis command trace records which worker owns a connection, even if the proxy reports that after the connection's commands", async () => {
  let isOwnerKnown = false;
  const { recorder, details, until } = await trace(() => isOwnerKnown);
  await client.set("lock:k1", "token");
  await until(() => details("command").length > 0);
  isOwnerKnown = true;
  await recorder.stop(5_000);
  const [{ client: address, worker }] = details("command");
  expect(worker).toBeUndefined();
  expect(details("owners")).toMatchObject([{ node: 1, client: address, owners: [{ worker: 2 }] }]);
});

test("the Redis command trace begins with a reading of the server's clock", async () => {
  const beforeMs = Date.now();
  const { details } = await trace();
  const [{ serverMs }] = details("clock");
  expect(serverMs).toBeGreaterThanOrEqual(beforeMs);
  expect(serverMs).toBeLessThan(Date.now() + 1);
});
