import { cpSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KNOWN_FINDINGS, KNOWN_RUN, SIMULATED, thisPackage } from "./package.ts";
import type { Recorder } from "./record-files.ts";

const queue = ["--effect", "sent invoice (\\S+)", "--start", "node service/enqueue.mjs {id}"];
const orders = ["--request", "POST /orders/{id}"];
const rows = [...orders, "--postgres", "service/schema.sql", "--env", "ROWS=1", "--check", "node service/check.mjs"];
const worker = ["--", "node", "service/worker.mjs"];
const server = ["--", "node", "service/server.mjs"];
const search = ["app", "--virtual", "--seed", "7", "--schedules", "400", "--cores", "1"];

/** Maps each stored folder to the arguments of a failing search. Each search violates a different property. */
const findings: Readonly<Record<string, readonly string[]>> = {
  "app-twice": [...queue, "--env", "SAFE=1", "--skip-faults", "worker-terminate", ...worker],
  "app-stuck": [
    ...queue,
    "--env",
    "GIVES_UP=1",
    "--guarantee",
    "at-most-once",
    "--only-faults",
    "reset,reset-after-apply",
    ...worker,
  ],
  "app-never": [...orders, "--never", "stored /orders/5", ...server],
  "app-rows": [...rows, "--only-faults", "reset,reset-after-apply", ...server],
  "app-rows-killed": [...rows, "--only-faults", "worker-kill", ...server],
  "app-late": [...orders, "--answer-within", "2s", "--env", "TIMEOUT_MS=9000", ...server],
};

/**
 * Stores counterexamples of `app --virtual`, the files that `harness init` generates from the last one, and a known
 * finding.
 */
export async function recordServices({ work, harness, store, find }: Recorder): Promise<void> {
  cpSync(join(thisPackage, "test/fixtures/app/virtual"), join(work, "service"), { recursive: true });
  for (const [name, args] of Object.entries(findings)) await find(join(SIMULATED, name), [...search, ...args]);
  await harness(["init", "--from-app", "--dir", "from-app"]);
  await harness(["init", "--ci"]);

  const lost = ["app", "--virtual", "--seed", "7", "--schedules", "40", "--cores", "1", ...queue];
  const args = [...lost, "--only-faults", "worker-kill", ...worker];
  await find(join(SIMULATED, "app-lost"), args);
  await harness(["accept", "--reason", "The customer asks again"]);
  await store("known", args);
  // If it stayed in the root folder, the known-findings file would apply to every other test of this release.
  mkdirSync(join(work, "known"), { recursive: true });
  renameSync(join(work, "harness.known.yaml"), join(work, KNOWN_FINDINGS));
  writeFileSync(join(work, KNOWN_RUN), JSON.stringify(args));
}

/** Stores a missed and a repeated tick in virtual time, and a repeated tick on real processes. */
export async function recordScheduledJobs({ find }: Recorder): Promise<void> {
  const cron = (fault: string, way: string) => [
    "--effect",
    "report sent",
    "--only-faults",
    fault,
    "--",
    "node",
    "service/cron.mjs",
    way,
  ];
  const nightly = [...search, "--due", "0 0 * * *"];
  await find(join(SIMULATED, "due-missed"), [...nightly, ...cron("worker-kill", "claims")]);
  await find(join(SIMULATED, "due-twice"), [...nightly, ...cron("worker-clock", "releases")]);
  const real = ["app", "--seed", "7", "--due", "3s", "--env", "PERIOD_MS=3000"];
  await find("app-due", [...real, ...cron("worker-clock", "unlocked")]);
}
