import { describe, expect, test } from "vitest";
import {
  EVENT_KINDS,
  eventCount,
  Generator,
  type GeneratorOptions,
  HEADER,
  KIND,
  STRIDE,
} from "../../../harness/converge/schedule/schedule.ts";

const options: GeneratorOptions = {
  seed: 7,
  minEvents: 40,
  maxEvents: 80,
  pools: 32,
  kinds: new Set(EVENT_KINDS),
  regions: [3],
};

/** Decodes the events of a two-region schedule. */
const eventsOf = (schedule: Int32Array) =>
  Array.from({ length: eventCount(schedule) }, (_, event) => {
    const at = HEADER + event * STRIDE;
    return { kind: schedule[at], region: schedule[at + 1]! % 2 };
  });

describe("generated CRDT schedules", () => {
  test("depend only on the seed and index, not on earlier schedules", () => {
    const one = new Generator(options);
    for (let index = 0; index < 50; index++) one.generate(index);
    const late = Array.from(one.generate(1_000_000));
    expect(Array.from(new Generator(options).generate(1_000_000))).toEqual(late);
  });

  test("differ by index and by seed, in all 53 bits of both", () => {
    const texts = [0, 1, 2 ** 32, 2 ** 52].flatMap((index) =>
      [0, 1, 2 ** 32, 2 ** 52].map((seed) => new Generator({ ...options, seed }).generate(index).join()),
    );
    expect(new Set(texts).size).toBe(16);
  });

  test("respect minEvents and maxEvents, and use only the allowed event kinds", () => {
    const generator = new Generator({ ...options, kinds: new Set(["operation", "send", "deliver"]) });
    const lengths = new Set<number>();
    const kinds = new Set<number>();
    for (let index = 0; index < 500; index++) {
      const schedule = generator.generate(index);
      lengths.add(eventCount(schedule));
      for (let at = HEADER; at < schedule.length; at += STRIDE) kinds.add(schedule[at]!);
    }
    expect(Math.min(...lengths)).toBe(40);
    expect(Math.max(...lengths)).toBe(80);
    expect([...kinds].sort()).toEqual([KIND.operation, KIND.send, KIND.deliver].sort());
  });

  test("sometimes include a region that never writes, and is restored from an early backup in the last step", () => {
    const generator = new Generator({ ...options, regions: [2] });
    const readers = Array.from({ length: 200 }, (_, index) => {
      const events = eventsOf(generator.generate(index));
      const last = events.at(-1)!;
      const reader = last.region;
      const writes = events.filter(({ kind, region }) => kind === KIND.operation && region === reader);
      const backups = events.flatMap(({ kind, region }, at) => (kind === KIND.backup && region === reader ? [at] : []));
      return (
        last.kind === KIND.restore && writes.length === 0 && backups.length === 1 && backups[0]! < events.length / 2
      );
    });
    expect(readers.filter(Boolean).length).toBeGreaterThan(20);
  });

  test("cover every event kind within 500 schedules", () => {
    const kinds = new Set<number>();
    const generator = new Generator(options);
    for (let index = 0; index < 500; index++) {
      const schedule = generator.generate(index);
      for (let at = HEADER; at < schedule.length; at += STRIDE) kinds.add(schedule[at]!);
    }
    expect(kinds.size).toBe(EVENT_KINDS.length);
  });
});
