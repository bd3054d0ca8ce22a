import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/**
 * Unit tests that get a process for each file, because they replace modules or globals permanently. All other unit
 * tests share their processes, so that they do not load the sources again for each file.
 */
const isolated = [
  "harness/simulation/*.test.ts",
  "harness/lock/virtual/**/*.test.ts",
  "harness/commands/merge/*.test.ts",
  "harness/core/secret-shapes.test.ts",
  "harness/jobs/profile.test.ts",
];

/** On two cores: most of the time of tests on servers is waiting, for leases to end and for processes to start. */
const maxWorkers = 3;

/**
 * The files that take longest. They begin first, so that none of them is still running alone when all others are done.
 */
const longest = [
  "long/platforms/debian-13",
  "long/verdicts/broken-subjects-never-pass",
  "long/races/virtual-matches-real",
  "long/verdicts/broken-subjects-never-pass-real",
  "long/races/redelivery",
  "long/lock/decoys",
  "long/compatibility/released-programs",
  "long/app/reused-processes",
  "long/app/faults-on-real-servers",
  "long/lock/command",
  "long/docs/commands",
  "gate/sandbox/every-command",
  "compatibility/plans",
  "compatibility/stored",
  "compatibility/simulations",
  "compatibility/replicas",
  "compatibility/services",
  "long/simulations/explore-command",
  "long/simulations/deployed",
  "long/simulations/many",
  "long/reports/layout",
  "long/app/cron-jobs",
  "long/app/virtual-time",
  "long/simulations/explore",
  "gate/lock/correct-locks-pass",
  "gate/verdicts/broken-subjects-never-pass",
  "gate/docs/readme-rows",
  "gate/packaging/tarball",
  "long/app/deploys-and-new-jobs",
  "long/results/regression-tests",
  "e2e/commands",
];

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) => {
      const place = longest.findIndex((name) => moduleId.endsWith(`/${name}.test.ts`));
      return place < 0 ? longest.length : place;
    };
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}

/**
 * Each of the many Node processes of the tests would read these certificates at its start. Only `npm install` needs
 * them.
 */
const env = { NODE_EXTRA_CA_CERTS: "", CA_CERTS_FOR_NPM: process.env.NODE_EXTRA_CA_CERTS ?? "" };

const onServers = { testTimeout: 120_000, hookTimeout: 120_000, env };

// On a busy machine, `harness lock` waits for up to two minutes for its search.
const onTheCommand = {
  ...onServers,
  testTimeout: 300_000,
  globalSetup: ["test/redis-once.ts", "test/support/build-once.ts"],
};

/**
 * Unit tests that are too slow for `npm test`. Like those in test/unit, they mirror the source tree and need no build.
 */
const slowUnitTests = "test/gate/{harness,workloads,reports,build}/**/*.test.ts";

function unitProjects(name: string, folder: string, include: string) {
  const alone = isolated.map((pattern) => `test/${folder}/${pattern}`);
  const options = { ...onServers, globalSetup: ["test/redis-once.ts"] };
  return [
    { test: { ...options, name, include: [include], exclude: alone, isolate: false } },
    { test: { ...options, name: `${name}-isolated`, include: alone } },
  ];
}

export default defineConfig({
  test: {
    // In a project, this would win over --maxWorkers.
    maxWorkers,
    sequence: { sequencer: LongestFirst },
    // A later run translates only the files that have changed. `npx vitest --clearCache` empties the cache.
    fsModuleCache: true,
    projects: [
      ...unitProjects("unit", "unit", "test/unit/**/*.test.ts"),
      ...unitProjects("gate-unit", "gate", slowUnitTests),
      ...["e2e", "gate", "compatibility", "long"].map((folder) => ({
        test: { ...onTheCommand, name: folder, include: [`test/${folder}/**/*.test.ts`], exclude: [slowUnitTests] },
      })),
    ],
  },
});
