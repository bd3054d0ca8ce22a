import { describe, expect, test } from "vitest";
import { listNotGuaranteed, markInconclusive } from "../../../../harness/lock/judge.ts";
import {
  answered,
  arrival,
  attempt,
  during,
  event,
  execution,
  hold,
  milestone,
  sample,
  sent,
  witnessed,
} from "../hand-written.ts";
import { about, has, judge, row, rule } from "./rule.ts";

const excusing = { plan: { excusesLimits: true } };
const flush = (atMs) => during("redis-flush", "node:1", atMs);
const premise = (check, name) => ({ scenario: { reach: [], premises: [{ check, class: name, why: "planned" }] } });
const twoHolders = [hold(1, 100, 600, { nodes: [] }), hold(2, 200, 700, { nodes: [] })];
const overdue = [hold(1, 100, 1_500), hold(2, 1_200, 1_700)];
const unguarded = [hold(1, 100, 500, { keeps: true }), sent(1, 500, "DEL k1")];
const lateGrant = hold(1, 1_200, 1_300, { asked: 100 });
const twice = [
  hold(1, 100, undefined, { effect: [110, 120], ack: [130], ackUnknown: 140 }),
  hold(2, 2_000, 2_100, { job: "j1", attempt: 2, effect: [2_010, 2_020] }),
];
const fencedWrite = witnessed(50, "j9/1@3.1", { fencingToken: 1, detail: { document: "d" } });
const exclusion = about(/^exclusion/).said;
const ownership = about(/^ownership/).said;

describe("Redis losing writes", () => {
  rule(
    "lock failures after Redis loses writes are tolerated, but never those before it",
    (atMs) => exclusion([twoHolders, flush(atMs)], excusing),
    [0, "lost writes: broken promise"],
    [50, "lost writes: broken promise"],
    [200, "lost writes: broken assumption"],
    [200.001, "broken promise"],
    [9_000, "broken promise"],
  );
  rule(
    "an ownership violation still fails the run if Redis loses writes later",
    (atMs) => ownership([hold(1, 100, 600), sent(2, 300, "DEL k1"), flush(atMs)], excusing),
    [300, "lost writes: deleted"],
    [300.001, "deleted"],
  );
  rule(
    "lock failures after Redis loses writes are tolerated only if the plan tolerates unavoidable failures",
    (excusesLimits) => exclusion([twoHolders, flush(50)], { plan: { excusesLimits } }),
    [true, "lost writes: broken promise"],
    [false, "broken promise"],
  );
  rule(
    "a fault counts as Redis losing writes if it removes keys or changes a server's clock",
    ([name, target]) => exclusion([twoHolders, during(name, target, 20, 50)], excusing),
    [["redis-clock", "node:1"], "lost writes: broken promise"],
    [["redis-pause", "node:1"], "broken promise"],
    [["worker-clock", "worker:3"], "broken promise"],
  );
  rule(
    "lost keys excuse no hang, crash or NOSCRIPT error",
    (events) => about(/progress|no crash/).said([flush(50), events], excusing),
    [attempt(1, [100]), "acquire"],
    [[attempt(1, [100]), during("redis-clock", "node:1", 20, 50)], "lost writes: acquire"],
    [[sample(100, 1, { unhandled: "boom" })], "unhandled error"],
    [answered(attempt(1, [500, 510], { outcome: "failed" }), "acquire", { error: "NOSCRIPT" }), "forgotten script"],
  );
  rule(
    "a tolerated failure is attributed to an expired lease if there was one, even if Redis also lost writes",
    (events) => exclusion([flush(50), events], excusing),
    [overdue, "outlived lease: expired hold"],
    [twoHolders, "lost writes: broken promise"],
  );
});

describe("failures that no lock can prevent", () => {
  rule(
    "an acquire that returns an expired lease is tolerated, unless a regression test names it as its defect",
    (setting) => about(/^validity/).said([lateGrant], setting),
    [{}, "late grant: dead grant"],
    [excusing, "late grant: dead grant"],
    [{ defect: "exclusion: expired hold" }, "late grant: dead grant"],
    [{ defect: "validity: dead grant" }, "dead grant"],
  );
  rule(
    "a duplicate job that no lock can prevent is tolerated, even in a regression test that looks for it",
    (setting) => about(/^duplicates/).said(twice, setting),
    [{}, "redelivery: inherent"],
    [{ defect: "duplicates: inherent" }, "redelivery: inherent"],
  );
  rule(
    "a job that outlives its lease is tolerated only if the plan or the scenario says so",
    (setting) => exclusion(overdue, setting),
    [{}, "expired hold"],
    [excusing, "outlived lease: expired hold"],
    [{ ...excusing, defect: "exclusion: expired hold" }, "outlived lease: expired hold"],
    [premise("exclusion", "expired hold"), "outlived lease: expired hold"],
    [premise("exclusion", "broken promise"), "expired hold"],
    [{ scenario: { reach: [] } }, "expired hold"],
  );
  rule(
    "a failure that the scenario causes on purpose is tolerated, and attributed to lost writes if Redis lost any",
    (events) =>
      exclusion(events, {
        scenario: {
          reach: [],
          premises: [
            ...premise("a", "b").scenario.premises,
            ...premise("exclusion", "broken promise").scenario.premises,
          ],
        },
      }),
    [twoHolders, "outlived lease: broken promise"],
    [[twoHolders, flush(50)], "lost writes: broken promise"],
  );
  rule(
    "two holders with valid leases are a violation even if the plan tolerates unavoidable failures",
    (events) => exclusion(events, excusing),
    [twoHolders, "broken promise"],
    [overdue, "outlived lease: expired hold"],
  );

  const stop = during("worker-stop", "worker:1", 300, 1_400);
  const own = { lease: "own", renewal: "auto" };
  const scenario = { reach: [] };
  test("in the measured rounds, a lock's own TTL must cover a pause", () =>
    expect(exclusion([overdue, stop], { lock: own })).toBe("expired hold"));
  rule(
    "a self-renewing lock that chooses its own TTL may lose its lease while a scenario's fault interrupts it",
    ([lock, faults]) => exclusion([overdue, faults], { lock, scenario }),
    [[own, [stop, during("latency", "node:1", 5, 6)]], "outlived lease: expired hold"],
    [[{ renewal: "auto" }, stop], "expired hold"],
    [[{ ...own, keepsTtl: true }, stop], "expired hold"],
    [[{ lease: "own" }, stop], "expired hold"],
    [[own, []], "broken promise"],
  );
  rule(
    "a lock that chooses its own TTL may lose its lease only if a fault interrupted it, even if acquire returned an expired lease",
    (name) => exclusion([lateGrant, hold(2, 1_150, 1_400), during(name, "worker:3", 5, 6)], { lock: own, scenario }),
    ["worker-stop", "outlived lease: expired hold"],
    ["worker-slow", "expired hold"],
  );
  rule(
    "two holders after Redis loses writes are not tolerated merely because the lock chooses its own TTL",
    (events) => exclusion([events, stop, flush(50)], { lock: own, scenario }),
    [[hold(2, 100, 250), hold(3, 200, 250)], "broken promise"],
    [overdue, "outlived lease: expired hold"],
  );

  rule(
    "a failure scenario tolerates a holder with an expired lease if fencing tokens protect its writes",
    ([events, setting]) => exclusion(events, setting),
    [[[overdue, fencedWrite], { scenario }], "outlived lease: expired hold"],
    [[[overdue, fencedWrite], {}], "expired hold"],
    [[[overdue, fencedWrite], { scenario, plan: { fencing: "off" } }], "expired hold"],
    [[[overdue, { ...fencedWrite, fencingToken: undefined }], { scenario }], "expired hold"],
    [[[overdue, { ...fencedWrite, detail: undefined }], { scenario }], "expired hold"],
    [[[twoHolders, fencedWrite], { scenario }], "broken promise"],
  );
  rule(
    "a quorum acquire that returns an expired lease is tolerated with fencing tokens, if the plan tolerates unavoidable failures",
    ([write, plan]) =>
      about(/^validity/).said([hold(1, 1_200, 1_300, { asked: 100, nodes: [1, 2] }), write], {
        lock: { nodes: 3 },
        plan,
      }),
    [[fencedWrite, excusing.plan], "outlived lease: dead grant"],
    [[false, excusing.plan], "dead grant"],
    [[fencedWrite, {}], "dead grant"],
  );
  rule(
    "a lock is marked as having failed (`broke`) after any violation, and after any unavoidable failure except a redelivered job",
    ([events, setting]) => judge(events, setting).broke,
    [[twoHolders, {}], true],
    [[overdue, excusing], true],
    [[twice, {}], false],
    [[unguarded, {}], false],
    [[[twice, hold(3, 6_200, 6_300, { asked: 5_000 })], {}], true],
  );
});

describe("warnings", () => {
  rule(
    "harmless but suspicious lock behavior is a warning, unless a regression test looks for it or the scenario causes it on purpose",
    (setting) => ownership(unguarded, setting),
    [{}, "warning: unguarded"],
    [excusing, "warning: unguarded"],
    [{ defect: "ownership: unguarded" }, "unguarded"],
    [{ defect: "ownership: deleted" }, "warning: unguarded"],
    [premise("ownership", "unguarded"), ""],
    [premise("ownership", "deleted"), "warning: unguarded"],
  );
  rule(
    "warnings are dropped after Redis loses writes, if the plan tolerates that",
    ([atMs, setting]) => ownership([unguarded, flush(atMs)], setting),
    [[500, excusing], ""],
    [[500.001, excusing], "warning: unguarded"],
    [[500, {}], "warning: unguarded"],
  );
});

describe("the property table", () => {
  const scenario = { reach: [] };
  rule(
    "a lock's property passes only if the run exercised it at least once",
    (events) => row("release", events, { plan: { trace: true } }),
    [[hold(1, 100, 200), hold(2, 300, 400)], 2],
    [[hold(1, 100, 200)], 1],
    [[], "not tested: The lock was never granted."],
  );
  rule(
    "a failure scenario omits the properties that it does not exercise, but reports them as not tested if the lock's keys were not traced",
    ([name, events]) => row(name, events, { scenario, plan: { trace: true } }),
    [["release", []], "absent"],
    [["release", [hold(1, 100, 200, { nodes: [] })]], has("not tested: Holdfast recorded no Redis commands")],
    [["jobs", [hold(1, 100, 200)]], "absent"],
  );
  rule(
    "a property passes despite a failure that no lock can prevent, but not despite a violation",
    (setting) => row("mutual exclusion", overdue, setting),
    [excusing, 1],
    [{}, "violated"],
  );
  test("a violated property lists all its findings, with the most severe one's message", () => {
    const events = [overdue, hold(1, 3_000, 3_500, { job: "j3" }), hold(2, 3_100, 3_500, { job: "j4" })];
    expect(judge(events).properties[0]).toEqual({
      arm: "set-nx",
      name: "mutual exclusion",
      state: "violated",
      incidents: ["exclusion: expired hold", "validity: no key"].map((cause) =>
        expect.objectContaining({ causes: [cause], faults: [] }),
      ),
      message: has("their leases had not expired"),
      findings: ["exclusion: broken promise", "exclusion: expired hold"],
    });
  });
  test("the no-lock baseline has no properties, and is checked only for lost and unfinished jobs", () => {
    const lost = judge([twoHolders, twice, arrival("j7", 5), milestone(9_000, "drained")], { arm: "none" });
    expect(lost.findings.map((one) => one.class)).toEqual(["never executed"]);
    expect(lost.properties).toMatchObject([{ arm: "none", name: "jobs", state: "violated" }]);
    const busy = [arrival("j7", 5), hold(1, 8_900, 8_950), milestone(9_000, "gave-up")];
    expect(judge(busy, { arm: "none" }).doubts).toEqual([{ property: "jobs", message: has("still in the queue") }]);
    expect(judge(busy).doubts).toMatchObject([{ arm: "set-nx" }]);
  });
  rule(
    "a reason for an inconclusive result marks only the lock and property that it names as not tested, and never overrides a violation",
    ([doubt, state]) =>
      markInconclusive([{ arm: "a", name: "p", state, tested: {}, message: "" }], [{ ...doubt, message: "why" }])[0]!
        .state,
    [[{}, "held"], "not tested"],
    [[{ arm: "a", property: "p" }, "held"], "not tested"],
    [[{ arm: "b" }, "held"], "held"],
    [[{ property: "q" }, "held"], "held"],
    [[{}, "violated"], "violated"],
  );
  test("the report lists each kind of failure that no lock can prevent once per lock, as not guaranteed", () => {
    const of = (arm, limit, property) => ({ arm, limit, property, message: "its own" });
    const limits = [
      of("a", "lost writes", "p"),
      of("a", "lost writes", "q"),
      of("b", "late grant", "p"),
      of("a", "late grant", "p"),
      of("a", undefined, "p"),
      of("a", undefined, "q"),
    ];
    expect(listNotGuaranteed(limits)).toEqual([
      { arm: "a", message: has("loses writes") },
      { arm: "b", property: "p", message: has("longer than the TTL") },
      { arm: "a", property: "p", message: has("longer than the TTL") },
      { arm: "a", property: "p", message: "its own" },
      { arm: "a", property: "q", message: "its own" },
    ]);
  });
});

describe("a failure scenario on a machine that may be overloaded", () => {
  const scenario = { reach: [] };
  const state = (events, plan = {}, real = false) =>
    row("mutual exclusion", [overdue, events], { scenario, plan, real });
  const busy = (text) => has(`not tested: The machine was too busy: ${text}`);
  const job = (lateMs, name = "j9") =>
    event([500 + lateMs, "arrive", "invoke", { job: name, detail: { plannedAtNs: 500e6 } }]);
  rule(
    "the machine counts as busy if a job starts more than 150 ms late",
    (lateMs) => state([job(lateMs)]),
    [150, "violated"],
    [151, busy("the job j9 started 151 ms late.")],
  );
  rule(
    "the busy-machine message names the most delayed job",
    (events) => state(events),
    [[job(200), event([800, "arrive", "invoke", { job: "j8", detail: { plannedAtNs: 640e6 } }])], busy("the job j9")],
    [[job(200), job(300, "j8")], busy("the job j8")],
  );
  rule(
    "the machine counts as busy if a timed fault starts more than 150 ms late",
    ([atMs, plannedAtMs]) =>
      state([milestone(40, "load-start"), during("latency", "node:1", atMs, 15_000, { plannedAtMs })]),
    [[690, 500], "violated"],
    [[691, 500], busy("the fault latency started 151 ms late.")],
    [[691, 0], "violated"],
    [[691, null], "violated"],
    [[11_000, 10_000], "violated"],
    [[11_000, 9_999], busy("the fault")],
  );
  rule(
    "the machine counts as busy if a worker waits for a CPU longer than a fifth of the TTL or half the command timeout, but at least 50 ms",
    ([delayMs, plan]) => state([sample(900, 2, delayMs)], plan),
    [[200, {}], "violated"],
    [[201, {}], busy("worker 2 had to wait 201 ms")],
    [[150, { commandTimeoutMs: 300 }], "violated"],
    [[151, { commandTimeoutMs: 300 }], busy("worker 2")],
    [[50, { commandTimeoutMs: 20 }], "violated"],
    [[51, { commandTimeoutMs: 20 }], busy("worker 2")],
  );
  rule(
    "the machine counts as busy if the Redis command trace is read more than 250 ms late",
    (lateMs) => state([sent(3, 5_000.5 + lateMs, "GET k1", { serverMs: 5_000.5 }), sent(3, 6_000, "GET k1")], {}, true),
    [250, "violated"],
    [251, busy("the Redis command trace was read up to 251 ms late.")],
  );
  rule(
    "a busy machine makes only violations inconclusive, and only in a failure scenario",
    (setting) => exclusion([overdue, job(900)], setting),
    [{}, "expired hold"],
    [{ scenario }, ""],
    [{ scenario, ...excusing }, "outlived lease: expired hold"],
  );
  test("a busy machine does not affect properties that passed", () =>
    expect(row("release", [overdue, job(900)], { scenario })).toBe(2));
  const needs = (reached, usualReason?) => ({
    scenario: {
      reach: [
        { name: "a pause", reached: () => reached, usualReason },
        { name: "a job", reached: () => reached },
      ],
    },
  });
  rule(
    "no property of a lock passes unless the situations that the failure scenario requires occurred",
    ([events, setting]) => row("release", [hold(1, 100, 200), events], setting),
    [[[], needs(true)], 1],
    [[[], needs(false)], "not tested: A situation that this test requires did not occur: a pause; a job."],
    [[[], needs(false, "Too short.")], has("a job. Too short.")],
    [[[job(900)], needs(false, "Too short.")], has("a job. The machine")],
    [
      [[{ ...flush(900)[0], error: "refused" }], needs(false)],
      "not tested: The fault redis-flush could not be injected or healed: refused.",
    ],
    [
      [[{ ...milestone(900, "no-answer"), detail: { error: "node 1 was silent" } }], needs(true)],
      "not tested: After everything was healed, node 1 was silent.",
    ],
    [[answered(attempt(2, [150, 160], { outcome: "failed" }), "acquire", { error: "boom" }), needs(true)], 1],
  );
});

describe("a user's check", () => {
  const finding = { check: "mine", class: "odd", arm: "set-nx", count: 1, message: "It is odd.", evidence: [] };
  const checks = (more) => ({ checks: [{ name: "mine", summary: "", check: () => [], ...more }] });
  rule(
    "a user-defined check passes unless it finds a violation, is inconclusive, throws or lacks its trace",
    ([more, events = []]) => row("mine", events ? [hold(3, 0, 1, { nodes: [] }), events] : [], checks(more)),
    [[{}, null], "not tested: The lock was never granted."],
    [[{}], 1],
    [[{ check: () => [finding] }], "violated"],
    [[{ check: () => [{ ...finding, inherent: true }] }], 1],
    [[{ check: () => [finding], classes: { odd: { suspicion: true } } }], 1],
    [[{ doubts: () => ["Unsure."] }], "not tested: Unsure."],
    [
      [
        {
          check: () => {
            throw new Error("a.b.");
          },
        },
      ],
      "not tested: There was an error in a check: mine: a.b.",
    ],
    [
      [{ needsTrace: true, check: () => [finding] }, execution({ worker: 1, deliver: 5 })],
      has("not tested: This check needs a command trace"),
    ],
    [[{ needsTrace: true }, [sent(1, 5, "GET k1")]], 1],
  );
  test("a user-defined check's finding gets the declared severity, title and cause, and the check never sees the no-lock baseline", () => {
    const classes = { odd: { title: "Odd", why: "Because.", fix: "Mend it.", suspicion: true } };
    const check = () => [finding, { ...finding, inherent: true }, { ...finding, class: "other" }];
    expect(judge([], checks({ classes, check }))).toMatchObject({
      warnings: [
        {
          kind: "warning",
          title: "Odd",
          property: "mine",
          diagnosis: { cause: "Because.", certainty: "proven", fix: "Mend it." },
        },
      ],
      limits: [{ kind: "limit" }],
      findings: [{ kind: "violation", title: "other", diagnosis: undefined }],
    });
    expect(
      judge([], { arm: "none", ...checks({ check: ({ armRounds }) => armRounds.map(() => finding) }) }).findings,
    ).toEqual([]);
  });
});
