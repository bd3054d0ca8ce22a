import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { findingTag } from "../../harness/results/causes.ts";
import { type ExploredDefect, type ExploreResult, exploreResultSchema } from "../../harness/results/explore-schema.ts";
import { lockRegistry } from "../../workloads/locks/registry.ts";

const bin = resolve("dist/harness/cli/bin.js");
const folder = resolve("harness-results/defects");

/** The defects listed in docs/defects.md, each given as a prefix of its finding's tag. */
const KNOWN: Readonly<Record<string, readonly string[]>> = {
  "redlock-5": ["validity: dead grant", "hang: acquire"],
  "redlock-5-using": ["hygiene: lost after release"],
  "redlock-universal": ["lost work"],
  "redlock-universal-using": ["hygiene: too many commands"],
  "redlock-universal-redlock": ["liveness", "orphan lock"],
  "redis-semaphore": ["hygiene: unplanned exit"],
  "redis-semaphore-redlock": ["hang: acquire", "hygiene: renewal after release"],
  "simple-redis-mutex": ["ownership: extended"],
  // The matrix detects this bug with a different check than the search does.
  "broken-never-tells": ["exclusion: broken promise"],
};

/**
 * Searches each library and each deliberately broken lock for ten seconds, and reports which known bugs were found.
 * With `--real`, each defect is also replayed on real processes.
 */
export async function soakDefects(args: string[]): Promise<number> {
  const { values, positionals: only } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      seed: { type: "string", default: "1" },
      real: { type: "boolean", default: false },
      "at-once": { type: "string", default: "3" },
    },
  });
  const locks = lockRegistry
    .filter(({ family, queue }) => (family === "npm" || family === "broken") && queue === undefined)
    .filter(({ name, family }) => only.length === 0 || only.includes(name) || only.includes(family));
  const tally = { known: 0, missed: 0, defects: 0, small: 0, real: 0 };
  for (const { name, caughtBy } of locks) {
    const { stdout, stderr } = await harness("explore", "--lock", name, "--seed", values.seed, "--json");
    if (stdout === "") throw new Error(`${name} could not be searched: ${stderr}`);
    const result = exploreResultSchema.parse(JSON.parse(stdout));
    console.log(`${name}: ${result.tried.schedules} schedules`);
    const defects = result.defects.filter(({ inherent }) => !inherent);
    const plans = values.real ? defects.map(({ file }) => join(folder, result.id, file)) : [];
    const happens = await replayAll(plans, Number(values["at-once"]));
    for (const [index, defect] of defects.entries()) {
      const { steps, shrunkInMs = 0 } = defect;
      const isReal = happens[index] === true;
      tally.defects += 1;
      tally.small += Number(steps.length <= 3 && shrunkInMs < 2_000);
      tally.real += Number(isReal);
      const mark = values.real && !isReal ? " NOT ON A REAL REDIS" : "";
      const timing = defect.needsExactTiming ? " (needs exact timing)" : "";
      const slow = shrunkInMs < 2_000 ? "" : ` (shrunk in ${Math.round(shrunkInMs)} ms)`;
      console.log(`  defect${mark}${timing}${slow}: ${tagsOf(defect, result).join(", ")}. ${steps.join(" ")}`);
    }
    for (const { tag, steps } of result.suspicions ?? []) console.log(`  suspicion: ${tag}. ${steps.join(" ")}`);
    for (const known of KNOWN[name] ?? (caughtBy ? [caughtBy.check] : [])) {
      const found = howFound(known, result, caughtBy !== undefined);
      tally.known += 1;
      tally.missed += Number(found === undefined);
      console.log(`  known: ${known}: ${found ?? "MISSED"}`);
    }
  }
  console.log(`${tally.known - tally.missed} of ${tally.known} known mistakes were found.`);
  console.log(`${tally.small} of ${tally.defects} defects were shrunk to at most 3 steps within 2 s.`);
  if (values.real) console.log(`${tally.real} of ${tally.defects} defects happened on a real Redis, too.`);
  return tally.missed > 0 ? 1 : 0;
}

function howFound(known: string, result: ExploreResult, isBroken: boolean): string | undefined {
  // Most broken locks derive from set-nx and inherit its late grant. That does not count as the bug they were written
  // to show.
  const isOwn = ({ tag }: ExploredDefect) => !isBroken || known === "validity" || tag !== "validity: dead grant";
  const timesMs = result.defects
    .filter(
      (defect) => !defect.inherent && isOwn(defect) && tagsOf(defect, result).some((tag) => tag.startsWith(known)),
    )
    .map(({ foundAfterMs }) => foundAfterMs);
  if (timesMs.length > 0) return `a defect after ${Math.round(Math.min(...timesMs))} ms`;
  return result.suspicions?.some(({ tag }) => tag.startsWith(known)) ? "a suspicion" : undefined;
}

const tagsOf = (defect: ExploredDefect, { findings }: ExploreResult) =>
  defect.findings.map((at) => findingTag(findings[at]!));

/** Runs several replays concurrently, because a replay spends most of its time waiting. */
async function replayAll(plans: readonly string[], atOnce: number): Promise<boolean[]> {
  if (plans.length === 0) return [];
  const happens = await Promise.all(plans.slice(0, atOnce).map(happensOnRealRedis));
  return [...happens, ...(await replayAll(plans.slice(atOnce), atOnce))];
}

async function happensOnRealRedis(plan: string): Promise<boolean> {
  const { stderr } = await harness("replay", plan, "--real");
  return stderr.includes("It happens on real processes");
}

const harness = (...args: string[]) => execa(process.execPath, [bin, ...args, "--out", folder], { reject: false });
