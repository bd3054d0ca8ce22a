import { cpSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KNOWN_CAUSES, thisPackage } from "./package.ts";
import type { Recorder } from "./record-files.ts";

const LOCK = ["--lock", "./accepted/fails-open.mjs", "--call", "withLock(name, ttlMs, work)"];
const RUNS: Readonly<Record<string, readonly string[]>> = {
  lock: ["explore", ...LOCK, "--seed", "1", "--time", "1ms"],
  replicas: "converge --crdt ./accepted/notes.mjs(bug=clears) --seed 7 --schedules 60 --threads 1".split(" "),
};

/**
 * Stores a failing run of a lock and of replicas, each with its arguments and the entries that `harness accept` wrote
 * for it.
 */
export async function recordKnownCauses({ work, harness, find }: Recorder): Promise<void> {
  cpSync(join(thisPackage, "test/fixtures/known/fails-open.mjs"), join(work, "accepted/fails-open.mjs"));
  cpSync(join(thisPackage, "test/fixtures/converge/apps/notes.mjs"), join(work, "accepted/notes.mjs"));
  for (const [name, args] of Object.entries(RUNS)) {
    await find(join(KNOWN_CAUSES, name), args);
    await harness(["accept"]);
    renameSync(join(work, "harness.known.yaml"), join(work, KNOWN_CAUSES, name, "harness.known.yaml"));
    writeFileSync(join(work, KNOWN_CAUSES, name, "arguments.json"), JSON.stringify(args));
  }
}
