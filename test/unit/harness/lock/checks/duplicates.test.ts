import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import { indexRound } from "../../../../../harness/history/round-index.ts";
import { duplicatesOf } from "../../../../../harness/lock/checks/duplicates.ts";
import { checkNamed, event, execution, fault, ready, runOf, witnessed, worker } from "./hand-written.ts";

const duplicates = checkNamed("duplicates");

const found = (events: HistoryEvent[]) => duplicates.check(runOf(events));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const both = [witnessed(5000, "j1/1@1.1"), witnessed(5001, "j1/2@2.1")];

test("overlapping executions are a concurrent duplicate, with their grants and effects as evidence", () => {
  const [finding] = found([
    ...execution({ worker: 1, acquire: [0, 10], effect: [700, 701], release: [710] }),
    ...execution({ worker: 2, attempt: 2, acquire: [600, 610], effect: [900, 901], release: [910] }),
    ...both,
  ]);
  expect(finding).toMatchObject({ class: "concurrent", count: 1, arm: "set-nx" });
  expect(finding?.inherent).toBeUndefined();
  expect(finding?.evidence.map(({ op, worker, atNs }) => [op, worker, atNs / 1e6])).toEqual([
    ["acquire", 1, 10],
    ["acquire", 2, 610],
    ["effect", 1, 700],
    ["effect", 1, 701],
    ["effect", 2, 900],
    ["effect", 2, 901],
  ]);
});

test("a second grant exactly at the first release is sequential; a nanosecond before it is concurrent", () => {
  const first = execution({ worker: 1, acquire: [0, 10], effect: [700, 701], ack: [702, 703], release: [710] });
  const second = (atMs: number) => execution({ worker: 2, attempt: 2, acquire: [600, atMs], effect: [900, 901] });
  expect(classes([...first, ...second(710), ...both])).toEqual(["sequential"]);
  expect(classes([...first, ...second(709.999999), ...both])).toEqual(["concurrent"]);
});

test("neither a resent effect nor a redelivery without an effect is a duplicate", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], effect: [100, 101] }),
    ...execution({ worker: 2, attempt: 2, acquire: [200, 210] }),
  ];
  expect(classes([...events, witnessed(5000, "j1/1@1.1"), witnessed(5001, "j1/1@1.1")])).toEqual([]);
});

test("an effect counts as a duplicate only if the effect log accepted it", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], effect: [100, 101] }),
    ...execution({ worker: 2, attempt: 2, acquire: [200, 210], effect: [300, 301] }),
  ];
  const second = (outcome: string) => witnessed(5001, "j1/2@2.1", { outcome });
  expect(classes([...events, witnessed(5000, "j1/1@1.1"), second("fenced")])).toEqual([]);
  expect(classes([...events, witnessed(5000, "j1/1@1.1"), second("would-refuse")])).toEqual(["sequential"]);
});

test("an effect counts even if its worker's journal was lost", () => {
  expect(classes(both)).toEqual(["sequential"]);
});

test("without the effect log, the effects that were confirmed to workers count", () => {
  expect(
    classes([
      ...execution({ worker: 1, acquire: [0, 10], effect: [100, 101] }),
      ...execution({ worker: 2, attempt: 2, acquire: [200, 210], effect: [300, 301] }),
      ...execution({ worker: 3, attempt: 3, acquire: [400, 410], effect: [500] }),
    ]),
  ).toEqual(["sequential"]);
});

describe("a duplicate that no lock can prevent", () => {
  const second = execution({ worker: 2, attempt: 2, acquire: [1600, 1610], effect: [1700, 1701], ack: [1702, 1703] });

  test("is reported but tolerated after a planned kill before the acknowledgement", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101] });
    const [finding] = found([...first, worker(102, "killed", { worker: 1 }), ...second, ...both]);
    expect(finding).toMatchObject({ class: "inherent", inherent: true });
    expect(finding?.evidence.some(({ outcome }) => outcome === "killed")).toBe(true);
  });

  test("follows an acknowledgement with an unknown outcome", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101], ack: [102], ackUnknown: 1000 });
    expect(classes([...first, ...second, ...both])).toEqual(["inherent"]);
  });

  test("does not follow an unplanned crash, or a kill after a confirmed acknowledgement", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101] });
    expect(classes([...first, worker(102, "crashed", { worker: 1 }), ...second, ...both])).toEqual(["sequential"]);
    const confirmed = execution({ worker: 1, acquire: [0, 10], effect: [100, 101], ack: [102, 103] });
    expect(classes([...confirmed, worker(104, "killed", { worker: 1 }), ...second, ...both])).toEqual(["sequential"]);
  });

  test("does not follow an acknowledgement that succeeded on retry", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101], ack: [102, 300] });
    const hiccup: HistoryEvent = {
      ...first.find(({ op }) => op === "ack")!,
      phase: "info",
      atNs: 200e6,
      error: "reset",
    };
    expect(classes([...first, hiccup, ...second, ...both])).toEqual(["sequential"]);
  });

  test("needs a separate cause for each extra execution", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101] });
    const third = execution({ worker: 3, attempt: 3, acquire: [2000, 2010], effect: [2100, 2101] });
    const all = [...both, witnessed(5002, "j1/3@3.1")];
    const [finding] = found([...first, worker(102, "killed", { worker: 1 }), ...second, ...third, ...all]);
    expect(finding).toMatchObject({ class: "sequential", count: 1 });
    expect(finding?.message).toContain("3 times");
  });

  test("is never a concurrent one", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [1650, 1651] });
    expect(classes([...first, worker(1652, "killed", { worker: 1 }), ...second, ...both])).toEqual(["concurrent"]);
  });
});

test("the baseline's duplicates are counted, but are not findings", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], effect: [700, 701] }),
    ...execution({ worker: 2, attempt: 2, acquire: [600, 610], effect: [900, 901] }),
    ...both,
    fault(650, "inject", { name: "worker-stop", target: "worker:1" }),
  ];
  const run = runOf(events, {}, "none");
  expect(duplicates.check(run)).toEqual([]);
  expect(duplicatesOf(indexRound(run.armRounds[0]!)).map((duplicate) => duplicate.class)).toEqual(["concurrent"]);
});

test("a duplicate after a rejected acknowledgement is tolerated, unless the queue's own lock is under test", () => {
  const of = { worker: 1, incarnation: 1, job: "j1", key: "k1", execution: "j1/1@1.1" };
  const events = (decides: boolean) => [
    ready(0, 1, { decides }),
    ...execution({ worker: 1, acquire: [1, 2], effect: [3, 4], release: [5, 6] }),
    event([7, "ack", "invoke", of]),
    event([8, "ack", "fail", { ...of, outcome: "gone", error: "Missing lock for job j1" }]),
    ...execution({ worker: 2, attempt: 2, acquire: [900, 901], effect: [902, 903], ack: [904, 905] }),
  ];
  expect(duplicates.check(runOf(events(true)))).toMatchObject([{ class: "inherent", inherent: true }]);
  expect(duplicates.check(runOf(events(false)))).toMatchObject([{ class: "sequential" }]);
});
