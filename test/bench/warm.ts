import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { freePort } from "../../harness/core/ports.ts";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { preparePostgresRuntime } from "../../harness/postgres/data-folder.ts";
import { findPostgres } from "../../harness/postgres/find.ts";
import { startPostgres } from "../../harness/postgres/server.ts";
import { createClient } from "../../harness/service/scenario/client.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { BASE, findParseProject } from "./large-service.ts";
import giteaScenario from "./programs/gitea.scenario.mjs";
import { compare, measureSchedule } from "./scenarios.ts";
import { harness } from "./simulation.ts";

const PARSE =
  "node node_modules/parse-server/bin/parse-server --appId shop --masterKey test --allowClientClassCreation true --databaseURI $DATABASE_URL";
const PARSE_SCENARIO = `const install = (send, digit) =>
  send("/parse/installations", { method: "POST", json: { deviceType: "ios", installationId: digit + "0000000-abcd-abcd-abcd-123456789abc" } });
export default {
  async setup({ client }) {
    const send = client({ headers: { "x-parse-application-id": "shop" } });
    const { objectId } = await (await send("/parse/classes/Item", { method: "POST", json: { stock: 5 } })).json();
    await install(send, 0);
    return { send, objectId };
  },
  actions: {
    sell: ({ send, objectId }) => send("/parse/classes/Item/" + objectId, { method: "PUT", json: { stock: { __op: "Increment", amount: -1 } } }),
    install: ({ send }) => install(send, 1),
  },
};`;

const PROGRAMS = resolve("test/bench/programs");
const PEER_ROUNDS = 50;
const VERDICT_ROUNDS = 2;

export const warmProcesses: Benchmark = {
  name: "reused processes",
  method:
    "One process, without faults. Parse Server gets two actions, and Gitea a comment. Each run finds and confirms a race. A schedule is the median: in wall time on reused processes, and in processor time in virtual time. Gitea's peer is two comments in a row, with no relay and no journal. Memory is the total RSS, without the service and the servers. Gitea comes from conda-forge, or from HOLDFAST_BENCH_GITEA",
  installsPackages: true,
  run: async () => [...(await measureParse()), ...(await measureGitea())],
};

async function search(project: string, scenario: string, command: string, more: string[] = [], clone = ".") {
  const flags = ["--workers", "1", "--faults", "none", "--postgres", "empty", "--scenario", scenario];
  const run = await harness(project, ["app", ...flags, ...more, "--", command], 0, clone);
  if (run.result.status !== "failed") throw new Error(`The race was not found: ${run.result.statusReason}`);
  return run;
}

async function measureParse(): Promise<Figure[]> {
  const project = await findParseProject();
  writeFileSync(join(project, "bench.scenario.mjs"), PARSE_SCENARIO);
  const warm = await search(project, "bench.scenario.mjs", PARSE);
  const virtual = await search(project, "bench.scenario.mjs", PARSE, ["--virtual", "--cores", "1"]);
  const peer = "in virtual time";
  return [
    compare("a schedule of Parse Server", measureSchedule(warm), peer, measureSchedule(virtual), "ms", 0.05),
    compare("its verdict", warm.seconds, peer, virtual.seconds, "s", 0.33),
    { name: "Holdfast's own processes", measured: `${warm.ownMb.toFixed(0)} MB` },
  ];
}

async function measureGitea(): Promise<Figure[]> {
  const gitea = await findGitea();
  const warm = await search(PROGRAMS, "gitea.scenario.mjs", `sh gitea.sh ${gitea}`);
  return [
    compare(
      "a schedule of Gitea",
      measureSchedule(warm),
      "its two requests",
      await withPlainGitea(gitea, timeTwoComments),
      "ms",
      3,
    ),
  ];
}

export const verdictOnGitea: Benchmark = {
  name: "verdict on Gitea",
  method: `The whole search of one comment, in wall time: the median of ${VERDICT_ROUNDS} runs`,
  installsPackages: true,
  async run() {
    const command = `sh gitea.sh ${await findGitea()}`;
    const timeVerdict = async (clone: string) =>
      (await search(PROGRAMS, "gitea.scenario.mjs", command, [], clone)).seconds;
    const ownS: number[] = [];
    const baseS: number[] = [];
    for (let round = 0; round < VERDICT_ROUNDS; round++) {
      ownS.push(await timeVerdict("."));
      if (BASE !== undefined) baseS.push(await timeVerdict(BASE));
    }
    const name = "a race, found and confirmed";
    if (BASE === undefined) return [{ name, measured: `${median(ownS).toFixed(1)} s` }];
    return [{ ...compare(name, median(ownS), "the other clone", median(baseS), "s", 1.3), isPeerEarlierBuild: true }];
  },
};

export const recordingGitea: Benchmark = {
  name: "recording Gitea",
  method:
    "Tests that write and read 100 comments, from the start of their process. The peer has no proxy, no relay and no journal",
  installsPackages: true,
  async run() {
    const gitea = await findGitea();
    mkdirSync("harness-results/bench", { recursive: true });
    const file = resolve("harness-results/bench/tests-seconds");
    const tests = `node gitea.tests.mjs '${file}'`;
    await withPlainGitea(gitea, (url) => execa(tests, { shell: true, cwd: PROGRAMS, env: { BASE_URL: url } }));
    const ownS = Number(readFileSync(file, "utf8"));
    // The short `--time` ends the search before a finding could cause the tests to run again.
    const flags = ["--workers", "1", "--postgres", "empty", "--time", "1s", "--tests", tests];
    flags.push("--allow-write", resolve("harness-results/bench"));
    const { result } = await harness(PROGRAMS, ["app", ...flags, "--", `sh gitea.sh ${gitea}`]);
    if (!result.routes) throw new Error(`The tests were not recorded: ${JSON.stringify(result)}`);
    return [compare("its tests, recorded", Number(readFileSync(file, "utf8")), "without Holdfast", ownS, "s", 1.5)];
  },
};

async function findGitea(): Promise<string> {
  if (process.env.HOLDFAST_BENCH_GITEA) return process.env.HOLDFAST_BENCH_GITEA;
  const prefix = resolve("harness-results/bench/gitea");
  if (!existsSync(prefix))
    await execa("micromamba", ["create", "--yes", "--prefix", prefix, "--channel", "conda-forge", "gitea=1.25"]);
  return join(prefix, "bin/gitea");
}

async function withPlainGitea<Result>(gitea: string, work: (url: string) => Promise<Result>): Promise<Result> {
  const supervisor = await startSupervisor({ runId: `bench-gitea-${process.pid}` });
  const programs = await preparePostgresRuntime(await findPostgres({ supervisor }), supervisor);
  const { folder, end } = await startPostgres({ programs, supervisor });
  const url = `http://127.0.0.1:${await freePort()}`;
  const env = { PORT: new URL(url).port, PGHOST: folder, PGPORT: "5432", PGDATABASE: "app", TMPDIR: folder };
  const service = execa("sh", ["gitea.sh", gitea], { cwd: PROGRAMS, env, reject: false, stdout: "ignore" });
  try {
    while (!(await fetch(url).catch(() => sleep(100))))
      if (service.nodeChildProcess.exitCode !== null) throw new Error(`Gitea has ended: ${(await service).stderr}`);
    return await work(url);
  } finally {
    service.kill("SIGKILL");
    await service;
    end();
    await supervisor.close();
  }
}

async function timeTwoComments(url: string): Promise<number> {
  const client = (defaults: RequestInit) => createClient((path, init) => fetch(url + path, init), defaults);
  const state = await giteaScenario.setup({ client });
  const timesMs: number[] = [];
  while (timesMs.length < PEER_ROUNDS) {
    const startMs = performance.now();
    for (let calls = 0; calls < 2; calls++) {
      const { id } = await (await giteaScenario.actions.comment(state)).json();
      if (!id) throw new Error("Gitea has refused a comment.");
    }
    timesMs.push(performance.now() - startMs);
  }
  return median(timesMs);
}
