import { resolve } from "node:path";
import { type HostProcess, hostProcess } from "./host-process.ts";
import type { Access } from "./instance.ts";
import { refusal } from "./refusal.ts";
import type { TestFault, TestRedis, TestRedisAddress, TestRedisOptions } from "./types.ts";

/**
 * Starts a Redis with faults for a test. If the test's process ends without `close`, the Redis ends with it.
 * @example
 * const redis = await testRedis();
 * await redis.fault("black-hole"); // Clients of redis.url now get no answer.
 * await redis.close();
 */
export async function testRedis(options: TestRedisOptions = {}): Promise<TestRedis> {
  const host = hostProcess();
  const named = options?.redisBin ?? process.env.HARNESS_REDIS_BIN;
  const redisBin = typeof named === "string" && named !== "" ? resolve(named) : options?.redisBin;
  const { id, kind, version, nodes, sentinel, access } = await host.call("start", options, redisBin);
  let closed: Promise<void> | undefined;
  const call: HostProcess["call"] = (name, ...args) =>
    closed
      ? Promise.reject(new Error("This testRedis instance is closed. Call testRedis() to create a new one."))
      : host.call(name, ...args);

  async function fault([faults, second]: unknown[], client?: string): Promise<TestFault> {
    // `map` passes an index.
    if (second !== undefined && typeof second !== "number") {
      throw refusal(
        'fault() takes a single string that lists all faults and their parameters, such as "refuse(for=1s), redis-flush".',
      );
    }
    const faultIds = await call("fault", id, faults, client);
    return {
      heal: async () => (closed ? undefined : call("heal", id, faultIds)),
      hasFired: () => call("hasFired", id, faultIds),
    };
  }

  async function heal(given?: unknown): Promise<void> {
    // As a hook it gets the context of the test runner, which is no mistake.
    if (typeof given === "string" || "hasFired" in Object(given)) {
      throw refusal("redis.heal() heals every fault. To heal one, call heal() on the object that fault() returned.");
    }
    await call("heal", id, undefined);
  }

  const close = () => {
    closed ??= host.call("close", id);
    return closed;
  };
  const redis: TestRedis = {
    ...addressOf(nodes[0]!, access),
    kind,
    version,
    nodes: nodes.map((node) => addressOf(node, access)),
    sentinel,
    fault: (...given) => fault(given),
    heal,
    async client() {
      const { name, ...address } = await call("addClient", id);
      return { ...addressOf(address, access), name, fault: (...given) => fault(given, name) };
    },
    commands: () => call("commands", id).then(inThisRealm),
    warnings: () => call("warnings", id).then(inThisRealm),
    advanceClock: (duration) => call("advanceClock", id, duration),
    reset: () => call("reset", id),
    close,
  };
  return redis;
}

function addressOf({ host, port }: { host: string; port: number }, access: Access): TestRedisAddress {
  const { username = "", password, tls } = access;
  const login = password === undefined ? "" : `${encodeURIComponent(username)}:${encodeURIComponent(password)}@`;
  return { url: `${tls ? "rediss" : "redis"}://${login}${host}:${port}`, host, port, ...inThisRealm(access) };
}

/** In jest, a test has other classes `Array` and `Object` than Node itself, and `toStrictEqual` tells them apart. */
const inThisRealm = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value));
