import { describe, expect, test } from "vitest";
import { formatReplayFile, parseReplayFile, type ReplayFile } from "../../harness/converge/replay-file.ts";
import { replayRecording } from "../../harness/converge/search/counterexample.ts";
import { documentAdapter } from "../fixtures/converge/document.ts";

const file: Omit<ReplayFile, "schema"> = {
  crdt: { name: "mine", argument: "./mine.ts", options: { width: 16 } },
  seed: 1,
  index: 12,
  oracle: "HLC-REGRESSED",
  expected: "a",
  actual: "b",
  regions: 3,
  deep: true,
  all: false,
  encodings: ["state"],
  finish: 0,
  random: 0,
  cells: [["fields", "a", ""]],
  steps: [
    { event: "operation", region: "fra", kind: "set", field: "fields", key: "a", value: { $: "NaN" } },
    { event: "restart", region: "fra" },
  ],
};

/** Returns the text of a counterexample file whose only step is this operation. */
const withOperation = (operation: object) => {
  const steps = [{ event: "operation", region: "fra", field: "stock", ...operation }];
  return JSON.stringify({ schema: "harness.counterexample/2", ...file, steps });
};

describe("a CRDT counterexample file", () => {
  test("round-trips through formatting and parsing, with one event per line", () => {
    const text = formatReplayFile(file);
    expect(parseReplayFile(text, "x.json")).toEqual({ schema: "harness.counterexample/2", ...file });
    expect(text).toContain('\n    {"event":"restart","region":"fra"}\n');
    expect(formatReplayFile(file)).toBe(text);
  });

  test.each([
    ["cut short", formatReplayFile(file).slice(0, 200), /its end is missing/],
    ["something else", '{"schema": "harness.result/1"}', /is not a Holdfast counterexample.*harness\.result\/1/],
    [
      "of another version",
      '{"schema": "harness.counterexample/7"}',
      /unsupported format \(harness\.counterexample\/7\)/,
    ],
    [
      "with an event that there is not",
      JSON.stringify({ schema: "harness.counterexample/2", ...file, steps: [{ event: "dance", region: "fra" }] }),
      /damaged:\n {2}- steps\.0\.event/,
    ],
    [
      "with a region that there is not",
      JSON.stringify({ schema: "harness.counterexample/2", ...file, steps: [{ event: "restart", region: "mars" }] }),
      /damaged:\n {2}- steps\.0\.region/,
    ],
    [
      "for one region",
      JSON.stringify({ schema: "harness.counterexample/2", ...file, regions: 1 }),
      /damaged:\n {2}- regions/,
    ],
    [
      "with a message that nobody sends",
      JSON.stringify({ schema: "harness.counterexample/2", ...file, steps: [{ event: "deliver", message: 99 }] }),
      /damaged: message 99 is delivered, but no earlier step sends it/,
    ],
    [
      "with an increment by nothing",
      withOperation({ kind: "increment" }),
      /steps\.0\.amount: is missing, and "increment"/,
    ],
    ["with a transfer to nobody", withOperation({ kind: "transfer", amount: 1 }), /steps\.0\.to: is missing/],
    ["with an insert before the list", withOperation({ kind: "insert", value: 1, index: -1 }), /steps\.0\.index: /],
    [
      "with an insert behind the list",
      withOperation({ kind: "insert", value: 1, index: 50 }),
      /damaged: steps\.0\.index is 50, but the list has at most 0 items at that step/,
    ],
  ])("is rejected with an explanation if it is %s", (_, text, message) => {
    expect(() => parseReplayFile(text, "x.json")).toThrow(message);
  });

  test("throws on replay, instead of passing, if the CRDT now rejects its operations", () => {
    const sound = documentAdapter();
    const refusing: typeof sound = {
      ...sound,
      create: (context) => Object.assign(sound.create(context), { apply: () => "READ_ONLY" }),
    };
    expect(() => replayRecording(refusing, file)).toThrow(/step 1: the type refuses every "set" now \(READ_ONLY\)/);
  });

  test("throws on replay if the CRDT now declares one of its faults unsupported", () => {
    const declaring = { ...documentAdapter(), survivesOldBackups: false };
    const steps: ReplayFile["steps"] = [
      { event: "backup", region: "fra" },
      { event: "restore", region: "fra" },
    ];
    expect(() => replayRecording(declaring, { ...file, steps })).toThrow(
      /can no longer be replayed: step 2: the type declares survivesOldBackups: false now/,
    );
  });

  test("fails on replay with the buggy CRDT, and passes with the correct one", () => {
    const mistaken = replayRecording(documentAdapter("clock-not-saved"), file);
    expect(mistaken).toMatchObject({ oracle: "HLC-REGRESSED", failedAt: 1 });
    expect(replayRecording(documentAdapter(), file)).toMatchObject({ oracle: "" });
  });
});
