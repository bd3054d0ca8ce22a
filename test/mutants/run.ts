// npm run mutants -- [PATH ...] [--sample N] [--seed N] [--at-once N] [--verbose]
import { randomInt } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative, resolve } from "node:path";
import { parseArgs } from "node:util";
import { z } from "zod";
import { Stryker, vitestRunner } from "../tools/stryker.ts";
import { type Area, areas } from "./areas.ts";
import { identify, NOT_DRAWN } from "./only-sample.mjs";
import { drawSample, emptiesSentence, listFiles, listMutants, type Mutant } from "./sample.ts";

const LEAST_SHARE = 0.9;
const CAUGHT = ["Killed", "Timeout"];
const MISSED: Record<string, string> = { Survived: "survived", NoCoverage: "no test runs it" };

function refuse(message: string): never {
  console.error(`${message}\nUsage: npm run mutants -- [PATH ...] [--sample N] [--seed N] [--at-once N] [--verbose]`);
  process.exit(64);
}

function readArguments() {
  const text = { type: "string" } as const;
  const count = z.coerce.number().int().positive();
  const schema = z.object({
    sample: count.default(200),
    seed: z.coerce.number().int().default(randomInt(1e6)),
    "at-once": count.default(1),
    verbose: z.boolean().default(false),
  });
  try {
    const parsed = parseArgs({
      allowPositionals: true,
      options: { sample: text, seed: text, "at-once": text, verbose: { type: "boolean" } },
    });
    return { ...schema.parse(parsed.values), paths: parsed.positionals };
  } catch (error) {
    return refuse(error instanceof z.ZodError ? z.prettifyError(error) : String(error));
  }
}

interface Result {
  status: string;
  statusReason?: string | undefined;
}

const tempDirName = mkdtempSync(join(tmpdir(), "holdfast-mutants-"));
process.once("exit", () => rmSync(tempDirName, { recursive: true, force: true }));

/** Runs Stryker, which mutates only a temporary copy of the checkout. Returns Stryker's status for each mutant. */
async function testMutants({ tests }: Area, mutants: Mutant[], concurrency: number): Promise<Map<string, Result>> {
  process.env.HOLDFAST_MUTANT_TESTS = JSON.stringify(tests);
  const results = await new Stryker({
    mutate: mutants.map(
      ({ fileName, location: { start, end } }) =>
        `${relative(".", fileName)}:${start.line + 1}:${start.column}-${end.line + 1}:${end.column}`,
    ),
    plugins: [vitestRunner, resolve("test/mutants/only-sample.mjs")],
    checkers: ["only-sample"],
    sample: mutants.map(identify),
    testRunner: "vitest",
    vitest: { configFile: "test/mutants/vitest.config.ts", related: false },
    ignorePatterns: ["/docs", "/harness-results", "/test/compatibility"],
    disableTypeChecks: false,
    // The timeout is generous, because a mutant whose run is merely slow would otherwise count as caught.
    timeoutMS: 60_000,
    reporters: process.stdout.isTTY ? ["progress"] : [],
    logLevel: "error" as never,
    tempDirName,
    concurrency,
  }).runMutationTest();
  const fromZero = ({ line, column }: Mutant["location"]["start"]) => ({ line: line - 1, column: column - 1 });
  return new Map(
    results
      .filter(({ statusReason }) => statusReason !== NOT_DRAWN)
      .map(({ location: { start, end }, ...result }) => [
        identify({ ...result, location: { start: fromZero(start), end: fromZero(end) } }),
        result,
      ]),
  );
}

function describeMutant({ fileName, location, original, replacement }: Mutant, fate: string): string {
  const oneLine = (code: string) => code.replace(/\s+/g, " ").replace(/^(.{110}).+/, "$1…");
  const place = `${relative(".", fileName)}:${location.start.line + 1}:${location.start.column + 1}`;
  return `${place} ${fate}\n  - ${oneLine(original)}\n  + ${oneLine(replacement)}`;
}

const { paths, sample: size, seed, "at-once": atOnce, verbose } = readArguments();
const deciding = areas.flatMap(({ sources }) => sources.flatMap(listFiles)).sort();
const isIn = (file: string, path: string) => `${file}/`.startsWith(`${resolve(path)}/`);
for (const path of paths)
  if (!deciding.some((file) => isIn(file, path))) refuse(`${path} has no file that test/mutants/areas.ts lists.`);

const all = await listMutants(deciding.filter((file) => paths.length === 0 || paths.some((path) => isIn(file, path))));
const candidates = all.filter((mutant) => !emptiesSentence(mutant));
const sample = drawSample(candidates, size, seed);
console.log(`Testing ${sample.length} of ${candidates.length} mutants, with --seed ${seed}.`);
console.log(`Left out: ${all.length - candidates.length} more that empty a string of four or more words.\n`);

const statuses: string[] = [];
for (const area of areas) {
  const mutants = sample.filter(({ fileName }) => area.sources.some((path) => isIn(fileName, path)));
  if (mutants.length === 0) continue;
  const results = await testMutants(area, mutants, atOnce);
  for (const mutant of mutants) {
    const { status = "no result", statusReason = "" } = results.get(identify(mutant)) ?? {};
    statuses.push(statusReason.startsWith("Test timed out") ? "Timeout" : status);
    if (!CAUGHT.includes(status))
      console.log(describeMutant(mutant, MISSED[status] ?? `could not be tested (${status})`));
    else if (verbose) console.log(describeMutant(mutant, `caught: ${statusReason.split("\n")[0] || status}`));
  }
}

const caught = statuses.filter((status) => CAUGHT.includes(status)).length;
const endless = statuses.filter((status) => status === "Timeout").length;
const share = caught / sample.length;
console.log(
  `\nCaught ${caught} of ${sample.length} (${(100 * share).toFixed(1)} %), ${endless} of them because the tests did not end.`,
);
process.exitCode = share >= LEAST_SHARE ? 0 : 1;
