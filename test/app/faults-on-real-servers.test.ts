// @module-tag long
// @module-tag build

// Tests of `harness app` that need real processes and servers: fault targeting, what the proxy and MONITOR observe, and
// how programs are started and stopped.
// Trial logic is tested on a fake clock in test/app/trial.test.ts, and verdicts in
// test/app/virtual-time.test.ts. The longest tests come first, so that the others run while they wait.
import { spawnSync } from "node:child_process";
import { join, resolve } from "node:path";
import { test, vi } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { appResultSchema } from "../../harness/results/app-schema.ts";
import { canBeAlone, harnessAlone } from "../support/one-loopback-address.ts";
import { blamesProgram, enqueue, fixture, home, runApp, sent } from "../support/run-app.ts";
import { startHarness } from "../support/run-harness.ts";

// The longest test waits for three minutes, and takes several times as long on a loaded machine.
vi.setConfig({ testTimeout: 1_800_000, maxConcurrency: 5 });

const worker = ["node", fixture("worker.mjs")];
const service = ["node", fixture("service.mjs")];
const given = (faults: string) => ["--faults", faults, "--duration", "10s"];

test.concurrent("a worker that uses idempotency keys and reconnects after READONLY passes every default fault", async ({
  expect,
}) => {
  const options = ["--effect-http", "path", "--start", enqueue, "--env", "IDEMPOTENT=1", "--env", "RECONNECTS=1"];
  const { result, exitCode, why } = await runApp(options, worker);
  expect(exitCode, why).toBe(0);
  expect(result?.jobs.harmless).toBeGreaterThan(0);
  expect(result?.trials?.map(({ fault, struck }) => struck && fault)).toEqual(
    expect.arrayContaining([
      "reset-handshake",
      "redis-kill",
      "refuse",
      "redis-restart",
      "drop-idle",
      "receiver-hang",
      "worker-clock",
      "worker-terminate",
      "managed-failover",
    ]),
  );
});

test.concurrent("harness app warns of a stopped timer and of leaked connections after a Redis outage", async ({
  expect,
}) => {
  const roles = ["--role", `api=node ${fixture("api.mjs")}`, "--role", `cron=node ${fixture("ticks.mjs")}`];
  const work = ["--request", "POST /invoices/{id}", "--rate", "5/s", "--env", "LEAKS=1", "--env", "ENDS=1"];
  const { result, why } = await runApp([...roles, ...work, "--only-faults", "refuse"], []);
  expect(result?.warnings, why).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/after refuse, cron 2 did not send INCR ticks/),
      expect.stringMatching(/with refuse, api 1 went from 1 to \d+ connections/),
    ]),
  );
});

test.concurrent("a client that stays on a hung Redis primary is reported as stuck, and one that follows Sentinel passes", async ({
  expect,
}) => {
  const options = ["--request", "POST /orders/{id}", "--workers", "1", "--topology", "sentinel"];
  const hung = [...options, "--assume", "no-effects", "--only-faults", "redis-pause", "--recover-within", "15s"];
  const stays = await runApp([...hung, ...blamesProgram], service);
  expect(stays.classes, stays.why).toEqual(["stays on the hung primary"]);
  const follows = await runApp([...hung, "--env", "LISTENS=1"], service);
  expect(follows.exitCode, follows.why).toBe(0);
});

/**
 * Kills a worker that acknowledges each job after it has written the job's line to a file. Such a kill repeats the job.
 */
function killAfterLogLine(variables: string[], ...options: string[]) {
  const program = ["node", fixture("acknowledges.mjs")];
  const log = join(home, `labels-${[...variables, ...options].join("")}.log`);
  const env = [`LOG=${log}`, "ACK=last", ...variables].flatMap((variable) => ["--env", variable]);
  const work = ["--start", `${program.join(" ")} add`, "--only-faults", "worker-kill"];
  return runApp(["--effect-file", log, "--effect", "labelled (\\S+)", ...env, ...work, ...options], program);
}

test.concurrent.for([
  { what: "is unusually slow", variables: [] },
  { what: "first sends a Redis command", variables: ["ASKS=1"] },
  { what: "has a short lease", variables: ["ASKS=1", "LEASE_MS=4000"] },
  { what: "is named by a bare number", variables: ["ASKS=1", "NAMES=numbers"] },
  { what: "writes nothing of its payload", variables: ["ASKS=1", "NAMES=hashes", "LEASE_MS=4000"] },
])(
  "harness app waits for a job's write to --effect-file before it kills the worker, and so finds the duplicate even if the job $what",
  async ({ variables }, { expect }) => {
    const { states, why } = await killAfterLogLine(variables);
    expect(states["exactly once"], why).toBe("violated");
  },
);

const stages = `node ${fixture("leased-stages.mjs")}`;
const killStages = ["--start", `${stages} add`, "--only-faults", "worker-kill"];

test.concurrent("harness app kills a pipeline's second stage after its effect, although the effect names no worker", async ({
  expect,
}) => {
  const log = join(home, "stages.log");
  const effects = ["--effect-file", log, "--effect", "shipped (\\S+)", "--env", `LOG=${log}`];
  const roles = ["--role", `pack=${stages} pack`, "--role", `ship=${stages} ship`];
  const { states, why } = await runApp([...killStages, ...effects, ...roles], []);
  expect(states["exactly once"], why).toBe("violated");
});

test.concurrent("harness app awaits the lease of a finished job, although no other job is missing", async ({
  expect,
}) => {
  const log = join(home, "uneven.log");
  const effects = ["--effect-file", log, "--effect", "shipped (\\S+)", "--env", `LOG=${log}`, "--env", "UNEVEN=1"];
  const { states, why } = await runApp([...killStages, ...effects], stages.split(" "));
  expect(states["exactly once"], why).toBe("violated");
});

test.concurrent("one role's safe effect does not hide another role's duplicate", async ({ expect }) => {
  const effects = ["--effect-command", `${stages} list`, "--env", "ATOMIC=1", "--env", "LABELS=1"];
  const roles = ["--role", `pack:2=${stages} pack`, "--role", `ship=${stages} ship`];
  const { result, why } = await runApp([...killStages, ...effects, ...roles], []);
  const harmed = result?.trials?.filter(({ harm }) => harm === "violation").map(({ role }) => role);
  expect([...new Set(harmed)], why).toEqual(["pack"]);
});

test.concurrent("harness app does not add a batch with the same ids while a killed worker's job is still leased", async ({
  expect,
}) => {
  const effects = ["--effect-command", `${stages} list`, "--env", "ATOMIC=1"];
  const { exitCode, why } = await runApp([...killStages, ...effects], stages.split(" "));
  expect(exitCode, why).toBe(0);
});

test.concurrent("harness app learns that --start can add its batch again, even if --effect-command is slow", async ({
  expect,
}) => {
  const effects = ["--effect-command", `${stages} list; sleep 2`, "--env", "ATOMIC=1"];
  const options = ["--start", `${stages} add`, "--only-faults", "drop-idle", ...effects];
  const { result, why } = await runApp(options, stages.split(" "));
  const jobsInBatch = 3;
  expect(result?.trials?.find(({ fault }) => fault === "drop-idle")?.offered, why).toBeGreaterThan(jobsInBatch);
});

test.concurrent("a subscriber that does not resubscribe is reported as stuck, and harness replay reproduces it", async ({
  expect,
}) => {
  const program = ["node", fixture("listener.mjs")];
  const work = ["--effect", "heard (\\S+)", "--start", `${program.join(" ")} publish`, "--guarantee", "at-most-once"];
  const faults = ["--only-faults", "reset-handshake,drop-idle", "--bail", "--recover-within", "5s"];
  faults.push("--assume", "no-separate-trials");
  const deaf = await runApp([...work, ...faults, "--workers", "1", "--env", "DEAF=1", ...blamesProgram], program);
  expect(deaf.classes, deaf.why).toEqual(["stuck process"]);
  expect(deaf.result?.leftOut).toContain("drop-idle (--bail)");
  const again = await startHarness(["replay", `harness-results/${deaf.result?.id}`, "--json", "--quiet"], home);
  expect(JSON.parse(again.stdout)).toMatchObject({ seed: deaf.result?.seed, findings: [{ fault: "reset-handshake" }] });
});

test.concurrent("a subscriber is killed while a message is on its way to it, and passes at most once", async ({
  expect,
}) => {
  const program = ["node", fixture("listener.mjs")];
  const work = ["--effect", "heard (\\S+)", "--start", `${program.join(" ")} publish`, "--guarantee", "at-most-once"];
  const { states, why } = await runApp([...work, "--workers", "1", "--only-faults", "worker-kill"], program);
  expect(states["at most once"], why).toBe("held");
});

test.concurrent("harness app reports both a duplicate job after a worker pause and a crash after a failover", async ({
  expect,
}) => {
  const faults = ["--only-faults", "worker-stop,managed-failover(old=closed)"];
  const { classes, stderr, why } = await runApp([...sent, "--start", enqueue, "--workers", "2", ...faults], worker);
  expect(classes, why).toEqual(expect.arrayContaining(["worker stood still", "worker crashed"]));
  expect(stderr).not.toContain("Warning");
});

test.concurrent("harness app reports a lost job if a killed worker acknowledged it before doing the work", async ({
  expect,
}) => {
  const program = ["node", fixture("acknowledges.mjs")];
  const options = ["--effect-http", "path", "--start", `${program.join(" ")} add`, "--only-faults", "worker-kill"];
  const first = await runApp([...options, "--env", "ACK=first"], program);
  expect(first.classes, first.why).toEqual(["never done"]);
  expect(first.result?.jobs.lost).toBe(1);
  expect(first.why).toMatch(/sent XACK orders .* The test killed worker/);
});

test.concurrent.for(["ASKS=", "ASKS=1"])(
  "harness app can kill a worker between a job's HTTP call and its acknowledgement, even if the call does not identify the worker (%s)",
  async (asks, { expect }) => {
    const program = ["node", fixture("acknowledges.mjs")];
    const options = ["--effect-http", "path", "--start", `${program.join(" ")} add`, "--only-faults", "worker-kill"];
    // The fast worker's effects arrive first, and must not be attributed to the worker that will be killed.
    const variables = ["--env", "ACK=last", "--env", "WEBHOOK=1", "--env", "WORKER={worker}", "--env", asks];
    const { states, why } = await runApp([...options, ...variables], program);
    expect(states["exactly once"], why).toBe("violated");
  },
);

test.concurrent("harness app reports a lock that never expires after a kill between SETNX and EXPIRE", async ({
  expect,
}) => {
  const options = ["--never", "impossible", "--only-faults", "worker-kill", "--recover-within", "8s", ...blamesProgram];
  const { classes } = await runApp(options, ["node", fixture("two-commands.mjs")]);
  // A kill that hits no running job is tried again, and each attempt gives a finding.
  expect([...new Set(classes)]).toEqual(["locked for ever"]);
});

test.concurrent("harness app submits more jobs during a worker's graceful shutdown, which exposes an exactly-once violation", async ({
  expect,
}) => {
  const program = ["node", fixture("drains.mjs")];
  const options = ["--workers", "1", "--start", `${program.join(" ")} add`, "--only-faults", "worker-terminate"];
  const { states, why } = await runApp([...sent, ...options], program);
  expect(states["exactly once"], why).toBe("violated");
});

test.concurrent("with several --role programs, harness app sends requests to the HTTP server and tests killing each role separately", async ({
  expect,
}) => {
  const roles = ["--role", `api=node ${fixture("api.mjs")}`, "--role", `mailer:2=node ${fixture("pops.mjs")}`];
  const { result, why } = await runApp(
    [...roles, ...sent, "--request", "POST /invoices/{id}", "--only-faults", "worker-kill"],
    [],
  );
  expect(result?.trials, why).toMatchObject([
    { fault: null, refused: 0 },
    { role: "api", struck: true, lost: 0 },
    { role: "mailer", struck: true, harm: "violation" },
  ]);
  expect(why).toMatch(/The test killed mailer [23]/);
});

test.concurrent("harness app injects faults into a program that uses only Redis pub/sub", async ({ expect }) => {
  const options = ["--effect", "got (\\S+)", "--workers", "1", "--only-faults", "worker-kill,reset"];
  const { result, states, why } = await runApp(options, ["node", fixture("subscriber.mjs")]);
  expect(states, why).toMatchObject({ recovery: "held", "exactly once": "not tested" });
  expect(result?.outcomes?.map(({ name }) => name).sort()).toEqual(["reset", "worker-kill", "worker-kill"]);
});

test.concurrent("harness app finds a crash in an infrequent timer that calls a Lua script which Redis lost in a restart", async ({
  expect,
}) => {
  const options = ["--never", "impossible", "--workers", "1", "--env", "SCRIPT=1", "--only-faults", "redis-restart"];
  const { classes, why } = await runApp(options, ["node", fixture("ticks.mjs")]);
  expect(classes, why).toEqual(["worker crashed"]);
});

test.concurrent("idle workers blocked in BRPOP are not reported as stuck when a killed worker loses a job", async ({
  expect,
}) => {
  const options = [...sent, "--start", enqueue, "--guarantee", "at-most-once", "--env", "SLOW={worker}"];
  // By 6 s, the other workers have finished all remaining jobs.
  const faults = given("worker-kill(at=6s, target=worker:1)");
  const { states, classes, why } = await runApp([...options, ...faults], ["node", fixture("pops.mjs")]);
  expect([classes, states["at most once"]], why).toEqual([[], "held"]);
});

test.concurrent("a client whose plain writes are refused after a failover is reported as staying on the replica", async ({
  expect,
}) => {
  const options = ["--never", "impossible", "--workers", "1", "--recover-within", "4s", ...blamesProgram];
  const program = `const redis = new (require("${resolve("node_modules/ioredis")}"))(process.env.REDIS_URL);
    setInterval(() => redis.incr("beats").catch(() => {}), 200);`;
  const { classes, why } = await runApp([...options, ...given("managed-failover(at=1s)")], ["node", "-e", program]);
  expect(classes, why).toEqual(["stays on the replica"]);
});

test.concurrent("a finding's evidence shows the RPOPLPUSH with which a restarted worker requeued other workers' jobs", async ({
  expect,
}) => {
  const faults = given("worker-kill(on=effect, nth=2, after=100ms, target=worker:2)");
  const { result, why } = await runApp([...sent, "--start", enqueue, ...faults], ["node", fixture("takes-back.mjs")]);
  expect(result?.findings[0]?.evidence, why).toContainEqual(
    expect.objectContaining({ worker: 2, incarnation: 2, detail: expect.objectContaining({ command: "RPOPLPUSH" }) }),
  );
});

test.concurrent("harness app reports an ownership violation when a worker deletes another worker's lock", async ({
  expect,
}) => {
  const options = [...sent, "--start", `${enqueue} 8`, "--workers", "2", "--env", "WORKER={worker}"];
  const { states, classes, why } = await runApp(
    [...options, "--faults", "none"],
    ["node", fixture("deletes-lock.mjs")],
  );
  expect(states.ownership, why).toBe("violated");
  expect(classes).toContain("lock deleted");
});

test.concurrent("a job is reported as stuck if its worker timed out on the LMOVE that claimed it", async ({
  expect,
}) => {
  const faults = given("pause-between(command=LMOVE, key=waiting, on=effect#5, for=3s)");
  const options = [...sent, "--start", enqueue, "--workers", "1", ...faults, "--recover-within", "5s"];
  const { states, why } = await runApp([...options, ...blamesProgram], ["node", fixture("gives-up.mjs")]);
  expect(states.recovery, why).toBe("violated");
  expect(why).toMatch(/stuck in active:\d+/);
});

test.concurrent("harness app passes recovery for a Sentinel client after a failover", async ({ expect }) => {
  const options = ["--request", "POST /orders/{id}", "--workers", "1", "--topology", "sentinel"];
  const { result, states, why } = await runApp([...options, "--only-faults", "redis-failover"], service);
  expect(result?.trials?.[1], why).toMatchObject({ fault: "redis-failover", struck: true });
  expect(states.recovery, why).toBe("held");
});

test.concurrent("harness app reports a command whose keys span two Redis Cluster slots", async ({ expect }) => {
  const work = ["--request", "POST /orders/{id}", "--jobs", "4", "--workers", "1", "--faults", "none"];
  const cluster = ["--topology", "cluster", "--env", "CLUSTER=1", "--env", "TWO_KEYS=1"];
  const { classes, why } = await runApp([...work, ...cluster], service);
  expect(classes, why).toEqual(["cross slot"]);
});

test.concurrent("harness app tells apart workers that share a Redis port, and finally kills workers and daemons that ignore SIGTERM", async ({
  expect,
}) => {
  const port = await freePort("127.0.0.1");
  const options = ["--listen", `${port}`, "--env", `REDIS_URL=redis://127.0.0.1:${port}`, "--env", "STUBBORN=1"];
  // The unique duration identifies the daemon. Without prlimit, Holdfast cannot find a process that has cleared its
  // environment.
  const daemon = `sleep ${1e6 + process.pid}`;
  const startsDaemon = spawnSync("prlimit", ["--version"]).status === 0 ? `env -i setsid ${daemon} &` : "";
  const program = ["sh", "-c", `${startsDaemon} exec ${worker.join(" ")}`];
  const { result, exitCode } = await runApp([...options, ...sent, "--start", enqueue, "--faults", "none"], program);
  expect(exitCode).toBe(0);
  expect(result?.jobs).toMatchObject({ done: 40, twice: 0 });
  expect(result?.locks).toMatchObject([{ name: "lock:*", granted: 40, ofJobs: true }]);
  expect(result?.warnings).toEqual([expect.stringMatching(/did not exit within the grace period after SIGTERM/)]);
  expect(spawnSync("pgrep", ["-fx", daemon], { encoding: "utf8" }).stdout).toBe("");
});

test.concurrent.runIf(canBeAlone())(
  "a program with port 6379 hard-coded reaches the run's Redis server",
  async ({ expect }) => {
    const usual = "REDIS_URL=redis://127.0.0.1:6379";
    const work = ["--effect", "sent invoice (\\S+)", "--start", `${usual} ${enqueue}`, "--faults", "none"];
    const program = ["env", usual, "node", fixture("worker.mjs")];
    const { stdout, stderr } = await harnessAlone(["app", "--json", "--quiet", ...work, "--", ...program], home);
    if (stdout === "") throw new Error(stderr);
    const result = appResultSchema.parse(JSON.parse(stdout));
    expect(result.jobs).toMatchObject({ done: 40, twice: 0 });
    expect(result.locks).toMatchObject([{ name: "lock:*", granted: 40, ofJobs: true }]);
  },
);

test.concurrent.runIf(canBeAlone())(
  "harness app refuses --network host if a Redis with data listens on port 6379, but runs with its default network",
  async ({ expect }) => {
    const { server: binary, env } = await findRedis();
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
    const server = ["env", ...variables, binary, "--port", "6379", "--save", "''"].join(" ");
    const beside = { server, before: `REDIS_URL=redis://127.0.0.1:6379 node ${fixture("add-one.mjs")}` };
    const work = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none", "--quiet"];
    const program = ["--", "node", fixture("worker.mjs")];
    const refused = await harnessAlone(["app", ...work, "--network=host", ...program], home, beside);
    expect(refused).toMatchObject({
      exitCode: 64,
      stderr: expect.stringMatching(/Redis server that contains data is running on port 6379/),
    });
    for (const option of ["--seed=1", "--listen=0", "--redis=redis://127.0.0.1:6379"]) {
      const passed = await harnessAlone(["app", ...work, option, ...program], home, beside);
      expect(passed.exitCode, passed.stdout + passed.stderr).toBe(0);
    }
  },
);

const batch = [...sent, "--start", enqueue];

test.concurrent.for([
  {
    what: "ends at once",
    program: ["node", "-e", "console.error('no such queue'); process.exit(3)"],
    says: [/ended by itself with code 3 after .* before it had done any work/, / {2}no such queue/],
  },
  {
    what: "goes into the background",
    program: ["sh", "-c", `setsid ${worker.join(" ")} & exit 0`],
    says: [/ended by itself with code 0 .* start it in the foreground/],
  },
  {
    what: "never connects to Redis",
    program: ["node", "-e", "console.log('hello'); setInterval(() => {}, 1000)"],
    options: [...batch, "--start-within", "3s"],
    says: [/has not connected to Redis within \d+ s/, /--listen PORT/, / {2}hello/],
  },
  {
    what: "writes no line that matches",
    program: worker,
    options: ["--effect", "mailed (\\S+)", "--start", enqueue],
    says: [/No line of the output matched mailed/, / {2}sent invoice \d+/],
  },
  {
    what: "writes to Redis, but serves another queue",
    program: ["node", fixture("other-queue.mjs")],
    options: ["--never", "BAD", "--start", enqueue, "--faults", "none"],
    says: [/Jobs are waiting in \S+, but no worker/],
  },
  {
    what: "is not there",
    program: ["./no-such-worker", "invoices"],
    says: [/no-such-worker invoices cannot be started/],
  },
  {
    what: "does jobs of another Redis",
    program: ["node", "-e", "setInterval(() => console.log('sent invoice ' + Date.now()), 50)"],
    says: [/did a job before it connected to this run's Redis/],
  },
  {
    what: "does not listen in time",
    program: ["sleep", "60"],
    options: ["--request", "GET /", "--start-within", "1s"],
    says: [/within 1 s\. If it needs more time, raise --start-within/],
  },
  {
    what: "has a role that does not connect",
    program: [],
    options: [
      ...sent,
      "--request",
      "POST /invoices/{id}",
      "--role",
      `api=node ${fixture("api.mjs")}`,
      "--role",
      "mailer=sleep 600",
    ],
    says: [/Mailer 2 has not connected to Redis.*--start-within/],
  },
  {
    what: "asks for sentinels",
    program: service,
    options: [
      ...sent,
      "--request",
      "POST /orders/{id}",
      "--jobs",
      "2",
      "--workers",
      "1",
      "--env",
      "REDIS_SENTINELS={host}:{port}",
    ],
    says: [/Add --topology sentinel/],
  },
])(
  "harness app exits with 64 and an explanation for a program that $what",
  async ({ program, options = batch, says }, { expect }) => {
    const { result, exitCode, stderr } = await runApp(options, program);
    expect({ result, exitCode }).toEqual({ result: undefined, exitCode: 64 });
    for (const words of says) expect(stderr).toMatch(words);
  },
);

/** A Python interpreter that has the `redis` package, if one is installed. */
const python = ["python3", "/usr/bin/python3"].find((each) => spawnSync(each, ["-c", "import redis"]).status === 0);

test.concurrent.skipIf(python === undefined)(
  "harness app counts a Python worker's jobs and detects its Redis locks",
  async ({ expect }) => {
    const options = ["--effect", "sent invoice (\\S+)", "--start", `${enqueue} 20`, "--faults", "none"];
    const { result, exitCode } = await runApp(options, [python ?? "", fixture("worker.py")]);
    expect(result?.jobs).toMatchObject({ done: 20, twice: 0 });
    expect(result?.locks).toMatchObject([{ name: "lock:*", leaseMs: 5_000, ofJobs: true }]);
    expect(exitCode).toBe(0);
  },
);

test.concurrent.for([
  ["claims", 0],
  ["unlocked", 1],
] as const)(
  "under clock skew, harness app --due on the cron job variant '%s' exits with %i",
  async ([way, code], { expect }) => {
    const options = [
      "--due",
      "3s",
      "--env",
      "PERIOD_MS=3000",
      "--effect",
      "report sent",
      "--only-faults",
      "worker-clock",
    ];
    const { exitCode, why } = await runApp(options, ["node", fixture("virtual/cron.mjs"), way]);
    expect(exitCode, why).toBe(code);
  },
);
