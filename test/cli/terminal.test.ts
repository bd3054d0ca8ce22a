import { describe, expect, test } from "vitest";
import {
  canRedrawProgressLine,
  createProgressDisplay,
  formatProgress,
  usesColour,
} from "../../harness/commands/terminal.ts";

const state = {
  phase: "round 2 of 3, set-nx",
  elapsedMs: 65_400,
  totalMs: 90_000,
  rate: { perSecond: 19.87, unit: "jobs" },
  violations: 0,
  faults: ["redis-pause node:1", "latency"],
};

describe("the progress line", () => {
  test("the progress line shows phase, time, rate, violations and active faults", () => {
    expect(formatProgress(state)).toBe(
      "round 2 of 3, set-nx · 1:05 of 1:30 · 19.9 jobs/s · 0 violations · redis-pause node:1 + latency",
    );
    expect(formatProgress({ phase: "starting", elapsedMs: 3_723_000, violations: 1 })).toBe(
      "starting · 1:02:03 · 1 violation",
    );
    expect(formatProgress({ phase: "x", elapsedMs: 0, rate: { perSecond: 51_234, unit: "schedules" } })).toContain(
      "51,234 schedules/s",
    );
  });

  test.each([65_400, 10_000])(
    "the progress line hides the estimated total time (%i ms) once the run has exceeded it",
    (totalMs) => {
      expect(formatProgress({ phase: "notes", elapsedMs: 65_400, totalMs })).toBe("notes · 1:05");
    },
  );

  test("the progress line omits fields that do not fit the width", () => {
    expect(formatProgress(state, 40)).toBe("round 2 of 3, set-nx · 1:05 of 1:30");
    expect(formatProgress(state, 10)).toBe("round 2 of");
  });
});

function recorder(options: { inPlace: boolean; quiet?: boolean }) {
  let written = "";
  const time = { ms: 0 };
  const progress = createProgressDisplay({
    write: (text) => {
      written += text;
    },
    quiet: false,
    ...options,
    width: 80,
    now: () => time.ms,
  });
  return { progress, time, written: () => written };
}

describe("progress output", () => {
  test("on a terminal, the progress line is redrawn in place and cleared at the end", () => {
    const { progress, time, written } = recorder({ inPlace: true });
    progress.update({ phase: "a", elapsedMs: 0 });
    time.ms = 50;
    progress.update({ phase: "a", elapsedMs: 50 });
    time.ms = 1_000;
    progress.update({ phase: "a", elapsedMs: 1_000 });
    progress.note("a message");
    progress.end();
    expect(written()).toBe("\r\u001b[2Ka · 0:00\r\u001b[2Ka · 0:01\r\u001b[2Ka message\n");
  });

  test("without a terminal, progress prints a line per phase and every few seconds", () => {
    const { progress, time, written } = recorder({ inPlace: false });
    for (time.ms = 0; time.ms <= 11_000; time.ms += 500) progress.update({ phase: "a", elapsedMs: time.ms });
    progress.update({ phase: "b", elapsedMs: 11_500 });
    // Phases in quick succession must not flood the log.
    for (const phase of ["c", "d", "e"]) progress.update({ phase, elapsedMs: 11_600 });
    progress.end();
    expect(written()).toBe("a · 0:00\na · 0:05\na · 0:10\nb · 0:11\n");
  });

  test("--quiet hides progress, but still prints messages", () => {
    const { progress, written } = recorder({ inPlace: true, quiet: true });
    progress.update({ phase: "a", elapsedMs: 0 });
    progress.note("interrupted");
    expect(written()).toBe("interrupted\n");
  });
});

test.each([
  [{}, true, true, true],
  [{}, false, true, false],
  [{ NO_COLOR: "1" }, true, true, false],
  [{ NO_COLOR: "" }, true, true, true],
  [{ NO_COLOR: "1", FORCE_COLOR: "1" }, true, true, false],
  [{ FORCE_COLOR: "1" }, false, true, true],
  [{ FORCE_COLOR: "0" }, true, true, false],
  [{ FORCE_COLOR: "1" }, false, false, false],
  [{ TERM: "dumb" }, true, true, false],
  [{ TERM: "dumb", FORCE_COLOR: "1" }, true, true, true],
])("with the environment %j, TTY %s and --color %s, coloured output is %s", (environment, isTty, wanted, colours) => {
  expect(usesColour({ environment, isTty, wanted })).toBe(colours);
});

test.each([
  [{}, true, true],
  [{}, false, false],
  [{ CI: "true" }, true, false],
  [{ CI: "false" }, true, true],
  [{ TERM: "dumb" }, true, false],
])("with the environment %j and TTY %s, redrawing the progress line in place is %s", (environment, isTty, inPlace) => {
  expect(canRedrawProgressLine({ environment, isTty })).toBe(inPlace);
});
