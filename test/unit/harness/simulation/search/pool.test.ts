import { expect, test } from "vitest";
import { runInOrder } from "../../../../../harness/simulation/search/pool.ts";
import { shrink, smallerFaults } from "../../../../../harness/simulation/search/shrink.ts";

const after = async (turns) => {
  for (let turn = 0; turn < turns; turn++) await null;
};

/** Each schedule depends on all outcomes that were consumed before it was drawn. */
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
  await runInOrder(runners, {
    next: () => sum + ++drawn,
    consume(schedule, outcome) {
      sum += outcome;
      return consumed.push(schedule) === 300;
    },
  });
  return { consumed, used: used.size };
}

test("a campaign that learns gets the same schedules on one runner and on three of different speeds", async () => {
  const [one, three] = [await campaignOn([1]), await campaignOn([40, 1, 7])];
  expect(three).toEqual({ consumed: one.consumed, used: 3 });
});

test("two long tasks go to two runners", async () => {
  const [tasks, used] = [[1, 2], []];
  const runners = ["a", "b"].map((name) => async () => used.push(name));
  await runInOrder(runners, { next: () => tasks.pop(), consume: () => false }, 1);
  expect(used).toEqual(["a", "b"]);
});

test("a runner that does not start ends the campaign with its error", async () => {
  const campaign = { next: () => 1, consume: () => false };
  await expect(runInOrder([Promise.reject(new Error("no start"))], campaign)).rejects.toThrow("no start");
});

test("shrinking drops the faults that are not needed, and shortens the others to a round length", async () => {
  const schedule = [{ id: "a" }, { id: "b", ms: 90_000 }, { id: "c", ms: 5 }];
  const fails = (faults) => faults.some(({ id, ms }) => id === "b" && ms > 1_300);
  const small = await shrink({ schedule }, smallerFaults, async (one) => (fails(one) ? { schedule: one } : undefined));
  expect(small.schedule).toEqual([{ id: "b", ms: 2_000 }]);
});
