import { existsSync } from "node:fs";

/**
 * The long tests that `npm run test:gate`, and so `.ci/run`, runs. A file belongs here if it is cheap and its outcome does not depend on
 * timing. A single test that does depend on it gets `{ tags: ["timing"] }`, which leaves it to `npm run test:long`.
 */
export const gate = [
  "test/e2e/app-virtual.long.test.ts",
  "test/e2e/cli-stored.long.test.ts",
  "test/e2e/cli.long.test.ts",
  "test/e2e/defects.long.test.ts",
  "test/e2e/explore.long.test.ts",
  "test/e2e/known-findings.long.test.ts",
  "test/e2e/merge.long.test.ts",
  "test/e2e/regression-tests.long.test.ts",
  "test/e2e/simulations/explore.long.test.ts",
  "test/e2e/virtual.long.test.ts",
];

// Vitest runs the files that are there, and says nothing of the others.
for (const file of gate)
  if (!file.endsWith(".long.test.ts") || !existsSync(new URL(`../${file}`, import.meta.url)))
    throw new Error(`There is no long test ${file}. If it has moved, change its line in test/gate.ts.`);
