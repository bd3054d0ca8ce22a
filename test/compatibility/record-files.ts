import { cpSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { cpus, homedir, hostname, release, tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { commandOf, linkPackage, manifestOf } from "./package.ts";

const shortLoad = ["--workers", "2", "--rate", "4/s", "--duration", "1s", "--rounds", "1", "--seed", "7"];
const slowJobs = ["--ttl", "200ms", "--visibility", "300ms", "--job-time", "constant(500ms)"];
const cells = ["matrix", "--lock", "set-nx", "--lock", "set-nx-fenced", "--scenario", "slow-job", "--seed", "7"];
const lostUpdates = ["converge", "--crdt", "row-lww", "--seed", "7", "--threads", "1"];
const worker = `import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL);
for (;;) {
  const [, job] = await redis.blpop("jobs", 0);
  if (await redis.set("lock:" + job, "held", "PX", 1000, "NX")) console.log("done " + job);
}
`;
const start = `import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL);
await redis.rpush("jobs", 1, 2, 3);
redis.disconnect();
`;

/** For each stored folder, the command that makes it. A release that lacks the command has no such folder. */
const runs: Readonly<Record<string, readonly string[]>> = {
  lock: ["lock", ...shortLoad, ...slowJobs, "--faults", "redis-pause(at=300ms, for=200ms)"],
  "matrix-1": [...cells, "--shard", "1/2"],
  "matrix-2": [...cells, "--shard", "2/2"],
  converge: [...lostUpdates, "--schedules", "200", "--emit-test", "emitted.test.ts"],
  "converge-default": ["converge", "--schedules", "20", "--seed", "7", "--threads", "1"],
  "converge-1": [...lostUpdates, "--schedules", "4", "--shard", "1/2"],
  "converge-2": [...lostUpdates, "--schedules", "4", "--shard", "2/2"],
  bench: ["bench", "clock", "--time", "10ms", "--rounds", "2"],
  compare: ["compare", "converge-default", "converge-default"],
  explore: ["explore", "--lock", "broken-release-without-owner", "--time", "1s", "--seed", "7"],
  app: [
    ...["app", "--workers", "2", "--effect", "done (\\S+)", "--start", "node start.js", "--listen", "0"],
    ...["--faults", "redis-pause(at=200ms, for=200ms)", "--duration", "1s", "--seed", "7", "--", "node", "worker.js"],
  ],
};

/** Lets a built release store one small run of each kind, and packs the files, without the names of the machine. */
export async function recordFiles(root: string, commands: readonly string[], archive: string): Promise<void> {
  const work = realpathSync(mkdtempSync(join(tmpdir(), "holdfast-")));
  const harness = (args: readonly string[]) => execa("node", [commandOf(root), ...args], { cwd: work, reject: false });
  try {
    linkPackage(root, work);
    writeFileSync(join(work, "worker.js"), worker);
    writeFileSync(join(work, "start.js"), start);
    await harness(["init", "--dir", "init"]);
    for (const [name, args] of Object.entries(runs)) {
      const [command = "", ...rest] = args;
      if (!commands.includes(command)) continue;
      const { exitCode = 70, stderr } = await harness([command, "--reporter", "terminal", ...rest]);
      if (exitCode > 2) throw new Error(`${name}: ${stderr}`);
      cpSync(realpathSync(join(work, "harness-results/latest")), join(work, name), { recursive: true });
    }
    await harness(["export", "lock", "--format", "binary"]);
    for (const name of ["harness-results", "node_modules", "package.json", "worker.js", "start.js"])
      rmSync(join(work, name), { recursive: true });
    anonymise(work, root);
    cpSync(join(root, "dist/types"), join(work, "declarations/dist/types"), { recursive: true });
    const { type, exports } = manifestOf(root);
    writeFileSync(join(work, "declarations/package.json"), JSON.stringify({ type, exports }));
    await execa("tar", ["--numeric-owner", "-czf", archive, "."], { cwd: work });
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function anonymise(work: string, root: string): void {
  const names = [
    [work, "/project"],
    [root, "/holdfast"],
    [process.execPath, "node"],
    [`${homedir()}/`, "/home/user/"],
    [`"${hostname()}"`, '"host"'],
    [release(), "6.0.0"],
    [cpus()[0]?.model ?? "a processor", "a processor"],
  ] as const;
  for (const entry of readdirSync(work, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !/\.(nd)?json$|\.ts$/.test(entry.name)) continue;
    const path = join(entry.parentPath, entry.name);
    const text = readFileSync(path, "utf8");
    writeFileSync(
      path,
      names.reduce((sofar, [own, neutral]) => sofar.replaceAll(own, neutral), text),
    );
  }
}
