import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/**
 * Unit tests that get a process for each file, because they replace modules or globals permanently. All other unit tests share their
 * processes, so that they do not load the sources again for each file.
 */
const isolated = [
  "test/unit/harness/simulation/*.test.ts",
  "test/unit/harness/lock/virtual/**/*.test.ts",
  "test/unit/harness/api/merge/*.test.ts",
  "test/unit/harness/core/secret-shapes.test.ts",
  "test/unit/harness/app/profile.test.ts",
];

/** On two cores: most of the time of tests on servers is waiting, for leases to end and for processes to start. */
const maxWorkers = 3;

/** The files that take longest. They begin first, so that none of them is still running alone when all others are done. */
const longest = [
  "heavy/hopeless",
  "real-time/scenarios",
  "real-time/hopeless",
  "real-time/redelivery",
  "real-time/warm-processes",
  "real-time/app",
  "real-time/lock",
  "heavy/documentation",
  "compatibility/simulations",
  "compatibility/stored",
  "compatibility/services",
  "heavy/explore",
  "heavy/simulations/deployed",
  "heavy/simulations/many",
  "heavy/report-layout",
  "heavy/app-due",
  "heavy/app-virtual",
  "heavy/simulations/explore",
  "deterministic/hopeless",
  "deterministic/promises",
  "deterministic/package",
  "heavy/regression-tests",
  "e2e/app",
  "e2e/lock",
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

/** Each of the many Node processes of the tests would read these certificates at its start. Only `npm install` needs them. */
const env = { NODE_EXTRA_CA_CERTS: "", CA_CERTS_FOR_NPM: process.env.NODE_EXTRA_CA_CERTS ?? "" };

const onServers = { testTimeout: 120_000, hookTimeout: 120_000, env };

// On a busy machine, `harness lock` waits for up to two minutes for its search.
const onTheCommand = {
  ...onServers,
  testTimeout: 300_000,
  globalSetup: ["test/redis-once.ts", "test/e2e/build-once.ts"],
};

export default defineConfig({
  test: {
    // In a project, this would win over --maxWorkers.
    maxWorkers,
    sequence: { sequencer: LongestFirst },
    // A later run translates only the files that have changed. `npx vitest --clearCache` empties the cache.
    experimental: { fsModuleCache: true },
    projects: [
      {
        test: {
          ...onServers,
          name: "unit",
          include: ["test/unit/**/*.test.ts"],
          exclude: isolated,
          isolate: false,
          globalSetup: ["test/redis-once.ts"],
        },
      },
      {
        test: {
          ...onServers,
          name: "unit-isolated",
          include: isolated,
          globalSetup: ["test/redis-once.ts"],
        },
      },
      ...["e2e", "compatibility", "deterministic", "heavy", "real-time"].map((folder) => ({
        test: { ...onTheCommand, name: folder, include: [`test/${folder}/**/*.test.ts`] },
      })),
    ],
  },
});
