import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parseJobLog } from "../../../harness/lock/plan/job-log.ts";
import { Recording } from "../../../harness/lock/plan/recording.ts";
import { planLockRun } from "../../support/lock-request.ts";

const folder = mkdtempSync(join(tmpdir(), "holdfast-recording-"));
afterAll(() => rmSync(folder, { recursive: true }));
const file = join(folder, "jobs.csv");

const read = (text) => new Recording(parseJobLog(text, ["time", "key", "duration"]));
const cut = (recording, count) => recording.cut(count, { slots: 64, shortestMs: 1_000 });
const plan = (text, options = {}) => {
  writeFileSync(file, text);
  return planLockRun({ arrivals: `recorded(${file})`, faults: "none", seed: "1", ...options });
};

test.each([
  "time,key,duration_ms\n2027-01-09T08:00:00Z,a,40\n2027-01-09T09:00:01.250+01:00,a,1.5\n",
  '\nKey;Duration (s);Timestamp;Note\n\n"a;b";0,0015;2027-01-09 08:00:01,25;x\n;;;\n"a;b";0,04;2027-01-09 08:00:00;\n',
  "1799481600\ta\t40ms\n1799481601.25\ta\t1.5ms",
  "Jobs, as exported\n\nDetails;;Values\ntime;key;duration_ms\n1799481600;a;40\n1799481601,25;a;1,5",
  "key,time,duration_ms\ntotal,1799481600,40\ntotal,1799481601.25,1.5\nTotal,,41.5",
  '[\n{"ts":1799481600,"key":7,"durationMs":40},\n{"ts":1799481601.25,"key":7,"durationMs":1.5}]',
  '```json\n{"ts":1799481600,"key":7,"durationMs":40}\n{"ts":1799481601.25,"key":7,"durationMs":1.5}\n```',
  "# Exported: 2027-01-09\n# Source: jobs\ntime,key,duration_ms\n1799481600,a,40\n1799481601.25,a,1.5",
  "```csv\ntime,key,duration_ms\n1799481600,a,４０\n1799481601.25,a,1.5\n```",
  "offset,key,duration\n[s],,ms\n0,a,40\n1.25,a,1.5",
  '{"ts":1799481600,"key":7,"durationMs":"40000µs"}\n{"ts":1799481601.25,"key":7,"durationMs":1.5,}',
  "1799481600,start,40ms\n1799481601.25,start,1.5ms",
  "offset_ms,key,duration_us\n500,a,40000\n1750,a,1.5E+03",
  '{"ts":1799481600000,"key":7,"durationMs":40}\n\n{"ts":1799481601250,"key":7,"durationMs":1.5}\n',
])("each form of a log gives the same jobs: %j", (text) => {
  expect(cut(read(text), 1)[0].listJobs()).toEqual([
    { atUs: 0, key: 1, durationUs: 40_000 },
    { atUs: 1_250_000, key: 1, durationUs: 1_500 },
  ]);
});

test.each([
  ["time,key,duration\n1799481600,a,40", "line 2: the duration 40 has no unit"],
  ["time,key\n01/02/2027 08:00,a", "line 2: the time is not valid"],
  ["time,key\n1.79948E+12,a", "with all its digits"],
  ["time,customer\n1799481600,a", 'no column is named "key"'],
  ["created_at,started_at\n1799481600,1799481601", 'both "created_at" and "started_at"'],
  ["2027-01-09T08:00:00Z,a\n2027-01-09T08:00:01,a", "line 2: the time is a date without a time zone"],
  ["time,key,duration_ms\n1799481600,a,1,5", "more than the 3 columns"],
  ["time;duration_ms\n1799481600;1,500", "is ambiguous"],
  ["time;duration_ms\n1799481600;1.500", "is ambiguous"],
  ["1799481600,40", "Add a header"],
  ['{"time":1799481600,"key":"a"}\n{"time":1799481601}', "line 2: the key is missing"],
  ['{"time":1799481600}\n{"time":', "line 2: each job must be one JSON object"],
  ["Jobs\ntime,key\n1799481600,a\nlater,b", "line 4: the time is not valid"],
  ["time,duration_s\n,ms\n1799481600,40", "line 2: the header says s, and this row says ms"],
  ["time,duration_ms\n1799481600,about 40", '"about 40" is not a valid duration'],
  ["time,key\n", "at least two jobs"],
])("an unclear log is refused: %j", (text, message) => {
  expect(() => read(text)).toThrow(message);
});

test("jobs that were logged in whole seconds are spread over them", () => {
  const jobs = cut(read("1799481600\n1799481600\n1799481601"), 1)[0].listJobs();
  expect(jobs.map(({ atUs }) => atUs)).toEqual([0, 500_000, 1_000_000]);
});

test.each([
  "time,duration_ms\n0s,\n1s,40\n2s,n/a",
  '{"time":"0s"}\n{"time":"1s","duration_ms":40}\n{"time":"2s"}',
  '{"time":"0s","duration_ms":null}\n{"time":"1s","duration_ms":40}\n{"time":"2s","duration_ms":NaN}',
])("a job without a duration gets that of another job: %j", async (text) => {
  const { plan: planned } = await plan(text);
  expect(planned.rounds[0].arrivals.map(({ durationUs }) => durationUs)).toEqual([40_000, 40_000, 40_000]);
  expect(read(text).jobsWithoutDuration).toBe(2);
});

test("a log whose durations are all empty has no job times", () => {
  expect(read("time,duration_ms\n0s,\n1s,").jobTime).toBeUndefined();
});

test("a recording is not cut while jobs wait for a key", () => {
  // Jobs 40 to 59 share a key, and each takes twice as long as the gap to the next.
  const rows = Array.from({ length: 100 }, (_, at) => `${at * 100}ms,${at >= 40 && at < 60 ? "hot" : at},200ms`);
  const [first, second] = cut(read(rows.join("\n")), 2);
  expect(first.jobs + second.jobs).toBe(100);
  expect(first.jobs <= 41 || first.jobs > 78).toBe(true);
  expect(first.roundMs + second.roundMs).toBe(10_000);
});

test("a long run plays each recorded job once, and stores none of the log's keys", async () => {
  const rows = Array.from({ length: 3_000 }, (_, at) => `${at * 100}ms,user${at % 7}@example.com,${1 + (at % 5)}ms`);
  const { plan: first, parts, replay } = await plan(rows.join("\n"));
  const plans = [first, ...Array.from({ length: parts.count - 1 }, (_, at) => parts.planOf(at + 2))];
  const jobs = plans.flatMap(({ rounds }) => rounds.flatMap(({ arrivals }) => arrivals));
  expect(parts.count).toBeGreaterThan(5);
  expect(jobs.map(({ key, durationUs }) => [key.split(":").at(-1), durationUs])).toEqual(
    rows.map((_, at) => [`k${1 + (at % 7)}`, 1_000 * (1 + (at % 5))]),
  );
  expect(plans.reduce((ms, { roundMs }) => ms + roundMs, 0)).toBe(300_000);
  expect(JSON.stringify(plans)).not.toContain("example.com");
  expect(replay).not.toMatch(/--(rate|duration|keys)/);
});

test("--keys replaces a log's column, --rate contradicts the log, and a huge file is refused unread", async () => {
  const text = "time,customer\n0s,a\n1s,b";
  expect((await plan(text, { keys: "3", jobTime: "1ms" })).plan.load).toMatchObject({ arrivals: "recorded", keys: 3 });
  await expect(plan(text, { rate: "5/s" })).rejects.toThrow("remove --rate");
  truncateSync(file, 401e6);
  await expect(planLockRun({ arrivals: `recorded(${file})` })).rejects.toThrow("the limit is 400 MB");
});
