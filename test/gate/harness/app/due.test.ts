import { describe, expect, test } from "vitest";
import { checkDeliveryGuarantee } from "../../../../harness/app/judge/guarantee.ts";
import { findLongCronIntervalMs } from "../../../../harness/app/real/ticks.ts";
import { matchEffectsToCronRuns } from "../../../../harness/app/record/tick-ledger.ts";
import { findNextTick, formatTime, listClockChanges, parseTimetable } from "../../../../harness/program/timetable.ts";

function listTicks(written, from, count) {
  const timetable = parseTimetable(written, "Europe/Berlin");
  const ticks = [Date.parse(from)];
  while (ticks.length <= count) ticks.push(findNextTick(timetable, ticks.at(-1)));
  return ticks.slice(1).map((atMs) => formatTime(timetable, atMs).slice(5));
}

describe("a timetable", () => {
  test.each(["", "nightly", "51 0 * *", "61 * * * *", "0 0 31 2 *", "10ms", "CRON_TZ=Mars/Base 0 0 * * *"])(
    "refuses %j",
    (written) => expect(() => parseTimetable(written, "UTC")).toThrow(),
  );

  test("its own zone comes before that of the program", () => {
    expect(listTicks("CRON_TZ=Asia/Tokyo 0 9 * * *", "2026-01-01T12:00Z", 1)).toEqual(["01-02 09:00:00 GMT+9"]);
  });

  test("a time of day is due once in a night that has it never or twice", () => {
    expect(listTicks("30 2 * * *", "2026-03-28T12:00Z", 2)).toEqual(["03-29 03:30:00 GMT+2", "03-30 02:30:00 GMT+2"]);
    expect(listTicks("30 2 * * *", "2026-10-24T12:00Z", 2)).toEqual(["10-25 02:30:00 GMT+2", "10-26 02:30:00 GMT+1"]);
  });

  test("a job of every hour is due in both hours with one name", () => {
    expect(listTicks("30 * * * *", "2026-10-25T00:00Z", 2)).toEqual(["10-25 02:30:00 GMT+2", "10-25 02:30:00 GMT+1"]);
  });

  test("finds both changes of the clocks", () => {
    expect(listClockChanges("Europe/Berlin", Date.UTC(2026, 0))).toEqual([
      { atMs: Date.parse("2026-03-29T01:00Z"), isForward: true },
      { atMs: Date.parse("2026-10-25T01:00Z"), isForward: false },
    ]);
    expect(listClockChanges("UTC", Date.UTC(2026, 0))).toEqual([]);
  });

  test("a real run waits only for short periods", () => {
    const check = (written) =>
      findLongCronIntervalMs({ work: { from: "program", due: parseTimetable(written, "UTC") } });
    expect(check("10s")).toBeUndefined();
    expect(check("11s")).toBe(11_000);
    expect(check("0-30 * * * * *")).toBe(30_000);
  });
});

/** Ticks at 100, 200 and 300. @param effects their names, by their times */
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

describe("the ledger of ticks", () => {
  test.each([
    ["an effect before the first tick belongs to none", { 5: "x", 100: "x" }, [[100], [], []]],
    ["a clock may be ahead", { 100: "x", 189: "x", 190: "x" }, [[100, 189], [190], []]],
    ["a second effect makes up for a missed tick", { 100: "x", 300: "x", 310: "x" }, [[100], [310], [300]]],
    ["unless its name shows a repeat", { 100: "a", 300: "c", 310: "c" }, [[100], [], [300, 310]]],
  ])("%s", (_, effects, expected) => {
    expect(readUnits(effects).map((unit) => unit.effects.map(({ atNs }) => atNs))).toEqual(expected);
  });

  test.each([
    [[1, 2], 200, "unavoidable"],
    [[], 200, "unavoidable"],
    [[1], 200, undefined],
    [[1, 2], 199, undefined],
  ])("with the workers %j down until %i, a missed tick is excused as %s", (workers, endNs, excuse) => {
    const ledger = readUnits({ 100: "x" }, [{ workers, startNs: 150, endNs }]);
    const trials = [{ id: 1, fault: "worker-kill", startNs: 150, isComplete: true, stalls: [] }];
    expect(checkDeliveryGuarantee({ ledger, trials }, "exactly-once").harms).toMatchObject([
      { kind: "lost", units: [{ name: "200" }], excuse },
    ]);
  });
});
