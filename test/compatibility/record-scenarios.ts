import { cpSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { KNOWN_FINDINGS, KNOWN_RUN, SIMULATED, WARM } from "./package.ts";
import type { Recorder } from "./record-files.ts";

const search = (schema: string, server: string): string[] => [
  "app",
  "--virtual",
  "--seed",
  "7",
  "--cores",
  "1",
  "--scenario",
  "scenario/coupon.scenario.mjs",
  "--postgres",
  `scenario/${schema}`,
  "--",
  "node",
  `scenario/${server}`,
];

/**
 * Stores the example of `harness init scenario`, a counterexample for each property, and the race as a known finding.
 */
export async function recordScenarios({ work, harness, store, find }: Recorder): Promise<void> {
  const derive = (from: string, to: string, change: (text: string) => string) =>
    writeFileSync(join(work, "scenario", to), change(readFileSync(join(work, "scenario", from), "utf8")));
  await harness(["init", "scenario"]);
  derive("server.mjs", "no-transaction.mjs", (text) => text.replace(/await db.query\("(BEGIN|COMMIT)"\);/g, ""));
  derive("schema.sql", "many-uses.sql", (text) => text.replace("'ONCE', 1", "'ONCE', 9"));
  await find(join(SIMULATED, "scenario-half-done"), search("many-uses.sql", "no-transaction.mjs"));

  const race = search("schema.sql", "server.mjs").toSpliced(1, 0, "--faults", "none");
  await find(join(SIMULATED, "scenario-race"), race);
  await harness(["accept", "--reason", "The customer asks again"]);
  if ((await store("scenario/known", race)) !== 0) throw new Error("The accepted race still fails the run.");
  renameSync(join(work, "harness.known.yaml"), join(work, "scenario", KNOWN_FINDINGS));
  writeFileSync(join(work, "scenario", KNOWN_RUN), JSON.stringify(race));
}

/**
 * Stores counterexamples for the example shop, found with reused processes: two from its scenario, and one from its API
 * tests.
 */
export async function recordWarmSearches({ work, find }: Recorder): Promise<void> {
  const tests = "scenario/coupon-tests.mjs";
  cpSync(fileURLToPath(new URL("programs/coupon-tests.mjs", import.meta.url)), join(work, tests));
  const scenario = ["app", "--seed", "7", "--scenario", "scenario/coupon.scenario.mjs"];
  const race = ["--faults", "none", "--postgres", "scenario/schema.sql", "--", "node", "scenario/server.mjs"];
  await find(join(WARM, "scenario-race"), [...scenario, ...race]);
  await find(join(WARM, "tests-race"), ["app", "--seed", "7", "--tests", `node ${tests}`, ...race]);
  await find(join(WARM, "scenario-half-done"), [
    ...scenario,
    "--only-faults",
    "reset,reset-after-apply",
    "--recover-within",
    "1s",
    "--postgres",
    "scenario/many-uses.sql",
    "--",
    "node",
    "scenario/no-transaction.mjs",
  ]);
}
