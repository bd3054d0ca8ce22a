import { describe, expect, test } from "vitest";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import type { RecordedStep } from "../../../harness/converge/world/recorded-steps.ts";
import { soundDeltas } from "../../fixtures/converge/sound-deltas.ts";
import { loadAdapter } from "../crdts/fixture.ts";

const PLAN = { seed: 1, regions: 3, ops: 30, mode: "fuzz" } as const;

describe("a correct CRDT passes even if its deltas contain more than the receiver asked for", () => {
  test.each(soundDeltas().map((adapter) => [adapter.name, adapter] as const))("%s", (_, adapter) => {
    const { found, coverage } = new ChunkRunner(adapter, PLAN).run({ first: 2_000, stride: 1, count: 200 });
    expect(found.counts).toEqual({});
    expect(coverage.schedules).toBe(200);
  });
});

test("a CRDT replica may buffer an operation until it has everything its author had, including changes that the author received unrequested", async () => {
  const change = (region: "fra" | "cai", kind: "add" | "remove"): RecordedStep => ({
    event: "operation",
    region,
    kind,
    field: "elements",
    element: "x",
  });
  const broadcast = (region: "fra" | "cai", message: number): RecordedStep => ({
    event: "send",
    region,
    operations: 1,
    encoding: "operations",
    message,
  });
  const deliver = (message: number): RecordedStep => ({ event: "deliver", message });
  // fra's first operation reaches cai only through iad, and its third one does not reach iad.
  const steps: RecordedStep[] = [
    change("fra", "remove"),
    broadcast("fra", 0),
    change("fra", "remove"),
    broadcast("fra", 2),
    deliver(2),
    change("fra", "add"),
    broadcast("fra", 4),
    deliver(1),
    { event: "send", region: "cai", to: "iad", encoding: "lacking", message: 6 } as const,
    deliver(6),
    deliver(4),
    { event: "send", region: "iad", to: "cai", encoding: "lacking", message: 7 } as const,
    deliver(7),
    change("cai", "add"),
    broadcast("cai", 8),
    deliver(8),
  ];
  const counterexample = replayRecording(await loadAdapter("op-set"), {
    regions: 3,
    deep: false,
    all: false,
    cells: [["elements", "", "x"]],
    finish: 0,
    random: 0,
    encodings: ["operations", "lacking", "log"],
    steps,
  });
  expect(counterexample).toMatchObject({ oracle: "", eventsAfter: steps.length });
});
