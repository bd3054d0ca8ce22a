import { cpSync, existsSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { CRASH_STEPS, REDELIVERY, thisPackage, WORKER_TEST } from "./package.ts";
import type { Recorder } from "./record-files.ts";

/** Stores the counterexample of a job that is not idempotent. */
export async function recordRedelivery({ work, find }: Recorder): Promise<void> {
  for (const name of ["add.js", "job.js"])
    cpSync(join(thisPackage, "test/compatibility/programs/redelivery", name), join(work, "jobs", name));
  await find(REDELIVERY, [
    "app",
    "--seed",
    "7",
    "--only-faults",
    "redeliver",
    "--start",
    "node jobs/add.js {id}",
    "--",
    "node",
    "jobs/job.js",
  ]);
  // Newer releases store the search in a subfolder of the run.
  const search = join(work, REDELIVERY, "redeliver");
  if (existsSync(search)) cpSync(search, join(work, REDELIVERY), { recursive: true });
}

/** Stores a crash at each step of a worker that loses its job between two commands. */
export async function recordCrashSteps({ work, find }: Recorder): Promise<void> {
  const worker = "jobs/crash-queue.mjs";
  cpSync(join(thisPackage, "test/fixtures/app/crash-queue.mjs"), join(work, worker));
  await find(CRASH_STEPS, [
    "app",
    "--seed",
    "7",
    "--workers",
    "1",
    "--only-faults",
    "worker-kill",
    "--guarantee",
    "at-least-once",
    "--effect",
    "sent invoice (\\S+)",
    "--env",
    "WAY=two commands",
    "--start",
    `node ${worker} {id}`,
    "--",
    "node",
    worker,
  ]);
}

/**
 * Stores the worker test of a worker that repeats and loses jobs, with the entries that `harness accept` wrote for it.
 */
export async function recordWorkerTest({ work, harness, find }: Recorder): Promise<void> {
  cpSync(join(thisPackage, "test/compatibility/programs/receipts.mjs"), join(work, "jobs/receipts.mjs"));
  const options = ["--seed", "7", "--bullmq", "receipts", "--background-within", "500ms"];
  const args = ["app", ...options, "--", "node", "jobs/receipts.mjs"];
  await find(WORKER_TEST, args);
  await harness(["accept"]);
  renameSync(join(work, "harness.known.yaml"), join(work, WORKER_TEST, "harness.known.yaml"));
  writeFileSync(join(work, WORKER_TEST, "arguments.json"), JSON.stringify(args));
}
