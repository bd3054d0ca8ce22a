// @module-tag gate
// @module-tag build

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

const bin = resolve("dist/harness/cli/bin.js");
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-converge-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

// Use one thread, because extra threads would only add start-up time.
const env = { HARNESS_THREADS: "1" };
const harness = (...args: string[]) => execa(process.execPath, [bin, ...args], { cwd: folder, env, reject: false });

test("harness converge passes a correct CRDT, and stores its plan, result and report", async () => {
  const { stdout, exitCode } = await harness(
    "converge",
    "--schedules",
    "200",
    "--seed",
    "7",
    "--json",
    "--threads",
    "2",
  );
  expect(exitCode).toBe(0);
  const result = JSON.parse(stdout);
  expect(result).toMatchObject({ kind: "converge", status: "passed", seed: 7, threads: 2, findings: [] });
  expect(result.crdts[0]).toMatchObject({ name: "document", schedules: 200 });
  const latest = join(folder, "harness-results", "latest");
  expect(readdirSync(latest)).toEqual(expect.arrayContaining(["plan.json", "report.html", "result.json"]));
  expect(JSON.parse(readFileSync(join(latest, "result.json"), "utf8"))).toEqual(result);
});

describe("a counterexample from harness converge", () => {
  test("fails the same check when replayed from its file or its printed command", async () => {
    const first = await harness("converge", "--crdt", "row-lww", "--schedules", "20", "--seed", "7", "--json");
    expect(first.exitCode).toBe(1);
    const result = JSON.parse(first.stdout);
    expect(result.findings.length).toBeGreaterThan(0);
    const [failure] = result.crdts[0].failures;
    const file = join("harness-results", "latest", failure.file);
    expect((await harness("replay", file, "--dry-run")).exitCode).toBe(0);
    expect((await harness("replay", file, "--real", "--virtual")).exitCode).toBe(64);
    const replayed = await harness("replay", file, "--json");
    expect(replayed.exitCode).toBe(1);
    const [again] = JSON.parse(replayed.stdout).crdts[0].failures;
    expect(again).toMatchObject({
      oracle: failure.oracle,
      steps: failure.steps,
      expected: failure.expected,
      actual: failure.actual,
    });

    const command = failure.replay.replace(/^npx harness /, "").split(" ");
    const byCommand = await harness(...command, "--json");
    expect(byCommand.exitCode).toBe(1);
    expect(JSON.parse(byCommand.stdout).crdts[0].failures[0]).toMatchObject({
      oracle: failure.oracle,
      index: failure.index,
    });
  });

  test("passes on replay once the CRDT is fixed", async () => {
    const first = await harness(
      "converge",
      "--crdt",
      "broken/tombstones-not-merged",
      "--schedules",
      "200",
      "--seed",
      "7",
      "--json",
    );
    const [failure] = JSON.parse(first.stdout).crdts[0].failures;
    const path = join(folder, "harness-results", "latest", failure.file);
    const mended = readFileSync(path, "utf8").replaceAll("broken/tombstones-not-merged", "or-set");
    writeFileSync(join(folder, "mended.json"), mended);
    const { stdout, exitCode } = await harness("replay", "mended.json");
    expect(stdout).toContain("no longer fails with");
    expect(exitCode).toBe(0);
  });
});

test("harness converge --zoo detects deliberately broken CRDTs", async () => {
  const { stdout, exitCode } = await harness(
    "converge",
    "--zoo",
    "--crdt",
    "broken/no-tombstone,broken/merge-by-sum",
    "--json",
  );
  expect(exitCode).toBe(0);
  const { crdts, findings } = JSON.parse(stdout);
  expect(crdts.map(({ mutant }: { mutant: { killed: boolean } }) => mutant.killed)).toEqual([true, true]);
  expect(findings).toEqual([]);
});

test("a CRDT adapter's promise that never settles is reported as a crash at --step-deadline", async () => {
  const source = `import { register } from ${JSON.stringify(resolve("test/fixtures/converge/register.mjs"))};
    const apply = (correct) => (operation) => (operation.number === 2 ? new Promise(() => {}) : correct.apply(operation));
    export const createAdapter = () => register({ replica: (correct) => ({ apply: apply(correct) }) });`;
  writeFileSync(join(folder, "mine.mjs"), source);
  const args = ["--crdt", "./mine.mjs", "--seed", "1", "--index", "0", "--step-deadline", "1s", "--json"];
  const { stdout, exitCode } = await harness("converge", ...args);
  expect(exitCode).toBe(1);
  const [failure] = JSON.parse(stdout).crdts[0].failures;
  expect(failure).toMatchObject({ oracle: "CRASH", actual: "the adapter did not return within 1000 ms" });
});

test("harness converge passes inline options and --crdt-args to a user's CRDT adapter", async () => {
  writeFileSync(
    join(folder, "mine.mjs"),
    "export const createAdapter = (options) => { throw new Error('got ' + JSON.stringify(options)); };",
  );
  const { stderr, exitCode } = await harness(
    "converge",
    "--crdt",
    "./mine.mjs(maxDriftMs=5s)",
    "--crdt-args",
    '{"a":1}',
  );
  expect(stderr).toContain('got {"a":1,"maxDriftMs":5000}');
  expect(exitCode).toBe(64);
  expect(readdirSync(folder)).toEqual(["mine.mjs"]);
});

test.each([
  [["--crdt", "documnet"], 'Did you mean "document"?'],
  [["--regions", "1"], "1 is too small: the minimum is 2."],
  [["--regions", "cairo"], "give a number, or 2 to 9 names"],
  [["--depth", "3"], "--depth requires --exhaustive."],
  [["--no-symmetry"], "--no-symmetry requires --exhaustive."],
  [["--exhaustive", "--ops", "3"], "--ops applies only to random schedules"],
  [["--exhaustive", "--zoo"], "use only one of them"],
  [["--index", "3", "--time", "3s"], "remove --schedules and --time"],
  [["--shard", "3/2"], "is not a valid shard; write 2/5"],
  [["--crdt-args", "[1]"], "is not a JSON object"],
  [["--time", "10"], '"10" has no unit'],
])("harness converge rejects the arguments %j and writes no files", async (args, message) => {
  const { stderr, exitCode } = await harness("converge", ...args);
  expect(stderr).toContain(message);
  expect(exitCode).toBe(64);
  expect(readdirSync(folder)).toEqual([]);
});

test("Ctrl-C makes harness converge store an interrupted result and exit with 130", async () => {
  const child = harness("converge", "--time", "60s", "--out", "results");
  for await (const line of child.iterable({ from: "stderr" })) {
    if (line.includes("schedules/s")) child.kill("SIGINT");
  }
  const { exitCode } = await child;
  expect(exitCode).toBe(130);
  const result = JSON.parse(readFileSync(join(folder, "results", "latest", "result.json"), "utf8"));
  expect(result.status).toBe("interrupted");
});

test("a counterexample uses the names given in --regions, even when replayed", async () => {
  const options = "--crdt broken/transfer-applied-twice --regions cairo,frankfurt --schedules 300 --seed 1 --json";
  const [found] = JSON.parse((await harness("converge", ...options.split(" "))).stdout).crdts;
  const file = join("harness-results", "latest", found.failures[0].file);
  const [again] = JSON.parse((await harness("replay", file, "--json")).stdout).crdts;
  for (const { regionIds, failures } of [found, again]) {
    const story = failures[0].steps.map(({ text }) => text).join("\n");
    expect(regionIds).toEqual(["cairo", "frankfurt"]);
    expect(story).toMatch(/transfers a quota .* to (cairo|frankfurt)/);
    expect(story).not.toMatch(/\b(fra|cai)\b/);
  }
  expect(again.failures[0].steps).toEqual(found.failures[0].steps);
});
