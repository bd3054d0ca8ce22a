// @module-tag gate
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
// Walks the list of figures: each can be limited, compared and exported, or is refused before the start.
import { flagName } from "../../harness/core/config/option.ts";
import { listAggregates } from "../../harness/results/figures/figure.ts";
import { allLockFigures } from "../../harness/results/figures/lock.ts";
import { readResult } from "../../harness/results/store.ts";
import { compareResults } from "../../reports/compare/compare.ts";
import { THRESHOLD_GROUP } from "../../reports/compare/findings.ts";
import { thresholdNames } from "../../reports/compare/judge.ts";
import { compareMeta } from "../fixtures/results/compare-result.ts";
import { planLockRun } from "../support/lock-request.ts";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

const aggregates = allLockFigures.flatMap(listAggregates);
const EASY = { ms: "<1h", bytes: "<=1GB" };

/** A limit that any lock keeps, for each name. A latency is limited at its maximum. */
const limits = new Map(
  aggregates
    .filter(({ percentile = "max" }) => percentile === "max")
    .map(({ name, unit, better }) => {
      const isFraction = unit === "share" || unit === "index";
      const isRate = unit.includes("/");
      if (better === "higher") return [name, `${name}>=${isRate ? "1/min" : 0}`];
      return [name, name + (EASY[unit] ?? `<=${isFraction ? 1 : 100_000}${isRate ? "/s" : ""}`)];
    }),
);

async function findRefusal(limit, options) {
  const error = await planLockRun({ ...options, assert: limit }).then(
    () => undefined,
    (thrown) => thrown,
  );
  if (error)
    expect([error.exitCode, error.message]).toEqual([64, expect.stringMatching(/cannot be judged: .+\. .+\./)]);
  return error;
}

test("every figure can have a threshold, and a limit in some run", async () => {
  expect(aggregates.filter(({ name }) => !thresholdNames.includes(name))).toEqual([]);
  const ownLock = { lock: "test/fixtures/locks/limits/lock.mjs", call: "withLock(name, ttlMs, work)" };
  const runs = [
    {},
    { rate: "max", keys: "1" },
    { faults: "crashes" },
    { topology: "sentinel", faults: "failover" },
    { sweep: "rate" },
    { rate: "20/s for 5s, 100/s for 5s" },
    { ...ownLock, duration: "10min" },
  ];
  const open = new Set(limits.values());
  for (const options of runs) for (const limit of open) if (!(await findRefusal(limit, options))) open.delete(limit);
  expect([...open]).toEqual([]);
});

test.each([
  ["jobs", { rounds: "2", duration: "10s" }],
  ["hot keys", { rate: "max", keys: "1", duration: "1s" }],
])("with %s, each limit that is accepted is judged, and its figure is exported and compared", async (_, load) => {
  const options = { ...load, skipTests: "search,trials,plain-handler", seed: "1" };
  const accepted = [];
  for (const limit of limits.values())
    if (!(await findRefusal(limit, { ...options, virtual: "true" }))) accepted.push(limit);
  const flags = Object.entries(options).map(([key, value]) => `--${flagName(key)}=${value}`);
  const cwd = folderForTest();
  await startHarness(
    ["lock", "--virtual", ...flags, ...accepted.map((limit) => `--assert=${limit}`), "--reporter=benchmark"],
    cwd,
  );
  const result = readResult(latestRun(cwd));
  const judged = result.assertions.filter(({ state }) => state === "held").map(({ figure }) => figure);
  // `set-nx` does not wait for a busy key, which only its run can tell.
  const open = result.assertions.filter(({ state }) => state !== "held").map(({ figure }) => figure);
  expect(open.filter((name) => !/^(busyKeyWait|waiter)/.test(name))).toEqual([]);
  expect(judged.length).toBeGreaterThan(12);

  const exported = JSON.parse(readFileSync(join(latestRun(cwd), "benchmark.json"), "utf8")).map(({ name }) => name);
  expect(judged.filter((name) => !exported.includes(`set-nx: ${name}`))).toEqual([]);

  const thresholds = Object.fromEntries(judged.map((name) => [name, 0.1]));
  const { correctness } = compareResults(result, result, { paired: false, thresholds }, compareMeta);
  expect(correctness.filter(({ group }) => group === THRESHOLD_GROUP)).toEqual([]);
});
