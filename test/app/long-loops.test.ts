import { expect, test } from "vitest";
import { sampleRepeats } from "../../harness/races/search/schedules.ts";
import { findLongLoops, LoopDetector } from "../../harness/service/host/long-loops.ts";

test.each([
  [99, [1, 2, 3, 99]],
  [100, [1, 100]],
])("a command that a job sends %i times is paused at the repetitions %j", (length, expected) => {
  const commands = Array.from({ length }, (_, index) => ({ kind: "INSERT", nth: index + 1 }));
  expect(sampleRepeats(commands, findLongLoops(commands)).map(({ nth }) => nth)).toEqual(expected);
});

test("a stepped loop is long from its 100th repetition, until another command or a side effect comes", () => {
  const loops = new LoopDetector();
  for (let sent = 0; sent < 99; sent++) loops.note(["INSERT"], 0);
  expect(loops.isRepetition(["INSERT"])).toBe(false);
  loops.note(["INSERT"], 0);
  expect(loops.isRepetition(["INSERT"])).toBe(true);
  expect(loops.isRepetition(["INSERT", "COMMIT"])).toBe(false);
  expect(loops.isRepetition([])).toBe(false);
  expect(loops.isRepetition(["INSERT"], 1)).toBe(false);
  loops.note(["INSERT"], 1);
  expect(loops.isRepetition(["INSERT"])).toBe(false);
});
