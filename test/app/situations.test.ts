// @module-tag gate

// A check or an effect option adds to the test of jobs. It never removes a row or the stubs without saying so.
import { resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { prepareAppRun } from "../../harness/commands/app/prepare.ts";
import { appOptionTable } from "../../harness/commands/config/option-tables.ts";
import { optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { REAL_RUN_FAULTS } from "../../harness/jobs/situations.ts";
import { WORKER_FAULTS } from "../../harness/service/plan.ts";

const CHECKS = [
  { never: "FATAL" },
  { check: "node check.mjs" },
  { recoverWithin: "5m" },
  { guarantee: "at-least-once" },
];
const EFFECTS = [
  { effect: "sent (.+)" },
  { effectFile: "sent.log" },
  { effectCommand: "cat sent.log" },
  { effectSql: "SELECT 1", postgres: "empty" },
  { effectHttp: "path" },
];
const PAIRS = CHECKS.flatMap((check, at) =>
  [{}, ...CHECKS.slice(at + 1), ...EFFECTS].map((other) => ({ ...check, ...other })),
).concat(EFFECTS);

async function plan(options) {
  const texts = Object.fromEntries(Object.entries(options).map(([key, text]) => [key, [text]]));
  const resolved = resolveOptions(appOptionTable, [optionSourceFromFlags(texts)]);
  const context = { cwd: resolve("test/fixtures/app/virtual"), argv: [], file: undefined };
  const planned = JSON.parse((await prepareAppRun(resolved, ["node", "worker.mjs"], context)).planText());
  const listRows = (way) => planned.situations.flatMap(({ fault, runs }) => (runs.includes(way) ? fault : []));
  return { ...planned, stepped: listRows("stepped"), timed: listRows("timed") };
}

/** Only a job that `--start` may store in PostgreSQL has a row to claim. */
const listRowsOf = ({ start, postgres }) =>
  WORKER_FAULTS.filter((fault) => fault !== "claim-race" || (start && postgres));

describe.each([{ bullmq: "q" }, { start: "node enqueue.mjs {id}" }, { start: "node enqueue.mjs" }])("%j", (source) => {
  test.each(PAIRS)("keeps every row and the stubs with %j", async (pair) => {
    const { stepped, hasStubs } = await plan({ ...source, ...pair });
    expect([stepped.toSorted(), hasStubs]).toEqual([listRowsOf({ ...source, ...pair }).toSorted(), true]);
  });

  test.each(EFFECTS)("names each row that --network host rules out with %j", async (pair) => {
    const { stepped, skippedTests } = await plan({ ...source, ...pair, network: "host" });
    const named = skippedTests.map((line) => line.split(" ", 1)[0]);
    expect(
      listRowsOf({ ...source, ...pair }).filter((fault) => !stepped.includes(fault) && !named.includes(fault)),
    ).toEqual([]);
    expect(skippedTests.join()).toContain("it needs stubs, so leave out --network host");
  });
});

test.each([{}, ...CHECKS, ...EFFECTS])("naming another fault keeps each row's runners, with %j", async (check) => {
  const source = { start: "node enqueue.mjs {id}", ...check };
  for (const fault of WORKER_FAULTS) {
    const [alone] = (await plan({ ...source, onlyFaults: fault })).situations;
    for (const other of REAL_RUN_FAULTS)
      expect((await plan({ ...source, onlyFaults: `${fault},${other}` })).situations).toContainEqual(alone);
  }
});

test("a named outage needs no effect option, and gets stubs", async () => {
  expect(await plan({ bullmq: "q", onlyFaults: "redis-restart" })).toMatchObject({
    network: "private",
    hasStubs: true,
    stepped: [],
    timed: ["redis-restart"],
  });
});

test("a check keeps the private network, and adds the outages", async () => {
  const { network, stepped, timed } = await plan({ bullmq: "q", never: "FATAL" });
  expect([network, stepped]).toEqual(["private", expect.arrayContaining(["redeliver", "worker-kill"])]);
  expect(timed).toEqual(expect.arrayContaining(["redis-restart", "worker-stop"]));
});

test("jobs on the user's Redis need an effect option", async () => {
  await expect(plan({ bullmq: "q", redis: "redis://127.0.0.1:1" })).rejects.toThrow("--effect");
});
