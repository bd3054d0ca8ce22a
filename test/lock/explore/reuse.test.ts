import { expect, test } from "vitest";
import { LeftoverStateTestPlanner } from "../../../harness/lock/explore/reuse.ts";
import { jobAt } from "../../../harness/lock/explore/schedule.ts";

const schedule = { workers: 2, jobs: [jobAt(0, 300), jobAt(2_000, 300)], faults: [], seed: 0 };
const left = (name, outlastsLease = false) => ({ name, atMs: 300, quietAtMs: 3_000, outlastsLease });

function plannerAfterBaseline(renewal = "none") {
  const planner = new LeftoverStateTestPlanner({ renewal }, { leaseMs: 60_000, longestWaitMs: 600_000 });
  expect(planner.follow(schedule, [left("counter")])).toEqual([]);
  return planner;
}

test("for each new kind of leftover Redis state, the lock search adds one schedule in which the workers use the lock again", () => {
  const planner = plannerAfterBaseline();
  expect(planner.follow(schedule, [left("counter")])).toEqual([]);
  expect(planner.follow(schedule, [left("ticket")])[0].jobs.map(({ atMs }) => atMs)).toEqual([0, 3_100, 3_300]);
  expect(planner.follow(schedule, [left("ticket")])).toEqual([]);
});

test("the schedule that tests whether a lock still works after a fault is long enough to need renewals, and outlasts the lock's own TTL", () => {
  const [{ jobs, roundMs }] = plannerAfterBaseline("auto").follow(schedule, [left("ticket", true)]);
  expect([jobs[1].forMs > 2_400, roundMs > 120_000]).toEqual([true, true]);
});

test.each([
  [2, 0],
  [240, 1],
])(
  "the lock search says so if a lock leaves more kinds of Redis state behind than it can test (%d kinds: %d notes)",
  (kinds, gaps) => {
    const planner = plannerAfterBaseline();
    for (let kind = 0; kind < kinds; kind++) planner.follow(schedule, [left(`kind ${kind}`)]);
    expect(planner.listUnfollowed()).toHaveLength(gaps);
  },
);
