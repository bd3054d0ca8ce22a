import { defineConfig } from "vitest/config";
import { ByCost } from "./test/support/costs/sequencer.ts";
import { TAGS, TIERS, tagsOf, testFiles, tierOf } from "./test/support/tags.ts";

/**
 * Each of the many Node processes of the tests would read these certificates at its start. Only `npm install` needs
 * them.
 */
const env = { NODE_EXTRA_CA_CERTS: "", CA_CERTS_FOR_NPM: process.env.NODE_EXTRA_CA_CERTS ?? "" };

const isIsolated = (file: string) => tagsOf(file).some((tag) => tag === "build" || tag === "own-process");

// `--mode quick`, `gate` or `long` selects a tier. Without it, all tiers run.
export default defineConfig(({ mode }) => {
  const files = testFiles().filter((file) => !TIERS.includes(mode) || tierOf(file) === mode);
  const common = { env, tags: TAGS, hookTimeout: 120_000, setupFiles: ["test/support/costs/measure.ts"] };
  return {
    test: {
      // On two cores: tests on servers mostly wait, for leases to end and for processes to start. In a project, this
      // would win over --maxWorkers.
      maxWorkers: 3,
      sequence: { sequencer: ByCost },
      // A later run translates only the files that have changed. `npx vitest --clearCache` empties the cache.
      fsModuleCache: true,
      projects: [
        {
          // These files share their processes, so that they do not load the sources again for each file.
          test: {
            ...common,
            name: "shared",
            include: files.filter((file) => !isIsolated(file)),
            isolate: false,
            testTimeout: 120_000,
            globalSetup: ["test/redis-once.ts"],
          },
        },
        {
          test: {
            ...common,
            name: "isolated",
            include: files.filter(isIsolated),
            // On a busy machine, `harness lock` waits for up to two minutes for its search.
            testTimeout: 300_000,
            globalSetup: ["test/redis-once.ts", "test/support/build-once.ts", "test/support/compile-cache.ts"],
          },
        },
      ],
    },
  };
});
