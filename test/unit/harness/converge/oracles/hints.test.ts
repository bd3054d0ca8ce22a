import { describe, expect, test } from "vitest";
import { fixOfFailure } from "../../../../../harness/converge/oracles/registry.ts";
import { VALUE_ORACLES } from "../../../../../harness/converge/oracles/value-oracles.ts";
import type { ConvergeFailure } from "../../../../../harness/results/converge-schema.ts";

describe("what helps against the failure of a counter", () => {
  const fixOf = (expected: string, actual: string, eventsAfter = 4, eventsBefore = 300) =>
    fixOfFailure({
      oracle: "LOST-UPDATE",
      fieldType: "counter",
      steps: [],
      expected,
      actual,
      eventsAfter,
      eventsBefore,
    } as unknown as ConvergeFailure);

  test.each([
    ["stock is 4294967299", "3", true],
    ["stock is 2147483648", "-2147483648", true],
    ["stock is 4294967299", "4294967296", false],
    ["stock is 7", "(absent)", false],
  ])("%s, shown %s: is it cut off after 32 bits? %s", (expected, actual, isCutOff) => {
    expect(fixOf(expected, actual)?.includes("32 bits")).toBe(isCutOff);
  });

  test("if it takes many steps, something may be full", () => {
    expect(fixOf("stock is 102", "100", 103)).toMatch(/^It takes all of these 103 steps\. So look for a limit first/);
    expect(fixOf("stock is 2", "1")).not.toContain("limit");
    // A hang cannot be made shorter, so its length says nothing.
    expect(fixOf("stock is 2", "1", 70, 70)).not.toContain("limit");
  });
});

describe("a hint claims only what the counterexample shows", () => {
  /** All steps are in one region, and the last one fails. */
  const fixOf = (oracle: string, kinds: string[], more: Partial<ConvergeFailure> = {}, value = "") =>
    fixOfFailure({
      oracle,
      region: 0,
      expected: "",
      actual: "",
      failedAt: kinds.length - 1,
      steps: kinds.map((kind) => ({ kind, region: 0, text: "", value })),
      ...more,
    } as ConvergeFailure);

  test.each(["RESURRECTED", "ORDER", "LOST-UPDATE", "DOUBLE-COUNT"])("%s without a message is no merge", (oracle) => {
    expect(fixOf(oracle, ["operation", "operation"])).toContain("apply()");
    expect(fixOf(oracle, ["operation", "deliver", "operation"])).not.toContain("apply()");
    expect(fixOf(oracle, ["operation"], { failedAt: 1 })).not.toContain("apply()");
  });

  test("UTF-16 is named only for a text with a surrogate pair", () => {
    const fix = (text: string) => fixOf("RESURRECTED", ["operation"], { fieldType: "list" }, text);
    expect(fix("😀丁")).toContain("UTF-16");
    expect(fix("a丁")).not.toContain("UTF-16");
  });

  test("a sum that is too great may lack a decrement, or be cut off", () => {
    const fix = (actual: string) =>
      fixOf("DOUBLE-COUNT", ["deliver"], { fieldType: "counter", expected: "stock is 0", actual });
    expect(fix("1")).toContain("decrement is missing");
    expect(fix("4294967296")).toContain("32 bits");
  });

  test("a restore is named, unless the counterexample may not need it", () => {
    const kinds = ["backup", "deliver", "restore", "exchange"];
    expect(fixOf("DIVERGED", kinds)).toContain("old backup");
    expect(fixOf("DIVERGED", ["backup", "deliver"])).not.toContain("backup");
    expect(fixOf("DIVERGED", kinds, { shrinkingCutShort: true })).not.toContain("backup");
    expect(fixOf("CRASH", kinds)).not.toContain("backup");
  });
});

test("an overwritten value in a multi-value register is no lost update, and a missing value is one", () => {
  const known = [0, 5, 6].map((value) => ({ value, amount: 0, removal: false, live: value > 0 }));
  const nameOf = (shown: number[]) =>
    VALUE_ORACLES.find(({ explains }) => explains({ type: "map", shown, expected: [[5, 6]], repeated: false, known }))
      ?.name;
  expect(nameOf([0, 5, 6])).toBe("CAUSALITY");
  expect(nameOf([5])).toBe("LOST-UPDATE");
});
