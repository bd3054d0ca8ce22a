// @module-tag long
// @module-tag build

import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, expect, test } from "vitest";
import { renameFaultsOfResult } from "../../harness/results/migrate/fault-names.ts";
import {
  CRASH_STEPS,
  commandOf,
  LOCK_BENCHMARKS,
  REDELIVERY,
  thisPackage,
  unpackThoseWith,
  WORKER_TEST,
} from "./package.ts";
import { copyAsOtherRun } from "./use-project.ts";

const projects = await Promise.all(
  [REDELIVERY, CRASH_STEPS, LOCK_BENCHMARKS, WORKER_TEST].map((folder) => unpackThoseWith(folder)),
);
const [withRedelivery, withCrashSteps, withBenchmarks, withWorkerTest] = projects;
afterAll(() => {
  for (const { cwd } of projects.flat()) rmSync(cwd, { recursive: true, force: true });
});

const json = (...path: string[]) => JSON.parse(readFileSync(join(...path), "utf8"));

async function resultOf(cwd: string, ...args: string[]) {
  const { exitCode, stdout, stderr } = await execa("node", [commandOf(thisPackage), ...args, "--json"], {
    cwd,
    reject: false,
  });
  expect(exitCode, stderr).toBeLessThanOrEqual(2);
  return JSON.parse(stdout);
}

async function expectToOpenWhole(cwd: string, folder: string) {
  const stored = json(cwd, folder, "result.json");
  expect(await resultOf(cwd, "report", folder, "--reporter", "html,markdown,junit")).toMatchObject(
    renameFaultsOfResult(stored),
  );
  return stored;
}

test.each(withRedelivery)(
  "a job redelivery finding stored by release $release still opens and replays with the same values",
  async ({ cwd }) => {
    const stored = (await expectToOpenWhole(cwd, REDELIVERY)).counterexample;
    const { status, counterexample } = await resultOf(cwd, "replay", join(REDELIVERY, "counterexample.json"));
    expect([status, counterexample.property]).toEqual(["failed", stored.property]);
    for (const { message } of [stored, counterexample]) expect(message).toContain("total at 2 instead of 1");
  },
);

// stored.test.ts checks that this result can be opened, as it does for every stored result of `harness app`.
test.each(withCrashSteps)(
  "harness check reproduces the crash test outcomes stored by release $release",
  async ({ cwd }) => {
    const outcomes = ({ crashSteps }) => crashSteps.steps.map(({ outcome }) => outcome);
    const stored = outcomes(json(cwd, CRASH_STEPS, "result.json"));
    expect(stored).toContain("lost");
    expect(outcomes(await resultOf(cwd, "check", CRASH_STEPS))).toEqual(stored);
  },
);

test.each(withBenchmarks)(
  "lock benchmarks stored by release $release still work with report, check and compare",
  async ({ cwd }) => {
    const { latency, fullLoad } = await expectToOpenWhole(cwd, LOCK_BENCHMARKS);
    expect(latency[0].acquire.count).toBeGreaterThan(0);
    expect(await resultOf(cwd, "check", LOCK_BENCHMARKS)).toMatchObject({ latency, fullLoad });
    const comparison = await resultOf(cwd, "compare", LOCK_BENCHMARKS, copyAsOtherRun(cwd, LOCK_BENCHMARKS));
    expect(comparison).toMatchObject({ comparable: true, findings: [] });
    expect(JSON.stringify(comparison)).toContain("acquire.p50");
    if (latency[0].bestCase) expect(JSON.stringify(comparison)).toContain("bestCase.p50");
  },
);

test("a release has stored a best-case cost", () => {
  const costs = withBenchmarks.map(({ cwd }) => json(cwd, LOCK_BENCHMARKS, "result.json").latency[0].bestCase);
  expect(costs).toContainEqual(expect.objectContaining({ p50Ms: expect.any(Number) }));
});

test.each(withWorkerTest)("the worker test of release $release opens whole, and its plan loads", async ({ cwd }) => {
  const { worker } = await expectToOpenWhole(cwd, WORKER_TEST);
  const page = readFileSync(join(cwd, WORKER_TEST, "report.html"), "utf8");
  expect(worker.rows).not.toEqual([]);
  const letters = (text: string) => text.replace(/<[^>]*>|&#?\w+;|\W/g, "");
  expect(worker.rows.filter(({ situation }) => !letters(page).includes(letters(situation)))).toEqual([]);
  expect(await resultOf(cwd, "compare", WORKER_TEST, copyAsOtherRun(cwd, WORKER_TEST))).toMatchObject({
    comparable: true,
    findings: [],
  });
  expect(await resultOf(cwd, "replay", WORKER_TEST, "--dry-run")).toMatchObject({ seed: 7 });
});
