// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { carelessProject, harness, SYSTEMS } from "../support/sandbox.ts";

test.each(SYSTEMS)("with %s, nothing leaves the real trials of harness explore", async (_, chooseSystem) => {
  const lock = `import "./careless.mjs";\n${readFileSync("examples/lock/lock.ts", "utf8")}`;
  const { cwd, listHarm, countLoads } = await carelessProject({ "lock.ts": lock }, ["pg", "bullmq"]);
  const call = ["--lock", "./lock.ts", "--call", "withLock(name, ttlMs, work)"];
  const { said } = await harness(["explore", ...call, "--schedules", "1"], cwd, chooseSystem());
  expect(said).toMatch(/PASSED|FAILED|UNKNOWN/);
  expect([listHarm(), countLoads() > 0]).toEqual([[], true]);
});
