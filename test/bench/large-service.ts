import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import type { Benchmark, Figure } from "./figure.ts";
import { harness } from "./simulation.ts";

const PACKAGE = "parse-server@8.6";
const [FEW, MANY] = [2, 12];
/** The path of a project that has Parse Server installed. If it is unset, the benchmark installs Parse Server. */
const PROJECT = process.env.HOLDFAST_BENCH_PARSE;
/** The path of a built clone of Holdfast to use as the baseline. */
export const BASE = process.env.HOLDFAST_BENCH_BASE;

/** Parse Server starts as in examples/services/parse-server. */
const RECIPE = [
  "--virtual",
  "--cores",
  "1",
  "--postgres",
  "empty",
  "--request",
  "POST /parse/classes/Order",
  "--header",
  "X-Parse-Application-Id: shop",
  "--data",
  '{"number":"{id}"}',
  "--",
  "node node_modules/parse-server/bin/parse-server --appId shop --masterKey test --allowClientClassCreation true --databaseURI $DATABASE_URL",
];

/** Measures the cost of a schedule for a large service. Requires Linux, because it reads /proc. */
export const largeService: Benchmark = {
  name: "large service",
  method: `One request to Parse Server with two workers, in virtual time, on one core. A schedule is the difference in processor time between searches of ${FEW} and ${MANY} schedules, and memory is the total RSS of all processes of the longer one, with PostgreSQL. The peer is a new Node that only loads the package. HOLDFAST_BENCH_PARSE names a project that has it`,
  installsPackages: true,
  async run() {
    const project = await findParseProject();
    const { scheduleMs, peakMb } = await measureSearch(project, ".");
    const loading = await measureLoading(project);
    const figures: Figure[] = [
      compareTimes(scheduleMs, "loading it once", loading.cpuMs),
      {
        name: "peak memory",
        measured: `${peakMb.toFixed(0)} MB`,
        peer: `loading it once: ${loading.peakMb.toFixed(0)} MB`,
        ratio: peakMb / loading.peakMb,
      },
    ];
    if (BASE === undefined) return figures;
    const base = await measureSearch(project, BASE);
    return [...figures, { ...compareTimes(scheduleMs, "the other clone", base.scheduleMs), detail: true }];
  },
};

const compareTimes = (scheduleMs: number, peer: string, peerMs: number): Figure => ({
  name: "a schedule of Parse Server",
  measured: `${(scheduleMs / 1e3).toFixed(2)} s`,
  peer: `${peer}: ${(peerMs / 1e3).toFixed(2)} s`,
  ratio: scheduleMs / peerMs,
});

export async function findParseProject(): Promise<string> {
  if (PROJECT) return PROJECT;
  const folder = resolve("harness-results/bench", PACKAGE);
  if (existsSync(join(folder, "node_modules/.package-lock.json"))) return folder;
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), '{ "private": true }');
  await execa("npm", ["install", "--ignore-scripts", "--legacy-peer-deps", "--no-audit", PACKAGE], { cwd: folder });
  return folder;
}

async function measureSearch(project: string, clone: string) {
  const search = async (schedules: number) => {
    const run = await harness(project, ["app", "--schedules", String(schedules), ...RECIPE], 0, clone);
    if (run.result.schedules !== schedules) throw new Error(`The search ended early: ${run.result.statusReason}`);
    return run;
  };
  const [few, many] = [await search(FEW), await search(MANY)];
  return { scheduleMs: (many.cpuMs - few.cpuMs) / (MANY - FEW), peakMb: Math.max(...many.memoryMb) };
}

async function measureLoading(project: string) {
  const program = 'require("parse-server"); console.log(JSON.stringify(process.resourceUsage())); process.exit();';
  const { stdout } = await execa(process.execPath, ["-e", program], { cwd: project, lines: true });
  const usage = JSON.parse(stdout.at(-1)!) as NodeJS.ResourceUsage;
  return { cpuMs: (usage.userCPUTime + usage.systemCPUTime) / 1e3, peakMb: (usage.maxRSS * 1_024) / 1e6 };
}
