import { expect, test } from "vitest";
import type { HistoryEvent } from "../../harness/contracts/history.ts";
import { inferLocks } from "../../harness/jobs/infer/locks.ts";
import { parseEvents } from "../../harness/service/record/events.ts";

const event = (atMs: number, worker: number, more: Partial<HistoryEvent>): HistoryEvent => ({
  atNs: atMs * 1e6,
  round: 1,
  arm: "app",
  phase: "ok",
  op: "effect",
  worker,
  ...more,
});
const acquire = (atMs: number, worker: number, key: string) => event(atMs, worker, { op: "acquire", key });
const release = (atMs: number, worker: number, key: string) => event(atMs, worker, { op: "release", key });
const effect = (atMs: number, worker: number) => event(atMs, worker, { job: String(atMs) });
const ofJobs = (events: readonly HistoryEvent[]) =>
  inferLocks(parseEvents(events)).map((lock) => [lock.name, lock.ofJobs]);

/** Ten jobs that alternate between two workers. */
const tenJobs = Array.from({ length: 10 }, (_, index) => ({ atMs: 1_000 * (index + 1), worker: 1 + (index % 2) }));

test("a lock that is acquired around each job is classified as a job lock", () => {
  const events = tenJobs.flatMap(({ atMs, worker }) => [
    acquire(atMs - 10, worker, `lock:${atMs}`),
    effect(atMs, worker),
    release(atMs + 10, worker, `lock:${atMs}`),
  ]);
  expect(ofJobs(events)).toEqual([["lock:*", true]]);
});

test("a leader election lock is classified as a job lock only if its holder runs all the jobs", () => {
  const led = (jobs: readonly HistoryEvent[]) =>
    ofJobs([acquire(1, 1, "scheduler:leader"), ...jobs, release(99_000, 1, "scheduler:leader")]);
  expect(led(tenJobs.map(({ atMs, worker }) => effect(atMs, worker)))).toEqual([["scheduler:leader", false]]);
  expect(led(tenJobs.map(({ atMs }) => effect(atMs, 1)))).toEqual([["scheduler:leader", true]]);
});

test("a key is not classified as a lock if other workers delete it, or if nobody does", () => {
  const events = tenJobs.flatMap(({ atMs, worker }) => [
    acquire(atMs - 10, worker, "price"),
    acquire(atMs - 5, worker, `answer:${atMs}`),
    effect(atMs, worker),
    release(atMs + 10, 3, "price"),
  ]);
  expect(ofJobs(events)).toEqual([]);
});
