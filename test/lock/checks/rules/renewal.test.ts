import { describe, expect, test } from "vitest";
import { countCommandsWhileHeld } from "../../../../harness/lock/checks/renewal.ts";
import { analyzeLockRound } from "../../../../harness/lock/checks/round.ts";
import { answered, attempt, blind, during, hold, keyspace, sample, script, sent } from "../hand-written.ts";
import { about, has, row, rule, runWith } from "./rule.ts";

const { said, cause, story } = about(/^renewal$/, { lock: { renewal: "auto" } });
const renew = (atMs, ttlMs = 1_000, number = 1, node = 1) => sent(number, atMs, `PEXPIRE k1 ${ttlMs}`, { node });
const pause = (fromMs, toMs) => during("redis-pause", "node:1", fromMs, toMs);
const silent = { lock: { tellsLoss: false } };
const real = { real: true };
/** Worker 1 holds the lock until `toMs`. Its key is written at 2 s, and expires at 3 s. */
const until = (toMs, more = {}) => hold(1, 2_000, toMs, { keeps: true, ...more });
const awake = (delayMs = 10) => [1_500, 2_500, 3_500].map((atMs) => sample(atMs, 1, delayMs));

describe("a lock that gives up renewing", () => {
  const GAVE_UP = "given up";
  const told = (lost) => until(undefined, { lost });
  rule(
    "a lock that gives up renewing is reported if it signals the loss between three quarters of its lease and 25 ms after the expiry",
    (lost) => said(told(lost)),
    [2_750, ""],
    [2_751, GAVE_UP],
    [3_025, GAVE_UP],
    [3_026, "ran out"],
  );
  rule(
    "a lock that gives up renewing is reported only if it sent no further renewal",
    (more) => said([told(2_900), more]),
    [sent(1, 2_500, "GET k1"), ""],
    [sent(1, 2_500, "GET k1", { node: 2 }), GAVE_UP],
    [sent(2, 2_500, "GET k1"), GAVE_UP],
    [renew(2_950), ""],
  );
  rule(
    "a lock that gives up renewing is not reported after a fault, even one up to a TTL before its last renewal",
    (fault) => said([told(2_900), fault]),
    [pause(500, 1_000), GAVE_UP],
    [pause(500, 1_001), ""],
    [pause(2_899, 2_950), ""],
    [pause(2_900, 2_950), GAVE_UP],
    [during("worker-clock", "worker:1", 2_100, 2_200), GAVE_UP],
    [during("redis-clock", "node:1", 2_100, 2_200), ""],
    [blind(1_500, 10, 2), ""],
  );
  rule(
    "a lock that gives up renewing is reported on real servers only if event loop measurements show that its worker was not stalled",
    (samples) => said([told(2_900), samples], real),
    [awake(100), GAVE_UP],
    [awake(101), ""],
    [awake(0), ""],
    [[], ""],
    [[sample(2_899, 1, 10)], ""],
    [[sample(2_900, 1, 10)], GAVE_UP],
    [[sample(2_900, 2, 10)], ""],
    [[awake(), sample(999, 1, 500), sample(3_600, 1, 500)], GAVE_UP],
    [[awake(), sample(1_000, 1, 500)], ""],
  );
  rule(
    "a lock that gives up renewing is reported despite an event loop delay of up to 50 ms, however short the lease",
    (delayMs) =>
      said([until(undefined, { ttlMs: 200, lost: 2_190 }), awake(delayMs)], { ...real, plan: { ttlMs: 200 } }),
    [50, GAVE_UP],
    [51, ""],
  );
});

describe("a lock that does not resume renewing", () => {
  const NOT_RESUMED = "warning: not resumed";
  const outage = (toMs) => during("partition", "worker:1", 2_100, toMs);
  rule(
    "a lock that does not resume renewing after a connection fault gets a warning if a third of its TTL still remained",
    (toMs) => said([until(4_000), outage(toMs)], silent),
    [2_110, NOT_RESUMED],
    [2_666, NOT_RESUMED],
    [2_667, ""],
    [2_970, ""],
    [9_000, ""],
  );
  rule(
    "a lock fails if it sends no renewal for its TTL plus 5 s after a brief fault",
    ([recoveredMs, endMs]) => said([until(endMs), outage(recoveredMs)], silent),
    [[2_110, 8_100], NOT_RESUMED],
    [[2_110, 8_200], "not resumed"],
    [[2_600, 9_000], NOT_RESUMED],
  );
  test("a lock that does not resume renewing after a fault is reported without a guess at the cause", () =>
    expect(cause([until(4_000), outage(2_400)], silent)).toMatch(/^observed: /));
  rule(
    "a lock that does not resume renewing gets no warning if it retries, its job ends in time, or its worker is paused",
    (events) => said([events, outage(2_400)], silent),
    [[until(4_000), renew(3_500)], ""],
    [until(2_900), ""],
    [[until(4_000), during("worker-stop", "worker:1", 2_400, 3_500)], ""],
  );
});

describe("a self-renewing lock's key that expires", () => {
  const RAN_OUT = "ran out";
  const [NO_RENEWAL, UNTOLD] = [
    has("proven: The lock sent no renewal"),
    has("observed: The lock did not abort the job"),
  ];
  rule(
    "a self-renewing lock's expired key is reported if the job keeps running for over 25 ms after the expiry, or 125 ms on real servers",
    ([toMs, setting]) => said(until(toMs), setting),
    [[3_025], ""],
    [[3_026], RAN_OUT],
    [[3_125, real], ""],
    [[3_126, real], RAN_OUT],
  );
  rule(
    "a key that expires during its job is not reported as a renewal bug for manual renewal, or for a connection-scoped lock",
    (lock) => said(until(4_000), { lock }),
    [{}, RAN_OUT],
    [{ renewal: "manual" }, ""],
    [{ lease: "connection" }, ""],
  );
  rule(
    "a self-renewing lock's expired key is reported only if it expired during the hold, with a TTL that the holder set",
    (events) => said(events),
    [until(4_000, { asked: 1_000 }), RAN_OUT],
    [until(4_000, { asked: 999 }), ""],
    [[until(4_000), renew(2_100, 1_000, 2)], ""],
    [[until(4_000), sent(2, 2_500, "DEL k1")], ""],
    [[until(4_000), sent(1, 2_500, "PERSIST k1")], ""],
  );
  rule(
    "a self-renewing lock's expired key is tolerated on a real server if the renewal is at most half a lease late",
    ([toMs, more]) => said([until(toMs), awake(), more], { ...silent, ...real }),
    [[3_500], ""],
    [[3_501], RAN_OUT],
    [[5_000, renew(3_500)], ""],
    [[5_000, renew(3_501)], RAN_OUT],
  );
  rule(
    "a fault before the last renewal explains an expired key only if the lock may still have been waiting for a reply",
    (events) => said([until(4_000), events], silent),
    [pause(1_500, 2_005), RAN_OUT],
    [pause(1_500, 2_006), ""],
    [[pause(500, 1_001), renew(3_500)], ""],
    [[pause(500, 1_000), renew(3_500)], RAN_OUT],
    [during("partition", "worker:1", 500, 1_001), ""],
    [during("partition", "worker:1", 500, 1_000), RAN_OUT],
    [pause(3_000, 3_100), RAN_OUT],
  );
  rule(
    "a self-renewing lock's expired key is diagnosed as a missing or late renewal or, after a fault, a missing lost-lock signal",
    ([more, nodes = [1]]) => cause([until(4_000, { nodes }), more], { lock: { nodes: nodes.length } }),
    [[], NO_RENEWAL],
    [[renew(3_500)], "proven: The key's TTL was 1 s, and the next renewal came after 1.5 s."],
    [[pause(2_500, 3_500)], UNTOLD],
    [[pause(2_500, 3_500), [1, 2, 3]], ""],
  );
  const KEPT = has("did not reset its TTL");
  const keeping = (atMs) => script(1, atMs, "t1", "GET k1", "SET k1 t1 XX KEEPTTL");
  rule(
    "a self-renewing lock's expired key is diagnosed as an ineffective renewal if one arrived in time but set no TTL",
    (more) => cause([until(4_000), more]),
    [[keeping(2_300), keeping(2_600), keeping(2_900), keeping(3_200)], KEPT],
    [sent(1, 2_300, "PEXPIRE k1 1000 NX"), KEPT],
    [keeping(3_200), has("the next renewal came after 1.2 s")],
    [[keeping(2_300), renew(2_300)], NO_RENEWAL],
    [[keeping(2_300), pause(2_301, 3_500)], ""],
  );
  rule(
    "a lock may notify its job of a lost lease late after a worker pause, or a server clock fault",
    (more) => said([until(4_000), pause(2_500, 3_500), more]),
    [during("worker-stop", "worker:1", 2_800, 2_900), ""],
    [during("worker-stop", "worker:1", 2_800, 2_899), RAN_OUT],
    [during("worker-stop", "worker:1", 3_999, 4_100), ""],
    [during("worker-stop", "worker:1", 4_000, 4_100), RAN_OUT],
    [during("worker-stop", "worker:2", 3_100, 3_200), RAN_OUT],
    [during("redis-clock", "node:1", 3_999), ""],
    [during("redis-clock", "node:1", 4_000), RAN_OUT],
    [during("worker-clock", "worker:1", 100), RAN_OUT],
  );
  rule(
    "a lock may notify its job of a lost lease late by twice the worker's CPU scheduling delay",
    (toMs) => said([until(toMs), pause(2_500, 3_500), sample(3_100, 1, 200)]),
    [3_425, ""],
    [3_426, RAN_OUT],
  );
  test("the messages and timelines reported for self-renewing locks that expire match the snapshot", () =>
    expect(
      [
        [until(undefined, { lost: 2_900 })],
        [until(4_000), keyspace(3_000, "expired")],
        [until(4_000), renew(3_500)],
        [until(4_000), pause(2_500, 3_500)],
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("a key that Redis lost", () => {
  const IGNORED = "extended without holding";
  const lost = (toMs, more = {}) => [until(toMs, more), sent(0, 2_100, "FLUSHALL", { by: "fault" })];
  rule(
    "a lock key that Redis lost must be signaled to the job within one lease plus 25 ms, or 125 ms on real servers",
    ([toMs, setting]) => said([lost(toMs), renew(2_400)], setting),
    [[3_125], ""],
    [[3_126], IGNORED],
    [[3_225, real], ""],
    [[3_226, real], IGNORED],
  );
  rule(
    "a lock key that Redis lost must be signaled only if a renewal ran after the loss",
    (atMs) => said([lost(4_000), renew(atMs)]),
    [2_100, ""],
    [2_101, IGNORED],
  );
  const set = (number, atMs) => sent(number, atMs, "SET k1 x NX PX 1000");
  rule(
    "a lock key that Redis lost need not be signaled if the worker rewrote it or was paused",
    (more) => said([lost(4_000), renew(2_400), more]),
    [set(1, 3_999), ""],
    [set(1, 4_000), IGNORED],
    [set(2, 3_000), IGNORED],
    [during("worker-stop", "worker:1", 2_500, 2_600), ""],
    [during("worker-stop", "worker:2", 2_500, 2_600), IGNORED],
    [pause(2_500, 2_600), IGNORED],
  );
  rule(
    "a lock key that Redis lost must be signaled only by a self-renewing, single-server lock that can notify its job",
    ([lock, nodes = [1]]) =>
      said([lost(4_000, { nodes }), sent(0, 2_100, "FLUSHALL", { by: "fault", node: 2 }), renew(2_400)], { lock }),
    [[{}], IGNORED],
    [[silent.lock], ""],
    [[{ renewal: "manual" }], ""],
    [[{ nodes: 3 }, [1, 2]], ""],
  );
  test("the messages and timelines reported for locks that do not notice a lost key match the snapshot", () =>
    expect(story([lost(4_000), renew(2_400)])).toMatchSnapshot());
});

describe("a renewal that shortens the lease", () => {
  const SHORT = "shortened lease";
  const shortens = about(/shortened lease/);
  const gives = (change, more = {}) => shortens.said([until(2_600, more), change]);
  rule(
    "a renewal is reported as shortening the lease if it sets over 50 ms less than the remaining TTL",
    (changes) => gives(changes),
    [renew(2_200, 750), ""],
    [renew(2_200, 749), SHORT],
    [[renew(2_100), renew(2_200, 850)], ""],
    [[renew(2_100), renew(2_200, 849)], SHORT],
    [sent(1, 2_200, "PEXPIRE k1 650", { serverMs: 2_300 }), ""],
  );
  rule(
    "a renewal is reported as shortening the lease only if it also sets over 50 ms less than the plan's TTL",
    (ttlMs) => gives(renew(2_200, ttlMs), { ttlMs: 5_000 }),
    [950, ""],
    [949, SHORT],
  );
  rule(
    "an extend call that returns no expiry time is reported if its TTL is shorter than requested by more than 5% plus 50 ms",
    ([ttlMs, answer]) =>
      gives(renew(2_200, ttlMs), {
        extend: [
          [2_200, 2_200, answer],
          [2_300, 2_300],
        ],
      }),
    [[900], ""],
    [[899], SHORT],
    [[899, { validUntilMs: 1 }], ""],
  );
  rule(
    "a command counts as a renewal that shortens the lease only if the holder sent it between the acquire and 50 ms before the release",
    (change) => gives(change),
    [renew(2_000, 100), ""],
    [renew(2_001, 100), SHORT],
    [renew(2_549, 100), SHORT],
    [renew(2_550, 100), ""],
    [renew(2_200, 100, 2), ""],
    [sent(1, 2_200, "PEXPIREAT k1 2300"), ""],
    [sent(1, 2_200, "PERSIST k1"), ""],
  );
  test("adding a TTL to a key without one does not shorten its lease", () =>
    expect(gives([sent(1, 2_100, "PERSIST k1"), renew(2_200, 100)], { extend: [[2_200, 2_200]] })).toBe(""));
  test("the messages and timelines reported for renewals that shorten a lease match the snapshot", () =>
    expect(
      shortens.story([until(2_600), renew(2_200, 700), hold(2, 5_000, 5_600), renew(5_200, 100, 2)]),
    ).toMatchSnapshot());
});

describe("an extension that succeeds", () => {
  const manual = about(/^renewal$/, { lock: { renewal: "manual" } });
  const [NOTHING, AGAIN] = ["extended without holding", "warning: taken again"];
  const extended = (atMs) => until(5_000, { extend: [[atMs, atMs + 10]] });
  const set = (number, atMs, value = "t1") => sent(number, atMs, `SET k1 ${value} NX PX 1000`);
  rule(
    "a successful extend of a lost lock is a violation if it was called after the key was gone",
    ([atMs, setting]) => manual.said(extended(atMs), setting),
    [[3_000], ""],
    [[3_001], NOTHING],
    [[3_050, real], ""],
    [[3_051, real], NOTHING],
  );
  rule(
    "a successful extend of a lost lock is a violation only if the trace shows the key's end, and the worker did not cause it",
    (events) => manual.said(events),
    [[extended(3_500), blind(2_500, 10)], ""],
    [[extended(3_500), sent(1, 2_500, "DEL k1")], ""],
    [[extended(3_500), sent(2, 2_500, "DEL k1")], NOTHING],
    [answered(extended(3_500), "extend", { phase: "fail" }), ""],
  );
  rule(
    "a successful extend of a lost lock is only a warning if it wrote the key anew",
    ([more, setting]) => manual.said([extended(3_500), more], setting),
    [[set(1, 3_499)], ""],
    [[set(1, 3_500)], AGAIN],
    [[set(1, 3_510)], AGAIN],
    [[set(1, 3_511)], NOTHING],
    [[set(1, 3_560), real], AGAIN],
    [[set(2, 3_505)], NOTHING],
    [[hold(1, 3_200, 3_300, { job: "j2" })], NOTHING],
    [[sent(1, 100, "SET k1 x NX PX 10")], NOTHING],
  );
  const flush = sent(0, 2_100, "FLUSHALL", { by: "fault" });
  rule(
    "a successful extend of a lost lock is tolerated if Redis data loss gave the next holder the same token",
    (more) => manual.said([extended(3_500), more]),
    [[flush, set(2, 3_200)], ""],
    [[flush, set(2, 3_200, "t2")], NOTHING],
    [[set(2, 3_200)], NOTHING],
    [[flush, set(2, 100)], NOTHING],
    [[flush, set(1, 3_505)], AGAIN],
  );
  test("the messages and timelines reported for extend calls that wrongly succeed match the snapshot", () =>
    expect(
      [manual.story(extended(3_500)), manual.story([extended(3_500), set(1, 3_505)])].join("\n\n"),
    ).toMatchSnapshot());
});

describe("a lock's background activity", () => {
  const MANY = "warning: too many commands";
  const reads = (count) => Array.from({ length: count }, (_, at) => sent(1, 2_001 + at, "GET k1"));
  rule(
    "per acquisition and server, a lock may send 10 commands, plus 10 per TTL held and 2 per extend, without a warning",
    ([count, more, lock]) => said([until(2_500, { asked: 1_990, ...more }), reads(count)], { lock }),
    [[15], ""],
    [[16], MANY],
    [[17, { extend: [[2_400, 2_400]] }], ""],
    [[18, { extend: [[2_400, 2_400]] }], MANY],
    [[45, {}, { nodes: 3 }], ""],
    [[46, {}, { nodes: 3 }], MANY],
    [[16, {}, { renewal: "none" }], ""],
  );
  test("the commands-per-acquisition metric counts the holder's requests on its busiest server, until release returns", () => {
    const events = [
      hold(1, 100, 0, { nodes: [1, 2], keeps: true, release: [500, 510] }),
      script(1, 200, "t1", "GET k1"),
      renew(300),
      renew(300, 1_000, 1, 2),
      renew(400, 1_000, 2),
      renew(510),
      renew(511),
    ];
    const { armRounds, plan } = runWith(events, { lock: { nodes: 3 } });
    const round = analyzeLockRound(armRounds[0]!, plan);
    expect(countCommandsWhileHeld(round, round.holds[0]!)).toBe(4);
  });
  const LOST = "warning: lost after release";
  rule(
    "a lock may signal that it was lost up to 50 ms after its release, or later if a fault delayed it",
    (events) => said(events),
    [until(2_500, { lost: 2_550 }), ""],
    [until(2_500, { lost: 2_551 }), LOST],
    [[until(2_500, { lost: 2_600 }), pause(2_400, 2_501)], ""],
    [[until(2_500, { lost: 2_600 }), pause(2_400, 2_500)], LOST],
    [answered(until(2_500, { lost: 2_600 }), "release", { phase: "fail" }), ""],
  );
  test("the messages and timelines reported for a lock's excessive or late background activity match the snapshot", () =>
    expect([story([until(2_500), reads(16)]), story(until(2_500, { lost: 2_600 }))].join("\n\n")).toMatchSnapshot());
});

describe("the lock renewal property", () => {
  const jobOf = (durationUs) => ({
    rounds: [
      {
        round: 1,
        order: [],
        faults: [],
        arrivals: [1, durationUs].map((durationUs) => ({ job: "j1", key: "k1", atUs: 0, durationUs })),
      },
    ],
  });
  const plan = jobOf(1_000_001);
  const long = (toMs = 3_001) => hold(1, 2_000, toMs, { ttlMs: 5_000 });
  const NOT_RENEWED = "left out: the lock is not renewed";
  rule(
    "the renewal property passes only for a renewed lock, with a job that is longer than its lease",
    ([lock, plan]) => row("renewal", long(), { lock, plan }),
    [[{ renewal: "auto" }, plan], 1],
    [[{ renewal: "auto" }, jobOf(1e6)], "left out: no job is longer than the lease"],
    [[{ renewal: "manual" }, plan], NOT_RENEWED],
    [[{ renewal: "manual" }, { ...plan, renewEveryMs: 300 }], 1],
    [[{}, { ...plan, renewEveryMs: 300 }], NOT_RENEWED],
    [[{ renewal: "auto", decides: false }, plan], NOT_RENEWED],
  );
  rule(
    "the renewal property counts as tested once for each acquisition that was held longer than the TTL",
    (events) => row("renewal", events, { lock: { renewal: "auto" }, plan: { ...plan, trace: true } }),
    [long(3_000), "not tested: No job held the lock for longer than its TTL, so renewal was never needed."],
    [[], "not tested: The lock was never granted."],
  );
  const renews = (events, setting = {}) => row("renewal", [long(), events], { plan, ...setting }) === 1;
  rule(
    "a lock that declares no renewal counts as renewing if it sends a command at least 20 ms after the acquire and before the release",
    ([atMs, setting]) => renews(sent(1, atMs, "GET k1"), setting),
    [[2_019], false],
    [[2_020], true],
    [[2_981], true],
    [[2_982], false],
    [[2_069, real], false],
    [[2_070, real], true],
    [[2_500, { lock: { renewal: "manual" } }], false],
  );
  const asks = (toMs, number = 1, key = "k1") => attempt(number, [2_100, toMs], { job: "j2", key });
  rule(
    "a Redis command on a held lock's key counts as a renewal only if no other job in the same worker may have sent it",
    (more) => renews([sent(1, 2_500, "GET k1"), more]),
    [asks(2_480), false],
    [asks(2_479), true],
    [asks(2_480, 2), true],
    [asks(2_480, 1, "k2"), true],
    [[asks(2_200), pause(2_220, 2_481)], false],
    [[asks(2_200), pause(2_220, 2_480)], true],
    [hold(1, 2_100, 2_480, { job: "j2", nodes: [] }), false],
    [hold(1, 2_100, 2_479, { job: "j2", nodes: [] }), true],
    [hold(1, 2_501, 2_600, { job: "j2", nodes: [] }), true],
  );
});
