// @module-tag own-process

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createProfiler } from "../../harness/jobs/infer/profile.ts";
import { chooseBacklogSize } from "../../harness/jobs/outages/backlog.ts";
import { describeTimeouts, planDefaultTrials } from "../../harness/jobs/outages/default-faults.ts";
import { makeExpectations } from "../../harness/jobs/outages/expectations.ts";
import { recoveryBoundMs } from "../../harness/jobs/trial/recovery-bound.ts";
import { parseEvents } from "../../harness/service/record/events.ts";
import { plan } from "../fixtures/results/app-result.ts";
import { roundOf } from "./story.ts";

/**
 * Profiles a baseline in which two workers each run the story `job` twice.
 * In the story, `J` stands for the job, lines have no worker number, and times start at 0.
 */
function profileOf(job: string, periodicCommands = new Map()) {
  const story = [1, 2, 3, 4].flatMap((n) =>
    job
      .trim()
      .split("\n")
      .map((line) =>
        line
          .trim()
          .replace(/^\d+/, (ms) => `${1000 * n + Number(ms)} ${1 + (n % 2)}`)
          .replaceAll("J", `j${n}`)
          .replaceAll("1-0", `${n}-0`),
      ),
  );
  const profiler = createProfiler();
  const { events } = roundOf(1, story.join("\n"), { profiler });
  return profiler.profileOf({ ...plan, workers: 2, work: { from: "program" } }, parseEvents(events), {
    idleKinds: new Set(),
    periodicCommands,
  });
}

test("a job lock's renewal does not count as a periodic command, because it stops when the jobs end", () => {
  const periodsMs = new Map(["EVAL lock:*", "INCR ticks"].map((kind) => [kind, 500]));
  const { periodicCommands } = profileOf(
    `
      0 locks lock:J 1000
      1 does J
      2 unlocks lock:J`,
    periodsMs,
  );
  expect([...periodicCommands.keys()]).toEqual(["INCR ticks"]);
});

test("a BullMQ worker's recovery deadline is derived from its lock TTL and its stalled-job check interval", () => {
  const profile = profileOf(
    `
      0 locks bull:mail:stalled-check 20000
      0 locks bull:mail:J:lock 30000
      40 does J
      50 unlocks bull:mail:J:lock`,
  );
  expect(profile).toMatchObject({ leaseMs: 30_000, timeoutsMs: 70_000, jobMs: 50, regularWorkers: [1, 2] });
  expect(recoveryBoundMs(plan, profile)).toBe(102_000);
  expect(recoveryBoundMs({ ...plan, recoverWithinMs: 5_000 }, profile)).toBe(5_000);
});

test("profiling a stream consumer finds XREADGROUP as its dequeue, and infers no timeout from XAUTOCLAIM", () => {
  const claiming = (idleMs: number) =>
    profileOf(
      `
        0 XAUTOCLAIM jobs g a ${idleMs} 0 -> 0-0
        1 XREADGROUP GROUP g a STREAMS jobs > -> jobs 1-0 id J
        5 does J`,
    );
  expect(claiming(45_000)).toMatchObject({
    timeoutsMs: 0,
    dequeueCommands: new Map([["XREADGROUP jobs", true]]),
  });
});

test("profiling pairs a job's write with its earlier read of the same key, despite other commands in between", () => {
  const profile = profileOf(`
    0 GET balance:J -> 5
    1 SISMEMBER booked other -> :0
    2 SET balance:J 6
    3 does J`);
  expect(profile).toMatchObject({ lastRead: "GET balance:*", lateWrite: { command: "SET", key: "balance:*" } });
});

test.each([
  [
    `
      500 locks lock:J 1000
      501 LRANGE active 0 -1 -> J
      502 LREM active 1 J -> :1`,
    "LRANGE active",
  ],
  [
    `
      0 LRANGE active 0 -1 -> J
      500 locks lock:J 1000
      502 LREM active 1 J -> :1`,
    undefined,
  ],
])(
  "in a program with job locks, only a read under the lock is a point at which to pause a worker (%s)",
  (job, lastRead) => {
    expect(
      profileOf(`
        ${job}
        503 does J
        504 unlocks lock:J`).lastRead,
    ).toBe(lastRead);
  },
);

const read = "0 XREADGROUP GROUP g a STREAMS jobs > -> jobs 1-0 id J";

test.for([
  [
    `
      ${read}
      1 XACK jobs g 1-0 -> :1
      81 does J`,
    [{ kind: "XACK jobs" }],
  ],
  [
    `
      ${read}
      80 does J
      81 XACK jobs g 1-0 -> :1`,
    [{ kind: "XACK jobs" }],
  ],
  [
    `
      0 RPOPLPUSH jobs active -> J
      1 LREM active 1 J -> :1
      2 GET rate -> 5
      9 does J`,
    [{ kind: "LREM active" }],
  ],
  [
    `
      0 RPOPLPUSH jobs mine -> J
      1 DEL mine -> :1
      9 does J`,
    [{ kind: "DEL mine" }],
  ],
  [
    `
      ${read}
      1 SET done:J 1 NX -> OK
      2 INCR sent -> :1
      9 does J`,
    [{ kind: "SET done:*" }, { kind: "INCR sent" }],
  ],
  // No command contains the job's name.
  [
    `
      0 RPOPLPUSH jobs active -> blob
      1 LREM active 1 blob -> :1
      9 does J`,
    [{}, { kind: "LREM active" }],
  ],
  // The lock's SET is not listed, because the worker kill at the start of a job already covers that write.
  [
    `
      ${read}
      1 locks lock:J 900
      1 SET lock:J a NX PX 900 -> OK
      9 does J
      10 unlocks lock:J`,
    [],
  ],
])("profiling finds the Redis writes that each job makes: %s", ([job, writes]) => {
  expect(profileOf(job).jobWrites).toMatchObject(writes);
});

test("a worker kill is planned after each of a job's first eight stages, and later stages are listed as not tested", () => {
  const states = ["open", "fetch", "parse", "render", "sign", "upload", "index", "notify", "close"];
  const writes = states.map((state, index) => `${index + 1} SET state:J ${state} -> OK`);
  const profile = profileOf([read, ...writes, "19 does J"].join("\n"));
  const { rounds, leftOut } = planDefaultTrials({
    plan: { ...plan, workers: 1 },
    profile,
    topology: "single",
    skipped: [],
    hasPostgres: false,
    only: ["worker-kill"],
  });
  expect(rounds[0].aims.flatMap(({ at }) => at.stage ?? [])).toEqual(states.slice(0, 8));
  expect(leftOut[0]).toContain("a kill after SET state:* (stage 9) (");
});

test("a job's writes that differ only in a timestamp count as one stage", () => {
  const job = `
    ${read}
    1 SET seen:J 1700000001 -> OK
    2 SET seen:J 1700000002 -> OK
    9 does J`;
  expect(profileOf(job).jobWrites).toMatchObject([{ name: "SET seen:*", stage: [] }]);
});

test.each([
  [100, { jobs: 4, holdMs: 2_000 }],
  [2_000, { jobs: 2, holdMs: 2_000 }],
  [20_000, undefined],
])(
  "the graceful shutdown test queues fewer jobs before SIGTERM the longer they take (jobs of %d ms: %j)",
  (jobMs, backlog) => {
    expect(chooseBacklogSize({ jobMs, claims: { isQueue: true } })).toEqual(backlog);
  },
);

test("profiling detects a counter that has no TTL between its first INCR and a separate EXPIRE", () => {
  expect(
    profileOf(`
      0 INCR hits:J -> :1
      1 EXPIRE hits:J 5 -> :1
      2 INCR hits:J -> :2
      3 does J`).withoutTtl,
  ).toEqual(new Set(["INCR hits:* 1"]));
});

/** Returns the default fault that is planned for each round. A tolerated fault is followed by `?`. */
function planFaults({
  stated = {},
  job = `
    0 RPOP jobs -> J
    1 does J`,
  ...context
}) {
  const temporaryFolder = mkdtempSync(join(tmpdir(), "holdfast-clock-"));
  onTestFinished(() => rmSync(temporaryFolder, { recursive: true }));
  const { rounds, leftOut } = planDefaultTrials({
    plan: { ...plan, ...stated },
    profile: profileOf(job),
    topology: "single",
    skipped: [],
    only: [],
    temporaryFolder,
    environment: {},
    hasPostgres: false,
    ...context,
  });
  const nameOf = ({ fault, role, tolerated }) => `${fault}${role ? ` ${role}` : ""}${tolerated ? "?" : ""}`;
  return { faults: rounds.map(nameOf), leftOut, rounds };
}

test("the clock skew fault is skipped with advice if the program's clock cannot be changed", () => {
  expect(planFaults({})).toMatchObject({ faults: expect.arrayContaining(["worker-clock"]), leftOut: [] });
  const { faults, leftOut } = planFaults({ stated: { command: ["python", "worker.py"] } });
  expect(faults).not.toContain("worker-clock");
  expect(leftOut).toEqual(["worker-clock (install libfaketime, or start the program with node)"]);
  const { rounds } = planFaults({ stated: { command: ["python", "worker.py"] }, clock: {}, only: ["worker-clock"] });
  expect([1, 2].map(rounds[0].clockBehindS)).toEqual([-2, 0]);
});

test("the default Redis outage lasts 30 s, about as long as a managed Redis takes to recover", () => {
  expect(planFaults({ only: ["refuse"] }).rounds[0].text).toBe("refuse(for=30s)");
});

test("recovery of an HTTP service is confirmed with enough requests to use every connection of a typical pool", () => {
  const requests = { ...plan, workers: 2, work: { from: "requests", perSecond: 20 } };
  const { probeJobs } = makeExpectations(requests, profileOf("1 does J"), { topology: {}, node: {} });
  expect(probeJobs).toEqual({ first: 4, confirming: 20 });
});

test("a program that uses only PostgreSQL gets no Redis faults, and the report says why", () => {
  const profile = { ...profileOf("1 does J"), usesOnlyPostgres: true };
  const { faults, leftOut } = planFaults({ profile, hasPostgres: true });
  expect(faults).toEqual(expect.arrayContaining(["refuse", "drop-idle", "postgres-restart", "worker-kill"]));
  expect(faults.join()).not.toMatch(/redis|failover/);
  expect(leftOut).toEqual(["Redis faults (no worker connected to this run's Redis)"]);
});

test("the postgres-restart fault is planned only for a run with PostgreSQL", () => {
  expect(planFaults({ hasPostgres: true }).faults).toContain("postgres-restart");
  expect(planFaults({}).faults).not.toContain("postgres-restart");
});

test("each Redis topology gets its own failover faults, and selecting a normally tolerated fault lets it fail the run", () => {
  expect(planFaults({}).faults.slice(-3)).toEqual(["managed-failover(old=closed)", "managed-failover?", "redis-kill?"]);
  expect(planFaults({ topology: "cluster" }).faults.slice(-3)).toEqual([
    "redis-reshard",
    "redis-failover",
    "redis-kill?",
  ]);
  expect(planFaults({ skipped: ["managed-failover"] }).faults.join()).not.toContain("failover");
  expect(planFaults({ only: ["managed-failover", "reset"] }).faults).toEqual(["reset", "managed-failover"]);
  expect(() => planFaults({ only: ["redis-reshard"] })).toThrow(
    "--only-faults redis-reshard: this fault does not apply to this program and topology",
  );
});

test("each default fault gets its own round, however long the program's lock TTL is", () => {
  const lockedFor = (ms: number) =>
    planFaults({
      job: `
        0 locks lock:J ${ms}
        1 does J
        2 unlocks lock:J`,
    }).faults;
  expect(lockedFor(30_000)).toEqual(
    expect.arrayContaining(["worker-stop", "worker-kill", "reset", "partition", "redis-pause"]),
  );
  expect(lockedFor(5_000)).toEqual(lockedFor(30_000));
});

test("a Redis pause is triggered while a worker holds a job lock, if the program uses one", () => {
  const planPause = (job: string) => planFaults({ job, only: ["redis-pause"] }).rounds[0];
  const { aims } = planPause(`
    0 locks lock:J 30000
    1 does J
    2 unlocks lock:J`);
  expect(aims.map(({ at, fault }) => [at, fault(1)])).toEqual([["take", "redis-pause(for=31s)"]]);
  expect(planPause("1 does J")).toMatchObject({ text: "redis-pause(for=11s)", timing: "amid" });
});

test("with Sentinel, the Redis pause gets its own round, so that its failover cannot excuse failures caused by other faults", () => {
  const { faults } = planFaults({
    topology: "sentinel",
    job: `
      0 locks lock:J 30000
      1 does J
      2 unlocks lock:J`,
  });
  expect(faults).toEqual(expect.arrayContaining(["worker-stop", "worker-kill", "reset", "partition", "redis-pause"]));
});

test("faults are planned for each process role, and are triggered during a job if that role runs jobs", () => {
  const roles = [
    { name: "mailer", command: ["node"], processes: 2 },
    { name: "api", command: ["node"], processes: 1 },
  ];
  const { faults, rounds } = planFaults({ stated: { roles }, only: ["worker-kill"] });
  expect(faults).toEqual(["worker-kill mailer", "worker-kill api"]);
  expect(rounds.map(({ aims }) => aims.map(({ at, workers }) => `${at} ${workers}`))).toEqual([
    ["effect 1,2", "take 1,2"],
    ["any command 3"],
  ]);
});

test.for([
  ["x y", {}, { canRepeat: true, reusesNames: false, skipsKnownJobs: false }],
  ["x y", { check: "./check" }, { canRepeat: true }],
  ["a b", {}, { canRepeat: true, reusesNames: true, skipsKnownJobs: false }],
  ["a b", { check: "./check" }, { canRepeat: false, skipsKnownJobs: false }],
  ["a", {}, { canRepeat: false }],
  ["", {}, { canRepeat: false, skipsKnownJobs: true }],
])(
  "profiling decides from a second batch of jobs whether the producer command can be rerun (jobs a and b, then %j; options %j)",
  ([names, stated, expected]) => {
    const second = names.split(" ").flatMap((name) => (name ? `9 1 does ${name}` : []));
    const { events } = roundOf(1, ["1 1 does a", "2 1 does b", "5 0 mark again", ...second].join("\n"));
    expect(
      createProfiler().profileOf({ ...plan, ...stated }, events, { idleKinds: new Set(), periodicCommands: new Map() }),
    ).toMatchObject(expected);
  },
);

test("an app run's plan states two recovery deadlines: the usual one, and a longer one for jobs that wait for a queue timeout", () => {
  const timeouts = { jobLocks: [], leaseMs: null, timeoutsMs: 90_000, paceMs: 100 } as never;
  expect(describeTimeouts({}, timeouts)).toContain("within 31s after a fault, or within 121s if the fault has left");
  expect(describeTimeouts({ recoverWithinMs: 5_000 }, timeouts)).toContain(
    "within 5s after a fault (--recover-within).",
  );
});

test("profiling takes a job's typical duration as the median of all measurements", () => {
  expect(
    profileOf(`
      0 locks lock:J 900
      5 RPOP jobs -> J
      15 does J
      50 unlocks lock:J`).jobMs,
  ).toBe(50);
});

test("glob characters in a Redis key are escaped in a fault's key pattern", () => {
  expect(
    profileOf(`
      0 GET a[b] -> 5
      2 SET a[b] 6
      3 does J`).lateWrite.key,
  ).toBe("a\\[b\\]");
});

test("each stage of a pipeline is a consumer, and is killed only after its own writes", () => {
  const story = [1, 2, 3, 4].map(
    (n) => `
      ${n}0 1 LPOP parcels -> p${n}
      ${n}1 1 HSET status:p${n} stage pack -> :1
      ${n}2 2 LPOP packed -> p${n}
      ${n}3 2 HSET status:p${n} stage ship -> :0
      ${n}4 0 does p${n}`,
  );
  const profiler = createProfiler();
  const { events } = roundOf(1, story.join("\n"), { profiler });
  const facts = { idleKinds: new Set(), periodicCommands: new Map() };
  const { consumerWorkers, jobWrites } = profiler.profileOf(plan, parseEvents(events), facts);
  expect(consumerWorkers).toEqual([1, 2]);
  expect(jobWrites.filter(({ stage }) => stage.length > 0)).toMatchObject([
    { stage: ["pack"], workers: [1] },
    { stage: ["ship"], workers: [2] },
  ]);
});
