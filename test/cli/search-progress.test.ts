import { expect, test } from "vitest";
import { toSearchProgressState } from "../../harness/commands/search-progress.ts";
import { formatProgress } from "../../harness/commands/terminal.ts";

test.each([
  ["searching", { timeMs: 20_000 }, "searching · 300 schedules, 50% · 0:06"],
  ["searching", { schedules: 1_200 }, "searching · 300 schedules, 25% · 0:06"],
  ["searching", { timeMs: 5_000 }, "searching · 300 schedules · 0:06"],
  ["measuring margins", { timeMs: 20_000 }, "measuring margins · 300 schedules · 0:06"],
])(
  "a search's progress line shows elapsed wall-clock time, not CPU time (phase %s, budget %j)",
  (phase, budget, line) => {
    expect(formatProgress(toSearchProgressState({ phase, schedules: 300, cpuMs: 10_000, budget }, 6_000))).toBe(line);
  },
);
