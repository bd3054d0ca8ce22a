// @module-tag gate

import { describe, expect, test } from "vitest";
import { checkDeliveryGuarantee } from "../../harness/jobs/judge/guarantee.ts";
import { findLongCronIntervalMs } from "../../harness/jobs/outages/ticks.ts";
import { matchEffectsToCronRuns } from "../../harness/jobs/record/tick-ledger.ts";
import { findNextTick, formatTime, listClockChanges, parseTimetable } from "../../harness/service/timetable.ts";

function listTicks(written, from, count) {
  const timetable = parseTimetable(written, "Europe/Berlin");
  const ticks = [Date.parse(from)];
  while (ticks.length <= count) ticks.push(findNextTick(timetable, ticks.at(-1)));
  return ticks.slice(1).map((atMs) => formatTime(timetable, atMs).slice(5));
}

describe("a cron timetable (--due)", () => {
  test.each(["", "nightly", "51 0 * *", "61 * * * *", "0 0 31 2 *", "10ms", "CRON_TZ=Mars/Base 0 0 * * *"])(
    "is rejected if it is the invalid text %j",
    (written) => expect(() => parseTimetable(written, "UTC")).toThrow(),
  );

  test("uses the time zone in its CRON_TZ prefix instead of the program's", () => {
    expect(listTicks("CRON_TZ=Asia/Tokyo 0 9 * * *", "2026-01-01T12:00Z", 1)).toEqual(["01-02 09:00:00 GMT+9"]);
  });

  test("runs a daily job exactly once when daylight saving time skips or repeats its hour", () => {
    expect(listTicks("30 2 * * *", "2026-03-28T12:00Z", 2)).toEqual(["03-29 03:30:00 GMT+2", "03-30 02:30:00 GMT+2"]);
    expect(listTicks("30 2 * * *", "2026-10-24T12:00Z", 2)).toEqual(["10-25 02:30:00 GMT+2", "10-26 02:30:00 GMT+1"]);
  });

  test("runs an hourly job in both occurrences of the hour that repeats when daylight saving time ends", () => {
    expect(listTicks("30 * * * *", "2026-10-25T00:00Z", 2)).toEqual(["10-25 02:30:00 GMT+2", "10-25 02:30:00 GMT+1"]);
  });

  test("knows when daylight saving time starts and ends in its time zone", () => {
    expect(listClockChanges("Europe/Berlin", Date.UTC(2026, 0))).toEqual([
      { atMs: Date.parse("2026-03-29T01:00Z"), isForward: true },
      { atMs: Date.parse("2026-10-25T01:00Z"), isForward: false },
    ]);
    expect(listClockChanges("UTC", Date.UTC(2026, 0))).toEqual([]);
  });

  test("counts as too slow to wait for in real time if its longest interval exceeds 10 s", () => {
    const check = (written) =>
      findLongCronIntervalMs({ work: { from: "program", due: parseTimetable(written, "UTC") } });
    expect(check("10s")).toBeUndefined();
    expect(check("11s")).toBe(11_000);
    expect(check("0-30 * * * * *")).toBe(30_000);
  });
});

/** Reads the units of a round with ticks at 100, 200 and 300. @param effects effect names, keyed by time */
function readUnits(effects, downtimes = []) {
  const events = [
    ...[100, 200, 300].map((dueNs) => ({
      op: "round",
      outcome: "tick",
      atNs: dueNs - 10,
      detail: { name: `${dueNs}`, dueNs, opensNs: dueNs - 10 },
    })),
    ...Object.entries(effects).map(([atNs, job]) => ({ op: "effect", atNs: Number(atNs), job, worker: 1, detail: {} })),
  ];
  return matchEffectsToCronRuns({ workers: 2, command: [] }, events, 1, downtimes);
}

describe("matching a cron job's side effects to its scheduled runs", () => {
  test.each([
    ["an effect before the first scheduled run belongs to no run", { 5: "x", 100: "x" }, [[100], [], []]],
    [
      "a slightly early effect belongs to the next run, because a worker's clock may be ahead",
      { 100: "x", 189: "x", 190: "x" },
      [[100, 189], [190], []],
    ],
    ["an extra effect counts as catching up on a missed run", { 100: "x", 300: "x", 310: "x" }, [[100], [310], [300]]],
    [
      "an extra effect with the same id counts as a duplicate, even after a missed run",
      { 100: "a", 300: "c", 310: "c" },
      [[100], [], [300, 310]],
    ],
  ])("%s", (_, effects, expected) => {
    expect(readUnits(effects).map((unit) => unit.effects.map(({ atNs }) => atNs))).toEqual(expected);
  });

  test.each([
    [[1, 2], 200, "unavoidable"],
    [[], 200, "unavoidable"],
    [[1], 200, undefined],
    [[1, 2], 199, undefined],
  ])(
    "if the workers %j are down until time %i, a missed run is marked as unavoidable only if no worker was available (expected: %s)",
    (workers, endNs, excuse) => {
      const ledger = readUnits({ 100: "x" }, [{ workers, startNs: 150, endNs }]);
      const trials = [{ id: 1, fault: "worker-kill", startNs: 150, isComplete: true, stalls: [] }];
      expect(checkDeliveryGuarantee({ ledger, trials }, "exactly-once").harms).toMatchObject([
        { kind: "lost", units: [{ name: "200" }], excuse },
      ]);
    },
  );
});
