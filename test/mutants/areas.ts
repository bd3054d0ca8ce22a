export interface Area {
  /** The files and folders to mutate, which contain code that decides a verdict. */
  sources: string[];
  /**
   * Globs for the tests that must catch a mutant of these sources. They run in this order, so list the fastest first.
   */
  tests: string[];
}

export const areas: Area[] = [
  { sources: ["harness/verdict"], tests: ["test/verdict/*.test.ts"] },
  {
    sources: ["harness/lock/judge.ts", "harness/lock/judge-run.ts", "harness/lock/checks"],
    tests: [
      "test/lock/checks/**/*.test.ts",
      "test/lock/judge*.test.ts",
      "test/lock/own-checks.test.ts",
      "test/lock/result/*.test.ts",
    ],
  },
  {
    sources: [
      "pool",
      "shrink",
      "split",
      "strategy",
      "overtaking",
      "held-steps",
      "repeats",
      "midnights",
      "simpler-faults",
      "tally",
      "properties",
    ]
      .map((name) => `harness/search/${name}.ts`)
      .concat("harness/simulation/explore/search.ts"),
    tests: ["test/search/*.test.ts", "test/simulation/explore/*.test.ts"],
  },
  { sources: ["harness/lock/explore"], tests: ["test/lock/explore/*.test.ts", "test/lock/virtual/play.test.ts"] },
  {
    sources: ["compare", "drift", "idle", "judge", "noise", "orders", "times"].map(
      (name) => `harness/races/judge/${name}.ts`,
    ),
    tests: ["test/races/judge.test.ts"],
  },
  { sources: ["harness/jobs/infer"], tests: ["test/app/*.test.ts"] },
  {
    sources: ["harness/jobs/stepped/judge.ts", "harness/jobs/stepped/stored-job.ts", "harness/service/clock-jumps.ts"],
    tests: ["test/app/crash-judge.test.ts"],
  },
  { sources: ["harness/jobs/judge"], tests: ["test/app/judge.test.ts"] },
  {
    sources: ["harness/service/effects.ts", "harness/service/effect-lists.ts"],
    tests: ["test/app/service/effects.test.ts", "test/app/service/effect-sources.test.ts"],
  },
  {
    sources: ["ledger", "read-record", "read-round", "incidents"]
      .map((name) => `harness/jobs/record/${name}.ts`)
      .concat("harness/service/record/recorder.ts"),
    tests: ["app/ledger", "app/service/recorder", "app/read-record", "app/explain"].map(
      (name) => `test/${name}.test.ts`,
    ),
  },
  {
    sources: ["harness/results/known.ts", "harness/commands/known"],
    tests: ["test/results/known.test.ts", "test/cli/known-*.test.ts"],
  },
  {
    sources: ["reports/compare"],
    tests: ["judge", "verdict", "series", "*"].map((name) => `test/compare/${name}.test.ts`),
  },
  { sources: ["harness/faults/driver.ts"], tests: ["test/faults/driver*.test.ts"] },
];
