// @module-tag long
// @module-tag build

import { randomUUID } from "node:crypto";
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, onTestFinished, test } from "vitest";
import { makeSupervisedTempFolder, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { startRedisServer } from "../../harness/redis/server.ts";
import { latestRun, startHarness } from "../support/run-harness.ts";
import { counter, project } from "../support/simulations/project.ts";

const below = (folder, files) =>
  Object.fromEntries(Object.entries(files).map(([name, text]) => [`${folder}/${name}`, text]));
const FILES = {
  "sims/a.sim.mjs": "this is no code(",
  ...below("sims/bad", counter(false)),
  ...below("sims/good", counter(true)),
  "sims/node_modules/other/other.sim.mjs": "",
  "sims/harness-results/old.sim.mjs": "",
  "sims/a.sim.mjs.map": "",
};
const [UNLOADABLE, BAD, GOOD] = ["./sims/a.sim.mjs", "./sims/bad/count.sim.mjs", "./sims/good/count.sim.mjs"];
const VERDICTS = { [UNLOADABLE]: "unknown", [BAD]: "failed", [GOOD]: "passed" };
const SEARCH = ["--seed", "1", "--schedules", "60", "--faults", "worker-kill,reset"];

async function harness(cwd, ...args) {
  const { exitCode, stdout, stderr } = await startHarness([args[0], "--json", ...args.slice(1)], cwd);
  return { exitCode, stderr, result: stdout ? JSON.parse(stdout) : undefined };
}
const listVerdicts = ({ simulations }) =>
  Object.fromEntries(simulations.map(({ simulation, status }) => [simulation, status]));
const replayStored = (cwd, { counterexample }) => harness(cwd, ...counterexample.replay.split(" ").slice(2));

/** Runs two shards, and copies their result folders as a CI artifact upload would. */
async function runShards(cwd, command, ...args) {
  for (const number of [1, 2]) {
    await harness(cwd, command, "--shard", `${number}/2`, "--cores", "1", "--out", "local", ...args);
    cpSync(join(cwd, "local"), join(cwd, `artifacts/part-${number}`), { recursive: true, dereference: true });
    rmSync(join(cwd, "local"), { recursive: true });
  }
}

describe("searching several simulations or shards", { timeout: 300_000 }, () => {
  test("a folder gives one report, and a file that fails to load does not hide the other results", async () => {
    const cwd = project(FILES);
    const { exitCode, result } = await harness(
      cwd,
      "explore",
      "sims",
      ...SEARCH,
      "--cores",
      "1",
      "--reporter",
      "junit",
    );
    expect([exitCode, listVerdicts(result)]).toEqual([1, VERDICTS]);
    const junit = readFileSync(join(latestRun(cwd), "junit.xml"), "utf8");
    expect(junit).toMatch(/name="simulation \.\/sims\/a\.sim\.mjs" tests="1" failures="0" errors="1"/);
    expect(junit).toMatch(/name="simulation \.\/sims\/bad\/count\.sim\.mjs" tests="1" failures="1"/);
    const { folder, counterexample } = result.simulations[1];
    cpSync(join(latestRun(cwd), folder, counterexample.test), join(cwd, "count.test.mjs"));
    expect((await harness(cwd, "replay")).result).toMatchObject({ simulation: BAD, status: "failed" });
    const asTest = await execa(process.execPath, ["--test", "count.test.mjs"], { cwd, reject: false });
    expect(asTest.stdout).toContain("the counter never expires");
  });

  test("overlapping paths and globs select each simulation once, and a glob without matches is an error", async () => {
    const cwd = project(FILES);
    const { result } = await harness(cwd, "explore", GOOD, "sims/**/count.*", "--dry-run");
    expect(result.simulations.map(({ name }) => name)).toEqual([GOOD, BAD]);
    expect(await harness(cwd, "explore", GOOD, "tests/*")).toMatchObject({
      exitCode: 64,
      stderr: expect.stringContaining('no simulation that matches "tests/*"'),
    });
  });

  test("explore() accepts a list of simulations, and assertHolds() checks one or all of them", async () => {
    const cwd = project({
      ...FILES,
      "run.mjs": `import { explore } from "holdfast";
import { assertHolds } from "holdfast/assert";
const result = await explore({ simulation: ["sims/good", "sims/a.sim.mjs"], schedules: 1 });
assertHolds(result, "${GOOD}");
console.log(result.status);
assertHolds(result);`,
    });
    const { stdout, stderr } = await execa(process.execPath, ["run.mjs"], { cwd, reject: false });
    expect(stdout).toBe("unknown");
    expect(stderr).toContain("not tested: the simulation can be run");
  });

  test("harness merge keeps each simulation's verdict, and rejects missing or mismatched shards", async () => {
    const cwd = project(FILES);
    await runShards(cwd, "explore", "sims", ...SEARCH);
    const { exitCode, result } = await harness(cwd, "merge", "artifacts");
    expect([exitCode, listVerdicts(result)]).toEqual([1, VERDICTS]);
    const { schedules, schedulesByFaults, covered, leftOut } = result.simulations[2];
    expect([schedules, schedulesByFaults.reduce((a, b) => a + b), leftOut]).toEqual([60, 60, []]);
    expect(covered.kindsCovered).toBe(covered.kinds);

    const refusal = async (...folders) => (await harness(cwd, "merge", "artifacts/part-1", ...folders)).stderr;
    expect(await refusal()).toContain("Shard 2/2 is missing");
    await harness(cwd, "explore", "sims", "--shard", "2/2", "--seed", "2", "--schedules", "1", "--out", "other");
    expect(await refusal("other")).toContain('seed is "1" in the first and "2" in the second');
    rmSync(join(cwd, "artifacts"), { recursive: true });
    expect((await replayStored(cwd, result.simulations[1])).exitCode).toBe(1);
  });

  test("accepted findings apply to folders and merged shards, and shards with different accepted lists are rejected", async () => {
    const cwd = project(FILES);
    const both = ["sims/bad", "sims/good", ...SEARCH];
    const summarize = ({ exitCode, result }) => [exitCode, new Set(result.known.map(({ outcome }) => outcome))];
    await runShards(cwd, "explore", ...both);
    cpSync(join(cwd, "artifacts/part-1"), join(cwd, "before"), { recursive: true, dereference: true });
    expect((await harness(cwd, "merge", "artifacts")).exitCode).toBe(1);
    expect((await startHarness(["accept"], cwd)).stdout).toContain(BAD);
    expect(summarize(await harness(cwd, "explore", ...both, "--cores", "1"))).toEqual([0, new Set(["occurred"])]);
    rmSync(join(cwd, "artifacts"), { recursive: true });
    await runShards(cwd, "explore", ...both);
    const merged = await harness(cwd, "merge", "artifacts");
    expect(summarize(merged)).toEqual([0, new Set(["occurred"])]);
    expect(merged.result.properties.filter(({ state }) => state !== "held")).toMatchObject([
      { arm: BAD, isKnown: true },
    ]);
    expect((await harness(cwd, "merge", "before", "artifacts/part-2")).stderr).toContain("the list of known findings");
  });

  test("one interrupted shard makes the merged result interrupted", async () => {
    const cwd = project(FILES);
    await runShards(cwd, "explore", GOOD, ...SEARCH);
    expect((await harness(cwd, "merge", "artifacts")).exitCode).toBe(0);
    const file = join(cwd, "artifacts/part-2/latest/result.json");
    const { properties: _, share: __, covered: ___, ...begun } = JSON.parse(readFileSync(file, "utf8"));
    cpSync(join(cwd, "artifacts/part-2/latest"), join(cwd, "killed"), { recursive: true, dereference: true });
    writeFileSync(join(cwd, "killed/result.json"), JSON.stringify({ ...begun, status: "interrupted" }));
    const { result } = await harness(cwd, "merge", "artifacts/part-1", "killed");
    expect(result).toMatchObject({ status: "interrupted", statusReason: expect.stringContaining("2/2") });
  });

  test("shards of harness app --virtual merge into a result with a replayable counterexample", async () => {
    const cwd = project({ "package.json": "{}" });
    cpSync("test/fixtures/app/virtual", cwd, { recursive: true });
    const work = [
      "--effect",
      "sent invoice (\\S+)",
      "--start",
      "node enqueue.mjs {id}",
      "--only-faults",
      "worker-kill",
    ];
    await runShards(cwd, "app", "--virtual", "--seed", "1", "--schedules", "60", ...work, "--", "node", "worker.mjs");
    const { result } = await harness(cwd, "merge", "artifacts");
    expect(result).toMatchObject({ isApp: true, status: "failed", counterexample: { property: "exactly once" } });
    expect((await replayStored(cwd, result)).exitCode).toBe(1);
  });

  test("a remote agent runs shards only if it has identical files inside its own folder", async () => {
    const supervisor = await startSupervisor({ runId: `test-${randomUUID()}` });
    onTestFinished(() => supervisor.close());
    const folder = makeSupervisedTempFolder(supervisor);
    const { port } = await startRedisServer({ redis: await findRedis(), supervisor, folder, name: "agents" });
    const [cwd, there, url] = [project(FILES), project(FILES), `redis://127.0.0.1:${port}`];
    const agent = startHarness(["agent", "--redis", url, "--name", "other", "--threads", "1"], there);
    onTestFinished(async () => void (agent.kill() && (await agent)));
    const explore = (name) => harness(cwd, "explore", name, ...SEARCH, "--agents", url, "--shards", "2");

    const { exitCode, result } = await explore("sims");
    expect([exitCode, listVerdicts(result)]).toEqual([1, VERDICTS]);
    expect(result.shards.map(({ shard, id }) => `${shard} ${id}`)).toEqual(["1/2 other", "2/2 other"]);
    expect(result.simulations[2].schedules).toBe(60);
    expect((await replayStored(cwd, result.simulations[1])).exitCode).toBe(1);

    await startHarness(["accept", result.id], cwd);
    const known = await explore(BAD);
    expect([known.exitCode, known.result.known[0].outcome]).toEqual([0, "occurred"]);

    writeFileSync(join(there, GOOD), "// another version");
    expect(await explore(GOOD)).toMatchObject({
      exitCode: 69,
      stderr: expect.stringContaining("differs from the file"),
    });
    rmSync(join(there, GOOD));
    symlinkSync(join(cwd, GOOD), join(there, GOOD));
    expect(await explore(GOOD)).toMatchObject({ exitCode: 69, stderr: expect.stringContaining("is outside") });
    expect((await explore(join(there, BAD))).exitCode).toBe(64);
  });
});
