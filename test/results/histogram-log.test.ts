import { HistogramLogReader, listTags } from "hdr-histogram-js";
import { expect, test } from "vitest";
import { histogramLog } from "../../harness/results/histogram-log.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import { summariseLatencies } from "../../harness/statistics/histogram.ts";

const nothing = summariseLatencies([]);
const roundOf = (loadStartNs: number, acquiresNs: number[]) => ({
  loadStartNs,
  acquireOutsideFaults: summariseLatencies(acquiresNs),
  response: nothing,
  service: nothing,
});
const arms = [
  { name: "mine(a=1, b=2)", role: "lock", rounds: [roundOf(9e9, [3e6]), roundOf(1e9, [1e6, 2e6, 5e9])] },
  { name: "set-nx", role: "lock", rounds: [roundOf(5e9, [250_000])] },
];
const result = { startedAt: "2026-01-01T00:00:00.000Z", plan: { roundMs: 2_500 }, arms } as unknown as LockResult;

function readBack(log: string) {
  const reader = new HistogramLogReader(log);
  const read = [];
  for (let one = reader.nextIntervalHistogram(); one; one = reader.nextIntervalHistogram()) read.push(one);
  return read;
}

test("hdr-histogram-js reads back every round of the log in chronological order", () => {
  const read = readBack(histogramLog.write(result));
  const sinceStart = (ms: number) => ms - Date.parse(result.startedAt);
  expect(
    read.map((one) => [one.tag, sinceStart(one.startTimeStampMsec), sinceStart(one.endTimeStampMsec), one.totalCount]),
  ).toEqual([
    ["mine(a=1_b=2)/acquire", 1_000, 3_500, 3],
    ["set-nx/acquire", 5_000, 7_500, 1],
    ["mine(a=1_b=2)/acquire", 9_000, 11_500, 1],
  ]);
  expect(read[0]!.getValueAtPercentile(50) / 2e6).toBeCloseTo(1, 2);
  expect(read[0]!.maxValue / 5e9).toBeCloseTo(1, 2);
});

test("each sweep step has its own tags in the histogram log", () => {
  const points = [1, 8].map((value) => ({ ...arms[1]!, value, roundMs: 1_000 }));
  const log = histogramLog.write({ ...result, sweep: { of: "keys", points } } as unknown as LockResult);
  expect(listTags(log)).toEqual(["set-nx/keys=1/acquire", "set-nx/keys=8/acquire"]);
});
