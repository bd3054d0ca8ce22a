import { match, ok } from "node:assert";
import { rmSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { execa } from "execa";
import { freePort } from "../../harness/core/ports.ts";
import { prepareFaketime } from "../../harness/redis/faketime.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { thisMachine } from "../../harness/redis/find-system.ts";
import { findPythonWithCelery } from "../support/interpreters.ts";
import type { Benchmark, Figure } from "./figure.ts";
import { BASE } from "./large-service.ts";
import { compare } from "./scenarios.ts";
import { harness } from "./simulation.ts";

const cwd = resolve("test/bench/programs");
const options = "app --listen 0 --only-faults worker-kill --guarantee at-least-once".split(" ");

const fixture = (name: string) => resolve("test/fixtures/app", name);
const withProducer = (file: string) => ["--start", `node ${fixture(file)} {id}`, "--", "node", fixture(file)];

async function measureStuckCronLock(): Promise<Figure> {
  const atMost = 0.4;
  const args = [
    ..."app --listen 0 --due 3s --guarantee at-most-once --env PERIOD_MS=3000".split(" "),
    "--effect",
    "report sent",
    "--",
    "node",
    fixture("virtual/cron.mjs"),
    "two-steps",
  ];
  const own = await harness(cwd, args);
  match(own.result.statusReason, /TTL/);
  // The baseline build mostly waits, so it is stopped once the goal is certain to be met. The ratio is then an upper
  // bound.
  const base = await harness(cwd, args, Math.ceil(own.seconds / atMost), BASE);
  const peer = base.result ? "base" : "base, stopped without a verdict";
  return {
    ...compare("a cron lock without a TTL, with the default faults", own.seconds, peer, base.seconds, "s", atMost),
    isPeerEarlierBuild: true,
  };
}

export const crashVerdicts: Benchmark = {
  name: "crash-verdicts",
  method:
    "Wall time of `--only-faults worker-kill --guarantee at-least-once`, against the built clone in HOLDFAST_BENCH_BASE",
  installsPackages: true,
  findMissing: () => (process.platform === "linux" && BASE ? undefined : "Linux, and HOLDFAST_BENCH_BASE"),
  async run() {
    const payments = ["--postgres", fixture("crash-rows.sql"), "--effect-sql", "SELECT invoice FROM payments"];
    const mails = ["--effect", "sent (\\S+)", "--start", "node add-mail.mjs {id}"];
    // The goal for a lost job is looser, because the verdict must wait for an hourly sweeper.
    const cases = [
      [
        "a lost job",
        "failed",
        2,
        ["--effect", "sent invoice (\\S+)", "--env", "WAY=no sweeper", ...withProducer("crash-queue.mjs")],
      ],
      ["a half-done job", "failed", 2, [...payments, "--env", "WAY=skips", ...withProducer("crash-rows.mjs")]],
      [
        "a passing BullMQ worker with three concurrent jobs",
        "passed",
        1,
        [...mails, "--env", "JOBS_PER_WORKER=3", "--", "node simulations/worker.mjs"],
      ],
    ] as const;
    const figures: Figure[] = [];
    for (const [name, status, atMost, work] of cases) {
      const own = await harness(cwd, [...options, ...work]);
      ok(own.result.crashSteps && own.result.status === status, own.result.statusReason);
      const base = await harness(cwd, [...options, ...work], 0, BASE);
      ok(base.result.status === status, base.result.statusReason);
      figures.push(
        { ...compare(name, own.seconds, "base", base.seconds, "s", atMost), isPeerEarlierBuild: true },
        compare(`memory for ${name}`, Math.max(...own.memoryMb), "limit", 1_000, "MB", 1),
      );
    }
    return [...figures, await measureStuckCronLock()];
  },
};

export const workerKill: Benchmark = {
  name: "worker-kill",
  method:
    "Wall time of `--only-faults worker-kill --guarantee at-least-once` with default queue timeouts. The peer is a minimal script that finds only lost jobs",
  installsPackages: true,
  findMissing: () =>
    process.platform === "linux" && findPythonWithCelery() ? undefined : "Linux, and python3 with Celery",
  async run() {
    const python = `${findPythonWithCelery()} -B`;
    const workers = [
      ["BullMQ", "node add-mail.mjs {id}", "node simulations/worker.mjs"],
      [
        "Celery",
        `${python} receipts.py {id}`,
        `env ACKS_LATE=1 ${python} -m celery -A receipts worker -c 1 --without-mingle --without-gossip`,
      ],
    ];
    const redis = await findRedis();
    const LIBFAKETIME = await prepareFaketime({
      supervisor: { ownFolder() {}, disownFolder() {} },
      system: thisMachine(),
    });
    const env = {
      ...redis.env,
      LIBFAKETIME,
      PATH: `${dirname(redis.server)}:${process.env.PATH}`,
      SERVER_PORT: `${await freePort()}`,
      RELAY_PORT: `${await freePort()}`,
    };
    const figures: Figure[] = [];
    try {
      for (const [name, add, worker] of workers) {
        const own = await harness(cwd, [...options, "--effect", "sent (\\S+)", "--start", add, "--", worker]);
        ok(own.result.crashSteps && own.result.status === "passed", own.result.statusReason);
        const peer = await execa(process.execPath, ["crash-states.mjs", add, worker, "sent "], { cwd, env });
        match(peer.stdout, /back after/);
        figures.push(
          compare(`every step of a ${name} job`, own.seconds, "crash-states.mjs", peer.durationMs / 1000, "s", 1.5),
        );
      }
    } finally {
      rmSync(dirname(LIBFAKETIME), { recursive: true });
    }
    return figures;
  },
};

export const RETRIED_RECEIPTS = ["--bullmq", "receipts", "--job-options", '{"attempts":5,"backoff":1000}'];
const WORKERS = [
  ["example", 1, [...RETRIED_RECEIPTS, "--", "node", resolve("examples/queue-worker/worker.fixed.js")]],
  [
    "five polling queues",
    0.5,
    ["--postgres", "empty", "--start", "node polling-queues.mjs {id}", "--", "node polling-queues.mjs"],
  ],
  ["follow-up job", 0.5, [...RETRIED_RECEIPTS, "--", "node follow-up.mjs"]],
] as const;

export const workerTests = WORKERS.map(
  ([name, atMost, args]): Benchmark => ({
    name: `worker-test: ${name}`,
    method:
      "Wall time of the whole worker test, against the built clone of 083a43b9c in HOLDFAST_BENCH_BASE, which has fewer situations",
    installsPackages: true,
    findMissing: crashVerdicts.findMissing,
    async run() {
      const own = await harness(cwd, ["app", ...args]);
      ok(own.result.status === "passed", own.result.statusReason);
      // The earlier build is stopped once the goal is met with room to spare. The ratio is then an upper bound.
      const base = await harness(cwd, ["app", ...args], Math.ceil((1.25 * own.seconds) / atMost), BASE);
      const peer = base.result ? `base, ${base.result.status}` : "base, stopped without a verdict";
      return [{ ...compare(name, own.seconds, peer, base.seconds, "s", atMost), isPeerEarlierBuild: true }];
    },
  }),
);
