import { performance } from "node:perf_hooks";
import { afterEach, beforeEach, expect, test } from "vitest";
import { installWallClock, type WallClock } from "../../harness/faults/wall-clock.ts";

const trueNow = Date.now.bind(Date);
let clock: WallClock;

beforeEach(() => {
  clock = installWallClock();
});
afterEach(() => clock.uninstall());

/** Returns lower and upper bounds on how far `read` is from the real clock, in ms. */
function distanceOf(read: () => number): [number, number] {
  const before = trueNow();
  const value = read();
  return [value - trueNow(), value - before];
}

test("the adjustable wall clock shows the real time until it is changed", () => {
  const [low, high] = distanceOf(() => Date.now());
  expect(low).toBeLessThanOrEqual(0);
  expect(high).toBeGreaterThanOrEqual(0);
});

test.each([
  ["Date.now()", () => Date.now()],
  ["new Date()", () => Date.parse(new Date().toISOString())],
  ["the string of Date()", () => Date.parse(Date()) + 999],
  ["Temporal.Now.instant()", () => Temporal.Now.instant().epochMilliseconds],
  [
    "Temporal.Now in a time zone",
    () => Temporal.Now.plainDateTimeISO("Asia/Tokyo").toZonedDateTime("Asia/Tokyo").epochMilliseconds,
  ],
  ["the clock itself", () => clock.now()],
])("a wall clock offset applies to %s", (_, read) => {
  clock.change({ offsetMs: 60_000 });
  const [low, high] = distanceOf(read);
  expect(low).toBeLessThanOrEqual(60_999);
  expect(high).toBeGreaterThanOrEqual(60_000);
});

test("a wall clock offset shifts performance.timeOrigin, but not performance.now()", () => {
  const origin = performance.timeOrigin;
  const monotonic = performance.now();
  clock.change({ offsetMs: -5_000 });
  expect(performance.timeOrigin).toBe(origin - 5_000);
  expect(performance.now()).toBeGreaterThanOrEqual(monotonic);
});

test("a wall clock offset does not affect explicit dates, instanceof Date or Date subclasses", () => {
  clock.change({ offsetMs: 3_600_000 });
  expect(new Date(0).toISOString()).toBe("1970-01-01T00:00:00.000Z");
  expect(new Date(2026, 0, 2).getDate()).toBe(2);
  expect(new Date()).toBeInstanceOf(Date);
  expect(Date.UTC(1970, 0, 1)).toBe(0);
  class Stamp extends Date {}
  expect(new Stamp()).toBeInstanceOf(Stamp);
});

test("wall clock steps accumulate, and setting an offset replaces them", () => {
  clock.change({ stepMs: 1_000 });
  clock.change({ stepMs: 500 });
  expect(distanceOf(clock.now)[1]).toBeGreaterThanOrEqual(1_500);
  clock.change({ offsetMs: 0 });
  expect(distanceOf(clock.now)[0]).toBeLessThanOrEqual(0);
});

test("a fast wall clock drifts ahead, and keeps that drift when its speed returns to normal", async () => {
  clock.change({ speed: 100 });
  await new Promise((resolve) => setTimeout(resolve, 20));
  clock.change({ speed: 1 });
  const kept = distanceOf(clock.now)[1];
  expect(kept).toBeGreaterThanOrEqual(19 * 99);
  await new Promise((resolve) => setTimeout(resolve, 20));
  expect(distanceOf(clock.now)[0]).toBeLessThanOrEqual(kept + 1);
});

test("with shiftsTimeOrigin off, a wall clock offset affects only Date", () => {
  clock.uninstall();
  const origin = performance.timeOrigin;
  clock = installWallClock({ shiftsTimeOrigin: false });
  clock.change({ offsetMs: 60_000 });
  expect(distanceOf(() => Date.now())[1]).toBeGreaterThanOrEqual(60_000);
  expect(performance.timeOrigin).toBe(origin);
});
