import { appendFileSync, existsSync, mkdirSync, readFileSync, realpathSync } from "node:fs";
import { loadavg } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { keepLoaded } from "./load.ts";

const LOCK = ["--lock", "./test/soak/programs/slowed-lock.mjs"];
const CALL = ["--call", "token = acquire(name, ttlMs); release(name, token)"];
/** A busy run has at least this many runnable processes beside it. */
const BUSY_PROCESSES = 4;

export interface PlannedRun {
  seed: number;
  sleepMs: number;
  isBusy: boolean;
}

export interface StoredRun extends PlannedRun {
  report: string;
  exitCode: number | undefined;
  meanRunnable: number;
  loadAverage: number;
}

/** Runs `harness lock` with its default options, and adds the run to the list in the folder. */
export async function storeRun(planned: PlannedRun, folder: string, bin: string): Promise<StoredRun> {
  const { seed, sleepMs, isBusy } = planned;
  const out = join(folder, `sleep-${sleepMs}-seed-${seed}`);
  mkdirSync(folder, { recursive: true });
  const load = keepLoaded(isBusy ? BUSY_PROCESSES : 0);
  const args = [bin, "lock", ...LOCK, ...CALL, "--seed", String(seed), "--quiet", "--out", out];
  const env = { SLEEP_BEFORE_ACQUIRE_MS: String(sleepMs) };
  const { exitCode } = await execa(process.execPath, args, { env, reject: false }).finally(load.stop);
  const report = realpathSync(join(out, "latest", "report.html"));
  const run = { ...planned, report, exitCode, meanRunnable: load.meanRunnable(), loadAverage: loadavg()[0] ?? 0 };
  appendFileSync(listOf(folder), `${JSON.stringify(run)}\n`);
  return run;
}

/** The runs that the folder has already. */
export function readRuns(folder: string): StoredRun[] {
  if (!existsSync(listOf(folder))) return [];
  const lines = readFileSync(listOf(folder), "utf8").trim().split("\n");
  return lines.map((line) => JSON.parse(line) as StoredRun);
}

const listOf = (folder: string): string => join(folder, "runs.ndjson");
