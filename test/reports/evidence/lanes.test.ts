import { describe, expect, it } from "vitest";
import type { Evidence } from "../../../harness/contracts/check.ts";
import { clipFaultsToEvidence, faultsDuringFinding, layOutWorkerTimeline } from "../../../reports/evidence/lanes.ts";
import { lockResult, overlapFinding } from "../../fixtures/results/lock-result.ts";

const evidence = overlapFinding().evidence as Evidence[];

describe("the per-worker timeline of a finding", () => {
  it("a finding's timeline has a row for each job execution, with the lock held from the grant to the release call", () => {
    const { lanes, endMs } = layOutWorkerTimeline(evidence);
    expect(lanes.map(({ worker, execution }) => [worker, execution])).toEqual([
      [1, "r2-41/1@1.1"],
      [3, "r2-41/2@3.1"],
    ]);
    expect(lanes[0]?.holds).toEqual([
      { fromMs: 1.9, toMs: 3000.6, key: "webhook:r2-41", claimEndsMs: 501.9, open: false },
    ]);
    expect(endMs).toBe(3120);
  });

  it("a finding's timeline shows when two workers held the lock at the same time", () => {
    expect(layOutWorkerTimeline(evidence).overlaps).toEqual([{ fromMs: 1503.6, toMs: 3000.6 }]);
  });

  it("a finding's timeline includes the span of a worker pause", () => {
    expect(layOutWorkerTimeline(evidence).faults).toEqual([
      { name: "worker-stop", target: "worker:1", worker: 1, fromMs: 402, toMs: 1602 },
    ]);
  });

  it("a finding's timeline leaves a lock hold open if its end is missing, and infers no overlap from it", () => {
    const { lanes, overlaps } = layOutWorkerTimeline(evidence.filter(({ op }) => op !== "release"));
    expect(lanes.map(({ holds: [hold] }) => hold)).toMatchObject([
      { open: true, toMs: 3000.4 },
      { open: true, toMs: 3000.4 },
    ]);
    expect(overlaps).toEqual([]);
  });

  it("a finding's timeline shows a lock as held until the end time that the check computed, not until the last event shown", () => {
    const ends = new Map([
      [1, 2_013.6],
      [3, 9_000],
    ]);
    const [first] = evidence;
    const told = evidence
      .filter(({ op }) => op !== "release")
      .map((event) =>
        event.op === "acquire" && event.phase === "ok"
          ? { ...event, holdEndsAtNs: (first?.atNs ?? 0) + (ends.get(event.worker) ?? 0) * 1e6 }
          : event,
      );
    expect(layOutWorkerTimeline(told).overlaps).toEqual([{ fromMs: 1503.6, toMs: expect.closeTo(2013.6, 6) }]);
  });

  it("a finding's timeline shows a lock as held exactly until it is reported lost, but marks the end as uncertain after a crash", () => {
    const grant = evidence[2] as Evidence;
    const end = (event: Partial<Evidence>) =>
      layOutWorkerTimeline([grant, { ...grant, atNs: grant.atNs + 5e6, ...event }]).lanes[0]?.holds[0];
    expect(end({ op: "lost", phase: "info" })).toMatchObject({ open: false, toMs: 5 });
    expect(end({ op: "worker", phase: "info", outcome: "crashed" })).toMatchObject({ open: true, toMs: 5 });
    expect(end({ op: "effect", phase: "invoke" })).toMatchObject({ open: true });
  });

  it("a finding's timeline uses the lease expiry that the check computed if the lock library reports none", () => {
    const { validUntilMs: _, ...grant } = evidence[2] as Evidence;
    const [hold] = layOutWorkerTimeline([{ ...grant, promiseEndsAtNs: grant.atNs + 7e6 }]).lanes[0]?.holds ?? [];
    expect(hold?.claimEndsMs).toBe(7);
  });
});

const result = lockResult();
const lock = result.arms.find(({ role }) => role === "lock");
const round = lock?.rounds.find((one) => one.round === 2);
const finding = overlapFinding();
const firstNs = finding.evidence[0]?.atNs ?? 0;

describe("faults around a finding", () => {
  it("a finding's timeline shows the faults of its own lock and round, clipped to its time range", () => {
    if (round === undefined) throw new Error("the fixture has a second round");
    // The load starts 1 s before the finding's first event, so the pause from 1.2 s to 3.2 s begins 0.2 s after that
    // event.
    round.loadStartNs = firstNs - 1e9;
    const near = faultsDuringFinding(result, finding);
    expect(near.map(({ name, worker }) => [name, worker])).toEqual([
      ["redis-pause", undefined],
      ["worker-stop", 1],
    ]);
    expect(near[0]?.fromMs).toBeGreaterThanOrEqual(200);
    expect(near[0]?.fromMs).toBeLessThan(210);
    expect(near[1]?.toMs).toBe(3120);
  });

  it("a matrix finding's timeline clips faults to its time range", () => {
    const at = (ms: number) => firstNs + ms * 1e6;
    const faults = [
      { name: "worker-stop", target: "worker:2", fromNs: at(-50), toNs: at(400) },
      { name: "redis-pause", target: "node:1", fromNs: at(100), toNs: at(60_000) },
      { name: "redis-flush", target: "node:1", fromNs: at(-80), toNs: at(-80) },
    ];
    expect(clipFaultsToEvidence(faults, finding)).toEqual([
      { name: "worker-stop", target: "worker:2", worker: 2, fromMs: 0, toMs: 400 },
      { name: "redis-pause", target: "node:1", worker: undefined, fromMs: 100, toMs: 3120 },
    ]);
    expect(clipFaultsToEvidence(faults, { evidence: [] })).toEqual([]);
  });

  it("a finding's timeline shows no faults if the load's start time is unknown", () => {
    expect(faultsDuringFinding(lockResult(), finding)).toEqual([]);
  });
});

it.each([
  ["whose start is before the excerpt", [["heal", 40]], [[0, 40]]],
  ["whose end is after it", [["inject", 40]], [[40, 100]]],
  [
    "that occurs twice",
    [
      ["heal", 10],
      ["inject", 40],
      ["heal", 60],
    ],
    [
      [0, 10],
      [40, 60],
    ],
  ],
  ["that does not last", [["inject", 40, false]], [[40, 40]]],
])("the band of a fault %s follows its events", (_, events, expected) => {
  const faults = events.map(([outcome, ms, lasts]) => ({
    op: "fault",
    outcome,
    atNs: ms * 1e6,
    worker: 0,
    detail: { id: "f1", lasts },
  }));
  const [first, last] = [0, 100e6].map((atNs) => ({ op: "ack", atNs, worker: 1 }));
  expect(
    layOutWorkerTimeline([first, ...faults, last] as never).faults.map(({ fromMs, toMs }) => [fromMs, toMs]),
  ).toEqual(expected);
});
