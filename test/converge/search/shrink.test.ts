import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { shrink } from "../../../harness/converge/search/shrink.ts";
import type { RecordedStep, Recording } from "../../../harness/converge/world/recorded-steps.ts";

const recording = (steps: readonly RecordedStep[], rest: Partial<Recording> = {}): Recording => ({
  regions: 3,
  deep: false,
  all: false,
  cells: [],
  encodings: ["state", "delta"],
  finish: 7,
  random: 8,
  ...rest,
  steps: [...steps],
});
const fields = [
  { name: "count", type: "counter" as const },
  { name: "map", type: "map" as const, keys: ["a", "b", "c"], conflict: "any" as const },
];
const shrunk = (from: Recording, stillFails: (recording: Recording) => boolean) =>
  shrink(from, { fields, stillFails }).recording;

const noise = Array.from({ length: 60 }, (): RecordedStep => ({ event: "clock", region: "cai", ms: 120_000 }));
const restart: RecordedStep = { event: "restart", region: "iad", without: "clock" };
const hasRestart = ({ steps }: Recording) => steps.some(({ event }) => event === "restart");

describe("shrinking a CRDT counterexample", () => {
  test("keeps only the necessary steps, and moves them to the first regions", () => {
    const failing = recording([...noise.slice(0, 30), restart, ...noise.slice(30)]);
    expect(shrunk(failing, hasRestart)).toEqual(
      recording([{ event: "restart", region: "fra" }], { regions: 2, finish: 0, random: 0 }),
    );
  });

  test("removes a pair of steps that can only be removed together", () => {
    const failing = recording([
      { event: "cut", region: "fra", to: "cai" },
      { event: "collect", region: "fra" },
      { event: "heal", region: "fra", to: "cai" },
    ]);
    const count = ({ steps }: Recording, event: string) => steps.filter((step) => step.event === event).length;
    const { steps } = shrunk(failing, (of) => count(of, "collect") > 0 && count(of, "cut") === count(of, "heal"));
    expect(steps).toEqual([{ event: "collect", region: "fra" }]);
  });

  test("removes a message with its delivery, without renumbering other messages", () => {
    const send = (message: number): RecordedStep => ({
      event: "send",
      region: "fra",
      to: "cai",
      encoding: "delta",
      message,
    });
    const failing = recording([send(0), send(1), { event: "deliver", message: 0 }, { event: "deliver", message: 1 }]);
    const takesSecond = ({ steps }: Recording) => steps.some((step) => step.event === "deliver" && step.message === 1);
    expect(shrunk(failing, takesSecond).steps).toEqual([
      { event: "send", region: "fra", to: "cai", encoding: "state", message: 1 },
      { event: "deliver", message: 1 },
    ]);
  });

  test("replaces keys and values with the simplest ones", () => {
    const set = { event: "operation", region: "fra", kind: "set", field: "map" } as const;
    const failing = recording([{ ...set, key: "c", value: { $: "NaN" } }], { cells: [["map", "c", ""]] });
    const result = shrunk(failing, ({ steps }) => steps.length === 1);
    expect(result.steps).toEqual([{ ...set, key: "a", value: 0 }]);
    expect(result.cells).toEqual([["map", "a", ""]]);
  });

  test("moves increments to one region and reduces their amounts to 1", () => {
    const increment = { event: "operation", kind: "increment", field: "count" } as const;
    const failing = recording(
      [-27, 0, 9].map((amount, at) => ({ ...increment, region: ["iad", "fra", "cai"][at]!, amount })),
    );
    const result = shrunk(failing, ({ steps }) => steps.length === 3);
    expect(result.steps).toEqual(Array.from({ length: 3 }, () => ({ ...increment, region: "fra", amount: 1 })));
  });

  test("deterministically gives a minimal schedule that still fails", async () => {
    const step = fc.constantFrom<RecordedStep>(
      ...noise.slice(0, 1),
      restart,
      ...(["fra", "cai", "iad"] as const).map((region) => ({ event: "collect" as const, region })),
    );
    await fc.assert(
      fc.property(fc.array(step, { minLength: 1, maxLength: 30 }), fc.nat(3), (steps, least) => {
        const fails = (of: Recording) => of.steps.filter(({ event }) => event === "collect").length >= least;
        const failing = recording(steps);
        fc.pre(fails(failing));
        const result = shrunk(failing, fails);
        expect(result.steps).toHaveLength(least);
        expect(shrunk(failing, fails)).toEqual(result);
      }),
    );
  });

  test("returns its best result so far and sets wasCutShort when stopped early", () => {
    const failing = recording([...noise, restart]);
    const early = shrink(failing, { fields, stillFails: hasRestart, isOver: (runs) => runs >= 3 });
    expect(early.wasCutShort).toBe(true);
    expect(hasRestart(early.recording)).toBe(true);
    expect(early.recording.steps.length).toBeLessThan(failing.steps.length);
    expect(early.recording.steps.length).toBeGreaterThan(1);
    expect(shrink(failing, { fields, stillFails: hasRestart }).wasCutShort).toBe(false);
  });
});
