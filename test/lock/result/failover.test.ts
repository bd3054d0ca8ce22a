import { expect, test } from "vitest";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import { measureFailovers } from "../../../harness/lock/result/failover.ts";
import { arm, execution, fault, planOf } from "../checks/hand-written.ts";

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
