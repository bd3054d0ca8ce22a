import { expect, test } from "vitest";
import { createLockOperationDetector } from "../../harness/jobs/infer/lock-traffic.ts";
import {
  blameExpiryOnCpuLoad,
  blameSlowRecoveryOnCpuLoad,
  createStallDelayEstimator,
  findMachineStalls,
} from "../../harness/jobs/infer/stalls.ts";
import {
  extraTimeForCpuLoad,
  extraTimeForLockExpiry,
  extraTimeForQueueTimeout,
} from "../../harness/jobs/infer/timeouts.ts";
import { mark } from "./judge-stories.ts";
import { roundOf } from "./story.ts";

const eventsOf = (...lines) => roundOf(1, lines.join("\n")).events;
const waited = (ms, waitedMs, byWorkerMs) => mark(ms, "waited", { waitedMs, byWorkerMs });
const denied = { "machine-stalls": false };

test("a machine stall is considered only if it exceeds a third of the shortest lock lease", () => {
  const holds = [900, 9_000, undefined].map((leaseMs) => ({ grant: { detail: { leaseMs } } }));
  const events = eventsOf("1000 0 stalls 300", "2000 0 stalls 310", waited(5_000, 500));
  expect(findMachineStalls(events, holds)).toEqual({
    stalls: [
      { startNs: 1_690e6, endNs: 2_900e6 },
      { startNs: 4_500e6, endNs: 5_900e6 },
    ],
    guess: { name: "machine-stalls", isAssumed: true, evidence: expect.stringContaining("500 ms") },
  });
  expect([findMachineStalls(events, holds, denied), findMachineStalls(events, [])]).toEqual([
    { stalls: [] },
    { stalls: [] },
  ]);
});

test.each([
  [4_500, waited(2_000, 600), true],
  [4_500, waited(2_000, 200), undefined],
  [4_500, waited(2_000, 600, [0, 600]), undefined],
  [4_500, waited(900, 600), undefined],
  [4_500, "2000 0 stalls 600", true],
  [
    4_500,
    `
      2000 0 stalls 600
      ${waited(2_000, 600, [0, 600])}`,
    undefined,
  ],
  [9_000, "3000 0 stalls 1100", true],
  [9_000, "3000 0 stalls 900", undefined],
])(
  "a lease that expires during a job is blamed on CPU load only if the worker was delayed long enough (job ends at %i ms, events '%s': %s)",
  (doneMs, story, expected) => {
    const run = [eventsOf(story), { grant: { atNs: 1e9 }, leaseEndNs: 4e9 }, { worker: 1, atNs: doneMs * 1e6 }];
    expect(blameExpiryOnCpuLoad(...run)?.isAssumed).toBe(expected);
    expect(blameExpiryOnCpuLoad(...run, denied)).toBeUndefined();
  },
);

test.each([
  [2_000, waited(4_000, 2_100), true],
  [2_000, waited(4_000, 2_000), undefined],
  [3_000, waited(4_000, 2_100), undefined],
  [2_000, waited(1_000, 2_100), undefined],
  [2_000, waited(4_001, 2_100), undefined],
])(
  "a recovery from 1 s to 4 s, with a deadline of %i ms and the events '%s', is blamed on CPU load: %s",
  (boundMs, story, expected) => {
    const events = eventsOf(mark(1_000, "healing", { boundMs }), mark(4_000, "attempt", {}), story);
    expect(blameSlowRecoveryOnCpuLoad(events)?.isAssumed).toBe(expected);
    expect(blameSlowRecoveryOnCpuLoad(events, denied)).toBeUndefined();
  },
);

test.each([
  [{}, undefined],
  [{ askedNs: 3e9 }, true],
  [{ writtenNs: 2e9 }, true],
  [{ wasRefused: false }, true],
  [{ key: "settings" }, true],
])(
  "a stuck cron job may be blamed on CPU load unless a leftover lock key without a TTL explains it (key details %j: %s)",
  (change, expected) => {
    const key = { key: "report", wasRefused: true, writtenNs: 0, askedNs: 5e9, ...change };
    const events = eventsOf(
      mark(500, "tick", {}),
      mark(1_000, "healing", { boundMs: 2_000 }),
      waited(4_000, 2_900),
      mark(4_000, "attempt", {}),
      mark(6_000, "attempt", {}),
      mark(7_000, "lasting-keys", { keys: [key], temporary: ["report"] }),
    );
    expect(blameSlowRecoveryOnCpuLoad(events)?.isAssumed).toBe(expected);
  },
);

test("a machine stall is assumed to delay a worker's responses until that worker has no pending request", () => {
  const answers = [
    "1300 1 answers 200 100",
    "2000 1 answers 200 1000",
    "2500 2 answers 200 600",
    "3000 1 answers 200 1100",
    "4000 1 answers 200 1000",
  ];
  const events = eventsOf("1100 0 stalls 300", ...answers);
  expect(events.slice(1).map(createStallDelayEstimator(events))).toEqual([100, 100, 0, 100, 0]);
  expect(createStallDelayEstimator(events, denied)(events[1])).toBe(0);
});

test("the recovery deadline is extended only for CPU load, a known queue timeout or a lease of at most a minute", () => {
  expect([extraTimeForCpuLoad(1), extraTimeForQueueTimeout(), extraTimeForLockExpiry([60_001])]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  expect([
    extraTimeForCpuLoad(3),
    extraTimeForQueueTimeout(5_000),
    extraTimeForLockExpiry([5, 60_000, 60_001]),
  ]).toEqual([
    { name: "busy-machine", ms: 30_000, evidence: expect.stringContaining("30 s") },
    { name: "unseen-timeout", ms: 5_000, evidence: expect.stringContaining("5 s") },
    { name: "lease", ms: 60_000, evidence: expect.stringMatching(/60 s|1 min/) },
  ]);
});

test.each([
  [false, "", undefined],
  [true, "", true],
  [false, "5 2 renews lock:2 3000", true],
  [false, "5 2 renews leader 3000", undefined],
])(
  "a machine stall can explain an expired lock only if the program may renew that lock (key used again: %s, events '%s': %s)",
  (wasAccessed, other, expected) => {
    const hold = { key: "lock:1", grant: { atNs: 1e9 }, leaseEndNs: 4e9, lateRelease: { detail: { wasAccessed } } };
    expect(blameExpiryOnCpuLoad(eventsOf("3000 0 stalls 1100", other), hold, { worker: 1, atNs: 9e9 })?.isAssumed).toBe(
      expected,
    );
  },
);

test.each([
  [["SET lock a NX PX 100", "GET other", "DEL lock"], false],
  [["SET lock a NX PX 100", "PEXPIRE lock 100", "DEL lock"], true],
])(
  "lock detection records whether a holder used its key between the acquire and a late release (commands %j: %s)",
  (lines, wasAccessed) => {
    const read = createLockOperationDetector();
    const steps = lines.flatMap((line, index) =>
      read({ serverMs: 1000 * index, db: 0, worker: 1, client: "c", words: line.split(" ") }),
    );
    expect(steps.at(-1)).toMatchObject({ step: "too late", wasAccessed });
  },
);
