export interface Area {
  /** The files and folders to mutate, which contain code that decides a verdict. */
  sources: string[];
  /**
   * Globs for the tests that must catch a mutant of these sources. They run in this order, so list the fastest first.
   */
  tests: string[];
}

const unit = "test/{unit,gate}/harness";

export const areas: Area[] = [
  { sources: ["harness/verdict"], tests: [`${unit}/verdict/*.test.ts`] },
  {
    sources: ["harness/lock/judge.ts", "harness/lock/judge-run.ts", "harness/lock/checks"],
    tests: [
      `${unit}/lock/checks/**/*.test.ts`,
      `${unit}/lock/judge*.test.ts`,
      `${unit}/lock/own-checks.test.ts`,
      `${unit}/lock/result/*.test.ts`,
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
    tests: [`${unit}/search/*.test.ts`, `${unit}/simulation/explore/*.test.ts`],
  },
  { sources: ["harness/lock/explore"], tests: [`${unit}/lock/explore/*.test.ts`, `${unit}/lock/virtual/play.test.ts`] },
  {
    sources: ["compare", "drift", "idle", "judge", "noise", "orders", "times"].map(
      (name) => `harness/races/judge/${name}.ts`,
    ),
    tests: [`${unit}/races/judge.test.ts`],
  },
  { sources: ["harness/jobs/infer"], tests: [`${unit}/jobs/*.test.ts`] },
  {
    sources: ["harness/jobs/stepped/judge.ts", "harness/jobs/stepped/stored-job.ts", "harness/service/clock-jumps.ts"],
    tests: [`${unit}/jobs/crash-judge.test.ts`],
  },
  { sources: ["harness/jobs/judge"], tests: [`${unit}/jobs/judge.test.ts`] },
  {
    sources: ["harness/service/effects.ts", "harness/service/effect-lists.ts"],
    tests: [`${unit}/service/effects.test.ts`, `${unit}/service/effect-sources.test.ts`],
  },
  {
    sources: ["ledger", "read-record", "read-round", "incidents"]
      .map((name) => `harness/jobs/record/${name}.ts`)
      .concat("harness/service/record/recorder.ts"),
    tests: ["jobs/ledger", "service/recorder", "jobs/read-record", "jobs/explain"].map(
      (name) => `${unit}/${name}.test.ts`,
    ),
  },
  {
    sources: ["harness/results/known.ts", "harness/commands/known"],
    tests: [`${unit}/results/known.test.ts`, `${unit}/commands/known-*.test.ts`],
  },
  {
    sources: ["reports/compare"],
    tests: ["judge", "verdict", "series", "*"].map((name) => `test/{unit,gate}/reports/compare/${name}.test.ts`),
  },
  { sources: ["harness/faults/driver.ts"], tests: [`${unit}/faults/driver*.test.ts`] },
];
