// Measures how often `converge` gives the wrong verdict on generated designs. test/fixtures/generated-replicas contains
// the designs, and the witnesses: fixed scenarios that determine, without Holdfast, whether a design is broken.
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { runConverge } from "../../harness/converge/run-converge.ts";
import { drawRecipes, type Recipe } from "../fixtures/generated-replicas/recipes.ts";
import { listWitnesses } from "../fixtures/generated-replicas/witness.mjs";

const MIN_SHARE_FOUND = 0.95;

interface Answer {
  status: string;
  /** The witnesses that show the design to be broken. Empty for a correct design. */
  witnesses: string[];
  schedules: number;
}

/** @param schedules the number of schedules to run, or undefined to search for the default time */
export async function judgeDesign(recipe: Recipe, seed: number, schedules: number | undefined): Promise<Answer> {
  const ref = { name: "design", path: resolve("test/fixtures/generated-replicas/design.mjs"), options: { ...recipe } };
  // The first failure decides the verdict, so the rest of the search is skipped.
  const found = new AbortController();
  const { status, crdts } = await runConverge({
    crdts: [ref],
    seed,
    schedules,
    threads: 1,
    signal: found.signal,
    onProgress: ({ failed }) => failed > 0 && found.abort(),
  });
  return { status, witnesses: await listWitnesses(recipe), schedules: crdts[0]!.schedules };
}

export async function soakGeneratedReplicas(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      designs: { type: "string", default: "100" },
      seed: { type: "string", default: "1" },
      schedules: { type: "string" },
    },
  });
  const seed = Number(values.seed);
  const broken: Answer[] = [];
  const sound: Answer[] = [];
  for (const [index, recipe] of (await drawRecipes(Number(values.designs), seed)).entries()) {
    const answer = await judgeDesign(recipe, seed + index, values.schedules ? Number(values.schedules) : undefined);
    const { status, witnesses, schedules } = answer;
    (witnesses.length > 0 ? broken : sound).push(answer);
    console.log(`${status} after ${schedules} schedules: ${witnesses.join("; ") || "sound"}`);
    if (status !== (witnesses.length > 0 ? "failed" : "passed"))
      console.log(`  Wrong verdict with seed ${seed + index}: ${JSON.stringify(recipe)}`);
  }
  const found = broken.filter(({ status }) => status === "failed").length;
  const passed = sound.filter(({ status }) => status === "passed").length;
  console.log(
    `${found} of ${broken.length} broken designs failed, and ${passed} of ${sound.length} sound ones passed.`,
  );
  return found >= MIN_SHARE_FOUND * broken.length && passed === sound.length ? 0 : 1;
}
