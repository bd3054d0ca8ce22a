import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { blind, checkNamed, command, event, execution, fault, ready, runOf, watching } from "./hand-written.ts";

const validity = checkNamed("validity");

const token = "token-one";
const granted = execution({ worker: 1, acquire: [500, 520, { token }], release: [900] });
/** An earlier grant, which shows that this lock writes its tokens to Redis. */
const before = [
  ...execution({ worker: 2, job: "j0", key: "k0", acquire: [100, 120, { token: "token-zero" }], release: [200] }),
  command(110, "SET k0 token-zero NX PX 1000", { key: "k0" }),
];
const found = (...events: HistoryEvent[]) =>
  validity.check(runOf([watching(0), ...before, ...granted, ...events], { ttlMs: 1000 }));
const classes = (...events: HistoryEvent[]) => found(...events).map((finding) => finding.class);
const set = (atMs: number, options = "NX PX 1000", over = {}) => command(atMs, `SET k1 ${token} ${options}`, over);

test("a successful acquire whose key is in Redis is not reported", () => {
  expect(classes(set(510))).toEqual([]);
});

test("a successful acquire without a key in Redis is reported", () => {
  const [finding] = found();
  expect(finding).toMatchObject({ class: "no key", count: 1 });
  expect(finding?.message).toBe("worker 1 was granted k1, and its key was on no server.");
  expect(classes(set(1700))).toContain("no key");
});

test.each([60, 600, 4_000])(
  "an acquire is not reported as lacking its key if all Redis commands were traced %i ms late, because the server's clock corrects their times",
  (lateMs) => {
    const late = ({ atNs, ...rest }) => ({ ...rest, atNs: rest.op === "trace" ? atNs + lateMs * 1e6 : atNs });
    const clock = event([1, "trace", "info", { detail: { kind: "clock", node: 1, serverMs: 0 } }]);
    const events = [watching(0), clock, ...[...before, ...granted, set(510)].map(late)];
    expect(validity.check(runOf(events, { ttlMs: 1000 }))).toEqual([]);
  },
);

test("a successful acquire while Redis stores another holder's token is reported", () => {
  const rival = execution({ worker: 2, job: "j2", acquire: [290, 310, { token: "token-two" }], release: [950] });
  const [finding] = found(...rival, command(300, "SET k1 token-two NX PX 5000"), set(510));
  expect(finding).toMatchObject({ class: "another's key", count: 1 });
  expect(classes(command(300, "SET k1 token-two NX PX 100"), set(510))).toEqual([]);
});

test("a quorum lock's acquire is valid only with its key on three of five nodes", () => {
  const five = [ready(0, 1, { nodes: 5 }), ...[2, 3, 4, 5].map((node) => watching(0, node))];
  const others = [2, 3, 4, 5].map((node) => command(110, "SET k0 token-zero NX PX 1000", { node, key: "k0" }));
  const on = (...nodes: number[]) => nodes.map((node) => set(510, undefined, { node }));
  const [finding] = found(...five, ...others, ...on(1, 2));
  expect(finding).toMatchObject({ class: "no majority", count: 1 });
  expect(finding?.message).toContain("its key was on only 2 of 5 servers");
  const flush = fault(300, "inject", { name: "redis-flush", target: "node:3", lasts: false });
  expect(found(...five, ...others, flush, ...on(1, 2)), "lost writes are no excuse").toMatchObject([
    { kind: "violation" },
  ]);
  expect(found(...five, ...others, ...on(1, 2, 3))).toEqual([]);
  expect(found(...five, ...others, ...on(1, 2), blind(550, 100, 3)), "node 3 was not watched").toEqual([]);
});

test("an acquire is not reported as lacking its Redis key if the command trace is inconclusive", () => {
  expect(classes(blind(510, 5)), "a gap").toEqual([]);
  expect(classes(command(505, "HINCRBY k1 token-one 1")), "a lock of another structure").toEqual([]);
  const failover = { name: "redis-failover", target: "node:1" };
  expect(classes(fault(400, "inject", failover)), "another server has the keys").toEqual([]);
  const switched = { name: "failover", target: "node:3", effects: { takesKeys: "failover" } };
  expect(classes(fault(900, "observed", switched)), "news of a failover comes late").toEqual([]);
  expect(classes(fault(2900, "observed", switched)), "the failover came after the grant").toEqual(["no key"]);
  expect(classes(ready(0, 1, { decides: false }))).toEqual([]);
});

test("an acquire is not reported as lacking its key if the server's timestamp shows that a late-traced SET ran in time", () => {
  expect(classes(set(2500, undefined, { serverMs: 510 }))).toEqual([]);
});

test("an acquire that writes no Redis key is not reported if it takes over the key from the previous job in the same worker", () => {
  const ofOne = (...events: HistoryEvent[]) =>
    validity
      .check(
        runOf([
          ready(0, 1, { tellsLoss: false }),
          watching(0),
          ...execution({ worker: 1, job: "j0", acquire: [100, 120, { token: "a" }], release: [700, 701] }),
          command(110, "SET k1 x NX PX 5000"),
          ...events,
        ]),
      )
      .map((finding) => finding.class);
  const next = (worker: number) =>
    ofOne(...execution({ worker, acquire: [500, 720, { token: "b" }], release: [900, 901] }));
  expect(next(1)).toEqual([]);
});
