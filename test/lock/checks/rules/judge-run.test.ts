import { describe, expect, test } from "vitest";
import { assembleLockResult, judgeRun, resultOfRun, traceWarnings } from "../../../../harness/lock/judge-run.ts";
import { meta } from "../../result/meta.ts";
import { armOf, blind, during, hold, milestone, planOf, sent, witnessed } from "../hand-written.ts";
import { has, rule, runWith } from "./rule.ts";

const quiet = [hold(1, 100, 200), hold(2, 300, 400)];
const twoHolders = [hold(1, 100, 600, { nodes: [] }), hold(2, 200, 700, { nodes: [] })];
const overdue = [hold(1, 100, 1_500), hold(2, 1_200, 1_700)];
const unguarded = [hold(1, 100, 500, { keeps: true }), sent(1, 500, "DEL k1")];
const scenarios = [
  { name: "plain", reach: [] },
  { name: "unreached", reach: [{ name: "a pause", reached: () => false }] },
];

/** Judges a run whose first round is the comparison, and whose second round is a trial. */
function judged(compared, tried?, { trial = {}, lock = {}, ...options } = {}) {
  const [comparison] = runWith(compared).armRounds;
  const [round] = runWith(tried ?? [], { lock }).armRounds;
  const planned = {
    scenario: "plain",
    plan: planOf({ rounds: [{ round: 2, order: [1], arrivals: [], faults: [] }] }),
    ...trial,
  };
  const armRounds = tried ? [comparison, { ...round, round: 2 }] : [comparison];
  return judgeRun({ plan: planOf({ trials: [planned] }), armRounds }, { scenarios, ...options });
}
const classes = (findings) => findings.map((one) => one.class);

describe("an extra failure test (trial) of a lock", () => {
  const defect = { tag: "ownership: unguarded", title: "" };
  const verdict = (events, trial) => judged(quiet, events, { trial }).trials.map((one) => [one.verdict, one.doubt]);
  rule(
    "an extra failure test of a lock fails on any violation, and passes only if nothing is inconclusive",
    ([events, trial]) => verdict(events, trial),
    [[quiet], [["held", undefined]]],
    [[overdue], [["held", undefined]]],
    [[quiet, { scenario: "unreached" }], [["unknown", has("a pause")]]],
    [[twoHolders, { scenario: "unreached" }], [["broke", undefined]]],
    [[unguarded], [["held", undefined]]],
    [[unguarded, { defect }], [["broke", undefined]]],
    [[quiet, { defect, scenario: "none" }], [["held", undefined]]],
    [[quiet, { scenario: "none" }], []],
    [[undefined], []],
  );
  const failed = { ...during("redis-flush", "node:1", 900)[0], error: "refused" };
  rule(
    "an inconclusive extra failure test makes the whole lock run inconclusive, unless that test only replays a defect",
    (trial) => judged(quiet, [quiet, failed], { trial }).doubts,
    [
      {},
      [
        {
          arm: "set-nx",
          property: "mutual exclusion",
          message: has("The trial plain has no verdict for set-nx: The fault redis-flush"),
        },
      ],
    ],
    [{ defect }, []],
  );
  const stop = {
    id: "worker-stop@5",
    name: "worker-stop",
    targets: ["worker:3"],
    parameters: {},
    trigger: { kind: "at", atMs: 5 },
  };
  const plan = planOf({ rounds: [{ round: 2, order: [1], arrivals: [], faults: [stop] }] });
  rule(
    "an extra failure test of a lock that replays a defect is unknown if its faults did not happen",
    ([events, trial]) => verdict([quiet, events], { plan, ...trial })[0][0],
    [[during("worker-stop", "worker:3", 5, 6), { defect }], "held"],
    [[[], { defect }], "unknown"],
    [[[], {}], "held"],
  );
  test("an extra failure test reports its lock takeovers, expired leases, duplicate jobs and TTL", () => {
    const repeated = [
      hold(1, 3_000, 3_100, { job: "j5", effect: [3_010, 3_020], ack: [3_030], ackUnknown: 3_040 }),
      hold(2, 4_000, 4_100, { job: "j5", attempt: 2, effect: [4_010, 4_020] }),
    ];
    const fenced = witnessed(50, "j9/1@3.1", { fencingToken: 1, detail: { document: "d" } });
    expect(judged(quiet, [overdue, repeated, fenced, hold(3, 10, 20, { key: "k2" })]).trials).toMatchObject([
      { round: 2, takeOvers: 3, outlivedLeases: 1, ranTwice: 1, fenced: true, renewed: false, givenTtlMs: undefined },
    ]);
    expect(
      judged(quiet, hold(1, 100, 200, { ttlMs: 700 }), { lock: { lease: "own", renewal: "auto" } }).trials,
    ).toMatchObject([{ outlivedLeases: 0, ranTwice: 0, renewed: true, ttlMs: 1_000, givenTtlMs: 700 }]);
  });
});

describe("merging a run's rounds, trials and searches", () => {
  const finding = (more = {}) => ({
    check: "exclusion",
    class: "broken promise",
    arm: "set-nx",
    count: 1,
    message: "Searched.",
    evidence: [],
    ...more,
  });
  const searched = (events, ...findings) =>
    judged(events, undefined, { explored: [{ findings, properties: [] }, { properties: [] }] });
  rule(
    "a simulated search's finding is added to a run once per lock and kind, and an unavoidable one is listed separately",
    (one) => {
      const { findings, limits } = searched(twoHolders, one);
      return [findings.length, limits.length];
    },
    [finding(), [1, 0]],
    [finding({ arm: "other" }), [2, 0]],
    [finding({ class: "same holder" }), [2, 0]],
    [finding({ class: "expired hold", inherent: true }), [1, 1]],
  );
  const same = { check: "ownership", class: "unguarded" };
  rule(
    "a lock's warning is dropped if the same problem is also reported as a violation of that lock",
    (one) => classes(searched(unguarded, one, finding({ class: "same holder" })).warnings),
    [finding(same), []],
    [finding({ ...same, arm: "other" }), ["unguarded"]],
    [finding(), ["unguarded"]],
  );
  test("a failure that no lock can prevent is listed as a finding only if it occurred in the main rounds", () => {
    const { findings, limits } = judged(hold(1, 1_200, 1_300, { asked: 100 }), overdue);
    expect([classes(findings), classes(limits)]).toEqual([["dead grant"], ["dead grant", "expired hold"]]);
  });
  const stateOf = ({ properties, leftOut }) => [
    properties.find(({ name }) => name === "mutual exclusion")?.state,
    leftOut.some((line) => line.startsWith("mutual exclusion")),
  ];
  const violated = {
    explored: [{ properties: [{ arm: "set-nx", name: "mutual exclusion", state: "violated", message: "" }] }],
  };
  rule(
    "a lock run lists a property if any of its phases tested it, and as violated if any phase violated it",
    ([tried, options]) => stateOf(judged(hold(1, 100, 200), tried, options)),
    [[], [undefined, true]],
    [[quiet], ["held", false]],
    [[twoHolders], ["violated", false]],
    [
      [quiet, violated],
      ["violated", false],
    ],
  );
  test("a user's check runs on the main rounds and on each extra failure test, and its error is reported once", () => {
    const seen = [];
    const check = ({ armRounds }) => {
      seen.push(armRounds[0].round);
      throw new Error("boom");
    };
    const { checks, checkErrors } = judged(quiet, quiet, { checks: [{ name: "mine", check }] });
    expect([seen, checks.at(-1), checkErrors]).toEqual([[1, 2], "mine", [has("mine: boom.")]]);
  });
});

describe("a lock run's result", () => {
  const result = (events, more = {}) => resultOfRun(runWith(events), { ...meta, ...more }, { scenarios: [] });
  const silent = { ...milestone(900, "no-answer"), detail: { error: "node 1 was silent" } };
  rule(
    "a lock run's result stores why the run was inconclusive, including any server that did not answer",
    ([events, more]) => result([quiet, events], more).doubts,
    [[[]], undefined],
    [[[], { unknown: ["Unsure."] }], ["Unsure."]],
    [[silent], ["In round 1 of set-nx, after the faults were healed, node 1 was silent."]],
  );
  test("a lock run's result collects the warnings of the runner, the command trace and the checks, and omits an empty `trials` list", () => {
    expect(result([unguarded, blind(5_000, 10)], { warnings: ["Mind."] })).toMatchObject({
      warnings: ["Mind.", has("interrupted once, for 10 ms")],
      suspicions: [
        { class: "unguarded", evidence: expect.arrayContaining([expect.objectContaining({ op: "trace" })]) },
      ],
      trials: undefined,
      plan: { profile: null, rounds: 1 },
    });
    expect(result(quiet).warnings).toEqual([]);
  });
  test("a lock run's result counts how many duplicate jobs the redelivery check prevented, and how many each lock prevented", () => {
    const twice = (count) =>
      Array.from({ length: count }, (_, job) =>
        [1, 2].map((number) => witnessed(10 * job + number, `j${job}/${number}@${number}.1`)),
      );
    const removed = (...counts) => {
      const arms = [
        { ...armOf("literal", "control"), look: false },
        armOf("none", "control"),
        armOf("set-nx", "lock"),
      ].filter((_, at) => counts[at] !== undefined);
      const armRounds = arms.flatMap(
        ({ name }, at) => runWith(twice(counts.filter((count) => count !== undefined)[at]), { arm: name }).armRounds,
      );
      return resultOfRun({ plan: planOf({ arms }), armRounds }, meta, { scenarios: [] }).removed;
    };
    expect([removed(7, 4, 1), removed(7, undefined, 1), removed(undefined, undefined, 1)]).toEqual([
      { byLook: 3, byLock: [{ arm: "set-nx", jobs: 3 }] },
      { byLook: null, byLock: [{ arm: "set-nx", jobs: 6 }] },
      { byLook: null, byLock: [] },
    ]);
  });
  rule(
    "a lock run warns of unknown command times if the Redis trace was read over 5 s late",
    ([lateMs, real = true]) =>
      traceWarnings(
        runWith([sent(1, 100.5 + lateMs, "GET k1", { serverMs: 100.5 }), sent(1, 9_000, "GET k1")], { real }),
      ),
    [[5_000], []],
    [[5_001], [has("For 1 of 2 commands")]],
    [[5_001, false], []],
  );
});

test("a lock run's result has no findings or warnings before the checks have run", () => {
  expect(assembleLockResult(runWith(twoHolders), {}, meta)).toMatchObject({
    findings: [],
    limits: [],
    warnings: [],
    trials: undefined,
  });
});
