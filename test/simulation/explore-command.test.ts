// @module-tag long
// @module-tag build

import { mkdirSync, readdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { findingTag } from "../../harness/results/causes.ts";
import { exploreResultSchema } from "../../harness/results/explore-schema.ts";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { bin, folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

test("harness explore finds a release without an owner check, and writes a replayable plan and a regression test", async () => {
  const cwd = folderForTest();
  const args = ["--lock", "broken-release-without-owner", "--seed", "1", "--time", "3s", "--json"];
  const { exitCode, stdout, stderr } = await startHarness(["explore", ...args], cwd);
  expect(exitCode, stderr).toBe(1);
  const { status, defects, findings, tried } = exploreResultSchema.parse(JSON.parse(stdout));
  expect(status).toBe("failed");
  expect(tried.schedules).toBeGreaterThan(0);
  const defect = defects.find(({ tag }) => tag.startsWith("ownership"))!;
  expect(defect.inherent).toBe(false);
  const finding = findings[defect.findings[0]!];
  // Resolve the `latest` symlink now, because each replay moves it.
  const searched = realpathSync(latestRun(cwd));
  const written = readFileSync(join(searched, defect.test!), "utf8");

  const tests = readdirSync(searched).filter((name) => name.endsWith(".regression.mjs"));
  expect(tests).toHaveLength(defects.filter(({ inherent }) => !inherent).length);

  const file = join(searched, defect.file);
  const again = await startHarness(["replay", file, "--virtual", "--json"], cwd);
  expect(again.exitCode, again.stderr).toBe(1);
  const replayed = lockResultSchema.parse(JSON.parse(again.stdout)).findings;
  expect(replayed.map(({ message }) => message)).toContain(finding?.message);

  const ofFolder = await startHarness(["replay", searched, "--virtual", "--dry-run"], cwd);
  const ofFirst = await startHarness(["replay", join(searched, "defect-1.json"), "--virtual", "--dry-run"], cwd);
  expect(ofFolder).toMatchObject({ exitCode: 0, stdout: ofFirst.stdout });

  const plan = JSON.parse(readFileSync(file, "utf8"));
  plan.rounds[0].faults = [
    {
      id: "f1",
      name: "redis-pause",
      targets: ["node:7"],
      parameters: {},
      trigger: { kind: "at", atMs: 0 },
      forMs: 100,
    },
  ];
  writeFileSync(join(cwd, "edited.json"), JSON.stringify(plan));
  const edited = await startHarness(["replay", "./edited.json", "--virtual"], cwd);
  expect([edited.exitCode, edited.stderr]).toEqual([64, expect.stringContaining("its last server is node:1")]);

  Object.assign(plan.rounds[0].faults[0], { name: "error-reply", targets: ["client:1"] });
  writeFileSync(join(cwd, "edited.json"), JSON.stringify({ ...plan, proxied: false }));
  const direct = await startHarness(["replay", "./edited.json", "--virtual"], cwd);
  expect([direct.exitCode, direct.stderr]).toEqual([64, expect.stringContaining("needs the proxy")]);

  // Whether the defect reproduces on real processes depends on the machine's timing, so either outcome is accepted.
  const onRedis = await startHarness(["replay", file, "--real", "--json"], cwd);
  expect(onRedis.stderr).toMatch(/(It happens|the defect did not happen) on real processes and a real Redis/);

  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve("."), join(cwd, "node_modules", "holdfast"));
  const runTest = async (text: string) => {
    writeFileSync(join(cwd, "lock.test.mjs"), text);
    return await execa(process.execPath, ["--test", "lock.test.mjs"], { cwd, reject: false });
  };
  const failed = await runTest(written);
  expect(failed.stdout).toContain("broken-release-without-owner did not hold");
  expect(failed.exitCode).toBe(1);
  const mended = await runTest(written.replaceAll("broken-release-without-owner", "set-nx-renewing"));
  expect(mended.exitCode, mended.stdout).toBe(0);
});

test("harness explore prints a defect as soon as it is found, and keeps it after Ctrl-C", async () => {
  const args = ["explore", "--lock", "broken-get-then-del", "--time", "10m", "--json"];
  const run = startHarness(args, folderForTest());
  run.stderr.on("data", (text: Buffer) => {
    if (text.includes("Found: A worker deleted the lock")) run.kill("SIGINT");
  });
  const { status, defects } = exploreResultSchema.parse(JSON.parse((await run).stdout));
  expect(status).toBe("interrupted");
  expect(defects[0]?.steps).toEqual(["Worker 1 sent its first DEL, and it reached Redis 1.3 s late."]);
});

async function aimedDefects(file: string) {
  const { defects, findings } = await exploreFixture(file, "--seed", "1", "--schedules", "1");
  return defects
    .filter(({ inherent }) => !inherent)
    .map((defect) => ({ ...defect, diagnosis: findings[defect.findings[0]].diagnosis }));
}

test("harness explore fails a multi-node lock that treats any reply as a successful renewal, and gives no diagnosis rather than a wrong one", async () => {
  expect(await aimedDefects("counts-every-reply.ts")).toMatchObject([
    {
      tag: "renewal: ran out",
      steps: [
        expect.stringContaining("its first SET, and got an error"),
        expect.stringContaining("could not reach server 2"),
      ],
      diagnosis: undefined,
    },
  ]);
});

test("harness explore fails a lock whose lease is used up while it waits to acquire, without any fault, and reports no safety margins", async () => {
  const { defects, margins } = await exploreFixture("counts-before-it-waits.mjs", "--seed", "1", "--schedules", "1");
  expect(defects).toContainEqual(expect.objectContaining({ tag: "validity: used-up lease", steps: [] }));
  expect(margins).toEqual([]);
});

test("harness explore finds an ownership violation when two jobs share one connection's WATCH", async () => {
  expect(await aimedDefects("shares-its-watch.mjs")).toContainEqual(
    expect.objectContaining({ tag: "ownership: deleted" }),
  );
});

test("harness explore reports exactly one defect for a lock whose renewal timer keeps running after a failed release", async () => {
  expect(await aimedDefects("leaks-its-timer.ts")).toMatchObject([
    { tag: "orphan lock: renewed after a failed release", needsExactTiming: false },
  ]);
});

test("a semaphore that trusts workers' clocks fails, but passes with --skip-faults worker-clock", async () => {
  expect(await aimedDefects("trusts-its-clock.mjs")).toMatchObject([{ tag: "exclusion: worker's clock" }]);
  const options = ["--seed", "1", "--schedules", "300", "--skip-faults", "worker-clock"];
  const { status, leftOut } = await exploreFixture("trusts-its-clock.mjs", ...options);
  expect([status, leftOut[0]]).toEqual(["passed", "worker-clock (--skip-faults)"]);
});

test.each([
  ["DEL in the retry", "DEL does not check"],
  ["script without a check in the retry", "DEL does not check"],
  ["DEL in the retry under a long lease", "DEL does not check"],
  ["counted tokens", "Both holders had the same token"],
])(
  "harness explore finds and explains a release that deletes another holder's key (the lock's mistake: %s)",
  async (mistake, cause) => {
    expect(await aimedDefects(`one-mistake.mjs(mistake=${mistake})`)).toMatchObject([
      { tag: "ownership: deleted", needsExactTiming: false, diagnosis: { cause: expect.stringContaining(cause) } },
    ]);
  },
);

test.each([
  ["one token", "ownership: deleted", "Both holders had the same token", "exclusion: broken promise"],
  ["renewal without a TTL", "renewal: ran out", "did not reset its TTL", "exclusion: broken promise"],
])("the lock bug '%s' and its consequences are reported as one defect", async (mistake, tag, cause, consequence) => {
  const file = `one-mistake.mjs(mistake=${mistake})`;
  const { defects, findings, suspicions } = await exploreFixture(file, "--seed", "1", "--schedules", "200");
  const [defect, ...others] = defects.filter(({ inherent }) => !inherent);
  expect([defect.tag, others]).toEqual([tag, []]);
  expect(findings[defect.findings[0]].diagnosis.cause).toContain(cause);
  expect([...defect.findings, ...defect.consequences].map((place) => findingTag(findings[place]))).toContain(
    consequence,
  );
  expect(suspicions.map((one) => one.tag)).not.toContain("hygiene: token used again");
});

test("harness replay --real rejects a file that is not a plan, and cannot be combined with --virtual", async () => {
  const cwd = folderForTest();
  writeFileSync(join(cwd, "plan.json"), "{}");
  const { exitCode, stderr } = await startHarness(["replay", "./plan.json", "--real"], cwd);
  expect(exitCode).toBe(64);
  expect(stderr).toContain("plan.json is not a plan");
  expect((await startHarness(["replay", "./plan.json", "--real", "--virtual"], cwd)).stderr).toContain("exclusive");
});

const ownLock = resolve("test/fixtures/locks/plain-client.mjs");

test("harness explore tests a lock written as an ES module that imports a Redis client from npm", async () => {
  const { stdout, stderr } = await startHarness(
    ["explore", "--lock", ownLock, "--time", "1s", "--json"],
    folderForTest(),
  );
  const { tried, defects } = exploreResultSchema.parse(JSON.parse(stdout));
  expect(tried.schedules, stderr).toBeGreaterThan(0);
  expect(defects.filter(({ tag }) => tag.startsWith("exclusion: broken promise"))).toEqual([]);
});

test.each([
  [
    "a rejection that nobody handles",
    'void Promise.reject(new Error("nobody waits for this"));',
    "nobody waits for this",
  ],
  ["process.exit", "process.exit(3);", "process.exit(3) was called"],
  ["an error in a nextTick", 'process.nextTick(() => { throw new Error("thrown in a tick"); });', "thrown in a tick"],
])("harness explore fails a lock that crashes every worker through %s, and quotes the error", async (_, line, said) => {
  const cwd = folderForTest();
  const lock = join(cwd, "ends-workers.mjs");
  const text = readFileSync(ownLock, "utf8").replace(
    "const token = randomUUID();",
    `const token = randomUUID();\n      ${line}`,
  );
  writeFileSync(lock, text);
  symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
  const { exitCode, stderr } = await startHarness(["explore", "--lock", lock, "--time", "1s"], cwd);
  expect(stderr).toContain(`its last error: Error: ${said}`);
  expect(exitCode).toBe(1);
});

test("harness explore exits with 64 for an unknown lock or a queue's built-in lock", async () => {
  const cwd = folderForTest();
  const { exitCode, stderr } = await startHarness(["explore", "--lock", "set-nxx"], cwd);
  expect(exitCode).toBe(64);
  expect(stderr).toContain("set-nx");
  const queue = await startHarness(["explore", "--lock", "bullmq"], cwd);
  expect(queue.stderr).toContain("bullmq is a queue's built-in lock");
  expect(queue.exitCode).toBe(64);
});

test.skipIf(process.platform !== "linux")("harness explore completes when its output is a terminal", async () => {
  const cwd = folderForTest();
  const command = `${process.execPath} ${bin} explore --lock set-nx --seed 1 --time 1s`;
  const { stdout } = await execa("script", ["--quiet", "--return", "--command", command, "/dev/null"], {
    cwd,
    reject: false,
  });
  expect(stdout).toContain("Report:");
});

async function exploreFixture(file: string, ...args: string[]) {
  const lock = resolve("test/fixtures/locks", file);
  const { stdout } = await startHarness(["explore", "--lock", lock, ...args, "--json"], folderForTest());
  return exploreResultSchema.parse(JSON.parse(stdout));
}

test.each([
  ["adds-the-drift.ts", "valid grant"],
  ["shares-its-timer.ts", "release"],
])("the buggy lock %s violates '%s' in the targeted schedules that every search runs first", async (file, name) => {
  const { properties } = await exploreFixture(file, "--time", "1ms");
  expect(properties).toContainEqual(expect.objectContaining({ name, state: "violated" }));
});

test("harness explore gives the same result on one and three cores for a fixed seed and schedule count", async () => {
  const onCores = async (cores: string) => {
    const result = await exploreFixture("plain-client.mjs", "--seed", "4", "--schedules", "150", "--cores", cores);
    const { properties, findings, tried, margins } = result;
    return { properties, findings, tried, margins };
  };
  expect(await onCores("3")).toEqual(await onCores("1"));
});
