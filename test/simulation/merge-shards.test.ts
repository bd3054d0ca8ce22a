// @module-tag own-process

import { expect, test } from "vitest";
import { mergeSearches } from "../../harness/simulation/explore/merge-shards.ts";
import { verdictOf } from "../../harness/verdict/verdict.ts";

const held = (name) => ({ name, state: "held", tested: { schedules: 10 } });
const part = (index, { share, ...over } = {}) => ({
  shard: { index, count: 2 },
  share: { fingerprint: "a", kindsLeft: [], commandsLeft: [], unreached: [], leftOut: ["the others"], ...share },
  properties: [held("paid once")],
  leftOut: ["the others"],
  warnings: [],
  schedules: 10,
  schedulesByFaults: [1, 9],
  covered: { variants: 2, commands: 5, commandsCovered: 0, kinds: 3, kindsCovered: 0, branches: 4 },
  ...over,
});
const merge = (first, second) => mergeSearches([part(0, first), part(1, second)]);
const judge = (first, second) => verdictOf(merge(first, second).properties);

test("merging simulation shards sums their schedule counts and combines their fault coverage", () => {
  expect(merge({}, { schedulesByFaults: [1, 5, 4] })).toMatchObject({
    properties: [{ name: "paid once", state: "held", tested: { schedules: 20 } }],
    leftOut: [],
    schedules: 20,
    schedulesByFaults: [2, 14, 4],
    covered: { kindsCovered: 3, commandsCovered: 5 },
  });
});

test("a kind of command counts as covered only if every merged shard finished testing it", () => {
  const merged = merge({ share: { kindsLeft: [0], commandsLeft: [0, 3] } }, { share: { kindsLeft: [0, 2] } });
  expect(merged.covered).toMatchObject({ kindsCovered: 1, commandsCovered: 3 });
  expect(merged.leftOut).toEqual(["with 20 schedules, 2 of 3 kinds of commands were not tested with every fault"]);
});

test("a property that one shard could not test stays untested after merging, even if it passed in another", () => {
  const doubt = { name: "paid once", state: "not tested", message: "It is not simulated." };
  expect(merge({}, { properties: [doubt] }).properties).toEqual([
    { ...doubt, message: "Shard 2/2: It is not simulated." },
  ]);
});

test("a sim.sometimes condition must be reached in at least one merged shard", () => {
  const missed = { share: { unreached: ["a retry"] } };
  expect(judge(missed, { properties: [held("paid once"), held("a retry")] })).toBe("passed");
  expect(judge(missed, missed)).toBe("unknown");
});

test("merging simulation shards with different schedule plans is UNKNOWN, unless one found a violation", () => {
  const other = { share: { fingerprint: "b" } };
  expect(judge({}, other)).toBe("unknown");
  expect(merge({}, other).covered.kindsCovered).toBe(0);
  const violated = { name: "in order", state: "violated", message: "It was not." };
  const failed = { properties: [violated], counterexample: {} };
  expect(judge(failed, other)).toBe("failed");
  expect(merge(failed, {}).properties).toEqual([violated]);
});
