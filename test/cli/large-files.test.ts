// @module-tag long
// @module-tag build

// Each file that a user names is refused by its size, before anything reads it. The files are sparse, so they use no
// disk space.
import { mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { bin, folderForTest } from "../support/run-harness.ts";

const WORKER = "-- node worker.mjs";

test.each([
  "lock --lock ./large.mjs",
  "lock --lock ./large.ts --call withLock(name,work)",
  "lock --lock ./large.py",
  "lock --job ./large.mjs",
  "lock --queue ./large.mjs",
  "lock --check ./large.mjs",
  "lock --faults ./large.yaml",
  "lock --job-time recorded(./large.txt)",
  "lock --known ./large.yaml",
  "lock --reporter ./large.mjs",
  "lock --config ./large.ts",
  "lock --config ./large.json",
  "matrix --lock ./large.mjs",
  "explore --lock ./large.mjs",
  "explore ./large.sim.ts",
  "converge --crdt ./large.ts",
  `app --bullmq mail --postgres ./large.sql ${WORKER}`,
  `app --bullmq mail --postgres migrations ${WORKER} # ./migrations/large.sql`,
  `app --bullmq mail --scenario ./large.mjs ${WORKER}`,
  `app --bullmq mail --effect (sent) --faults ./large.yaml ${WORKER}`,
  `app --scenario ./large.mjs ${WORKER}`,
  `app --virtual --scenario ./large.mjs ${WORKER}`,
  `app --tests true --scenario ./large.mjs ${WORKER}`,
  "proxy --proxies ./large.json",
  "compare ./large.json ./large.json",
  "compare ./large.html ./large.html",
  "replay ./large.json",
  "replay run # ./run/plan.json",
  "report run # ./run/result.json",
  "merge run # ./run/result.json",
  "accept run # ./run/result.json",
  "export run # ./run/history.ndjson",
  "export run # ./run/history.hfb",
])("a 3 GB file is refused: %s", async (line) => {
  const cwd = folderForTest();
  const file = join(cwd, /\.\/[\w./]+/.exec(line)[0]);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, "");
  truncateSync(file, 3e9);
  writeFileSync(join(cwd, "worker.mjs"), "");
  // The limit of 1 GB on each process's memory fails any attempt to read the file whole.
  const limited = ["-c", 'ulimit -d 1000000; exec "$@"', "sh", process.execPath, bin];
  const { exitCode, stderr } = await execa("sh", [...limited, ...line.split(" #")[0].split(" ")], {
    cwd,
    reject: false,
  });
  expect([exitCode, stderr.replace(/\s+/g, " ")]).toEqual([64, expect.stringMatching(/too large.*limit is \d+ MB/)]);
});
