// Exports broken_NAME and fixed_NAME for each pair. Hyphens in a pair's name become underscores.
const assert = require("node:assert/strict");
const { defineSimulation } = require("holdfast");
const { Redis } = require("ioredis");

for (const [name, { setup, check, count = 1 }] of Object.entries(require("./pairs.cjs"))) {
  for (const version of ["broken", "fixed"]) {
    exports[`${version}_${name.replaceAll("-", "_")}`] = defineSimulation(async (sim) => {
      const redis = new Redis(sim.redis.url, { maxRetriesPerRequest: null }).on("error", () => {});
      await setup?.(redis);
      sim.spawn("./program.cjs", { count, args: [name, version] });
      await sim.run("4s");
      await sim.settle("15s");
      assert.ok(await check(redis), name);
    });
  }
}
