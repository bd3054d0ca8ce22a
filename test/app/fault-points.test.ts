import { expect, test } from "vitest";
import { hasReachedFaultPoint } from "../../harness/jobs/outages/fault-points.ts";
import { readCommands } from "../../harness/jobs/record/redis-commands.ts";
import { Activity } from "../../harness/service/record/activity.ts";

test.each([
  { later: [], held: ["SET lock:7 a NX"], isReached: true },
  { later: ["GET template"], held: ["SET lock:7 a NX", "GET template"], isReached: true },
  { later: ["LREM active 1 7"], held: ["LREM active 1 7"], isReached: false },
])(
  "a worker is at a job's start only if the reply that grants its lock is held, even if MONITOR reports the grant late (held: $held)",
  ({ later, held, isReached }) => {
    const activity = new Activity(() => 200, new Set(["lock:*"]));
    activity.noteLockStep({ step: "granted", key: "lock:7", token: "a", worker: 1 }, 1);
    for (const _ of later) activity.noteCommand(1);
    const testbed = {
      activity,
      profile: { usesKeys: true, jobLocks: [{ name: "lock:*" }] },
      journal: { now: () => 300 },
      observation: { receivers: new Set() },
    };
    const targeting = { testbed, startedNs: 0, lastHitNs: 0, leaders: new Set() };
    const requests = held.map((command) => ({ commands: readCommands([command.split(" ")], 1) }));
    const aim = { at: "take", workers: [1] };
    expect(hasReachedFaultPoint(targeting, aim, requests, activity.heldLocks(), 100)).toBe(isReached);
  },
);

test.each([
  { done: "a7", command: "SET answer:a7 done", texts: [], isReached: false },
  { done: "7", command: "SET answer:7 done", texts: [], isReached: false },
  { done: "7", command: "SET answer:8 pending NX", texts: [], isReached: true },
  { done: "7", command: "INCR requests", texts: ["7"], isReached: true },
])(
  "a fault at a job's start waits while the held command's key names a finished job ($command after job $done)",
  ({ done, command, texts, isReached }) => {
    const activity = new Activity(() => 200, new Set());
    activity.noteEffect(done, 1);
    const testbed = {
      activity,
      profile: { usesKeys: true, jobLocks: [], dequeueCommands: new Map(), idleKinds: new Set() },
      journal: { now: () => 300 },
      observation: { receivers: new Set() },
    };
    const targeting = { testbed, startedNs: 0, lastHitNs: 0, leaders: new Set() };
    const held = [{ commands: readCommands([command.split(" ")], 1), texts }];
    expect(hasReachedFaultPoint(targeting, { at: "take", workers: [1] }, held, [], 100)).toBe(isReached);
  },
);
