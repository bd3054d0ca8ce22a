import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import { linearizability } from "../../../../../harness/lock/checks/linearizability.ts";
import { attempt, command, event, execution, fault, keyspace, ready, runOf, worker } from "./hand-written.ts";

const found = (events: HistoryEvent[]) => linearizability.check(runOf(events));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const held = execution({ worker: 1, job: "a", acquire: [0, 10], release: [500, 510] });
const failed = (events: HistoryEvent[], op: string, outcome: string) =>
  events.map(
    (each): HistoryEvent => (each.op === op && each.phase === "ok" ? { ...each, phase: "fail", outcome } : each),
  );

describe("grants", () => {
  test("while held, before the hold could expire: a finding with both grants", () => {
    const [finding] = found([...held, ...execution({ worker: 2, acquire: [90, 100], release: [300, 310] })]);
    expect(finding).toMatchObject({ class: "granted while held", count: 1 });
    expect(finding?.evidence.map(({ op, phase, worker }) => `${op} ${phase} ${worker}`)).toEqual([
      "acquire invoke 1",
      "acquire ok 1",
      "acquire invoke 2",
      "acquire ok 2",
    ]);
  });

  test("what stands for a lock that something else decides on, such as a queue's, says nothing by its answers", () => {
    const both = [...held, ...execution({ worker: 2, acquire: [90, 100], release: [300, 310] })];
    expect(classes([ready(0, 1, { decides: true }), ...both])).toEqual(["granted while held"]);
    expect(classes([ready(0, 1, { decides: false }), ...both])).toEqual([]);
  });

  test("from the call of the release on, and from the TTL on, the key may be free", () => {
    expect(classes([...held, ...execution({ worker: 2, acquire: [490, 500], release: [600, 610] })])).toEqual([]);
    const overrun = execution({ worker: 1, job: "a", acquire: [0, 10], effect: [1500, 1501] });
    expect(classes([...overrun, ...execution({ worker: 2, acquire: [990, 1000] })])).toEqual([]);
    // A lease that a script counts in whole milliseconds may end one of them earlier.
    expect(classes([...overrun, ...execution({ worker: 2, acquire: [980, 999] })])).toEqual([]);
    expect(classes([...overrun, ...execution({ worker: 2, acquire: [980, 998] })])).toEqual(["granted while held"]);
  });

  test("an extension moves the expiry, from its call", () => {
    const extended = execution({ worker: 1, job: "a", acquire: [0, 10], extend: [[700, 710]] });
    expect(classes([...extended, ...execution({ worker: 2, acquire: [1600, 1698] })])).toEqual(["granted while held"]);
    expect(classes([...extended, ...execution({ worker: 2, acquire: [1600, 1700] })])).toEqual([]);
  });

  test("violations under a fault that breaks an assumption carry its name", () => {
    const flush = fault(50, "inject", { name: "redis-flush", target: "node:1", lasts: false });
    const [finding] = found([...held, flush, ...execution({ worker: 2, acquire: [90, 100] })]);
    expect(finding?.message).toContain("A flush had happened in between");
  });
});

describe("releases", () => {
  test("that answer not-owner after a flush tell the truth: the finding blames the server", () => {
    const flush = fault(50, "inject", { name: "redis-flush", target: "node:1", lasts: false });
    expect(classes([...failed(held, "release", "not-owner"), flush])).toEqual(["broken assumption"]);
  });

  test("that deleted the key and answer not-owner are blamed, and not the worker that got the free key meanwhile", () => {
    const resent = execution({ worker: 1, job: "a", acquire: [0, 10, { token: "t1" }], release: [500, 700] });
    const trace = [command(5, "SET k1 t1 PX 1000 NX"), command(505, "DEL k1", { by: "lua", scriptArgs: ["t1"] })];
    const next = execution({ worker: 2, acquire: [590, 600], release: [800, 810] });
    const [finding] = found([...failed(resent, "release", "not-owner"), ...trace, ...next]);
    expect(finding?.class).toBe("owner told it is not");
    expect(finding?.message).toContain("DEL k1 in a script had deleted its key during this call");
  });

  test("that freed the key and answer that they failed are blamed, and not the next grant", () => {
    const first = execution({ worker: 1, job: "a", acquire: [0, 10, { token: "t1" }], release: [500, 510] });
    const next = execution({ worker: 2, acquire: [590, 600], release: [800, 810] });
    const calls = [...failed(first, "release", "failed"), ...next];
    const set = command(5, "SET k1 t1 PX 1000 NX");
    const [finding] = found([...calls, set, command(505, "DEL k1", { by: "lua", scriptArgs: ["t1"] })]);
    expect(finding?.class).toBe("failed release freed the key");
    expect(finding?.message).toBe(
      "On k1, worker 1 was told that its release had failed, and no order of the operations explains it. DEL k1 in a script had deleted its key during this call.",
    );
    // The trace does not show the end of a key that is a hash.
    expect(classes(calls)).toEqual(["failed release freed the key"]);
    expect(classes([...calls, set])).toEqual(["granted while held"]);
  });

  test("that succeed without the hold: another was granted the key meanwhile and has it still", () => {
    const overrun = execution({ worker: 1, job: "a", acquire: [0, 10], release: [1500, 1510] });
    const other = execution({ worker: 2, acquire: [1090, 1100], release: [1900, 1910] });
    expect(classes([...overrun, ...other])).toEqual(["released without holding"]);
    expect(classes([...failed(overrun, "release", "not-owner"), ...other])).toEqual([]);
  });

  test("of its own key are right after the lease has ended, where the value says when it ends and the key stays", () => {
    const renewedTooLate = failed(
      execution({ worker: 1, acquire: [0, 10, { token: "t1" }], extend: [[1100, 1110]], release: [1500, 1510] }),
      "extend",
      "not-owner",
    );
    expect(classes(renewedTooLate)).toEqual(["released without holding"]);
    const serverMs = 1_700_000_000_000;
    const set = command(5, `SET k1 t1|${serverMs + 1_000} PX 3600000`, { serverMs });
    expect(classes([...renewedTooLate, set])).toEqual([]);
  });

  test("of withLock() do not tell that the hold was over, but leave the key free", () => {
    const late = execution({ worker: 1, job: "a", acquire: [0, 10], release: [1500, 1510] });
    const other = execution({ worker: 2, acquire: [1100, 1110], release: [1600, 1610] });
    expect(classes([...late, ...other])).toEqual(["released without holding"]);
    const ofRoutine = ready(0, 1, { tellsLoss: false });
    expect(classes([ofRoutine, ...late, ...other])).toEqual([]);
    const refused = [ofRoutine, ...held, ...attempt(2, [600, 610])];
    expect(classes(refused)).toEqual(["refused while free"]);
    // It may have swallowed the error of its release.
    const errors = { name: "error-reply", target: "client:1" };
    expect(classes([...refused, fault(400, "inject", errors), fault(550, "heal", errors)])).toEqual([]);
    expect(classes([...refused, fault(100, "inject", errors), fault(200, "heal", errors)])).toHaveLength(1);
  });

  test("of an acquire that gave up may have freed a key whose content is not followed, such as a hash", () => {
    const gaveUp = attempt(1, [0, 900]).map((each) =>
      each.outcome === "refused" ? { ...each, outcome: "failed" } : each,
    );
    const refused = [...gaveUp, ...attempt(2, [600, 610])];
    expect(classes([...refused, command(5, "HINCRBY k1 t1 1")])).toEqual([]);
    expect(classes(refused)).toEqual(["refused while free"]);
  });

  test("told not to be the owner while nothing could have taken the hold away", () => {
    expect(classes(failed(held, "release", "not-owner"))).toEqual(["owner told it is not"]);
    const late = execution({ worker: 1, acquire: [0, 10], release: [1001, 1010] });
    expect(classes(failed(late, "release", "not-owner"))).toEqual([]);
  });

  test("on several servers, a release that lasts beyond the lease may free the key, and find too few keys in the end", () => {
    const slow = (returnedMs: number) =>
      failed(execution({ worker: 1, job: "a", acquire: [0, 10], release: [500, returnedMs] }), "release", "not-owner");
    const next = execution({ worker: 2, acquire: [590, 600], release: [700, 710] });
    expect(classes([ready(0, 1, { nodes: 5 }), ...slow(1_500), ...next])).toEqual([]);
    expect(classes([ready(0, 1, { nodes: 5 }), ...slow(510)])).toEqual(["owner told it is not"]);
    expect(classes([...slow(1_500), ...next])).toHaveLength(1);
  });

  test("an extension of which nobody knows may have given the hold up, as redlock does when it fails", () => {
    const extended = execution({
      worker: 1,
      acquire: [0, 10],
      extend: [[400, 410, { phase: "info", outcome: "unknown" }]],
      release: [500, 510],
    });
    expect(classes(failed(extended, "release", "not-owner"))).toEqual([]);
  });

  test("of which nobody knows may free the key later, or never", () => {
    const unknown = execution({ worker: 1, job: "a", acquire: [0, 10], release: [100] });
    const info = event([
      300,
      "release",
      "info",
      { worker: 1, incarnation: 1, key: "k1", job: "a", execution: "a/1@1.1", outcome: "unknown" },
    ]);
    expect(classes([...unknown, info, ...execution({ worker: 2, acquire: [390, 400] })])).toEqual([]);
    expect(classes([...unknown, info, ...attempt(2, [390, 400])])).toEqual([]);
  });
});

describe("refusals", () => {
  test("are legal while the key is held, and no longer once it was released", () => {
    expect(classes([...held, ...attempt(2, [100, 101])])).toEqual([]);
    const [finding] = found([...held, ...attempt(2, [600, 601])]);
    expect(finding).toMatchObject({ class: "refused while free" });
    expect(finding?.evidence.map(({ op, phase }) => `${op} ${phase}`)).toEqual([
      "release ok",
      "acquire invoke",
      "acquire fail",
    ]);
  });

  test("while a function that threw had the key: its command was carried out after it had given up", () => {
    const threw = [...attempt(1, [0, 100], { outcome: "failed" }), command(300, "SET k1 t1 NX PX 1000")];
    const refused = attempt(2, [400, 410], { attempt: 2 });
    expect(classes([ready(0, 1, { tellsLoss: false }), ...threw, ...refused])).toEqual([]);
    expect(classes([...threw, ...refused])).toEqual(["refused while free"]);
  });

  test("while another acquire had the key, which came back too late and gave it up", () => {
    const late = attempt(1, [0, 1060], { outcome: "failed" });
    const script = { by: "lua", scriptArgs: ["t1"] };
    const taken = [
      command(1000, "SET k1 t1 NX PX 1000"),
      command(1050, "GET k1", script),
      command(1050, "DEL k1", script),
    ];
    const other = attempt(2, [900, 1010], { attempt: 2 });
    expect(classes([...late, ...other, ...taken])).toEqual([]);
    expect(classes([...late, ...other])).toEqual(["refused while free"]);
    // It may also let the key expire.
    const after = attempt(2, [1100, 1110], { attempt: 3 });
    const expired = [command(1000, "SET k1 t1 NX PX 1000"), keyspace(2005, "expired")];
    expect(classes([...late, ...after, ...expired])).toEqual([]);
  });

  test("an acquire without an answer may have taken the key, and deleted it after it had given up", () => {
    const lost = attempt(1, [0, 50], { outcome: "indeterminate", job: "a" });
    const others = [...attempt(2, [100, 110]), ...execution({ worker: 2, attempt: 2, acquire: [200, 210] })];
    expect(classes([...lost, ...others])).toEqual([]);
    // Nobody else can have had the key when the second was refused.
    expect(classes(others)).toEqual(["refused while free"]);
  });

  test("by a hold of one's own that nobody knows of: the reply was lost, not the command", () => {
    const lost = attempt(1, [0, 50], { outcome: "indeterminate", job: "a" });
    expect(classes([...lost, ...attempt(2, [100, 101]), ...attempt(2, [900, 901], { attempt: 2 })])).toEqual([]);
    expect(classes(attempt(1, [100, 101]))).toEqual(["refused while free"]);
  });

  test.each([1, 5])("acquires without an answer do not keep a lock on %i servers from being judged", (nodes) => {
    const calls = Array.from({ length: 200 }, (_, nth) => [
      ...attempt(1, [20 * nth, 20 * nth + 5], { outcome: "indeterminate", job: `lost${nth}` }),
      ...attempt(2, [20 * nth + 6, 20 * nth + 7], { job: `refused${nth}` }),
      ...execution({
        worker: 3,
        job: `done${nth}`,
        acquire: [20 * nth + 10, 20 * nth + 11],
        release: [20 * nth + 14, 20 * nth + 15],
      }),
    ]);
    const sound = [ready(0, 1, { nodes }), ...calls.flat()];
    expect(classes(sound)).toEqual([]);
    expect(linearizability.doubts?.(runOf(sound))).toEqual([]);
    const intruder = execution({ worker: 4, job: "second", acquire: [3992, 3993] });
    expect(classes([...sound, ...intruder])).toHaveLength(1);
  });

  test("with very many calls at the same time, nobody knows, and the check says so", () => {
    // All leases are over when the answers come, so every order of these grants is possible.
    const calls = Array.from({ length: 30 }, (_, nth) =>
      execution({ worker: 3, job: `late${nth}`, acquire: [nth, 5000 + nth] }),
    );
    const run = runOf(calls.flat());
    expect(linearizability.check(run)).toEqual([]);
    expect(linearizability.doubts?.(run)).toEqual([expect.stringMatching(/^The calls on k1 .* too many orders/)]);
    // Another key could be judged, or the lock tells so little that the check is not missed.
    const other = execution({ worker: 1, job: "other", key: "k2", acquire: [5, 6], release: [7, 8] });
    for (const more of [other, [ready(0, 1, { tellsLoss: false })]]) {
      expect(linearizability.doubts?.(runOf([...more, ...calls.flat()]))).toEqual([]);
    }
  });

  test("a quorum may refuse everyone, and a lock may have a reason of its own", () => {
    expect(classes([ready(0, 1, { nodes: 5 }), ...attempt(1, [100, 101])])).toEqual([]);
    expect(classes(attempt(1, [100, 101], { reason: "circuit open" }))).toEqual([]);
  });

  test("an expiry need not happen at the TTL: a refusal after it is legal", () => {
    expect(classes([...execution({ worker: 1, job: "a", acquire: [0, 10] }), ...attempt(2, [5000, 5001])])).toEqual([]);
  });
});

describe("a hold that lasts as long as its holder's connection", () => {
  const byConnection = ready(0, 1, { renewal: "auto", lease: "connection" });
  const first = execution({ worker: 1, job: "a", acquire: [0, 10], effect: [100, 101] });
  const second = execution({ worker: 2, acquire: [290, 300] });

  test("does not end at its TTL while its process lives", () => {
    const late = execution({ worker: 2, acquire: [2900, 2910] });
    expect(classes([byConnection, ...first, ...late])).toHaveLength(1);
    expect(classes([...first, ...late])).toEqual([]);
  });

  test("ends with its process, before its TTL", () => {
    const death = worker(200, "killed", { worker: 1 });
    expect(classes([byConnection, ...first, death, ...second])).toEqual([]);
    expect(classes([...first, death, ...second])).toHaveLength(1);
  });
});
