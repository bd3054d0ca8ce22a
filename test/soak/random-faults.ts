import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism, loadavg, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { type LockResult, lockResultSchema } from "../../harness/results/lock-schema.ts";

/**
 * Performs short runs with random faults, each with its own seed. A run must not leave a process, folder or fault
 * behind, hang, or be UNKNOWN without a reason. Prints each run that does, with the command that reproduces it.
 */
export async function soakFaults(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      runs: { type: "string", default: "200" },
      seed: { type: "string", default: "1" },
      "at-once": { type: "string", default: "1" },
    },
  });
  const [runs, firstSeed, atOnce] = [values.runs, values.seed, values["at-once"]].map(Number) as [
    number,
    number,
    number,
  ];
  const outcomes: SoakOutcome[] = [];
  const startedMs = Date.now();
  let next = 0;

  async function lane(): Promise<void> {
    while (next < runs) {
      const seed = firstSeed + next;
      next += 1;
      const outcome = await soakRun(seed);
      outcomes.push(outcome);
      for (const problem of outcome.problems) console.log(`seed ${seed}: ${problem}\n  ${outcome.command}`);
      if (outcomes.length % 20 === 0) console.log(`${outcomes.length} of ${runs} runs, ${minutesSince(startedMs)} min`);
    }
  }

  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => {
      console.log(`${signal}: ended before its time.\n${summary(outcomes, startedMs)}`);
      process.exit(143);
    });
  }
  await Promise.all(Array.from({ length: atOnce }, lane));
  console.log(summary(outcomes, startedMs));
  return outcomes.some(({ problems }) => problems.length > 0) ? 1 : 0;
}

function summary(outcomes: readonly SoakOutcome[], startedMs: number): string {
  const faults = outcomes.flatMap((outcome) => outcome.faults);
  const kinds = new Set(faults);
  const statuses = Object.entries(countBy(outcomes.map(({ status }) => status)))
    .map(([status, count]) => `${count} ${status}`)
    .join(", ");
  const bad = outcomes.filter(({ problems }) => problems.length > 0).length;
  return [
    `${outcomes.length} runs in ${minutesSince(startedMs)} min (${availableParallelism()} cores, load ${loadavg()[0]?.toFixed(1)}): ${statuses}.`,
    `${faults.length} faults of ${kinds.size} kinds were injected and, where they last, healed.`,
    bad === 0
      ? "No orphan, no unhealed fault, no hang, no unknown without a reason."
      : `${bad} runs were not as they must be.`,
  ].join("\n");
}

function minutesSince(startedMs: number): string {
  return ((Date.now() - startedMs) / 60_000).toFixed(1);
}

function countBy(words: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const word of words) counts[word] = (counts[word] ?? 0) + 1;
  return counts;
}

/** The outcome of one run, and any problems that the soak detected in it. */
interface SoakOutcome {
  command: string;
  status: string;
  /** Names of the faults that were injected. */
  faults: string[];
  problems: string[];
}

/**
 * A run that exceeds this time counts as hung. A one-second run normally takes a few seconds, including start-up and
 * draining.
 */
const HANGS_AFTER_MS = 120_000;
const bin = resolve("dist/harness/cli/bin.js");

/** The configurations that the runs cycle through. They vary the topology, the lock and the way jobs are delivered. */
const shapes: readonly (readonly string[])[] = [
  ["--lock", "set-nx"],
  ["--lock", "set-nx-renewing"],
  ["--lock", "set-nx-fenced", "--job", "invoice"],
  ["--lock", "redlock", "--topology", "redlock"],
  ["--lock", "set-nx", "--topology", "replicated"],
  ["--lock", "redlock-5", "--topology", "redlock"],
  ["--lock", "redis-semaphore", "--command-timeout", "300ms"],
  ["--lock", "set-nx", "--queue", "bullmq"],
  ["--lock", "set-nx", "--topology", "sentinel"],
  ["--lock", "simple-redis-mutex"],
];

const common = [
  "--duration",
  "1s",
  "--rounds",
  "1",
  "--rate",
  "600",
  "--job-time",
  "constant(50ms)",
  "--workers",
  "2",
  "--visibility",
  "500ms",
  "--ttl",
  "1500ms",
  "--ack",
  "after",
  "--skip-tests=plain-handler,trials,search,benchmarks",
];

/** One run with faults drawn from its seed. */
async function soakRun(seed: number): Promise<SoakOutcome> {
  const shape = shapes[seed % shapes.length] ?? [];
  const args = ["lock", ...common, ...shape, "--faults", `random(faults=${1 + (seed % 3)})`, "--seed", String(seed)];
  const command = `npx harness ${args.map((word) => (/[()\s]/.test(word) ? `'${word}'` : word)).join(" ")}`;
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-soak-"));
  const temporary = join(cwd, "tmp");
  mkdirSync(temporary);
  try {
    const run = execa(process.execPath, [bin, ...args, "--json"], {
      cwd,
      reject: false,
      timeout: HANGS_AFTER_MS,
      killSignal: "SIGKILL" as const,
      env: { TMPDIR: temporary },
    });
    const { stdout, stderr, exitCode, timedOut } = await run;
    if (timedOut) return { command, status: "hung", faults: [], problems: [`it hung: ${HANGS_AFTER_MS / 1000} s`] };
    const left = await leftBehind(run.pid ?? 0, temporary);
    if (stdout === "") {
      return {
        command,
        status: "none",
        faults: [],
        problems: [`exit ${exitCode}, no result: ${stderr.slice(-400)}`, ...left],
      };
    }
    const result = lockResultSchema.parse(JSON.parse(stdout));
    return {
      command,
      status: result.status,
      faults: result.faults.filter(({ injectedAtMs }) => injectedAtMs !== null).map(({ name }) => name),
      problems: [...left, ...problemsOf(result, exitCode, stderr)],
    };
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

function problemsOf(
  { status, statusReason, faults }: LockResult,
  exitCode: number | undefined,
  stderr: string,
): string[] {
  const expected = { passed: 0, failed: 1, unknown: 2 }[status as string];
  const wrongCode =
    exitCode === expected
      ? []
      : [`it is ${status} (${statusReason}), and ended with ${exitCode}: ${stderr.slice(-400)}`];
  const broken = faults.flatMap(({ id, name, arm, target, error }) =>
    error === undefined ? [] : [`${name} (${id}) on ${target} in ${arm}: ${error}`],
  );
  const silent = /does not answer|did not answer/.test(statusReason) ? [statusReason] : [];
  const groundless = status === "unknown" && statusReason.trim() === "" ? ["unknown without a reason"] : [];
  return [...wrongCode, ...broken, ...silent, ...groundless];
}

/** Lists the run's processes and folders that still exist shortly after it has ended. */
async function leftBehind(pid: number, temporary: string): Promise<string[]> {
  for (let tries = 0; tries < 20; tries += 1) {
    if (orphansOf(pid).length === 0 && foldersIn(temporary).length === 0) return [];
    await sleep(50);
  }
  const processes = orphansOf(pid).map((line) => `orphan: ${line}`);
  return [...processes, ...foldersIn(temporary).map((name) => `folder left: ${name}`)];
}

/**
 * Lists only Holdfast's folders, because other programs keep caches in the temporary folder, such as compiled modules.
 */
const foldersIn = (temporary: string) => readdirSync(temporary).filter((name) => name.startsWith("holdfast"));

function orphansOf(harnessPid: number): string[] {
  if (!existsSync("/proc")) return [];
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      try {
        const isOurs = readFileSync(`/proc/${pid}/environ`, "utf8").includes(`HOLDFAST_RUN_ID=lock-${harnessPid}-`);
        return isOurs ? [readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ").trim()] : [];
      } catch {
        return [];
      }
    });
}
