import { type ChildProcess, fork } from "node:child_process";
import { isAbsolute } from "node:path";
import { resolveDistFile } from "../../../harness/core/folders.ts";
import { bundleProgram } from "../../bundle.ts";
import { median } from "../figure.ts";
import { sized } from "../size.ts";
import type { Batch, Contestant } from "./contestant.ts";

export interface Race {
  /** Name of a module of workloads/crdts, or the absolute path of an application. */
  module: string;
  contestants: readonly Contestant[];
  events: number;
  /** The duration of the race, excluding the warm-up. */
  durationMs: number;
}

/**
 * A contestant's schedules per second of CPU time, and its ratio to the first contestant. Both are medians over the
 * rounds.
 */
export interface Place {
  perSecond: number;
  ratio: number;
}

const ROUND_MS = 150;
/** The fraction of a race that is discarded as warm-up, because the JIT compiler is still optimising. */
const WARM_UP = 0.3;

/**
 * Runs the same schedules on each contestant, in separate processes. The runs are interleaved, so that other load on
 * the machine slows all contestants equally.
 */
export async function race({ module, contestants, events, durationMs }: Race): Promise<Record<Contestant, Place>> {
  const isApplication = isAbsolute(module);
  const program = await bundleProgram(`test/bench/converge/${isApplication ? "app-contestant" : "contestant"}.ts`);
  const path = isApplication ? module : resolveDistFile(`workloads/crdts/${module}.js`);
  const racers = await Promise.all(contestants.map((name) => start(program, [path, name, String(events)])));
  const speeds = racers.map((): number[] => []);
  const counts = racers.map(() => 16);
  const from = racers.map(() => 0);
  try {
    const startMs = performance.now();
    const warmMs = sized(durationMs * WARM_UP, 0);
    const endMs = warmMs + sized(durationMs, ROUND_MS);
    for (let nowMs = startMs; nowMs - startMs < endMs; nowMs = performance.now()) {
      for (const [at, racer] of racers.entries()) {
        const perSecond = await run(racer, { first: from[at]!, count: counts[at]! });
        from[at]! += counts[at]!;
        counts[at] = Math.max(4, Math.ceil((perSecond * ROUND_MS) / 1_000));
        if (nowMs - startMs >= warmMs) speeds[at]!.push(perSecond);
      }
    }
  } finally {
    for (const racer of racers) if (racer.connected) racer.disconnect();
  }
  const places = speeds.map((of) => ({
    perSecond: median(of),
    ratio: median(of.map((speed, round) => speed / speeds[0]![round]!)),
  }));
  return Object.fromEntries(contestants.map((name, at) => [name, places[at]])) as Record<Contestant, Place>;
}

async function start(program: string, args: string[]): Promise<ChildProcess> {
  const child = fork(program, args);
  await answer(child);
  return child;
}

async function run(child: ChildProcess, batch: Batch): Promise<number> {
  child.send(batch);
  return (batch.count / ((await answer(child)) as number)) * 1e6;
}

function answer(child: ChildProcess): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null) => reject(new Error(`A contestant ended with code ${code}.`));
    child.once("exit", onExit);
    child.once("message", (message) => {
      child.off("exit", onExit);
      resolve(message);
    });
  });
}
