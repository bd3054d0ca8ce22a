import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import { indexRound } from "../../../../../harness/history/round-index.ts";
import { ownership } from "../../../../../harness/lock/checks/ownership.ts";
import { runChecks } from "../../../../../harness/lock/checks/registry.ts";
import { serverKeys } from "../../../../../harness/lock/checks/server-keys.ts";
import { blind, command, execution, fault, keyspace, planOf, polled, runOf } from "./hand-written.ts";

const found = (events: HistoryEvent[]) => ownership.check(runOf(events));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const holds = (events: HistoryEvent[]) =>
  serverKeys(indexRound(runOf(events).armRounds[0]!)).storedKeys.map(({ token, end }) => [token, end?.how]);

const set = (atMs: number, token: string) => command(atMs, `SET k1 ${token} NX PX 1000`);
const byScript = (atMs: number, text: string, token: string) => command(atMs, text, { by: "lua", scriptArgs: [token] });

describe("a key's owner deletes it", () => {
  test("by a script that carries its token: nothing to find", () => {
    expect(classes([set(10, "t1"), byScript(100, "DEL k1", "t1"), set(110, "t2")])).toEqual([]);
  });

  test("a plain DEL carries no token: of another connection it deletes what is not its own", () => {
    const [finding] = found([set(10, "t1"), command(100, "DEL k1", { by: "10.0.0.9:1" })]);
    expect(finding).toMatchObject({ class: "deleted", count: 1 });
    expect(finding?.message).toContain(
      "without any token, by DEL, which meets whoever holds it: here it came from another",
    );
    expect(finding?.evidence.map(({ atNs }) => atNs / 1e6)).toEqual([10, 100]);
  });

  test("the workers are named where their tokens tell whose connections these are", () => {
    const first = execution({ worker: 1, acquire: [9, 11, { token: "t1" }] });
    const other = execution({ worker: 2, job: "j2", key: "k2", acquire: [19, 21, { token: "t2" }] });
    const byOther = { by: "10.0.0.9:1" };
    const taken = [set(10, "t1"), command(20, "SET k2 t2 NX PX 1000", { ...byOther, key: "k2" })];
    const events = [...first, ...other, ...taken, command(100, "DEL k1", byOther)];
    const [finding] = runChecks(runOf(events), [ownership]).findings;
    expect(finding?.message).toBe("Worker 2 deleted the lock k1 of worker 1 on node 1, by DEL without any token.");
    expect(finding?.evidence.map(({ op, worker, detail }) => [op, worker || detail?.worker])).toEqual([
      ["trace", 1],
      ["acquire", 1],
      ["trace", 2],
    ]);
  });

  describe("after a GET of its own key, which expired then", () => {
    const stolen = [
      ...[set(10, "t1"), command(300, "GET k1"), keyspace(1010.2, "expired")],
      ...[command(1200, "SET k1 t2 NX PX 1000", { by: "10.0.0.9:1" }), command(1400, "DEL k1")],
    ];
    const times = (events: HistoryEvent[]) => found(events)[0]?.evidence.map(({ atNs }) => atNs / 1e6);

    test("the evidence has the GET and the expiry", () => {
      expect(times(stolen)).toEqual([300, 1010.2, 1200, 1400]);
    });

    test("the evidence has the GET also if a renewal came before the DEL", () => {
      const findings = found([...stolen, command(1399, "PEXPIRE k1 1000")]);
      expect(findings.find((one) => one.class === "deleted")?.evidence[0]?.atNs).toBe(300e6);
    });

    test("the evidence has the command that ended its WATCH", () => {
      expect(times([...stolen, command(299, "WATCH k1"), command(301, "EXEC")])).toEqual([
        299, 300, 301, 1010.2, 1200, 1400,
      ]);
    });
  });

  test("of the connection that had written the token it is a danger, of which nothing came", () => {
    const [finding] = found([set(10, "t1"), command(100, "DEL k1")]);
    expect(finding).toMatchObject({ class: "unguarded", count: 1 });
    expect(finding?.message).toContain("here it was the sender's own");
    expect(finding?.message).not.toContain("another");
  });

  test("who writes it right after the server said that it had expired has it, also if the answer never came", () => {
    const events = [set(10, "t1"), keyspace(1010.2, "expired"), set(1010.6, "t2"), ...execution({ worker: 1 })];
    expect(holds(events)).toEqual([
      ["t1", "expired"],
      ["t2", undefined],
    ]);
  });

  test("a key beside the lock, in which workers only note who had it, is nobody's", () => {
    const note = (atMs: number, token: string) =>
      command(atMs, `SET last:k1 ${token} EX 3600`, { key: "k1", by: `10.0.0.9:${atMs}` });
    expect(classes([note(20, "t1"), note(40, "t2")])).toEqual(["replaced"]);
    expect(classes([set(10, "t1"), note(20, "t1"), note(40, "t2")])).toEqual([]);
  });

  test("a key that outlives its hold is nobody's: as a sign that the lock is free, or because the lease is in another key", () => {
    const hold = execution({ worker: 1, acquire: [9, 11, { token: "token-of-1" }], release: [100, 110] });
    const taken = command(10, "SET k1 token-of-1 PX 1000");
    const next = (atMs: number) => command(atMs, "SET k1 token-of-2 PX 1000", { by: "10.0.0.9:1" });
    expect(classes([...hold, taken, next(90)])).toEqual(["replaced"]);
    const freed = ["GET k1", "SET k1 free:token-of-1"].map((text) => byScript(105, text, "token-of-1"));
    expect(classes([...hold, taken, ...freed, next(300)])).toEqual([]);
    const session = execution({ worker: 1, acquire: [9, 11, { token: "token-of-1" }] });
    expect(classes([...session, command(10, "SET k1 token-of-1"), next(900)])).toEqual(["replaced"]);
    expect(classes([...session, command(10, "SET k1 token-of-1"), next(1_100)])).toEqual([]);
  });

  test("where an earlier hold of the connection had run out, nobody can say which one was meant", () => {
    const granted = execution({ worker: 1, acquire: [9, 11, { token: "t1" }] });
    const next = [set(10, "t1"), set(1100, "t2"), command(1200, "DEL k1")];
    expect(classes([...granted, ...next])).toEqual(["deleted"]);
    // One whose answer was lost is nobody's to release.
    expect(classes(next)).toEqual(["unguarded"]);
    expect(classes([set(10, "t1"), command(20, "DEL k1"), set(30, "t2"), command(40, "DEL k1")])).toEqual([
      "unguarded",
    ]);
  });

  test("a script tells of no connection", () => {
    const [finding] = found([byScript(10, "SET k1 t1 PX 1000", "t1"), command(100, "DEL k1")]);
    expect(finding?.class).toBe("deleted");
    expect(finding?.message).toMatch(/which meets whoever holds it\.$/);
  });

  test("the late release of a former owner deletes the next one's key: shown before a careless DEL", () => {
    const careless = command(20, "DEL k1", { by: "10.0.0.9:1" });
    const events = [set(10, "t1"), careless, set(30, "t0"), byScript(900, "DEL k1", "t0")];
    const stolen = [set(1000, "t1b"), set(2100, "t2"), byScript(2200, "DEL k1", "t1b")];
    const [finding] = found([...events, ...stolen]);
    expect(finding).toMatchObject({ class: "deleted", count: 2 });
    expect(finding?.message).toContain("with the token of another");
  });

  test("a script that acts with the next one's token just when the key expires: it had taken the key, unseen", () => {
    const next = [command(1008, "SET k1 t2 NX PX 1000"), byScript(1009, "DEL k1", "t2")];
    expect(classes([set(10, "t1"), ...next])).toEqual([]);
    expect(classes([set(10, "t1"), command(1009, "DEL k1", { by: "10.0.0.9:1" })])).toEqual(["deleted"]);
    expect(classes([set(10, "t1"), set(500, "t2"), byScript(501, "DEL k1", "t2")])).toEqual(["deleted"]);
  });

  test("a server that was stopped in the middle of a SET tells of it late, and of its expiry before: others may have it", () => {
    const taken = [command(1000.5, "SET k1 t2 NX PX 1000"), byScript(1001, "DEL k1", "t2")];
    expect(classes([set(1000, "t1"), ...taken])).toEqual(["deleted"]);
    expect(classes([keyspace(995, "expired"), set(1000, "t1"), ...taken])).toEqual([]);
    expect(classes([set(1000, "t1"), keyspace(1000.2, "expired"), ...taken])).toEqual([]);
    expect(classes([keyspace(700, "expired"), set(1000, "t1"), ...taken])).toEqual(["deleted"]);
  });

  test("the late word of an expiry that was known casts no doubt on the next hold", () => {
    const next = [set(10, "t1"), set(1100, "t2"), keyspace(1105, "expired"), byScript(1110, "DEL k1", "t1")];
    expect(classes(next)).toEqual(["deleted"]);
  });

  test("inside a transaction that watches the key, the value was what the client had read", () => {
    const by = { by: "10.0.0.1:99" };
    const guarded = [
      command(90, "WATCH k1", by),
      command(90, "WATCH k2", { ...by, key: "k2" }),
      command(95, "MULTI", by),
      command(96, "DEL k1", by),
      command(96, "EXEC", by),
    ];
    expect(classes([set(10, "t1"), ...guarded])).toEqual([]);
    expect(classes([set(10, "t1"), ...guarded.slice(1)])).toEqual(["deleted"]);
  });
});

describe("a key's owner extends it", () => {
  test("by a script with its token; a plain PEXPIRE carries none", () => {
    expect(classes([set(10, "t1"), byScript(100, "PEXPIRE k1 1000", "t1")])).toEqual([]);
    expect(classes([set(10, "t1"), command(100, "PEXPIRE k1 1000")])).toEqual(["unguarded"]);
    const byAnother = command(100, "PEXPIRE k1 1000", { by: "10.0.0.9:1" });
    expect(classes([set(10, "t1"), byAnother])).toEqual(["extended"]);
  });

  test("by SET with XX, which writes its token over whatever stands there", () => {
    const [finding] = found([set(10, "t1"), command(100, "SET k1 t1 XX PX 1000")]);
    expect(finding).toMatchObject({ class: "unguarded", count: 1 });
    expect(finding?.message).toBe(
      "On node 1 the key of k1 was extended without checking whose key it was, by SET, which meets whoever holds it: here it was the sender's own.",
    );
    expect(classes([set(10, "t1"), byScript(100, "SET k1 t1 XX PX 1000", "t1")])).toEqual(["unguarded"]);
    const afterLook = [byScript(99, "GET k1", "t1"), byScript(100, "SET k1 t1 PX 1000", "t1")];
    expect(classes([set(10, "t1"), ...afterLook])).toEqual([]);
    expect(classes([set(10, "t1"), command(100, "SET k1 t1 PX 1000 IFEQ t1")])).toEqual([]);
    // The same SET once the key has passed to another worker.
    expect(classes([set(10, "t1"), set(1_100, "t2"), command(1_200, "SET k1 t1 XX PX 1000")])).toEqual(["replaced"]);
  });

  test("what the harness does to move a clock is no interference, but moves the expiry", () => {
    const moved = command(100, "PEXPIRE k1 200", { by: "fault" });
    expect(classes([set(10, "t1"), moved])).toEqual([]);
    expect(holds([set(10, "t1"), moved, set(310, "t2")])).toEqual([
      ["t1", "expired"],
      ["t2", undefined],
    ]);
  });
});

test("overwriting a key that another holds", () => {
  expect(classes([set(10, "t1"), command(100, "SET k1 t2 PX 1000")])).toEqual(["replaced"]);
  expect(classes([set(10, "t1"), command(1100, "SET k1 t2 PX 1000")])).toEqual([]);
  // Just when the key expires: a script has looked before, also one that takes too few nodes for a grant.
  expect(classes([set(10, "t1"), byScript(1011.6, "SET k1 t2 PX 1000", "t2")])).toEqual([]);
});

describe("what the server did is replayed", () => {
  test("SET NX on a held key changes nothing; after DEL or expiry it does", () => {
    expect(holds([set(10, "t1"), set(50, "t2"), byScript(60, "DEL k1", "t1"), set(70, "t3"), set(1200, "t4")])).toEqual(
      [
        ["t1", "deleted"],
        ["t3", "expired"],
        ["t4", undefined],
      ],
    );
  });

  test("expiry follows the server's own clock, not the receipt", () => {
    const late = command(100, "SET k1 t2 NX PX 1000", { serverMs: 60_000 });
    expect(holds([set(10, "t1"), late])).toEqual([
      ["t1", "expired"],
      ["t2", undefined],
    ]);
  });

  test("within some ms of the expiry, the grant says whether the key was still there", () => {
    const granted = execution({ worker: 2, acquire: [1000, 1012, { token: "t2" }] });
    expect(holds([set(10, "t1"), set(1009, "t2")])).toEqual([["t1", undefined]]);
    expect(holds([set(10, "t1"), set(1009, "t2"), ...granted])).toEqual([
      ["t1", "expired"],
      ["t2", undefined],
    ]);
  });

  test("of a lock that tries again with the same token, only the last try before the grant took the key", () => {
    const other = execution({ worker: 1, job: "j2", acquire: [900, 1005, { token: "t2" }] });
    const waiting = execution({ worker: 2, acquire: [400, 1037, { token: "t1" }] });
    // Whether the first key was gone when t2 was written is known only from the grant.
    const taken = [set(0, "t0"), set(500, "t1"), set(1003, "t2"), set(1010, "t1")];
    const given = [byScript(1020, "PEXPIRE k1 1000", "t2"), byScript(1030, "DEL k1", "t2"), set(1035, "t1")];
    expect(classes([...other, ...waiting, ...taken, ...given])).toEqual([]);
    // One that was granted in between had taken it.
    const early = execution({ worker: 2, acquire: [400, 1012, { token: "t1" }] });
    expect(classes([...other, ...early, ...taken, ...given.slice(0, 2)])).toEqual(["extended", "deleted"]);
    // A second write of the same acquire is no second try.
    const second = byScript(1011, "SET k1 t2 XX PX 1000", "t2");
    const granted = execution({ worker: 2, acquire: [1000, 1012, { token: "t2" }] });
    expect(holds([set(10, "t1"), set(1009, "t2"), second, ...granted]).map(([token]) => token)).toEqual(["t1", "t2"]);
  });

  test("of two tries during one granted call, close to the expiry, the first took the key: the other was refused", () => {
    const calls = [
      ...execution({ worker: 1, acquire: [0, 10, { token: "a1" }] }),
      ...execution({ worker: 2, job: "j2", acquire: [1_000, 1_010, { token: "a2" }], release: [1_100, 1_110] }),
    ];
    const tries = [set(5, "v1"), set(1_005, "v2"), set(1_006, "v3")];
    expect(classes([...calls, ...tries, byScript(1_105, "DEL k1", "v2")])).toEqual([]);
  });

  test("of tries of several who waited, close to the expiry, nobody knows which one took the key", () => {
    const waited = [
      ...execution({ worker: 1, acquire: [0, 10, { token: "a1" }] }),
      ...execution({ worker: 2, job: "j2", acquire: [500, 1_020, { token: "a2" }], release: [1_100, 1_110] }),
      ...execution({ worker: 3, job: "j3", acquire: [500, 1_500, { token: "a3" }], release: [1_600, 1_610] }),
    ];
    const tries = [5, 1_004, 1_015].map((atMs, index) =>
      command(atMs, `SET k1 v${index + 1} NX PX 1000`, { by: `127.0.0.1:${5_001 + index}` }),
    );
    expect(classes([...waited, ...tries, byScript(1_105, "DEL k1", "v2")])).toEqual([]);
  });

  test("of two who wait, the connection tells who took the key, if each of them was alone before", () => {
    const calls = [
      ...execution({ worker: 1, acquire: [0, 10, { token: "a1" }], release: [20, 30] }),
      ...execution({ worker: 2, job: "j2", acquire: [500, 510, { token: "a2" }], release: [520, 530] }),
      ...execution({ worker: 1, job: "j3", acquire: [2_000, 2_100, { token: "a3" }], release: [2_110, 2_120] }),
      ...execution({ worker: 2, job: "j4", acquire: [2_000, 2_500, { token: "a4" }], release: [2_510, 2_520] }),
    ];
    const take = (atMs: number, value: string, port: number) =>
      command(atMs, `SET k1 ${value} NX PX 1000`, { by: `127.0.0.1:${port}` });
    const taken = [take(5, "v1", 5_001), take(505, "v2", 5_002), take(2_095, "v3", 5_001)];
    expect(holds([...calls, ...taken]).map(([token]) => token)).toContain("a3");
  });

  test("a refused try close to the expiry is no theft, though the same token was granted later, or by other nodes", () => {
    const granted = execution({ worker: 2, acquire: [1000, 1012, { token: "t2" }] });
    const release = byScript(1010, "DEL k1", "t1");
    expect(classes([set(10, "t1"), set(1009, "t2"), release, ...granted])).toEqual([]);
    expect(classes([set(10, "t1"), set(1009, "t2"), byScript(1300, "DEL k1", "t2"), ...granted])).toEqual([]);
    expect(classes([set(10, "t1"), set(1050, "t2"), byScript(1060, "DEL k1", "t1"), ...granted])).toEqual(["deleted"]);
  });

  test("a script that finds its key in the last moment has extended it", () => {
    const renewal = [byScript(1010, "GET k1", "t1"), byScript(1010, "PEXPIRE k1 1000", "t1")];
    const granted = execution({ worker: 2, acquire: [1000, 1300, { token: "t2" }] });
    const release = [byScript(1200, "GET k1", "t1"), byScript(1200, "DEL k1", "t1")];
    expect(classes([set(10, "t1"), ...renewal, set(1010, "t2"), ...release, set(1290, "t2"), ...granted])).toEqual([]);
  });

  test("evictions, flushes, deaths and polls end a hold; news that is too late for it does not", () => {
    expect(holds([set(10, "t1"), keyspace(300, "evicted")])).toEqual([["t1", "evicted"]]);
    expect(holds([set(10, "t1"), command(300, "FLUSHALL")])).toEqual([["t1", "flushed"]]);
    const death = fault(300, "inject", { name: "redis-kill", target: "node:1" });
    expect(holds([set(10, "t1"), death, blind(400, 90)])).toEqual([["t1", "server died"]]);
    expect(holds([set(10, "t1"), polled(300, null, -2)])).toEqual([["t1", "expired"]]);
    expect(holds([set(10, "t1"), keyspace(50, "expired"), polled(60, null, -2, { placed: false })])).toEqual([
      ["t1", undefined],
    ]);
  });

  test("a key without a TTL stays, until it is given one", () => {
    expect(holds([command(10, "SETNX k1 t1"), set(90_000, "t2")])).toEqual([["t1", undefined]]);
    const given = [command(10, "SETNX k1 t1"), byScript(20, "PEXPIRE k1 1000", "t1"), set(90_000, "t2")];
    expect(holds(given)).toEqual([
      ["t1", "expired"],
      ["t2", undefined],
    ]);
  });

  test("a deletion on the condition of a value, as newer servers have it", () => {
    const other = command(30, "DELIFEQ k1 t0");
    const own = command(40, "DELEX k1 IFEQ t1");
    expect(holds([set(10, "t1"), other, own, set(50, "t2")])).toEqual([
      ["t1", "deleted"],
      ["t2", undefined],
    ]);
    expect(classes([set(10, "t1"), other, own, set(50, "t2")])).toEqual([]);
  });

  test("after a command that is not understood, nobody is accused until it is known again what the key holds", () => {
    const unknown = command(30, "RENAME k1 k2");
    expect(classes([set(10, "t1"), unknown, set(50, "t2"), byScript(60, "DEL k1", "t2")])).toEqual([]);
  });

  test("nodes are told apart", () => {
    const other = command(20, "SET k1 t2 NX PX 1000", { node: 2 });
    expect(holds([set(10, "t1"), other, command(30, "FLUSHALL", { node: 2 })])).toEqual([
      ["t1", undefined],
      ["t2", "flushed"],
    ]);
  });
});

describe("what is received late", () => {
  const late = (receivedMs: number, text: string, token: string, serverMs: number) =>
    command(receivedMs, text, { by: "lua", scriptArgs: ["k1", token], serverMs });
  const refused = command(700, "SET k1 t2 NX PX 1000", { serverMs: 300 });

  test("a poll without a place among the commands ends no hold whose TTL runs: a refused SET NX stays refused", () => {
    const early = polled(600, null, -2, { placed: false });
    expect(classes([set(10, "t1"), early, refused, late(701, "DEL k1", "t1", 310)])).toEqual([]);
  });

  test("nor does the word of an expiry or an eviction", () => {
    for (const early of [keyspace(600, "expired"), keyspace(600, "evicted"), keyspace(1100, "expired")]) {
      const after = early.atNs / 1e6 + 1;
      const events = [{ ...refused, atNs: after * 1e6 }, late(after + 1, "DEL k1", "t1", 310)];
      expect(classes([set(10, "t1"), early, ...events])).toEqual([]);
    }
  });

  test("a poll that was answered before an eviction does not bring the key back", () => {
    const granted = execution({ worker: 2, acquire: [700, 712, { token: "t2" }] });
    const events = [set(10, "t1"), keyspace(600, "evicted"), polled(601, "t1", 410), set(705, "t2"), ...granted];
    expect(holds(events)).toEqual([
      ["t1", "evicted"],
      ["t2", undefined],
    ]);
  });

  test("what a server had done before its death, received after it", () => {
    const death = fault(600, "inject", { name: "redis-kill", target: "node:1" });
    expect(classes([set(10, "t1"), death, refused, late(701, "DEL k1", "t1", 310), blind(800, 90)])).toEqual([]);
  });

  test("a hold is gone once its TTL is over, also one of which it was not known whether it stood", () => {
    const lost = polled(600, null, -2, { placed: false });
    const next = [command(1100, "SET k1 t2 NX PX 1000"), set(1200, "t3"), byScript(1300, "DEL k1", "t2")];
    expect(classes([set(10, "t1"), lost, ...next])).toEqual([]);
  });

  test("whether a command met another's key is then not known: no finding, and no pass", () => {
    const lost = polled(600, null, -2, { placed: false });
    const run = runOf([set(10, "t1"), lost, byScript(700, "DEL k1", "t0")]);
    expect(ownership.check(run)).toEqual([]);
    expect(ownership.doubts?.(run)).toEqual([
      expect.stringContaining("Whether set-nx took away another's lock is not known: on node 1 the key of k1"),
    ]);
    const seen = runOf([set(10, "t1"), polled(600, "t1", 410), byScript(700, "DEL k1", "t0")]);
    expect(ownership.doubts?.(seen)).toEqual([]);
    expect(ownership.check(seen)).toHaveLength(1);
  });
});

describe("a value that is more than the token", () => {
  const token = "5f0c9a52-77aa-4c1e";
  const grant = execution({ worker: 1, acquire: [5, 15, { token }] });
  const found = (value: string, ...rest: HistoryEvent[]) =>
    classes([...grant, command(10, `SET k1 ${value} NX PX 1000`), ...rest]);

  test("compared by its token inside a script", () => {
    for (const value of [`${token}:1700000001000`, `{"host":"w-1","token":"${token}"}`, `holdfast/${token}`]) {
      expect(found(value, byScript(20, "PEXPIRE k1 1000", token), byScript(100, "DEL k1", token))).toEqual([]);
      expect(found(value, byScript(100, "DEL k1", "77777777-0000-4c1e"))).toEqual(["deleted"]);
      expect(found(value, byScript(100, "DEL k1", value))).toEqual([]);
    }
  });

  test("written anew with a later expiry by its owner", () => {
    const renewed = [byScript(499, "GET k1", token), byScript(500, `SET k1 ${token}:2500 PX 1000`, token)];
    expect(found(`${token}:1010`, ...renewed, byScript(1300, "DEL k1", token))).toEqual([]);
    expect(found(`${token}:1010`, command(500, "SET k1 99999999-77aa:2500 PX 1000"))).toEqual(["replaced"]);
  });

  test("one that does not contain it is known by the call in which it was written", () => {
    expect(found("3c9909afec25354d551dae21590bb26e", byScript(100, "DEL k1", token))).toEqual([]);
    expect(found("3c9909afec25354d551dae21590bb26e", byScript(100, "DEL k1", "t0"))).toEqual(["deleted"]);
  });

  test("a script that has read the value knows whose it is, whatever it was called with", () => {
    const read = command(99, "GET k1", { by: "lua", scriptArgs: ["w-1", "7"] });
    const remove = command(100, "DEL k1", { by: "lua", scriptArgs: ["w-1", "7"] });
    expect(found("w-1|7", read, remove)).toEqual([]);
    expect(found("w-1|7", remove)).toEqual(["deleted"]);
  });
});

describe("histories of a busy machine", () => {
  const judged = (file: string, armName: string, round: number) => {
    const path = new URL(`../../../../fixtures/histories/${file}.ndjson`, import.meta.url);
    const lines = readFileSync(path, "utf8").trim().split("\n");
    const events = lines.map((line) => JSON.parse(line) as HistoryEvent);
    const armRound = { arm: armName, round, events: events.filter((event) => event.arm === armName) };
    return ownership.check({ plan: planOf({ ttlMs: 15_000 }), armRounds: [armRound] });
  };

  test("sound locks are accused of nothing, where polls were sorted before the commands of a pause", () => {
    expect(judged("late-trace", "l0", 2)).toEqual([]);
    expect(judged("redlock-article", "redlock", 1)).toEqual([]);
  });

  test("a renewal that overwrites the next owner's key is found anyway", () => {
    expect(judged("late-trace", "l12", 2)).toEqual([expect.objectContaining({ class: "replaced", count: 1 })]);
  });
});

describe("after a gap of the trace", () => {
  const lateDelete = byScript(700, "DEL k1", "t1");

  test("nobody knows whether a key stands: a SET NX may have been refused", () => {
    expect(classes([set(10, "t1"), blind(400, 200), set(500, "t2"), lateDelete])).toEqual([]);
    expect(holds([set(10, "t1"), blind(400, 200), set(500, "t2"), lateDelete])).toEqual([["t1", undefined]]);
  });

  test("a granted one was not: from there on it is known again", () => {
    const granted = execution({ worker: 2, acquire: [490, 510, { token: "t2" }] });
    expect(classes([set(10, "t1"), blind(400, 200), set(500, "t2"), ...granted, lateDelete])).toEqual(["deleted"]);
  });

  test("so it is after a deletion, a plain write, or a poll that found no key", () => {
    for (const tells of [command(450, "DEL k1"), command(450, "SET k1 t0 PX 10"), polled(450, null, -2)]) {
      expect(classes([set(10, "t1"), blind(400, 200), tells, set(500, "t2"), lateDelete])).toEqual(["deleted"]);
    }
  });

  test("other nodes have lost nothing", () => {
    expect(classes([set(10, "t1"), blind(400, 200, 2), byScript(500, "DEL k1", "t0")])).toEqual(["deleted"]);
  });
});

test("a release that hands the key to the next holder makes it that one's", () => {
  const grants = [
    ...execution({ worker: 1, acquire: [5, 15, { token: "t1" }], release: [100, 110] }),
    ...execution({ worker: 2, attempt: 2, acquire: [50, 112, { token: "t2" }], release: [300, 310] }),
  ];
  const handOver = command(105, "SET k1 t2 PX 1000", { by: "lua", scriptArgs: ["t1"] });
  const events = [...grants, set(10, "t1"), byScript(104, "GET k1", "t1"), handOver];
  expect(classes(events)).toEqual([]);
  expect(holds(events)).toEqual([
    ["t1", "replaced"],
    ["t2", undefined],
  ]);
});

test("a script that asks whether the key exists, and then writes it, has found none: the key was evicted unseen", () => {
  const writes = (asks: boolean) => [
    set(10, "t1"),
    set(2_000, "t2"),
    ...(asks ? [byScript(2_100, "EXISTS k1", "t3")] : []),
    byScript(2_100.1, "SET k1 t3 PX 1000", "t3"),
  ];
  expect(classes(writes(true))).toEqual([]);
  expect(classes(writes(false))).toEqual(["replaced"]);
});

test("on several servers, a grant does not prove that a doubtful key on one of them was gone", () => {
  const events = [
    ...[set(10, "t1"), keyspace(20, "expired")],
    // The second worker gets its majority elsewhere.
    ...execution({ worker: 2, acquire: [90, 110, { token: "t2" }], release: [500, 501] }),
    ...[2, 3].map((node) => command(95, "SET k1 t2 NX PX 1000", { node })),
    ...[set(100, "t2"), byScript(150, "GET k1", "t1"), byScript(151, "DEL k1", "t1")],
  ];
  expect(classes(events)).toEqual([]);
});
