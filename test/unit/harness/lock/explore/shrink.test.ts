import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { at } from "../../../../../harness/lock/explore/faults.ts";
import type { Schedule } from "../../../../../harness/lock/explore/schedule.ts";
import { isReliable, shrinkSchedule } from "../../../../../harness/lock/explore/shrink.ts";

const job = (atMs: number, forMs = 300) => ({ key: "k1", atMs, forMs });
const showsIf = (shows: (schedule: Schedule) => boolean) => async (schedule: Schedule) =>
  shows(schedule) ? { schedule } : undefined;
const shrunk = async (schedule: Schedule, shows: (schedule: Schedule) => boolean) =>
  (await shrinkSchedule({ schedule }, showsIf(shows))).schedule;

test("a worker that only has to die is left out, and the workers after it move up", async () => {
  const stop = (worker: number) => ({ name: "worker-stop", worker, forMs: 700, when: at(100) });
  const faults = [{ name: "worker-kill", worker: 1, when: at(0) }, stop(2)];
  const onlyWorkerStops = ({ workers, faults }: Schedule) =>
    faults.length === workers && isDeepStrictEqual(faults.at(-1), stop(workers));
  expect(await shrunk({ workers: 2, jobs: [job(0)], faults, seed: 0 }, onlyWorkerStops)).toMatchObject({
    workers: 1,
    faults: [stop(1)],
  });
});

test("a fault that need not wait for an event comes at the start", async () => {
  const pause = (when) => [{ name: "redis-pause", forMs: 700, when }];
  const faults = pause({ event: "grant", nth: 2, afterMs: 10 });
  const small = await shrunk({ workers: 1, jobs: [job(0)], faults, seed: 0 }, (one) => one.faults.length > 0);
  expect(small.faults).toEqual(pause(at(0)));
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
