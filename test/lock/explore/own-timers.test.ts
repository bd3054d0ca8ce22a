import { expect, test } from "vitest";
import { LongTimerTestPlanner } from "../../../harness/lock/explore/own-timers.ts";
import { describeScheduleSteps } from "../../../harness/lock/explore/schedule.ts";

const jobs = [0, 100, 700].map((atMs) => ({ key: "k1", atMs, forMs: 300 }));
const calm = { workers: 2, jobs, faults: [], seed: 0 };
const timer = (forMs, place = "lock.js:1") => ({ place, worker: 2, atMs: 300, forMs });

test.each([3_000, 30_000, 600_000])(
  "the lock search adds schedules in which other workers hold the key when the lock's %i ms timer fires, with Redis reachable and unreachable",
  (ms) => {
    const [answered, cutOff] = new LongTimerTestPlanner(1).follow(calm, [timer(ms)]);
    expect(answered).toMatchObject({ faults: [], ownTimerMs: ms, roundMs: ms + 3_700 });
    expect(answered.jobs.map(({ atMs }) => atMs)).toEqual([0, 100, ms + 200, ms + 220, ms + 700]);
    expect(describeScheduleSteps(cutOff).at(-1)).toBe(
      `After 0.28 s, worker 2 could not reach server 1 for ${(ms + 320) / 1_000} s.`,
    );
  },
);

test("the search adds schedules for a lock's long timer only once per source line and approximate length", () => {
  const follower = new LongTimerTestPlanner(1);
  const timers = [timer(30_000), timer(31_000), timer(30_000, "lock.js:2"), timer(5_000)];
  expect(timers.map((one) => follower.follow(calm, [one]).length)).toEqual([2, 0, 2, 2]);
  expect(follower.listUnfollowed()).toEqual([]);
});

test("a lock's timers that are too long or too many to simulate are listed as not tested", () => {
  const follower = new LongTimerTestPlanner(1);
  const many = Array.from({ length: 13 }, (_, line) => timer(5_000, `lock.js:${line}`));
  expect(follower.follow(calm, [timer(600_001), ...many])).toHaveLength(24);
  expect(follower.listUnfollowed()).toEqual([
    expect.stringMatching(/^what happens when the lock's long timers fire \(5 s, \d+ /),
  ]);
});
