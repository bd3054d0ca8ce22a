// @module-tag long
// @module-tag build

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { latestRun, leftoversOf, startHarness } from "../support/run-harness.ts";
import { PAY, simulationWith } from "../support/simulations/postgres.ts";
import { counter, project, simulationOf, usersServer } from "../support/simulations/project.ts";
import { explore, exploreProgram, harness, IS_TRUE } from "../support/simulations/search.ts";

test("a simulation's counterexample reproduces on real processes, and its replay passes once the bug is fixed", async () => {
  const cwd = project(counter(false));
  const { counterexample } = await explore(cwd, "count.sim.mjs");
  const file = counterexample.replay.split(" ").at(-1);
  const test = join(cwd, "count.test.mjs");
  writeFileSync(
    test,
    readFileSync(join(latestRun(cwd), counterexample.test), "utf8").replace(
      "counterexample }",
      "counterexample, schedules: 50 }",
    ),
  );
  const real = await harness(cwd, "replay", file, "--real");
  expect(real).toMatchObject({ exitCode: 1, mode: "real", counterexample: { steps: counterexample.steps } });
  expect(leftoversOf(`real-`).filter((line) => line.includes(cwd))).toEqual([]);

  writeFileSync(join(cwd, "count.mjs"), counter(true)["count.mjs"]);
  expect(await harness(cwd, "replay", file)).toMatchObject({ exitCode: 0, mode: "replay" });
  await execa(process.execPath, [test], { cwd });
});

test("replay --real never connects to the user's own Redis address, and applies injected faults", async () => {
  const server = await usersServer();
  const cwd = project({
    "a.mjs": `import { Redis } from "ioredis"; const redis = new Redis("rediss://127.0.0.1:${server.port}").on("error", () => {});
      process.on("message", () => redis.set("a", 1).catch(({ message }) => process.send(message)));`,
    "a.sim.mjs": simulationOf(`const [one] = sim.spawn("./a.mjs").processes;
      sim.always("no error", () => assert.equal(sim.messages[0]?.data, undefined));
      await sim.inject("redis-oom"); one.send("write"); await sim.run("60s");`),
  });
  await explore(cwd, "a.sim.mjs");
  expect((await harness(cwd, "replay", "--real")).counterexample.message).toContain("OOM command not allowed");
  expect(server.connections).toBe(0);
});

test.each([
  ["replica-lag", 'await redis.set("a", 1); await pause(); process.send((await replica.get("a")) === "1");'],
  ["redis-oom", 'process.send(await redis.set("a", 1).catch(({ message }) => !message.startsWith("OOM")));'],
  [
    "redis-read-only",
    'process.send(await redis.del("a").then(() => true, ({ message }) => !message.startsWith("READONLY")));',
  ],
  [
    "redis-loading",
    'process.send(await eager.get("a").then(() => true, ({ message }) => !message.startsWith("LOADING")));',
  ],
])(
  "a bug exposed by the fault %s reproduces on real servers, at the simulation's configured start date",
  async (name, work) => {
    const code = `const replica = new Redis("replica.example").on("error", () => {});
    const eager = new Redis({ enableReadyCheck: false, retryStrategy: () => 100 }).on("error", () => {});
    const pause = () => new Promise((resolve) => setTimeout(resolve, 100));
    await new Redis("cache.example").set("a", "other");
    if (new Date().getFullYear() === 2031 && (await redis.exists("a")) === 0) { ${work} }`;
    const redis = [{ address: "replica.example", replicaOf: "localhost" }, { address: "cache.example" }];
    const options = { redis, faults: [name], start: "2031-05-05" };
    const { counterexample, replay } = await exploreProgram(code, { options, after: IS_TRUE });
    expect(counterexample.schedule).toMatchObject({ faults: [{ name }], startMs: Date.UTC(2031, 4, 5) });
    expect(await replay("--real")).toMatchObject({ status: "failed", mode: "real" });
  },
);

test("a fault injected at a SQL COMMIT reproduces with replay --real", async () => {
  const body = `sim.spawn("./pay.mjs"); await sim.inject("reset-after-apply(command=COMMIT, nth=1)"); await sim.run("6s");
    assert.notEqual((await query("table payments")).length, 2);`;
  const cwd = project({ ...PAY, "a.sim.mjs": simulationWith('{ postgres: "./a.sql" }', body) }, ["pg"]);
  expect((await startHarness(["explore", "a.sim.mjs"], cwd)).exitCode).toBe(1);
  expect(await startHarness(["replay", "--real"], cwd)).toMatchObject({ exitCode: 1 });
});

test("a stale read caused by partitioning a Redis replica reproduces with replay --real", async () => {
  const code = `const replica = new Redis("replica.example");
    process.on("message", async () => {
      await redis.set("a", 1); await redis.wait(1, 500); process.send((await replica.get("a")) === "1");
    });`;
  const cwd = project({
    "a.mjs": `import { Redis } from "ioredis"; const redis = new Redis(); ${code}`,
    "a.sim.mjs": `import { defineSimulation } from "holdfast";
      export default defineSimulation(async (sim) => {
        const [one] = sim.spawn("./a.mjs").processes;
        sim.always("the replica has the write", () => sim.messages[0]?.data !== false);
        await sim.inject("partition(target=node:2-node:1)"); one.send("write"); await sim.run("60s");
      }, { redis: [{ address: "replica.example", replicaOf: "localhost" }] });`,
  });
  const found = { property: "the replica has the write", schedule: { faults: [] } };
  expect((await explore(cwd, "a.sim.mjs")).counterexample).toMatchObject(found);
  expect(await harness(cwd, "replay", "--real")).toMatchObject({ mode: "real", counterexample: found });
});
