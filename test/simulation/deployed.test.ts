// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { IOREDIS, project, simulationOf } from "../support/simulations/project.ts";
import { exploreProgram, harness, IS_TRUE } from "../support/simulations/search.ts";

test.each([
  ["getDate", {}, "2026-01-14T23:59:54"],
  ["getMonth", {}, "2026-01-31T23:59:54"],
  ["getHours", { TZ: "Asia/Kolkata" }, "2026-01-14T18:29:54"],
])(
  "a simulation finds and replays a bug where Date's %s rolls over during a Redis command (environment %o)",
  async (read, env, start) => {
    const code = `const before = new Date().${read}(); await redis.get("a"); process.send(before === new Date().${read}());`;
    const given = { env, before: 'await sim.sleep("5s")', after: IS_TRUE, options: { faults: "none", schedules: 20 } };
    const { counterexample, replay } = await exploreProgram(code, given);
    expect(new Date(counterexample.schedule.startMs).toISOString()).toContain(start);
    expect((await replay()).status).toBe("failed");
    expect((await exploreProgram(code, { ...given, options: { ...given.options, start: "2026-05-05" } })).status).toBe(
      "passed",
    );
  },
);

const afterError = (loop) =>
  `await redis.evalsha(await redis.script("LOAD", "return 1"), 0).catch(async function spin() { ${loop} });`;
const withFlush = { options: { faults: ["redis-script-flush"] } };

test.each([
  ["commands", 'for (;;) await redis.get("a");', /It sent GET a [\d,]+ times/],
  ["promises", "for (;;) await Date.now();", /blocks the event loop/],
  ["ticks", "process.nextTick(spin);", /blocks the event loop/],
  ["output", 'for (;;) console.log("again");', /blocks the event loop/],
  ["nothing", "for (;;);", /computes for seconds/],
])(
  "an endless loop (body: %s) after a fault is reported as a busy loop, and replays identically",
  async (_, loop, message) => {
    const { counterexample, replay } = await exploreProgram(afterError(loop), withFlush);
    expect(counterexample).toMatchObject({
      property: "no busy loop",
      message: expect.stringMatching(message),
      place: "a.mjs:3",
      schedule: { faults: [{ name: "redis-script-flush" }] },
    });
    expect((await replay()).counterexample.message).toBe(counterexample.message);
  },
);

test("a busy retry loop that ends when the fault heals is reported as 'not guaranteed', not as a failure", async () => {
  const code = 'while (!(await redis.set("a", 1).catch(() => {})));';
  const { status, limits } = await exploreProgram(code, { options: { schedules: 60 }, run: "1m" });
  expect(status).toBe("passed");
  expect(limits.map(({ message }) => message)).toContainEqual(
    expect.stringMatching(/until the faults are healed: a-1 sent SET a, .*\(OOM\).* It sent SET a [\d,]+ times/),
  );
});

test("a busy loop that continues after the fault heals fails the simulation under the default faults", async () => {
  const code = 'await redis.set("a", 1).catch(async () => { for (;;) await redis.get("a"); });';
  const { counterexample, limits } = await exploreProgram(code, { options: { schedules: 60 } });
  expect([counterexample.property, limits]).toEqual(["no busy loop", []]);
});

test("a program that uses two undeclared Redis addresses is UNKNOWN in a new search, but its old counterexample still replays", async () => {
  const code = 'await redis.set("a", 1); process.send(!(await new Redis("cache.example").get("a")));';
  const stored = { schema: "harness.simulation-counterexample/1", simulation: "./a.sim.mjs", seed: 1, faults: [] };
  const cwd = project({
    "a.mjs": `${IOREDIS}\n${code}`,
    "a.sim.mjs": simulationOf(`sim.spawn("./a.mjs"); await sim.run("1s"); ${IS_TRUE}`),
    "stored.json": JSON.stringify({ ...stored, property: IS_TRUE }),
  });
  expect((await harness(cwd, "replay", "stored.json")).counterexample.property).toBe(IS_TRUE);
  expect((await harness(cwd, "explore", "a.sim.mjs")).status).toBe("unknown");
});

test("a loop that spins on Date.now() is UNKNOWN in virtual time, because it would end on a real clock", async () => {
  const loop = "const end = Date.now() + 50; while (Date.now() < end);";
  const { status, properties } = await exploreProgram(afterError(loop), {
    options: { ...withFlush.options, schedules: 5 },
  });
  expect([status, properties.find(({ state }) => state !== "held").message]).toEqual([
    "unknown",
    expect.stringMatching(/spin \(a\.mjs:3.*waits for the clock/),
  ]);
});

test("--time stops a simulation in the middle of a very long schedule, and the result is UNKNOWN", async () => {
  const given = { after: 'await sim.sleep("3000d")', args: ["--time", "1s"] };
  const { status, properties } = await exploreProgram('setInterval(() => console.log("x".repeat(9_000)), 10);', given);
  expect([status, properties[0].message]).toEqual([
    "unknown",
    expect.stringMatching(/One schedule used up the whole search time/),
  ]);
});
