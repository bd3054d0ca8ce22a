// @module-tag long
// @module-tag build

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { prepareLockForSearch } from "../../harness/commands/explore/explore.ts";
import { findMatrixLocks } from "../../harness/commands/workloads.ts";
import { bundleProgram } from "../bundle.ts";

const folder = resolve("test/fixtures/locks/sound");
const files = [...readdirSync(folder), "with-metrics.ts"];

let project: string | undefined;

/**
 * Writes a lock that registers a counter in a metrics-style package, whose process-wide registry rejects duplicate
 * names.
 */
function writeLockWithMetrics(): string {
  // The folder is inside the repository, so that the lock can resolve its other dependencies.
  mkdirSync("harness-results", { recursive: true });
  project = mkdtempSync(resolve("harness-results/with-metrics-"));
  const metrics = join(project, "node_modules/metrics");
  mkdirSync(metrics, { recursive: true });
  writeFileSync(
    join(metrics, "index.js"),
    `const names = new Set();
    exports.count = (name) => { if (names.has(name)) throw new Error(name + " is there already"); names.add(name); };`,
  );
  const lock = readFileSync(join(folder, "beats-at-an-interval.ts"), "utf8").replace(
    "../../../../harness",
    "../../harness",
  );
  const file = join(project, "with-metrics.ts");
  writeFileSync(file, `import { count } from "metrics";\n${lock}\ncount("locks");\n`);
  return file;
}

interface Searched {
  /** The defects that the search reported for the lock. */
  mistakes: string[];
  schedules: number;
  warnings: string[];
}
let searched: Searched[] = [];

beforeAll(async () => {
  const program = await bundleProgram("test/support/programs/search-locks.ts");
  const locks = await findMatrixLocks(
    files.map((file) => (file === "with-metrics.ts" ? writeLockWithMetrics() : join(folder, file))),
    folder,
  );
  const subjects = await Promise.all(locks.map((lock) => prepareLockForSearch(lock)));
  const { stdout } = await execa("node", [program, JSON.stringify(subjects)]);
  searched = stdout.split("\n").map((line) => JSON.parse(line) as Searched);
}, 900_000);

afterAll(() => {
  if (project !== undefined) rmSync(project, { recursive: true, force: true });
});

// Each of these locks is correct, but resembles a defect.
test.each(files)("the search reports no defect in the correct lock %s", (file) => {
  const { mistakes, schedules, warnings } = searched[files.indexOf(file)]!;
  expect(mistakes).toEqual([]);
  expect(schedules).toBeGreaterThan(0);
  // The search warns that this lock cannot notify a job when it is lost.
  if (file === "renews-without-signal.ts") expect(warnings).toEqual([expect.stringContaining("cannot tell a job")]);
});
