import { expect, test } from "vitest";
import { explore } from "../../harness/api/runs.ts";
import { makeLockRegressionTest } from "../../harness/commands/explore/explore.ts";
import { formatTestFile, nameTestFile } from "../../harness/commands/regression-test.ts";
import { parseKnownDefect, parseSchedule } from "../../harness/lock/explore/schedule.ts";

const schedule = {
  workers: 2,
  jobs: [{ key: "k1", atMs: 100, forMs: 20 }],
  faults: [{ plan: "worker-stop(at=1s, target=worker:1, for=2s)", told: `Worker 1 stood still "for" 2 s.` }],
  seed: 7,
};

const regressionTest = ({ runner, ...defect }) =>
  formatTestFile(nameTestFile("defect-1", runner), [makeLockRegressionTest(defect)]);

test.for(["vitest", "node:test"] as const)(
  "a generated regression test for %s names the lock, the defect and the schedule",
  (runner) => {
    const title = "my-lock: Two workers held the same lock";
    const defect = { tag: "ownership: deleted", seed: 3, foundAfter: 12 };
    const text = regressionTest({ runner, lock: "./my-lock.ts", title, schedule: parseSchedule(schedule), defect });
    expect(text).toContain(`from "${runner}"`);
    expect(text).toContain(`test("${title}"`);
    const [, literal] = /schedule = (\{[\s\S]*?\n {2}\});/.exec(text) ?? [];
    expect(new Function(`return ${literal}`)()).toEqual(schedule);
    expect(parseKnownDefect(new Function(`return ${/defect = (.*?);/s.exec(text)?.[1]}`)())).toEqual(defect);
    expect(text).toContain("schedule, defect }");
  },
);

test("a regression test's unknown defect tag is rejected, because the test would always pass", () => {
  expect(() => parseKnownDefect({ tag: "ownership: delete", seed: 1, foundAfter: 1 })).toThrow("tag: no check");
});

test("an invalid schedule is rejected with the path of the bad field", () => {
  expect(() => parseSchedule({ ...schedule, workers: 0 })).toThrow("workers");
  expect(() => parseSchedule({ ...schedule, jobs: [{ key: "k1" }] })).toThrow("jobs.0.atMs");
});

test("explore() rejects the schedule option without the defect option, because a changed lock could then pass untested", async () => {
  await expect(explore({ lock: "broken-get-then-del", schedule })).rejects.toThrow("`schedule` and `defect`");
});

test("a generated regression test skips the same faults as the search that wrote it", () => {
  const given = {
    title: "",
    schedule: parseSchedule(schedule),
    defect: { tag: "ownership: deleted", seed: 3, foundAfter: 12 },
  };
  expect(regressionTest({ ...given, runner: "vitest", lock: "./my-lock.ts", skipFaults: ["worker-clock"] })).toContain(
    'explore({ lock: "./my-lock.ts", skipFaults: ["worker-clock"], schedule, defect })',
  );
});
