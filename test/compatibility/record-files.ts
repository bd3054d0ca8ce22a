import { cpSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { cpus, homedir, hostname, release, tmpdir } from "node:os";
import { join, relative } from "node:path";
import { execa } from "execa";
import { commandOf, LOCK_BENCHMARKS, linkPackage, MANUAL, PAGES, thisPackage } from "./package.ts";
import { recordCrashSteps, recordRedelivery, recordWorkerTest } from "./record-jobs.ts";
import { recordKnownCauses } from "./record-known.ts";
import { recordDevices, recordReplicas } from "./record-replicas.ts";
import { recordScenarios, recordWarmSearches } from "./record-scenarios.ts";
import { recordScheduledJobs, recordServices } from "./record-services.ts";
import { recordSimulations } from "./record-simulations.ts";

const shortLoad = ["--workers", "2", "--rate", "4/s", "--duration", "1s", "--rounds", "1", "--seed", "7"];
const slowJobs = ["--ttl", "200ms", "--visibility", "300ms", "--job-time", "constant(500ms)"];
const cells = ["matrix", "--lock", "set-nx", "--lock", "set-nx-fenced", "--scenario", "slow-job", "--seed", "7"];
const lostUpdates = ["converge", "--crdt", "row-lww", "--seed", "7", "--threads", "1"];
const smallApp = ["app", "--workers", "2", "--listen", "0", "--seed", "7", "--effect", "sent invoice (\\S+)"];
const queue = [...smallApp, "--start", "node apps/enqueue.mjs 6"];
const service = [...smallApp, "--request", "POST /orders/{id}", "--jobs", "20", "--rate", "10/s"];
const during = (faults: string) => ["--faults", faults, "--duration", "5s"];
const sweep = ["lock", "--virtual", "--sweep", "workers=1,2", "--rate", "20/s", "--duration", "2s", "--seed", "7"];
const benchmarks = ["lock", "--workers", "2", "--duration", "4s", "--rounds", "1", "--seed", "7"];
const programs = ["enqueue.mjs", "pops.mjs", "service.mjs", "worker.mjs"];

/** Maps each stored folder to the command that creates it. */
const runs: Readonly<Record<string, readonly string[]>> = {
  lock: ["lock", ...shortLoad, ...slowJobs, "--faults", "redis-pause(at=300ms, for=200ms)"],
  "lock-virtual": ["lock", "--virtual", "--workers", "4", "--rate", "1200", "--rounds", "1", "--seed", "7"],
  "lock-max": ["lock", "--workers", "1", "--rate", "max", "--duration", "1s", "--rounds", "1", "--seed", "7"],
  "matrix-1": [...cells, "--shard", "1/2"],
  "matrix-2": [...cells, "--shard", "2/2"],
  converge: [...lostUpdates, "--schedules", "200", "--emit-test", "emitted.test.ts"],
  "converge-default": ["converge", "--schedules", "20", "--seed", "7", "--threads", "1"],
  "converge-1": [...lostUpdates, "--schedules", "4", "--shard", "1/2"],
  "converge-2": [...lostUpdates, "--schedules", "4", "--shard", "2/2"],
  merged: ["merge", "converge-1", "converge-2"],
  bench: ["bench", "clock", "--time", "10ms", "--rounds", "2"],
  "converge-again": ["converge", "--schedules", "20", "--seed", "7", "--threads", "1"],
  compare: ["compare", "converge-default", "converge-again"],
  explore: ["explore", "--lock", "broken-release-without-owner", "--time", "1s", "--seed", "7"],
  app: [...queue, ...during("redis-pause(at=200ms, for=200ms)"), "--", "node", "apps/pops.mjs"],
};

const timedFaultRuns: typeof runs = {
  "app-paused": [
    ...queue,
    "--env",
    "JOB_MS=500",
    ...during("worker-stop(at=250ms, for=4s, target=worker:1)"),
    "--",
    "node",
    "apps/worker.mjs",
  ],
  "app-lost": [
    ...queue,
    "--env",
    "SLOW={worker}",
    "--recover-within",
    "3s",
    ...during("worker-kill(at=1s, target=worker:1)"),
    "--",
    "node",
    "apps/pops.mjs",
  ],
  "app-http": [...service, ...during("redis-script-flush(at=500ms)"), "--", "node", "apps/service.mjs"],
  "app-http-script": [
    ...service,
    "--env",
    "NO_RELOAD=1",
    "--recover-within",
    "2s",
    ...during("redis-script-flush(at=500ms)"),
    "--",
    "node",
    "apps/service.mjs",
  ],
  "app-http-slow": [
    ...service,
    "--answer-within",
    "1s",
    ...during("redis-pause(at=500ms, for=2s)"),
    "--",
    "node",
    "apps/service.mjs",
  ],
};

/** Runs a release's CLI in the folder that becomes the release's archive. */
export interface Recorder {
  work: string;
  harness(args: readonly string[]): Promise<{ stdout: string }>;
  /** Runs a command, and stores its run folder under `name`. Resolves with the exit code. */
  store(name: string, args: readonly string[]): Promise<number>;
  /** Stores a run that must fail. */
  find(name: string, args: readonly string[]): Promise<void>;
}

/** The optional parts of a recording. `warm` needs the files of `scenarios`, and `cron` those of `services`. */
export const PARTS: Readonly<Record<string, (recorder: Recorder) => Promise<unknown>>> = {
  redelivery: recordRedelivery,
  "crash-steps": recordCrashSteps,
  "worker-test": recordWorkerTest,
  "lock-benchmarks": ({ store }) => store(LOCK_BENCHMARKS, benchmarks),
  replicas: recordReplicas,
  devices: recordDevices,
  "known-causes": recordKnownCauses,
  scenarios: recordScenarios,
  warm: recordWarmSearches,
  services: recordServices,
  cron: recordScheduledJobs,
  simulations: recordSimulations,
  async "timed-faults"({ store }) {
    for (const [name, args] of Object.entries(timedFaultRuns)) await store(name, args);
  },
};

/**
 * Records a small run of each command, plus the given parts, with a built release. Removes machine-specific names from
 * the files, and packs them into an archive.
 */
export async function recordFiles(root: string, parts: readonly string[], archive: string): Promise<void> {
  const work = realpathSync(mkdtempSync(join(tmpdir(), "holdfast-")));
  const harness = (args: readonly string[]) => execa("node", [commandOf(root), ...args], { cwd: work, reject: false });
  const store: Recorder["store"] = async (name, [command = "", ...rest]) => {
    const { exitCode = 70, stderr } = await harness([command, "--reporter", "terminal", ...rest]);
    if (exitCode > 2) throw new Error(`${name}: ${stderr}`);
    console.log(`${name}: exit code ${exitCode}`);
    cpSync(realpathSync(join(work, "harness-results/latest")), join(work, name), { recursive: true });
    return exitCode;
  };
  const find: Recorder["find"] = async (name, args) => {
    if ((await store(name, args)) !== 1) throw new Error(`${name}: the run found nothing.`);
  };
  const recorder: Recorder = { work, harness, store, find };
  try {
    linkPackage(root, work);
    for (const name of programs) cpSync(join(thisPackage, "test/fixtures/app", name), join(work, "apps", name));
    await harness(["init", "--dir", "init"]);
    for (const [name, record] of Object.entries(PARTS)) if (parts.includes(name)) await record(recorder);
    await store("sweep", sweep);
    for (const [name, args] of Object.entries(runs)) await store(name, args);
    await harness(["export", "lock", "--format", "binary"]);
    for (const name of ["harness-results", "node_modules", "package.json"])
      rmSync(join(work, name), { recursive: true });
    anonymise(work, root);
    // An HTML report embeds its result in compressed form, so it must be generated after the result is anonymised.
    for (const name of PAGES) {
      await harness(["report", name, "--reporter", "html"]);
      cpSync(join(work, name, "report.html"), join(work, "pages", name, "report.html"));
    }
    for (const path of ["README.md", "docs/tutorial.md", "docs/guides"])
      cpSync(join(root, path), join(work, MANUAL, path), { recursive: true });
    await execa("tar", ["--numeric-owner", "-czf", archive, "."], { cwd: work });
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function anonymise(work: string, root: string): void {
  const names = [
    [work, "/project"],
    [relative(work, root), "../holdfast"],
    [root, "/holdfast"],
    [thisPackage, "/holdfast/"],
    [process.execPath, "node"],
    [`${homedir()}/`, "/home/user/"],
    [`"${hostname()}"`, '"host"'],
    [release(), "6.0.0"],
    [cpus()[0]?.model ?? "a processor", "a processor"],
  ] as const;
  for (const entry of readdirSync(work, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || entry.name.endsWith(".hfb")) continue;
    const path = join(entry.parentPath, entry.name);
    const text = readFileSync(path, "utf8");
    writeFileSync(
      path,
      names.reduce((sofar, [own, neutral]) => sofar.replaceAll(own, neutral), text),
    );
  }
}
