import { expect, test } from "vitest";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import { measureFailovers } from "../../../harness/lock/result/failover.ts";
import { arm, attempt, during, execution, fault, milestone, planOf, runOf } from "../checks/hand-written.ts";

/** The time without locks after a failover at 1 s, from acquires of 10 ms that are keyed by their start times. */
function downtimeMs(topology, outcomes) {
  const calls = Object.entries(outcomes).flatMap(([at, outcome]) => {
    const answer = outcome === "granted" ? {} : { phase: "fail", outcome: "error", error: "down" };
    return execution({ worker: 1, job: `j${at}`, key: `k${at}`, acquire: [Number(at), Number(at) + 10, answer] });
  });
  const events = [fault(1_000, "inject", { name: "redis-failover", target: "node:1" }), ...calls];
  const round = analyzeLockRound({ arm, round: 1, events }, planOf({ topology }));
  return Math.round(measureFailovers(round).downtime.maxMs / 10) * 10;
}

const SCATTERED = { 1100: "failed", 1200: "granted", 5000: "failed", 5300: "granted" };

test("the time without locks lasts from the first failed acquire until the next grant", () => {
  expect(downtimeMs("sentinel", { 1100: "failed", 2000: "failed", 3000: "granted", 4000: "granted" })).toBe(1_910);
});

test("failures with grants between them are separate outages", () => {
  expect(downtimeMs("sentinel", SCATTERED)).toBe(310);
});

test("in a cluster, the grants of other shards do not end an outage", () => {
  expect(downtimeMs("cluster", SCATTERED)).toBe(4_210);
});

/** The figures of a failover that kills the primary at 1 s. */
function measure(events, { keys = [], keyUses = [] } = {}) {
  const failover = { name: "redis-failover", target: "node:1" };
  const { plan, armRounds } = runOf([
    fault(900, "inject", { ...failover, loss: { atNs: 1_000e6, keys } }),
    fault(9_000, "heal", { ...failover, keyUses }),
    milestone(9_000, "healed"),
    ...events.flat(),
  ]);
  const { downtime, lostLocks } = measureFailovers(analyzeLockRound(armRounds[0], plan));
  return { lostLocks, downtimeMs: Math.round(downtime.maxMs / 10) * 10 };
}

const grant = (key, fromMs, toMs, releaseMs = toMs + 10) =>
  execution({ worker: 1, job: key, key, acquire: [fromMs, toMs], release: [releaseMs, releaseMs] });
const refusal = (key, atMs) => attempt(2, [atMs, atMs + 10], { job: `${key}@${atMs}`, key });

test("the refusal of a free lock is time without locks, and the refusal of a held one is not", () => {
  expect(measure([refusal("a", 1_100), refusal("b", 2_000), grant("c", 3_500, 3_510)]).downtimeMs).toBe(2_410);
  expect(measure([grant("a", 500, 510, 3_000), refusal("a", 1_100), grant("c", 3_500, 3_510)]).downtimeMs).toBe(10);
});

test("a redelivered job that is refused after the recovery begins no outage", () => {
  const again = attempt(2, [4_000, 4_010], { job: "a@1100", key: "a", attempt: 2 });
  expect(measure([refusal("a", 1_100), grant("c", 3_500, 3_510), again]).downtimeMs).toBe(2_410);
});

test("an outage that no grant ends lasts until the end of the round", () => {
  expect(measure([refusal("a", 1_100)]).downtimeMs).toBe(7_900);
});

test("neither a worker's pause nor the wait for a holder is time without locks", () => {
  expect(
    measure([grant("a", 4_900, 8_010), during("worker-stop", "worker:1", 5_000, 8_000, { id: "f2" })]).downtimeMs,
  ).toBe(100);
  const waiter = execution({ worker: 2, job: "j2", key: "a", acquire: [2_100, 5_200] });
  expect(measure([grant("a", 2_000, 2_010, 5_000), waiter]).downtimeMs).toBe(100);
});

test("a grant that reaches its worker after the failure is lost, unless the acquire asked the new primary", () => {
  const lost = (atMs) =>
    measure([grant("a", 950, 1_350)], { keys: ["lock:a"], keyUses: [{ key: "lock:a", atNs: atMs * 1e6 }] }).lostLocks;
  expect([lost(1_360), lost(1_340)]).toEqual([1, 0]);
});
