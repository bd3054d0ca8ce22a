import { expect, onTestFinished, test, vi } from "vitest";
import { runParallelWithOrderedResults, SCHEDULE_LOOKAHEAD, withCpuMs } from "../../harness/search/pool.ts";
import { listFaultShrinkCandidates, memoizeBySchedule, shrinkCounterexample } from "../../harness/search/shrink.ts";

const after = async (turns) => {
  for (let turn = 0; turn < turns; turn++) await null;
};

/** Runs a search in which each schedule depends on all the outcomes that were consumed before it was generated. */
async function campaignOn(turnsOfRunners) {
  const used = new Set();
  const consumed = [];
  let sum = 1;
  let drawn = 0;
  const runners = turnsOfRunners.map((turns) => async (schedule) => {
    used.add(turns);
    await after(turns);
    return schedule % 97;
  });
  await runParallelWithOrderedResults(runners, {
    next: () => sum + ++drawn,
    consume(schedule, outcome) {
      sum += outcome;
      return consumed.push(schedule) === 300;
    },
  });
  return { consumed, used: used.size };
}

test("a search that adapts to its results runs the same schedules on one runner process as on three of different speeds", async () => {
  const [one, three] = [await campaignOn([1]), await campaignOn([40, 1, 7])];
  expect(three).toEqual({ consumed: one.consumed, used: 3 });
});

test("the search's process pool gives two long tasks to two different runner processes", async () => {
  const [tasks, used] = [[1, 2], []];
  const runners = ["a", "b"].map((name) => async () => used.push(name));
  await runParallelWithOrderedResults(runners, { next: () => tasks.pop(), consume: () => false }, 1);
  expect(used).toEqual(["a", "b"]);
});

test("a search ends with the error of a runner process that fails to start", async () => {
  const campaign = { next: () => 1, consume: () => false };
  await expect(runParallelWithOrderedResults([Promise.reject(new Error("no start"))], campaign)).rejects.toThrow(
    "no start",
  );
});

test("shrinking drops unnecessary faults, and shortens the others to a round number of milliseconds", async () => {
  const schedule = [{ id: "a" }, { id: "b", ms: 90_000 }, { id: "c", ms: 5 }];
  const fails = (faults) => faults.some(({ id, ms }) => id === "b" && ms > 1_300);
  const small = await shrinkCounterexample({ schedule }, listFaultShrinkCandidates, async (one) =>
    fails(one) ? { schedule: one } : undefined,
  );
  expect(small.schedule).toEqual([{ id: "b", ms: 2_000 }]);
});

test("a schedule that throws ends the search with its error, unless the search ended before that schedule", async () => {
  const runUntil = (last) => {
    let drawn = 0;
    const runner = async (schedule) => (schedule === 3 ? Promise.reject(new Error("third")) : schedule);
    return runParallelWithOrderedResults([runner], { next: () => ++drawn, consume: (schedule) => schedule === last });
  };
  await expect(runUntil(2)).resolves.toBeUndefined();
  await expect(runUntil(3)).rejects.toThrow("third");
});

test("a search ends with an error if its second runner process fails to start, even though the first could run all schedules", async () => {
  let consumed = 0;
  const campaign = { next: () => 1, consume: () => ++consumed === 200 };
  const failing = after(20).then(() => Promise.reject(new Error("no start")));
  await expect(runParallelWithOrderedResults([async () => 1, failing], campaign)).rejects.toThrow("no start");
});

test("queued schedules do not run after the search ends", async () => {
  let [drawn, ran] = [0, 0];
  await runParallelWithOrderedResults([() => after(10).then(() => ++ran)], {
    next: () => ++drawn,
    consume: () => true,
  });
  await after(1_000);
  expect(drawn).toBe(SCHEDULE_LOOKAHEAD);
  expect(ran).toBeLessThan(6);
});

test("withCpuMs adds the CPU time that a schedule used to its outcome", async () => {
  const usage = vi.spyOn(process, "cpuUsage").mockReturnValue({ user: 3_000, system: 1_000 });
  onTestFinished(() => usage.mockRestore());
  expect(await withCpuMs(async () => ({ shape: 1 }))).toEqual({ shape: 1, cpuMs: 4 });
});

test("shrinking makes another pass, because one simplification can enable another", async () => {
  const fails = (faults) => ["abc", "ac", "c"].includes(faults.join(""));
  const small = await shrinkCounterexample(
    { schedule: [..."abc"] },
    listFaultShrinkCandidates,
    async (one) => fails(one) && { schedule: one },
  );
  expect(small.schedule).toEqual(["c"]);
});

test("shrinking a clock jump keeps its direction", () => {
  expect([...listFaultShrinkCandidates([{ ms: -1_000 }])]).toEqual([[], [{ ms: -100 }], [{ ms: -500 }]]);
  expect([...listFaultShrinkCandidates([{ ms: 10 }])]).toEqual([[]]);
});

test("memoizeBySchedule runs equal schedules only once", async () => {
  let runs = 0;
  const run = memoizeBySchedule(async () => ++runs);
  expect([await run({ seed: 1 }), await run({ seed: 2 }), await run({ seed: 1 })]).toEqual([1, 2, 1]);
});
