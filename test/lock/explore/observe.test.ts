import { expect, test } from "vitest";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import {
  findFirstHolder,
  observeLock,
  summarizeScheduleRun,
  whyInconclusive,
} from "../../../harness/lock/explore/observe.ts";
import { attempt, command, event, execution, fault, milestone, planOf, ready, runOf } from "../checks/hand-written.ts";
import { finding, lock } from "./fake-outcomes.ts";

const doubtIn = (...events) => whyInconclusive(analyzeLockRound({ arm: "my-lock", round: 1, events }, planOf()));
const released = event([3, "release", "ok", { outcome: "released" }]);

test("a lock whose every release ends with an error cannot pass", () => {
  const failed = event([2, "release", "info", { outcome: "unknown", error: "ERR no such command" }]);
  expect(doubtIn(failed)).toMatch(/Every release .* ERR no such command/);
  expect(doubtIn(failed, released)).toBeUndefined();
});

test("a lock search is inconclusive if its only completed release failed, but not if there were no releases", () => {
  expect(doubtIn()).toBeUndefined();
  const failed = event([2, "release", "info", { error: "ERR" }]);
  expect(doubtIn(event([0, "acquire", "ok"]), event([1, "release", "invoke"]), failed)).toMatch(/ERR/);
});

const roundOf = (...events) =>
  analyzeLockRound(runOf([milestone(100, "load-start"), ...events.flat()]).armRounds[0], planOf());
const first = execution({ worker: 2, acquire: [110, 112], release: [300, 302] });
const second = execution({ worker: 1, job: "j2", acquire: [400, 402], extend: [[420, 421]], lost: 430 });
const sent = (atMs, text, more = {}) => command(atMs, text, { worker: 2, ...more });

test("findFirstHolder returns the first worker to acquire the lock, with the commands that it sent until its release", () => {
  const round = roundOf(attempt(1, [105, 106]), first, second, [
    sent(111.5, "SET k1 a"),
    sent(120, "GET k1", { worker: 1 }),
    sent(130, "MULTI"),
    sent(131, "EXPIRE k1 60"),
    sent(132, "EXEC"),
    sent(140, "PEXPIRE k1 9000", { by: "lua" }),
    sent(302, "DEL k1"),
    sent(303, "SET k1 b"),
  ]);
  const commands = [
    { name: "SET", atMs: 11 },
    { name: "EXPIRE", atMs: 31 },
    { name: "DEL", atMs: 202 },
  ];
  const rival = { worker: 1, commands: [{ name: "GET", atMs: 20 }] };
  expect(findFirstHolder(round)).toEqual({ worker: 2, commands, rival, longestTtlMs: 60_000 });
  expect(findFirstHolder(roundOf(second, sent(900, "PEXPIRE k1 9000", { worker: 1 })))).toMatchObject({
    commands: [{ atMs: 800 }],
    longestTtlMs: 9_000,
  });
  expect(findFirstHolder(roundOf(attempt(1, [105, 106])))).toBeUndefined();
});

const outcomeIn = (round, more = {}) =>
  summarizeScheduleRun({ round, leftovers: [], findings: [], warnings: [], ...more });

test("a simulated lock schedule reports the Redis commands that were used and, if the lock was granted, the order in which lock calls completed", () => {
  const script = event([
    113,
    "trace",
    "info",
    { detail: { ...sent(113, "EVALSHA abc 1 k1").detail, physicalKey: "k1" } },
  ]);
  const round = roundOf(first, second, milestone(500, "healed"), [
    sent(111, "SET k1 a"),
    script,
    sent(401, "SET k1 b"),
  ]);
  const { order, commands } = outcomeIn(round);
  expect(order.match(/[a-z]+\d/g)).toEqual(["acquire2", "release2", "acquire1", "extend1", "lost1"]);
  expect(commands).toEqual(["SET", "EVAL"]);
  expect(outcomeIn(roundOf(attempt(1, [105, 106]))).order).toBeUndefined();
});

test("the lock search aims follow-up schedules at the end of a finding's lease, or else at its last two events, and records the holders at those times", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const round = roundOf(first, second, fault(150, "inject", stop), fault(160, "heal", stop));
  const lease = {
    ...finding("a", "lease"),
    evidence: [sent(105, "GET k1"), event([112, "acquire", "ok", { promiseEndsAtNs: 300e6 }])],
  };
  const last = { ...finding("a", "last"), evidence: [sent(50, "GET k1"), sent(112, "DEL k1"), command(402, "DEL k1")] };
  const early = { ...finding("a", "early"), evidence: [event([50, "round", "info"]), sent(111, "DEL k1")] };
  const { moments, faults } = outcomeIn(round, { findings: [lease], warnings: [last, early] });
  const byHolder = { command: "DEL", worker: 2 };
  expect(moments).toEqual({
    "a: lease": [{ atMs: 200, holders: [] }],
    "a: last": [
      { atMs: 12, holders: ["j1"], sent: byHolder },
      { atMs: 302, holders: ["j2"] },
    ],
    "a: early": [
      { atMs: 0, holders: [] },
      { atMs: 11, holders: [], sent: byHolder },
    ],
  });
  expect([faults.length, outcomeIn(round).faults]).toEqual([1, []]);
});

const watching = execution({ worker: 2, acquire: [110, 112, { detail: { watchesLease: true } }] });

test.each([
  ["renews, and cannot tell a loss", { renewal: "auto", tellsLoss: false }, first, 1],
  ["renews, and says that it tells", { renewal: "auto", tellsLoss: true }, first, 0],
  ["renews, and watches a lease", { renewal: "auto", tellsLoss: false }, [...watching, ...second], 0],
  ["renews, and never grants", { renewal: "auto", tellsLoss: false }, [], 0],
  ["does not renew", { renewal: "none", tellsLoss: false }, first, 0],
  ["is renewed by its user", { renewal: "manual" }, first, 0],
])(
  "only a self-renewing lock that cannot signal a lost lease gets a warning about it (the lock %s)",
  async (_, capabilities, events, count) => {
    const played = [];
    const play = async (schedule) => played.push(schedule) && { round: roundOf(ready(0, 2, capabilities), events) };
    const isManual = capabilities.renewal === "manual";
    const observed = await observeLock(isManual ? { capabilities } : lock, play);
    expect(observed).toMatchObject({ renewal: capabilities.renewal, warnings: { length: count }, ownLeaseMs: 0 });
    // The search uses the renewal mode that it observed, not the one that the lock declares.
    expect(played[isManual ? 0 : 1].jobs[0].forMs > 1_200).toBe(capabilities.renewal !== "none");
    expect(played.filter(({ visibilityMs }) => !visibilityMs)).toHaveLength(isManual ? 1 : 2);
  },
);

test.each([
  [999, [expect.stringContaining("only 999 ms")]],
  [1_000, []],
])("a lock's own TTL of %d ms gets a warning only if it is below a second", async (chosenTtlMs, warnings) => {
  const round = Object.assign(roundOf(ready(0, 2, { renewal: "none" }), first), { chosenTtlMs });
  expect(await observeLock(lock, async () => ({ round }))).toMatchObject({ warnings });
});
