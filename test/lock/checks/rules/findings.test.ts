import { describe, expect, test } from "vitest";
import { lockCheckers, sortBySeverity } from "../../../../harness/lock/checks/registry.ts";
import { attempt, during, event, execution, hold, script, sent, witnessed, worker } from "../hand-written.ts";
import { about, has, judge, row, rule } from "./rule.ts";

const excusing = { plan: { excusesLimits: true } };

describe("finding classes", () => {
  const flagged = (flag) =>
    lockCheckers.flatMap(({ classes }) => Object.keys(classes).filter((tag) => classes[tag][flag]));
  const OUTLIVED = ["exclusion: expired hold", "late effects: after a long stop", "late effects: after the promise"];
  rule(
    "the flags that decide when a finding is tolerated are set on exactly the expected kinds of finding",
    flagged,
    ["outlivedLease", OUTLIVED],
    ["harmlessWhenFenced", [...OUTLIVED, "validity: dead grant"]],
    [
      "despiteLostWrites",
      [
        "validity: no majority",
        "linearizability: extended without holding",
        "hygiene: forgotten script",
        "fencing: counter expires",
        "hygiene: job called twice",
      ],
    ],
    ["hang", ["hang: acquire", "hang: extend", "hang: release", "liveness: wedged worker"]],
    [
      "timed",
      [
        ...OUTLIVED,
        "validity: dead grant",
        "renewal: ran out",
        "renewal: stopped by an error",
        "renewal: no time to retry",
        "renewal: given up",
        "orphan lock: kept alive",
        "liveness: left by a release",
        "hygiene: renewal after release",
        "liveness: left by a refusal",
        "orphan lock: taken after giving up",
        "liveness: no grant",
        "hang: acquire",
        "hang: extend",
        "hang: release",
        "liveness: wedged worker",
        "linearizability: refused while free",
        "duplicates: concurrent",
        "duplicates: sequential",
        "lost work: never executed",
        "lost work: acknowledged unexecuted",
        "lost work: lost update",
      ],
    ],
  );
  test("findings are sorted by property, with warnings and expired-lease findings last", () => {
    const order = [
      "mine: odd",
      "ownership: deleted",
      "hygiene: leftovers",
      "exclusion: expired hold",
      "ownership: unguarded",
    ].map((tag) => ({ check: tag.split(": ")[0], class: tag.split(": ")[1] }));
    expect(sortBySeverity(order.toReversed())).toEqual(order);
  });
});

describe("a finding", () => {
  const left = hold(1, 100, 200, { keeps: true, ttlMs: 1_000 });
  const places = ({ findings, warnings, limits }) =>
    [findings, warnings, limits].map((list) => list.map((one) => one.class));
  /** A refused acquire leaves its key in Redis, and other acquires are refused long afterwards. */
  const leftByRefusal = [attempt(3, [100, 110], { job: "j3" }), sent(3, 105, "SET k1 t3 NX PX 1000")];
  const refusals = [2_000, 4_000].map((atMs) => attempt(2, [atMs, atMs + 10], { job: `r${atMs}` }));
  rule(
    "a warning moves to the list of findings if it explains a violation",
    (events) => places(judge(events)),
    [leftByRefusal, [[], ["left by a refusal"], []]],
    [
      [leftByRefusal, refusals],
      [["no grant", "left by a refusal"], [], []],
    ],
    [
      [leftByRefusal, refusals, attempt(2, [15_000, 15_010])],
      [["no grant"], ["left by a refusal"], []],
    ],
  );
  test("a warning does not fail the property that it belongs to, even if it explains a violation of another property", () =>
    expect(row("release", [left, refusals])).toBe(1));
  test("if a problem occurred several times and caused another finding, its timeline shows the occurrence that caused it", () => {
    const other = [attempt(3, [10, 20], { job: "j4", key: "k2" }), sent(3, 15, "SET k2 t3 NX PX 1000", { key: "k2" })];
    expect(judge([other, leftByRefusal, refusals]).findings[1]).toMatchObject({
      count: 2,
      message: has("acquire of k1"),
    });
  });
  const dead = hold(1, 1_200, 1_500, { asked: 100 });
  rule(
    "a finding is linked to an unavoidable failure as its cause only if the finding is unavoidable too",
    (setting) => about(/expired hold/).found([dead, hold(2, 1_150, 1_400)], setting)[0].causedBy,
    [excusing, "validity: dead grant"],
    [{}, undefined],
  );
  test("two simultaneous lock holders are a violation before Redis loses writes, and tolerated afterwards", () => {
    const overlap = (atMs) =>
      [1, 2].map((number) => hold(number, atMs + number, atMs + 100, { job: `j${atMs}`, nodes: [] }));
    expect(judge([overlap(100), during("redis-flush", "node:1", 500), overlap(900)], excusing)).toMatchObject({
      findings: [{ count: 1, inherent: undefined }],
      limits: [{ count: 1, inherent: true }],
    });
  });
  test("a finding's timeline shows only the involved workers' commands, and only a script's call and writes", () => {
    const events = [
      hold(1, 100, 1_500),
      hold(2, 1_200, 1_700),
      sent(3, 300, "GET k1"),
      script(1, 400, "t1", "GET k1", "SET k1 t1 KEEPTTL"),
    ];
    const [{ evidence }] = about(/expired hold/).found(events, { lock: { renewal: "manual" } });
    expect(evidence.flatMap(({ detail }) => detail?.command ?? [])).toEqual(["SET", "EVALSHA", "SET", "SET", "DELEX"]);
  });
  rule(
    "a finding's message names the process number of a restarted worker",
    (incarnation) =>
      about(/^exclusion/)
        .found([hold(1, 100, 600, { nodes: [] }), hold(2, 200, 700, { nodes: [], incarnation })])[0]
        .message.split(" both")[0],
    [1, "worker 1 and worker 2"],
    [2, "worker 1 and worker 2 (process 2)"],
  );
});

describe("two executions of a job", () => {
  const { said } = about(/^duplicates/);
  const works = (number, deliver, effect, more = {}) =>
    execution({ worker: number, attempt: number, deliver, effect, ...more });
  const remote = (number) => worker(0, "clock", { worker: number, detail: { boundNs: 20e6 } });
  rule(
    "two executions of a job are concurrent without a lock if they overlap from delivery to last effect, allowing for clock error",
    ([atMs, more]) => said([works(1, 100, [150, 200]), works(2, atMs, [300, 310]), more]),
    [[199], "concurrent"],
    [[200], "sequential"],
    [[180, remote(1)], "sequential"],
    [[179, remote(1)], "concurrent"],
    [[180, remote(2)], "sequential"],
  );
  rule(
    "two executions of a job are concurrent if their lock holds overlap",
    ([atMs, more]) =>
      said([
        works(1, 100, [150, 160], { acquire: [100, 110], release: [300, 310] }),
        works(2, 200, [400, 410], { acquire: [200, atMs] }),
        more,
      ]),
    [[280, remote(1)], "sequential"],
    [[279, remote(1)], "concurrent"],
    [[280, remote(2)], "sequential"],
  );
  rule(
    "two executions of a job are concurrent regardless of which sent its effect first",
    (atMs) => said([works(1, atMs, [200, 400]), works(2, 100, [200, 200])]),
    [199, "concurrent"],
    [200, "sequential"],
  );
  test("two executions of a job are sequential even if one has an acquire that never returned", () =>
    expect(said([works(1, 100, [150, 200]), works(2, 300, [310, 320]), attempt(2, [305], { attempt: 2 })])).toBe(
      "sequential",
    ));
  const ack = (phase, outcome) => event([220, "ack", phase, { worker: 1, execution: "j1/1@1.1", outcome }]);
  rule(
    "two executions of a job are a tolerated redelivery only after an unknown or rejected acknowledgement",
    (answer) => said([works(1, 100, [150, 200]), answer, works(2, 300, [310, 320])]),
    [ack("info", "unknown"), "redelivery: inherent"],
    [ack("fail", "gone"), "redelivery: inherent"],
    [ack("fail", "failed"), "sequential"],
    [ack("info", "retried"), "sequential"],
    [ack("fail", "unknown"), "sequential"],
    [ack("info", "gone"), "sequential"],
  );
  rule(
    "a job's executions are counted from the shared log of side effects, or else from confirmed side effects that fencing did not reject",
    (events) => said([works(1, 100, [150, 200]), events]),
    [works(2, 300, [310]), ""],
    [[works(2, 300, [310]), witnessed(900, "j1/2@2.1")], "sequential"],
    [works(2, 300, [310, 320]).map((one) => ({ ...one, outcome: "fenced" })), ""],
  );
});
