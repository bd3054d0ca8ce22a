import { describe, expect, test } from "vitest";
import { longestOrphanedKeyNs } from "../../../../harness/lock/checks/release.ts";
import { analyzeLockRound } from "../../../../harness/lock/checks/round.ts";
import { answered, attempt, blind, during, event, hold, script, sent, worker } from "../hand-written.ts";
import { about, has, row, rule, runWith } from "./rule.ts";

const { said, cause, story } = about(/^release$/);
const auto = { lock: { renewal: "auto" } };
/** Worker 1 is told at 200 ms that it lost its lock, and never releases it. */
const abandoned = (ttlMs, more = {}) => hold(1, 100, undefined, { lost: 200, ttlMs, ...more });
const refused = (fromMs, toMs = fromMs + 10, more = {}) => attempt(2, [fromMs, toMs], { job: "j2", ...more });
const oneCommand = { effects: { link: "interrupted", hitsOneCommand: true } };

describe("a key that nobody holds", () => {
  const [KEPT, BLOCKS] = ["warning: kept alive", "kept alive"];
  rule(
    "a lock key without a holder may stay for one TTL plus 100 ms, or plus a second on real servers",
    ([ttlMs, real]) => said([abandoned(ttlMs)], { real }),
    [[1_200, false], ""],
    [[1_201, false], KEPT],
    [[2_100, true], ""],
    [[2_101, true], KEPT],
  );
  rule(
    "a lock key without a holder may stay longer by its former holder's clock error",
    (ttlMs) => said([abandoned(ttlMs), worker(0, "clock", { worker: 1, detail: { boundNs: 20e6 } })]),
    [1_220, ""],
    [1_221, KEPT],
  );
  rule(
    "an orphaned lock key is timed only until the round ends",
    (endMs) => said([abandoned(5_000)], { endMs }),
    [1_300, ""],
    [1_301, KEPT],
  );
  rule(
    "a lock key does not count as orphaned while the worker that wrote it holds the lock again",
    ([number, fromMs]) => said([abandoned(2_000), hold(number, fromMs, 2_200, { job: "j3", nodes: [] })]),
    [[1, 300], ""],
    [[3, 300], KEPT],
    [[1, 2_100], KEPT],
  );
  rule(
    "an orphaned lock key may stay longer by the time that a fault stalled its server, a connection or a worker",
    ([name, target, forMs = 100, more]) => said([abandoned(1_300), during(name, target, 500, 500 + forMs, more)]),
    [["redis-pause", "node:1"], ""],
    [["redis-pause", "node:1", 99], KEPT],
    [["redis-pause", "node:2"], KEPT],
    [["partition", "worker:3"], ""],
    [["error-reply", "worker:3", 100, oneCommand], KEPT],
    [["worker-stop", "worker:3"], ""],
    [["worker-block", "worker:3"], ""],
    [["worker-kill", "worker:3"], KEPT],
    [["latency", "node:1"], KEPT],
  );
  rule(
    "an orphaned lock key is not timed after a step of its server's clock",
    (atMs) => said([abandoned(5_000), during("redis-clock", "node:1", atMs)]),
    [1_300, ""],
    [1_301, KEPT],
  );
  const blocks = (...events) => said([abandoned(4_900), events]);
  rule(
    "an orphaned lock key is a violation only if it causes a refusal after it should have expired",
    (call) => blocks(call),
    [refused(1_300), BLOCKS],
    [refused(1_299), KEPT],
    [refused(4_990), BLOCKS],
    [refused(4_991), KEPT],
    [refused(2_000, 2_010, { key: "k2" }), KEPT],
    [refused(2_000, 2_010, { reason: "done" }), KEPT],
    [refused(2_000, 2_010, { outcome: "failed" }), BLOCKS],
  );
  rule(
    "an orphaned lock key is a violation if it blocks an acquire for more than half a lease",
    ([asked, fromMs]) => blocks(hold(2, fromMs, 6_000, { asked, nodes: [] })),
    [[4_500, 5_100], KEPT],
    [[4_499, 5_100], BLOCKS],
    [[500, 1_800], KEPT],
    [[500, 1_801], BLOCKS],
  );
  rule(
    "an orphaned lock key is not blamed for a refusal while another worker held the lock",
    ([fromMs, toMs]) => blocks(refused(2_000), hold(3, fromMs, toMs, { nodes: [] })),
    [[1_900, 2_001], KEPT],
    [[1_900, 2_000], BLOCKS],
    [[2_009, 2_100], KEPT],
    [[2_010, 2_100], BLOCKS],
  );
  rule(
    "an orphaned lock key is not blamed on real servers for a refusal up to 50 ms before another worker's grant",
    (fromMs) => said([abandoned(4_900), refused(3_000), hold(3, fromMs, 3_200, { nodes: [] })], { real: true }),
    [3_059, KEPT],
    [3_060, BLOCKS],
  );
  rule(
    "an orphaned lock key is not blamed for a refusal during a fault, unless the fault hit another command",
    ([target, more, error]) =>
      blocks(answered(refused(2_000), "acquire", { error }), during("error-reply", target, 1_990, 2_020, more)),
    [["worker:2"], KEPT],
    [["worker:3"], BLOCKS],
    [["worker:2", oneCommand], BLOCKS],
    [["worker:2", oneCommand, "ERR"], KEPT],
  );

  const forever = (...events) => said([abandoned(0, { nodes: [] }), events]);
  const setNx = (value = "t1") => sent(1, 100, `SETNX k1 ${value}`);
  rule(
    "an orphaned lock key without a TTL is a warning, and a violation once it blocks an acquire",
    (events) => forever(events),
    [[setNx()], "warning: no TTL"],
    [[setNx(), refused(2_000)], "no TTL"],
    [[setNx(), during("redis-clock", "node:1", 500)], "warning: no TTL"],
  );
  rule(
    "an orphaned lock key without a TTL gets no warning if the lock may store its lease elsewhere",
    (events) => forever(events),
    [[setNx("1700000001100")], ""],
    [[setNx("170000000110")], "warning: no TTL"],
    [[sent(1, 100, "HSETNX k1 owner t1")], ""],
    [script(1, 100, "t1", "SETNX k1 t1"), ""],
    [[setNx(), sent(3, 9_000, "DEL k1")], ""],
    [[setNx("1700000001100"), refused(2_000)], "no TTL"],
  );
  const RENEWED = "renewed after a failed release";
  const renewing = (times, number = 1) => [
    abandoned(1_500),
    times.map((atMs) => sent(number, atMs, "PEXPIRE k1 1100")),
  ];
  rule(
    "an orphaned lock key counts as still renewed if its worker set the TTL twice, over more than a lease",
    (events) => said(events),
    [renewing([700, 1_201]), RENEWED],
    [renewing([700, 1_200]), KEPT],
    [renewing([1_201]), KEPT],
    [renewing([200, 1_201]), KEPT],
    [renewing([700, 1_201], 3), KEPT],
  );
  rule(
    "an orphaned lock key does not count as renewed by its worker's later acquire",
    ([number, key]) => said([renewing([700, 1_201]), attempt(number, [1_200, 1_202], { job: "j3", key })]),
    [[1, "k1"], KEPT],
    [[2, "k1"], RENEWED],
    [[1, "k2"], RENEWED],
  );
  const marked = (atMs, real = false) =>
    said([hold(1, 100, 200, { keeps: true }), sent(1, atMs, "PEXPIRE k1 9000")], { real });
  rule(
    "a key counts as deliberately kept, not orphaned, if the release set its last TTL",
    ([atMs, real]) => marked(atMs, real),
    [[200], ""],
    [[201], KEPT],
    [[199], KEPT],
    [[250, true], ""],
    [[251, true], KEPT],
  );
  const beside = (...commands) => said([hold(1, 100, 200), commands]);
  rule(
    "a key can count as an orphaned lock only if it was written in the same way as a holder's key",
    (events) => beside(events),
    [sent(3, 500, "SET k1 x NX PX 5000"), KEPT],
    [sent(3, 500, "SET k1 x PX 5000"), ""],
    [sent(3, 500, "SET k1:note x NX PX 5000"), ""],
    [sent(3, 500, "SETNX k1 x"), ""],
    [sent(0, 500, "SET k1 x NX PX 5000", { by: "fault" }), ""],
    [sent(1, 200, "SET k1 x NX PX 5000"), ""],
    [sent(3, 200, "SET k1 x NX PX 5000"), KEPT],
  );
  rule(
    "if no acquire succeeded, a string or set can count as an orphaned lock, but a sorted set cannot",
    (text) => said([script(3, 500, "x", "EXISTS k1", text, "PEXPIRE k1 5000")]),
    ["SET k1 x", KEPT],
    ["SADD k1 x", KEPT],
    ["ZADD k1 1 x", ""],
  );
  test("the longest time that a key stayed in Redis without a holder is reported as a metric", () => {
    const { armRounds, plan } = runWith([abandoned(1_500), hold(2, 3_000, 3_100)]);
    expect(longestOrphanedKeyNs(analyzeLockRound(armRounds[0]!, plan))).toBe(1_400e6);
  });
  test("the messages and timelines reported for orphaned lock keys match the snapshot", () =>
    expect(
      [
        [abandoned(4_900), refused(2_000)],
        [hold(1, 100, 200, { keeps: true }), sent(1, 150, "PERSIST k1")],
        renewing([700, 1_201]),
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("a key that a release leaves", () => {
  const [LEFT, BLOCKS] = ["warning: left by a release", "left by a release"];
  const keeps = (toMs, more = {}) => hold(1, 100, toMs, { keeps: true, ...more });
  rule(
    "a key that a release leaves in Redis is reported if it stays for half a lease, or one second, after release returns",
    ([release, ttlMs = 1_000]) => said([keeps(0, { release, ttlMs })], { plan: { ttlMs } }),
    [[[200, 600]], ""],
    [[[200, 599]], LEFT],
    [[[200, 4_100], 5_000], ""],
    [[[200, 4_099], 5_000], LEFT],
    [[[200]], ""],
  );
  rule(
    "a delayed Redis reply excuses a key that a release left behind only if the delay was long, or the release stopped waiting for the reply",
    ([untilMs, release]) => {
      const [inject, heal] = during("pause-between", "client:1", 150, untilMs);
      const hit = { ...heal, detail: { ...heal.detail, hits: [{ source: "client:1", atNs: 201e6 }] } };
      return said([keeps(0, { release }), inject, hit]);
    },
    [[450, [200, 450]], LEFT],
    [[451, [200, 451]], ""],
    [[450, [200, 400]], ""],
  );
  rule(
    "a key that a release leaves in Redis is a violation if it causes a refusal after release returns",
    (fromMs) => said([keeps(0, { release: [200, 300] }), refused(fromMs)]),
    [300, BLOCKS],
    [299, LEFT],
  );
  rule(
    "a key that a release leaves in Redis is not reported if any fault occurred between the acquire and its expiry",
    ([fromMs, toMs]) => said([keeps(200), during("latency", "node:1", fromMs, toMs)]),
    [[50, 100], ""],
    [[50, 99], LEFT],
    [[1_100, 1_200], ""],
    [[1_101, 1_200], LEFT],
  );
  rule(
    "a key that a release leaves in Redis is not reported if release threw after a command or a fault, kept it on purpose, or it was deleted before expiring",
    (events) => said(events),
    [[answered(keeps(200), "release", { error: "boom" }), sent(1, 200, "GET k1")], ""],
    [[answered(keeps(200), "release", { error: "boom" }), during("reset", "client:1", 10, 20)], ""],
    [answered(keeps(200), "release", { error: "boom" }), LEFT],
    [[keeps(200), sent(1, 200, "PEXPIRE k1 900")], ""],
    [[keeps(200), sent(3, 1_000, "DEL k1")], ""],
    [keeps(200), LEFT],
  );
  rule(
    "a key that a release leaves in Redis is reported on three servers only if it stays on a majority",
    (deleted) =>
      said([keeps(200, { nodes: [1, 2, 3] }), deleted.map((node) => sent(1, 200, "DEL k1", { node }))], {
        lock: { nodes: 3 },
      }),
    [[1], LEFT],
    [[1, 2], ""],
  );
  const skip = (error) => event([150, "skip", "info", { worker: 1, incarnation: 1, execution: "j1/1@1.1", error }]);
  const wrong = (number, atMs) => sent(number, atMs, "DELEX k1 IFEQ other");
  const NONE = "observed: During the release call, no command for the key reached Redis.";
  rule(
    "a key that a release leaves in Redis is diagnosed from the commands that the release sent",
    (more) => cause([keeps(200), more]),
    [wrong(1, 200), has("observed: DELEX k1 IFEQ other did not delete")],
    [sent(1, 200, "GET k1"), has("GET k1 did not delete")],
    [[sent(1, 200, "GET k1"), wrong(1, 200)], has("DELEX k1 IFEQ other did not delete")],
    [wrong(1, 201), NONE],
    [sent(1, 201, "SET k1 next NX PX 1000"), NONE],
    [wrong(2, 200), NONE],
    [skip("boom"), has("observed: The job had thrown")],
    [[skip(undefined)].flat().map((event) => ({ ...event, outcome: "stale" })), has("observed: The job had thrown")],
    [skip(undefined), NONE],
  );
  test("the messages and timelines reported for keys that a release leaves in Redis match the snapshot", () =>
    expect(
      [[refused(300)], [wrong(1, 200)], [skip("boom")]].map((more) => story([keeps(200), more])).join("\n\n"),
    ).toMatchSnapshot());
});

describe("after the release", () => {
  const AFTER = "warning: renewal after release";
  const again = (number = 1, value = "t1") => sent(number, 300, `SET k1 ${value} NX PX 1000`);
  rule(
    "a former holder that writes its token to Redis again after the release is reported",
    (events) => said([hold(1, 100, 200), events]),
    [[again()], AFTER],
    [[again(2)], ""],
    [[again(1, "t9")], ""],
    [[again(), sent(1, 400, "DEL k1")], ""],
    [[again(), attempt(1, [290, 310], { job: "j3", outcome: "failed" })], "warning: left by a refusal"],
    [[again(), refused(290)], AFTER],
    [script(1, 300, "t1", "SET k1 t1 NX PX 1000"), ""],
  );
  rule(
    "a key that its former holder recreates is reported only if the release had reached that server",
    (first) => said([first, again()]),
    [[hold(1, 100, 200, { keeps: true }), sent(1, 200, "DEL k1")], ""],
    [[abandoned(1_000), sent(1, 200, "DELEX k1 IFEQ t1")], ""],
    [hold(1, 100, 200), AFTER],
  );
  const renews = (atMs, more: unknown[] = [], setting = auto) =>
    said([hold(1, 100, 200), sent(1, atMs, "PEXPIRE k1 1000"), more] as never, setting);
  rule(
    "a former holder's command on the key is reported from 50 ms to one TTL after the release",
    ([atMs, real]) => renews(atMs, [], { ...auto, real } as never),
    [[249], ""],
    [[250], AFTER],
    [[1_200], AFTER],
    [[1_201], ""],
    [[299, true], ""],
    [[300, true], AFTER],
  );
  rule(
    "a command on the key after its release is reported only for a lock that renews",
    (renewal) => renews(500, [], { lock: { renewal } }),
    ["manual", AFTER],
    ["none", ""],
  );
  rule(
    "a command on the key after its release is not reported if a fault or another call in the same worker explains it",
    (more) => renews(500, more),
    [during("partition", "worker:1", 300, 400), ""],
    [during("partition", "worker:2", 300, 400), AFTER],
    [during("partition", "worker:1", 150, 200), AFTER],
    [attempt(1, [499, 510], { job: "j3" }), ""],
    [attempt(1, [500, 510], { job: "j3" }), AFTER],
    [attempt(1, [400, 510], { job: "j3", key: "k2" }), AFTER],
    [refused(400), AFTER],
    [attempt(1, [150, 199], { job: "j3" }), AFTER],
    [attempt(1, [150, 200], { job: "j3" }), ""],
    [hold(1, 50, 900, { job: "j3", nodes: [] }), ""],
  );
  rule(
    "a command on the key after its release is not reported if an extend was in flight, or the key was deleted late",
    (first) => said([first, sent(1, 500, "PEXPIRE k1 1000")], auto),
    [hold(1, 100, 200, { extend: [[190, 450]] }), AFTER],
    [hold(1, 100, 200, { extend: [[190, 451]] }), ""],
    [[hold(1, 100, 200, { keeps: true }), sent(1, 201, "DEL k1")], ""],
    [answered(hold(1, 100, 200), "release", { phase: "fail" }), ""],
  );
  test("the messages and timelines reported for commands sent after a release match the snapshot", () =>
    expect(
      [story([hold(1, 100, 200), again()]), story([hold(1, 100, 200), sent(1, 500, "PEXPIRE k1 1000")], auto)].join(
        "\n\n",
      ),
    ).toMatchSnapshot());
});

describe("the key of a refused acquire", () => {
  const [LEFT, LATE, QUORUM] = ["left by a refusal", "taken after giving up", "left after a refusal"].map(
    (name) => `warning: ${name}`,
  );
  const set = (atMs) => sent(2, atMs, "SET k1 t2 NX PX 1000");
  const call = refused(2_000);
  const three = { lock: { nodes: 3 } };
  rule(
    "a key left by a refused acquire is classified by whether it was written during the call or after it",
    ([atMs, real]) => said([call, set(atMs)], { real }),
    [[1_999], ""],
    [[2_010], LEFT],
    [[2_011], LATE],
    [[12_000], LATE],
    [[2_060, true], LEFT],
    [[2_061, true], LATE],
  );
  rule(
    "a key left by a refused acquire is a violation if it was written well after the call, and blocks another acquire",
    ([atMs, askedMs, outcome = "refused"]) =>
      said([refused(2_000, 2_010, { outcome }), set(atMs), attempt(3, [askedMs, askedMs + 10])]),
    [[2_110, 2_500], LATE],
    [[2_111, 2_500], "taken after giving up"],
    [[2_111, 2_500, "failed"], "taken after giving up"],
    [[12_000, 12_500], "taken after giving up"],
    [[2_111, 3_200], LATE],
  );
  rule(
    "a key left by a refused acquire is a violation if it blocks another acquire, unless a fault or a slow call on real servers may have caused it",
    ([events, real]) => said([events, set(2_005), attempt(3, [2_500, 2_510])], { real }),
    [[call], "left by a refusal"],
    [[refused(2_000, 2_010, { outcome: "failed" })], "left by a refusal"],
    [[[call, during("partition", "worker:2", 900, 1_001)]], LEFT],
    [[refused(2_000, 2_049), true], "left by a refusal"],
    [[refused(2_000, 2_050), true], LEFT],
  );
  rule(
    "a key left by a refused acquire is attributed to its worker's acquire that was refused or threw before the expiry",
    (calls) => said([calls, set(2_005)]),
    [refused(2_000, 3_004), "left by a refusal"],
    [refused(2_000, 3_005), ""],
    [refused(2_000, 2_010, { outcome: "failed" }), LEFT],
    [refused(2_000, 2_010, { key: "k2" }), ""],
    [attempt(3, [2_000, 2_010]), ""],
    [[call, refused(2_001, 2_010, { job: "j3", outcome: "failed" })], LEFT],
    [[refused(1_500, 1_510, { job: "j3", outcome: "failed" }), refused(1_600)], LATE],
  );
  rule(
    "a key left by a refused acquire is not reported if its worker held or deleted it",
    (more) => said([call, set(2_005), more]),
    [hold(2, 3_004, 3_100, { job: "j3", nodes: [] }), ""],
    [hold(2, 3_005, 3_100, { job: "j3", nodes: [] }), LEFT],
    [hold(2, 1_900, 2_006, { job: "j3", nodes: [] }), ""],
    [hold(2, 1_900, 2_004, { job: "j3", nodes: [] }), LEFT],
    [hold(3, 2_100, 2_200, { nodes: [] }), LEFT],
    [[sent(2, 2_500, "DEL k1")], ""],
  );
  rule(
    "a fault up to one TTL before a refused acquire explains its leftover key only if the key was written after the call",
    ([atMs, toMs]) => said([call, set(atMs), during("partition", "worker:2", 900, toMs)]),
    [[2_100, 1_001], ""],
    [[2_100, 1_000], LATE],
    [[2_005, 1_001], LEFT],
  );
  const pause = during("redis-pause", "node:1", 1_500, 1_600);
  const cleanUp = (node, value = "t2") => sent(2, 3_500, `DELEX k1 IFEQ ${value}`, { node });
  rule(
    "a key left by a refused quorum acquire is tolerated only after a fault that may hide an attempt to delete it",
    (more) => said([call, set(2_005), more], three),
    [[], QUORUM],
    [pause, QUORUM],
    [during("partition", "worker:2", 1_500, 1_600), ""],
    [during("worker-stop", "worker:2", 1_500, 1_600), ""],
    [during("worker-clock", "worker:2", 1_500, 1_600), ""],
    [during("redis-kill", "node:2", 1_500, 1_600), ""],
    [[pause, cleanUp(1)], ""],
    [[pause, cleanUp(2)], QUORUM],
    [[pause, cleanUp(1, "t9")], QUORUM],
    [[cleanUp(1)], QUORUM],
  );
  const lostReply = during("reset", "client:2", 2_005, 2_007);
  test("the messages and timelines reported for keys left by a refused acquire match the snapshot", () =>
    expect(
      [
        story([call, lostReply, set(2_005), set(2_008)]),
        story([call, set(2_100)]),
        story([call, set(2_005)], three),
      ].join("\n\n"),
    ).toMatchSnapshot());
});

describe("a lease that is too long", () => {
  const leases = ([first, ...later], number = 1) => [
    hold(1, 100, 900, { ttlMs: first }),
    later.map((ttlMs, at) => sent(number, 200 + 100 * at, `PEXPIRE k1 ${ttlMs}`)),
  ];
  const GROWING = "warning: growing lease";
  rule(
    "a lease is reported as too long if it is a hundred times the requested TTL, or exactly a thousand times if the lock may choose its own",
    ([ttlMs, lock]) => said(leases([ttlMs]), { lock }),
    [[99_999], ""],
    [[100_000], "long lease"],
    [[100_000, auto.lock], ""],
    [[100_000, { lease: "own" }], ""],
    [[1e6, auto.lock], "long lease"],
    [[1e6 + 1, auto.lock], ""],
  );
  rule(
    "renewals are reported if they set a thousand times the first TTL, or double it over three increases",
    (ttls) => said(leases(ttls)),
    [[1_000, 1e6], "wrong unit"],
    [[1_000, 999_999], ""],
    [[1_000, 1_300, 1_600, 2_000], GROWING],
    [[1_000, 1_300, 1_600, 1_999], ""],
    [[1_000, 1_600, 1_600, 2_000], ""],
    [[1_000, 1_000, 1_600, 2_000], ""],
    [[1_000, 1_600, 2_000], ""],
  );
  rule(
    "the check for overlong leases considers only relative TTLs that the holder set while holding the lock",
    (events) => said(events),
    [leases([1_000, 1e6], 2), ""],
    [[leases([1_000]), sent(1, 200, "PEXPIREAT k1 1000200")], ""],
    [[sent(1, 900, "PEXPIRE k1 1000000"), leases([1_000])], ""],
    [[sent(1, 899, "PEXPIRE k1 1000000"), leases([1_000])], "wrong unit"],
  );
  test("the messages and timelines reported for overlong leases match the snapshot", () =>
    expect(
      [[1e6], [1_000, 1e6], [1_000, 1_300, 1_600, 2_000]].map((ttls) => story(leases(ttls as never))).join("\n\n"),
    ).toMatchSnapshot());
});

describe("a property that depends on the lock's Redis keys", () => {
  const traced = { plan: { trace: true } };
  const untraced = hold(1, 100, 200, { nodes: [] });
  rule(
    "a property that depends on the lock's Redis keys passes only for a lock that stores keys, in a run with a command trace",
    ([events, setting]) => row("release", events, setting),
    [[hold(1, 100, 200), {}], 1],
    [[untraced, {}], "left out: no command trace"],
    [[hold(1, 100, 200), { lock: { decides: false } }], "left out: the lock stores no keys of its own in Redis"],
    [[hold(1, 100, 200), { lock: { usesRedis: false } }], has("no keys of its own")],
  );
  rule(
    "a property that depends on the lock's Redis keys passes only if the trace shows a key being deleted or expiring",
    (events) => row("release", events, traced),
    [
      [hold(1, 100, 200), blind(160, 10)],
      has("not tested: Holdfast could not see when the lock keys were deleted or expired"),
    ],
    [[hold(1, 100, 200), blind(260, 10)], 1],
    [untraced, has("Holdfast recorded no Redis commands from the lock")],
    [[untraced, sent(1, 100, "GET k1")], expect.stringMatching(/written during acquire\.$/)],
    [[untraced, sent(1, 100, "INCR k1")], has("The lock sends INCR.")],
    [[hold(1, 100, 200), sent(1, 150, "APPEND k1 x")], has("The lock sends APPEND.")],
  );
});
