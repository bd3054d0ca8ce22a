// @module-tag gate
// @module-tag own-process

import { expect, test } from "vitest";
import type { Job } from "../../../harness/contracts/job.ts";
import { defineLock, ioredisOptions, type LockModule } from "../../../harness/contracts/lock-adapter.ts";
import type { LockPlan, PlannedArm } from "../../../harness/contracts/lock-plan.ts";
import type { WorkloadModules } from "../../../harness/lock/worker/connected-worker.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";

// prepareThread replaces globals. This affects no other test file, because each file runs in its own process.
await prepareThread();
const { simulateRounds } = await import("../../../harness/lock/virtual/simulate.ts");
const { judgeLock } = await import("../../../harness/lock/judge.ts");
const { readFile } = await import("node:fs/promises");
const { setTimeout: sleep } = await import("node:timers/promises");

async function simulate(options: Parameters<typeof simulateRounds>[0]) {
  const armRounds = await simulateRounds(options);
  const { findings, limits, checkErrors: notJudged } = judgeLock({ plan: options.plan, armRounds });
  return { armRounds, findings: [...findings, ...limits], notJudged };
}

async function workloads(lock: string): Promise<WorkloadModules> {
  const { loadWorkload } = await import("../../fixtures/workloads/load-workload.ts");
  const { createLock } = await loadWorkload<LockModule>(`locks/${lock}`);
  const job = await loadWorkload<Job>("jobs#email");
  return { createLock, createConsumer: () => Promise.reject(new Error("not used")) as never, job };
}

type Faults = LockPlan["rounds"][number]["faults"];

/** Plans six sequential jobs on one key, with three workers and a TTL of 1 s. */
function planOf(name: string, faults: Faults): LockPlan {
  const arm: PlannedArm = { name, role: "lock", lock: { name, path: `${name}.ts`, options: {} }, look: true };
  return {
    schema: "harness.plan/1",
    kind: "lock",
    seed: 1,
    topology: "single",
    workers: 3,
    concurrency: 1,
    ttlMs: 1_000,
    visibilityMs: 1_500,
    claimIntervalMs: 150,
    ack: "inside",
    onSkip: "leave",
    fencing: "off",
    queue: { name: "streams", path: "" },
    queueOn: "own",
    job: { name: "email", path: "", time: { kind: "constant", ms: 100 } },
    load: { kind: "open", perMinute: 120, arrivals: "constant", keys: 1 },
    roundMs: 3_000,
    arms: [arm],
    rounds: [
      {
        round: 1,
        order: [0],
        arrivals: Array.from({ length: 6 }, (_, index) => ({
          job: `j${index}`,
          key: "k",
          atUs: index * 400_000,
          durationUs: 100_000,
        })),
        faults,
      },
    ],
    proxied: faults.some(({ trigger }) => trigger.kind === "on" && trigger.event === "command"),
  };
}

const setNx = await workloads("set-nx#set-nx");

test("a correct lock runs every job once without faults", async () => {
  const { armRounds, findings, notJudged } = await simulate({ plan: planOf("set-nx", []), startProcess: () => setNx });
  const effects = armRounds[0]?.events.filter(({ op }) => op === "witness").map(({ job }) => job);
  expect([...(effects ?? [])].sort()).toEqual(["j0", "j1", "j2", "j3", "j4", "j5"]);
  expect({ findings, notJudged }).toEqual({ findings: [], notJudged: [] });
});

test("a simulated lock can read a real file in createLock() without a virtual-time timeout firing first", async () => {
  const createLock: LockModule["createLock"] = async (context) => {
    const read = readFile("package.json", "utf8").then((text) => text.length > 0);
    if (!(await Promise.race([read, sleep(2_000, false)]))) throw new Error("the file came too late");
    return await setNx.createLock(context);
  };
  const { findings } = await simulate({ plan: planOf("reads", []), startProcess: () => ({ ...setNx, createLock }) });
  expect(findings).toEqual([]);
});

test("a timer that a lock leaves running is attributed to the package that started it", async () => {
  const filename = "/project/node_modules/@acme/lock/index.js";
  const startTimer = (await import("node:vm")).compileFunction("setInterval(() => {}, 1000)", [], { filename });
  const createLock: LockModule["createLock"] = (context) => startTimer() ?? setNx.createLock(context);
  const { armRounds } = await simulate({ plan: planOf("leaks", []), startProcess: () => ({ ...setNx, createLock }) });
  expect(armRounds[0]!.events.find(({ detail }) => detail?.leftOpen)?.detail?.leftBy).toEqual(["@acme/lock"]);
});

test("a worker that is paused for longer than its lease makes a late write", async () => {
  const stop: Faults = [
    {
      id: "f1",
      name: "worker-stop",
      targets: ["worker:1"],
      parameters: {},
      forMs: 1_200,
      trigger: { kind: "on", event: "command", command: "SET", nth: 1, afterMs: 0 },
    },
  ];
  const { findings } = await simulate({ plan: planOf("set-nx", stop), startProcess: () => setNx });
  expect(findings.map(({ check, class: kind }) => `${check}: ${kind}`)).toContain("late effects: after the promise");
});

test("a worker can be killed at the instant at which it resumes from a pause", async () => {
  const at = (name: string, atMs: number, forMs: number | null) => ({
    id: name,
    name,
    targets: ["worker:1"],
    parameters: {},
    forMs,
    trigger: { kind: "at" as const, atMs },
  });
  const faults = [at("worker-stop", 500, 200), at("worker-kill", 700, null)] as Faults;
  const { armRounds } = await simulate({ plan: planOf("set-nx", faults), startProcess: () => setNx });
  expect(armRounds[0]?.events.map(({ outcome }) => outcome)).toContain("killed");
});

test("the simulated queue does not redeliver all overdue jobs to the same worker", async () => {
  const plan = { ...planOf("set-nx", []), concurrency: 30, visibilityMs: 300 };
  const arrivals = Array.from({ length: 30 }, (_, nth) => ({
    job: `j${nth}`,
    key: `k${nth}`,
    atUs: nth * 5_000,
    durationUs: 500_000,
  }));
  const rounds = plan.rounds.map((round) => ({ ...round, arrivals }));
  const { armRounds } = await simulate({ plan: { ...plan, rounds }, startProcess: () => setNx });
  const again = armRounds[0]!.events.filter(({ op, attempt }) => op === "deliver" && attempt === 2);
  expect(new Set(again.map(({ worker }) => worker)).size).toBe(3);
});

test("a simulated lock run records byte-identical events for the same seed, and different ones for another", async () => {
  const run = async (seed: number) =>
    JSON.stringify(await simulate({ plan: planOf("set-nx", []), seed, startProcess: () => setNx }));
  const first = await run(7);
  expect(await run(7)).toBe(first);
  expect(await run(8)).not.toBe(first);
});

/**
 * A withLock-style lock that ignores the requested TTL. It sets a TTL of 800 ms when it acquires, and `renewedMs` when
 * it renews.
 */
async function ownTtl(renews: boolean, renewedMs = 800): Promise<WorkloadModules> {
  const { Redis } = await import("ioredis");
  const { createLock } = defineLock({
    using({ nodes: [node] }) {
      const redis = new Redis(ioredisOptions(node!));
      return {
        async run(name, work) {
          const [key, token] = [`mine:${name}`, crypto.randomUUID()];
          if ((await redis.set(key, token, "PX", 800, "NX")) !== "OK") return;
          const timer = renews ? setInterval(() => redis.eval(EXTEND, 1, key, token, renewedMs), 250) : undefined;
          await work().finally(() => clearInterval(timer));
          await redis.eval(DELETE, 1, key, token);
        },
        close: () => redis.disconnect(),
      };
    },
  });
  return { ...setNx, createLock };
}
const EXTEND = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("PEXPIRE", KEYS[1], ARGV[2]) end';
const DELETE = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end';

test("a withLock-style lock's TTL and renewals are inferred from its Redis commands", async () => {
  const plan = { ...planOf("mine", []), trace: true };
  const long = plan.rounds.map((round) => ({
    ...round,
    arrivals: round.arrivals.slice(0, 2).map((arrival) => ({ ...arrival, durationUs: 1_200_000 })),
  }));
  const run = async (renews: boolean) => {
    const workloads = await ownTtl(renews);
    const { findings } = await simulate({ plan: { ...plan, rounds: long }, startProcess: () => workloads });
    return findings.map(({ check, class: kind }) => `${check}: ${kind}`);
  };
  expect(await run(true)).toEqual([]);
  expect(await run(false)).toEqual(["late effects: after the promise"]);
});

test("a withLock-style lock's first simulated round is identical to later ones", async () => {
  const plan = { ...planOf("mine", []), trace: true };
  const workloads = await ownTtl(true);
  const run = async () => JSON.stringify(await simulate({ plan, startProcess: () => workloads }));
  expect(await run()).toBe(await run());
});

test("a lock that renews its key with a longer TTL than it acquired it with causes no finding", async () => {
  const kill: Faults = [
    {
      id: "f1",
      name: "worker-kill",
      targets: ["worker:1"],
      parameters: {},
      trigger: { kind: "on", event: "grant", nth: 1, afterMs: 0 },
    },
  ];
  const plan = { ...planOf("mine", kill), trace: true };
  const rounds = plan.rounds.map((round) => ({
    ...round,
    arrivals: round.arrivals.slice(0, 3).map((arrival) => ({ ...arrival, durationUs: 300_000 })),
  }));
  const workloads = await ownTtl(true, 1_600);
  const { findings } = await simulate({ plan: { ...plan, rounds }, startProcess: () => workloads });
  expect(findings).toEqual([]);
});

test.each<[string, Faults[number]]>([
  [
    "a renewal that the network holds up for longer than the lease",
    {
      id: "f1",
      name: "delay-request",
      targets: ["client:1"],
      forMs: 3_000,
      parameters: { delay: 1_500, nth: 2, command: "EVAL" },
      trigger: { kind: "at", atMs: 0 },
    },
  ],
  [
    "a pause of Redis that begins while the reply to the acquire is on its way",
    {
      id: "f1",
      name: "redis-pause",
      targets: ["node:1"],
      forMs: 1_200,
      parameters: {},
      trigger: { kind: "on", event: "command", command: "SET", nth: 1, afterMs: 0 },
    },
  ],
])("a lock that cannot notify its job of a lost lease is not blamed for %s", async (_, fault) => {
  const plan = { ...planOf("mine", [fault]), trace: true, proxied: true };
  const rounds = plan.rounds.map((round) => ({
    ...round,
    arrivals: [
      { job: "first", key: "k", atUs: 0, durationUs: 1_400_000 },
      { job: "second", key: "k", atUs: 1_100_000, durationUs: 100_000 },
    ],
  }));
  const workloads = await ownTtl(true);
  const { findings } = await simulate({ plan: { ...plan, rounds }, startProcess: () => workloads });
  expect(findings.map(({ check, class: kind }) => `${check}: ${kind}`)).toEqual(["exclusion: expired hold"]);
});

test("a lock that stops renewing after one failure is reported, even without contention", async () => {
  const { Redis } = await import("ioredis");
  const { createLock } = defineLock({
    using({ nodes: [node] }) {
      const redis = new Redis(ioredisOptions(node!, { commandTimeoutMs: 200 }));
      redis.on("error", () => {});
      return {
        async run(name, work) {
          const [key, token] = [`mine:${name}`, crypto.randomUUID()];
          if ((await redis.set(key, token, "PX", 1_000, "NX")) !== "OK") return;
          const timer = setInterval(
            () => redis.eval(EXTEND, 1, key, token, 1_000).catch(() => clearInterval(timer)),
            250,
          );
          await work().finally(() => clearInterval(timer));
          await redis.eval(DELETE, 1, key, token);
        },
        close: () => redis.disconnect(),
      };
    },
  });
  const pause: Faults = [
    {
      id: "f1",
      name: "redis-pause",
      targets: ["node:1"],
      parameters: {},
      forMs: 600,
      trigger: { kind: "at", atMs: 300 },
    },
  ];
  const plan = { ...planOf("mine", pause), trace: true, visibilityMs: 4_000 };
  const rounds = plan.rounds.map((round) => ({
    ...round,
    arrivals: [{ job: "long", key: "k", atUs: 0, durationUs: 2_800_000 }],
  }));
  const { findings } = await simulate({
    plan: { ...plan, rounds },
    startProcess: () => ({ ...setNx, createLock }),
  });
  expect(findings.map(({ check, class: kind }) => `${check}: ${kind}`)).toContain("renewal: ran out");
});

type Using = Extract<Parameters<typeof defineLock>[0], { using: unknown }>["using"];

async function foundAgainst(using: Using, arrivals: LockPlan["rounds"][number]["arrivals"]) {
  const { createLock } = defineLock({ using });
  const plan = { ...planOf("mine", []), trace: true, workers: 2, concurrency: 2 };
  const { findings } = await simulate({
    plan: { ...plan, rounds: plan.rounds.map((round) => ({ ...round, arrivals })) },
    startProcess: () => ({ ...setNx, createLock }),
  });
  return findings;
}
const twoAtOnce = [
  { job: "first", key: "k", atUs: 0, durationUs: 400_000 },
  { job: "second", key: "k", atUs: 100_000, durationUs: 400_000 },
  { job: "third", key: "k", atUs: 200_000, durationUs: 400_000 },
];

test("a lock that does not await its job is reported as releasing early, with the command", async () => {
  const { Redis } = await import("ioredis");
  const findings = await foundAgainst(({ nodes: [node] }) => {
    const redis = new Redis(ioredisOptions(node!));
    return {
      async run(name, work) {
        const token = crypto.randomUUID();
        if ((await redis.set(name, token, "PX", 1_000, "NX")) !== "OK") return;
        try {
          return work();
        } finally {
          await redis.eval(DELETE, 1, name, token);
        }
      },
      close: () => redis.disconnect(),
    };
  }, twoAtOnce);
  expect(findings).toContainEqual(
    expect.objectContaining({
      check: "exclusion",
      class: "released early",
      message: expect.stringContaining("with DEL k in a script while its job was running"),
    }),
  );
});

test("a lock with one owner token per process is diagnosed as such", async () => {
  const { Redis } = await import("ioredis");
  const findings = await foundAgainst(({ nodes: [node] }) => {
    const redis = new Redis(ioredisOptions(node!));
    const owner = crypto.randomUUID();
    return {
      async run(name, work) {
        if ((await redis.eval(ENTER, 1, name, owner, 1_000)) !== 1) return;
        await work();
        await redis.eval(LEAVE, 1, name, owner);
      },
      close: () => redis.disconnect(),
    };
  }, twoAtOnce);
  expect(findings).toContainEqual(expect.objectContaining({ check: "exclusion", class: "same holder" }));
});
const ENTER = `
if redis.call("EXISTS", KEYS[1]) == 1 and redis.call("HEXISTS", KEYS[1], ARGV[1]) == 0 then return 0 end
redis.call("HINCRBY", KEYS[1], ARGV[1], 1)
redis.call("PEXPIRE", KEYS[1], ARGV[2])
return 1`;
const LEAVE = `if redis.call("HINCRBY", KEYS[1], ARGV[1], -1) <= 0 then redis.call("DEL", KEYS[1]) end`;
