import { expect, test } from "vitest";
import { JobPairTester } from "../../harness/races/search/job-pairs.ts";

const job = { groups: [], tables: [], keys: [] };
const makeProfile = (hasEffect: boolean) => ({ commands: [], steps: [], timing: { job }, hasEffect });

test.each([
  ["has no effect", makeProfile(false), "job 2 does nothing, so add the data that it needs"],
  ["was not measured", undefined, undefined],
])("a second job is said to do nothing only if that was seen (it %s)", (_, second, obstacle) => {
  const outcome = { steps: 0 };
  const profiles = new Map([
    ["job 1", makeProfile(true)],
    ["job 2", second],
  ]);
  const idle = { catalog: { tables: {}, opaque: [] } };
  new JobPairTester(outcome).listTasks({ outline: { actions: [...profiles.keys()] }, profiles, idle });
  expect(outcome).toEqual({ steps: 0, obstacle });
});
