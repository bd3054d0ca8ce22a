// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";
import { project } from "../support/virtual-project.ts";

function searchQueue({ harness }, variables, ...options) {
  const env = `${variables} WORKER={worker}`.split(" ").flatMap((variable) => ["--env", variable]);
  const queue = ["--start", "node racing-queue.mjs {id}", "--effect", "sent (\\S+)"];
  const search = ["--only-faults", "delay-request", "--schedules", "90", "--cores", "1"];
  return harness([
    "app",
    "--virtual",
    "--json",
    "--seed",
    "1",
    "--bail",
    ...env,
    ...queue,
    ...search,
    ...options,
    "--",
    "node",
    "racing-queue.mjs",
  ]);
}

test.each([
  ["RACE=cleanup EVERY_MS=50000", "add-job", /had no effect/, /DEL jobs.*a job was added before the command/],
  ["RACE=wakeUp", "add-job", /ran only when the next job arrived/, /LPOP jobs.*a job was added before the reply/],
  ["RACE=requeue", "start-worker", /twice/, /LREM running.*another worker started before the command/],
  ["RACE=lateData", "start-worker", /had no effect/, /SET data.*another worker started before the command/],
])(
  "the search finds the queue race %s without a fault, by timing the ordinary event %s, and passes the fixed worker",
  async (race, event, harm, step) => {
    const folder = project();
    const { result, stderr } = await searchQueue(folder, race);
    expect(result?.counterexample, stderr).toMatchObject({
      schedule: { faults: [{ meanwhile: event }] },
      message: expect.stringMatching(harm),
      steps: [expect.stringMatching(step)],
    });
    const replay = await folder.harness(["replay"]);
    expect(replay).toMatchObject({ exitCode: 1, stdout: expect.not.stringContaining("FAULT") });
    const fixed = await searchQueue(folder, `${race} FIXED=1`);
    expect(fixed.result).toMatchObject({ status: "passed", struck: expect.arrayContaining([[event]]) });
    expect(fixed.result.leftOut.join()).not.toContain("added job");
  },
);

test("a job that is repeated because a worker started during a sweep fails even at-least-once", async () => {
  const run = (variables) => searchQueue(project(), variables, "--guarantee", "at-least-once");
  const { result, stderr } = await run("RACE=sweep");
  expect(result?.counterexample, stderr).toMatchObject({
    schedule: { faults: [{ meanwhile: "start-busy-worker" }] },
    message: expect.stringMatching(/twice/),
  });
  expect((await run("RACE=sweep FIXED=1")).result.status).toBe("passed");
});

test("a sharded queue that needs all its workers passes, and the single-worker test is listed as skipped", async () => {
  const { result } = await searchQueue(project(), "RACE=sharded");
  expect(result.status).toBe("passed");
  expect(result.leftOut).toContainEqual(expect.stringContaining("a single worker did not do each job once"));
});

async function searchLock(file, options) {
  const lock = ["--lock", resolve("test/fixtures/locks", file)];
  const call = ["--call", `withLock(name, ttlMs, work, ${options})`];
  const { stdout } = await startHarness(["explore", ...lock, ...call, "--time", "1ms", "--json"], folderForTest());
  return JSON.parse(stdout);
}

test("a lock that keeps its token in a shared field fails without any fault, and passes once it keeps the token in a local variable, as advised", async () => {
  const { defects, properties, findings } = await searchLock("shares-its-token.mjs", "{}");
  expect(defects[0].steps.at(-1)).toContain("another of its jobs ran before the reply came");
  expect(properties.find(({ name }) => name === "release").incidents[0].faults).toEqual([]);
  expect(findings[0].diagnosis.fix).toContain("in a local variable");
  expect((await searchLock("shares-its-token.mjs", "{ hasLocalToken: true }")).status).toBe("passed");
});

test.each([
  ["takeOver", "mutual exclusion", [/SET, and the holder released/, /PTTL after .*, and another worker asked/], /NX/],
  ["wakeUp", "progress", [/SET, and the holder released/], /even if no release notification arrives/],
])(
  "the race %s between one worker's release and another's acquire violates %s without a fault, and the advised fix passes",
  async (race, property, steps, advice) => {
    const { defects, properties, findings } = await searchLock("races-at-hand-over.mjs", `{ race: "${race}" }`);
    expect(defects[0].steps).toEqual(steps.map((step) => expect.stringMatching(step)));
    expect(properties.find(({ name }) => name === property).incidents[0].faults).toEqual([]);
    expect(findings[0].diagnosis.fix).toMatch(advice);
    expect((await searchLock("races-at-hand-over.mjs", `{ race: "${race}", isFixed: true }`)).status).toBe("passed");
  },
);
