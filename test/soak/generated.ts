import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { prepareLockForSearch } from "../../harness/commands/explore/explore.ts";
import { findMatrixLocks } from "../../harness/commands/workloads.ts";
import { SHORT_RUN_V8_FLAGS } from "../../harness/simulation/process/simulation-process.ts";
import { bundleProgram } from "../bundle.ts";
import type { Recipe } from "../fixtures/locks/recipes.ts";

export interface Answer {
  recipe: Recipe;
  schedules: number;
  /**
   * Describes a wrong verdict, starting with `accused`, `missed` or `false cause`. Undefined if the verdict was
   * correct.
   */
  wrong?: string | undefined;
}

/**
 * Generates locks that are alternately correct and broken, and yields for each whether Holdfast's verdict was correct.
 */
export async function* judgeGeneratedLocks(count: number, seed: number): AsyncGenerator<Answer> {
  const program = await bundleProgram("test/soak/programs/judge-generated.ts");
  // The bundle is treated as a package, so it is not reloaded for each schedule. This is safe because it has no module
  // state.
  const [lock] = await findMatrixLocks([await bundleProgram("test/fixtures/locks/generated.ts")], process.cwd());
  const args = [program, JSON.stringify(await prepareLockForSearch(lock!)), String(seed), String(count)];
  const run = execa(process.execPath, [...SHORT_RUN_V8_FLAGS, ...args], { buffer: false, stderr: "inherit" });
  try {
    for await (const line of createInterface({ input: run.stdout })) yield JSON.parse(line) as Answer;
    await run;
  } finally {
    run.catch(() => {});
    if (run.pid !== undefined) run.kill();
  }
}

/**
 * Requires no findings for correct locks and no wrongly stated causes. 95% of the bugs must be found, under the
 * expected property.
 */
export async function soakGenerated(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      locks: { type: "string", default: "4000" },
      seed: { type: "string", default: "1" },
      minutes: { type: "string", default: "600" },
    },
  });
  const endMs = Date.now() + Number(values.minutes) * 60_000;
  const tally = { sound: 0, accused: 0, broken: 0, missed: 0, "false cause": 0, different: 0, schedules: 0 };
  const recipes = new Set<string>();
  const print = () =>
    console.log(
      Object.entries(tally)
        .map(([name, count]) => `${name}: ${count}`)
        .join(", "),
    );
  for await (const { recipe, schedules, wrong } of judgeGeneratedLocks(Number(values.locks), Number(values.seed))) {
    tally[recipe.mistake === "none" ? "sound" : "broken"] += 1;
    tally.different = recipes.add(JSON.stringify(recipe)).size;
    tally.schedules += schedules;
    if (wrong !== undefined) {
      tally[wrong.split(":")[0] as keyof typeof tally] += 1;
      console.log(`${JSON.stringify(recipe)}\n  ${wrong}`);
    }
    if (Date.now() > endMs) break;
    if ((tally.sound + tally.broken) % 200 === 1) print();
  }
  print();
  return tally.accused + tally["false cause"] > 0 || tally.missed > 0.05 * tally.broken ? 1 : 0;
}
