import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test, vi } from "vitest";
import { findRedis } from "../../harness/redis/find.ts";
import { freePort } from "../../harness/redis/server.ts";
import { appResultSchema } from "../../harness/results/app-schema.ts";
import { canBeAlone, harnessAlone } from "../e2e/one-loopback-address.ts";
import { enqueue, fixture, home, runApp, sent } from "../e2e/run-app.ts";
import { startHarness } from "../e2e/run-harness.ts";

vi.setConfig({ testTimeout: 600_000, maxConcurrency: 3 });

const worker = ["node", fixture("worker.mjs")];
const service = ["node", fixture("service.mjs")];
const given = (faults: string) => ["--faults", faults, "--duration", "10s"];

test.concurrent("the default faults find the repeats of a worker with a lock, and its crash in a failover", async ({
  expect,
}) => {
  const { result, classes, stderr } = await runApp([...sent, "--start", enqueue], worker);
  expect(classes).toEqual(expect.arrayContaining(["worker stood still", "worker ended", "worker crashed"]));
  const harmOf = (name: string) => result?.trials?.find(({ fault }) => fault === name)?.harm;
  expect(["worker-kill", "managed-failover(old=closed)", "managed-failover"].map(harmOf)).toEqual([
    "violation",
    "violation",
    "limit",
  ]);
  expect(stderr).not.toContain("Warning");
});

test.concurrent("the same worker passes them with idempotency keys, if it connects again after READONLY", async ({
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

test.concurrent("a worker that shuts down is offered another batch", async ({ expect }) => {
  const program = ["node", fixture("drains.mjs")];
  const options = ["--workers", "1", "--start", `${program.join(" ")} add`, "--only-faults", "worker-terminate"];
  const { states, why } = await runApp([...sent, ...options], program);
  expect(states["exactly once"], why).toBe("violated");
});

test.concurrent("a kill between SETNX and EXPIRE stops periodic work for ever", async ({ expect }) => {
  const options = ["--never", "impossible", "--only-faults", "worker-kill", "--recover-within", "8s"];
  expect((await runApp(options, ["node", fixture("two-commands.mjs")])).classes).toEqual(["locked for ever"]);
});

test.concurrent("a worker that acknowledges before its work loses a job, and passes if it does so afterwards", async ({
  expect,
}) => {
  const program = ["node", fixture("acknowledges.mjs")];
  const options = ["--effect-http", "path", "--start", `${program.join(" ")} add`, "--only-faults", "worker-kill"];
  const first = await runApp([...options, "--env", "ACK=first"], program);
  expect(first.classes, first.why).toEqual(["never done"]);
  expect(first.result?.jobs.lost).toBe(1);
  expect(first.why).toMatch(/sent XACK orders .* The test killed worker/);
  const last = await runApp([...options, "--env", "ACK=last"], program);
  expect(last.exitCode, last.why).toBe(0);
});

test.concurrent("a kill comes before the acknowledgement, also if the effect does not name its worker", async ({
  expect,
}) => {
  const program = ["node", fixture("acknowledges.mjs")];
  const options = ["--effect-http", "path", "--start", `${program.join(" ")} add`, "--only-faults", "worker-kill"];
  const { states, why } = await runApp([...options, "--env", "ACK=last", "--env", "WEBHOOK=1"], program);
  expect(states["exactly once"], why).toBe("violated");
});

test.concurrent.for([
  { what: "is slower than most", env: "ASKS=" },
  { what: "asks Redis first", env: "ASKS=1" },
])("a kill waits for the effect in a file, also if its job $what", async ({ env }, { expect }) => {
  const [program, log] = [["node", fixture("acknowledges.mjs")], join(home, `labels-${env}.log`)];
  const options = ["--effect-file", log, "--effect", "labelled (\\S+)", "--env", `LOG=${log}`, "--env", "ACK=last"];
  const work = ["--start", `${program.join(" ")} add`, "--env", env, "--only-faults", "worker-kill"];
  const { states, why } = await runApp([...options, ...work], program);
  expect(states["exactly once"], why).toBe("violated");
});

test.concurrent("a role that does not connect in time is named", async ({ expect }) => {
  const roles = ["--role", `api=node ${fixture("api.mjs")}`, "--role", "mailer=sleep 600"];
  const { exitCode, stderr } = await runApp([...roles, ...sent, "--request", "POST /invoices/{id}"], []);
  expect([exitCode, stderr]).toEqual([
    64,
    expect.stringMatching(/Mailer 2 has not connected to Redis.*--start-within/),
  ]);
});

test.concurrent("faults hit a program that only publishes and subscribes", async ({ expect }) => {
  const options = ["--effect", "got (\\S+)", "--workers", "1", "--only-faults", "worker-kill,reset"];
  const { result, exitCode, why } = await runApp(options, ["node", fixture("subscriber.mjs")]);
  expect(exitCode, why).toBe(0);
  expect(result?.outcomes?.map(({ name }) => name)).toEqual(["worker-kill", "worker-kill", "reset"]);
});

test.concurrent("a subscriber that does not subscribe again is stuck, and `harness replay` finds it again", async ({
  expect,
}) => {
  const program = ["node", fixture("listener.mjs")];
  const work = ["--effect", "heard (\\S+)", "--start", `${program.join(" ")} publish`, "--guarantee", "at-most-once"];
  const options = [
    ...work,
    "--workers",
    "1",
    "--recover-within",
    "10s",
    "--only-faults",
    "reset-handshake,worker-terminate",
  ];
  const deaf = await runApp([...options, "--env", "DEAF=1", "--bail"], program);
  expect(deaf.classes, deaf.why).toEqual(["stuck process"]);
  expect(deaf.result?.leftOut).toContain("worker-terminate (--bail)");
  const again = await startHarness(["replay", `harness-results/${deaf.result?.id}`, "--json", "--quiet"], home);
  expect(JSON.parse(again.stdout)).toMatchObject({ seed: deaf.result?.seed, findings: [{ fault: "reset-handshake" }] });
  const { exitCode, why } = await runApp(options, program);
  expect(exitCode, why).toBe(0);
});

test.concurrent("requests go to the role that listens, and a kill hits each role", async ({ expect }) => {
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

test.concurrent("a probe reaches each connection of a pool", async ({ expect }) => {
  const options = ["--request", "POST /invoices/{id}", "--workers", "1", "--env", "POOL=1", "--recover-within", "10s"];
  const { classes, why } = await runApp([...options, "--only-faults", "redis-restart"], ["node", fixture("api.mjs")]);
  expect(classes, why).toEqual(["stuck process"]);
});

test.concurrent("a timer that ends in an outage is a warning, and one that goes on is none", async ({ expect }) => {
  const roles = ["--role", `api=node ${fixture("api.mjs")}`, "--role", `cron=node ${fixture("ticks.mjs")}`];
  const options = [...roles, "--request", "POST /invoices/{id}", "--jobs", "60", "--only-faults", "refuse"];
  const warning = expect.stringMatching(/after refuse, cron 2 did not send INCR ticks/);
  const ends = await runApp([...options, "--env", "ENDS=1"], []);
  expect(ends.result?.warnings, ends.why).toContainEqual(warning);
  const goesOn = await runApp(options, []);
  expect(goesOn.exitCode, goesOn.why).toBe(0);
  expect(goesOn.result?.warnings).not.toContainEqual(warning);
});

test.concurrent("a slow timer meets the scripts that a restart has removed", async ({ expect }) => {
  const options = ["--never", "impossible", "--workers", "1", "--env", "SCRIPT=1", "--only-faults", "redis-restart"];
  const { classes, why } = await runApp(options, ["node", fixture("ticks.mjs")]);
  expect(classes, why).toEqual(["worker crashed"]);
});

test.concurrent("a worker that does one last job after an outage has not recovered", async ({ expect }) => {
  const options = [...sent, "--start", enqueue, "--env", "QUITS={worker}", "--only-faults", "refuse"];
  const { classes, why } = await runApp(options, ["node", fixture("pops.mjs")]);
  expect(classes, why).toContain("stuck process");
});

test.concurrent("a client that is left open after each error is a warning", async ({ expect }) => {
  const options = ["--request", "POST /invoices/{id}", "--workers", "1", "--rate", "5/s", "--env", "LEAKS=1"];
  const { result, why } = await runApp([...options, "--only-faults", "refuse"], ["node", fixture("api.mjs")]);
  expect(result?.warnings, why).toContainEqual(
    expect.stringMatching(/with refuse, worker 1 went from 1 to \d+ connections/),
  );
});

test.concurrent("a service that does not listen in time is told how long the run waited", async ({ expect }) => {
  const { exitCode, stderr } = await runApp(["--request", "GET /", "--start-within", "1s"], ["sleep", "60"]);
  expect([exitCode, stderr]).toEqual([64, expect.stringMatching(/within 1 s\. If it needs longer: --start-within/)]);
});

test.concurrent("a fault that hits a worker without a job tests nothing", async ({ expect }) => {
  const options = [...sent, "--workers", "2", "--start", enqueue, "--recover-within", "15s"];
  const faults = given("worker-kill(at=8s, target=worker:1)");
  const { states, why } = await runApp([...options, ...faults], ["node", fixture("pops.mjs")]);
  expect([states.recovery, why]).toEqual(["not tested", expect.stringContaining("worker-kill hit no work")]);
});

test.concurrent("workers that wait in BRPOP are not stuck because a killed one has lost a job", async ({ expect }) => {
  const options = [...sent, "--start", enqueue, "--guarantee", "at-most-once", "--env", "SLOW={worker}"];
  // The others have done all other jobs by then.
  const faults = given("worker-kill(at=6s, target=worker:1)");
  const { states, classes, why } = await runApp([...options, ...faults], ["node", fixture("pops.mjs")]);
  expect([classes, states["at most once"]], why).toEqual([[], "held"]);
});

test.concurrent("a write that the demoted server refuses is the cause, also outside a script", async ({ expect }) => {
  const options = ["--never", "impossible", "--workers", "1", "--recover-within", "4s"];
  const program = `const redis = new (require("${resolve("node_modules/ioredis")}"))(process.env.REDIS_URL);
    setInterval(() => redis.incr("beats").catch(() => {}), 200);`;
  const { classes, why } = await runApp([...options, ...given("managed-failover(at=1s)")], ["node", "-e", program]);
  expect(classes, why).toEqual(["stays on the replica"]);
});

test.concurrent("requests wait while Redis is paused, unless the service has a timeout", async ({ expect }) => {
  const options = [
    "--request",
    "POST /orders/{id}",
    "--jobs",
    "40",
    "--rate",
    "5/s",
    "--answer-within",
    "4s",
    ...given("redis-pause(at=1s, for=6s)"),
  ];
  const waiting = await runApp(options, service);
  expect(waiting.classes, waiting.why).toEqual(["late answer"]);
  const { result, exitCode, why } = await runApp([...options, ...sent, "--env", "TIMEOUT_MS=500"], service);
  expect(exitCode, why).toBe(0);
  expect(result).toMatchObject({ jobs: { lost: 0 }, outcomes: [{ did: "returned errors" }] });
});

test.concurrent("a producer that a fault refuses has not had its job accepted, and that is all", async ({ expect }) => {
  const start = `node -e 'fetch(process.env.APP_URL + "/orders/{id}").then(({ ok }) => process.exit(ok ? 0 : 1))'`;
  const options = [
    "--http",
    "--start",
    start,
    "--jobs",
    "4",
    "--rate",
    "1/s",
    "--env",
    "TIMEOUT_MS=500",
    ...given("redis-pause(for=6s)"),
  ];
  const { result, exitCode, why } = await runApp(options, service);
  expect(exitCode, why).toBe(0);
  expect(result?.trials?.[1]?.refused).toBeGreaterThan(0);
});

test.concurrent("the evidence has the command by which a restarted worker takes back the jobs of others", async ({
  expect,
}) => {
  const faults = given("worker-kill(on=effect, nth=2, after=100ms, target=worker:2)");
  const { result, why } = await runApp([...sent, "--start", enqueue, ...faults], ["node", fixture("takes-back.mjs")]);
  expect(result?.findings[0]?.evidence, why).toContainEqual(
    expect.objectContaining({ worker: 2, incarnation: 2, detail: expect.objectContaining({ command: "RPOPLPUSH" }) }),
  );
});

test.concurrent("a worker that deletes the lock of another fails", async ({ expect }) => {
  const faults = given("worker-stop(on=grant, nth=2, for=2500ms, target=worker:1)");
  const { states, why } = await runApp(
    [...sent, "--start", `${enqueue} 80`, ...faults],
    ["node", fixture("deletes-lock.mjs")],
  );
  expect(states.ownership, why).toBe("violated");
});

test.concurrent("a job whose worker gave up the command that took it is stuck", async ({ expect }) => {
  const faults = given("pause-between(command=LMOVE, key=waiting, on=effect#5, for=3s)");
  const { states, why } = await runApp(
    [...sent, "--start", enqueue, ...faults, "--recover-within", "10s"],
    ["node", fixture("gives-up.mjs")],
  );
  expect(states.recovery, why).toBe("violated");
  expect(why).toMatch(/stuck in active:\d+/);
});

test.concurrent("a job that its queue keeps for an hour is done in the same run, and the wait is a limit", async ({
  expect,
}) => {
  const options = [...sent, "--start", enqueue, "--guarantee", "at-least-once", "--only-faults", "worker-kill"];
  const { result, exitCode, why } = await runApp(options, ["node", fixture("hour.mjs")]);
  expect(exitCode, why).toBe(0);
  expect(result?.jobs).toMatchObject({ lost: 0, unfinished: 0 });
  expect(result?.limits).toContainEqual({ property: "recovery", message: expect.stringContaining("unacked_index") });
});

test.concurrent("a client of sentinels runs with their topology, and gets this advice without it", async ({
  expect,
}) => {
  const options = ["--request", "POST /orders/{id}", ...sent, "--jobs", "30", "--rate", "5/s", "--workers", "2"];
  const refused = await runApp([...options, "--env", "REDIS_SENTINELS={host}:{port}"], service);
  expect(refused).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("Add --topology sentinel") });
  const { states, why } = await runApp(
    [...options, "--topology", "sentinel", ...given("redis-failover(at=1s, lag=0ms, for=5s)")],
    service,
  );
  expect(states.recovery, why).toBe("held");
});

test.concurrent("a client that stays with a hung primary is stuck, and one that follows the sentinels recovers", async ({
  expect,
}) => {
  const options = ["--request", "POST /orders/{id}", "--workers", "1", "--topology", "sentinel"];
  const hung = [...options, "--only-faults", "redis-pause", "--recover-within", "15s"];
  const stays = await runApp(hung, service);
  expect(stays.classes, stays.why).toEqual(["stays on the hung primary"]);
  const follows = await runApp([...hung, "--env", "LISTENS=1"], service);
  expect(follows.exitCode, follows.why).toBe(0);
});

test.concurrent("a client that gives up after 12 s does not outlast the default outage", async ({ expect }) => {
  const options = [
    "--request",
    "POST /orders/{id}",
    "--workers",
    "1",
    "--only-faults",
    "refuse",
    "--recover-within",
    "5s",
  ];
  const { classes, why } = await runApp([...options, "--env", "TIMEOUT_MS=1000", "--env", "TRIES=12"], service);
  expect(classes, why).toEqual(["stuck process"]);
});

test.concurrent("keys in two slots are a warning on one server, and fail on a cluster", async ({ expect }) => {
  const options = [
    "--request",
    "POST /orders/{id}",
    "--jobs",
    "4",
    "--env",
    "TWO_KEYS=1",
    "--workers",
    "1",
    "--faults",
    "none",
  ];
  expect((await runApp(options, service)).result).toMatchObject({
    status: "passed",
    warnings: [expect.stringContaining("CROSSSLOT")],
  });
  const { classes, why } = await runApp([...options, "--topology", "cluster", "--env", "CLUSTER=1"], service);
  expect(classes, why).toEqual(["cross slot"]);
});

test("effects that the worker writes to a file are counted, and its jobs done twice are found", async () => {
  const log = join(home, "sent.log");
  // The jobs are long, so that a worker surely is paused in the middle of one. There are few, so that the third worker soon has time for it.
  const faults = [1, 2].map((worker) => `worker-stop(on=grant, nth=2, for=6s, target=worker:${worker})`).join(", ");
  const options = [
    "--effect-file",
    log,
    "--effect",
    "sent invoice (\\S+)",
    ...["--env", `SENT_LOG=${log}`, "--env", "JOB_MS=400", "--faults", faults, "--duration", "10s"],
    "--start",
    `${enqueue} 9`,
    // With a check, jobs of the same names are added only once in a round.
    ...["--check", "true"],
  ];
  const { result } = await runApp(options, ["node", fixture("worker.mjs")]);
  const round = readFileSync(log, "utf8").trim().split("\n").slice(18);
  expect(result?.jobs).toMatchObject({ done: 9, lost: 0 });
  // A job may also be done three times.
  const repeated = new Set(round.filter((line, index) => round.indexOf(line) < index));
  expect(result?.jobs.twice).toBe(repeated.size);
  expect(result?.jobs.twice).toBeGreaterThan(0);
});

test("a thousand jobs on a calm day: none twice, none lost", async () => {
  const options = [
    "--effect",
    "sent invoice (\\S+)",
    "--start",
    `${enqueue} 1000`,
    "--faults",
    "none",
    "--workers",
    "8",
  ];
  const { result, exitCode } = await runApp(options, ["node", fixture("worker.mjs")]);
  expect(result?.jobs).toMatchObject({ done: 1000, twice: 0, lost: 0, unfinished: 0 });
  expect(exitCode).toBe(0);
});

test("workers that all look for Redis at one port are told apart by their processes", async () => {
  const port = await freePort("127.0.0.1");
  const options = ["--listen", `${port}`, "--env", `REDIS_URL=redis://127.0.0.1:${port}`];
  const work = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none"];
  const { result } = await runApp([...options, ...work], ["node", fixture("worker.mjs")]);
  expect(result?.jobs).toMatchObject({ done: 40, twice: 0 });
  expect(result?.locks).toMatchObject([{ name: "lock:*", granted: 40, ofJobs: true }]);
});

test.runIf(canBeAlone())("programs that always use port 6379 find Redis there", async () => {
  const usual = "REDIS_URL=redis://127.0.0.1:6379";
  const work = ["--effect", "sent invoice (\\S+)", "--start", `${usual} ${enqueue}`, "--faults", "none"];
  const program = ["env", usual, "node", fixture("worker.mjs")];
  const { stdout, stderr } = await harnessAlone(["app", "--json", "--quiet", ...work, "--", ...program], home);
  if (stdout === "") throw new Error(stderr);
  const result = appResultSchema.parse(JSON.parse(stdout));
  expect(result.jobs).toMatchObject({ done: 40, twice: 0 });
  expect(result.locks).toMatchObject([{ name: "lock:*", granted: 40, ofJobs: true }]);
});

test.runIf(canBeAlone())(
  "a Redis with data at port 6379 is left alone, unless the program does not use it",
  async () => {
    const { server: binary, env } = await findRedis();
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
    const server = ["env", ...variables, binary, "--port", "6379", "--save", "''"].join(" ");
    const beside = { server, before: `REDIS_URL=redis://127.0.0.1:6379 node ${fixture("add-one.mjs")}` };
    const work = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none", "--quiet"];
    const program = ["--", "node", fixture("worker.mjs")];
    const refused = await harnessAlone(["app", ...work, ...program], home, beside);
    expect(refused).toMatchObject({ exitCode: 64, stderr: expect.stringMatching(/Redis with data runs at port 6379/) });
    for (const option of ["--listen=0", "--redis=redis://127.0.0.1:6379"]) {
      const passed = await harnessAlone(["app", ...work, option, ...program], home, beside);
      expect(passed.exitCode, passed.stdout + passed.stderr).toBe(0);
    }
  },
);

test("a program that does jobs of another Redis is ended", async () => {
  const program = ["node", "-e", "setInterval(() => console.log('sent ' + Date.now()), 50)"];
  const { stderr, exitCode } = await runApp(["--effect", "sent (\\S+)", "--start", enqueue], program);
  expect(exitCode).toBe(64);
  expect(stderr).toMatch(/did a job before it connected to the Redis of this run/);
});

test("a program that does not end after SIGTERM is killed, and told as such", async () => {
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none", "--env", "STUBBORN=1"];
  const { result, exitCode } = await runApp(options, ["node", fixture("worker.mjs")]);
  expect(result?.warnings).toEqual([
    expect.stringMatching(/CROSSSLOT/),
    expect.stringMatching(/did not end within 10 s after SIGTERM/),
  ]);
  expect(exitCode).toBe(0);
});

test.runIf(spawnSync("prlimit", ["--version"]).status === 0)(
  "a daemon that the program starts ends with the run",
  async () => {
    const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none"];
    // No other process sleeps for so long.
    const daemon = `sleep ${1e6 + process.pid}`;
    const script = `env -i setsid ${daemon} & exec node ${fixture("worker.mjs")}`;
    const { exitCode } = await runApp(options, ["sh", "-c", script]);
    expect(exitCode).toBe(0);
    expect(spawnSync("pgrep", ["-fx", daemon], { encoding: "utf8" }).stdout).toBe("");
  },
);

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
    says: [/has not connected to Redis within \d+ s/, /--listen PORT/, / {2}hello/],
  },
  {
    what: "writes no line that matches",
    program: worker,
    effect: "mailed (\\S+)",
    says: [/No line of the output matched mailed/, / {2}sent invoice \d+/],
  },
  {
    what: "is not there",
    program: ["./no-such-worker", "invoices"],
    says: [/no-such-worker invoices cannot be started/],
  },
])("a program that $what is told as such", async ({ program, effect = "sent (\\S+)", says }, { expect }) => {
  const { result, exitCode, stderr } = await runApp(["--effect", effect, "--start", enqueue], program);
  expect({ result, exitCode }).toEqual({ result: undefined, exitCode: 64 });
  for (const words of says) expect(stderr).toMatch(words);
});

/** A Python with the package redis, if this machine has one. */
const python = ["python3", "/usr/bin/python3"].find((each) => spawnSync(each, ["-c", "import redis"]).status === 0);

test.skipIf(python === undefined)("a Python worker does jobs, and its locks are seen", async () => {
  const options = ["--effect", "sent invoice (\\S+)", "--start", `${enqueue} 20`, "--faults", "none"];
  const { result, exitCode } = await runApp(options, [python ?? "", fixture("worker.py")]);
  expect(result?.jobs).toMatchObject({ done: 20, twice: 0 });
  expect(result?.locks).toMatchObject([{ name: "lock:*", leaseMs: 5_000, ofJobs: true }]);
  expect(exitCode).toBe(0);
});
