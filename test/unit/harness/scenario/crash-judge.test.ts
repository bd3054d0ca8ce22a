import { expect, test } from "vitest";
import { planRecovery } from "../../../../harness/program/clock-jumps.ts";
import { findLibrary, hasRole } from "../../../../harness/program/queues.ts";
import {
  isLossCausedByQueueLibrary,
  listCrashLeftovers,
  listJobLocations,
  RecoveryChecker,
} from "../../../../harness/scenario/crash/judge.ts";

const snapshot = (places, effects = []) => ({
  timeMs: 0,
  keys: new Map(),
  effects,
  items: new Map(Object.entries(places).map(([place, rows]) => [place, { place, content: JSON.stringify(rows) }])),
  tables: Object.fromEntries(Object.entries(places).map(([name, rows]) => [name, { source: "rows", rows }])),
});
const mail = { identity: "7" };
const [empty, queued, claimed] = [{}, { jobs: [{ tries: 0 }] }, { jobs: [{ tries: 1 }] }].map((one) => snapshot(one));
const done = (ids, effects = [mail], tries = 1) =>
  snapshot({ jobs: [{ tries, done: true }], paid: ids.map((id) => ({ id })) }, effects);
const states = [{ snapshot: claimed, changed: ["jobs"], effectsBefore: [] }];
const recording = { empty, queued, finished: done([1]), states };

test.each([
  ["another id and another attempt", [], done([3], [mail], 2), [], []],
  ["no row", [], done([]), ["the write to paid"], []],
  ["two rows", [], done([3, 4]), [], ["the write to paid"]],
  ["no effect", [], done([3], []), ['the effect "7"'], []],
  ["an effect before the crash and after it", [mail], done([3]), [], ['the effect "7"']],
  ["the same idempotency key", [{ ...mail, key: "a" }], done([3], [{ ...mail, key: "a" }]), [], []],
  ["a new idempotency key", [{ ...mail, key: "a" }], done([3], [{ ...mail, key: "b" }]), [], ['the effect "7"']],
])("a recovery with %s", (_, earlier, recovered, missing, repeated) => {
  expect(new RecoveryChecker(recording, done([2]), []).compare(earlier, recovered)).toEqual({ missing, repeated });
});

/** Judges a job that sets one key to 1, and whose recovery leaves `value` in it. */
function judgeKey({ key = "total", ttlMs = -1, value, effectsBefore = [mail], controlKey = key, ignored = [] }) {
  const withKey = (name, stored, effects = [mail]) => ({
    ...snapshot(stored ? { [name]: stored } : {}, effects),
    tables: {},
    keys: new Map(stored ? [[name, { key: name, ttlMs }]] : []),
    keyTables: stored ? { [`Redis ${name}`]: { rows: [{ key: name, value: stored }] } } : {},
  });
  const [before, finished] = [withKey(key, undefined, []), withKey(key, 1)];
  const steps = [
    { snapshot: before, changed: [], effectsBefore: [] },
    { snapshot: finished, changed: [key], effectsBefore },
  ];
  const job = { empty: before, queued: before, finished, states: steps, library: findLibrary([key]) };
  const mismatch = new RecoveryChecker(job, withKey(controlKey, 1), ignored).compare([], withKey(key, value));
  return Object.keys(mismatch)
    .filter((kind) => mismatch[kind].includes(`the write to Redis ${key}`))
    .join();
}

test.each([
  [{ value: 1 }, ""],
  [{}, "missing"],
  [{ value: 2 }, "repeated"],
  [{ effectsBefore: [] }, "missing"],
  [{ effectsBefore: [], value: 2 }, ""],
  [{ ttlMs: 9e6 }, ""],
  [{ ttlMs: 9e8 }, "missing"],
  [{ key: "queue:stats:done" }, ""],
  [{ key: "status" }, "missing"],
  [{ key: "bull:mail:completed" }, ""],
  [{ controlKey: "other" }, ""],
  [{ ignored: ["Redis total"] }, ""],
])("a Redis key with %j is judged as '%s'", (options, expected) => {
  expect(judgeKey(options)).toBe(expected);
});

test("a library's gap of two round trips is not excused", () => {
  const job = {
    states: [1, 2, 3, 4].map(() => ({ changed: ["rq:wip"], effectsBefore: [] })),
    library: findLibrary(["rq:wip"]),
  };
  expect([0, 1].map((index) => isLossCausedByQueueLibrary(job, index, [true, true, false, false]))).toEqual([
    false,
    false,
  ]);
  expect(isLossCausedByQueueLibrary(job, 1, [false, true, false, false])).toBe(true);
});

test.each([
  ["{bull}:mail:wait", "BullMQ or Bull"],
  ["shop:bq:mail:waiting", "Bee-Queue"],
  ["shop:resque:queue:mail", "Resque"],
  ["shop:stat:processed:2025-01-01", "Sidekiq"],
  ["shop:dramatiq:default", "Dramatiq"],
  ["pitbull:1", undefined],
  ["shop:processes", undefined],
])("the key %s shows the library %s", (key, name) => {
  expect(findLibrary([key])?.name).toBe(name);
});

test("a claim is a leftover until a worker touches it", () => {
  expect([claimed, done([3])].map((now) => listCrashLeftovers(recording, claimed, now))).toEqual([["jobs"], []]);
  expect([claimed, empty].map((now) => listJobLocations(recording, now))).toEqual([["jobs"], []]);
});

test.each([
  ["the library closes it", "_kombu.binding.celery", "unacked", [], true],
  ["the library has a key prefix", "shop__kombu.binding.celery", "shop_unacked", [], true],
  ["the user's code closes it", "_kombu.binding.celery", "reserved", [], false],
  ["it spans the job", "_kombu.binding.celery", "unacked", [mail], false],
  ["only a name resembles the library's", "unacked", "unacked", [], false],
])("whose gap it is if %s", (_, key, closedBy, effectsBefore, expected) => {
  const steps = [{}, { changed: [closedBy], effectsBefore }, {}];
  expect(isLossCausedByQueueLibrary({ states: steps, library: findLibrary([key]) }, 0, [true, false, false])).toBe(
    expected,
  );
});

test("prefixed keys, metrics and scheduled jobs are recognised", () => {
  expect(["{shop}:mail:1", "orders:1"].map(findLibrary(["{shop}:mail:stalled-check"]).owns)).toEqual([true, false]);
  expect([hasRole("noJobs", "j|250101|9:05"), hasRole("timed", "rq:scheduled:default")]).toEqual([true, true]);
});

test("workers run just before each TTL ends, and at each jump", () => {
  const periods = planRecovery([0, 100], [-1, 60, 62, 30, 500], 5);
  expect(periods.map(({ fromMs, untilMs }) => `${fromMs}-${untilMs}`)).toEqual(["0-0", "25-30", "55-60", "100-100"]);
});
