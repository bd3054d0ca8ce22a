// @module-tag gate

import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { faultStartAt } from "../../../harness/lock/explore/faults.ts";
import type { Schedule } from "../../../harness/lock/explore/schedule.ts";
import { reproducesReliably, shrinkForReplay, shrinkSchedule } from "../../../harness/lock/explore/shrink.ts";

const job = (atMs: number, forMs = 300) => ({ key: "k1", atMs, forMs });
const showsIf = (shows: (schedule: Schedule) => boolean) => async (schedule: Schedule) =>
  shows(schedule) ? { schedule } : undefined;
const shrunk = async (schedule: Schedule, shows: (schedule: Schedule) => boolean) =>
  (await shrinkSchedule({ schedule }, showsIf(shows))).schedule;

test("shrinking a failing schedule removes a worker that only gets killed, and renumbers the others", async () => {
  const stop = (worker: number) => ({ name: "worker-stop", worker, forMs: 700, when: faultStartAt(100) });
  const faults = [{ name: "worker-kill", worker: 1, when: faultStartAt(0) }, stop(2)];
  const onlyWorkerStops = ({ workers, faults }: Schedule) =>
    faults.length === workers && isDeepStrictEqual(faults.at(-1), stop(workers));
  expect(await shrunk({ workers: 2, jobs: [job(0)], faults, seed: 0 }, onlyWorkerStops)).toMatchObject({
    workers: 1,
    faults: [stop(1)],
  });
});

test("shrinking a failing schedule moves a fault to the start if its trigger event is not needed", async () => {
  const pause = (when) => [{ name: "redis-pause", forMs: 700, when }];
  const faults = pause({ event: "grant", nth: 2, afterMs: 10 });
  const small = await shrunk({ workers: 1, jobs: [job(0)], faults, seed: 0 }, (one) => one.faults.length > 0);
  expect(small.faults).toEqual(pause(faultStartAt(0)));
});

test("shrinking a failing schedule shortens a concurrent job that need not outlive its lease", async () => {
  const schedule = { workers: 1, concurrency: 3, jobs: [job(0, 3_000)], faults: [], seed: 0 };
  expect(await shrunk(schedule, ({ concurrency }) => concurrency === 3)).toEqual({ ...schedule, jobs: [job(0)] });
});

test("a failing schedule that needs two jobs a few milliseconds apart does not count as reliably reproducible", async () => {
  const isSecondLater = showsIf(({ jobs: [first, second] }) => second!.atMs > first!.atMs + first!.forMs);
  const startingAt = (atMs: number) => ({ schedule: { workers: 2, jobs: [job(100), job(atMs)], faults: [], seed: 0 } });
  expect(await reproducesReliably(startingAt(401), isSecondLater)).toBe(false);
  expect(await reproducesReliably(startingAt(450), isSecondLater)).toBe(true);
});

const plain = { workers: 1, jobs: [job(0)], faults: [], seed: 0 };

test("shrinking a failing schedule removes unneeded settings, but keeps renewal for a job that outlives its lease", async () => {
  const settings = { commandTimeoutMs: 50, renewEveryMs: 300, jobsThrow: true, concurrency: 3, ttlMs: 1_900 };
  expect(await shrunk({ ...plain, ...settings, workers: 3 }, () => true)).toEqual(plain);
  const long = { ...plain, jobs: [job(0, 1_200), job(100)], renewEveryMs: 300 };
  const withSettings = { ...long, ttlMs: 1_900 };
  expect(await shrunk(withSettings, ({ jobs }) => jobs.length === 2)).toEqual(long);
});

test("shrinking a failing schedule isolates the one needed job at any position", async () => {
  const jobs = [0, 100, 200, 300, 400].map((atMs) => job(atMs));
  for (const one of jobs)
    expect((await shrunk({ ...plain, jobs }, (schedule) => schedule.jobs.includes(one))).jobs).toEqual([one]);
});

test("shrinking a failing schedule by removing higher-numbered workers changes neither a fault's time nor its target worker", async () => {
  const faults = [
    { name: "worker-kill", worker: 1, when: faultStartAt(100) },
    { name: "redis-script-flush", when: faultStartAt(200) },
  ];
  expect(await shrunk({ ...plain, workers: 3, faults }, (one) => one.faults.length === 2)).toEqual({
    ...plain,
    faults,
  });
});

test("shrinking a failing schedule tries other seeds to reduce four faults to three, but does not try them for a further reduction", async () => {
  const flushes = (count) => Array(count).fill({ name: "redis-script-flush", when: faultStartAt(0) });
  const shows = ({ faults, seed }) => faults.length + Math.min(seed, 2) >= 4;
  const small = await shrunk({ ...plain, faults: flushes(4) }, shows);
  expect(small).toMatchObject({ faults: { length: 3 }, seed: 1 });
});

test("a failing schedule counts as reproducible only if it also fails in six reruns that vary its timing without lengthening any job", async () => {
  const timings = [];
  const schedule = { ...plain, jobs: [job(0), job(1, 1), job(500)] };
  expect(await reproducesReliably({ schedule }, async (one) => timings.push(one) < 6)).toBe(false);
  expect(new Set(timings.map(({ seed }) => seed)).size).toBe(6);
  expect(timings.filter(({ areTimersExact }) => areTimersExact)).toHaveLength(3);
  for (const {
    jobs: [first, second, third],
  } of timings) {
    expect([first.atMs >= 0, second.atMs >= first.atMs, Math.abs(third.atMs - 500) <= 8]).toEqual([true, true, true]);
    expect([first.forMs <= 300, first.forMs >= 292, second.forMs]).toEqual([true, true, 1]);
  }
});

test("shrinking one failing schedule stops after a few hundred reruns", async () => {
  let played = 0;
  const jobs = Array.from({ length: 600 }, (_, index) => job(index));
  await shrinkForReplay(
    { schedule: { ...plain, jobs } },
    showsIf((one) => ++played > 0 && one.jobs.length === 600),
  );
  expect(played).toSatisfy((count) => count > 400 && count < 420);
});
