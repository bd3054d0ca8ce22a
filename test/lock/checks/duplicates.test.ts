import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { indexRoundEvents } from "../../../harness/history/round-index.ts";
import { findDuplicateJobs } from "../../../harness/lock/checks/duplicates.ts";
import { checkNamed, event, execution, fault, ready, runOf, witnessed, worker } from "./hand-written.ts";

const duplicates = checkNamed("duplicates");

const found = (events: HistoryEvent[]) => duplicates.check(runOf(events));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const both = [witnessed(5000, "j1/1@1.1"), witnessed(5001, "j1/2@2.1")];

test("two overlapping executions of a job are reported as a concurrent duplicate, with their acquires and side effects as evidence", () => {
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

test("a duplicate job is sequential if it gets the lock exactly at the first release, and concurrent a nanosecond earlier", () => {
  const first = execution({ worker: 1, acquire: [0, 10], effect: [700, 701], ack: [702, 703], release: [710] });
  const second = (atMs: number) => execution({ worker: 2, attempt: 2, acquire: [600, atMs], effect: [900, 901] });
  expect(classes([...first, ...second(710), ...both])).toEqual(["sequential"]);
  expect(classes([...first, ...second(709.999999), ...both])).toEqual(["concurrent"]);
});

test("a job is not a duplicate if its side effect was merely resent, or if its redelivery had no side effect", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], effect: [100, 101] }),
    ...execution({ worker: 2, attempt: 2, acquire: [200, 210] }),
  ];
  expect(classes([...events, witnessed(5000, "j1/1@1.1"), witnessed(5001, "j1/1@1.1")])).toEqual([]);
});

test("a job's second write counts as a duplicate only if the shared log of side effects accepted it", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], effect: [100, 101] }),
    ...execution({ worker: 2, attempt: 2, acquire: [200, 210], effect: [300, 301] }),
  ];
  const second = (outcome: string) => witnessed(5001, "j1/2@2.1", { outcome });
  expect(classes([...events, witnessed(5000, "j1/1@1.1"), second("fenced")])).toEqual([]);
  expect(classes([...events, witnessed(5000, "j1/1@1.1"), second("would-refuse")])).toEqual(["sequential"]);
});

test("a job's side effect counts toward duplicates even if its worker's event journal was lost", () => {
  expect(classes(both)).toEqual(["sequential"]);
});

test("if the shared log of side effects is missing, duplicates are counted from the confirmations that workers recorded", () => {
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

  test("a duplicate job is reported but tolerated after a planned kill before the acknowledgement", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101] });
    const [finding] = found([...first, worker(102, "killed", { worker: 1 }), ...second, ...both]);
    expect(finding).toMatchObject({ class: "inherent", inherent: true });
    expect(finding?.evidence.some(({ outcome }) => outcome === "killed")).toBe(true);
  });

  test("a duplicate job counts as unavoidable if the first execution never learnt whether its acknowledgement succeeded", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101], ack: [102], ackUnknown: 1000 });
    expect(classes([...first, ...second, ...both])).toEqual(["inherent"]);
  });

  test("a duplicate job does not count as unavoidable after an unplanned crash, or a kill after a confirmed acknowledgement", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101] });
    expect(classes([...first, worker(102, "crashed", { worker: 1 }), ...second, ...both])).toEqual(["sequential"]);
    const confirmed = execution({ worker: 1, acquire: [0, 10], effect: [100, 101], ack: [102, 103] });
    expect(classes([...confirmed, worker(104, "killed", { worker: 1 }), ...second, ...both])).toEqual(["sequential"]);
  });

  test("a duplicate job does not count as unavoidable after an acknowledgement that succeeded on retry", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101], ack: [102, 300] });
    const hiccup: HistoryEvent = {
      ...first.find(({ op }) => op === "ack")!,
      phase: "info",
      atNs: 200e6,
      error: "reset",
    };
    expect(classes([...first, hiccup, ...second, ...both])).toEqual(["sequential"]);
  });

  test("a duplicate job counts as unavoidable only if each extra execution has its own cause of redelivery", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [100, 101] });
    const third = execution({ worker: 3, attempt: 3, acquire: [2000, 2010], effect: [2100, 2101] });
    const all = [...both, witnessed(5002, "j1/3@3.1")];
    const [finding] = found([...first, worker(102, "killed", { worker: 1 }), ...second, ...third, ...all]);
    expect(finding).toMatchObject({ class: "sequential", count: 1 });
    expect(finding?.message).toContain("3 times");
  });

  test("a job that runs twice concurrently never counts as an unavoidable redelivery", () => {
    const first = execution({ worker: 1, acquire: [0, 10], effect: [1650, 1651] });
    expect(classes([...first, worker(1652, "killed", { worker: 1 }), ...second, ...both])).toEqual(["concurrent"]);
  });
});

test("duplicate jobs in the no-lock baseline are counted, but not reported as violations", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], effect: [700, 701] }),
    ...execution({ worker: 2, attempt: 2, acquire: [600, 610], effect: [900, 901] }),
    ...both,
    fault(650, "inject", { name: "worker-stop", target: "worker:1" }),
  ];
  const run = runOf(events, {}, "none");
  expect(duplicates.check(run)).toEqual([]);
  expect(findDuplicateJobs(indexRoundEvents(run.armRounds[0]!)).map((duplicate) => duplicate.class)).toEqual([
    "concurrent",
  ]);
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
