// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { IOREDIS, project, simulationOf } from "../support/simulations/project.ts";
import { explore } from "../support/simulations/search.ts";

const crashing = (code) =>
  explore(
    project({
      "a.mjs": `${IOREDIS} await redis.get("a"); ${code}`,
      "a.sim.mjs": simulationOf('sim.spawn("./a.mjs"); await sim.run("1s");'),
    }),
    "a.sim.mjs",
  );

test("a crash that occurs only in virtual time is UNKNOWN and attributed to the simulator", async () => {
  // Running code takes no virtual time, so this program throws only in the simulator.
  const code =
    'const since = performance.now(); Buffer.alloc(1e7, 1); if (performance.now() === since) throw new Error("no time");';
  const { status, properties } = await crashing(code);
  expect([status, properties[0].message]).toEqual([
    "unknown",
    expect.stringMatching(/simulation is probably at fault.*crashed: no time \(a\.mjs:\d+\)/),
  ]);
});

test("a crash in virtual time is UNKNOWN if the confirming run on real processes does not crash, but is stopped by an unsupported API", async () => {
  const code = `const since = performance.now(); Buffer.alloc(1e7, 1); if (performance.now() === since) throw new Error("no time");
    process.getBuiltinModule("child_process").execSync("true");`;
  const { status, properties } = await crashing(code);
  expect([status, properties[0].message]).toEqual([
    "unknown",
    expect.stringMatching(/simulation may be at fault.*child_process\.execSync.*crashed: no time/),
  ]);
});

test("a virtual-time crash that also occurs in a real process fails the program", async () => {
  expect(await crashing('throw new Error("always");')).toMatchObject({ status: "failed", warnings: [] });
});
