import { describe, expect, test } from "vitest";
import { formatJobTime, parseJobTime, parseRecordedJobTimesMs } from "../../../harness/lock/plan/job-time.ts";

describe("job times", () => {
  test("--job-time distributions are parsed from constant, lognormal and recorded forms", () => {
    expect(parseJobTime("constant(3s)")).toEqual({ kind: "constant", ms: 3_000 });
    expect(parseJobTime("250ms")).toEqual({ kind: "constant", ms: 250 });
    expect(parseJobTime("lognormal(p50=600ms, p99=3.8s, max=3s)")).toEqual({
      kind: "lognormal",
      p50Ms: 600,
      p99Ms: 3_800,
      maxMs: 3_000,
    });
    expect(parseJobTime("recorded('my times.txt')")).toEqual({ kind: "recorded", file: "my times.txt" });
  });

  test("--job-time distributions are formatted back to the text that was parsed", () => {
    for (const text of ["constant(3s)", "5s-40s", "lognormal(p50=600ms, p99=3.8s, max=3s)", "recorded(times.txt)"]) {
      expect(formatJobTime(parseJobTime(text))).toBe(text);
    }
  });

  test.each([
    ["normal(3s)", 'there is no distribution "normal"'],
    ["constant(3)", '"3" has no unit'],
    ["lognormal(p50=1s)", "lognormal needs p50= and p99=."],
    ["lognormal(p50=1s, p98=2s)", '"p98=2s"'],
    ["lognormal(p50=2s, p99=1s)", "p99 must be greater than p50"],
    ["lognormal(p50=2s, p99=9s, max=1s)", "max would cap more than half of the jobs"],
    ["recorded()", "recorded() needs a file"],
    ["slow", "is not a valid job time distribution; write 3s, 5s-40s"],
    ["40s-5s", "the shorter time must come first"],
    ["5-40s", '"5" has no unit'],
  ])("the invalid --job-time %s is rejected", (text, message) => {
    expect(() => parseJobTime(text)).toThrow(message);
  });

  test("recorded job durations are parsed from lines or from JSON, and each needs a unit", () => {
    expect(parseRecordedJobTimesMs("# from production\n12ms\n1.5s\n\n250us\n")).toEqual([12, 1_500, 0.25]);
    expect(parseRecordedJobTimesMs('["12ms", "1.5s"]')).toEqual([12, 1_500]);
    expect(() => parseRecordedJobTimesMs("2s\n1.5\n")).toThrow('"1.5" has no unit');
    expect(() => parseRecordedJobTimesMs("\n# nothing\n")).toThrow("it contains no job times");
    expect(() => parseRecordedJobTimesMs("[12]")).toThrow('"12" has no unit');
  });
});
