// @module-tag gate

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findCronClaimWrites } from "../../harness/jobs/infer/tick-profile.ts";
import { checkDeliveryGuarantee, isMissing } from "../../harness/jobs/judge/guarantee.ts";
import { chooseClockStartMs } from "../../harness/jobs/outages/ticks.ts";
import { readCommands } from "../../harness/jobs/record/redis-commands.ts";
import { matchEffectsToCronRuns } from "../../harness/jobs/record/tick-ledger.ts";
import { explainFixedClock } from "../../harness/service/fixed-clock.ts";
import { MovedClock } from "../../harness/service/moved-clock.ts";
import { parseTimetable } from "../../harness/service/timetable.ts";

const ownFolder = (folder) => onTestFinished(() => rmSync(folder, { recursive: true }));

function writeFile(content) {
  const folder = mkdtempSync(join(tmpdir(), "clock-test-"));
  ownFolder(folder);
  writeFileSync(join(folder, "job"), content);
  return join(folder, "job");
}

test("a faked clock moves only forward, and affects only its own servers and workers", () => {
  const [moved, other] = [1, 2].map(() => new MovedClock(writeFile("")));
  moved.set(0);
  const read = (clock) => Number(readFileSync(clock.serverEnvironment.FAKETIME_TIMESTAMP_FILE, "utf8"));
  const before = [moved, other].map(read);
  expect([moved.advance(60_900), moved.advance(-5_000)]).toEqual([60_000, 0]);
  expect([moved, other].map(read)).toEqual([before[0] + 60, before[1]]);
  expect(moved.applyTo({ LD_PRELOAD: "own.so /usr/lib/libjemalloc.so.2" }, 2)).toMatchObject({
    FAKETIME: String(before[0] + 58),
    LD_PRELOAD: `${moved.library}:own.so:libc.so.6`,
  });
});

test("the faked clock for a cron job starts in the past, but after 1970", () => {
  const start = (due) => chooseClockStartMs(parseTimetable(due, "UTC"), Date.UTC(2026, 0));
  expect(start("0 * * * *")).toBe(Date.UTC(2026, 0, 1, -100));
  expect(start("@yearly")).toBe(Date.UTC(1986, 0));
});

test.each([
  [3, "/lib64/ld-linux-x86-64.so.2", /^none$/],
  [3, "/lib/ld-musl-x86_64.so.1", /musl/],
  [3, "\x04\0\0\0Go\0\0", /Go program/],
  [1, "", /static binary/],
])(
  "Holdfast tells from an executable's ELF segment type %i and contents %j why libfaketime cannot shift its clock (expected: %s)",
  (type, text, reason) => {
    const elf = Buffer.alloc(256);
    elf.write("\x7fELF\x02\x01");
    Object.assign(elf, { 32: 64, 54: 56, 56: 1, 64: type });
    elf.write(text, 128);
    expect(explainFixedClock(writeFile(elf)) ?? "none").toMatch(reason);
  },
);

const mark = (outcome, atNs, detail) => ({ op: "round", outcome, atNs, detail });

/** Reads the units of a round with ticks at 100 and 200, in which the clock is moved at 150. */
function readUnits(effectsNs, firstCounts = true) {
  const events = [
    ...[100, 200].flatMap((dueNs) => [
      mark("tick", dueNs, { name: `${dueNs}`, dueNs, opensNs: dueNs }),
      mark("tick-over", dueNs + 40, { dueNs, counts: firstCounts || dueNs > 100 }),
    ]),
    mark("clock-moved", 150, { byMs: 1 }),
    ...effectsNs.map((atNs) => ({ op: "effect", atNs, job: "x", worker: 1, detail: { text: `sent at ${atNs}` } })),
  ];
  return matchEffectsToCronRuns({ workers: 1, command: [] }, events, 0, []);
}

test.each([
  ["a second side effect before the move is a duplicate", [100, 149, 200], true, [2, 1]],
  ["a side effect of workers that restart after the move is not a duplicate", [100, 151, 200], true, [1, 1]],
  ["a side effect of workers that restart after the move catches up on a missed run", [151, 200], true, [1, 1]],
  ["a run that is marked as excluded is not checked", [100, 101, 200], false, [1]],
  ["an excluded run does not hide a later duplicate", [200, 201], false, [2]],
])("when a cron job's clock is moved forward between scheduled runs, %s", (_, effectsNs, firstCounts, expected) => {
  expect(readUnits(effectsNs, firstCounts).map(({ effects }) => effects.length)).toEqual(expected);
});

test("a cron job's last scheduled run counts as missed if its time window ends without a side effect", () => {
  expect(readUnits([100]).map(isMissing)).toEqual([false, true]);
});

test("two output lines from one cron run count as a duplicate only if their text is the same", () => {
  const record = { ledger: readUnits([100, 101, 200, 201]), trials: [{ id: 0, fault: null, stalls: [] }] };
  expect(checkDeliveryGuarantee(record, "at-most-once").harms).toMatchObject([{ kind: "twice" }]);
  for (const { effects } of record.ledger) effects[0].text = "sending";
  expect(checkDeliveryGuarantee(record, "at-most-once").harms).toEqual([]);
});

test("the lock of a cron run is recognized as the successful write, other than a heartbeat, that its worker sent before the job's side effect", () => {
  const send = (atNs, worker, line, value) => ({
    atNs,
    worker,
    value,
    texts: [],
    commands: readCommands([line.split(" ")], worker),
  });
  const requests = [
    send(90, 1, "SET alive x"),
    send(100, 2, "BZPOPMIN marker 5", "null"),
    send(101, 1, "SETNX report x", 0),
    send(102, 2, "SETNX report x", 1),
    send(102, 2, "SETNX report x", 0),
    send(103, 2, "SET alive x"),
    send(120, 2, "DEL report", 1),
  ];
  expect(findCronClaimWrites(requests, 100, { atNs: 110, worker: 2 })).toEqual([
    { worker: 2, kind: "SETNX report", isEmpty: false, hasTexts: false },
  ]);
});
