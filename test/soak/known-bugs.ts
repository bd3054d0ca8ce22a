import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { type ConvergeFailure, convergeResultSchema } from "../../harness/results/converge-schema.ts";

const bin = resolve("dist/harness/cli/bin.js");
const folder = resolve("harness-results/known-bugs");

/** One row of the table of earlier library versions in test/findings/README.md. */
interface KnownBug {
  affected: string;
  mended: string;
  oracle: string;
}

const BUGS: readonly KnownBug[] = [
  { affected: "yjs@13.2.0", mended: "yjs@13.5.11", oracle: "LOST-UPDATE" },
  { affected: "yjs@13.5.10", mended: "yjs@13.5.11", oracle: "LOST-UPDATE" },
  { affected: "automerge@2.0.2", mended: "automerge@2.0.3", oracle: "LIVE-RELOAD" },
  { affected: "automerge@2.2.1", mended: "automerge@3.0.0", oracle: "DIVERGED" },
  { affected: "automerge@3.1.2", mended: "automerge@3.2.0", oracle: "CRASH" },
  { affected: "automerge@3.2.0", mended: "automerge@3.2.1", oracle: "CRASH" },
  { affected: "automerge@3.2.2", mended: "automerge@3.3.0", oracle: "CRASH" },
  { affected: "loro@1.3.0", mended: "loro@1.7.1", oracle: "CRASH" },
  { affected: "loro@1.13.9", mended: "loro@1.16.4", oracle: "CRASH" },
  { affected: "loro@1.16.4", mended: "loro@1.20.0", oracle: "UNDO" },
];

/**
 * Increasing search durations. Most bugs appear within seconds, so a longer search runs only if the shorter one found
 * nothing.
 */
const TIMES = ["10s", "40s", "3m"];

/**
 * Searches old library versions, installed from the registry, without any hints about their bugs. A bug counts as found
 * if a counterexample passes with the version that fixed it.
 * @param only the affected versions to search, or an empty array for all
 */
export async function soakKnownBugs(only: string[]): Promise<number> {
  let missed = 0;
  for (const bug of BUGS.filter(({ affected }) => only.length === 0 || only.includes(affected))) {
    const startedMs = Date.now();
    const failure = await search(bug);
    if (failure === undefined) missed += 1;
    const found = failure
      ? `${failure.oracle} in schedule ${failure.index}, ${failure.eventsAfter} steps, passes in ${bug.mended}: ${failure.actual.slice(0, 120)}`
      : "not found";
    console.log(`${bug.affected} (${Math.round((Date.now() - startedMs) / 1_000)} s): ${found}`);
  }
  return missed > 0 ? 1 : 0;
}

async function search({ affected, mended, oracle }: KnownBug): Promise<ConvergeFailure | undefined> {
  for (const time of TIMES) {
    const { stdout, stderr } = await harness("converge", "--crdt", affected, "--time", time, "--seed", "1", "--json");
    if (stdout === "") throw new Error(`${affected} could not be searched: ${stderr}`);
    const { id, crdts } = convergeResultSchema.parse(JSON.parse(stdout));
    for (const failure of crdts.flatMap(({ failures }) => failures)) {
      if (failure.oracle !== oracle || failure.file === undefined) continue;
      if (await passesIn(mended, join(folder, id, failure.file))) return failure;
    }
  }
  return undefined;
}

async function passesIn(version: string, counterexample: string): Promise<boolean> {
  const file = join(folder, "in-mended-version.json");
  const crdt = { name: version, argument: version };
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(counterexample, "utf8")), crdt }));
  return (await harness("replay", file)).exitCode === 0;
}

const harness = (...args: string[]) => execa(process.execPath, [bin, ...args, "--out", folder], { reject: false });
