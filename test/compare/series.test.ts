import { expect, test } from "vitest";
import { extractMetricSeries } from "../../reports/compare/series.ts";
import { appResult } from "../fixtures/results/app-result.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

/** Formats each metric series of a result as one line. */
const lines = (result) =>
  extractMetricSeries(result).map(
    ({ group, metric, name, unit, better, gated, floor, rounds }) =>
      `${group}|${metric}|${name}|${unit}|${better}|${gated}|${floor}|${[...rounds].join(" ")}`,
  );

const template = lockResult({ rounds: 1 }).arms.at(-1)!.rounds[0]!;
const none = { count: 0, p50Ms: null, p90Ms: null, p99Ms: null, p999Ms: null, maxMs: null };
const round = (number, more = {}) => ({
  round: number,
  acquire: none,
  response: none,
  acquireOutsideFaults: none,
  cyclesPerSecond: null,
  jobs: { ...template.jobs, offered: 0, executed: 0 },
  ...more,
});
const lock = (rounds, role = "lock") => ({
  kind: "lock",
  config: {},
  plan: {},
  arms: [{ name: "a", role, jobs: rounds[0].jobs, cyclesPerSecond: rounds[0].cyclesPerSecond, rounds }],
});

test("a percentile can fail a comparison only if rounds have enough requests for it, and rounds without a value are skipped", () => {
  const acquire = { count: 50, p50Ms: 1, p90Ms: 2, p99Ms: 3, p999Ms: 4, maxMs: 5 };
  const median = { ...none, count: 50, p50Ms: 6 };
  const result = lock([
    round(1, { acquireOutsideFaults: acquire, release: median, response: median }),
    round(2, { acquireOutsideFaults: { ...none, count: 50, p50Ms: 0 } }),
  ]);
  expect(lines(result)).toEqual([
    "a|acquire.p50|acquire p50|ms|lower|true|0.05|1,1",
    "a|acquire.p90|acquire p90|ms|lower|true|0.05|1,2",
    "a|acquire.p99|acquire p99|ms|lower|false|0.05|1,3",
    "a|acquire.p99.9|acquire p99.9|ms|lower|false|0.05|1,4",
    "a|acquire.max|acquire max|ms|lower|false|0.05|1,5",
    "a|release.p50|release p50|ms|lower|true|0.05|1,6",
    "a|response.p50|response p50|ms|lower|true|0.05|1,6",
  ]);
  const needed = extractMetricSeries(result as never).map(({ requests }) => requests?.needed);
  expect(needed).toEqual([10, 50, 500, undefined, undefined, 10, 10]);
});

test("a comparison measures throughput as the share of completed jobs or as lock cycles per second, and uses the no-lock baseline if a run has no lock", () => {
  const jobs = { ...template.jobs, offered: 4, executed: 3 };
  expect(lines(lock([round(1, { jobs })], "control"))).toEqual(["a|achieved|share of jobs done||higher|true|0|1,0.75"]);
  expect(lines(lock([round(1, { cyclesPerSecond: 9 }), round(2)]))).toEqual(["a|cycles|cycles/s||higher|true|0|1,9"]);
});

test("a CRDT's search speed is compared, unless it is deliberately broken or was not timed", () => {
  const crdts = [
    { name: "a", schedulesPerSecond: 5, speeds: [4, 0, 6] },
    { name: "b", schedulesPerSecond: 5, speeds: [] },
    { name: "c", schedulesPerSecond: 5 },
    { name: "d", schedulesPerSecond: 0 },
    { name: "e", schedulesPerSecond: 5, mutant: {} },
  ];
  const rest = "schedules|schedules|schedules/s|higher|true|0";
  expect(lines({ kind: "converge", crdts })).toEqual([`a|${rest}|1,4 3,6`, `b|${rest}|1,5`, `c|${rest}|1,5`]);
});

test("a comparison uses a benchmark's per-round values, or its median if it has no rounds", () => {
  const benchmark = { group: "g", name: "n", unit: "ms", better: "lower", p50: 3 };
  const benchmarks = [[1, 2], []].map((rounds) => ({ ...benchmark, rounds }));
  expect(lines({ kind: "bench", benchmarks })).toEqual([
    "g|benchmark|n|ms|lower|true|0|1,1 2,2",
    "g|benchmark|n|ms|lower|true|0|1,3",
  ]);
});

test("a result of harness app has no performance metrics to compare", () => {
  expect(extractMetricSeries(appResult())).toEqual([]);
});

const median = { ...none, count: 50, p50Ms: 6 };
const redisUsage = { commands: 8 };

test("under lock contention, Redis commands are not compared as an exact count, and starvation is not tested statistically", () => {
  const hotKeys = { fairness: 0.5, longestStarvationMs: 9 };
  const figures = { cyclesPerSecond: 7, hotKeys, redisUsage, grant: { ...none, count: 2 } };
  const result = lock([round(1, figures), round(2)]);
  Object.assign(result, { plan: { hotKeys: {} }, arms: [{ ...round(0, figures), ...result.arms[0] }] });
  const shown = extractMetricSeries(result as never).map(({ metric, unit, gated, isCount, floor, rounds }) =>
    [metric, unit, gated, isCount, floor, ...rounds].join(" "),
  );
  expect(shown).toEqual(
    expect.arrayContaining([
      "cycles  true false 0 1,7",
      "fairness  true false 0 1,0.5",
      "starvation ms false false 0.05 1,9",
      "commands  true false 0 1,4",
    ]),
  );
});

test("a rate sweep is compared by each round's highest sustained rate, and by each lock's metrics at sustained rates", () => {
  const jobs = { ...template.jobs, offered: 2, executed: 2 };
  const figures = (grewBy) => ({ jobs, response: median, redisUsage, backlog: { grewBy, arrived: 100 } });
  const point = (name, role, value, ...growths) => ({
    ...round(0, figures(growths[0])),
    name,
    role,
    value,
    rounds: growths.map((grewBy, index) => round(index + 1, figures(grewBy))),
  });
  const points = [
    point("a", "lock", 10, 0, 0, 50),
    point("a", "lock", 20, 50, 0, 50),
    point("b", "lock", 5, 50),
    point("none", "control", 10, 0),
  ];
  const knees = [10, null, 10].map((heldPerSecond, index) => ({ arm: ["a", "b", "none"][index], heldPerSecond }));
  const result = { kind: "lock", sweep: { of: "rate", points, knees } };
  expect(lines(result).slice(0, 2)).toEqual([
    "a|knee|highest sustained rate|jobs/s|higher|true|0|1,10 2,20 3,0",
    "b|knee|highest sustained rate|jobs/s|higher|true|0|1,0",
  ]);
  const [first, second, ...rest] = extractMetricSeries(result as never);
  // These series have no whole-run value. Next to the change between rounds, it could make a row read "1,830 → 1,830,
  // +9.1 %".
  expect([first.overall, second.overall]).toEqual([undefined, undefined]);
  expect(new Set(rest.map(({ group, name }) => group + name.replace(/.* at/, "")))).toEqual(new Set(["a 10/s"]));
  // The backlog is not compared: it did not grow in two of the rounds, and a ratio to zero would read as "21,000,000
  // times".
  expect(rest.map(({ metric }) => metric)).not.toContain("backlog");
  expect(rest.filter(({ gated }) => gated).map(({ metric, isCount }) => [metric, isCount])).toEqual([
    ["response.p50", false],
    ["commands", true],
  ]);
});
