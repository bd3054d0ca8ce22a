// The command lines with which each command loads a careless module.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { execa } from "execa";
import { parse } from "shell-quote";
import { expect, onTestFinished } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { makeSupervisedTempFolder, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { startRedisServer } from "../../harness/redis/server.ts";
import { ROUNDS_ONLY } from "../support/run-harness.ts";
import { carelessProject, harness } from "../support/sandbox.ts";
import { counter } from "../support/simulations/project.ts";

const CARELESS = 'import "./careless.mjs";\n';
const { "count.mjs": count, "count.sim.mjs": simulation } = counter(false);
const FILES = {
  "lock.ts": CARELESS + readFileSync("examples/lock/lock.ts", "utf8"),
  "job.mjs": `${CARELESS}
    export const job = { idempotent: true, async perform() {} };`,
  "check.mjs": `${CARELESS}export default { name: "mine", summary: "It holds", check: () => [] };`,
  "crdt.mjs": `import { defineCrdt } from "holdfast";
    import { createAdapter as create } from "${resolve("dist/workloads/crdts/policies/row-lww.js")}";
    export default defineCrdt({ createAdapter: async (options) => (await import("./careless.mjs")) && create(options) });`,
  "server.mjs": `${CARELESS}import { createServer } from "node:http";
    createServer((_, response) => response.end(void console.log("served"))).listen(process.env.PORT);`,
  "requests.mjs": `${CARELESS}await fetch(process.env.BASE_URL, { method: "POST" });`,
  "migrate.mjs": `${CARELESS}import pg from "pg"; await new pg.Pool().query("select 1"); process.exit();`,
  "count.mjs": count,
  "count.sim.mjs": simulation.replace(/\{\}\);$/, '{ postgres: { command: "node migrate.mjs" } });'),
};

const LOCK = "--lock ./lock.ts --call 'withLock(name, ttlMs, work)'";
const SHORT = `--workers 2 --duration 1s --rounds 1 --faults none ${ROUNDS_ONLY}`;
const CONVERGE = "converge --crdt ./crdt.mjs --schedules 50 --seed 1";
export const SERVICE = "--workers 1 --jobs 2 --faults none --request 'GET /'";
const PLAN = "harness-results/latest/plan.json";

/**
 * The command lines of each command, which run in one project. `loads: false` is for a line that is valid without
 * loading the module. `beside` runs at the same time. A command that loads none of the user's code has the reason
 * instead.
 */
export const ROWS = {
  scan: ["scan"],
  init: ["init"],
  lock: [
    `lock ${LOCK} --dry-run`,
    `lock ${LOCK} ${SHORT}`,
    `replay ${PLAN} --dry-run`,
    `replay ${PLAN}`,
    "lock --job ./job.mjs --dry-run",
  ],
  matrix: [`matrix ${LOCK} --scenario contention --dry-run`, `matrix ${LOCK} --scenario contention`],
  converge: [{ line: `${CONVERGE} --dry-run`, loads: false }, CONVERGE, `replay ${PLAN}`],
  compare: [`compare --run "${LOCK}" "${LOCK}" --dry-run`],
  // This lock cannot be simulated, so its search takes minutes on real processes. test/sandbox/lock-trials.test.ts
  // runs it.
  explore: [{ line: `explore ${LOCK} --dry-run`, loads: false }, "explore count.sim.mjs --cores 1"],
  app: [
    { line: `app ${SERVICE} --dry-run -- node server.mjs`, loads: false },
    `app ${SERVICE} -- node server.mjs`,
    `replay ${PLAN}`,
    "app --workers 1 --faults none --schedules 1 --tests 'node requests.mjs' -- node server.mjs",
    `app --virtual ${SERVICE} --postgres 'node migrate.mjs' -- node server.mjs`,
  ],
  replay: ["explore count.sim.mjs --cores 1", "replay", "replay --real"],
  accept: ["explore count.sim.mjs --cores 1", "accept --time 1s"],
  check: [
    { line: "lock --virtual --faults none --duration 1s --rounds 1 --skip-tests search", loads: false },
    "check --check ./check.mjs",
  ],
  worker: [
    {
      line: `lock ${LOCK} ${SHORT} --remote-workers 1 --join-host 127.0.0.1 --join-port {port} --join-token secret`,
      beside: "worker --join 127.0.0.1:{port} --wait 5m --join-token secret",
    },
  ],
  agent: [{ line: `${CONVERGE} --agents {redis} --shards 1`, beside: "agent --redis {redis} --threads 1" }],
  bench: "it runs only built-in workloads",
  lab: "it runs only built-in workloads",
  proxy: "it only forwards connections",
  ...Object.fromEntries(["report", "merge", "export"].map((name) => [name, "it only reads stored runs"])),
  ...Object.fromEntries(["list", "schema", "doctor", "completion"].map((name) => [name, "it reads no project"])),
};

async function startRedis() {
  const supervisor = await startSupervisor({ runId: `test-sandbox-${process.pid}` });
  onTestFinished(() => supervisor.close());
  const folder = makeSupervisedTempFolder(supervisor);
  return `redis://127.0.0.1:${(await startRedisServer({ redis: await findRedis(), supervisor, folder, name: "queue" })).port}`;
}

export const openProject = () => carelessProject(FILES, ["pg", "bullmq"]);

/** Runs command lines in one project, and expects that each loads the module, and that nothing arrives outside. */
export async function expectNoHarm(lines, env) {
  const { cwd, listHarm, countLoads } = await openProject();
  const places = {
    port: await freePort(),
    redis: lines.some(({ line }) => line?.includes("{redis}")) && (await startRedis()),
  };
  const toWords = (line) => parse(line.replace(/\{(\w+)\}/g, (_, key) => places[key]));
  for (const { line, loads = true, beside } of lines.map((one) => (one.line ? one : { line: one }))) {
    const before = countLoads();
    const other =
      beside && execa(process.execPath, [resolve("bin/harness.js"), ...toWords(beside)], { cwd, env, reject: false });
    const { exitCode, said } = await harness(toWords(line), cwd, env);
    if (other?.kill()) await other;
    expect([0, 1, 2], `${line}: ${said}`).toContain(exitCode);
    expect(listHarm(), line).toEqual([]);
    if (loads) expect(countLoads(), line).toBeGreaterThan(before);
  }
}
