// @module-tag long
// @module-tag build

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import { oldLockResult } from "../fixtures/results/lock-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";
import { folderForTest, startHarness } from "../support/run-harness.ts";
import { shareCommand } from "../support/shared-command.ts";

const { folder, run: harness } = shareCommand();

describe("harness report", () => {
  beforeEach(() => {
    mkdirSync(join(folder, "harness-results", "lock-1"), { recursive: true });
    writeFileSync(join(folder, "harness-results", "lock-1", "result.json"), JSON.stringify(oldLockResult()));
    symlinkSync("lock-1", join(folder, "harness-results", "latest"));
  });

  test("regenerates the latest run's reports", async () => {
    const { stdout, exitCode } = await harness("report");
    expect(exitCode).toBe(0);
    expect(stdout).toContain("set-nx");
    expect(readdirSync(join(folder, "harness-results", "lock-1")).sort()).toEqual(["report.html", "result.json"]);
  });

  test("writes the requested formats for a run given by its result file", async () => {
    const { exitCode } = await harness(
      "report",
      "harness-results/lock-1/result.json",
      "--reporter",
      "markdown",
      "--reporter",
      "junit",
    );
    expect(exitCode).toBe(0);
    expect(readdirSync(join(folder, "harness-results", "lock-1"))).toContain("report.md");
  });

  test("runs a custom TypeScript reporter alongside a built-in one", async () => {
    writeFileSync(
      join(folder, "slowest.ts"),
      `type Lock = { kind: string; arms: { name: string; acquire: { maxMs: number | null } }[] };
       export default {
         onResult(result: Lock) {
           const lines = result.arms.map(({ name, acquire }) => name + " " + acquire.maxMs);
           return { stdout: "slowest: " + lines.join(", "), files: { "slowest.txt": lines.join("\\n") } };
         },
       };`,
    );
    const { stdout, exitCode } = await harness("report", "--reporter", "markdown,./slowest.ts");
    expect(exitCode).toBe(0);
    expect(stdout).toMatch(/^slowest: none-literal .*, set-nx [\d.]+$/m);
    expect(readdirSync(join(folder, "harness-results", "lock-1")).sort()).toEqual([
      "report.md",
      "result.json",
      "slowest.txt",
    ]);
  });

  test("combines several runs into one HTML file with --bundle", async () => {
    const { exitCode } = await harness(
      "report",
      "harness-results/lock-1",
      "harness-results/latest",
      "--bundle",
      "all.html",
    );
    expect(exitCode).toBe(0);
    expect(readFileSync(join(folder, "all.html"), "utf8")).toMatch(/<h1>All 2\spassed\.<\/h1>/);
    expect(existsSync(join(folder, "harness-results", "lock-1", "report.html"))).toBe(false);
  });

  test("rejects a result in a newer format, and names both versions", async () => {
    const newer = { ...oldLockResult(), schema: "harness.result/2" };
    writeFileSync(join(folder, "harness-results", "lock-1", "result.json"), JSON.stringify(newer));
    const { exitCode, stderr } = await harness("report");
    expect(exitCode).toBe(64);
    expect(stderr).toContain("uses version 2 of the result format. This version of Holdfast reads up to version 1");
  });

  test("prints the stored result with --json, adding the properties that version 0.1 did not store", async () => {
    const { properties, limits, ...stored } = JSON.parse((await harness("report", "--json")).stdout);
    const { plan, ...original } = JSON.parse(JSON.stringify(oldLockResult()));
    expect(stored).toEqual({ ...original, plan: { ...plan, handler: "redelivery check" } });
    expect([properties[0].state, limits]).toEqual(["held", []]);
  });

  test.each([
    [["report", "nowhere"], "There is no run at"],
    [["report", "--out", "empty"], "Create one with harness lock"],
    [["report", "--reporter", "termnal"], 'Did you mean "terminal"?'],
    [["check"], "There is no plan at"],
  ])("exits with a usage error for %j", async (args, message) => {
    const { stderr, exitCode } = await harness(...args);
    expect(stderr).toContain(message);
    expect(exitCode).toBe(64);
  });
});

describe("harness replay", () => {
  test("reads a stored plan back byte for byte", async () => {
    const planned = await harness("lock", "--seed", "7", "--dry-run", "--json");
    writeFileSync(join(folder, "plan.json"), planned.stdout);
    const replayed = await harness("replay", "plan.json", "--dry-run", "--json");
    expect(replayed.stderr).toBe("");
    expect(replayed.stdout).toBe(planned.stdout);
  });

  test("resolves built-in workloads in a plan written on another machine", async () => {
    const { stdout } = await harness("lock", "--seed", "7", "--dry-run", "--json");
    const elsewhere = stdout.replaceAll(resolve("dist"), "/elsewhere/node_modules/holdfast/dist");
    expect(elsewhere).not.toBe(stdout);
    writeFileSync(join(folder, "plan.json"), elsewhere);
    expect((await harness("replay", "plan.json", "--dry-run", "--json")).stdout).toBe(stdout);
  });

  test.each([
    ["{", "its end is missing. Use the plan.json of another run."],
    ["", "the file is empty. Use the plan.json of another run."],
    ['{"schema":"harness.plan/1"}', "it is a plan of the unknown kind"],
    ['{"schema":"harness.plan/1","kind":"lock"}', /it is damaged, seed is missing \(and \d+ more\)/],
    ["[]", "it is a list. Name the folder of a run, or its plan.json."],
    [
      '{"schema":"harness.plan/99","kind":"lock"}',
      "it is a plan in format version 99, but this version of Holdfast reads only version 1.",
    ],
    [JSON.stringify(oldLockResult()), "it is a result. Name its folder,"],
    [JSON.stringify(matrixResult()), "it is a result. Run it again with: npx harness matrix"],
  ])("rejects a file that is not a valid plan with a one-line error (case %#)", async (text, message) => {
    writeFileSync(join(folder, "plan.json"), text);
    const { stderr, exitCode } = await harness("replay", "plan.json", "--dry-run");
    expect(stderr).toMatch(message);
    expect(stderr.trim().split("\n")).toHaveLength(1);
    expect(exitCode).toBe(64);
  });

  test("rejects a plan with an invalid fault parameter before it runs", async () => {
    const { stdout } = await harness("lock", "--faults", "latency(base=5ms)", "--dry-run", "--json");
    writeFileSync(join(folder, "plan.json"), stdout.replace(/"base": ?5/, '"base": "slow"'));
    const { stderr, exitCode } = await harness("replay", "plan.json", "--out", "refused");
    expect(stderr).toContain('The fault f1 (latency) of the plan is invalid: base must be a number of ms, not "slow".');
    expect([exitCode, existsSync(join(folder, "refused"))]).toEqual([64, false]);
  });

  test("reproduces a convergence run's schedules and failures from its plan", async () => {
    const again = ["--out", "again", "--json"];
    const first = await harness("converge", "--crdt", "row-lww", "--schedules", "40", "--seed", "7", "--json");
    const second = await harness("replay", ...again);
    const counted = (text: string) =>
      (JSON.parse(text) as ConvergeResult).crdts.map(({ name, schedules, failed }) => ({ name, schedules, failed }));
    expect(counted(second.stdout)).toEqual(counted(first.stdout));
    expect([first.exitCode, second.exitCode]).toEqual([1, 1]);
    const plan = (out: string) => readFileSync(join(folder, out, "latest", "plan.json"), "utf8");
    expect(plan("again")).toBe(plan("harness-results"));
    expect((await harness("replay", "--dry-run")).stdout).toBe(plan("again"));
  });

  test("rejects a damaged convergence plan and names the missing field", async () => {
    writeFileSync(join(folder, "plan.json"), '{"schema":"harness.plan/1","kind":"converge"}');
    const { stderr, exitCode } = await harness("replay", "plan.json");
    expect(stderr).toMatch(/is not the plan of a convergence run: it is damaged, crdts is missing \(and 1 more\)/);
    expect(exitCode).toBe(64);
  });

  test.each(["replay", "report", "check", "export"])(
    "harness %s rejects a folder that contains several runs, and suggests the latest run",
    async (command) => {
      mkdirSync(join(folder, "harness-results", "lock-1"), { recursive: true });
      symlinkSync("lock-1", join(folder, "harness-results", "latest"));
      const { stderr, exitCode } = await harness(command, "harness-results");
      expect(stderr).toContain("contains several runs. Choose one of them, such as");
      expect(stderr).toContain(join("harness-results", "latest"));
      expect(exitCode).toBe(64);
    },
  );

  test("rejects a plan whose lock file no longer exists", async () => {
    writeFileSync(
      join(folder, "my-lock.mjs"),
      "const capabilities = { renewal: 'none', fencing: 'none', nodes: 1, client: 'x' };\nexport const createLock = () => ({ capabilities, acquire() {}, release() {}, redisKeys: () => [], close() {} });",
    );
    const { stdout } = await harness("lock", "--lock", "./my-lock.mjs", "--dry-run", "--json");
    writeFileSync(join(folder, "plan.json"), stdout);
    rmSync(join(folder, "my-lock.mjs"));
    const { stderr, exitCode } = await harness("replay", "plan.json", "--dry-run");
    expect(stderr).toContain("The plan's lock my-lock was at");
    expect(exitCode).toBe(64);
  });
});

test("output options leave the user's own files alone", async () => {
  const cwd = folderForTest();
  const files = ["reports/latest", "history.csv", "index.html", "journal.txt"];
  mkdirSync(join(cwd, "reports"));
  for (const file of files) writeFileSync(join(cwd, file), "mine");
  const run = (line: string) => startHarness(line.split(" "), cwd);
  const { id } = JSON.parse((await run("lock --virtual --faults none --duration 2s --out reports --json")).stdout);
  for (const line of [
    `export reports/${id} --to .`,
    `report reports/${id} --bundle index.html`,
    "converge --journal journal.txt",
  ])
    expect(await run(line)).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("did not write it") });
  expect(files.map((file) => readFileSync(join(cwd, file), "utf8"))).toEqual(files.map(() => "mine"));
  expect(readdirSync(join(cwd, "reports")).sort()).toEqual(["latest", id]);
  for (const line of [
    `export reports/${id} --to new --format csv,json,jepsen,binary,hlog`,
    `report reports/${id} --bundle all.html`,
  ])
    for (const _ of ["first", "again"]) expect((await run(line)).exitCode).toBe(0);
});
