// @module-tag long
// @module-tag build

// Checks that virtual-time runs follow the same rules as real runs.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { project } from "../support/virtual-project.ts";

const requests = ["--request", "POST /{id}"];
const queue = ["--start", "node enqueue.mjs job-{id}"];
const effect = ["--effect", "done (\\S+)"];
const calm = ["--faults", "none"];

function runProgram(code, ...options) {
  const { cwd, app } = project();
  const client = `import { createServer } from "node:http"; import { Redis } from "ioredis";
    const redis = new Redis(process.env.REDIS_URL).on("error", () => {});`;
  writeFileSync(join(cwd, "program.mjs"), `${client} ${code}`);
  return app(...options, "--cores", "1", "--", "node", "program.mjs");
}

const serve = (afterAnswer = "") => `createServer(async ({ url }, response) => {
  await redis.set("a", 1).catch(() => {}); response.end(); ${afterAnswer}
}).listen(process.env.PORT);`;

test.each([
  [70, 1],
  [250, 1],
  // 600 s is longer than the run waits for a job's first effect.
  [600, 64],
])(
  "harness app --virtual waits minutes, but not forever, for a job's first effect (after %d s: exit code %d)",
  async (seconds, exitCode) => {
    const late = `setTimeout(async () => {
    console.log((await redis.incr(url)) > 1 ? "BAD" : "", "done", url.slice(1)); }, ${seconds}e3);`;
    const run = await runProgram(
      serve(late),
      ...requests,
      ...effect,
      "--never",
      "BAD",
      "--only-faults",
      "reset,reset-after-apply",
    );
    expect([run.exitCode, run.violated]).toEqual([exitCode, exitCode === 1 ? ["never"] : undefined]);
  },
);

test("a worker that listens on the wrong queue is a usage error, even without --effect", async () => {
  const code = 'setInterval(() => redis.set("alive", 1), 5_000); await redis.duplicate().blpop("other", 0);';
  const { exitCode, stderr } = await runProgram(code, ...queue, ...calm, "--never", "BAD");
  expect([exitCode, stderr]).toEqual([64, expect.stringContaining("Jobs are waiting in jobs, but no worker")]);
});

test.each([
  ["keeps its results in a list", 'for (;;) await redis.blmove("jobs", "results", "LEFT", "RIGHT", 0);'],
  ["asks only every two minutes", 'setInterval(() => redis.lpop("jobs", 100), 120_000);'],
])("harness app --virtual passes a queue worker that %s, even without --effect", async (_, code) => {
  const { exitCode, stdout, stderr } = await runProgram(code, ...queue, ...calm, "--never", "BAD");
  expect(exitCode, stdout + stderr).toBe(0);
});

test("a simulated worker that exits after each job is restarted, with a warning", async () => {
  const code = 'console.log("done", (await redis.blpop("jobs", 0))[1]); process.exit(0);';
  const { exitCode, result } = await runProgram(code, ...queue, ...effect, ...calm);
  expect([exitCode, result.warnings]).toEqual([0, [expect.stringContaining("exited with code 0")]]);
});

test("a simulated worker that exits with 0 before any job is not restarted, and the other worker does the jobs", async () => {
  const code = `const starts = await redis.incr("starts");
    if (starts === 1) process.exit(0);
    if (starts > 2) console.log("BAD");
    for (;;) console.log("done", (await redis.blpop("jobs", 0))[1]);`;
  const { exitCode, stdout, stderr } = await runProgram(
    code,
    ...queue,
    ...effect,
    ...calm,
    "--workers",
    "2",
    "--never",
    "BAD",
  );
  expect(exitCode, stdout + stderr).toBe(0);
});

test("an exception in a worker's SIGTERM handler does not fail the run if Holdfast sent the signal", async () => {
  const code = `process.on("SIGTERM", () => { throw new Error("in shutdown"); }); ${serve()}`;
  const run = await runProgram(code, ...requests, "--assume", "no-effects", "--only-faults", "worker-terminate");
  expect(run).toMatchObject({ exitCode: 0, violated: [] });
});

test("--never treats a carriage return in the program's output as a line break", async () => {
  const run = await runProgram(serve('console.log("50 %\\rBAD");'), ...requests, ...calm, "--never", "^BAD");
  expect(run.violated).toEqual(["never"]);
});

test("a virtual-time result lists what it did not test", async () => {
  const { result } = await runProgram(
    serve(),
    ...requests,
    "--only-faults",
    "reset,reset-after-apply",
    "--never",
    "BAD",
  );
  expect(result.leftOut.join("; ")).toMatch(/Node's own warnings/);
});
