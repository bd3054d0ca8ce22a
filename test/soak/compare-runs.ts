import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
} from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { keepLoaded } from "./load.ts";

const CALL = ["--call", "withLock(name, ttlMs, work)"];
const LOCKS = {
  own: ["--lock", "./test/fixtures/locks/changed-lock.mjs", ...CALL],
  redlock: ["--lock", "./test/fixtures/locks/redlock-on-one-server.mjs", ...CALL],
  python: ["--lock", './workloads/bridges/python/redis-py-lock.py(interpreter="/usr/bin/python3")'],
};

/**
 * A changed lock must fail by a metric, and these tests feed none. Unchanged runs keep them, because they could fail
 * falsely.
 */
const ONLY_METRICS = ["--skip-tests", "plain-handler,trials,search"];

export interface PlannedRun {
  lock: keyof typeof LOCKS;
  seed: number;
  /** The value of the lock's LOCK_CHANGE variable, or `none`. */
  change: string;
  machine: "idle" | "busy" | "one-core";
  /** For the change `drift`: how long each acquire spins. */
  spinMs?: number;
}

export interface StoredRun extends PlannedRun {
  report: string;
  exitCode: number | undefined;
  meanRunnable: number;
}

/** Between 11 and 17 runnable processes, changing every five seconds. */
const changingLoad = (): number => 11 + ((3 * Math.floor(Date.now() / 5_000)) % 7);

/** Runs `harness lock`, and adds the run to the list in the folder. */
export async function storeRun(planned: PlannedRun, folder: string, bin: string, duration: string): Promise<void> {
  const { lock, seed, change, machine } = planned;
  const out = join(folder, `${machine}-${change}-${seed}`);
  mkdirSync(folder, { recursive: true });
  const load = keepLoaded(machine === "busy" ? changingLoad : 0);
  const launcher = machine === "one-core" ? ["taskset", "-c", String(seed % availableParallelism())] : [];
  const [file, ...args] = [...launcher, process.execPath, bin, "lock", ...LOCKS[lock], "--duration", duration];
  if (change !== "none") args.push(...ONLY_METRICS);
  const options = { env: { LOCK_CHANGE: change, LOCK_SPIN_MS: planned.spinMs?.toString() }, reject: false };
  const { exitCode } = await execa(file, [...args, "--seed", String(seed), "--out", out], options).finally(load.stop);
  const report = realpathSync(join(out, "latest", "report.html"));
  appendFileSync(
    listOf(folder),
    `${JSON.stringify({ ...planned, report, exitCode, meanRunnable: load.meanRunnable() })}\n`,
  );
}

/** Runs the second step of the generated workflow on two stored runs of unchanged code, and returns its exit code. */
export async function settlePair(
  base: StoredRun,
  head: StoredRun,
  folder: string,
  bin: string,
): Promise<number | undefined> {
  // The code is unchanged, so links to this folder's files serve as the base's checkout.
  using checkout = mkdtempDisposableSync(join(tmpdir(), "holdfast-soak-base-"));
  for (const name of readdirSync(".")) symlinkSync(resolve(name), join(checkout.path, name));
  const load = keepLoaded([base, head].some(({ machine }) => machine === "busy") ? changingLoad : 0);
  const args = [bin, "compare", base.report, head.report, "--settle", checkout.path, "--out", join(folder, "settled")];
  return (await execa(process.execPath, args, { reject: false }).finally(load.stop)).exitCode;
}

/** Reads the runs that are already stored in the folder. */
export function readRuns(folder: string): StoredRun[] {
  if (!existsSync(listOf(folder))) return [];
  const lines = readFileSync(listOf(folder), "utf8").trim().split("\n");
  return lines.map((line) => JSON.parse(line) as StoredRun);
}

const listOf = (folder: string): string => join(folder, "runs.ndjson");
