// @module-tag long
// @module-tag build

import { join } from "node:path";
import { execa } from "execa";
import { describe, test } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { findGo } from "../support/interpreters.ts";
import { atLeastOnce, killAtEachStep, payments } from "../support/kill-steps.ts";
import { fixture, home, runApp, sent } from "../support/run-app.ts";
import { bin } from "../support/run-harness.ts";

const onLinux = describe.runIf(process.platform === "linux").concurrent;
const atMostOnce = [...sent, "--guarantee", "at-most-once"];
const within = (deadline) => [...atLeastOnce, "--recover-within", deadline];

onLinux("the crash test, which kills a worker after each command of a job", { timeout: 1_800_000 }, () => {
  test.for([
    ["no sweeper", atLeastOnce, ["WAY=no sweeper"], ["never done"]],
    ["a mark that outlasts the timeout", atLeastOnce, ["TIMEOUT_S=30", "MARK_S=60"], ["never done"]],
    ["an early acknowledgement that the job does not wait for", atLeastOnce, ["WAY=unawaited ack"], ["never done"]],
    ["a lock without a TTL", atMostOnce, ["WAY=endless lock", "MARK_S=1000000"], ["stuck data"]],
    ["a retry that skips the second write", payments, ["WAY=skips"], ["half-done"]],
    ["a retry that repeats the second write", payments, [], ["worker ended"]],
    ["a mark that expires before the timeout", atLeastOnce, ["TIMEOUT_S=60", "MARK_S=30"], []],
    [
      "a mark that prevents a repeat, and a slow sweeper",
      atMostOnce,
      ["TIMEOUT_S=30", "MARK_S=90", "SWEEP_MS=8000"],
      [],
    ],
    ["a write to Redis after the acknowledgement", atLeastOnce, ["WAY=late total"], ["half-done"]],
    ["a counter of attempts", ["--effect-http", "path"], ["WAY=atomic total"], ["worker ended"]],
    [
      "an ignored counter, and a write with the acknowledgement",
      ["--effect-http", "path", "--scenario", fixture("ignore-fence.mjs")],
      ["WAY=atomic total"],
      [],
    ],
    ["a sweeper that runs every 15 minutes", atLeastOnce, ["SWEEP_MS=900000"], []],
    ["an hourly sweeper", atLeastOnce, ["SWEEP_MS=3600000"], []],
    ["a counter with a TTL", ["--effect-http", "path"], ["WAY=quota"], ["worker ended"]],
    ["an expiry that is extended twice", ["--effect-http", "path"], ["WAY=extends"], ["worker ended"]],
    ["a random number and a rounded time", ["--effect-http", "path"], ["WAY=random values"], []],
    ["a repeat after a slow sweeper", sent, ["SWEEP_MS=15000"], ["worker ended"]],
    ["a timeout of a day", atLeastOnce, ["TIMEOUT_S=86400"], []],
    ["an idempotency key", ["--effect-http", "path"], ["TIMEOUT_S=5"], []],
    ["a timeout within the deadline", within("15m"), [], []],
    ["a timeout past the deadline", within("10s"), [], ["slow recovery"]],
  ])(
    "reports slow recovery only if redelivery misses the deadline (a queue with %s)",
    async ([, options, variables, expected], { expect }) => {
      const { classes, exitCode, steps, why } = await killAtEachStep(options, ...variables);
      expect([exitCode, classes], why).toEqual([expected.length, expected]);
      expect(steps.length).toBeGreaterThan(2);
    },
  );

  test("is UNKNOWN, not FAILED, if a duplicate job appears only with an accelerated clock", async ({ expect }) => {
    const { result, why } = await killAtEachStep(sent, "SWEEP_MS=400000");
    expect([result.status, why]).toEqual(["unknown", expect.stringContaining("fast clock was inconclusive")]);
  });

  test.for([
    ["acknowledges for a dead child", "lost"],
    ["retries for a dead child", "safe"],
  ])(
    "also tests killing only a job's child process, and reports a lost job unless the parent retries it (the parent %s)",
    async ([way, outcome], { expect }) => {
      const { result, why } = await killAtEachStep(atLeastOnce, `WAY=${way}`, "TIMEOUT_S=30");
      expect(result.crashSteps.otherCrashes, why).toMatchObject([{ kind: "child process", outcome }]);
    },
  );

  test.for([
    ["skips", "failed", /Redis bull:mail:wait: none, expected/],
    ["deduplicates", "passed", /"Redis bull:orders:\*\.ats"/],
  ])(
    "checks that a retried BullMQ job still enqueues its follow-up job (the retry %s the enqueue)",
    async ([way, status, text], { expect }) => {
      const file = fixture("follow-up.mjs");
      const work = ["--workers", "1", "--only-faults", "worker-kill", "--start", `node ${file} {id}`];
      const { result, why } = await runApp([...atLeastOnce, ...work, "--env", `WAY=${way}`], ["node", file]);
      expect(result?.status, why).toBe(status);
      expect(JSON.stringify(result.crashSteps)).toMatch(text);
    },
  );

  test("prints the crash points tested so far after Ctrl-C", async ({ expect }) => {
    const file = fixture("crash-queue.mjs");
    const work = [
      "--listen",
      "0",
      "--only-faults",
      "worker-kill",
      "--env",
      "WAY=no sweeper",
      "--start",
      `node ${file} {id}`,
    ];
    const run = execa(process.execPath, [bin, "app", ...atLeastOnce, ...work, "--", "node", file], {
      cwd: home,
      reject: false,
    });
    run.stderr.on(
      "data",
      (text) => /crash [3-9] of|confirming/.test(text) && !run.nodeChildProcess.killed && run.kill("SIGINT"),
    );
    const { exitCode, stdout } = await run;
    expect([exitCode, stdout]).toEqual([130, expect.stringMatching(/EVAL.*lost\s+not.confirmed/)]);
  });

  test("shows the Redis commands of both workers that ran a duplicated job", async ({ expect }) => {
    const { result, why } = await killAtEachStep(sent, "WAY=two commands");
    const { timeline } = result.findings.find(({ check }) => check === "duplicates").story;
    const steps = timeline.map(({ process, text }) => `${process} ${text}`).join();
    expect(steps, why).toMatch(
      /worker-1 LPOP waiting,worker-1 HSET taken.*is killed.*worker-2 LPOP waiting.*worker-2 effect/,
    );
  });

  test.runIf(findGo()).for([
    ["", []],
    ["retries at start-up", ["slow recovery"]],
  ])(
    "requires redelivery by the real deadline if the program's clock cannot be advanced (variant %j)",
    async ([way, expected], { expect }) => {
      const [binary, file] = [join(home, `connection-${expected.length}`), fixture("crash-queue.mjs")];
      await execa(findGo(), ["build", "-o", binary, fixture("connection.go")]);
      const work = ["--workers", "1", "--only-faults", "worker-kill", "--start", `node ${file} {id}`];
      const options = [...work, ...within("20s"), "--env", "TIMEOUT_S=2", "--env", `WAY=${way}`];
      const { result, classes, why } = await runApp(options, ["sh", "-c", `${binary} & exec node ${file}`]);
      expect(result.crashSteps.fixedClockReason, why).toContain("Go program");
      expect(classes, why).toEqual(expected);
    },
  );

  const ledger = ["--effect-command", `node ${fixture("crash-queue.mjs")} list`];

  test.for([
    ["WAY=", "safe,safe,safe,safe"],
    ["WAY=two commands", "safe,lost,safe,safe,safe"],
  ])("counts job effects stored in Redis through --effect-command (%s)", async ([way, expected], { expect }) => {
    const { outcomes, why } = await killAtEachStep(ledger, "LEDGER=1", way);
    expect(outcomes, why).toBe(expected);
  });

  test("falls back to killing workers at set times if --effect-command reads job effects from a file", async ({
    expect,
  }) => {
    const { result, exitCode, why } = await killAtEachStep(ledger, `LEDGER_FILE=${join(home, "ledger.txt")}`);
    expect(exitCode, why).toBe(0);
    expect(result.leftOut.join()).toContain("effects are stored outside");
  });

  test("falls back to killing workers at set times if the program keeps state in a file", async ({ expect }) => {
    const { result, exitCode, why } = await killAtEachStep(atLeastOnce, "WAY=file");
    expect(exitCode, why).toBe(0);
    expect(result.leftOut.join()).toContain("state outside Redis and PostgreSQL");
  });
});

onLinux("the crash test of a worker that claims jobs in batches", { timeout: 1_800_000 }, () => {
  const file = fixture("crash-batch.mjs");
  const work = [...atLeastOnce, "--workers", "1", "--start", `node ${file} {id}`, "--only-faults", "worker-kill"];

  test("passes if each job is acknowledged after its work, even if unacknowledged jobs are requeued only once a minute", async ({
    expect,
  }) => {
    const { result, why } = await runApp([...work, "--env", "SWEEP_MS=60000"], ["node", file]);
    expect(result.crashSteps.otherCrashes, why).toMatchObject([{ kind: "several jobs", outcome: "safe" }]);
  });

  test("reports no lost job when concurrent jobs print to the same output line", async ({ expect }) => {
    const { result, why } = await runApp([...work, "--env", "MIXES=1"], ["node", file]);
    expect(result.status, why).toBe("passed");
    expect(result.leftOut.join()).toContain("concurrent jobs printed into the same line");
  });

  test("is UNKNOWN if a job remains in the queue and another process might still requeue it", async ({ expect }) => {
    const idler = `node -e "require('net').connect(new URL(process.env.REDIS_URL).port, '127.0.0.1')"`;
    const program = ["sh", "-c", `${idler} & exec node ${file}`];
    const { result, why } = await runApp([...work, "--env", "SWEEP_MS=86400000"], program);
    expect([result.status, why]).toEqual(["unknown", expect.stringContaining("fast clock was inconclusive")]);
  });
});

onLinux("a run in which a killed worker leaves its job claimed", { timeout: 1_800_000 }, () => {
  const file = fixture("crash-queue.mjs");
  const work = [...atLeastOnce, "--workers", "1", "--start", `node ${file} {id}`, "--only-faults", "worker-kill"];

  test.for([
    ["failed", ["--env", "WAY=no sweeper", "--assume", "no-restorable-state"], /still be in taken/],
    ["unknown", ["--topology", "sentinel"], /stored in taken.*--recover-within/],
  ])(
    "has the status '%s', and its message names the Redis key that still holds the job (options %j)",
    async ([status, options, message], { expect }) => {
      const { result, why } = await runApp([...work, ...options], ["node", file]);
      expect([result?.status, why]).toEqual([status, expect.stringMatching(message)]);
    },
  );
});

onLinux("an injected connection reset", { timeout: 1_800_000 }, () => {
  test("can hit an HTTP request between claiming its job and doing it, so that the job is lost", async ({ expect }) => {
    const [service, port] = [fixture("claims-request.mjs"), await freePort()];
    const options = ["--workers", "1", "--env", `PORT=${port}`, "--start", `API_PORT=${port} node ${service} {id}`];
    const { result, why } = await runApp(
      [...atMostOnce, ...options, "--jobs", "5", "--rate", "4/s", "--only-faults", "reset"],
      ["node", service],
    );
    expect(result?.status, why).toBe("passed");
    expect(result.trials.find(({ fault }) => fault === "reset").lost).toBeGreaterThan(0);
  });
});

onLinux("harness app without faults", { timeout: 1_800_000 }, () => {
  test("does not report a job as lost if it is retried after ten minutes", async ({ expect }) => {
    const file = fixture("crash-queue.mjs");
    const work = ["--workers", "1", "--jobs", "3", "--start", `node ${file} {id}`, "--env", "WAY=postpones"];
    const { result, why } = await runApp([...sent, ...work, "--faults", "none"], ["node", file]);
    expect(result, why).toMatchObject({ status: "passed", jobs: { done: 3 } });
  });
});
