export interface Area {
  /** The files and folders to mutate, which contain code that decides a verdict. */
  sources: string[];
  /** Globs for the tests that must catch a mutant of these sources. They run in this order, so list the fastest first. */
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
      (name) => `harness/scenario/judge/${name}.ts`,
    ),
    tests: [`${unit}/scenario/judge.test.ts`],
  },
  { sources: ["harness/app/infer"], tests: [`${unit}/app/*.test.ts`] },
  {
    sources: [
      "harness/scenario/crash/judge.ts",
      "harness/scenario/crash/stored-job.ts",
      "harness/program/clock-jumps.ts",
    ],
    tests: [`${unit}/scenario/crash-judge.test.ts`],
  },
  { sources: ["harness/app/judge"], tests: [`${unit}/app/judge.test.ts`] },
  {
    sources: ["harness/program/effects.ts", "harness/program/effect-lists.ts"],
    tests: [`${unit}/program/effects.test.ts`, `${unit}/program/effect-sources.test.ts`],
  },
  {
    sources: ["ledger", "read-record", "read-round", "incidents"]
      .map((name) => `harness/app/record/${name}.ts`)
      .concat("harness/program/record/recorder.ts"),
    tests: ["app/ledger", "program/recorder", "app/read-record", "app/explain"].map(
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
