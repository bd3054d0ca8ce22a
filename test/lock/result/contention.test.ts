import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import { measureContention } from "../../../harness/lock/result/contention.ts";
import { attempt, command, execution, fault, polled, ready, runOf, worker } from "../checks/hand-written.ts";

/** Measures the contention in a round with these events and a TTL of 1 s. */
function contention(...events: (HistoryEvent | HistoryEvent[])[]) {
  const { plan, armRounds } = runOf(events.flat());
  return measureContention(analyzeLockRound(armRounds[0]!, plan));
}

const holder = (number: number, acquire: [number, number], release: [number, number], job = `j${number}`) =>
  execution({
    worker: number,
    job,
    acquire: [...acquire, { token: `t${number}` }],
    effect: [acquire[1] + 1, acquire[1] + 2],
    release,
  });

describe("a job's wait for a contended lock", () => {
  test("a job's measured wait for a contended lock lasts from the first refused attempt to the grant, across redeliveries", () => {
    const { waitsNs } = contention(
      holder(1, [0, 1], [500, 501]),
      attempt(2, [100, 101], { job: "j2" }),
      attempt(3, [300, 301], { job: "j2", attempt: 2 }),
      execution({ worker: 2, job: "j2", attempt: 3, acquire: [600, 602], release: [700, 701] }),
    );
    expect(waitsNs).toEqual([502e6]);
  });

  test("a job's measured wait for a contended lock is not counted if the lock is granted immediately, or never", () => {
    expect(contention(holder(1, [0, 50], [500, 501]), attempt(2, [100, 101], { job: "j2" })).waitsNs).toEqual([]);
  });
});

describe("the lock handover time", () => {
  test("the measured lock handover time lasts from the release call to the grant to a previously refused worker", () => {
    const { nextGrantsNs } = contention(
      holder(1, [0, 1], [500, 501]),
      attempt(2, [100, 101], { job: "j2" }),
      execution({ worker: 2, job: "j2", attempt: 2, acquire: [600, 602], release: [700, 701] }),
    );
    expect(nextGrantsNs).toEqual([102e6]);
  });

  test("the measured lock handover time is not counted if no worker was waiting", () => {
    expect(contention(holder(1, [0, 1], [500, 501]), holder(2, [600, 602], [700, 701])).nextGrantsNs).toEqual([]);
  });

  test("the measured lock handover time includes the rest of a dead holder's lease", () => {
    const { nextGrantsNs } = contention(
      execution({ worker: 1, acquire: [0, 1] }),
      fault(50, "inject", { name: "worker-kill", target: "worker:1" }),
      worker(51, "killed", { worker: 1 }),
      attempt(2, [100, 101], { job: "j2" }),
      execution({ worker: 2, job: "j2", attempt: 2, acquire: [1048, 1050], release: [1100, 1101] }),
    );
    expect(nextGrantsNs).toEqual([1000e6]);
  });
});

describe("split votes", () => {
  const quorum = ready(0, 1, { nodes: 5 });
  const two = [attempt(1, [100, 120], { job: "j1" }), attempt(2, [110, 130], { job: "j2" })];

  test("a quorum lock's split-vote metric counts concurrent acquires of a free key that all fail", () => {
    expect(contention(quorum, ...two).splitVotes).toBe(1);
  });

  test("a quorum lock's split-vote metric excludes a successful acquire, a held key, sequential attempts and a single server", () => {
    expect(contention(quorum, ...two, holder(3, [115, 125], [200, 201])).splitVotes).toBe(0);
    expect(contention(quorum, ...two, holder(3, [0, 1], [200, 201])).splitVotes).toBe(0);
    const apart = [attempt(1, [100, 120], { job: "j1" }), attempt(2, [120, 130], { job: "j2" })];
    expect(contention(quorum, ...apart).splitVotes).toBe(0);
    expect(contention(ready(0, 1, { nodes: 1 }), ...two).splitVotes).toBe(0);
  });
});

describe("metrics from the command trace", () => {
  test("the contention metrics count the Redis commands per acquisition, excluding those inside scripts", () => {
    const { commandsOfHolds } = contention(
      holder(1, [0, 10], [500, 501]),
      command(5, "SET k1 t1 NX PX 1000"),
      command(200, "EVALSHA abc 1 k1 t1 1000"),
      command(200, "PEXPIRE k1 1000", { by: "lua", scriptArgs: ["t1"] }),
      command(500, "EVALSHA def 1 k1 t1"),
    );
    expect(commandsOfHolds).toEqual([3]);
  });

  test("the contention metrics include the longest time that a key existed without a holder", () => {
    const { longestOrphanNs } = contention(
      execution({ worker: 1, acquire: [0, 10, { token: "t1" }] }),
      command(5, "SET k1 t1 NX PX 1000"),
      fault(100, "inject", { name: "worker-kill", target: "worker:1" }),
      worker(101, "killed", { worker: 1 }),
      polled(900, "t1", 100),
    );
    expect(longestOrphanNs).toBe(800e6);
  });

  test("the contention metrics that need a Redis command trace are undefined without one", () => {
    const { commandsOfHolds, longestOrphanNs } = contention(holder(1, [0, 1], [500, 501]));
    expect({ commandsOfHolds, longestOrphanNs }).toEqual({ commandsOfHolds: undefined, longestOrphanNs: undefined });
  });
});
