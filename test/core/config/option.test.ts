import { expect, test } from "vitest";
import {
  durationParser,
  flag,
  flagText,
  integerParser,
  listOption,
  type OptionSource,
  oneOf,
  option,
  optionEnvVariableName,
  optionSourceFromEnv,
  optionSourceFromFlags,
  resolveOptions,
  splitList,
  stringParser,
} from "../../../harness/core/config/option.ts";
import { UsageError } from "../../../harness/core/errors.ts";

const group = "Test";
const table = {
  workers: option({ group, summary: "Workers", type: integerParser({ max: 64 }), default: "4" }),
  commandTimeout: option({ group, summary: "Timeout", type: durationParser(), whenAbsent: "none" }),
  lock: listOption({ group, summary: "Locks", type: stringParser("NAME"), default: ["set-nx"] }),
  ack: option({ group, summary: "Ack", type: oneOf("inside", "after"), default: "inside" }),
  quiet: flag({ group, summary: "Quiet" }),
  color: flag({ group, summary: "Colour", default: "true" }),
} as const;

const file: OptionSource = {
  kind: "file",
  nameOf: (key) => `harness.config.ts: lock.${key}`,
  texts: { workers: ["6"], commandTimeout: ["1s"], ack: ["after"] },
};

test("a flag overrides the environment, the configuration file and the default, and each value records its origin", () => {
  const environment = { HARNESS_WORKERS: "5", HARNESS_COMMAND_TIMEOUT: "2s", HARNESS_LOCK: "a, b(c=1, d=2)" };
  const resolved = resolveOptions(table, [
    optionSourceFromFlags({ workers: ["8"] }),
    optionSourceFromEnv(table, environment),
    file,
  ]);
  expect(resolved.values).toEqual({
    workers: 8,
    commandTimeout: 2_000,
    lock: ["a", "b(c=1, d=2)"],
    ack: "after",
    quiet: false,
    color: true,
  });
  expect(resolved.origins.workers).toEqual({ kind: "flag", detail: "--workers" });
  expect(resolved.origins.commandTimeout).toEqual({ kind: "environment", detail: "HARNESS_COMMAND_TIMEOUT" });
  expect(resolved.origins.ack).toEqual({ kind: "file", detail: "harness.config.ts: lock.ack" });
  expect(resolved.origins.color).toEqual({ kind: "default", detail: "" });
});

test("a repeatable option splits its values at commas, unless it is declared with split: false", () => {
  const whole = {
    faults: listOption({ group, summary: "Faults", type: stringParser("PLAN"), split: false }),
    lock: table.lock,
  };
  const flags = optionSourceFromFlags({ faults: ["a(b=1), c", "d"], lock: ["a,b", "c(d=1, e=2)"] });
  expect(resolveOptions(whole, [flags]).values).toEqual({
    faults: ["a(b=1), c", "d"],
    lock: ["a", "b", "c(d=1, e=2)"],
  });
});

test("an empty HARNESS_* environment variable leaves its option at the default", () => {
  expect(resolveOptions(table, [optionSourceFromEnv(table, { HARNESS_WORKERS: " " })]).values.workers).toBe(4);
});

test.each([
  [optionSourceFromFlags({ workers: ["0"] }), "--workers 0: 0 is too small: the minimum is 1."],
  [optionSourceFromFlags({ workers: ["4", "5"] }), "--workers 4 5: it was given 2 times: 4 and 5."],
  [optionSourceFromFlags({ ack: ["insdie"] }), '--ack insdie: "insdie" is not a valid choice. Did you mean "inside"?'],
  [optionSourceFromEnv(table, { HARNESS_COMMAND_TIMEOUT: "15" }), 'HARNESS_COMMAND_TIMEOUT 15: "15" has no unit'],
  [{ ...file, texts: { commandTimeout: ["0s"] } }, "harness.config.ts: lock.commandTimeout 0s: 0s is too short"],
  [optionSourceFromEnv(table, { HARNESS_QUIET: "perhaps" }), '"perhaps" is neither true nor false'],
])("the error for an invalid option value names its source", (source, message) => {
  expect(() => resolveOptions(table, [source as OptionSource])).toThrow(message as string);
  expect(() => resolveOptions(table, [source as OptionSource])).toThrow(UsageError);
});

test("flag and environment variable names are derived from the option's key", () => {
  expect(flagText("commandTimeout", table.commandTimeout)).toBe("--command-timeout");
  expect(flagText("color", table.color)).toBe("--no-color");
  expect(optionEnvVariableName("commandTimeout")).toBe("HARNESS_COMMAND_TIMEOUT");
});

test("splitList splits only at commas outside parentheses", () => {
  expect(splitList("a, b(c, d) ,, e")).toEqual(["a", "b(c, d)", "e"]);
});
