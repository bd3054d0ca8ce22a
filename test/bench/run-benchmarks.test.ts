import { expect, test } from "vitest";
import { chooseBenchmarks } from "../../harness/commands/bench/benchmarks.ts";
import {
  type MicroBenchmark,
  runMicroBenchmarks,
  timeBenchmarkBatch,
} from "../../harness/commands/bench/run-benchmarks.ts";

const named = (name: string, more: Partial<MicroBenchmark> = {}): MicroBenchmark => ({
  name,
  group: "clock",
  unit: "ns",
  summary: name,
  prepare: () => ({ run: () => timeBenchmarkBatch(10, () => Math.sqrt(2)) }),
  ...more,
});

test("harness bench interleaves its benchmarks, reports the time per operation, and cleans up each benchmark at the end", async () => {
  const seen: string[] = [];
  const closed: string[] = [];
  const fixed = (name: string, tookMs: number, ratioTo?: string) =>
    named(name, {
      ...(ratioTo === undefined ? {} : { ratioTo }),
      prepare: () => ({
        run: () => ({ tookMs, operations: 1_000 }),
        warning: () => (name === "b" ? "b was slow" : undefined),
        close: async () => void closed.push(name),
      }),
    });
  const { benchmarks, warnings } = await runMicroBenchmarks([fixed("a", 1), fixed("b", 2, "a")], {
    rounds: 2,
    timeMs: 5,
    signal: new AbortController().signal,
    onProgress: ({ name, round }) => seen.push(`${name}${round}`),
  });
  expect(seen).toEqual(["b0", "a0", "a1", "b1", "b2", "a2"]);
  expect(closed).toEqual(["b", "a"]);
  // A batch of 1,000 operations takes 1 ms, which is 1,000 ns per operation.
  expect(benchmarks[0]).toMatchObject({ name: "a", unit: "ns", p50: 1_000, ratioTo: null, goal: null });
  // Two rounds are too few for a confidence interval. A batch yields only a mean, so there is no p99 of single
  // operations.
  expect(benchmarks[1]?.ratioTo).toEqual({ name: "a", ratio: 2, range: null });
  expect(benchmarks[1]?.p99).toBe(null);
  expect(benchmarks[1]?.rounds).toHaveLength(2);
  expect(warnings).toEqual(["b was slow"]);
});

test("benchmark ratios are paired by round, so changes in machine speed cancel out", async () => {
  const minutes = [1, 1, 9, 2, 30, 4, 1, 12];
  const drifting = (name: string, factor: number, ratioTo?: string) =>
    named(name, {
      ...(ratioTo === undefined ? {} : { ratioTo }),
      prepare: () => ({ run: () => ({ tookMs: factor * (minutes[round] ?? 1), operations: 1_000 }) }),
    });
  let round = 0;
  const { benchmarks } = await runMicroBenchmarks([drifting("a", 1), drifting("b", 1.5, "a")], {
    rounds: 7,
    timeMs: 1,
    signal: new AbortController().signal,
    onProgress: (progress) => {
      round = progress.round;
    },
  });
  const { ratio, range } = benchmarks[1]?.ratioTo ?? {};
  expect([ratio, ...(range ?? [])]).toEqual([1.5, 1.5, 1.5].map((value) => expect.closeTo(value, 6)));
});

test("aborting harness bench keeps the completed measurements, and a failing benchmark yields no result", async () => {
  const controller = new AbortController();
  const options = { rounds: 3, timeMs: 5, signal: controller.signal };
  const { benchmarks } = await runMicroBenchmarks([named("a"), named("b")], {
    ...options,
    onProgress: ({ name, round }) => (name === "a" && round === 2 ? controller.abort() : undefined),
  });
  expect(benchmarks.map(({ rounds }) => rounds.length)).toEqual([1, 2]);
  const broken = named("broken", {
    prepare: () => ({
      run() {
        throw new Error("no lock");
      },
    }),
  });
  const fresh = { ...options, signal: new AbortController().signal, onProgress: () => {} };
  await expect(runMicroBenchmarks([broken], fresh)).rejects.toThrow("no lock");
});

test("a name prefix selects benchmarks together with their baselines", () => {
  const all = [
    named("lock/bare"),
    named("lock/set-nx", { ratioTo: "lock/bare" }),
    named("lock/of-npm", { ratioTo: "lock/bare", onlyByName: true }),
    named("crdt/document/apply"),
    named("crdt/document/receive"),
    named("crdt/yjs/apply", { onlyByName: true }),
  ];
  const names = (...wanted: string[]) => chooseBenchmarks(all, wanted).map(({ name }) => name);
  expect(names()).toEqual(["lock/bare", "lock/set-nx", "crdt/document/apply", "crdt/document/receive"]);
  expect(names("lock/of-npm")).toEqual(["lock/bare", "lock/of-npm"]);
  expect(names("crdt/document")).toEqual(["crdt/document/apply", "crdt/document/receive"]);
  expect(names("crdt/yjs")).toEqual(["crdt/yjs/apply"]);
  expect(names("crdt")).toEqual(["crdt/document/apply", "crdt/document/receive"]);
  expect(() => names("lock/setnx")).toThrow('There is no benchmark "lock/setnx". Did you mean "lock/set-nx"?');
});
