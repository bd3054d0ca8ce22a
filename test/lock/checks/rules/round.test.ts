import { describe, expect, test } from "vitest";
import { analyzeLockRound } from "../../../../harness/lock/checks/round.ts";
import { attempt, command, fault, hold, script, sent, worker } from "../hand-written.ts";
import { about, rule, runWith, strengthOf } from "./rule.ts";

function roundOf(events, setting?) {
  const { armRounds, plan } = runWith(events, setting);
  return analyzeLockRound(armRounds[0]!, plan);
}
const real = { real: true };

describe("matching a holder to its Redis key", () => {
  /** Returns the Redis entries that are attributed to job j1's hold, whose acquire lasts from 100 to 200 ms. */
  const claimed = (events, setting?, token?) => {
    const round = roundOf([hold(1, 200, 900, { asked: 100, nodes: [], grant: { token } }), events], setting);
    return round
      .entriesOf(round.holds.find(({ execution }) => execution.job === "j1")!)
      .map(({ member, value }) => member || value)
      .join();
  };
  const set = (atMs, value = "a", number = 1, key = "k1") => sent(number, atMs, `SET ${key} ${value} NX PX 1000`);
  const remote = worker(0, "clock", { worker: 1, detail: { boundNs: 20e6 } });
  rule(
    "matching a lock holder to its Redis key takes the key that its worker wrote during the acquire, allowing for clock errors",
    ([events, setting]) => claimed(events, setting),
    [[set(99)], ""],
    [[set(100)], "a"],
    [[set(200)], "a"],
    [[set(201)], ""],
    [[set(250), real], "a"],
    [[set(251), real], ""],
    [[[set(80), remote]], "a"],
    [[[set(220), remote]], "a"],
    [[set(150, "a", 2)], ""],
  );
  rule(
    "matching a lock holder to its Redis key prefers a conditional write, a write before the grant, and a key that was not rolled back",
    ([events, setting]) => claimed(events, setting),
    [[[set(150), sent(1, 160, "SET note b PX 1000")]], "a"],
    [[[set(150), set(160, "b", 1, "other")]], "a,b"],
    [[[set(200), set(201, "b", 1, "other")], real], "a"],
    [[[set(150), set(160, "b", 1, "other"), sent(1, 200, "DEL other")]], "a"],
    [[[set(150), set(160, "b", 1, "other"), sent(1, 201, "DEL other")]], "a,b"],
    [[[set(150), sent(1, 160, "DEL k1")]], "a"],
  );
  rule(
    "matching a lock holder to its Redis key prefers the key that contains the holder's token",
    (token) => claimed([set(150), set(160, "b", 1, "other")], {}, token),
    ["a", "a"],
    ["b", "b"],
    ["c", "a,b"],
  );
  rule(
    "matching a lock holder to its Redis key takes the last of several acquire attempts",
    (ttlMs) => claimed([sent(1, 110, `SET other a NX PX ${ttlMs}`), set(150, "b")]),
    [39, "b"],
    [40, "a,b"],
  );
  const stolen = [set(110), sent(2, 120, "DEL k1")];
  rule(
    "matching a lock holder to its Redis key skips a key that another worker removed before a retry, unless it has the token",
    ([more, token]) => claimed([stolen, more], {}, token),
    [[[]], "a"],
    [[sent(1, 130, "GET k1")], ""],
    [[sent(2, 130, "GET k1")], "a"],
    [[sent(1, 130, "GET k1"), "a"], "a"],
  );
  rule(
    "matching a lock holder to its Redis key skips a key written by another job's release in the same worker",
    ([number, release]) => claimed([hold(number, 10, 0, { job: "j0", nodes: [], release }), set(150)]),
    [[1, [150, 150]], ""],
    [[1, [140]], ""],
    [[1, [151, 160]], "a"],
    [[1, [140, 149]], "a"],
    [[2, [140, 160]], "a"],
  );
  rule(
    "a SET NX sent during another job's release counts as an acquire if earlier holders used the same Redis key",
    (earlier) => claimed([earlier, hold(1, 10, 0, { job: "j0", nodes: [], release: [140, 160] }), set(150)]),
    [hold(2, 3, 5, { job: "j9" }), "a"],
    [[], ""],
  );
  rule(
    "a metadata key is not mistaken for the lock's key, even if that key was written during another job's release",
    (release) => claimed([hold(1, 10, 0, { job: "j0", nodes: [], release }), set(150), sent(1, 170, "SET note b")]),
    [[140, 149], "a"],
    [[140, 160], ""],
  );
  rule(
    "on real servers, a key is matched to neither of a worker's two concurrent holders if both were acquiring when it was written",
    ([number, asked, grantMs]) =>
      claimed([set(190), hold(number, grantMs, 990, { job: "j2", asked, nodes: [] })], real),
    [[1, 120, 220], ""],
    [[1, 195, 220], "a"],
    [[1, 120, 950], "a"],
    [[2, 120, 220], "a"],
  );
  const asksToo = (number = 1, key = "k1") => attempt(number, [120, 300], { job: "j2", key });
  const member = (atMs, name, argument) => script(1, atMs, argument, `ZADD k1 1 ${name}`);
  rule(
    "matching a lock holder to its Redis key gives up if two jobs in the worker were acquiring, and wrote in separate requests",
    ([events, other]) => claimed([member(150, "a", "x"), events, other]),
    [[member(150.02, "b", "x"), asksToo()], "a,b"],
    [[member(150.021, "b", "x"), asksToo()], ""],
    [[member(150, "b", "y"), asksToo()], ""],
    [[member(150, "b", "y"), asksToo(2)], "a,b"],
    [[member(150, "b", "y"), asksToo(1, "k2")], "a,b"],
    [[sent(1, 160, "ZREM k1 a"), asksToo()], ""],
  );
  rule(
    "matching a lock holder to its Redis key gives up after a failover, or from 2 s before one that Sentinel started by itself",
    ([atMs, action]) =>
      claimed([sent(1, 5, "GET k1"), set(150), fault(atMs, action, { name: "redis-failover", target: "node:1" })]),
    [[151, "inject"], "a"],
    [[150, "inject"], ""],
    [[2_151, "observed"], "a"],
    [[2_150, "observed"], ""],
  );
  test("if an acquire wrote several Redis entries on a server, the longest-lived one counts as the holder's key", () => {
    const round = roundOf(
      [
        hold(1, 100, undefined, { ttlMs: 300, nodes: [1, 2, 3] }),
        sent(1, 100, "SET other t1 NX PX 900"),
        sent(1, 150, "PEXPIRE k1 500", { node: 3 }),
      ],
      { lock: { nodes: 3 } },
    );
    expect(round.keysOf(round.holds[0]!).map(({ node, endNs }) => [node, endNs / 1e6])).toEqual([
      [1, 1_000],
      [3, 650],
      [2, 400],
    ]);
    expect(round.decidingKeyOf(round.holds[0]!)?.node).toBe(3);
  });
  rule(
    "the TTL that a lock chose is inferred as the longest that it set while a worker held it",
    (more) => roundOf([hold(1, 100, 500, { ttlMs: 700, keeps: true }), more], { lock: { lease: "own" } }).ttlMs,
    [sent(1, 499, "PEXPIRE k1 900"), 900],
    [sent(1, 500, "PEXPIRE k1 900"), 700],
    [sent(1, 200, "PEXPIRE k1 600"), 700],
    [sent(2, 2_000, "SET k1 x NX PX 900"), 700],
  );
  rule(
    "if no acquire succeeded, the TTL that a lock chose is inferred from any key that it wrote",
    (events) => roundOf(events, { lock: { lease: "own" } }).chosenTtlMs,
    [[sent(2, 2_000, "SET k1 x NX PX 900")], 900],
    [[sent(2, 2_000, "SET k1 x"), sent(2, 2_001, "PERSIST k1")], undefined],
  );
});

describe("inferring the lock names and senders that a trace lacks", () => {
  const unnamed = (number, atMs, text, more = {}) => ({ ...sent(number, atMs, text, more), key: undefined });
  const asks = (number, key, fromMs = 100) => attempt(number, [fromMs, fromMs + 100], { job: `j${key}`, key });
  const names = (events, setting?) =>
    roundOf(events, setting)
      .trace.map(({ key = "-" }) => key)
      .join();
  rule(
    "a traced Redis key is attributed to the longest lock name that it contains and that its sender requested",
    (calls) => names([calls, unnamed(1, 150, "GET lock:a:b"), unnamed(1, 900, "GET lock:a:b")]),
    [asks(1, "a"), "a,a"],
    [[asks(1, "a"), asks(1, "a:b")], "a:b,a:b"],
    [asks(2, "a"), "-,-"],
    [asks(1, "c"), "-,-"],
  );
  rule(
    "a hashed Redis key is attributed to the lock name of the only acquire that may have created it",
    ([text, more]) => names([asks(1, "a"), more, unnamed(1, 150, text), unnamed(1, 900, "GET 9f")]),
    [["SET 9f x NX"], "a,a"],
    [["APPEND 9f x"], "a,a"],
    [["SET 9f x XX"], "-,-"],
    [["SET 9f x NX", asks(1, "b")], "-,-"],
    [["SET 9f x NX", [asks(2, "b", 300), unnamed(2, 350, "SET 9f y NX")]], "a,b,-"],
    [["SET 9f x NX", unnamed(1, 160, "GET lock:a")], "-,a,-"],
  );
  rule(
    "on real servers, a traced command is attributed to an acquire that ended up to 50 ms earlier",
    ([atMs, setting]) => names([asks(1, "a"), unnamed(1, atMs, "GET lock:a")], setting),
    [[250, real], "a"],
    [[251, real], "-"],
    [[201], "-"],
  );
  const senders = (events) =>
    roundOf(events)
      .trace.map(({ detail }) => detail.worker ?? "-")
      .join();
  const anonymous = (atMs, text = "SET k1 x NX", more = {}) => command(atMs, text, more);
  rule(
    "a traced Redis connection is attributed to its recorded worker, or to the only one that was acquiring at each attempt",
    (events) => senders(events),
    [[anonymous(10), anonymous(20, "GET k1", { worker: 2 })], "2,2"],
    [
      [
        asks(1, "k1"),
        anonymous(150),
        anonymous(150, "GET k1", { by: "lua" }),
        anonymous(160, "DEL k1", { by: "fault" }),
      ],
      "1,1,-",
    ],
    [[asks(1, "k2"), anonymous(150)], "-"],
    [[asks(1, "k1"), asks(2, "k1"), anonymous(150)], "-"],
    [[asks(1, "k1"), asks(2, "k1", 140), anonymous(150), anonymous(220, "SETNX k1 x"), anonymous(900)], "2,2,2"],
    [[asks(1, "k1"), asks(2, "k1", 140), anonymous(150, "GET k1"), anonymous(220, "GET k1")], "-,-"],
    [[asks(1, "k1"), asks(2, "k1", 300), anonymous(150, "GET k1"), anonymous(350)], "2,2"],
  );
});

describe("a finding's cause", () => {
  const { found } = about(/broken promise/);
  const link = (events, setting?) => {
    const { causedBy, diagnosis } = found(events, setting)[0]!;
    return [causedBy, strengthOf(diagnosis)];
  };
  const overlap = [
    hold(1, 2_100, 2_900),
    hold(2, 2_300, 2_900, { nodes: [] }),
    sent(2, 2_300, "GET k1"),
    sent(2, 2_300, "SET other t2 NX PX 1000"),
  ];
  const theft = (fromMs, key = "k1") => [
    hold(3, fromMs, fromMs + 100, { key }),
    sent(4, fromMs + 50, `DEL ${key}`, { key }),
  ];
  const DELETED = "ownership: deleted";
  rule(
    "a finding's cause is marked as proven if it happened earlier to the same job, and as merely observed if it only involves the same lock",
    ([events, setting]) => link([overlap, events], setting),
    [[sent(4, 2_300, "DEL k1")], [DELETED, "proven"]],
    [[sent(4, 2_301, "DEL k1")], [DELETED, "observed"]],
    [
      [sent(4, 2_350, "DEL k1"), real],
      [DELETED, "proven"],
    ],
    [[theft(100)], [DELETED, "observed"]],
    [[theft(100, "k2")], [undefined, undefined]],
    [[theft(5_000)], [undefined, undefined]],
  );
});
