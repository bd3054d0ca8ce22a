import { expect, test } from "vitest";
import { randomStream } from "../../harness/core/random-stream.ts";
import { GrowthWatch } from "../../harness/lock/long-run/growth.ts";

const plan = {
  workers: 2,
  topology: "single",
  load: { kind: "open", perMinute: 600, keys: "per-job" },
  arms: [
    { name: "none", role: "control", lock: { path: "none.js" } },
    { name: "mine", role: "lock", lock: { path: "mine.js" } },
  ],
};
const CALLS_A_ROUND = 150;

/**
 * Judges a long run whose levels are functions of the calls of one worker.
 * @param virtual what the leak test in virtual time has found
 */
function judge({ worker = () => ({}), server, baselineHeap = () => 0, pid = () => 0, rounds = 19, virtual = {} }) {
  const watch = new GrowthWatch(plan);
  const result = {
    status: "passed",
    findings: [],
    properties: [],
    plan: { roundMs: 30_000 },
    arms: plan.arms.map((arm) => ({ ...arm, jobs: { executed: plan.workers * CALLS_A_ROUND } })),
    leaks: [{ arm: "mine", calls: 2_000, callsPerMinute: 600, found: [], kept: [], gaps: [], ...virtual }],
  };
  const random = randomStream(1, "noise");
  const workersWith = (levels, calls) =>
    new Map(
      [1, 2].map((number) => {
        const noise = 11e6 + 6e5 * (1 - Math.exp(-calls / 800)) + 1e5 * random.float();
        return [number + pid(calls), { ...levels, heap: noise + baselineHeap(calls) + (levels.heap ?? 0) }];
      }),
    );
  for (let calls = CALLS_A_ROUND; calls <= rounds * CALLS_A_ROUND; calls += CALLS_A_ROUND) {
    const ofServer = server && { levels: server(calls), origins: { members: { command: "log", bytes: 40 } } };
    const inUse = [
      ["none", { workers: workersWith({}, calls) }],
      ["mine", { workers: workersWith(worker(calls), calls), server: ofServer }],
    ];
    watch.add(result, new Map(inUse));
  }
  return watch.judge(result);
}

test.each([
  ["1 kB of heap per call", { worker: (calls) => ({ heap: 1_000 * calls }) }, "heap", 1_000],
  ["a connection in 40 calls", { worker: (calls) => ({ connections: Math.floor(calls / 40) }) }, "connections", 0.025],
  ["a key per call", { server: (calls) => ({ keys: 2 * calls }) }, "keys", 1],
  ["timers, and not also their heap", { worker: (calls) => ({ timers: calls, heap: 1_000 * calls }) }, "timers", 1],
  [
    "a leak that begins after two days",
    { rounds: 8_640, worker: (calls) => ({ heap: 100 * Math.max(0, calls - 1e6) }) },
    "heap",
    100,
  ],
])("a long run fails on %s", (_, run, resource, perCall) => {
  const { status, leaks, properties } = judge(run);
  expect({ status, properties, found: leaks[0].found }).toMatchObject({
    status: "failed",
    properties: [{ name: "no leak", state: "violated" }],
    found: [{ resource, perCall: expect.toSatisfy((rate) => Math.abs(rate / perCall - 1) < 0.25) }],
  });
});

test.each([
  ["noise over 72 hours", { rounds: 8_640 }],
  ["a cache of 1,000 large entries", { worker: (calls) => ({ heap: 50_000 * Math.min(calls, 1_000) }) }],
  ["a larger cache that is full", { worker: (calls) => ({ heap: 5_000 * Math.min(calls, 2_000) }) }],
  ["a pool that slowly grows to 50", { worker: (calls) => ({ connections: 2 + Math.floor(calls / 60) }) }],
  ["one step", { worker: (calls) => ({ heap: calls > 2_000 ? 5e6 : 0 }) }],
  ["growth that the job causes without a lock too", { baselineHeap: (calls) => 5_000 * calls }],
  ["timeouts of an hour", { worker: (calls) => ({ timers: calls }), virtual: { longestTimerMs: 3_600_000 } }],
  ["a log that is trimmed by age", { server: (calls) => ({ members: calls }), virtual: { trimmed: ["log"] } }],
])("a long run passes with %s", (_, run) => {
  expect(judge(run)).toMatchObject({ status: "passed", properties: [{ name: "no leak", state: "held" }] });
});

test("a long run whose workers are replaced in every round says that it did not test their memory", () => {
  expect(judge({ pid: (calls) => calls, server: () => ({ keys: 0 }) }).leftOut).toEqual([
    expect.stringContaining("leaks of memory, which needs 5 rounds"),
  ]);
});
