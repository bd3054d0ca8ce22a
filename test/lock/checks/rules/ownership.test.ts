import { describe, expect, test } from "vitest";
import { analyzeLockRound } from "../../../../harness/lock/checks/round.ts";
import { attempt, during, hold, script, sent, worker } from "../hand-written.ts";
import { about, has, row, rule, runWith } from "./rule.ts";

const { said, cause, story, found } = about(/^ownership:/);
const UNGUARDED = "warning: unguarded";
const untraced = { nodes: [] };
/** Worker 2 holds the lock from 2 s, and its key expires at 3 s. */
const victim = (toMs = 2_900, more = {}) => hold(2, 2_000, toMs, { keeps: true, ...more });
const del = (atMs = 2_500, number = 1) => sent(number, atMs, "DEL k1");
const checked = (number, argument, text) => script(number, 2_500, argument, "GET k1", text);

describe("a change to a holder's key by another worker", () => {
  rule(
    "another worker's change to a holder's key is a violation until 1 ms before the release, the lease's end or the key's expiry",
    ([events, atMs, setting]) => said([events, del(atMs)], setting),
    [[victim(), 2_898], "deleted"],
    [[victim(), 2_899], ""],
    [[victim(2_900, { grant: { wallMs: 0, validUntilMs: 500 } }), 2_498], "deleted"],
    [[victim(2_900, { grant: { wallMs: 0, validUntilMs: 500 } }), 2_499], ""],
    [[victim(2_900, { grant: { wallMs: 0, validUntilMs: 500 } }), 2_499, { lock: { renewal: "auto" } }], "deleted"],
    [[victim(2_900, { ttlMs: 500 }), 2_398, { real: true }], "deleted"],
    [[victim(2_900, { ttlMs: 500 }), 2_399, { real: true }], ""],
    [[[victim(), worker(0, "clock", { worker: 2, detail: { boundNs: 20e6 } })], 2_879], ""],
  );
  const auto = { lock: { renewal: "auto" } };
  rule(
    "the ownership check treats a self-renewing lock's key as its holder's for the requested TTL after the holder's last command",
    ([more, atMs, real]) => said([victim(9_000, { ttlMs: 5_000 }), more, del(atMs)], { ...auto, real }),
    [[[], 2_998], "deleted"],
    [[[], 2_999], ""],
    [[[], 2_899, true], ""],
    [[script(2, 2_500, "t2", "GET k1", "PEXPIRE k1 5000"), 3_498], "deleted"],
    [[script(1, 2_500, "t1", "GET k1", "PEXPIRE k1 500000"), 3_498], ""],
  );
  rule(
    "a change to a lock holder's key is ignored if a fault sent it, and only a warning if the sender is unknown",
    (by) => said([victim(), sent(0, 2_500, "DEL k1", { by })]),
    ["fault", ""],
    ["10.0.0.9:1", UNGUARDED],
  );
  rule(
    "setting a TTL on another holder's key is a violation, unless the key had no TTL, or a script sets one of a hundred leases or more",
    (events) => said([victim(), events]),
    [checked(1, "t1", "PEXPIRE k1 99999"), "extended"],
    [checked(1, "t1", "PEXPIRE k1 100000"), ""],
    [[sent(1, 2_500, "PEXPIRE k1 100000")], "extended"],
    [[script(2, 2_100, "t2", "GET k1", "PERSIST k1"), sent(1, 2_500, "PEXPIRE k1 1000")], ""],
  );
  const writes = (...texts) => [
    victim(2_900, untraced),
    script(2, 2_000, "t2", "EXISTS k1", ...texts, "PEXPIRE k1 1000"),
  ];
  rule(
    "any holder of a semaphore may change its TTL or string value, but not another holder's hash field",
    ([events, text]) => said([events, sent(1, 2_500, text)], { lock: { holders: 2 } }),
    [[victim(), "DEL k1"], ""],
    [[writes("HSET k1 t2 1"), "PEXPIRE k1 1000"], ""],
    [[writes("HSET k1 t2 1"), "HDEL k1 t2"], "deleted"],
  );
  rule(
    "a lock stored in a hash counts as stolen when its holder's last field is removed, and each command counts once",
    ([events, text]) => found([events, sent(1, 2_500, text)]).map((one) => [one.class, one.count]),
    [[writes("HSET k1 a 1 b 2"), "HDEL k1 a"], []],
    [[writes("HSET k1 a 1 b 2"), "DEL k1"], [["deleted", 1]]],
    [[writes("HSET k1 a 1 b 2"), "PEXPIRE k1 1000"], [["extended", 1]]],
    [[[writes("HSET k1 a 1 b 2"), sent(1, 2_400, "HDEL k1 a")], "HDEL k1 b"], [["deleted", 1]]],
    [[writes("ZADD k1 1 a"), "PEXPIRE k1 1000"], []],
    [[writes("ZADD k1 1 a"), "ZREM k1 a"], [["deleted", 1]]],
  );
  test("another worker's change to a holder's key counts as a separate ownership violation on each server", () =>
    expect(
      found(
        [
          victim(2_900, { nodes: [1, 2] }),
          [1, 2].map((node) => sent(1, 2_500, "PEXPIRE k1 1000", { node })),
          [1, 2].map((node) => sent(1, 2_600, "DEL k1", { node })),
        ],
        { lock: { nodes: 3 } },
      ).map(({ count }) => count),
    ).toEqual([2, 2]));
});

describe("a change to a holder's key by its own worker", () => {
  const earlier = (release, more = {}) => hold(2, 100, 0, { job: "j1", value: "t1", keeps: true, release, ...more });
  rule(
    "a command on a lock's key from the holder's own worker is a violation if it is another job's release",
    ([first, setting]) => said([first, victim(), del(2_500, 2)], setting),
    [[earlier([2_500, 2_510])], "deleted"],
    [[earlier([2_501, 2_510])], UNGUARDED],
    [[earlier([2_400, 2_500])], "deleted"],
    [[earlier([2_400, 2_499])], UNGUARDED],
    [[earlier([2_400, 2_450]), { real: true }], "deleted"],
    [[earlier([2_400])], "deleted"],
    [[earlier([2_500, 2_510], { key: "k2" })], UNGUARDED],
  );
  rule(
    "another job's release in the same worker violates ownership only while the key's owner still holds the lock",
    (toMs) => said([earlier([2_400, 2_600]), victim(toMs), del(2_500, 2)]),
    [2_502, "deleted"],
    [2_500, UNGUARDED],
  );
  rule(
    "a command on a lock's key from the holder's own worker is a violation if it writes another job's token without a check",
    (events) => said([earlier([1_500, 1_510]), victim(), events]),
    [[sent(2, 2_500, "SET k1 t1 PX 1000")], "replaced"],
    [[sent(2, 2_500, "SET k1 t9 PX 1000")], UNGUARDED],
    [checked(2, "x", "SET k1 t1 PX 1000"), ""],
    [[sent(2, 2_500, "PEXPIRE k1 1000")], UNGUARDED],
  );
  rule(
    "a holder's own write to its lock key gets a warning if it lacks an owner check, unless it sets the acquire's TTL or the lock is a semaphore",
    ([events, setting]) => said([victim(), events], setting),
    [[checked(2, "t2", "DEL k1")], ""],
    [[del(2_500, 2), { lock: { holders: 2 } }], ""],
    [[sent(2, 2_000, "PEXPIRE k1 1000")], ""],
    [[sent(2, 2_001, "PEXPIRE k1 1000")], UNGUARDED],
    [[sent(2, 2_050, "PEXPIRE k1 1000"), { real: true }], ""],
    [[del(2_040, 2), { real: true }], UNGUARDED],
  );
  test("a holder's DEL of its lock key without an owner check gets no warning if the key is a sorted set", () =>
    expect(said([victim(2_900, untraced), sent(2, 2_000, "ZADD k1 1 a"), del(2_900, 2)])).toBe(""));
  test("the messages and timelines reported for a worker's unsafe changes to its own lock keys match the snapshot", () =>
    expect(
      [
        [earlier([2_500, 2_510]), victim(), del(2_500, 2)],
        [earlier([1_500, 1_510]), victim(), sent(2, 2_500, "SET k1 t1 PX 1000")],
        [victim(), del(2_900, 2)],
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("the cause of an ownership violation", () => {
  const BLIND = "proven: DEL does not check who owns the key.";
  const get = (atMs, more = {}, number = 1, key = "k1") => sent(number, atMs, `GET ${key}`, more);
  const TWO_STEPS = "The lock reads the key with GET, and sends DEL as a separate command.";
  rule(
    "an ownership violation is diagnosed as a non-atomic check if the sender read the key just before the new holder's acquire or its own write",
    (more) => cause([victim(), more, del()]),
    [get(1_999), `proven: ${TWO_STEPS} Another holder took the key between the two commands.`],
    [get(2_000), has("observed: The lock read the other holder's key with GET, and then sent DEL although")],
    [[get(1_999), get(2_100)], has("Another holder took the key")],
    [get(1_999, {}, 3), BLIND],
    [get(1_999, { node: 2 }), BLIND],
    [get(1_999, {}, 1, "other"), BLIND],
    [get(2_501), BLIND],
    [[get(1_900), sent(1, 1_950, "PEXPIRE k1 5")], BLIND],
    [script(1, 1_999, "t1", "GET k1"), BLIND],
  );
  test("a script without an owner check is not diagnosed as a separate read and write", () =>
    expect(cause([victim(), get(1_999), script(1, 2_500, "t1", "DEL k1")])).toBe(BLIND));
  const first = (number, value) => hold(number, 100, 0, { job: "j1", value, keeps: true, release: [2_500, 2_510] });
  rule(
    "an ownership violation is diagnosed as a shared token if the owner check passed with that token",
    ([number, value, argument]) => cause([first(number, value), victim(), checked(number, argument, "DEL k1")]),
    [[1, "t2", "t2"], has("proven: Both holders had the same token, t2,")],
    [[1, "t1", "t2"], has("observed: The ownership check passed")],
    [[2, "t1", "t2"], has("observed: The ownership check passed")],
    [[2, "t1", "t1"], ""],
  );
  test("the diagnosis of a DEL without an owner check also mentions the token if both holders wrote the same value", () =>
    expect(["t1", "t2"].map((value) => cause([first(1, value), victim(), del()]))).toEqual([
      BLIND,
      has("the same value"),
    ]));
  const clock = [
    victim(2_900, { value: "1700000003000" }),
    checked(1, "1700000009000", "DEL k1"),
    during("worker-clock", "worker:1", 2_200, 2_800),
  ];
  const CLOCKS = has("the two workers' clocks differed");
  const releasing = hold(1, 100, 0, { keeps: true, release: [2_300, 2_510] });
  rule(
    "an ownership violation is blamed on a clock only if the command could depend on a timestamp in the key",
    (events) =>
      cause([victim(2_900, { value: "1700000003000" }), events, during("worker-clock", "worker:1", 2_200, 2_800)]),
    [del(), BLIND],
    [script(1, 2_500, "1700000009000", "DEL k1"), BLIND],
    [sent(1, 2_500, "SET k1 1700000009000 PX 1000"), "proven: SET does not check who owns the key."],
    [[get(1_999), del()], has("Another holder took the key")],
    [[get(2_400, {}, 3), del()], BLIND],
    [[releasing, get(2_400), del()], has("observed: The lock read the other holder's key")],
    [[get(2_400), del()], CLOCKS],
    [[get(2_400), sent(1, 2_500, "GETSET k1 1700000009000")], CLOCKS],
    [checked(1, "1700000009000", "DEL k1"), CLOCKS],
  );
  test("the messages and timelines reported for the causes of ownership violations match the snapshot", () => {
    const thefts = [
      [first(1, "t1"), victim(), get(1_999), del()],
      [victim(), attempt(1, [2_400, 2_600]), sent(1, 2_500, "SET k1 t1 PX 1000")],
      [victim(), sent(1, 2_500, "PEXPIRE k1 1000")],
      clock,
    ];
    expect(thefts.map((events) => story(events)).join("\n\n")).toMatchSnapshot();
  });
});

describe("a check-then-set acquire", () => {
  const racing = (readMs, value, number = 1) => [
    victim(),
    attempt(number, [1_900, 2_600]),
    sent(number, readMs, "GET k1"),
    sent(number, 2_500, `SET k1 ${value} PX 1000`),
  ];
  const lacksNx = (events) => found(events).map((one) => [one.class, one.diagnosis.cause.includes("lacks NX")]);
  rule(
    "an acquire that reads the key and then sets it is diagnosed as lacking NX if it found the key free, whatever value it wrote",
    lacksNx,
    [racing(1_999, "t1"), [["replaced", true]]],
    [racing(1_999, "t2"), [["replaced", true]]],
    [racing(1_999, "t2", 2), [["replaced", true]]],
    [racing(2_001, "t1"), [["replaced", false]]],
    [racing(2_001, "t2"), [["extended", false]]],
    [racing(1_899, "t2"), [["extended", false]]],
    [[racing(1_950, "t1"), sent(3, 1_000, "SET k1 t3 PX 970")], [["replaced", false]]],
  );
});

describe("an owner token", () => {
  const tokens = about(/token used again/);
  const AGAIN = "warning: token used again";
  const given = (number, fromMs, token, more = {}) =>
    hold(number, fromMs, fromMs + 50, { job: `j${fromMs}`, grant: { token }, ...more });
  rule(
    "the owner token that acquire returns must be unique for each acquisition of a lock",
    ([second, lock]) => tokens.said([given(1, 100, "a", untraced), second], { lock }),
    [[given(1, 300, "a", untraced)], AGAIN],
    [[given(1, 300, "b", untraced)], ""],
    [[given(1, 300, "a", { ...untraced, key: "k2" })], ""],
    [[given(1, 300, "a", untraced), { decides: false }], ""],
  );
  const same = { value: "v" };
  rule(
    "the owner token that release compares in Redis must be unique for each worker",
    (second) => tokens.said([given(1, 100, undefined, same), second]),
    [given(2, 300, undefined, same), AGAIN],
    [given(1, 300, undefined, same), ""],
    [given(2, 300, undefined), ""],
    [[given(2, 300, undefined, { ...same, keeps: true }), del(350, 2)], ""],
  );
  test("the messages and timelines reported for reused owner tokens match the snapshot", () =>
    expect(tokens.story([given(1, 100, "v", same), given(2, 300, "v", same)])).toMatchSnapshot());
});

describe("the late release of another job", () => {
  const late = (number) => hold(number, 100, 0, { job: "j1", value: "t1", keeps: true, release: [2_500, 2_510] });
  rule(
    "another job's late release in the same worker violates ownership only if it deletes the key",
    (text) => said([late(2), victim(), sent(2, 2_500, text)]),
    ["DEL k1", "deleted"],
    ["PEXPIRE k1 1000", UNGUARDED],
  );
  rule(
    "another job's late release is linked to the ownership violation that it caused",
    (number) => about(/released without holding/).found([late(1), victim(), del(2_500, number)])[0]!.causedBy,
    [1, "ownership: deleted"],
    [3, undefined],
  );
});

rule(
  "the ownership property passes only if a worker released a lock while another holder had its key",
  (releaseMs) => row("ownership", [hold(1, 100, releaseMs, { keeps: true }), hold(2, 2_000, 2_900)]),
  [1_900, has("left out: no worker released a lock while another holder had its key")],
  [2_500, 2],
  [3_000, has("left out")],
);

describe("a lease that is stored as a timestamp", () => {
  const endOf = ([atMs, argument]) => {
    const events = [
      attempt(1, [100, 110], { job: "j1" }),
      script(1, 105, "token-one", "HSET k1 token-one 105"),
      attempt(2, [atMs - 5, atMs + 5], { job: "j2" }),
      script(2, atMs, argument, "HGETALL k1", "HDEL k1 token-one"),
    ];
    const { armRounds, plan } = runWith(events);
    return analyzeLockRound(armRounds[0], plan).entries[0].end.how;
  };
  rule(
    "expires if another acquire removes it after a whole TTL",
    endOf,
    [[1_110, "token-two"], "expired"],
    [[1_100, "token-two"], "deleted"],
    [[1_110, "token-one"], "deleted"],
  );
});
