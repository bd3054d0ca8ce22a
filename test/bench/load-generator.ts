import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { Redis } from "ioredis";
import { openJournal } from "../../harness/history/journal.ts";
import { lockName } from "../../harness/lock/plan/lock-name.ts";
import { produceJobs } from "../../harness/lock/run/load-generator.ts";
import streams from "../../workloads/queues/streams.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { harnessLock, lockArm } from "./lock.ts";
import { withRedis } from "./redis.ts";
import { sized } from "./size.ts";

const JOBS = sized(50_000, 500);

/** Measures the load generator's maximum rate, and how accurately it keeps to its schedule while real workers run. */
export const loadGenerator: Benchmark = {
  name: "load generator",
  method:
    "Rate: 50,000 jobs that are all due immediately, with the journal and without workers, 5 rounds. The peer sends the same XADD commands from a plain loop. Lateness: 1 ms jobs for 6 s, with 4 workers and no faults",
  async run() {
    const [ours, bare]: [number[], number[]] = [[], []];
    for (let round = 0; round < sized(5, 1); round += 1) {
      ours.push(await jobsPerSecond(sendByGenerator));
      bare.push(await jobsPerSecond(sendByLoop));
    }
    const show = (rates: number[]) => `${Math.round(median(rates)).toLocaleString("en")} jobs/s`;
    const ratio = median(ours) / median(bare);
    const figures: Figure[] = [
      { name: "highest rate", measured: show(ours), peer: `bare ioredis ${show(bare)}`, ratio, goal: { atLeast: 0.6 } },
    ];
    for (const rate of sized(["200/s", "2000/s"], ["20/s"])) {
      const result = await harnessLock(["--rate", rate, "--job-time", "1ms", "--duration", sized("6s", "1s")]);
      const { lateP50Ms, lateP99Ms } = lockArm(result).starts;
      figures.push({
        name: `lateness at ${rate}, p50 / p99`,
        measured: `${lateP50Ms?.toFixed(1)} / ${lateP99Ms?.toFixed(1)} ms`,
      });
    }
    return figures;
  },
};

function jobsPerSecond(send): Promise<number> {
  const arrivals = Array.from({ length: JOBS }, (_, at) => ({
    job: `j${at}`,
    key: lockName(`j${at}`),
    atUs: 0,
    durationUs: 0,
  }));
  return withRedis(async ({ port }) => {
    const startMs = performance.now();
    await send(port, arrivals);
    return (1_000 * JOBS) / (performance.now() - startMs);
  });
}

async function sendByGenerator(port, arrivals) {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-bench-"));
  const queue = streams.createProducer({ node: { host: "127.0.0.1", port, db: 0 }, keyPrefix: "" });
  const who = { round: 1, arm: "set-nx", worker: 0, startedAtMonotonicNs: String(process.hrtime.bigint()) };
  const journal = openJournal({ ...who, file: join(folder, "journal"), writeAfterMs: 20 });
  try {
    await queue.setup();
    const production = produceJobs(arrivals, { queue, journal, loadStartNs: 0, signal: new AbortController().signal });
    await production.sent;
    await production.settled();
  } finally {
    journal.close();
    await queue.close();
    rmSync(folder, { recursive: true });
  }
}

async function sendByLoop(port, arrivals) {
  const redis = new Redis({ host: "127.0.0.1", port });
  await redis.xgroup("CREATE", "queue", "workers", "0", "MKSTREAM");
  for (const [index, { job, key, durationUs }] of arrivals.entries()) {
    void redis.xadd("queue", "*", "job", job, "key", key, "durationUs", durationUs);
    if (index % 200 === 0) await setImmediate();
  }
  await redis.quit();
}
