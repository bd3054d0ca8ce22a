// @module-tag long
// @module-tag build

import { randomBytes } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { makeSupervisedTempFolder, type Supervisor, startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { isAlive } from "../../../harness/core/supervisor/process-identity.ts";
import { findRedis } from "../../../harness/redis/find.ts";
import { type RedisServer, startRedisServer } from "../../../harness/redis/server.ts";
import { type ConvergeResult, convergeResultSchema } from "../../../harness/results/converge-schema.ts";
import { childrenIn, startChildren } from "../../support/daemons.ts";
import { bin, folderForTest, startHarness, until } from "../../support/run-harness.ts";

let supervisor: Supervisor;
let server: RedisServer;
let redis: string;

beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `test-${randomBytes(4).toString("hex")}` });
  const folder = makeSupervisedTempFolder(supervisor);
  server = await startRedisServer({ redis: await findRedis(), supervisor, folder, name: "agents" });
  redis = `redis://127.0.0.1:${server.port}`;
});
afterAll(() => supervisor.close());
beforeEach(() => server.flush());

/**
 * A custom CRDT that loses updates. If HALT names a file, the CRDT creates it in the middle of a shard and blocks until
 * it is deleted, so that a test can signal an agent that is certainly busy.
 */
const mine = `
import { createAdapter as create } from ${JSON.stringify(resolve("dist/workloads/crdts/policies/row-lww.js"))};
import { existsSync, writeFileSync } from "node:fs";
const nap = new Int32Array(new SharedArrayBuffer(4));
let made = 0;
export function createAdapter(options) {
  const adapter = create(options);
  return {
    ...adapter,
    create(context) {
      made += 1;
      if (process.env.HALT && made === 40) {
        writeFileSync(process.env.HALT, "");
        while (existsSync(process.env.HALT)) Atomics.wait(nap, 0, 0, 20);
      }
      return adapter.create(context);
    },
  };
}
`;

const campaign = ["converge", "--crdt", "./mine.mjs", "--schedules", "203", "--seed", "7", "--json"];
const onAgents = ["--agents", "URL", "--shards", "6"];

function machine(own = mine): string {
  const cwd = folderForTest();
  writeFileSync(join(cwd, "mine.mjs"), own);
  return cwd;
}

/** Starts an agent that is killed when the test ends, and collects its stderr. */
function startAgent(name: string, { cwd = machine(), halt }: { cwd?: string; halt?: string } = {}) {
  const args = ["agent", "--redis", redis, "--name", name, "--threads", "1", "--lease", "2s"];
  // A test that halts an agent signals the process that runs the shard, and shares a file with it.
  args.push(...(halt === undefined ? ["--allow-write", "."] : ["--no-sandbox"]));
  const agent = execa(process.execPath, [bin, ...args], {
    cwd,
    reject: false,
    cleanup: true,
    // On a busy machine, an agent can take longer than the default 5 s to exit after SIGTERM.
    forceKillAfterDelay: false,
    env: halt === undefined ? {} : { HALT: halt },
  });
  onTestFinished(() => void agent.kill("SIGKILL"));
  let said = "";
  agent.stderr.on("data", (text) => {
    said += text;
  });
  return Object.assign(agent, { said: () => said });
}

const parse = (text: string): ConvergeResult => convergeResultSchema.parse(JSON.parse(text));
const withUrl = (args: readonly string[]) => args.map((word) => (word === "URL" ? redis : word));
const startCampaign = (cwd: string) => startHarness(withUrl([...campaign, ...onAgents]), cwd);

test("a distributed search gives the single-machine result even if one agent is killed and another freezes mid-shard", async () => {
  const cwd = machine();
  const alone = parse((await startHarness(campaign, cwd)).stdout);
  expect(alone.crdts[0]!.failures.length).toBeGreaterThan(0);
  const [killedAt, stoppedAt] = [join(cwd, "killed-at"), join(cwd, "stopped-at")];
  const killed = startAgent("killed", { halt: killedAt });
  const stopped = startAgent("stopped", { halt: stoppedAt });
  const running = startCampaign(cwd);
  await until(() => existsSync(killedAt) && existsSync(stoppedAt));
  killed.kill("SIGKILL");
  stopped.kill("SIGSTOP");
  for (const name of ["third", "fourth"]) startAgent(name);
  const { stdout, exitCode, stderr } = await running;
  expect(stderr).not.toContain("Error");
  expect(exitCode).toBe(1);
  const result = parse(stdout);
  expect(result.crdts[0]!.schedules).toBe(203);
  expect(JSON.stringify(result.crdts[0]!.failures)).toBe(JSON.stringify(alone.crdts[0]!.failures));
  const { histogram, sometimes, failed, events } = alone.crdts[0]!;
  expect(result.crdts[0]).toMatchObject({ histogram, sometimes, failed, events });
  expect(result.findings).toEqual(alone.findings);
  const shards = result.shards ?? [];
  expect(shards.map(({ shard }) => shard)).toEqual(["1/6", "2/6", "3/6", "4/6", "5/6", "6/6"]);
  expect(new Set(shards.map(({ id }) => id))).toEqual(new Set(["third", "fourth"]));
  expect(shards.filter(({ attempts }) => attempts === 2)).toHaveLength(2);

  // The resumed agent's shard has been reassigned, so its late result must be ignored.
  const answers = await answersOf(result.id);
  stopped.kill("SIGCONT");
  await until(() => stopped.said().includes("was reassigned") || stopped.said().includes("Missing lock"));
  expect(await answersOf(result.id)).toEqual(answers);
  const latest = join(cwd, "harness-results", "latest");
  expect(readdirSync(join(latest, "shards"))).toHaveLength(6);
  expect(result.replay).toBe(alone.replay);
});

/** The result that the queue stores for each shard. Progress updates are excluded, because they may arrive late. */
async function answersOf(id: string): Promise<(string | null)[]> {
  const keys = (await server.admin.keys(`holdfast:*:${id}.*`)).filter((key) => /\.\d+$/.test(key)).sort();
  expect(keys).toHaveLength(6);
  return Promise.all(keys.map((key) => server.admin.hget(key, "returnvalue")));
}

test("an agent that receives SIGTERM requeues its shard for another agent", async () => {
  const cwd = machine();
  const at = join(cwd, "at");
  const first = startAgent("first", { halt: at });
  const running = startCampaign(cwd);
  await until(() => existsSync(at));
  first.kill("SIGTERM");
  rmSync(at);
  expect(await first).toMatchObject({ exitCode: 0 });
  expect(first.said()).toContain("goes back");
  startAgent("second");
  const result = parse((await running).stdout);
  expect(result.crdts[0]!.schedules).toBe(203);
  expect(result.shards!.every(({ id }) => id === "second")).toBe(true);
});

test.runIf(process.platform === "linux")(
  "an agent kills a CRDT adapter's child processes when the shard ends",
  async () => {
    const cwd = machine(mine + startChildren("children"));
    startAgent("starter", { cwd });
    const args = ["converge", "--crdt", "./mine.mjs", "--schedules", "1", "--seed", "7", "--agents", redis];
    await startHarness(args, cwd);
    const children = childrenIn(join(cwd, "children"));
    await until(() => !children.some((child) => isAlive(child)));
  },
);

test("a distributed search exits with 69 if an agent has a different version of the CRDT file", async () => {
  const cwd = machine();
  const other = startAgent("other", { cwd: machine(`${mine}\n// changed`) });
  const { exitCode, stderr } = await startCampaign(cwd);
  expect(stderr).toContain("differs from the file that the run tests");
  expect(exitCode).toBe(69);
  other.kill();
});

test("Ctrl-C saves a distributed search as interrupted and removes its waiting shards from the queue", async () => {
  const cwd = machine();
  const at = join(cwd, "at");
  startAgent("slow", { halt: at });
  const running = startCampaign(cwd);
  await until(() => existsSync(at));
  running.kill("SIGINT");
  const { exitCode, stdout } = await running;
  expect(exitCode).toBe(130);
  // No agent has finished a shard, but the run still stores a result that explains why it is empty.
  expect(parse(stdout)).toMatchObject({
    status: "interrupted",
    statusReason: expect.stringContaining("before any agent had returned a result"),
    crdts: [],
    shards: [],
  });
  expect(existsSync(join(cwd, "harness-results", "latest", "result.json"))).toBe(true);
  const left = (await server.admin.keys("holdfast:*")).filter((key) => /\.\d+$/.test(key));
  expect(left).toHaveLength(1);
});

test("distributed runs tell the user to install bullmq if it is missing", async () => {
  const cwd = folderForTest();
  // Copy the package with only its required dependencies, which exclude bullmq.
  for (const name of ["dist", "package.json"]) cpSync(name, join(cwd, "holdfast", name), { recursive: true });
  for (const name of Object.keys(JSON.parse(readFileSync("package.json", "utf8")).dependencies)) {
    mkdirSync(dirname(join(cwd, "node_modules", name)), { recursive: true });
    symlinkSync(resolve("node_modules", name), join(cwd, "node_modules", name));
  }
  const { stderr, exitCode } = await execa(
    process.execPath,
    [join(cwd, "holdfast", "dist", "harness", "cli", "bin.js"), "agent", "--redis", redis],
    { cwd, reject: false },
  );
  expect(stderr).toContain("npm install bullmq@");
  expect(exitCode).toBe(69);
});

test.each([
  [
    ["agent", "--redis", "redis://:secret@127.0.0.1:1"],
    69,
    "redis://:***@127.0.0.1:1, cannot be used: nothing listens there (connect ECONNREFUSED 127.0.0.1:1). Start it, or pass another server's URL ",
  ],
  [["converge", "--agents", "redis://127.0.0.1:1"], 64, "set it with --schedules"],
  [["converge", "--agents", "redis://127.0.0.1:1", "--schedules", "9", "--time", "3s"], 64, "remove --time"],
  [["converge", "--shards", "3"], 64, "--shards requires --agents."],
  [["converge", "--agents", "redis://127.0.0.1:1", "--schedules", "9"], 69, "cannot be used"],
])(
  "the invalid distributed-run command %j fails with an explanation and writes no files",
  async (args, code, message) => {
    const cwd = folderForTest();
    const { stderr, exitCode } = await startHarness(args, cwd);
    expect(stderr).toContain(message);
    expect(exitCode).toBe(code);
    expect(readdirSync(cwd)).toEqual([]);
  },
);
