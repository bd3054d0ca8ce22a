import { expect, test } from "vitest";
import { after, deathOf, redisPause, stopOf } from "../../../../../harness/lock/explore/faults.ts";
import type { Schedule, ScheduledFault } from "../../../../../harness/lock/explore/schedule.ts";
import { isReliable, shrink } from "../../../../../harness/lock/explore/shrink.ts";

const job = (atMs: number, forMs = 300) => ({ key: "k1", atMs, forMs });
const showsIf = (shows: (schedule: Schedule) => boolean) => async (schedule: Schedule) =>
  shows(schedule) ? { schedule } : undefined;
const shrunk = async (schedule: Schedule, shows: (schedule: Schedule) => boolean) =>
  (await shrink({ schedule }, showsIf(shows))).schedule;

test("a worker that only has to die is left out, and the workers after it move up", async () => {
  const stop = (worker: number) => stopOf({ worker, forMs: 700, when: after(100) });
  const faults = [deathOf({ worker: 1, when: after(0) }), stop(2)];
  const onlyWorkerStops = ({ workers, faults }: Schedule) =>
    faults.length === workers && faults.at(-1)?.plan === stop(workers).plan;
  expect(await shrunk({ workers: 2, jobs: [job(0)], faults, seed: 0 }, onlyWorkerStops)).toMatchObject({
    workers: 1,
    faults: [stop(1)],
  });
});

test("a fault that need not wait for an event comes at the start", async () => {
  const pause = (when: ScheduledFault) => [redisPause({ forMs: 700, when })];
  const faults = pause({ plan: "on=grant, nth=2, after=10ms", told: "10 ms after the second grant" });
  const small = await shrunk({ workers: 1, jobs: [job(0)], faults, seed: 0 }, (one) => one.faults.length > 0);
  expect(small.faults).toEqual(pause(after(0)));
});

test("a job that need not outlive its lease beside other jobs gets short", async () => {
  const schedule = { workers: 1, concurrency: 3, jobs: [job(0, 3_000)], faults: [], seed: 0 };
  expect(await shrunk(schedule, ({ concurrency }) => concurrency === 3)).toEqual({ ...schedule, jobs: [job(0)] });
});

test("a schedule that needs a distance of a few milliseconds between two jobs is not reliable", async () => {
  const isSecondLater = showsIf(({ jobs: [first, second] }) => second!.atMs > first!.atMs + first!.forMs);
  const startingAt = (atMs: number) => ({ schedule: { workers: 2, jobs: [job(100), job(atMs)], faults: [], seed: 0 } });
  expect(await isReliable(startingAt(401), isSecondLater)).toBe(false);
  expect(await isReliable(startingAt(450), isSecondLater)).toBe(true);
});
