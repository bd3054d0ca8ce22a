import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { type Journal, openJournal } from "../../../harness/history/journal.ts";
import { judgeLock } from "../../../harness/lock/judge.ts";
import { computeLockOrBaselineMetrics } from "../../../harness/lock/result/arm-figures.ts";
import { collectRoundMeasurements } from "../../../harness/lock/result/round-facts.ts";
import { CycleRecorder } from "../../../harness/lock/worker/cycle-recorder.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { arm, armOf, milestone, planOf } from "../checks/hand-written.ts";

const plan = planOf({ load: { kind: "max", inFlight: 1 }, trace: false });

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-cycles-"));
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(folder, { recursive: true, force: true });
});

/** Returns the history of a round whose load lasts `loadMs`, and in which `play` runs on a fake clock. */
function record(play: (recorder: CycleRecorder) => void, { loadMs = 2_500, isTallied = true } = {}): HistoryEvent[] {
  const file = join(folder, `${isTallied}.ndjson`);
  const startedAtMonotonicNs = String(process.hrtime.bigint());
  const journal: Journal = openJournal({ file, startedAtMonotonicNs, round: 1, arm, worker: 1, incarnation: 1 });
  const recorder = new CycleRecorder(journal, isTallied ? summariseLatencies : undefined);
  play(recorder);
  recorder.close();
  journal.close();
  const lines = readFileSync(file, "utf8").trim().split("\n");
  const events = [milestone(0, "load-start"), ...lines.map((line) => JSON.parse(line)), milestone(loadMs, "load-end")];
  return events.sort((a, b) => a.atNs - b.atNs);
}

/** Runs cycles of 5 ms. */
function runCycles(recorder: CycleRecorder, count: number, prefix = "k"): void {
  for (let number = 0; number < count; number += 1) {
    const acquireMs = 1 + (number % 3);
    const cycle = recorder.begin(0, prefix + number);
    vi.advanceTimersByTime(acquireMs);
    recorder.granted(cycle, { token: "t" });
    recorder.releasing(cycle);
    vi.advanceTimersByTime(5 - acquireMs);
    recorder.released(cycle, "released");
  }
}

function figuresOf(events: HistoryEvent[]) {
  const facts = collectRoundMeasurements({ arm, round: 1, events }, plan);
  return computeLockOrBaselineMetrics(armOf(arm, "lock"), [facts], plan);
}

const stepsOf = (events: readonly HistoryEvent[], key: string) =>
  events.filter((event) => event.key === key).map(({ op, phase }) => `${op} ${phase}`);

test("tallies give the same figures as a journal of every cycle, from a fraction of the events", () => {
  // The workers go on for a moment after the load has ended.
  const play = (recorder: CycleRecorder) => runCycles(recorder, 520);
  const [tallied, journaled] = [record(play), record(play, { isTallied: false })];
  const [own, expected] = [figuresOf(tallied), figuresOf(journaled)];
  expect(expected).toMatchObject({ cyclesPerSecond: 200, acquire: { count: 520 }, release: { count: 520 } });
  expect(own.cyclesPerSecond).toBeCloseTo(200);
  for (const name of ["acquire", "acquireOutsideFaults", "release"] as const) expect(own[name]).toEqual(expected[name]);
  expect(own.series.map(({ atMs, acquireP50Ms }) => [atMs, Math.round(acquireP50Ms!)])).toEqual([
    [0, 2],
    [1_000, 2],
    [2_000, 2],
  ]);
  expect(own.series[0]!.acquireSample).toMatchObject({ count: 200, valuesMs: { length: 20 } });
  expect(tallied.length).toBeLessThan(journaled.length / 10);
  const judge = (events: HistoryEvent[]) => judgeLock({ plan, armRounds: [{ arm, round: 1, events }] });
  expect(judge(tallied)).toEqual({ ...judge(journaled), findings: [], doubts: [] });
});

test("every failure is journaled, with the earlier steps of its cycle", () => {
  const events = record((recorder) => {
    runCycles(recorder, 3);
    recorder.notGranted(recorder.begin(0, "refused"), "refused");
    for (const outcome of ["released", "not-owner"] as const) {
      const cycle = recorder.begin(0, outcome);
      recorder.granted(cycle, { token: "t" });
      recorder.releasing(cycle);
      recorder.released(cycle, outcome);
    }
    vi.advanceTimersByTime(200);
  });
  expect(stepsOf(events, "refused")).toEqual(["acquire fail"]);
  expect(stepsOf(events, "released")).toEqual([]);
  expect(stepsOf(events, "not-owner")).toEqual(["acquire ok", "release invoke", "release fail"]);
  expect(figuresOf(events).acquire.count).toBe(6);
});

test("a release that never returns is found, although its cycle was not journaled when it began", () => {
  const loadMs = 10 * plan.ttlMs + 60_000;
  const events = record(
    (recorder) => {
      runCycles(recorder, 3);
      const cycle = recorder.begin(0, "stuck");
      recorder.granted(cycle, { token: "t" });
      recorder.releasing(cycle);
      expect(cycle.isJournaled).toBe(false);
      vi.advanceTimersByTime(100);
    },
    { loadMs },
  );
  expect(stepsOf(events, "stuck")).toEqual(["acquire ok", "release invoke"]);
  const { findings } = judgeLock({ plan, armRounds: [{ arm, round: 1, events }] });
  expect(findings.map(({ check }) => check)).toEqual(["hang"]);
});
