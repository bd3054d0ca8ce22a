import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest";
import {
  connectEffectLog,
  type EffectLogClient,
  type EffectLogReader,
  readEffectLog,
} from "../../../harness/lock/run/effect-log.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

let redis: TestRedis;
let reader: EffectLogReader;
const open: { close(): void }[] = [];

beforeAll(async () => {
  redis = await startTestRedis();
  reader = readEffectLog({ host: "127.0.0.1", port: redis.port });
});
beforeEach(() => reader.empty());
afterEach(() => {
  for (const one of open.splice(0)) one.close();
});
afterAll(async () => {
  reader.close();
  await redis.stop();
});

function witness({ enforceFencing = true } = {}): EffectLogClient {
  const client = connectEffectLog({ host: "127.0.0.1", port: redis.port, db: 0 }, { enforceFencing });
  open.push(client);
  return client;
}

const execution = (client: EffectLogClient, name: string, fencingToken?: number) =>
  client.forExecution({
    job: name,
    key: "k",
    execution: `${name}/1@1.1`,
    ...(fencingToken === undefined ? {} : { fencingToken }),
  });

test("a job's side effect is logged once per execution, however often it is sent", async () => {
  const client = witness();
  const first = execution(client, "j1");
  expect(await first.record("e")).toEqual({ first: true, accepted: true });
  expect(await first.record("e")).toEqual({ first: false, accepted: true });
  expect(await execution(client, "j2").record("e")).toEqual({ first: true, accepted: true });
  expect(await reader.entries()).toEqual([
    { execution: "j1/1@1.1", effect: "e", job: "j1", key: "k", outcome: "accepted" },
    { execution: "j2/1@1.1", effect: "e", job: "j2", key: "k", outcome: "accepted" },
  ]);
});

test("each logged write increments its document's version, and records which version its job had read", async () => {
  const client = witness();
  const [a, b, c] = [execution(client, "a"), execution(client, "b"), execution(client, "c")];
  expect(await a.read("d")).toEqual({ value: 0, version: 0 });
  expect(await b.read("d")).toEqual({ value: 0, version: 0 });
  await a.write("d", 1);
  await b.write("d", 1);
  await c.write("d", 7);
  expect(await c.read("d")).toEqual({ value: 7, version: 3 });
  const entries = await reader.entries();
  expect(
    entries.map(({ job, document, value, version, readVersion }) => ({ job, document, value, version, readVersion })),
  ).toEqual([
    { job: "a", document: "d", value: 1, version: 1, readVersion: 0 },
    { job: "b", document: "d", value: 1, version: 2, readVersion: 0 },
    { job: "c", document: "d", value: 7, version: 3, readVersion: undefined },
  ]);
});

test("a write with a fencing token below the highest is rejected, an equal token is accepted, and a resent write gets the same answer", async () => {
  const client = witness();
  expect(await execution(client, "a", 5).writeFenced("d", 10, 5)).toEqual({ first: true, accepted: true });
  const old = execution(client, "b", 4);
  expect(await old.writeFenced("d", 11, 4)).toEqual({ first: true, accepted: false });
  expect(await old.writeFenced("d", 11, 4)).toEqual({ first: false, accepted: false });
  expect(await execution(client, "c", 5).writeFenced("d", 12, 5)).toEqual({ first: true, accepted: true });
  expect(await old.read("d")).toEqual({ value: 12, version: 2 });
  const entries = await reader.entries();
  expect(entries.map(({ outcome, fencingToken, version }) => ({ outcome, fencingToken, version }))).toEqual([
    { outcome: "accepted", fencingToken: 5, version: 1 },
    { outcome: "fenced", fencingToken: 4, version: undefined },
    { outcome: "accepted", fencingToken: 5, version: 2 },
  ]);
});

test("with fencing off, a write with an old token is accepted, and logged as one that would have been rejected", async () => {
  const client = witness({ enforceFencing: false });
  await execution(client, "a", 5).writeFenced("d", 10, 5);
  const old = execution(client, "b", 4);
  expect(await old.writeFenced("d", 11, 4)).toEqual({ first: true, accepted: true });
  expect(await old.read("d")).toEqual({ value: 11, version: 2 });
  expect((await reader.entries()).map(({ outcome }) => outcome)).toEqual(["accepted", "would-refuse"]);
});
