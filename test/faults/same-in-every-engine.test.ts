// @module-tag gate
// @module-tag build

// A fault has one name and one meaning. Each fault below goes through every engine that has it, and must do the same to
// a key, a cached script and an open connection.
import { fork } from "node:child_process";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { writeFault } from "../../harness/contracts/command-fault.ts";
import { COMMAND_FAULTS, SEARCH_FAULTS } from "../../harness/contracts/search-faults.ts";
import { childProcessRpcPort, RpcChannel } from "../../harness/core/channel.ts";
import { faultNamed } from "../../harness/faults/registry.ts";
import { MODEL_FAULTS } from "../../harness/test-redis/simulated-server.ts";
import { testRedis } from "../../harness/test-redis/test-redis.ts";
import { hasRedis } from "../needs-redis.ts";
import { IOREDIS, project, simulationOf } from "../support/simulations/project.ts";

const UNHARMED = { key: "kept", script: "kept", connection: "open" };
const DISCONNECTED = { ...UNHARMED, connection: "closed" };
const RESTARTED = { ...DISCONNECTED, script: "lost" };
const EMPTIED = { ...RESTARTED, key: "lost" };

const MEANINGS = {
  "delay-request": UNHARMED,
  "delay-reply": UNHARMED,
  partition: UNHARMED,
  reset: DISCONNECTED,
  "reset-after-apply": DISCONNECTED,
  refuse: DISCONNECTED,
  "redis-oom": UNHARMED,
  "redis-read-only": UNHARMED,
  "redis-misconf": UNHARMED,
  "redis-script-flush": { ...UNHARMED, script: "lost" },
  "redis-restart": RESTARTED,
  "redis-loading": RESTARTED,
  "redis-kill(emptied=no)": RESTARTED,
  "redis-kill": EMPTIED,
  "redis-restart(emptied=yes)": EMPTIED,
  "managed-failover(old=closed)": DISCONNECTED,
};

/** The faults that this probe cannot compare, because they act on a worker or need other servers. */
const NOT_PROBED = /^worker-|^postgres-|-handshake$|^replica-lag$|^redis-failover$|^managed-failover$/;
const COMMAND_FAULT = /^delay-|^reset-after-apply$/;
const FAULT_MS = 200;

test("each fault of a search has a meaning here, unless the probe cannot see it", () => {
  expect(COMMAND_FAULTS.filter((name) => !NOT_PROBED.test(name) && !(name in MEANINGS))).toEqual([]);
});

const toVariant = (name) => ({ name, ...(SEARCH_FAULTS[name].written.ms && { ms: FAULT_MS }) });

/** Writes the fault as a plan. A fault of commands hits the probe's INCR, and any other begins at once. */
function toPlan(name) {
  const written = name in SEARCH_FAULTS ? writeFault(toVariant(name)) : name;
  const [bare, parameters] = written.split(/[()]/);
  const needsLength = faultNamed(bare).lasts && !written.includes("for=");
  const all = [parameters, COMMAND_FAULT.test(name) && "command=INCR", needsLength && `for=${5 * FAULT_MS}ms`];
  return `${bare}(${all.filter(Boolean).join(", ")})`;
}

describe("in virtual time", () => {
  const child = fork(resolve("dist/harness/simulation/virtual/entry.js"), {
    serialization: "advanced",
    execArgv: [],
    stdio: "ignore",
  });
  const channel = new RpcChannel(childProcessRpcPort(child, "The simulation"), { pulse() {} });
  afterAll(() => child.kill("SIGKILL"));

  const PROBE = `${IOREDIS}
    redis.on("error", () => {});
    const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
    const sha = await redis.script("LOAD", "return 1");
    await redis.set("key", "1");
    let connection = "open";
    redis.once("close", () => { connection = "closed"; });
    await sleep(1_000);
    await redis.incr("n").catch(() => {});
    await sleep(3_000);
    const [key, [script]] = [await redis.get("key"), await redis.script("EXISTS", sha)];
    console.log(JSON.stringify({ key: key ? "kept" : "lost", script: script ? "kept" : "lost", connection }));`;

  async function probe(step, faults) {
    const body = `sim.spawn("./a.mjs"); await sim.run("950ms"); ${step}; await sim.run("9s");`;
    const folder = project({ "a.sim.mjs": simulationOf(body), "a.mjs": PROBE });
    const simulation = { file: join(folder, "a.sim.mjs"), member: "default" };
    const order = { schedule: { seed: 1, faults }, keeps: "timeline" };
    const { timeline, struck } = await channel.call("run", simulation, order);
    expect(struck).toHaveLength(faults.length);
    return JSON.parse(timeline.entries.find(({ kind }) => kind === "output").text);
  }

  // `harness lock --virtual` and the lock search inject a plan in the same way.
  test.each(Object.keys(MEANINGS))("a plan's %s has its meaning", async (name) => {
    expect(await probe(`await sim.inject("${toPlan(name)}")`, [])).toEqual(MEANINGS[name]);
  });

  // `harness app --virtual` runs this search, with the same names.
  test.each(COMMAND_FAULTS.filter((name) => name in MEANINGS))("a search's %s has its meaning", async (name) => {
    const at = { process: "a-1", command: "INCR n", nth: 1 };
    expect(await probe("", [{ ...toVariant(name), at }])).toEqual(MEANINGS[name]);
  });
});

// `harness lock` and `harness app` inject a plan with the same driver as `testRedis` does.
describe.each(hasRedis ? ["real", "simulated"] : ["simulated"])("with testRedis and a %s server", (server) => {
  function isAvailable(name) {
    const { group, name: bare } = faultNamed(name.split("(")[0]);
    return server === "real" || group === "network" || MODEL_FAULTS.includes(bare);
  }

  test.each(Object.keys(MEANINGS).filter(isAvailable))("%s has its meaning", async (name) => {
    const redis = await testRedis({ server, clusterWarning: false });
    const client = new Redis(redis.url, { retryStrategy: () => 5, maxRetriesPerRequest: null }).on("error", () => {});
    onTestFinished(() => {
      client.disconnect();
      return redis.close();
    });
    const sha = await client.script("LOAD", "return 1");
    await client.set("key", "1");
    let connection = "open";
    client.once("close", () => {
      connection = "closed";
    });
    const fault = await redis.fault(toPlan(name));
    await Promise.race([client.incr("n").catch(() => {}), sleep(FAULT_MS)]);
    await fault.heal();
    const [key, [script]] = [await client.get("key"), await client.script("EXISTS", sha)];
    expect({ key: key ? "kept" : "lost", script: script ? "kept" : "lost", connection }).toEqual(MEANINGS[name]);
  });
});
