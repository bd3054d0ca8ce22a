// @module-tag long
// @module-tag build

import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { folderForTest, latestRun, runLock, startHarness } from "../support/run-harness.ts";

const fixture = (name: string) => resolve("test/fixtures/locks", name);

test("harness lock also searches a user's lock in virtual time by default, and reports that search", async () => {
  const cwd = folderForTest();
  const run = ["lock", "--lock", fixture("plain-client.mjs"), "--duration", "4s", "--rounds", "1", "--json"];
  const { stdout, stderr } = await startHarness(run, cwd);
  const { explored, status } = lockResultSchema.parse(JSON.parse(stdout));
  expect(explored, stderr).toEqual([
    expect.objectContaining({ arm: "plain-client", command: expect.stringMatching(/^npx harness explore --lock /) }),
  ]);
  expect(explored![0]!.schedules).toBeGreaterThan(0);
  expect(status).not.toBe("failed");
  const shown = readFileSync(join(latestRun(cwd), "report.html"), "utf8");
  expect(shown.replaceAll(/\s+/g, " ")).toMatch(/\d+ schedules in virtual time/);
});

test("harness lock finds a renewal that rounds the TTL to whole seconds, and a replay reproduces it", async () => {
  const lock = fixture("extends-in-seconds.ts");
  const { result, folder } = await runLock(["--duration", "4s", "--rounds", "1", "--seed", "2", "--lock", lock]);
  const { stdout } = await startHarness(["replay", folder, "--virtual", "--json"], folderForTest());
  for (const { trials, findings } of [result, lockResultSchema.parse(JSON.parse(stdout))]) {
    // Ignore the trials that come from the accompanying virtual-time search.
    const planned = trials?.map(({ scenario }) => scenario).filter((scenario) => scenario !== "virtual-time");
    expect(planned).toEqual(["contention", "short-lease", "job-throws", "slow-network"]);
    expect(findings.map(({ check, class: kind }) => `${check}: ${kind}`)).toContain("renewal: shortened lease");
  }
});

test("a defect found in virtual time fails harness lock if it reproduces on real processes", async () => {
  const cwd = folderForTest();
  const lock = join(cwd, "takes-always.ts");
  // Without NX, any two contending workers expose the bug, regardless of the machine's speed.
  const text = readFileSync("test/fixtures/locks/plain-client.mjs", "utf8").replace(', "NX"', "");
  writeFileSync(lock, `// @ts-nocheck\nconst typed: string = "";\n${text}`);
  symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
  const { stdout, stderr } = await startHarness(
    ["lock", "--lock", lock, "--duration", "4s", "--rounds", "1", "--json"],
    cwd,
  );
  const { trials = [], status } = lockResultSchema.parse(JSON.parse(stdout));
  expect(
    trials.filter(({ defect }) => defect),
    stderr,
  ).toContainEqual(expect.objectContaining({ scenario: "virtual-time", verdict: "broke" }));
  expect(status).toBe("failed");
  const plan = JSON.parse(readFileSync(join(latestRun(cwd), "plan.json"), "utf8"));
  expect(plan.trials).toHaveLength(trials.length);
});

test("lock benchmarks measure latency under --jitter and a Redis pause, without changing the run's job counts", async () => {
  const { result, stderr } = await runLock(["--duration", "5s", "--jitter", "150ms"]);
  expect(stderr).toMatch(/running workers.*measuring the latency/s);
  const [{ acquire, underPause }] = result.latency;
  // Load can only make calls slower, so these lower bounds hold on any machine.
  expect(acquire.maxMs).toBeGreaterThan(100);
  expect(underPause.acquire.maxMs).toBeGreaterThan(1_500);
  expect(result.fullLoad.map(({ arm, jobsPerSecond }) => [arm, jobsPerSecond > 0])).toEqual([
    ["none", true],
    ["set-nx", true],
  ]);
  expect(result.arms.map(({ jobs }) => jobs.offered)).toEqual([100, 100, 100]);
});

test("a worker crash during the latency benchmark fails both harness lock and a later harness check", async () => {
  vi.stubEnv("LOCK_CHANGE", "crash");
  onTestFinished(() => vi.unstubAllEnvs());
  const lock = ["--lock", fixture("changed-lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
  const { result, folder } = await runLock([...lock, "--faults", "none", "--no-control", "--rounds", "1"]);
  expect(result.status).toBe("failed");
  expect(result.findings).toMatchObject([{ message: expect.stringMatching(/latency benchmark: .*too many locks/) }]);
  expect((await startHarness(["check", folder], folderForTest())).exitCode).toBe(1);
});

test("if a lock stops working during a benchmark, harness lock is UNKNOWN, and so is harness check on the stored run", async () => {
  vi.stubEnv("LOCK_CHANGE", "leak");
  onTestFinished(() => vi.unstubAllEnvs());
  const lock = ["--lock", fixture("changed-lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
  const { result, folder } = await runLock([
    ...lock,
    "--faults",
    "none",
    "--no-control",
    "--rounds",
    "1",
    "--skip-tests",
    "leaks",
  ]);
  expect(result).toMatchObject({ status: "unknown", statusReason: expect.stringContaining("the pool is exhausted") });
  expect((await startHarness(["check", folder], folderForTest())).exitCode).toBe(2);
});

test.each([
  ["failsOpen", /Redis saw only [\d,]+ writes/],
  ["stopsReleasing", /[\d,]+ keys remained in Redis/],
])("a lock whose bug (%s) appears only under benchmark load is UNKNOWN", async (name, reason) => {
  const lock = ["--lock", fixture("wears-out.mjs"), "--call", `${name}(redis, name, ttlMs, work)`];
  const { result } = await runLock([...lock, "--faults", "none", "--rounds", "1", "--rate", "120"]);
  expect(result).toMatchObject({ status: "unknown", statusReason: expect.stringMatching(reason) });
  expect([result.latency[0].audit, result.fullLoad[1].audit]).toMatchObject(Array(2).fill({ writesPerGrant: 2 }));
});

test.each(["streams", "bullmq"])(
  "harness lock runs its jobs both with and without an 'already done' check in the handler, in the same worker processes (%s queue)",
  async (queue) => {
    const { result, folder } = await runLock(["--queue", queue, "--duration", "5s"]);
    expect(result.findings.filter(({ inherent }) => !inherent)).toEqual([]);
    expect(result.arms.map(({ jobs }) => jobs.executed)).toEqual([100, 100, 100]);
    expect(result.plainHandler).toMatchObject([
      { arm: "none", executed: 100, duplicated: result.arms[0].jobs.duplicated },
      { arm: "set-nx", executed: 100 },
    ]);
    const lines = readFileSync(join(folder, "history.ndjson"), "utf8").trim().split("\n");
    const events = lines.map((line) => JSON.parse(line)).filter(({ round }) => round === 1);
    const pidsOf = (name) =>
      events.filter(({ arm, outcome }) => arm === name && outcome === "started").map(({ detail }) => detail.pid);
    expect(pidsOf("set-nx")).toHaveLength(4);
    for (const arm of ["set-nx, plain handler", "none", "none-literal"]) expect(pidsOf(arm)).toEqual(pidsOf("set-nx"));
    expect(JSON.stringify(events.filter(({ arm }) => arm === "set-nx"))).not.toContain("plain-handler:");
  },
);
