import * as fc from "fast-check";
import { describe, expect, it, test } from "vitest";
import {
  escapeAndTruncate,
  escapeHtml,
  escapeMarkdown,
  escapeXml,
  formatChange,
  formatChangeRange,
  formatDuration,
  formatFaultTargets,
  formatMs,
  formatNumber,
  formatPercent,
  formatPercentile,
  formatRunDuration,
  joinWithAnd,
  plural,
} from "../../reports/format.ts";

describe("number formatting", () => {
  it.each([
    [0.00044, "0.4 µs"],
    [0.044, "44 µs"],
    [0.62, "0.62 ms"],
    [9.876, "9.88 ms"],
    [23.44, "23.4 ms"],
    [340.2, "340 ms"],
    [2030, "2.03 s"],
    [0, "0 ms"],
    [null, "–"],
    [Number.NaN, "–"],
  ])("a latency of %s ms is formatted as %s", (ms, text) => {
    expect(formatMs(ms)).toBe(text);
  });

  it.each([
    [500, "500 ms"],
    [15_000, "15 s"],
    [90_000, "1 min 30 s"],
    [59_999_999, "16 h 40 min"],
    [259_200_000, "72 h"],
  ])("a duration of %s ms is formatted as %s", (ms, text) => {
    expect(formatDuration(ms)).toBe(text);
  });

  it.each([
    [0.117, "11.7%"],
    [0, "0%"],
    [1, "100%"],
    [5.8e-7, "0.000058%"],
    [0.0096, "0.96%"],
    [0.000999, "0.1%"],
  ])("a share of %s is formatted as %s", (share, text) => {
    expect(formatPercent(share)).toBe(text);
  });

  it("formatChange prints changes with a sign, and tiny changes as ±0.0%", () => {
    expect([-0.017, 0.25, 0.0001, -0.0001].map(formatChange)).toEqual(["−1.7%", "+25.0%", "±0.0%", "±0.0%"]);
  });

  it("report text is formatted with correct plurals, thousands separators and lists", () => {
    expect([plural(1, "job"), plural(1200, "job"), plural(2, "key", "keys"), formatNumber(1234.5, 1)]).toEqual([
      "1 job",
      "1,200 jobs",
      "2 keys",
      "1,234.5",
    ]);
    expect([joinWithAnd([]), joinWithAnd(["a"]), joinWithAnd(["a", "b", "c"])]).toEqual(["", "a", "a, b and c"]);
  });
});

test("a run without a recorded duration is shown as of unknown length", () => {
  expect([0, 4_100].map(formatRunDuration)).toEqual(["of unknown length", "4.1 s in all"]);
});

it("formatPercentile hides a percentile with fewer than ten samples beyond it", () => {
  const latency = { p90Ms: 4, p99Ms: 9, p999Ms: 12 };
  expect(formatPercentile({ ...latency, count: 999 }, "p99Ms")).toBe("–");
  expect(formatPercentile({ ...latency, count: 1000 }, "p99Ms")).toBe("9.00 ms");
  expect(formatPercentile({ ...latency, count: 9999 }, "p999Ms")).toBe("–");
  expect(formatPercentile({ ...latency, count: 100 }, "p90Ms")).toBe("4.00 ms");
});

describe("escapeHtml", () => {
  it("escapeHtml leaves no character that could open a tag, an entity or end an attribute", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "binary" }), (text) => {
        expect(escapeHtml(text).replace(/&(amp|lt|gt|quot|#39);/g, "")).not.toMatch(/[&<>"']/);
      }),
    );
  });
});

describe("escapeAndTruncate", () => {
  it("escapeAndTruncate escapes terminal sequences, line breaks, right-to-left overrides and lone surrogates", () => {
    expect(escapeAndTruncate("a\u001b[31mb\nc\u202ed\u200b\ud800")).toBe("a\\u001b[31mb\\nc\\u202ed\\u200b\\ud800");
  });

  it("escapeAndTruncate leaves ordinary text in any writing system unchanged", () => {
    expect(escapeAndTruncate("Grüße 日本語 שלום 👍 café")).toBe("Grüße 日本語 שלום 👍 café");
  });

  it("escapeAndTruncate truncates long text and appends its original length", () => {
    expect(escapeAndTruncate("x".repeat(10_240), 10)).toBe(`${"x".repeat(10)}… (10,240 characters)`);
  });

  it("escapeAndTruncate never splits a surrogate pair", () => {
    expect(escapeAndTruncate("aaa👍👍", 4)).toBe("aaa… (7 characters)");
  });
});

describe("escapeMarkdown", () => {
  it("escapeMarkdown lets no markup, mention, reference, link or table border through", () => {
    expect(escapeMarkdown("a|b *c* [d](e) <f> @g `h` #1 https://x www.y ~z~ \\")).toBe(
      "a\\|b \\*c\\* \\[d\\](e) &lt;f&gt; &#64;g \\`h\\` &#35;1 https&#58;//x www&#46;y \\~z\\~ \\\\",
    );
  });

  it("escapeMarkdown leaves ordinary sentences readable", () => {
    expect(escapeMarkdown("Held (4 ×): 11.7% → 0, at 12:00.")).toBe("Held (4 ×): 11.7% → 0, at 12:00.");
  });
});

describe("escapeXml", () => {
  it("escapeXml makes characters visible that XML 1.0 cannot hold, and keeps line breaks", () => {
    expect(escapeXml("a\u0000<b>\n\u0008")).toBe("a\\u0000&lt;b&gt;\n\\u0008");
  });
});

it.each([
  ["node:1", "node:1"],
  ["worker:1 worker:2", "worker:1 and worker:2"],
  ["client:1-node:1 client:2-node:1 client:3-node:1", "3 connections"],
  ["worker:1 worker:2 worker:3", "3 workers"],
  ["worker:1 node:1 client:1-node:1", "3 targets"],
])("the fault target %s is shown as %s", (target, text) => {
  expect(formatFaultTargets(target)).toBe(text);
});

test.each([
  [-0.017, 0.04, "−1.7% to +4.0%"],
  [-0.547, 9.2, "0.45 to 10 times"],
  [-0.923, 0.5, "0.077 to 1.5 times"],
  [11, 2_599, "12 to 2,600 times"],
])("the range of relative changes from %d to %d is formatted with the same unit at both ends", (low, high, text) => {
  expect(formatChangeRange(low, high)).toBe(text);
});
