import { resolve } from "node:path";
import type { Benchmark, Figure } from "./figure.ts";
import { compare as compareTimes } from "./scenarios.ts";
import { harness } from "./simulation.ts";
import { isShort } from "./size.ts";

const PROGRAMS = resolve("test/bench/programs/simulations");
const IN_A_ROW = ["--assume", "no-separate-trials"];

/** Measures how much faster `harness app --virtual` reaches a verdict than a run on real processes. */
export const app: Benchmark = {
  name: "app",
  method:
    "Wall time, including startup. One BullMQ worker with default options and jobs of 500 ms, which repeats a job after a kill. The two real runs run concurrently, each with one trial at a time",
  async run() {
    // With a fault, a real run waits for BullMQ's timeouts, which take minutes.
    if (isShort) {
      const withoutFaults = (...flags: string[]) =>
        runService("exactly-once", "passed", "--faults", "none", "--jobs", "4", ...flags);
      return [compare("passed", await withoutFaults("--virtual", "--schedules", "2"), await withoutFaults(), 10)];
    }
    const passing = await runService("at-least-once", "passed", "--virtual");
    const failing = await runService("exactly-once", "failed", "--virtual");
    const real = await Promise.all([
      runService("at-least-once", "passed", ...IN_A_ROW),
      runService("exactly-once", "failed", ...IN_A_ROW),
    ]);
    return [compare("passed", passing, real[0], 10), compare("failed", failing, real[1], 25)];
  },
};

/** Runs `harness app` on the mail worker, and resolves with the time to the verdict in seconds. */
async function runService(guarantee: string, status: string, ...flags: string[]): Promise<number> {
  const listen = flags.includes("--virtual") ? [] : ["--listen", "0"];
  const service = [...listen, "--effect", "sent (\\S+)", "--bullmq", "mail", "--guarantee", guarantee];
  const { result, seconds } = await harness(PROGRAMS, ["app", ...flags, ...service, "--", "node", "worker.mjs"]);
  if (result.status !== status) throw new Error(`The run should have ${status}: ${result.statusReason}`);
  return seconds;
}

const compare = (status: string, virtualS: number, realS: number, atLeast: number): Figure => ({
  name: `--virtual, a BullMQ service that has ${status}`,
  measured: `${virtualS.toFixed(1)} s`,
  peer: `sequential real trials: ${realS.toFixed(0)} s`,
  ratio: realS / virtualS,
  goal: { atLeast },
});

/** Measures how much faster `harness app` reaches a verdict when `redeliver` is the only fault. */
export const redelivery: Benchmark = {
  name: "redeliver",
  method:
    "Wall time, including startup. A BullMQ job that claims a row and writes another in one transaction, which passes. The peer is the whole real run of that job, with one trial at a time. Memory is the total RSS, without the workers and the servers",
  async run() {
    const job = [
      "--listen",
      "0",
      "--postgres",
      "schema.sql",
      "--bullmq",
      "parcels",
      "--env",
      "QUEUE=bullmq",
      "--env",
      "STYLE=claim",
    ];
    const start = (...flags: string[]) =>
      harness(resolve("test/fixtures/jobs"), ["app", ...job, ...flags, "--", "node", "depot.mjs"]);
    const alone = await start("--only-faults", "redeliver");
    if (alone.result.status !== "passed") throw new Error(`The job should have passed: ${alone.result.statusReason}`);
    const whole = await start(
      "--effect-sql",
      "select parcel from labels",
      ...(isShort ? ["--faults", "none", "--jobs", "4"] : IN_A_ROW),
    );
    return [
      compareTimes("its verdict", alone.seconds, "sequential real trials", whole.seconds, "s", 0.05),
      { name: "Holdfast's own processes", measured: `${alone.ownMb.toFixed(0)} MB` },
    ];
  },
};
