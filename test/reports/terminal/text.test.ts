import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  createTerminalStyles,
  padEnd,
  padStart,
  renderTable,
  terminalWidthOf,
  wrapParagraph,
  wrapText,
} from "../../../reports/terminal/text.ts";

describe("terminalWidthOf", () => {
  it("terminalWidthOf counts wide characters as two columns, and ignores combining marks and colour codes", () => {
    expect([
      terminalWidthOf("abc"),
      terminalWidthOf("日本"),
      terminalWidthOf("e\u0301"),
      terminalWidthOf("\u001b[31mred\u001b[39m"),
    ]).toEqual([3, 4, 1, 3]);
  });
});

describe("wrap", () => {
  it("wrapping terminal text keeps every word and never exceeds the line width", async () => {
    await fc.assert(
      fc.property(fc.array(fc.string({ unit: fc.constantFrom("a", "b", "日") }), { maxLength: 30 }), (words) => {
        const lines = wrapText(words.join(" "), 20);
        expect(lines.join("").replaceAll(" ", "")).toBe(words.join(""));
        expect(Math.max(...lines.map(terminalWidthOf))).toBeLessThanOrEqual(20);
      }),
    );
  });
});

it("padEnd and padStart pad by terminal columns, not by characters", () => {
  expect([padEnd("日", 4), padStart("\u001b[1m1\u001b[22m", 3)]).toEqual(["日  ", "  \u001b[1m1\u001b[22m"]);
});

it("a wrapped paragraph indents every line after the first", () => {
  expect(wrapParagraph("one two three four", 12, "  ", "- ")).toBe("- one two\n  three four");
});

describe("a terminal table", () => {
  const table = {
    head: ["Lock", "Runs", "What happened"],
    align: ["left", "right", "text"],
    rows: [["set-nx", "1,200", "a worker held the lock for longer than its lease"]],
  };
  const lines = (width: number) => renderTable(table, createTerminalStyles(false), width).split("\n");

  it("a table wraps its text columns in a narrow terminal", () => {
    expect(lines(80)).toHaveLength(3);
    expect(lines(50).slice(2)).toEqual([
      "set-nx   1,200   a worker held the lock for longer",
      "                 than its lease",
    ]);
  });

  it("a terminal table that is too wide even when wrapped continues below, repeating its first column", () => {
    expect(lines(20).filter((line) => line.startsWith("Lock"))).toEqual(["Lock      Runs", "Lock     What happened"]);
  });

  it("a terminal table falls back to fewer columns only if wrapping is not enough", () => {
    const both = { ...table, narrow: { head: ["Lock"], align: ["left"], rows: [["short"]] } };
    const render = (width: number) => renderTable(both, createTerminalStyles(false), width).split("\n");
    expect(render(50)).toEqual(lines(50));
    expect(render(20)).toEqual(["Lock", "─────", "short"]);
  });
});
