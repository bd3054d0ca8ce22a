import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { setPriority } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { matrixResultSchema } from "../../harness/results/matrix-schema.ts";
import { keepLoaded } from "./load.ts";
import { whyTrue } from "./true-findings.ts";

const bin = resolve("dist/harness/cli/bin.js");
const folder = resolve("harness-results/accused");

const onOneServer = ["set-nx", "set-nx-renewing", "set-nx-fenced", "redlock-universal", "redis-semaphore"];
const onFiveServers = ["redlock-4"];
const lockFlags = (locks: readonly string[]) => locks.flatMap((lock) => ["--lock", lock]);

/** Each command runs once per seed. The controls stay enabled, because a run without them has no trials. */
const commands = {
  lock: [
    ["lock", ...lockFlags(onOneServer)],
    ["lock", "--topology", "redlock", ...lockFlags(onFiveServers)],
  ],
  matrix: [["matrix", ...lockFlags([...onOneServer, ...onFiveServers])]],
};

interface Accusation {
  lock: string;
  scenario: string;
  check: string;
  message: string;
  /** The command that reproduces the finding. */
  replay: string;
}

/**
 * The outcome of one command. A judgement is one lock's verdict in a scenario, a trial, or the comparison of
 * `harness lock`.
 */
interface Outcome {
  judgements: number;
  /** All findings, including false positives. */
  found: Accusation[];
  /** Why no verdict was reached. */
  unknown: string[];
}

/**
 * Runs correct locks on a machine under load, and prints every false positive: a finding that would not occur on an
 * idle machine. The folders of those runs are kept, with their histories.
 */
export async function soakAccused(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      seeds: { type: "string", default: "20" },
      seed: { type: "string", default: "1" },
      minutes: { type: "string", default: "600" },
      only: { type: "string" },
      load: { type: "string", default: "20" },
      /**
       * The number of concurrent runs. They replace busy loops, so the load stays the same and the soak finishes
       * sooner.
       */
      "at-once": { type: "string", default: "4" },
    },
  });
  const seeds = Number(values.seeds);
  const firstSeed = Number(values.seed);
  const kinds = (["lock", "matrix"] as const).filter((kind) => values.only === undefined || values.only === kind);
  const runs = kinds.flatMap((kind) =>
    Array.from({ length: seeds }, (_, index) => firstSeed + index).flatMap((seed) =>
      commands[kind].map((command, index) => ({ command, seed, name: `${kind}${index + 1}-seed${seed}` })),
    ),
  );
  // The runs and the busy loops share one priority, which is lower than that of the machine's other processes.
  setPriority(10);
  const load = keepLoaded(Number(values.load));
  const ending = new AbortController();
  // Use `on`, not `once`: execa terminates this process if it finds no other listener for the signal.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => ending.abort());
  ending.signal.addEventListener("abort", load.stop);
  const startedMs = Date.now();
  const tally = { runs: 0, judgements: 0, true: 0, false: 0, unknown: 0, failed: 0 };
  const runNext = async (): Promise<void> => {
    const next = runs.shift();
    if (next === undefined || ending.signal.aborted || Date.now() - startedMs > Number(values.minutes) * 60_000) return;
    const { command, seed, name } = next;
    const out = join(folder, name);
    const outcome = await run([...command, "--seed", String(seed)], out, ending.signal);
    if (ending.signal.aborted) return;
    tally.runs += 1;
    if (typeof outcome === "string") {
      tally.failed += 1;
      console.log(`${name}: no result. ${outcome}`);
      return runNext();
    }
    const wrong = outcome.found.filter((finding) => whyTrue(finding) === undefined);
    tally.judgements += outcome.judgements;
    tally.true += outcome.found.length - wrong.length;
    tally.false += wrong.length;
    tally.unknown += outcome.unknown.length;
    for (const { lock, scenario, check, message, replay } of wrong) {
      console.log(`FALSE: ${lock}, ${scenario}, ${check}: ${message}\n  ${replay}\n  ${out}`);
    }
    for (const reason of outcome.unknown) console.log(`unknown: ${reason}`);
    console.log(`${name}: ${wrong.length} false, load ${load.meanRunnable().toFixed(1)}`);
    if (wrong.length === 0) rmSync(out, { recursive: true, force: true });
    return runNext();
  };
  try {
    await Promise.all(Array.from({ length: Number(values["at-once"]) }, runNext));
  } finally {
    load.stop();
  }
  console.log(
    `${tally.runs} runs in ${((Date.now() - startedMs) / 60_000).toFixed(0)} min with ${load.meanRunnable().toFixed(1)} runnable processes: ` +
      `${tally.judgements} judgements, ${tally.false} false accusations, ${tally.true} true findings, ${tally.unknown} unknown, ${tally.failed} runs without a result.`,
  );
  if (ending.signal.aborted) return 143;
  return tally.false + tally.failed > 0 ? 1 : 0;
}

/** Runs one command. If it produces no result, resolves with a string that gives the reason. */
async function run(command: readonly string[], out: string, signal: AbortSignal): Promise<Outcome | string> {
  rmSync(out, { recursive: true, force: true });
  const { stdout, stderr, exitCode } = await execa(process.execPath, [bin, ...command, "--json", "--out", out], {
    reject: false,
    cancelSignal: signal,
    forceKillAfterDelay: 60_000,
  });
  if (signal.aborted) return "It was ended before its time.";
  if (stdout === "") return `npx harness ${command.join(" ")}: exit code ${exitCode}, ${stderr.slice(-600)}`;
  mkdirSync(out, { recursive: true });
  writeFileSync(join(out, "result.json"), stdout);
  return command[0] === "matrix" ? ofMatrix(JSON.parse(stdout)) : ofLock(JSON.parse(stdout));
}

function ofLock(json: unknown): Outcome {
  const { arms, trials = [], findings, doubts = [], replay } = lockResultSchema.parse(json);
  return {
    judgements: arms.filter(({ role }) => role === "lock").length + trials.length,
    found: findings
      .filter(({ inherent, kind }) => inherent !== true && kind !== "warning")
      .map(({ arm, check, class: kind, message }) => ({
        lock: arm,
        scenario: message.includes("Found in virtual time") ? "search" : "default run",
        check,
        replay,
        message: `${kind}. ${message}`,
      })),
    unknown: [
      ...doubts,
      ...trials
        .filter(({ verdict }) => verdict === "unknown")
        .map(({ arm, scenario, doubt = "" }) => `${arm}, trial ${scenario}: ${doubt}`),
    ],
  };
}

function ofMatrix(json: unknown): Outcome {
  const cells = matrixResultSchema.parse(json).cells.filter(({ verdict }) => verdict !== "not-applicable");
  return {
    judgements: cells.length,
    found: cells.flatMap(({ lock, scenario, verdict, checks, reason, evidence, replay }) =>
      (verdict === "broke" || verdict === "hung" ? checks : []).flatMap((check) => {
        const shown = evidence.find((finding) => finding.check === check);
        // A cell's `checks` also include those that only raised a warning. They have no evidence, and are skipped.
        if (!shown && evidence.length > 0) return [];
        return { lock, scenario, check, replay, message: shown ? `${shown.class}. ${shown.message}` : reason };
      }),
    ),
    unknown: cells
      .filter(({ verdict }) => verdict === "unknown")
      .map(({ lock, scenario, reason }) => `${lock}, ${scenario}: ${reason}`),
  };
}
