import { expect, test } from "vitest";
import { planRecovery } from "../../../../harness/program/clock-jumps.ts";
import { findLibrary, hasRole } from "../../../../harness/program/queues.ts";
import {
  CrashJudge,
  isLostByLibrary,
  listCrashLeftovers,
  listJobLocations,
} from "../../../../harness/scenario/jobs/crash/judge.ts";

const snapshot = (places, effects = []) => ({
  timeMs: 0,
  effects,
  items: new Map(Object.entries(places).map(([place, rows]) => [place, { place, content: JSON.stringify(rows) }])),
  tables: Object.fromEntries(Object.entries(places).map(([name, rows]) => [name, { source: "rows", rows }])),
});
const mail = { identity: "7" };
const [empty, queued, claimed] = [{}, { jobs: [{ tries: 0 }] }, { jobs: [{ tries: 1 }] }].map((one) => snapshot(one));
const done = (ids, effects = [mail], tries = 1) =>
  snapshot({ jobs: [{ tries, done: true }], paid: ids.map((id) => ({ id })) }, effects);
const states = [{ snapshot: claimed, changed: ["jobs"] }];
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
  expect(new CrashJudge(recording, done([2]), []).compare(earlier, recovered)).toEqual({ missing, repeated });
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
  expect(isLostByLibrary({ states: steps, library: findLibrary([key]) }, 0, [true, false, false])).toBe(expected);
});

test("prefixed keys, metrics and scheduled jobs are recognised", () => {
  expect(["{shop}:mail:1", "orders:1"].map(findLibrary(["{shop}:mail:stalled-check"]).owns)).toEqual([true, false]);
  expect([hasRole("noJobs", "j|250101|9:05"), hasRole("timed", "rq:scheduled:default")]).toEqual([true, true]);
});

test("workers run just before each TTL ends, and at each jump", () => {
  const periods = planRecovery([0, 100], [-1, 60, 62, 30, 500], 5);
  expect(periods.map(({ fromMs, untilMs }) => `${fromMs}-${untilMs}`)).toEqual(["0-0", "25-30", "55-60", "100-100"]);
});
