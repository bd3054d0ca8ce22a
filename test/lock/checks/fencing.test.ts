import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { checkNamed, command, execution, fault, runOf, witnessed } from "./hand-written.ts";

const fencing = checkNamed("fencing");

const found = (events: HistoryEvent[], plan = {}) => fencing.check(runOf(events, plan));
const classes = (events: HistoryEvent[], plan = {}) => found(events, plan).map((finding) => finding.class);
const grant = (worker: number, acquire: [number, number], fencingToken: number, rest = {}) =>
  execution({
    worker,
    job: `w${worker}`,
    acquire: [...acquire, { fencingToken, token: `t${worker}` }],
    ...rest,
  });

test("locks without fencing tokens get no fencing findings", () => {
  expect(classes(execution({ worker: 1, acquire: [0, 10], release: [20] }))).toEqual([]);
});

test("a fencing token that is issued twice is reported", () => {
  expect(classes([...grant(1, [0, 10], 7, { release: [20] }), ...grant(2, [30, 40], 7)])).toEqual(["token not unique"]);
});

describe("fencing tokens increase in real-time order", () => {
  test("a later grant with a lower fencing token is reported", () => {
    const flush = fault(25, "inject", { name: "redis-flush", target: "node:1", lasts: false });
    const [finding] = found([...grant(1, [0, 10], 7, { release: [20] }), flush, ...grant(2, [30, 40], 1)]);
    expect(finding).toMatchObject({ class: "token went backwards", count: 1 });
    expect(finding?.message).toContain("token 1 after it had been granted with 7");
  });

  test("concurrent acquires may get fencing tokens in any order, even if one starts exactly as the other returns", () => {
    expect(classes([...grant(1, [0, 50], 7), ...grant(2, [40, 60], 6)])).toEqual([]);
    expect(classes([...grant(1, [0, 40], 7), ...grant(2, [40, 60], 6)])).toEqual([]);
    expect(classes([...grant(1, [0, 40], 7), ...grant(2, [40.000001, 60], 6)])).toEqual(["token went backwards"]);
  });

  test("a fencing token is compared with the highest earlier token, not the latest", () => {
    const events = [...grant(1, [0, 10], 9), ...grant(2, [1, 12], 5), ...grant(3, [20, 30], 7)];
    expect(classes(events)).toEqual(["token went backwards"]);
  });
});

test("fencing tokens must follow the order in which the key changed owner in Redis", () => {
  const acquires = [...grant(1, [0, 50], 2, { release: [60] }), ...grant(2, [40, 90], 1)];
  const inOrder = (first: string, second: string) => [
    command(41, `SET k1 ${first} NX PX 1000`),
    command(45, "DEL k1", { by: "lua", scriptArgs: [first] }),
    command(46, `SET k1 ${second} NX PX 1000`),
  ];
  expect(classes([...acquires, ...inOrder("t1", "t2")])).toEqual(["token out of order"]);
  expect(classes([...acquires, ...inOrder("t2", "t1")])).toEqual([]);
});

describe("fencing must not reject the current holder", () => {
  const old = grant(1, [0, 10], 9, { effect: [20, 21], release: [30, 31] });
  const owner = grant(2, [40, 50], 3, { effect: [60, 61] }).map((each) =>
    each.outcome === "first" ? { ...each, outcome: "fenced" } : each,
  );
  const entries = (key = "k1") => [
    witnessed(9000, "w1/1@1.1", { key, fencingToken: 9 }),
    witnessed(9001, "w2/1@2.1", { key, fencingToken: 3, outcome: "fenced" }),
  ];

  test("a write within its lease that is rejected because of a former holder's token is reported", () => {
    expect(classes([...old, ...owner, ...entries()]).sort()).toEqual(["owner refused", "token went backwards"]);
  });

  test("rejecting a write for its fencing token is not reported if the writer's lease had expired", () => {
    const newer = grant(2, [1100, 1110], 9, { effect: [1120, 1121], release: [1130] });
    const late = grant(1, [0, 10], 3, { effect: [1500, 1501] });
    const fenced = [
      witnessed(9000, "w2/1@2.1", { key: "k1" }),
      witnessed(9001, "w1/1@1.1", { key: "k1", outcome: "fenced" }),
    ];
    expect(classes([...newer, ...late, ...fenced])).toEqual([]);
  });
});

describe("with --fencing off", () => {
  const late = [...grant(1, [0, 10], 3, { effect: [1500, 1501] }), ...grant(2, [1100, 1110], 9)];
  const entry = witnessed(9000, "w1/1@1.1", { key: "k1", fencingToken: 3 });

  test("with --fencing off, a write that is accepted after a higher fencing token was issued is reported", () => {
    expect(classes([...late, entry], { fencing: "off" })).toEqual(["late write accepted"]);
    expect(classes([...late, entry], { fencing: "on" })).toEqual([]);
  });

  test("with --fencing off, a write is not reported if it was sent before the acquire with the higher token returned", () => {
    const intime = [...grant(1, [0, 10], 3, { effect: [1109, 1200] }), ...grant(2, [1100, 1110], 9)];
    expect(classes([...intime, entry], { fencing: "off" })).toEqual([]);
  });
});

test("fencing tokens that come from workers' clocks are diagnosed as such", () => {
  const start = 1_767_225_600_000;
  const pair = (first: number, second: number, aheadMs: number) => [
    ...grant(1, [0, 10], first, {
      acquire: [0, 10, { token: "t1", fencingToken: first, wallMs: start + aheadMs + 10 }],
    }),
    ...grant(2, [20, 30], second, { acquire: [20, 30, { token: "t2", fencingToken: second, wallMs: start + 30 }] }),
  ];
  expect(classes(pair(start + 60_000, start + 20, 60_000))).toEqual(["worker's clock"]);
  // Tokens from a counter, or from Redis's clock, are not blamed on a worker's clock.
  expect(classes(pair(7, 6, 60_000))).toEqual(["token went backwards"]);
  expect(classes(pair(start + 5, start + 5, 0))).toEqual(["token not unique"]);
  // A token in whole seconds from Redis's clock also matches a worker's clock that is less than a second ahead.
  expect(classes(pair(start / 1_000, start / 1_000, 700))).toEqual(["token not unique"]);
});

test("a fencing counter with a TTL is reported, even if each release removes the TTL", () => {
  const sent = (atMs: number, text: string) => command(atMs, text, { worker: 1 });
  const counted = [
    ...grant(1, [0, 10], 1, { release: [500, 510] }),
    sent(4, "PEXPIRE k1 1000"),
    sent(5, "HINCRBY k1 epoch 1"),
  ];
  expect(classes([...counted, sent(505, "PERSIST k1")])).toEqual(["counter expires"]);
  expect(classes([...counted, sent(6, "PERSIST k1")])).toEqual([]);
});
