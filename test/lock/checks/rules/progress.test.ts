import { describe, expect, test } from "vitest";
import { answered, arrival, attempt, blind, during, execution, hold, sample, sent, worker } from "../hand-written.ts";
import { about, has, row, rule } from "./rule.ts";

const refused = (fromMs, toMs = fromMs + 10, more = {}) => attempt(2, [fromMs, toMs], { job: `r${fromMs}`, ...more });
const untraced = { nodes: [] };
const three = { lock: { nodes: 3 } };
const remote = (number, boundMs) => worker(0, "clock", { worker: number, detail: { boundNs: boundMs * 1e6 } });

describe("a refused acquire", () => {
  const { said, cause, story, found } = about(/no grant|refused while free/);
  const FREE = "warning: refused while free";
  const tries = (fromMs, toMs, more = {}) => [refused(fromMs, fromMs + 10, more), refused(toMs - 10, toMs, more)];
  rule(
    "a free lock may be refused for the queue's polling interval plus one second, and a quorum lock for one more TTL",
    ([toMs, setting]) => said(tries(2_000, toMs), setting),
    [[3_100], FREE],
    [[3_101], "no grant"],
    [[4_100, three], ""],
    [[4_101, three], "no grant"],
    [[3_101, { plan: { retryMs: 1 } }], FREE],
  );
  rule(
    "the time for which a free lock may be refused is extended by any fault that interrupted the worker",
    ([toMs, target]) => said([tries(2_000, toMs), during("partition", target, 2_500, 2_600)]),
    [[3_200, "worker:2"], FREE],
    [[3_201, "worker:2"], "no grant"],
    [[3_200, "worker:3"], "no grant"],
  );
  rule(
    "a single refusal of a free lock gets a warning, unless it was an error, raced with another acquire or was not the lock's own decision",
    ([more, how, lock]) => said([refused(2_000, 2_010, how), more], { lock }),
    [[], FREE],
    [[false, { outcome: "failed" }], ""],
    [[false, {}, { decides: false }], ""],
    [[attempt(3, [2_005, 2_020], { reason: "done" })], ""],
    [[attempt(3, [2_005, 2_020], { key: "k2", reason: "done" })], FREE],
    [[attempt(3, [2_011, 2_020], { reason: "done" })], FREE],
  );
  rule(
    "refusing a free lock is correct once the requesting job is already done",
    (doneMs) => said([refused(2_000), execution({ worker: 3, job: "r2000", effect: [100, doneMs] })]),
    [2_010, ""],
    [2_011, FREE],
  );
  rule(
    "refusing a free lock is tolerated if a fault hit the acquire, unless it was a clock fault",
    ([name, target]) => said([hold(1, 100, 200), refused(2_000), during(name, target, 2_005, 2_100)]),
    [["partition", "worker:2"], ""],
    [["partition", "worker:3"], FREE],
    [["worker-clock", "worker:2"], FREE],
    [["slicer", "worker:2"], FREE],
  );
  rule(
    "a quorum lock may refuse a free key only during a fault that leaves no majority",
    (target) => said([tries(2_000, 9_000), during("redis-pause", target, 2_005, 2_100)], three),
    ["node:1", "no grant"],
    ["node:1 node:2", ""],
  );
  const wrapper = { lock: { tellsLoss: false } };
  rule(
    "a withLock wrapper may refuse a free lock if it sent no command for the key",
    ([first, more, real]) => said([first, refused(2_000), more], { ...wrapper, real }),
    [[hold(1, 100, 200)], ""],
    [[hold(1, 100, 200), sent(2, 2_010, "GET k1")], FREE],
    [[hold(1, 100, 200), sent(2, 2_011, "GET k1")], ""],
    [[hold(1, 100, 200), sent(2, 2_060, "GET k1"), true], FREE],
    [[hold(1, 100, 200, untraced)], FREE],
  );
  test("a withLock wrapper that keeps throwing errors on a free lock is reported", () =>
    expect(said([hold(1, 100, 200), tries(2_000, 4_000, { outcome: "failed" })], wrapper)).toBe("no grant"));

  /** Tests that refusing the lock is correct until `toMs`, and a finding 1 ms later. */
  const takenUntil = (name, toMs, events, setting?) =>
    rule(
      `refusing a lock is correct until ${name}`,
      (atMs) => said([events, refused(atMs, atMs + 0.5)], setting),
      [toMs, ""],
      [toMs + 1, FREE],
    );
  const manual = { lock: { renewal: "manual" } };
  const failed = (events) => answered(events, "release", { phase: "fail", outcome: "failed" });
  takenUntil("the holder's release call returns", 300, hold(1, 100, 0, { ...untraced, release: [200, 300] }));
  takenUntil("the holder's release returns, plus the error of the holder's clock", 320, [
    hold(1, 100, 300, untraced),
    remote(1, 20),
  ]);
  takenUntil("its key is deleted, if that happens after the release", 700, [
    hold(1, 100, 200, { keeps: true }),
    sent(1, 700, "DEL k1"),
  ]);
  takenUntil("50 ms after its key is deleted, on real servers", 250, hold(1, 100, 200), { real: true });
  takenUntil(
    "the holder's release, and no longer even if the key stays in Redis",
    200,
    hold(1, 100, 200, { keeps: true }),
  );
  takenUntil("one TTL after a release that gives the key a new TTL instead of deleting it", 1_200, [
    hold(1, 100, 200, { keeps: true }),
    sent(1, 200, "PEXPIRE k1 9000"),
  ]);
  takenUntil("one TTL after the grant, if the release failed", 1_100, failed(hold(1, 100, 200, { keeps: true })));
  takenUntil(
    "one TTL after a failed release, if the lock may have been renewed",
    1_300,
    failed(hold(1, 100, 0, { keeps: true, release: [200, 300] })),
    manual,
  );
  takenUntil("one TTL plus the clock error after a failed release, if there is no command trace", 1_220, [
    failed(hold(1, 100, 200, untraced)),
    remote(1, 20),
  ]);
  takenUntil(
    "one TTL after the holder's last extend call returned",
    1_400,
    hold(1, 100, undefined, { lost: 200, extend: [[190, 400]] }),
    manual,
  );
  takenUntil(
    "one TTL after the end of a fault that may have delayed a renewal",
    1_500,
    [hold(1, 100, undefined, { lost: 200 }), during("partition", "worker:1", 200, 500)],
    manual,
  );
  takenUntil(
    "one TTL after the holder was told that it lost the lock, ignoring a fault that began later",
    1_200,
    [hold(1, 100, undefined, { lost: 200 }), during("partition", "worker:1", 201, 500)],
    manual,
  );
  takenUntil(
    "one TTL after a withLock wrapper's release, if a fault may have hit that release",
    1_200,
    [hold(1, 100, 200, untraced), during("partition", "worker:1", 1_199, 1_300)],
    wrapper,
  );
  takenUntil(
    "a withLock wrapper's release, if no fault began within one TTL of it",
    200,
    [hold(1, 100, 200, untraced), during("partition", "worker:1", 1_200, 1_300)],
    wrapper,
  );
  takenUntil("the release despite a later fault, if the lock is not a withLock wrapper", 200, [
    hold(1, 100, 200, untraced),
    during("partition", "worker:1", 500, 600),
  ]);
  takenUntil("one TTL after a worker wrote its key without being granted the lock", 1_100, [
    sent(3, 100, "SET k1 x NX PX 9000"),
  ]);
  takenUntil("one TTL plus the clock error after an acquire with an unknown outcome", 1_220, [
    attempt(1, [100, 200], { outcome: "indeterminate" }),
    remote(1, 20),
  ]);
  takenUntil("one TTL after the end of a fault that hit a refused acquire", 1_500, [
    attempt(1, [100, 200]),
    during("partition", "worker:1", 150, 500),
  ]);
  takenUntil(
    "the longest lease that it set on any key has passed since an acquire with an unknown outcome",
    3_200,
    [
      attempt(1, [100, 200], { outcome: "indeterminate" }),
      sent(1, 150, "PEXPIRE other 3000"),
      sent(1, 150, "PEXPIRE tidy 100000"),
    ],
    { lock: { lease: "own" } },
  );
  rule(
    "on real servers, refusing a lock is tolerated after another worker's slow failed acquire",
    ([toMs, real]) => said([attempt(1, [100, toMs], { outcome: "failed" }), refused(500)], { real }),
    [[350, true], ""],
    [[349, true], FREE],
    [[350, false], FREE],
  );
  rule(
    "an acquire with an unknown outcome does not justify later refusals if the trace shows that it took no key",
    (gap) => said([hold(3, 10, 20), attempt(1, [100, 200], { outcome: "indeterminate" }), refused(500), gap]),
    [false, FREE],
    [blind(160, 10), ""],
  );
  rule(
    "refusing a lock is not reported if another worker's acquire, which later succeeds, had already begun",
    (asked) => said([refused(4_980), hold(1, 5_000, 5_100, { ...untraced, asked })]),
    [4_991, FREE],
    [4_989, ""],
  );
  rule(
    "another worker's slow acquire justifies refusing a lock only during the last TTL of that call, or from the start of a fault",
    ([toMs, fault]) => said([tries(1_000, toMs), hold(1, 5_000, 5_100, { ...untraced, asked: 100 }), fault]),
    [[4_000], "no grant"],
    [[4_001], ""],
    [[4_000, during("partition", "worker:1", 3_000, 3_100)], ""],
  );
  rule(
    "a quorum lock's refusal is not justified by keys that the refused acquire wrote itself",
    (number) => said([tries(2_000, 5_000), sent(number, 4_990, "SET k1 x NX PX 5")], three),
    [2, "no grant"],
    [3, ""],
  );
  const unreleased = answered(hold(1, 300, 400, untraced), "release", { phase: "info", outcome: "unknown" });
  rule(
    "a lock's own TTL may have any length if a failover hides all its grants from the trace",
    ([fault, lock, before]) =>
      said([before, during(fault, "node:1", 100, 200), unreleased, tries(2_000, 9_000)], {
        lock,
        plan: { trace: true },
      }),
    [["redis-failover", { lease: "own" }], ""],
    [["redis-failover", { lease: "own" }, hold(3, 10, 20)], "no grant"],
    [["redis-failover", { lease: "own", keepsTtl: true }], "no grant"],
    [["redis-failover", {}], "no grant"],
    [["redis-pause", { lease: "own" }], "no grant"],
  );
  rule(
    "a grant on the untraced new primary is not blamed on a missing OK, even if the old primary got no command",
    (fault) =>
      about(/no OK/).said([during(fault, "node:1", 100, 350), unreleased, tries(2_000, 9_000)], {
        plan: { trace: true },
      }),
    ["redis-failover", ""],
    ["redis-pause", "warning: no OK"],
  );
  const failing = (...errors) =>
    errors.map((error, at) =>
      answered(refused(2_000 * (at + 1), undefined, { outcome: "failed" }), "acquire", { error }),
    );
  rule(
    "a free lock that nobody can acquire is blamed on the old primary if every error after a failover is READONLY",
    ([fault, ...errors]) => cause([during(fault, "node:1", 100, 200), failing(...errors)]),
    [["redis-pause", "READONLY a", "READONLY b"], ""],
    [["redis-failover", "READONLY a", "READONLY b"], has("proven: After a failover")],
    [["redis-failover", "READONLY a", "boom"], ""],
  );
  rule(
    "a free lock that nobody can acquire is reported with a note if faults hit only a minority of the servers",
    (target) =>
      found([tries(2_000, 9_000), during("redis-pause", target, 3_000, 3_100)], {
        lock: { nodes: 5 },
      })[0]!.message.split("times.")[1],
    ["node:1 node:2", " Faults hit only node 1 and 2, so a majority of the nodes was unaffected."],
    ["node:1 node:2 node:3", ""],
  );
  test("the messages and timelines reported for refusals of a free lock match the snapshot", () =>
    expect(
      [[refused(2_000)], tries(2_000, 4_000), [hold(1, 100, 200), failing("READONLY a", "READONLY b")]]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("two lock names with one Redis key", () => {
  const { said, story } = about(/one key for two names/);
  const SHARED = "one key for two names";
  const says = worker(1, "ready", { worker: 2, detail: { sameKey: { names: ["a", "b".repeat(61)], key: "k1" } } });
  rule(
    "two lock names that redisKeys maps to one key are reported, unless a trace shows no write to that key or a separate hash field per name",
    ([events, trace]) => said([says, events], { plan: { trace } }),
    [[[], false], SHARED],
    [[hold(1, 100, 200), true], SHARED],
    [[hold(1, 100, 200, untraced), true], ""],
    [[[sent(1, 5, "GET k1")], true], ""],
    [[[hold(1, 100, 200, { key: "a" }), sent(1, 300, "HGET k1 a")], true], ""],
    [[[hold(1, 100, 200, { key: "a" }), sent(1, 300, "HGET other a")], true], SHARED],
  );
  const named = (number, atMs, text, key) => sent(number, atMs, text, { key });
  const both = (fromMs, tried = "same") => [
    hold(1, 100, 500, untraced),
    named(1, 100, "SET same t1 NX PX 1000", "k1"),
    named(1, 500, "DELEX same IFEQ t1", "k1"),
    hold(3, 2_000, 2_100, { ...untraced, key: "k2" }),
    named(3, 2_000, "SET same t3 NX PX 1000", "k2"),
    refused(fromMs, fromMs + 10, { key: "k2" }),
    named(2, fromMs + 5, `SET ${tried} t2 NX PX 1`, "k2"),
  ];
  rule(
    "two lock names that share a Redis key are found if one name's key existed throughout a refused acquire of the other",
    (events) => said(events),
    [both(101), SHARED],
    [both(100), ""],
    [both(489), SHARED],
    [both(490), ""],
    [both(200, "other"), ""],
    [[both(200), during("partition", "worker:3", 10, 20)], ""],
    [[both(200), during("partition", "worker:3", 210, 220)], SHARED],
  );
  test("the messages and timelines reported for two lock names that share a Redis key match the snapshot", () =>
    expect([story([says]), story(both(200))].join("\n\n")).toMatchSnapshot());
});

describe("a call that hangs", () => {
  const { said, cause, story } = about(/^hang/);
  const waits = (forMs) => refused(1_000, 1_000 + forMs);
  rule(
    "a lock call counts as hanging if it exceeds one TTL plus 5 s, or the lock's own budgetMs",
    ([forMs, lock]) => said(waits(forMs), { lock }),
    [[6_000], ""],
    [[6_001], "acquire"],
    [[300, { budgetMs: 300 }], ""],
    [[301, { budgetMs: 300 }], "acquire"],
  );
  rule(
    "the hang check does not count the time in which another worker holds the lock, or the caller is paused",
    ([forMs, more]) => said([waits(forMs), more]),
    [[6_500, hold(1, 2_000, 2_500)], ""],
    [[6_501, hold(1, 2_000, 2_500)], "acquire"],
    [[6_500, during("worker-stop", "worker:2", 2_000, 2_500)], ""],
    [[6_500, during("worker-stop", "worker:1", 2_000, 2_500)], "acquire"],
    [[6_500, sent(3, 2_000, "SET k1 x NX PX 500")], ""],
    [[6_500, sent(2, 1_000, "SET k1 x NX PX 500")], "acquire"],
    [[6_500, sent(2, 999, "SET k1 x NX PX 501")], ""],
  );
  rule(
    "an acquire may wait two more TTLs without counting as a hang if a rival's acquire has an unknown outcome",
    (forMs) => said([waits(forMs), attempt(1, [1_000, 5_000], { outcome: "indeterminate" })]),
    [8_000, ""],
    [8_001, "acquire"],
  );
  rule(
    "a slow release or extend counts as hanging even while another worker holds the lock",
    (steps) => said([hold(1, 100, undefined, steps), hold(3, 2_000, 3_000, untraced)]),
    [{ release: [200, 6_201] }, "release"],
    [{ release: [200, 6_200] }, ""],
    [{ extend: [[200, 6_201]] }, "extend"],
  );
  const reset = (fromMs, toMs = fromMs + 2_000, target = "client:2") => during("reset", target, fromMs, toMs);
  const two = [reset(1_000), reset(4_000)];
  const sigterm = during("worker-terminate", "worker:2", 8_000);
  const SUMMED = "warning: acquire";
  rule(
    "a hanging lock call is only a warning if several short faults that the search injected add up to its wait",
    ([events, setting]) => said(events, { plan: { excusesLimits: true }, endMs: 130_000, ...setting }),
    [[[waits(7_000), two]], SUMMED],
    [[[waits(12_000), two]], SUMMED],
    [[[waits(12_001), two]], "acquire"],
    [[[waits(120_000), two]], "acquire"],
    [[[waits(18_000), two, reset(9_000)]], SUMMED],
    [[[waits(7_000), reset(1_000)]], "acquire"],
    [[[waits(7_000), reset(1_000), reset(4_000, 6_000, "client:3")]], "acquire"],
    [[[waits(7_000), reset(1_000), during("worker-clock", "worker:2", 4_000, 6_000)]], "acquire"],
    [[[waits(9_000), reset(1_000, 7_001), reset(8_000)]], "acquire"],
    [[[refused(8_000, 15_000), reset(1_000), reset(9_000)]], SUMMED],
    [[[refused(70_000, 77_000), reset(1_000), reset(71_000)]], "acquire"],
    [[[attempt(2, [1_000]), two], { endMs: 9_000 }], "acquire"],
    [
      [[attempt(2, [1_000]), two, during("worker-kill", "worker:2", 8_000), worker(8_000, "killed", { worker: 2 })]],
      SUMMED,
    ],
    [[[attempt(2, [1_000]), two, sigterm, worker(8_500, "killed", { worker: 2 })]], SUMMED],
    [[[attempt(2, [1_000]), two, sigterm], { endMs: 9_000 }], "acquire"],
    [[[waits(7_000), two], { lock: { budgetMs: 6_000 } }], "acquire"],
    [[[waits(7_000), two], { plan: {} }], "acquire"],
    [[[waits(7_000), two], { defect: "hang: acquire" }], "acquire"],
  );
  const dead = hold(1, 100, undefined, { lost: 200 });
  rule(
    "a hanging lock call's diagnosis names a fault that lasted throughout the wait, or a holder that never released",
    (more) => cause([waits(9_000), more]),
    [during("redis-pause", "node:1", 2_000, 2_100), ""],
    [during("redis-pause", "node:1", 2_000, 9_000), has("while the fault redis-pause")],
    [during("partition", "worker:2", 2_000, 9_000), has("while the fault partition")],
    [during("worker-clock", "worker:2", 2_000, 2_100), ""],
    [dead, has("did not try again")],
    [[dead, sent(2, 3_000, "GET k1")], ""],
    [[dead, sent(2, 500, "PEXPIRE k1 9400")], expect.not.stringContaining("did not try again")],
    [hold(1, 100, 200), ""],
    [hold(1, 10_000, undefined, { lost: 10_100 }), ""],
  );
  test("the messages and timelines reported for lock calls that hang match the snapshot", () =>
    expect(
      [
        [waits(9_000), dead],
        [attempt(2, [1_000]), during("redis-pause", "node:1", 2_000, 19_000)],
        [dead, hold(3, 2_000, 0, { ...untraced, release: [2_100, 9_000] })],
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("NOSCRIPT", () => {
  const { said, story } = about(/forgotten script/);
  const call = (error = "NOSCRIPT") => answered(refused(2_000, 2_010, { outcome: "failed" }), "acquire", { error });
  const flush = (atMs, more?) => during("redis-script-flush", "node:1", atMs, undefined, more);
  const FORGOTTEN = "forgotten script";
  rule(
    "a NOSCRIPT error is tolerated if Redis lost its scripts during the lock call, or up to 50 ms before it",
    (fault) => said([call(), fault]),
    [flush(1_949), FORGOTTEN],
    [flush(1_950), ""],
    [flush(2_010), ""],
    [flush(2_011), FORGOTTEN],
    [flush(1_000, { doneAtNs: 1_950e6 }), ""],
    [during("redis-kill", "node:1", 1_000, 1_950), ""],
    [during("redis-pause", "node:1", 1_000, 1_950), FORGOTTEN],
  );
  test("only a NOSCRIPT error is reported as a failure to reload a Lua script", () =>
    expect(said(call("boom"))).toBe(""));
  test("the messages and timelines reported for unhandled NOSCRIPT errors match the snapshot", () =>
    expect(story(call())).toMatchSnapshot());
});

describe("the answer to a release", () => {
  const { said, story } = about(/released without|owner told|failed release freed|linearizability: broken/);
  const [WITHOUT, TOLD, FREED, BROKEN] = [
    "released without holding",
    "owner told it is not",
    "failed release freed the key",
    "broken assumption",
  ].map((name) => `warning: ${name}`);
  const answers = (outcome, atMs, more = {}) =>
    answered(hold(1, 100, 0, { keeps: true, release: [atMs, atMs + 10], ...more }), "release", {
      outcome,
      phase: outcome === "released" ? "ok" : "fail",
    });
  rule(
    'a release that returns "released" after its key is gone is reported',
    ([atMs, real]) => said(answers("released", atMs), { real }),
    [[1_100], ""],
    [[1_101], WITHOUT],
    [[1_150, true], ""],
    [[1_151, true], WITHOUT],
  );
  rule(
    "a release that succeeds after its key expired is not reported if the worker has another key, or the trace cannot tell",
    ([more, lock]) => said([answers("released", 2_000), more], { lock }),
    [[sent(1, 1_500, "SET k1 x NX PX 1000")], ""],
    [[sent(2, 1_500, "SET k1 x NX PX 1000")], WITHOUT],
    [[sent(1, 1_500, "SET k1 x NX PX 500")], WITHOUT],
    [[blind(500, 10)], ""],
    [[false, { tellsLoss: false }], ""],
  );
  rule(
    "the result that a release returns is checked only for a string key on a single server",
    ([events, nodes]) => said(events, { lock: { nodes } }),
    [[answers("released", 2_000, { nodes: [1, 2] }), 3], ""],
    [[[answers("released", 2_000, untraced), sent(1, 100, "HSETNX k1 a b"), sent(1, 100, "PEXPIRE k1 1000")], 1], ""],
  );
  rule(
    'a release that returns "not-owner" is reported if its key exists and its lease is valid',
    ([atMs, ttlMs, real]) => said(answers("not-owner", atMs, { ttlMs }), { real }),
    [[1_089, 2_000], TOLD],
    [[1_090, 2_000], ""],
    [[589, 500], TOLD],
    [[590, 500], ""],
    [[539, 500, true], TOLD],
    [[540, 500, true], ""],
  );
  rule(
    "a release that returns a failure is reported if it did delete the key",
    ([outcome, number, atMs, real]) => said([answers(outcome, 500), sent(number, atMs, "DEL k1")], { real }),
    [["failed", 1, 505], FREED],
    [["not-owner", 1, 505], TOLD],
    [["released", 1, 505], ""],
    [["failed", 2, 505], ""],
    [["failed", 1, 500], ""],
    [["failed", 1, 510], FREED],
    [["failed", 1, 511], ""],
    [["failed", 1, 560, true], FREED],
  );
  rule(
    'after Redis loses writes, a release result is reported only if it is "not-owner" within the lease',
    ([outcome, atMs, flushMs]) => said([answers(outcome, atMs, untraced), during("redis-flush", "node:1", flushMs)]),
    [["not-owner", 1_089, 200], BROKEN],
    [["not-owner", 1_090, 200], ""],
    [["released", 500, 200], ""],
    [["not-owner", 500, 99], ""],
    [["not-owner", 500, 510], BROKEN],
    [["not-owner", 500, 511], ""],
  );
  test("the messages and timelines reported for releases that return a wrong result match the snapshot", () =>
    expect(
      [
        answers("released", 2_000),
        answers("not-owner", 500),
        [answers("failed", 500), sent(1, 505, "DEL k1")],
        [answers("not-owner", 500), during("redis-flush", "node:1", 200)],
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("a worker that takes no job", () => {
  const { said, story, found } = about(/wedged/);
  const WEDGED = "wedged worker";
  /** A job waits in the queue from 1 s until worker 2, which has no other events, takes it. */
  const waits = (forMs, more = {}) => [arrival("j1", 1_000), execution({ worker: 2, deliver: 1_000 + forMs, ...more })];
  rule(
    "an idle worker counts as stuck once it leaves a job waiting for the queue's polling interval plus one second",
    (forMs) => said(waits(forMs)),
    [1_100, ""],
    [1_101, WEDGED],
  );
  rule(
    "before it counts as stuck, an idle worker gets extra time for faults that hit it, and for four CPU scheduling delays",
    ([forMs, more]) => said([waits(forMs), more]),
    [[1_300, during("worker-stop", "worker:1", 1_100, 1_300)], ""],
    [[1_301, during("worker-stop", "worker:1", 1_100, 1_300)], WEDGED],
    [[1_500, sample(1_500, 1, 100)], ""],
    [[1_501, sample(1_500, 1, 100)], WEDGED],
  );
  rule(
    "on BullMQ, which fetches several jobs before it starts one, only an undelivered job shows that a worker is stuck",
    (events) => said(events, { plan: { queue: { name: "bullmq", path: "/bullmq.js" } } }),
    [waits(2_600), ""],
    [waits(26_000), ""],
    [[arrival("j1", 1_000), sample(60_000, 1, 0)], WEDGED],
  );
  rule(
    "a waiting job shows that a worker is stuck only if any worker could have taken it",
    (events) => said(events),
    [waits(3_000, { attempt: 2 }), ""],
    [answered(waits(3_000).flat(), "deliver", { outcome: "redelivered" }), ""],
    [[waits(3_000), during("worker-stop", "worker:2", 1_100, 1_101)], ""],
    [[waits(3_000), during("worker-stop", "worker:3", 1_100, 1_101)], WEDGED],
    [answered(waits(3_000).flat(), "arrive", { phase: "fail" }), ""],
    [
      [
        execution({ worker: 3, attempt: 2, acquire: [5, 6], release: [7, 8] }),
        execution({ worker: 3, attempt: 2, deliver: 9_000 }),
        waits(3_000),
      ],
      WEDGED,
    ],
  );
  rule(
    "when looking for stuck workers, a job that is never delivered counts as waiting after the visibility timeout",
    (endMs) => said(arrival("j1", 1_000), { endMs }),
    [2_600, ""],
    [2_601, WEDGED],
  );
  const works = (steps) => execution({ worker: 1, job: "j0", deliver: 500, ...steps });
  rule(
    "a worker counts as able to take a job once its last one has ended, or if its concurrency allows another",
    ([steps, concurrency = 1]) => said([waits(3_000), works(steps)], { plan: { concurrency } }),
    [[{ acquire: [510, 520], release: [2_890, 2_900] }], ""],
    [[{ acquire: [510, 520], release: [2_890, 2_899] }], WEDGED],
    [[{ acquire: [510, 520] }], ""],
    [[{ acquire: [510, 520], release: [600] }], ""],
    [[{ acquire: [510, 520] }, 2], WEDGED],
    [[{}], WEDGED],
  );
  rule(
    "when looking for stuck workers, a worker's idle time ends when it shuts down or dies",
    ([outcome, atMs]) => said([waits(3_000), worker(atMs, outcome, { worker: 1 })]),
    [["stopping", 2_100], ""],
    [["stopping", 2_101], WEDGED],
    [["killed", 2_100], ""],
  );
  const second = (arrivesMs, takenMs) => [
    arrival("j2", arrivesMs),
    execution({ worker: 3, job: "j2", deliver: takenMs }),
  ];
  rule(
    "when looking for stuck workers, a worker's idle time continues as long as any job waits",
    (arrivesMs) =>
      found([waits(1_000), second(arrivesMs, 3_000)]).map(({ message, count }) => [
        message.match(/for (.*) while/)?.[1],
        count,
      ]),
    [1_999, [["2 s", 1]]],
    [2_001, []],
  );
  test("the messages and timelines reported for workers that stop taking jobs match the snapshot", () =>
    expect(story([arrival("j1", 1_000), execution({ worker: 1, deliver: 4_000 })])).toMatchSnapshot());
});

rule(
  "the progress property counts as tested once for each acquire, extend and release call",
  (events) => row("progress", events),
  [hold(1, 100, 500, { extend: [[200, 210]] }), 3],
  [[], has("not tested: No job arrived")],
);

rule(
  "acquires that throw after an outage are tolerated if the same process recovers within a call's time limit",
  ([grantMs, incarnation = 1, outage = during("redis-kill", "node:1", 100, 2_000)]) => {
    const tries = [2_100, 3_500, 5_000].flatMap((atMs, nth) =>
      attempt(1, [atMs, atMs], { outcome: "failed", attempt: nth + 2 }),
    );
    return about(/no grant/).said([
      outage,
      answered(tries, "acquire", { error: "offline" }),
      hold(1, grantMs, grantMs + 10, { incarnation }),
    ]);
  },
  [[8_000], ""],
  [[8_001], "no grant"],
  [[8_000, 2], "no grant"],
  [[8_000, 1, []], "no grant"],
);
