import { describe, expect, test } from "vitest";
import { answered, hold, sent as sentForLock, worker } from "../hand-written.ts";
import { about, has, row, rule } from "./rule.ts";

const { said, story, cause } = about(/^fencing$/);
const remote = (number, boundMs) => worker(0, "clock", { worker: number, detail: { boundNs: boundMs * 1e6 } });
const fenced = (number, fromMs, fencingToken, { toMs = fromMs + 50, wallMs = undefined, ...more } = {}) =>
  hold(number, fromMs, toMs, { nodes: [], grant: { fencingToken, wallMs }, ...more });
/** Builds a command on a key that belongs to no lock. */
const sent = (number, atMs, text, more = {}) => sentForLock(number, atMs, text, { key: text.split(" ")[1], ...more });
const BACKWARDS = "token went backwards";

describe("a lock's fencing tokens", () => {
  rule(
    "fencing tokens must increase with each grant of the same key",
    ([token, key]) => said([fenced(1, 100, 5), fenced(2, 300, token, { key })]),
    [[6], ""],
    [[5], "token not unique"],
    [[4], BACKWARDS],
    [[4, "k2"], ""],
  );
  rule(
    "fencing tokens must increase only if the first grant certainly returned before the second call",
    ([asked, more]) => said([fenced(1, 100, 5), fenced(2, 300, 4, { asked }), more]),
    [[100], ""],
    [[101], BACKWARDS],
    [[120, remote(1, 20)], ""],
    [[121, remote(1, 20)], BACKWARDS],
    [[120, remote(2, 20)], ""],
  );
  rule(
    "fencing tokens must exceed every earlier token, whatever the order of the grants in between",
    (token) =>
      said([
        fenced(1, 100, 5),
        fenced(2, 300, 9, { asked: 150 }),
        fenced(3, 400, token, { asked: 50 }),
        fenced(4, 500, 7),
      ]),
    [1, BACKWARDS],
  );
  const slow = (token, nodes = [1]) => [
    fenced(1, 1_500, token, { asked: 100, nodes: [1] }),
    fenced(2, 1_200, 5, { nodes }),
  ];
  rule(
    "fencing tokens must increase in the order in which holders took the key on one server",
    ([events, lock]) => said(events, { lock }),
    [[slow(6)], "token out of order"],
    [[slow(4)], ""],
    [[slow(5)], "token not unique"],
    [[slow(6, [2])], ""],
    [[slow(6), { holders: 2 }], ""],
  );
  const SEPARATE = has("proven: INCR n creates the fencing token in a separate step");
  rule(
    "out-of-order fencing tokens are blamed on an INCR that ran after another worker had taken the lock",
    ([number, atMs, text = "INCR n"]) => cause([slow(6), sent(number, atMs, text)]),
    [[1, 1_201], SEPARATE],
    [[1, 1_200], ""],
    [[1, 1_500], SEPARATE],
    [[1, 1_501], ""],
    [[2, 1_300], ""],
    [[1, 1_300, "HINCRBY n a 1"], has("HINCRBY")],
    [[1, 1_300, "INCRBYFLOAT n 1"], ""],
  );
  const EPOCH = 1_700_000_000_000;
  /**
   * Builds two grants whose tokens are timestamps.
   * Worker 2's clock is `behindMs` behind, and each token is `offMs` behind its worker's clock.
   */
  const clocks = (behindMs, unitMs, offMs = 0) =>
    [
      [1, 1_000, 0],
      [2, 1_100, behindMs],
    ].map(([number, atMs, byMs]) =>
      fenced(number, atMs, Math.floor((EPOCH + atMs! - byMs! - offMs) / unitMs), { wallMs: EPOCH + atMs! - byMs! }),
    );
  const CLOCK = "worker's clock";
  rule(
    "fencing tokens are attributed to workers' clocks if each matches its worker's clock, and the clocks differ by 500 ms",
    ([behindMs, unitMs, offMs]) => said(clocks(behindMs, unitMs, offMs)),
    [[501, 1], CLOCK],
    [[500, 1], BACKWARDS],
    [[5_000, 1_000], CLOCK],
    [[5_000, 0.001], CLOCK],
    [[5_000, 10], BACKWARDS],
    [[5_000, 1, 501], CLOCK],
    [[5_000, 1, 502], BACKWARDS],
    [[5_000, 1, -1], CLOCK],
    [[5_000, 1, -2], BACKWARDS],
  );
  test("the messages and timelines reported for repeated or decreasing fencing tokens match the snapshot", () =>
    expect(
      [
        [fenced(1, 100, 5), fenced(2, 300, 5)],
        [fenced(1, 100, 5), fenced(2, 300, 4)],
        [slow(6), sent(1, 1_300, "INCR n")],
        clocks(5_000, 1),
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("the fencing counter", () => {
  const EXPIRES = "counter expires";
  const counted = (token = 1, atMs = 100) => [fenced(1, 110, token, { asked: 100 }), sent(1, atMs, "INCR n")];
  const expire = (atMs, key = "n", by = {}) => sent(1, atMs, `PEXPIRE ${key} 5000`, by);
  const persist = (atMs) => sent(1, atMs, "PERSIST n");
  rule(
    "a fencing token counter must not have a TTL at the grant or at the end of the round",
    (commands) => said([counted(), commands]),
    [[], ""],
    [expire(105), EXPIRES],
    [expire(500), EXPIRES],
    [expire(105, "other"), ""],
    [expire(105, "n", { by: "fault" }), ""],
    [[expire(105), persist(110)], ""],
    [[expire(105), persist(111)], EXPIRES],
    [[expire(200), persist(300)], ""],
  );
  rule(
    "a fencing token counter may have a TTL if it starts at the current time, or if it is unclear which key is the counter",
    (events) => said([events, expire(105)]),
    [counted(1e9), ""],
    [counted(1e9 - 1), EXPIRES],
    [counted(1, 99), ""],
    [[counted(), sent(1, 102, "INCR other")], ""],
    [[counted(), sent(1, 102, "INCR other"), expire(106, "other")], EXPIRES],
  );
  test("an expiring counter is reported as the cause of later repeated tokens", () =>
    expect(story([counted(), expire(105), fenced(2, 300, 2), fenced(3, 9_000, 2)])).toMatchSnapshot());
});

describe("a write with a fencing token", () => {
  const writes = about(/late write|owner refused/);
  const off = { plan: { fencing: "off" as const } };
  const late = (atMs, token = 6) => [
    fenced(1, 100, 5, { toMs: 3_000, effect: [atMs, atMs + 1] }),
    fenced(2, 1_500, token),
  ];
  const ACCEPTED = "late write accepted";
  rule(
    "with fencing off, a write is reported if a higher fencing token had certainly been issued before it",
    ([events, setting = off]) => writes.said(events, setting),
    [[late(1_501)], ACCEPTED],
    [[late(1_500)], ""],
    [[late(1_501, 5)], ""],
    [[late(1_501), {}], ""],
    [[[late(1_520), remote(1, 20)]], ""],
    [[[late(1_520), remote(2, 20)]], ""],
    [[[late(1_521), remote(2, 20)]], ACCEPTED],
  );
  const REFUSED = "owner refused";
  const owner = (atMs, more = {}) =>
    answered(fenced(2, 2_000, 5, { toMs: 4_000, effect: [atMs, atMs + 1], ...more }), "effect", { outcome: "fenced" });
  rule(
    "a write with a fencing token must not be rejected within its lease",
    ([events, lock]) => writes.said([fenced(1, 100, 6), events], { lock }),
    [[owner(2_999)], REFUSED],
    [[owner(3_000)], ""],
    [[owner(2_500, { lost: 2_500 })], ""],
    [[owner(3_500), { renewal: "auto" }], REFUSED],
    [[owner(3_500, { nodes: [1] }), { renewal: "auto" }], ""],
  );
  rule(
    "a fenced write counts as wrongly rejected only if the higher token's holder had finished before the writer acquired the lock",
    (first) => writes.said([first, owner(2_500)]),
    [fenced(1, 1_500, 6, { toMs: 2_000 }), REFUSED],
    [fenced(1, 1_500, 6, { toMs: 2_001 }), ""],
    [fenced(1, 1_000, 6, { toMs: 9_000 }), REFUSED],
    [fenced(1, 100, 5), ""],
    [[fenced(1, 1_500, 6, { toMs: 1_990 }), remote(1, 20)], ""],
  );
  test("the messages and timelines reported for writes that fencing wrongly accepted or rejected match the snapshot", () =>
    expect(
      [writes.story(late(1_600), off), writes.story([fenced(1, 100, 6), owner(2_500)])].join("\n\n"),
    ).toMatchSnapshot());
});

const declares = { fencing: "counter" };
rule(
  "the fencing property counts as tested once per issued token, and applies only to a single-holder lock that declares fencing",
  ([events, lock]) => row("fencing", events, { lock }),
  [[[fenced(1, 100, 1), hold(2, 300, 400)], declares], 1],
  [[fenced(1, 100, 1), {}], "left out: the lock has no tokens"],
  [[fenced(1, 100, 1), { ...declares, holders: 2 }], has("left out")],
  [[hold(2, 300, 400), declares], has("not tested: The lock declares fencing tokens")],
  [[fenced(1, 100, 1), declares], "left out: no key was granted twice"],
  [[[], declares], "left out: no key was granted twice"],
);
