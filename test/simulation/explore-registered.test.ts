// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { simulationRegistry } from "../../workloads/simulations/registry.ts";
import { startHarness } from "../support/run-harness.ts";
import { counter, IOREDIS, project, simulationOf } from "../support/simulations/project.ts";
import { explore } from "../support/simulations/search.ts";

test.each(simulationRegistry)(
  "the built-in simulation $name passes, and its broken variant fails with a single fault",
  async ({ name }) => {
    const cwd = project({}, ["bullmq", "pg"]);
    await startHarness(["init", name], cwd);
    const file = `simulations/${name}/${name}.sim.ts`;
    expect((await explore(cwd, `${file}#broken`)).counterexample.schedule.faults).toHaveLength(1);
    expect(await explore(cwd, name, "--schedules", "60")).toMatchObject({ status: "passed", schedules: 60 });
  },
);

/** This worker loses a job only if it is killed again while it recovers from a first kill. */
const recovery = {
  "worker.mjs": `${IOREDIS}
    for (;;) {
      while ((await redis.llen("doing")) > 0) await redis.lpush("todo", await redis.rpop("doing"));
      const job = await redis.lmove("todo", "doing", "RIGHT", "LEFT");
      await new Promise((resolve) => setTimeout(resolve, job ? 50 : 400));
      if (job) { process.send(job); await redis.lrem("doing", 1, job); }
    }`,
  "a.sim.mjs": `${IOREDIS}\n${simulationOf(
    `await redis.lpush("todo", 1, 2, 3); sim.spawn("./worker.mjs");
    await sim.run("1500ms"); await sim.settle("2s");
    assert.equal(new Set(sim.messages.map(({ data }) => data)).size, 3);`,
    { faults: ["worker-kill", "worker-stop"] },
  )}`,
};

test("a simulation search finds a bug that needs two worker kills", async () => {
  const { counterexample } = await explore(project(recovery), "a.sim.mjs");
  expect(counterexample.schedule.faults.map(({ name }) => name)).toEqual(["worker-kill", "worker-kill"]);
});

test("a simulation gives the same result on one and three cores, and Redis data loss fails it only if that fault is requested", async () => {
  const cwd = project({
    "a.mjs": `${IOREDIS} process.send(await redis.set("a", 1));`,
    "a.sim.mjs": `${IOREDIS}\n${simulationOf(`sim.spawn("./a.mjs"); await sim.run("1s"); await sim.settle("9s");
      assert.equal(await redis.get("a"), "1");`)}`,
  });
  const on = async (cores) => {
    const { status, properties, limits, covered } = await explore(
      cwd,
      "a.sim.mjs",
      "--schedules",
      "1500",
      "--cores",
      cores,
    );
    return { status, properties, limits, covered };
  };
  const one = await on("1");
  expect(one).toMatchObject({
    status: "passed",
    limits: [{ message: expect.stringContaining("failed over") }],
    covered: { commandsCovered: 1 },
  });
  expect(await on("3")).toEqual(one);
  expect((await explore(cwd, "a.sim.mjs", "--faults", "redis-failover")).status).toBe("failed");
});

test.each([
  [
    "code that is not deterministic",
    'await redis.set("load", process.cpuUsage().user);',
    "",
    /not deterministic.*a-1 at .* ms: SET load/,
  ],
  [
    "a situation that is never reached",
    'await redis.get("a");',
    'sim.sometimes("never", () => false);',
    /No schedule made this sim.sometimes condition true/,
  ],
  ["a run without commands", "", "", /No process sent a database command/],
  [
    "state in a built-in object",
    'await redis.get("a"); Math.runs = (Math.runs ?? 0) + 1;',
    'sim.always("few", () => !(Math.runs > 5));',
    /did not reproduce in a fresh process/,
  ],
])("a simulation search is UNKNOWN, with the reason, for %s", async (_, code, more, message) => {
  const cwd = project({
    "a.mjs": `${IOREDIS} ${code}`,
    "a.sim.mjs": simulationOf(`sim.spawn("./a.mjs"); ${more} await sim.run("1s");`),
  });
  const { exitCode, properties } = await explore(cwd, "a.sim.mjs", "--schedules", "30");
  expect([exitCode, properties.find(({ state }) => state !== "held").message]).toEqual([
    2,
    expect.stringMatching(message),
  ]);
});

test("a stateful package shared between simulated processes causes no false failure", async () => {
  const cwd = project({
    "node_modules/lodash/index.js": "let id = 0; exports.uniqueId = () => ++id;",
    "a.mjs": `${IOREDIS} import { uniqueId } from "lodash"; await redis.get("a"); process.send(uniqueId());`,
    "a.sim.mjs": simulationOf(
      'sim.spawn("./a.mjs"); await sim.run("1s"); assert.ok(sim.messages.every(({ data }) => data === 1));',
    ),
  });
  expect((await explore(cwd, "a.sim.mjs", "--schedules", "10")).status).toBe("passed");
});

test("toHold shows the counterexample in vitest", async () => {
  const { explore } = await import("../../harness/api/library.ts");
  await import("../../harness/api/vitest.ts");
  const result = await explore({ simulation: "./count.sim.mjs", seed: 1, cwd: project(counter(false)) });
  expect(() => expect(result).toHold()).toThrow(
    /count\.sim\.mjs did not hold.*count-1 +INCR hits.*FAULT.*starts again/s,
  );
});
