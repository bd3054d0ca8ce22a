// Checks the race condition search against an independent judge that uses a different method.
// test/fixtures/generated-services contains the services and the judge.
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { groupBy } from "../../harness/core/collections.ts";
import { MAIN_DATABASE, SUPERUSER } from "../../harness/postgres/address.ts";
import { startAndSetUp } from "../../harness/postgres/start-plain.ts";
import type { HttpRouteOutcome } from "../../harness/results/simulation-schema.ts";
import { withRedis } from "../bench/redis.ts";
import { writeSchema } from "../fixtures/generated-services/data.mjs";
import { drawRecipes, type Recipe } from "../fixtures/generated-services/recipes.ts";

/** The number of services that share one process and one Holdfast run. */
const SERVICES_OF_A_RUN = 20;
const BIN = "dist/harness/cli/bin.js";

export interface Answer {
  recipe: Recipe;
  verdict: "PASSED" | "FAILED" | "UNKNOWN";
  detail: string | undefined;
  /** How the independent judge provoked a wrong outcome, or undefined if it found none. */
  conviction: "plain" | "with random waits" | "beside its neighbour" | undefined;
}

function askJudge(cwd: string): Promise<Record<string, Answer["conviction"]>> {
  return withRedis(async ({ host, port }, _installation, supervisor) => {
    const postgres = await startAndSetUp({ files: ["schema.sql"] }, join(cwd, "schema.sql"), supervisor);
    try {
      const env = {
        DATABASE_URL: `postgres://${SUPERUSER}@localhost/${MAIN_DATABASE}?host=${postgres.folder}`,
        REDIS_URL: `redis://${host}:${port}`,
      };
      return JSON.parse((await execa(process.execPath, ["judge.mjs"], { cwd, env })).stdout);
    } finally {
      postgres.end();
    }
  });
}

/**
 * Derives the verdict that a run with only this service's routes would have. A service with no routes in the result
 * passes.
 */
function readVerdict(routes: HttpRouteOutcome[], { name }: Recipe): Pick<Answer, "verdict" | "detail"> {
  const own = routes.filter(({ route }) => route.includes(`/${name}/`));
  const wrong = own.find(({ grade }) => grade.startsWith("wrong"));
  if (wrong) return { verdict: "FAILED", detail: wrong.detail };
  const leftOut = own.find(({ grade }) => grade === "left out");
  if (leftOut) return { verdict: "UNKNOWN", detail: leftOut.detail };
  return { verdict: "PASSED", detail: own.map(({ route, grade }) => `${route}: ${grade}`).join(", ") || "no route" };
}

/** Runs Holdfast and the independent judge on services that share one process. */
export async function judgeServices(recipes: Recipe[], bin = BIN): Promise<Answer[]> {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-generated-"));
  try {
    cpSync("test/fixtures/generated-services", cwd, { recursive: true });
    symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
    writeFileSync(join(cwd, "recipes.json"), JSON.stringify(recipes));
    writeFileSync(join(cwd, "schema.sql"), writeSchema(recipes));
    const convictions = await askJudge(cwd);
    const options = "--json --seed 1 --workers 1 --faults none --postgres schema.sql".split(" ");
    const words = [resolve(bin), "app", ...options, "--tests", "node tests.mjs", "--", "node", "server.mjs"];
    const { stdout, stderr } = await execa(process.execPath, words, { cwd, reject: false });
    const { routes } = JSON.parse(stdout || "{}");
    return recipes.map((recipe) => ({
      recipe,
      ...(routes ? readVerdict(routes, recipe) : { verdict: "UNKNOWN", detail: stderr.slice(-500) }),
      conviction: convictions[recipe.name],
    }));
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

function nameOutcome({ verdict, conviction }: Answer): string {
  return `${verdict}, ${conviction ? `convicted (${conviction})` : "not convicted"}`;
}

export const isMissed = ({ verdict, conviction }: Answer): boolean => verdict === "PASSED" && conviction !== undefined;

/**
 * No service that the judge found faulty may pass, and at most one service in twenty may be UNKNOWN. A FAILED verdict
 * that the judge did not confirm is printed for manual review.
 */
export async function soakGeneratedServices(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      services: { type: "string", default: "300" },
      seed: { type: "string", default: "1" },
      bin: { type: "string", default: BIN },
    },
  });
  const answers: Answer[] = [];
  // Each run has only one kind of fixtures, so that a kind that Holdfast cannot handle does not affect the others.
  const recipes = await drawRecipes(Number(values.services), Number(values.seed));
  for (const alike of groupBy(recipes, ({ fixtures }) => fixtures).values())
    while (alike.length > 0)
      for (const answer of await judgeServices(alike.splice(0, SERVICES_OF_A_RUN), values.bin)) {
        answers.push(answer);
        if (answer.verdict !== (answer.conviction ? "FAILED" : "PASSED"))
          console.log(`${nameOutcome(answer)}: ${Object.values(answer.recipe).join(", ")}\n  ${answer.detail}`);
      }
  for (const [outcome, same] of groupBy(answers, nameOutcome)) console.log(`${same.length} ${outcome}`);
  const unknown = answers.filter(({ verdict }) => verdict === "UNKNOWN");
  return answers.some(isMissed) || unknown.length > answers.length / 20 ? 1 : 0;
}
