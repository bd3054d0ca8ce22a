import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  formatBytesPerSecond,
  formatDurationMs,
  formatRate,
  formatSizeBytes,
  parseBytesPerSecond,
  parseDurationMs,
  parseInteger,
  parseProbability,
  parseRate,
  parseSizeBytes,
  UnitError,
} from "../../../harness/core/config/units.ts";

describe("durations", () => {
  test.each([
    ["250us", 0.25],
    ["250µs", 0.25],
    ["0.2ms", 0.2],
    ["1.5ms", 1.5],
    ["15s", 15_000],
    ["2 s", 2_000],
    [".5s", 500],
    ["5min", 300_000],
    ["5m", 300_000],
    ["72h", 259_200_000],
    ["0", 0],
  ])("parseDurationMs reads %s as %d ms", (text, ms) => {
    expect(parseDurationMs(text)).toBe(ms);
  });

  test("only signed durations accept a sign", () => {
    expect(parseDurationMs("+60s", { signed: true })).toBe(60_000);
    expect(parseDurationMs("-5s", { signed: true })).toBe(-5_000);
    expect(() => parseDurationMs("-5s")).toThrow('"-5s": this duration cannot have a sign; write 5s.');
  });

  test("parseDurationMs accepts a clock offset of up to ten years, and rejects a larger one", () => {
    expect(parseDurationMs("-3650d", { signed: true })).toBe(-315_360_000_000);
    for (const text of ["+3651d", "-3651d", "1e300h"]) {
      expect(() => parseDurationMs(text, { signed: true })).toThrow(
        `"${text}" is out of range: the maximum is 87600h (ten years) in either direction.`,
      );
    }
  });

  test.each([
    ["15", '"15" has no unit; write 15s or 15ms.'],
    ["15sec", 'there is no unit "sec"'],
    ["soon", '"soon" is not a valid duration; use a value such as 15s.'],
    ["", '"" is not a valid duration'],
    ["1s2", '"1s2" is not a valid duration'],
    ["30d", '"30d" is too long: the maximum is 144h.'],
    ["99999999999999999h", "is too long"],
  ])("parseDurationMs rejects %s", (text, message) => {
    expect(() => parseDurationMs(text)).toThrow(message);
    expect(() => parseDurationMs(text)).toThrow(UnitError);
  });

  test.each([
    [0.2, "200us"],
    [1.5, "1.5ms"],
    [15_000, "15s"],
    [1_500, "1.5s"],
    [90_000, "90s"],
    [60_000, "60s"],
    [120_000, "2min"],
    [259_200_000, "72h"],
    [0, "0s"],
    [-5_000, "-5s"],
  ])("formatDurationMs writes %d ms as %s", (ms, text) => {
    expect(formatDurationMs(ms)).toBe(text);
  });

  test("formatted durations parse back to the same number", async () => {
    await fc.assert(
      fc.property(fc.double({ min: -1e9, max: 1e9, noNaN: true }), (ms) => {
        const value = ms === 0 ? 0 : ms;
        expect(parseDurationMs(formatDurationMs(value, { signed: true }), { signed: true })).toBe(value);
      }),
    );
  });
});

describe("rates", () => {
  test.each([
    ["1200", 1200],
    ["20/s", 1200],
    ["1200/min", 1200],
    ["72000/h", 1200],
    ["0.5/s", 30],
  ])("parseRate reads %s as %d jobs per minute", (text, perMinute) => {
    expect(parseRate(text)).toEqual({ perMinute });
    expect(parseRate(formatRate({ perMinute }))).toEqual({ perMinute });
  });

  test("the rate max parses without a numeric value", () => {
    expect(parseRate("max")).toBe("max");
    expect(formatRate("max")).toBe("max");
  });

  test.each(["0", "-3", "fast", "20/week", "20 s", "1e99", "100001/s"])("parseRate rejects %s", (text) => {
    expect(() => parseRate(text)).toThrow(UnitError);
  });
});

describe("sizes, data rates, probabilities, whole numbers", () => {
  test("sizes are parsed with their units", () => {
    expect(parseSizeBytes("512")).toBe(512);
    expect(parseSizeBytes("64KB")).toBe(64_000);
    expect(parseSizeBytes("1MiB")).toBe(1_048_576);
    expect(formatSizeBytes(64_000)).toBe("64KB");
    expect(() => parseSizeBytes("64kbit")).toThrow("is not a valid size; use a value such as 512B, 64KB or 1MiB.");
  });

  test("formatted sizes parse back to the same number", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 1e12 }), (size) => {
        expect(parseSizeBytes(formatSizeBytes(size))).toBe(size);
        expect(parseBytesPerSecond(formatBytesPerSecond(size))).toBe(size);
      }),
    );
  });

  test("probabilities are parsed as fractions or percentages", () => {
    expect(parseProbability("0.3")).toBe(0.3);
    expect(parseProbability("30%")).toBe(0.3);
    expect(() => parseProbability("3")).toThrow("a number from 0 to 1");
    expect(() => parseProbability("-0.1")).toThrow(UnitError);
  });

  test("parseInteger accepts only whole numbers", () => {
    expect(parseInteger("42")).toBe(42);
    expect(() => parseInteger("4.2")).toThrow('"4.2" is not a whole number.');
    expect(() => parseInteger("9007199254740993")).toThrow("is not a whole number up to 9007199254740991.");
    expect(() => parseInteger("1e3")).toThrow(UnitError);
  });
});
