import { expect, test } from "vitest";
import { LONGEST_OUTAGE_MS } from "../../../harness/contracts/scenario.ts";
import { indexRoundEvents } from "../../../harness/history/round-index.ts";
import { LockRound } from "../../../harness/lock/checks/round.ts";
import {
  listUntestedWaits,
  observeLockTimings,
  schedulesForLockTimings,
  waiterSchedule,
} from "../../../harness/lock/explore/own-times.ts";
import { jobAt, TTL_MS } from "../../../harness/lock/explore/schedule.ts";
import { attempt, hold, runOf } from "../checks/hand-written.ts";

function roundOf(events) {
  const { plan, armRounds } = runOf(events);
  return new LockRound(indexRoundEvents(armRounds[0]), plan);
}

test.each([
  [50, undefined],
  [51, 51],
  [LONGEST_OUTAGE_MS - TTL_MS - 1, LONGEST_OUTAGE_MS - TTL_MS - 1],
  [LONGEST_OUTAGE_MS - TTL_MS, undefined],
])("an acquire that gives up on a silent Redis after %i ms has the reply timeout %s", async (tookMs, timeoutMs) => {
  const play = async () => ({ round: roundOf(attempt(1, [0, tookMs], { outcome: "failed" })) });
  expect((await observeLockTimings(roundOf(hold(1, 0, 100)), play)).replyTimeoutMs).toBe(timeoutMs);
});

test("a waiter's schedule lasts for one more hold after a late job", () => {
  const summary = ({ roundMs, jobs }) => [roundMs - TTL_MS, jobs.length];
  expect(summary(waiterSchedule(7_000))).toEqual([7_000, 2]);
  expect(summary(waiterSchedule(7_000, 9_000))).toEqual([16_000, 3]);
  expect(waiterSchedule(7_000, 9_000).jobs.at(-1)).toEqual(jobAt(9_000, 100));
});

function listFaults(times, usual = {}) {
  const base = { workers: 3, jobs: [], faults: [], seed: 0, ...usual };
  const [outage, ...rest] = schedulesForLockTimings({ longestWaitMs: 60_000, ...times }, 1, base);
  expect(outage.faults).toMatchObject([{ name: "redis-kill" }]);
  return rest.map(({ faults }) => faults[0]?.name ?? "none");
}

test.each([
  [TTL_MS, []],
  [60_000, ["worker-kill", "worker-stop", "none", "error-reply"]],
  [60_001, ["none", "error-reply"]],
  [3_600_000, ["none", "error-reply"]],
  [3_600_001, []],
])("a lock's own lease of %i ms gets schedules with the faults %j", (leaseMs, faults) => {
  expect(listFaults({ leaseMs })).toEqual(faults);
});

test("a lock that its caller renews gets no job that outlasts its lease", () => {
  expect(listFaults({ leaseMs: 60_001 }, { renewEveryMs: 400 })).toEqual([]);
});

test.each([
  [false, ["worker-kill"]],
  [true, ["worker-kill", "none", "none"]],
])("a waiter is killed while it waits, and gets late rivals if it gives up (%s)", (hasGivenUp, faults) => {
  expect(listFaults({ leaseMs: TTL_MS, wait: { forMs: 500, hasGivenUp } })).toEqual(faults);
});

test.each([
  [60_000, undefined, 0],
  [60_001, undefined, 1],
  [TTL_MS, { forMs: 51, hasGivenUp: false }, 1],
  [TTL_MS, { forMs: 50, hasGivenUp: false }, 0],
  [TTL_MS, { forMs: 51, hasGivenUp: true }, 0],
])("a lease of %i ms and the wait %j leave %i waits untested", (leaseMs, wait, count) => {
  expect(listUntestedWaits({ leaseMs, longestWaitMs: 60_000, wait })).toHaveLength(count);
});
