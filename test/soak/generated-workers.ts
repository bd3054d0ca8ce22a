// Checks the crash test and `redeliver` against generated workers. test/fixtures/generated-workers computes the
// expected results.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { isDeepStrictEqual, parseArgs } from "node:util";
import { execa } from "execa";
import {
  canRepeat,
  computeCrashes,
  drawRecipe,
  isForbidden,
  type Recipe,
} from "../fixtures/generated-workers/recipes.ts";

const BIN = "dist/harness/cli/bin.js";

async function runWorker(recipe: Recipe, fault: string, bin: string) {
  const out = mkdtempSync(join(tmpdir(), "holdfast-generated-"));
  const options = [
    ...`app --json --quiet --listen 0 --only-faults ${fault} --guarantee ${recipe.guarantee}`.split(" "),
    ...(fault === "redeliver" ? [] : ["--workers", "1", "--jobs", "1"]),
    "--out",
    out,
    "--env",
    `RECIPE=${JSON.stringify(recipe)}`,
    "--start",
    "node worker.mjs {id}",
    ...(recipe.store === "redis"
      ? ["--effect-http", "path"]
      : ["--postgres", "schema.sql", "--effect-sql", "SELECT id FROM receipts"]),
  ];
  const { stdout, stderr } = await execa(process.execPath, [resolve(bin), ...options, "--", "node", "worker.mjs"], {
    cwd: "test/fixtures/generated-workers",
    reject: false,
  });
  rmSync(out, { recursive: true, force: true });
  return stdout ? JSON.parse(stdout) : { statusReason: stderr };
}

const toHarm = ({ outcome }) => (["lost", "half-done"].includes(outcome) ? "missing" : outcome);

/**
 * Runs the crash test and checks the result of every step, because the overall verdict could hide a missed defect
 * behind a found one.
 */
export async function crashWorker(recipe: Recipe, bin = BIN) {
  const result = await runWorker(recipe, "worker-kill", bin);
  const steps = computeCrashes(recipe);
  const failsAtStep = steps.some((harm) => isForbidden(recipe, harm));
  const losesBatch = recipe.acknowledgesBatch && isForbidden(recipe, "missing");
  return {
    result,
    expected: {
      steps,
      status: failsAtStep || losesBatch ? "failed" : "passed",
      triesBatch: !failsAtStep && recipe.batchSize > 1,
    },
    seen: {
      steps: result.crashSteps?.steps.map(toHarm),
      status: result.status,
      triesBatch: result.crashSteps?.otherCrashes?.some(({ kind }) => kind !== "twice") === true,
    },
  };
}

export async function redeliverToWorker(recipe: Recipe, bin = BIN) {
  const result = await runWorker(recipe, "redeliver", bin);
  const status = canRepeat(recipe) && isForbidden(recipe, "repeated") ? "failed" : "passed";
  return { result, expected: { status }, seen: { status: result.status } };
}

export async function soakGeneratedWorkers(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      workers: { type: "string", default: "60" },
      first: { type: "string", default: "1" },
      seed: { type: "string", default: "1" },
      redeliver: { type: "boolean" },
      bin: { type: "string", default: BIN },
    },
  });
  let wrong = 0;
  for (let index = Number(values.first); index < Number(values.first) + Number(values.workers); index++) {
    const recipe = drawRecipe(Number(values.seed), index);
    const { result, expected, seen } = await (values.redeliver ? redeliverToWorker : crashWorker)(recipe, values.bin);
    const isRight = isDeepStrictEqual(seen, expected);
    console.log(
      `${index} ${isRight ? "right" : "WRONG"} ${JSON.stringify({ expected, seen, durationMs: result.durationMs })}`,
    );
    if (isRight) continue;
    wrong += 1;
    const steps = result.crashSteps?.steps.map(({ after, differences = [] }) => [
      after,
      ...differences.map(({ text }) => text),
    ]);
    console.log(`  ${JSON.stringify({ recipe, steps, reason: result.statusReason, leftOut: result.leftOut })}`);
  }
  return wrong > 0 ? 1 : 0;
}
