import { describe, expect, test } from "vitest";
import { answered, blind, during, hold, sent, watching, worker } from "../hand-written.ts";
import { about, has, rule } from "./rule.ts";

const { said, cause, story } = about(/^valid grant$/);
const remote = (number, boundMs) => worker(0, "clock", { worker: number, detail: { boundNs: boundMs * 1e6 } });
const three = { lock: { nodes: 3 } };
const real = { real: true };

describe("a grant without its key", () => {
  const keyless = (more = {}) => hold(2, 2_010, 2_100, { asked: 2_000, nodes: [], ...more });
  const seen = hold(1, 100, 200);
  const [NO_KEY, OTHERS] = ["no key", "another's key"];
  rule(
    "an acquire that succeeds without writing its key is reported only if the command trace would have shown that write",
    ([more, lock]) => said([keyless(), more], { lock }),
    [[seen], NO_KEY],
    [[watching(0)], NO_KEY],
    [[[]], ""],
    [[sent(1, 5, "GET k1")], ""],
    [[seen, { decides: false }], ""],
    [[hold(1, 100, 200, { key: "k2" })], NO_KEY],
  );
  const hashed = [hold(1, 100, 200, { key: "k2", nodes: [] }), sent(1, 100, "SET 9f t1 NX PX 1000", { key: "k2" })];
  rule(
    "if a lock hashes its key names, an acquire is reported as lacking its key only if the command trace can identify that key",
    (more) => said([keyless(), hashed, more]),
    [[], ""],
    [sent(2, 2_005, "GET 7a"), NO_KEY],
    [watching(0), NO_KEY],
  );
  rule(
    "an acquire that succeeds without writing its key is not reported if the trace has a gap during the call, with a margin on real servers",
    ([atMs, setting]) => said([seen, keyless(), blind(atMs + 5, 5, 2), blind(atMs + 5, 5)], setting),
    [[2_010], ""],
    [[2_011], NO_KEY],
    [[2_160, real], ""],
    [[2_161, real], NO_KEY],
  );
  rule(
    "an acquire that succeeds without writing its key is still reported if the trace's gap ended before the call",
    ([atMs, more, setting]) => said([watching(0), keyless(), blind(atMs, 5), more], setting),
    [[2_000], ""],
    [[1_999], NO_KEY],
    [[1_980, remote(2, 20)], ""],
    [[1_950, false, real], ""],
    [[1_949, false, real], NO_KEY],
  );
  rule(
    "an acquire that succeeds without writing its key is reported with the other worker's key, if that worker held it throughout the call",
    (first) => said([first, keyless()]),
    [hold(1, 1_500, 2_011), OTHERS],
    [hold(1, 1_500, 2_010), ""],
    [hold(1, 1_500, 2_010, { keeps: true }), ""],
    [hold(1, 1_010, 3_000), ""],
    [hold(2, 1_500, 2_500, { job: "j1" }), ""],
    [[hold(1, 1_500, 2_500), sent(1, 1_600, "PEXPIRE k1 1000")], OTHERS],
    [[hold(1, 1_500, 2_500), sent(1, 1_600, "PEXPIRE k1 1000"), sent(2, 2_005, "PEXPIRE k1 1000")], ""],
    [[seen, sent(1, 1_500, "SET k1 x NX PX 1000")], ""],
    [[hold(1, 1_500, 2_500, { nodes: [] }), sent(1, 1_500, "HSETNX k1 a b")], ""],
  );
  const rivals = (number) => sent(number, 1_500, "SET k1 x NX PX 505", { node: 2, by: "10.0.0.9:1" });
  rule(
    "a quorum acquire is reported as lacking a majority if the other servers had no key, or a rival's",
    ([nodes, more]) => said([keyless({ nodes }), more], three),
    [[[1, 2]], ""],
    [[[1]], "no majority"],
    [[[1], rivals(1)], "no majority"],
    [[[1], rivals(2)], ""],
    [[[1], hold(1, 1_500, 2_005, { nodes: [2, 3] })], "no majority"],
    [[[1], blind(2_005, 5, 2)], ""],
  );
  const rival = hold(1, 1_500, 2_500);
  const set = (number) => sent(number, 2_005, "SET k1 t2 NX PX 1000");
  const fault = during("partition", "worker:2", 2_001, 2_009);
  rule(
    "an acquire that succeeds without writing its key is diagnosed as ignoring a Redis reply or error",
    (more) => cause([rival, keyless(), more]),
    [set(2), has("proven: SET k1 t2 NX PX 1000 wrote nothing")],
    [set(3), has("without writing to Redis")],
    [sent(2, 2_005, "GET k1"), has("without writing to Redis")],
    [fault, has("observed: The lock was granted during the fault partition")],
  );
  test("the messages and timelines reported for acquires that succeed without a key match the snapshot", () =>
    expect(
      [story([rival, keyless(), set(2)]), story([seen, keyless(), fault]), story(keyless({ nodes: [1] }), three)].join(
        "\n\n",
      ),
    ).toMatchSnapshot());
});

describe("a grant after its lease", () => {
  const [LIMIT, DEAD] = ["late grant: dead grant", "dead grant"];
  const late = (fromMs, more = {}) => hold(1, fromMs, 2_000, { asked: 100, ...more });
  rule(
    "an acquire that returns an expired lease is reported once the key has expired, allowing for clock errors",
    ([fromMs, more, setting]) => said([late(fromMs), more], setting),
    [[1_100], ""],
    [[1_101], LIMIT],
    [[1_150, false, real], ""],
    [[1_151, false, real], LIMIT],
    [[1_120, remote(1, 20)], ""],
    [[1_121, remote(1, 20)], LIMIT],
  );
  rule(
    "an acquire that returns an expired lease is not reported after a server clock jump, or if the key was deleted",
    (more) => said([late(1_500), more]),
    [during("redis-clock", "node:1", 1_500), ""],
    [during("redis-clock", "node:1", 1_501), LIMIT],
    [during("redis-clock", "node:2", 500), LIMIT],
    [sent(2, 500, "DEL k1"), ""],
  );
  const stop = (fromMs) => during("worker-stop", "worker:1", fromMs, 1_600);
  const holdsReplies = (fromMs, toMs) => during("partition", "worker:1", fromMs, toMs);
  rule(
    "an acquire that returns an expired lease is a violation for a quorum lock, unless the worker was paused after the last reply",
    ([faults, real]) =>
      said([late(1_500, { nodes: [1, 2] }), sent(1, 200, "SET k1 t1 NX PX 1000", { node: 3 }), faults], {
        ...three,
        real,
      }),
    [[[]], DEAD],
    [[stop(200)], LIMIT],
    [[stop(199)], DEAD],
    [[stop(150), true], LIMIT],
    [[stop(1_500)], LIMIT],
    [[stop(1_501)], DEAD],
    [[[stop(300), holdsReplies(300, 400)]], DEAD],
    [[[stop(300), holdsReplies(301, 400)]], LIMIT],
    [[[stop(300), holdsReplies(250, 300)]], LIMIT],
  );
  test("the messages and timelines reported for acquires that return an expired lease match the snapshot", () =>
    expect(story([late(1_500)])).toMatchSnapshot());
});

describe("a lease that is shorter than promised", () => {
  const [SHORT, LONG] = ["short lease", "long promise"];
  const given = (ttlMs, grant = {}) => hold(1, 100, 200, { ttlMs, grant });
  const until = (validUntilMs) => ({ wallMs: 0, validUntilMs });
  const moved = (writtenMs, ttlMs) => [
    hold(1, 500, 600, { asked: 100, nodes: [] }),
    sent(1, writtenMs, `SET draft t1 PX ${ttlMs}`, { key: null }),
    {
      ...sent(1, 500, "RENAMENX draft k1"),
      detail: { ...sent(1, 500, "RENAMENX draft k1").detail, physicalKey: "k1" },
    },
  ];
  rule(
    "a lock's lease is measured from the command that set the TTL, even if the key was renamed afterwards",
    ([writtenMs, ttlMs]) => said(moved(writtenMs, ttlMs)),
    [[100, 1_000], ""],
    [[100, 899], SHORT],
    [[99, 1_000], SHORT],
  );
  rule(
    "a lease that is shorter than requested is reported if it is short by more than 5% plus 50 ms",
    (ttlMs) => said(given(ttlMs)),
    [900, ""],
    [899, SHORT],
  );
  rule(
    "a lease that is shorter than requested is reported only for a lock that promises the requested TTL",
    ([lock, grant]) => said(given(500, grant), { lock }),
    [[{ renewal: "auto" }], ""],
    [[{ lease: "own" }], ""],
    [[{ lease: "own", keepsTtl: true }], SHORT],
    [[{}, { detail: { watchesLease: true } }], ""],
    [[{}, until(500)], ""],
    [[{}, until(1_000)], SHORT],
  );
  rule(
    "a lease that is shorter than requested is judged by the last relative TTL before the grant",
    ([atMs, text, setting]) => said([given(1_000), sent(1, atMs, text)], setting),
    [[100, "PEXPIRE k1 500"], SHORT],
    [[101, "PEXPIRE k1 500"], ""],
    [[150, "PEXPIRE k1 500", real], SHORT],
    [[100, "PEXPIREAT k1 600"], ""],
    [[100, "SET k1 t1 PXAT 600"], ""],
    [[100, "PERSIST k1"], ""],
  );
  rule(
    "the expiry that a lock reports (validUntil) may exceed the key's expiry by 10 ms plus clock errors",
    ([validMs, more, setting]) => said([given(1_000, until(validMs)), more], setting),
    [[1_010], ""],
    [[1_011], LONG],
    [[1_060, false, real], ""],
    [[1_061, false, real], LONG],
    [[1_030, remote(1, 20)], ""],
    [[1_031, remote(1, 20)], LONG],
  );
  rule(
    "the expiry that a lock reports (validUntil) is not checked after a clock fault",
    ([name, atMs]) => said([given(1_000, until(2_000)), during(name, "worker:1", atMs)]),
    [["worker-clock", 100], ""],
    [["worker-clock", 101], LONG],
    [["worker-slow", 50], LONG],
  );
  test("the messages and timelines reported for leases that are shorter than promised match the snapshot", () =>
    expect([story(given(500)), story(given(1_000, until(1_300)))].join("\n\n")).toMatchSnapshot());
});

describe("a lease that was counted from before the wait", () => {
  const USED_UP = "used-up lease";
  const isUsedUp = (history, setting?) => said(history, setting).includes(USED_UP);
  const waited = (untilMs, validUntilMs) =>
    hold(1, untilMs, untilMs + 100, { asked: 0, written: untilMs, grant: { validUntilMs, wallMs: untilMs } });
  rule(
    "a lock that starts its lease before waiting for the key is reported if validUntil had passed at the last attempt, after a wait longer than the TTL",
    ([untilMs, validUntilMs]) => isUsedUp(waited(untilMs, validUntilMs)),
    [[1_500, 1_000], true],
    [[1_500, 1_501], false],
    [[900, 800], false],
  );
  rule(
    "a lock that starts its lease before waiting for the key is reported if the lock sent Redis an expiry time in the past",
    (expiryMs) =>
      isUsedUp([hold(1, 1_500, 1_600, { asked: 0, nodes: [] }), sent(1, 1_500, `SET k1 t1 NX PXAT ${expiryMs}`)]),
    [1_000, true],
    [2_500, false],
  );
  rule(
    "a lock that starts its lease before waiting for the key is not reported if a fault or the machine may have delayed the call",
    ([more, setting]) => isUsedUp([waited(1_500, 1_000), more], setting),
    [[during("worker-stop", "worker:1", 10, 1_400)], false],
    [[during("worker-stop", "worker:1", 1_550, 1_560)], true],
    [[false, real], false],
  );
});

describe("a key that the lock does not declare", () => {
  const unnamed = (events) => events.map((one) => (one.op === "trace" ? { ...one, key: undefined } : one));
  const seen = hold(1, 100, 200);
  const next = hold(2, 2_020, 2_100, { asked: 2_007, written: 2_015, job: "j3", key: "k3" });
  rule(
    "a Redis key that the lock does not declare is attributed to an acquire that returned just before it was traced, even during the worker's next acquire",
    (more) => {
      const short = hold(2, 2_005, 2_100, { asked: 2_000, written: 2_008, key: "k2", ...more });
      return said([seen, short, next].map(unnamed), { real: true });
    },
    [{}, ""],
    [{ nodes: [] }, "no key"],
  );
});

rule(
  "a lock's retry of a job is a violation if the lock's key was already deleted and the worker did not acquire it again",
  ([afterMs, more = []]) =>
    said([
      answered(hold(1, 100, 210, { release: [200, 500] }), "release", { detail: { retriedAfterNs: afterMs * 1e6 } }),
      more,
    ]),
  [[10], ""],
  [[11], "unlocked retry"],
  [[200, sent(1, 390, "SET k1 again NX PX 1000")], ""],
  [[200, hold(2, 390, 450)], "unlocked retry"],
  [[200, during("worker-clock", "worker:1", 150, 450)], ""],
);
