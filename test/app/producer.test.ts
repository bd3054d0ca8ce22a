// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { IOREDIS, project } from "../support/simulations/project.ts";

const FILES = {
  "worker.mjs": `${IOREDIS}
    for (;;) {
      const [, id] = await redis.brpop("parcels", 0);
      await fetch("https://post.example/labels", { method: "POST", body: id });
    }`,
  "add.mjs": `${IOREDIS}
    for (const url of ["https://index.example/parcels", "http://localhost:9200/parcels"]) {
      const response = await fetch(url, { method: "POST", body: process.argv[2], signal: AbortSignal.timeout(10_000) });
      if (!response.ok) throw new Error(url);
    }
    await redis.lpush("parcels", process.argv[2]);
    process.exit();`,
  "stubs.mjs": 'export default { services: { "localhost:9200": () => Response.json({}) } };',
};

test("the outside and local calls of --start are answered, and are not the job's effects", async () => {
  const options = ["--only-faults", "redeliver", "--bail", "--scenario", "stubs.mjs", "--start", "node add.mjs {id}"];
  const { stdout, stderr } = await startHarness(
    ["app", "--json", ...options, "--", "node", "worker.mjs"],
    project(FILES),
  );
  expect(JSON.parse(stdout || "{}").worker?.job?.calls, stdout + stderr).toEqual(["POST post.example/labels"]);
});
