export interface Area {
  /** Files and folders of code that decides a verdict. */
  sources: string[];
  /** The tests that must notice a mutant of it, as globs. They run in this order, so the quickest come first. */
  tests: string[];
}

const unit = "test/unit/harness";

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
      "harness/simulation/search",
      "harness/simulation/explore/search.ts",
      "harness/simulation/explore/tally.ts",
      "harness/simulation/scene/properties.ts",
    ],
    tests: [
      `${unit}/simulation/search/*.test.ts`,
      `${unit}/simulation/explore/*.test.ts`,
      `${unit}/simulation/scene/properties.test.ts`,
    ],
  },
  { sources: ["harness/lock/explore"], tests: [`${unit}/lock/explore/*.test.ts`, `${unit}/lock/virtual/play.test.ts`] },
  {
    sources: ["compare", "drift", "idle", "judge", "noise", "orders", "times"].map(
      (name) => `harness/app/scenario/judge/${name}.ts`,
    ),
    tests: [`${unit}/app/scenario-judge.test.ts`],
  },
  { sources: ["harness/app/judge"], tests: [`${unit}/app/judge.test.ts`] },
  {
    sources: ["harness/app/program/effects.ts", "harness/app/program/effect-lists.ts"],
    tests: [`${unit}/app/effects.test.ts`, `${unit}/app/effect-sources.test.ts`],
  },
  {
    sources: ["ledger", "recorder", "read-record", "read-round", "incidents"].map(
      (name) => `harness/app/record/${name}.ts`,
    ),
    tests: ["ledger", "recorder", "read-record", "explain"].map((name) => `${unit}/app/${name}.test.ts`),
  },
  {
    sources: ["harness/results/known.ts", "harness/api/known"],
    tests: [`${unit}/results/known.test.ts`, `${unit}/api/known-*.test.ts`],
  },
  {
    sources: ["reports/compare"],
    tests: ["judge", "verdict", "series", "*"].map((name) => `test/unit/reports/compare/${name}.test.ts`),
  },
  { sources: ["harness/faults/driver.ts"], tests: [`${unit}/faults/driver*.test.ts`] },
];
