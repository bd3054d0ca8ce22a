// @module-tag long
// @module-tag build

// Tests the `redeliver` fault, which delivers a job twice, and jobs that run before the request that enqueued them
// ends.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { drawRecipe } from "../fixtures/generated-workers/recipes.ts";
import { redeliverToWorker } from "../soak/generated-workers.ts";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const read = (name) => [name, readFileSync(join(import.meta.dirname, "../fixtures/jobs", name), "utf8")];
const FILES = {
  ...Object.fromEntries(["depot.mjs", "schema.sql"].map(read)),
  "post.mjs": 'export default { services: { "post.example": () => Response.json({}) } };',
  "order.mjs": 'export default { actions: { order: ({ client }) => client()("/orders", { method: "POST" }) } };',
  "pipelined.mjs": `import { Redis } from "ioredis";
const { REDIS_URL, READS = 1, TIMEOUT_MS } = process.env;
const [queue, data] = [new Redis(REDIS_URL), new Redis(REDIS_URL)];
async function work() {
  for (;;) if (await queue.brpop("visits", 5)) await data.incr("total");
}
if (process.argv[2]) await queue.lpush("visits", "1").then(() => setTimeout(process.exit, 3 * (TIMEOUT_MS ?? 0)));
else for (let read = 0; read < READS; read++) work();
const health = TIMEOUT_MS && !process.argv[2] && new Redis(REDIS_URL, { commandTimeout: Number(TIMEOUT_MS) });
if (health) setInterval(() => health.ping(), 200);`,
  "refunds.mjs": `import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
const { DATABASE_URL, STYLE, LEASE = "60s", POLL_MS = 100 } = process.env;
const db = new pg.Pool({ connectionString: DATABASE_URL, max: 1 });
if (process.argv[2]) await db.query("insert into refunds values (1, 1)").then(() => process.exit());
const UPDATES = {
  adds: ["paid = paid + 10", "done = true"],
  sets: ["paid = 10", "done = true"],
  "adds-once": ["paid = paid + 10, is_paid = true where not is_paid", "done = true"],
  "adds-with-ack": ["paid = paid + 10, done = true"],
  "adds-with-guarded-ack": ["paid = paid + 10, done = true where not done"],
};
const CLAIM = "update refunds set tries = tries + 1, lease = now() + $1::interval where not done and lease < now()";
for (; ; await sleep(Number(POLL_MS)))
  if ((await db.query(CLAIM, [LEASE])).rowCount)
    for (const update of UPDATES[STYLE]) await db.query("update refunds set updated_at = now(), " + update);`,
  "tests.mjs": 'await fetch(process.env.BASE_URL + "/orders", { method: "POST" });',
};
const ONLY = ["--only-faults", "redeliver"];
const WORKER = ["--start", "node depot.mjs add {id}", "--", "node", "depot.mjs"];
const ROLES = ["--role", "api=node depot.mjs api", "--role", "worker:2=node depot.mjs"];

async function run(variables, flags = [...ONLY, ...WORKER], moreSql = "") {
  const cwd = project({ ...FILES, "schema.sql": FILES["schema.sql"] + moreSql }, ["pg", "bullmq"]);
  const env = variables.split(" ").flatMap((variable) => ["--env", variable]);
  const { exitCode, stdout, stderr } = await startHarness(
    ["app", "--json", "--postgres", "schema.sql", ...env, ...flags],
    cwd,
  );
  const result = JSON.parse(stdout || "{}");
  const limits = result.limits?.map(({ message }) => message.split(":", 1)[0]);
  const { counterexample, further } = result.redelivery ?? result;
  return {
    ...result,
    counterexample,
    further,
    cwd,
    exitCode,
    stderr,
    limits,
    said: JSON.stringify(result.properties) ?? stderr,
  };
}

describe("delivering a queued job twice", () => {
  test.each([
    ["QUEUE=list STYLE=lock-only", /^Redelivered after it finished, the job.*not a later redelivery/s],
    [
      "QUEUE=stream STYLE=unlock-early",
      /^Two workers ran the job concurrently.*did not hold its lock .* at its COMMIT/s,
    ],
    // With a list as the queue, the worker sends no acknowledgement after the commit.
    ["QUEUE=list STYLE=unlock-early", /^Two workers .* did not hold its lock .* at its COMMIT/s],
    ["QUEUE=table STYLE=check", /^Two workers .* twice in labels.*No lock keeps the second worker out/s],
    ["QUEUE=listen STYLE=one-statement", /^Two workers .* twice in labels/],
    ["QUEUE=bullmq STYLE=count-in-redis", /^Two workers .* left Redis labels at 2 instead of 1/],
  ])("fails the non-idempotent worker %s, and explains why", async (variables, story) => {
    const { exitCode, said, counterexample, further } = await run(variables);
    expect(exitCode, said).toBe(1);
    expect(counterexample.message).toMatch(story);
    expect(further).toBeUndefined();
    expect(counterexample.timeline.map(({ process }) => process)).toEqual(
      expect.arrayContaining(["worker-1", "worker-2"]),
    );
  });

  test.each([
    ["STYLE=marker-of-each-run", /check whether the job/i],
    ["STYLE=checks-twice", /did not repeat its check|check whether the job/i],
    ["STYLE=renews-another-key LEASE_MS=300 REST_MS=600", /renew it while/],
  ])("decoy: %s", async (variables, wrongAdvice) => {
    const { exitCode, said, counterexample } = await run(variables);
    expect(exitCode, said).toBe(1);
    expect(`${counterexample.message} ${counterexample.fix}`).not.toMatch(wrongAdvice);
  });

  test.each([
    ["QUEUE=table STYLE=claim", ""],
    ["QUEUE=bullmq STYLE=lock-and-check", "worker-stop,worker-kill"],
    ["QUEUE=list STYLE=lock-for-ever", "worker-stop,worker-kill"],
    ["QUEUE=list STYLE=wait-for-lock", "worker-stop"],
    // The pause is many times longer than this 700 ms lease.
    ["QUEUE=table STYLE=wait-for-lock LEASE_MS=700", "worker-stop"],
  ])("the worker %s passes only without the faults '%s'", async (variables, faults) => {
    const strict = await run(variables);
    expect(strict.exitCode, strict.said).toBe(faults ? 1 : 0);
    const others = "second-job,worker-kill,worker-terminate,provider-error,provider-reply-lost,provider-slow";
    const { exitCode, said } = await run(variables, ["--skip-faults", [others, faults || []].flat().join(), ...WORKER]);
    expect(exitCode, said).toBe(0);
  });

  test.each([
    ["is ignored as the queue's event log if it is also written when a job is enqueued", "insert or update", 0],
    ["counts as the job's side effect if it is written only when the job finishes", "delete", 1],
  ])("a table that a trigger on the queue table writes to %s", async (_, events, expected) => {
    const trigger = `create table history (event text);
create function note() returns trigger language plpgsql as $$ begin insert into history values (tg_op); return null; end $$;
create trigger note after ${events} on jobs for each row execute function note();`;
    const { exitCode, said } = await run("QUEUE=table STYLE=claim", undefined, trigger);
    expect(exitCode, said).toBe(expected);
  });

  test.each([
    ["STYLE=adds", 1],
    ["STYLE=adds LEASE=2s POLL_MS=5000", 1],
    ["STYLE=adds-with-ack", 1],
    ["STYLE=sets", 0],
    ["STYLE=adds-once", 0],
    ["STYLE=adds-with-guarded-ack", 0],
  ])(
    "fails a worker whose job updates the queue's own table only if the update is applied twice (%s)",
    async (variables, expected) => {
      const table = `create table refunds (shop int, id int, primary key (shop, id), done bool default false, tries int default 0,
  lease timestamptz default '2000-01-01', updated_at timestamptz, paid int default 0, is_paid bool default false,
  cents int generated always as (paid * 100) stored);`;
      const worker = ["--start", "node refunds.mjs {id}", "--", "node", "refunds.mjs"];
      const { exitCode, said, counterexample, leftOut } = await run(variables, [...ONLY, ...worker], table);
      expect(exitCode, said).toBe(expected);
      expect(leftOut.join()).toContain("(refunds except paid");
      if (expected) expect(counterexample.message).toContain("refunds.paid at 20 instead of 10");
    },
  );

  const PIPELINED = [...ONLY, "--start", "node pipelined.mjs {id}", "--", "node", "pipelined.mjs"];

  test.each([2, 60])(
    "fails a non-idempotent worker that pipelines %i blocking reads on one connection, and shows both workers' commands",
    async (reads) => {
      const { counterexample, said } = await run(`READS=${reads}`, PIPELINED);
      expect(counterexample?.message ?? said).toContain("left Redis total at 2 instead of 1");
      const writers = counterexample.timeline.filter(({ text }) => /^INCR/i.test(text)).map(({ process }) => process);
      expect(writers).toEqual(["worker-1", "worker-2"]);
    },
  );

  test("a worker that times out during Holdfast's pause is not reported as crashed", async () => {
    const { exitCode, said } = await run("TIMEOUT_MS=2000", PIPELINED);
    expect([exitCode, said]).toEqual([2, expect.stringContaining("the pause made it time out")]);
  });

  test("fails a worker whose lock expires during a requested worker-stop pause, but allows a duplicate under --guarantee at-least-once", async () => {
    const named = await run("STYLE=lock-and-check", ["--only-faults", "redeliver,worker-stop", "--bail", ...WORKER]);
    expect([named.exitCode, named.counterexample?.message]).toEqual([1, expect.stringContaining("had expired")]);
    const allowed = await run("STYLE=check", [...ONLY, "--guarantee", "at-least-once", ...WORKER]);
    expect([allowed.exitCode, allowed.limits]).toEqual([
      0,
      ['"idempotent" breaks as --guarantee at-least-once allows'],
    ]);
  });

  test.each([
    ["STYLE=call", 1],
    ["STYLE=call-with-key", 0],
  ])("requires an idempotency key on external calls (%s exits with %i)", async (variables, expected) => {
    const { exitCode, said } = await run(variables, [
      ...ONLY,
      "--scenario",
      "post.mjs",
      "--assume",
      "idempotency-keys=post.example",
      ...WORKER,
    ]);
    expect(exitCode, said).toBe(expected);
  });

  test.each([
    ["STYLE=nothing", [], "The job changed no row"],
    ["QUEUE=elsewhere", ["--start-within", "20s"], "No worker took the job, which is waiting in letters"],
    ["STYLE=check", ["--workers", "1"], "No second worker took the job"],
  ])(
    "is UNKNOWN if the job changes no row, or if no worker or only one takes it (%s %j)",
    async (variables, flags, reason) => {
      const { exitCode, said } = await run(variables, [...ONLY, ...flags, ...WORKER]);
      expect([exitCode, said]).toEqual([2, expect.stringContaining(reason)]);
    },
  );

  test.each([
    ["STYLE=rest-after-claim REST_MS=4000", "twice in labels"],
    ["STYLE=count-for-a-month", "left Redis quota at 2"],
    ["STYLE=count-beside-queue", "left Redis depot:total at 2"],
    ["STYLE=add-another", "left Redis letters at"],
  ])("detects duplicated side effects that are delayed or stored in Redis (%s)", async (variables, harm) => {
    const { counterexample, said } = await run(variables, [...ONLY, "--bail", ...WORKER]);
    expect(counterexample?.message ?? said).toContain(harm);
  });

  test("gives a finding that can be replayed and accepted, and that harness compare later shows as fixed", async () => {
    const { cwd, counterexample, id } = await run("QUEUE=list");
    const harness = (...args) => startHarness(args, cwd);
    const again = () => harness("app", "--postgres", "schema.sql", "--env", "QUEUE=list", ...ONLY, ...WORKER);
    const stored = counterexample.replay.split(" ").at(-1);
    expect((await harness("replay", stored)).exitCode).toBe(1);
    expect((await harness("accept", id)).stdout).toContain("the job concurrently");
    expect((await again()).exitCode).toBe(0);
    writeFileSync(join(cwd, "depot.mjs"), FILES["depot.mjs"].replace('STYLE = "check"', 'STYLE = "claim"'));
    expect((await again()).stdout).toContain("PASSED");
    const { exitCode, stdout } = await harness("compare", `harness-results/${id}`, "latest");
    expect([exitCode, stdout]).toEqual([0, expect.stringContaining("it fixes this failure")]);
  });
});

describe("the job redelivery test on real processes", () => {
  const EFFECT = ["--effect", "printed (\\S+)", "--listen", "0"];
  const trials = [
    "--skip-faults",
    "refuse,reset-handshake,redis-restart,postgres-restart,drop-idle,delay-request,managed-failover,redis-kill,worker-clock,worker-stop,worker-kill,reset,partition,redis-pause,worker-terminate",
  ];

  test("runs before the other faults, and fails a non-idempotent BullMQ worker", async () => {
    const flags = [...EFFECT, "--bail", "--bullmq", "parcels", "--", "node", "depot.mjs"];
    const { kind, exitCode, said, redelivery, leftOut } = await run("QUEUE=bullmq STYLE=print-a-line", flags);
    expect([kind, exitCode, leftOut], said).toEqual(["app", 1, expect.arrayContaining(["all trials (--bail)"])]);
    expect(said).not.toContain('"exactly once","state":"held"');
    expect(redelivery.counterexample.message).toContain("its effect once too often");
  });

  test("fails a duplicate on a custom queue, and lets the run continue", async () => {
    const effect = ["--effect-sql", "select parcel from labels", "--listen", "0"];
    const { exitCode, jobs, said } = await run("QUEUE=list STYLE=check", [...effect, ...trials, ...WORKER]);
    expect(exitCode, said).toBe(1);
    expect(jobs.done).toBeGreaterThan(0);
  });

  test.each([
    [[...ONLY, "--topology", "sentinel", ...WORKER], "a single Redis server"],
    [[...ONLY, "--request", "POST /orders", "--", "node", "depot.mjs"], "--start or --bullmq"],
  ])("rejects the unsupported options %j", async (flags, reason) => {
    const { exitCode, stderr } = await run("STYLE=check", flags);
    expect([exitCode, stderr.replaceAll(/\s+/g, " ")]).toEqual([64, expect.stringContaining(reason)]);
  });
});

describe("a job enqueued by an HTTP request", () => {
  test.each([
    ["STYLE=check", "wrong data"],
    ["STYLE=claim", "held"],
  ])(
    "is listed separately from its request in the table of results per route (worker %s, verdict '%s')",
    async (variables, grade) => {
      const { routes, said } = await run(`QUEUE=bullmq ${variables}`, [...ONLY, "--tests", "node tests.mjs", ...ROLES]);
      expect(Object.fromEntries(routes.map((row) => [row.route, row.grade])), said).toEqual({
        "POST /orders": "held",
        "the job of POST /orders": grade,
      });
    },
  );

  test("fails without a fault if it can run before its row is committed", async () => {
    const flags = ["--faults", "none", "--scenario", "order.mjs", ...ROLES];
    const { counterexample, said } = await run("STYLE=claim EARLY=1", flags);
    expect(counterexample?.message ?? said).toMatch(/^When its job ran before the request had finished, order /);
    expect((await run("STYLE=claim", flags)).exitCode).toBe(0);
  });
});

test.concurrent.for([
  ["ship", "passed"],
  ["refund", "failed"],
])(
  "redelivery works on a sorted-set queue, and fails only a non-idempotent job (%s)",
  async ([write, status], { expect }) => {
    const work = { queue: "sorted set", store: "redis", steps: [[write], ["receipt"]], guarantee: "exactly-once" };
    const { result } = await redeliverToWorker({ ...drawRecipe(1, 1), ...work });
    expect(result.status, result.statusReason).toBe(status);
  },
);

test.concurrent("a non-idempotent job passes under at-least-once, with one 'not guaranteed' note", async ({
  expect,
}) => {
  const work = { queue: "stream", store: "redis", steps: [["refund"]], checksReceipt: false };
  const { result } = await redeliverToWorker({ ...drawRecipe(1, 1), ...work, guarantee: "at-least-once" });
  expect([result.status, result.limits.length], result.statusReason).toEqual(["passed", 1]);
});
