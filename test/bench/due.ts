import { resolve } from "node:path";
import type { Benchmark, Figure } from "./figure.ts";
import { harness } from "./simulation.ts";
import { sized } from "./size.ts";

const PROGRAMS = resolve("test/fixtures/app/virtual");

/** Measures the cost of simulating the day between two ticks of a scheduled job. */
export const due: Benchmark = {
  name: "due",
  method:
    "Wall time, including startup. 200 schedules of a job that claims each tick with SET NX. The number is fixed, because a search would otherwise fill its time",
  run: async () => [await compare("sleeps between ticks"), await compare("polls each second", "--env", "POLL_MS=1000")],
};

async function compare(how: string, ...flags: string[]): Promise<Figure> {
  const nightlyS = await runJob("0 0 * * *", 86_400_000, flags);
  const minutelyS = await runJob("* * * * *", 60_000, flags);
  return {
    name: `--due, a nightly job that ${how}`,
    measured: `${nightlyS.toFixed(1)} s`,
    peer: `each minute: ${minutelyS.toFixed(1)} s`,
    ratio: nightlyS / minutelyS,
    goal: { atMost: 2 },
  };
}

/** Tests a scheduled job in virtual time, and resolves with the time to the verdict in seconds. */
async function runJob(cron: string, periodMs: number, flags: readonly string[]): Promise<number> {
  const { result, seconds } = await harness(PROGRAMS, [
    "app",
    "--virtual",
    "--due",
    cron,
    "--effect",
    "report sent",
    "--guarantee",
    "at-most-once",
    ...flags,
    "--schedules",
    String(sized(200, 3)),
    "--env",
    `PERIOD_MS=${periodMs}`,
    "--",
    "node",
    "cron.mjs",
    "claims",
  ]);
  if (result.status !== "passed") throw new Error(`The run should have passed: ${result.statusReason}`);
  return seconds;
}
