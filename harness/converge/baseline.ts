// Demonstrates the benefit of a CRDT, by running the same short schedules on it and on last-writer-wins rows, with one
// kind of fault at a time.

import { Random } from "../core/random-stream.ts";
import type { ConvergeResult } from "../results/converge-schema.ts";
import { loadAdapter } from "./adapter/load-adapter.ts";
import { prepareAdapter } from "./adapter/prepare-adapter.ts";
import type { ConvergePlan, CrdtRef } from "./plan.ts";
import { CLOCK_STEPS_MS, HEAD, HEADER, KIND, NEWEST_MESSAGE } from "./schedule/schedule.ts";
import { replayRecording } from "./search/counterexample.ts";
import type { Recording } from "./world/recorded-steps.ts";
import { Runner } from "./world/runner.ts";

type Baseline = NonNullable<ConvergeResult["baseline"]>;

const FAULTS = ["none", "late or lost messages", "a partition", "a clock 1 s ahead", "duplicates"] as const;
const WRITES = 4;
const SCHEDULES = 200;
/** A message fault (loss, delay or duplication) hits one message in this many. */
const MESSAGE_FAULT_ONE_IN = 4;

/**
 * Compares the tested CRDT with last-writer-wins rows under each fault. Needs no worker thread, because both are built
 * in and finish within a second.
 */
export async function compareWithBaseline(
  baseline: CrdtRef,
  { crdts, seed, regions = 3 }: ConvergePlan,
): Promise<Baseline> {
  const open = async (ref: CrdtRef) =>
    new Runner(await prepareAdapter(await loadAdapter(ref)), {
      regions,
      maxEvents: 4 * WRITES * regions,
      arguments: "unit",
    });
  const [rows, subject] = [await open(baseline), await open(crdts[0]!)];
  const result: Baseline = { name: baseline.name, schedules: SCHEDULES, writes: WRITES, faults: [] };
  for (const fault of FAULTS) {
    const counts = { fault, baseline: 0, subject: 0 };
    result.faults.push(counts);
    for (let index = 0; index < SCHEDULES; index++) {
      const schedule = makeSchedule(new Random().seed(seed, index), regions, fault);
      if (await subject.run(schedule, false)) counts.subject++;
      if (await rows.run(schedule, false)) counts.baseline++;
    }
  }
  return { ...result, example: await describeLostPrice(rows, seed) };
}

/**
 * The lost-update example of `harness lab`: one region changes a product's price, while another concurrently changes
 * its stock.
 */
const LOST_PRICE: Recording = {
  regions: 2,
  deep: false,
  all: false,
  encodings: ["state"],
  finish: 0,
  random: 0,
  cells: [
    ["fields", "a", ""],
    ["counters", "a", ""],
  ],
  steps: [
    { event: "operation", region: "cai", kind: "set", field: "fields", key: "a", value: 120 },
    { event: "operation", region: "fra", kind: "increment", field: "counters", key: "a", amount: 5 },
    { event: "send", region: "fra", to: "cai", encoding: "state", message: 0 },
    { event: "deliver", message: 0 },
  ],
};

/**
 * Replays LOST_PRICE on last-writer-wins rows, and labels the fields "price" and "stock" for the report. Returns
 * undefined if no update is lost.
 */
async function describeLostPrice({ world }: Runner, seed: number): Promise<Baseline["example"]> {
  const { recording: _, values: __, ...example } = await replayRecording(world.adapter, LOST_PRICE);
  if (example.oracle === "") return undefined;
  const rename = (text: string): string => text.replace("fields.a", "price").replace("counters.a", "stock");
  const toRow = (value: string): string =>
    `{${[...value.matchAll(/(\w+): Map\{"a": (\d+)\}/g)].map(([, field, number]) => `${rename(`${field}.a`)}: ${number}`).join(", ")}}`;
  const steps = example.steps.map(({ content: _content, clock: _clock, text, value, ...step }) => ({
    ...step,
    text: rename(text).replace(" (state)", " (its row)"),
    value: value && toRow(value),
  }));
  return { ...example, seed, index: 0, replay: "", steps, expected: rename(example.expected), valueAtStart: "{}" };
}

/**
 * Builds a schedule of writes 10 ms apart, each replicated to all regions unless `fault` interferes. The writes are
 * identical for every fault.
 */
function makeSchedule(random: Random, regions: number, fault: (typeof FAULTS)[number]): Int32Array {
  const integers = Array<number>(HEADER).fill(0).with(HEAD.regions, regions);
  const add = (kind: number, a: number, b = 0) => integers.push(kind, a, b, 0);
  const victim = random.below(regions);
  if (fault === "a clock 1 s ahead") add(KIND.clock, victim, CLOCK_STEPS_MS.indexOf(1_000));
  if (fault === "a partition") for (let peer = 0; peer < regions - 1; peer++) add(KIND.cut, victim, peer);
  for (let write = 0; write < WRITES; write++) {
    const writer = random.below(regions);
    for (let region = 0; region < regions; region++) add(KIND.clock, region, CLOCK_STEPS_MS.indexOf(10));
    add(KIND.operation, writer, random.below(256));
    for (let peer = 0; peer < regions - 1; peer++) {
      const met = random.below(MESSAGE_FAULT_ONE_IN) === 0 ? fault : "none";
      add(KIND.send, writer, peer);
      if (met !== "late or lost messages") add(KIND.deliver, NEWEST_MESSAGE);
      if (met === "duplicates") add(KIND.again, write);
    }
  }
  return Int32Array.from(integers);
}
