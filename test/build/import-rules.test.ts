// @module-tag gate

import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";

const root = join(dirname(fileURLToPath(import.meta.url)), "../..");
let house: string;

/**
 * Builds a miniature project with the same folders and import rules, containing valid files and one violation of each
 * rule.
 */
beforeAll(async () => {
  house = mkdtempSync(join(root, "dist.rules-"));
  for (const file of [".dependency-cruiser.cjs", "tsconfig.json", "package.json"]) {
    cpSync(join(root, file), join(house, file));
  }
  symlinkSync(join(root, "node_modules"), join(house, "node_modules"));
  for (const [file, text] of [
    ...Object.entries({ ...sound, ...accomplice }),
    ...planted.map(([, file, text]) => [file, text] as const),
  ]) {
    mkdirSync(dirname(join(house, file)), { recursive: true });
    writeFileSync(join(house, file), text);
  }
  violations = await cruise();
});
afterAll(() => rmSync(house, { recursive: true, force: true }));

/** The second file of the planted import cycle, which is reported only at its first file. */
const accomplice = { "harness/lock/ring-b.ts": 'import { a } from "./ring-a.ts";\nexport const b = () => a;\n' };

const sound = {
  "harness/search/pool.ts": "export const pool = 1;\n",
  "harness/races/real/bed.ts": "export const bed = 1;\n",
  "harness/contracts/lock.ts": "export interface Lock { name: string }\n",
  "harness/statistics/mean.ts": "export const mean = (a: number, b: number) => (a + b) / 2;\n",
  "harness/lock/checks/exclusion.ts": 'export { mean } from "../../statistics/mean.ts";\n',
  "harness/converge/merge.ts": "export const merge = Math.max;\n",
  "harness/jobs/run.ts": 'export { write as run } from "../history/journal.ts";\n',
  "harness/jobs/stepped.ts": 'export { bed } from "../races/real/bed.ts";\n',
  "harness/api/run.ts": 'export { run } from "../lock/run.ts";\n',
  "harness/commands/run.ts": 'export { run } from "../lock/run.ts";\n',
  "harness/simulation/clock.ts": "export const now = 1;\n",
  "harness/service/plan.ts": "export const plan = 1;\n",
  "harness/races/virtual/bed.ts": 'export { now } from "../../simulation/clock.ts";\n',
  "harness/faults/pause.ts": "export const pause = 1;\n",
  "harness/results/schema.ts": "export const version = 1;\n",
  "harness/lock/run.ts": "export const run = 1;\n",
  "harness/history/journal.ts": 'import { writeSync } from "node:fs";\nexport const write = writeSync;\n',
  "harness/cli/bin.ts":
    'import { run } from "../lock/run.ts";\nimport { lock } from "../../workloads/locks/a.ts";\nexport default [run, lock];\n',
  "workloads/locks/a.ts":
    'import type { Lock } from "../../harness/contracts/lock.ts";\nexport const lock: Lock = { name: "a" };\n',
  "reports/html.ts": 'import { version } from "../harness/results/schema.ts";\nexport const html = String(version);\n',
};

const planted = [
  ["only-launchers-start-processes", "harness/service/bad-spawn.ts", 'export { spawn } from "node:child_process";\n'],
  ["workloads-see-only-contracts", "workloads/locks/bad.ts", 'export { run } from "../../harness/lock/run.ts";\n'],
  ["reports-see-only-results-and-statistics", "reports/bad.ts", 'export { run } from "../harness/lock/run.ts";\n'],
  [
    "engine-knows-no-workload-and-no-report",
    "harness/lock/bad-workload.ts",
    'export { lock } from "../../workloads/locks/a.ts";\n',
  ],
  ["no-subject-imports-another", "harness/lock/bad-wing.ts", 'export { merge } from "../converge/merge.ts";\n'],
  ["no-subject-imports-another", "harness/converge/bad-wing.ts", 'export { run } from "../lock/run.ts";\n'],
  ["jobs-import-only-races", "harness/jobs/bad-wing.ts", 'export { merge } from "../converge/merge.ts";\n'],
  ["no-subject-imports-another", "harness/lock/bad-app.ts", 'export { run } from "../jobs/run.ts";\n'],
  ["shared-parts-know-no-subject", "harness/core/bad.ts", 'export { run } from "../lock/run.ts";\n'],
  ["shared-parts-know-no-subject", "harness/results/bad.ts", 'export { run } from "../lock/run.ts";\n'],
  ["jobs-import-only-races", "harness/jobs/bad-lock.ts", 'export { run } from "../lock/run.ts";\n'],
  ["shared-parts-know-no-subject", "harness/simulation/bad.ts", 'export { run } from "../lock/run.ts";\n'],
  ["core-and-results-know-no-engine", "harness/core/bad-engine.ts", 'export { pause } from "../faults/pause.ts";\n'],
  [
    "core-and-results-know-no-engine",
    "harness/results/migrate/bad.ts",
    'export { pause } from "../../faults/pause.ts";\n',
  ],
  [
    "history-migrations-know-only-events-and-faults",
    "harness/results/migrate/app-history.ts",
    'export { plan } from "../../service/plan.ts";\n',
  ],
  ["history-and-redis-know-no-faults", "harness/redis/bad.ts", 'export { pause } from "../faults/pause.ts";\n'],
  ["no-subject-imports-another", "harness/races/bad-jobs.ts", 'export { run } from "../jobs/run.ts";\n'],
  ["shared-parts-know-no-subject", "harness/service/bad.ts", 'export { bed } from "../races/real/bed.ts";\n'],
  ["real-runs-know-no-simulation", "harness/races/real/bad.ts", 'export { now } from "../../simulation/clock.ts";\n'],
  ["servers-know-no-search", "harness/redis/bad-program.ts", 'export { plan } from "../service/plan.ts";\n'],
  ["servers-know-no-search", "harness/traffic/bad.ts", 'export { pool } from "../search/pool.ts";\n'],
  ["searches-know-no-program", "harness/search/bad.ts", 'export { plan } from "../service/plan.ts";\n'],
  ["real-runs-know-no-simulation", "harness/postgres/bad.ts", 'export { now } from "../simulation/clock.ts";\n'],
  ["only-the-command-line-imports-the-api", "harness/lock/bad-api.ts", 'export { run } from "../api/run.ts";\n'],
  [
    "only-the-command-line-and-the-api-import-commands",
    "harness/lock/bad-command.ts",
    'export { run } from "../commands/run.ts";\n',
  ],
  ["cli-is-imported-by-nobody", "harness/api/bad.ts", 'export { default } from "../cli/bin.ts";\n'],
  ["cli-is-imported-by-nobody", "harness/lock/bad-cli.ts", 'export { default } from "../cli/bin.ts";\n'],
  ["contracts-import-only-contracts", "harness/contracts/bad.ts", 'export { run } from "../lock/run.ts";\n'],
  ["checks-and-statistics-do-no-io", "harness/lock/checks/bad.ts", 'export { readFileSync } from "node:fs";\n'],
  [
    "checks-and-statistics-do-no-io",
    "harness/lock/checks/indirect.ts",
    'export { write } from "../../history/journal.ts";\n',
  ],
  ["checks-and-statistics-use-no-io-library", "harness/statistics/bad.ts", 'export { Redis } from "ioredis";\n'],
  ["app-judge-reads-only-its-record", "harness/jobs/judge/bad.ts", 'export { run } from "../run.ts";\n'],
  [
    "scenarios-are-played-and-judged-on-any-testbed",
    "harness/races/judge/bad.ts",
    'export { bed } from "../real/bed.ts";\n',
  ],
  ["not-to-unresolvable", "harness/lock/bad-gone.ts", 'export { gone } from "./gone.ts";\n'],
  [
    "no-circular",
    "harness/lock/ring-a.ts",
    'import type { b } from "./ring-b.ts";\nexport const a = (x: typeof b) => x;\n',
  ],
] as const;

interface Violation {
  from: string;
  rule: { name: string };
}
let violations: Violation[];

async function cruise(): Promise<Violation[]> {
  const { stdout } = await execa({ cwd: house, reject: false, preferLocal: true, localDir: root })("depcruise", [
    "--config",
    ".dependency-cruiser.cjs",
    "--output-type",
    "json",
    "harness",
    "workloads",
    "reports",
  ]);
  const { summary } = JSON.parse(stdout) as { summary: { totalCruised: number; violations: Violation[] } };
  expect(summary.totalCruised).toBeGreaterThanOrEqual(Object.keys(sound).length);
  return summary.violations;
}

test.each(planted)("the import rule %s reports the violation planted in %s", (rule, file) => {
  expect(violations.filter(({ from }) => from === file).map((violation) => violation.rule.name)).toContain(rule);
});

test.each(Object.keys(sound))("the import rules accept the valid file %s", (file) => {
  expect(violations.filter(({ from }) => from === file)).toEqual([]);
});
