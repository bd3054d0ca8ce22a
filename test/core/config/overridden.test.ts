import { expect, test } from "vitest";
import {
  durationParser,
  integerParser,
  type OptionSource,
  option,
  optionSourceFromEnv,
  optionSourceFromFlags,
  resetOverriddenOptions,
  resolveOptions,
} from "../../../harness/core/config/option.ts";

const group = "x";
const table = {
  schedules: option({ group, type: integerParser(), summary: "x" }),
  time: option({ group, type: durationParser(), summary: "x", whenAbsent: "10s" }),
  regions: option({ group, type: integerParser(), summary: "x", default: "3" }),
} as const;
const overrides = { schedules: ["time"], time: ["schedules"] } as const;

const file = (texts: OptionSource["texts"]): OptionSource => ({
  kind: "file",
  nameOf: (key) => `harness.config.ts: ${key}`,
  texts,
});
const resolve = (...sources: OptionSource[]) =>
  resetOverriddenOptions(table, resolveOptions(table, sources), overrides);

test("--schedules resets a time limit that comes from the configuration file", () => {
  const { values, texts, origins } = resolve(
    optionSourceFromFlags({ schedules: ["64"] }),
    file({ time: ["10s"], regions: ["4"] }),
  );
  expect(values).toEqual({ schedules: 64, time: undefined, regions: 4 });
  expect(texts.time).toBeUndefined();
  expect(origins.time).toEqual({ kind: "default", detail: "10s" });
});

test("environment variables override the configuration file, and flags override both", () => {
  const environment = optionSourceFromEnv(table, { HARNESS_SCHEDULES: "64" });
  expect(resolve(environment, file({ time: ["10s"] })).values).toMatchObject({ schedules: 64, time: undefined });
  expect(resolve(optionSourceFromFlags({ time: ["5s"] }), environment).values).toMatchObject({
    schedules: undefined,
    time: 5_000,
  });
});

test("--schedules and --time both apply if they come from the same source", () => {
  const both = { schedules: ["64"], time: ["10s"] };
  for (const source of [optionSourceFromFlags(both), file(both)]) {
    expect(resolve(source).values).toMatchObject({ schedules: 64, time: 10_000 });
  }
});
