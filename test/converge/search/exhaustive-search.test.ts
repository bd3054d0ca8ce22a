// @module-tag gate

import { describe, expect, test } from "vitest";
import type { CrdtAdapter } from "../../../harness/contracts/crdt-adapter.ts";
import type { CandidateEvent } from "../../../harness/converge/search/alphabet.ts";
import {
  type ExhaustiveOptions,
  type ExhaustivePart,
  ExhaustiveSearch,
  estimateSearch,
  isLeast,
  isNormal,
  nameRegions,
} from "../../../harness/converge/search/exhaustive-search.ts";
import { documentAdapter } from "../../fixtures/converge/document.ts";

/** Searches one part of the schedules up to a given depth, including the shorter schedules. */
function searchPart(adapter: CrdtAdapter, part: ExhaustivePart) {
  const search = new ExhaustiveSearch(adapter, part);
  search.advance();
  return search.report();
}

const options: ExhaustiveOptions = { regions: 3, depth: 2, symmetry: true, alphabet: "standard", allOracles: false };
const whole = (changed: Partial<ExhaustiveOptions> = {}) =>
  searchPart(documentAdapter(), { ...options, ...changed, part: 0, parts: 1 });

describe("an exhaustive CRDT search", () => {
  test("runs the empty schedule and each one-event schedule at depth 1", () => {
    // Each of the 3 regions has 13 events: set, increment, add, remove, four clock steps, four sends and restart.
    expect(whole({ depth: 1, symmetry: false }).schedules).toBe(1 + 39);
    expect(whole({ depth: 1 }).schedules).toBe(1 + 11);
  });

  test("also tries more keys, decrements, deletions, data loss and partitions when its alphabet option is 'full'", () => {
    // Each region has 21 events: 2 x (set, delete, add, remove), increment, decrement, four clock steps, four sends,
    // restart, amnesia and one link.
    expect(whole({ depth: 1, symmetry: false, alphabet: "full" })).toMatchObject({ schedules: 1 + 63, failed: {} });
    expect(whole({ depth: 2, alphabet: "full" })).toMatchObject({ failed: {} });
  });

  test("covers the same number of schedules when split into five parts", () => {
    const parts = Array.from({ length: 5 }, (_, part) => searchPart(documentAdapter(), { ...options, part, parts: 5 }));
    const sum = (of: (report: (typeof parts)[number]) => number) =>
      parts.reduce((total, report) => total + of(report), 0);
    const all = whole();
    expect(sum(({ schedules }) => schedules)).toBe(all.schedules);
    expect(sum(({ prunedOrders }) => prunedOrders)).toBe(all.prunedOrders);
    expect(sum(({ prunedNames }) => prunedNames)).toBe(all.prunedNames);
  });

  test("gives the same report when paused and resumed repeatedly", () => {
    const search = new ExhaustiveSearch(documentAdapter(), { ...options, part: 0, parts: 1 });
    let slices = 1;
    let asked = 0;
    while (!search.advance(() => ++asked % 10 === 0)) slices++;
    expect(slices).toBeGreaterThan(10);
    expect(search.report()).toEqual(whole());
  });

  test("estimates its number of schedules to within 40%", async () => {
    const { schedules } = whole();
    const guess = await estimateSearch(documentAdapter(), options);
    expect(guess.schedules / schedules).toBeGreaterThan(0.7);
    expect(guess.schedules / schedules).toBeLessThan(1.4);
  });
});

/**
 * An event of a small reference model, used to count schedules by brute force. Two schedules are equivalent if they
 * differ only by swapping adjacent events of different regions, other than a message's send and its receive.
 */
interface Event extends CandidateEvent {
  /** Sender and number of the message that is sent or received. */
  name: string;
}
const REGIONS = 3;

function nextEvents(past: readonly Event[]): Event[] {
  const events: Event[] = [];
  const sends = past.filter(({ name }) => name.startsWith("send"));
  const make = (region: number, name: string, mentions = -1, message = -1): Event => ({
    event: [0, 0, 0, 0],
    action: ["act", "sen", "rec"].indexOf(name.slice(0, 3)),
    region,
    mentions,
    message,
    isGlobal: false,
    name,
  });
  for (let region = 0; region < REGIONS; region++) {
    events.push(make(region, "act"));
    const number = sends.filter((send) => send.region === region).length;
    for (let to = 0; to < REGIONS; to++) if (to !== region) events.push(make(region, `send ${region}.${number}`, to));
  }
  sends.forEach((send, message) => {
    const name = send.name.replace("send", "receive");
    if (!past.some((event) => event.name === name)) events.push(make(send.mentions, name, -1, message));
  });
  return events;
}

const messagesIn = (events: readonly Event[]) => events.filter(({ name }) => name.startsWith("send")).length;

function countNormal(depth: number, symmetry: boolean): number {
  const visit = (past: readonly Event[], named: number): number => {
    if (past.length === depth) return 1;
    const asPast = past.map((candidate, at) => ({ candidate, messagesBefore: messagesIn(past.slice(0, at)) }));
    let count = 0;
    for (const event of nextEvents(past)) {
      const after = symmetry ? nameRegions(named, event) : 0;
      const whole = [...asPast, { candidate: event, messagesBefore: messagesIn(past) }];
      if (after < 0 || !isNormal(asPast, event) || (symmetry && !isLeast(whole, after))) continue;
      count += visit([...past, event], after);
    }
    return count;
  };
  return visit([], 0);
}

/**
 * Counts the equivalence classes of schedules of this length under reordering and, with `symmetry`, renaming of
 * regions.
 */
function countClasses(depth: number, symmetry: boolean): number {
  const classes = new Set<string>();
  const visit = (past: readonly Event[]): void => {
    if (past.length < depth) for (const event of nextEvents(past)) visit([...past, event]);
    else classes.add(symmetry ? leastName(past) : keyOf(past));
  };
  visit([]);
  return classes.size;
}

/** Identifies a schedule's equivalence class by the sequence of events in each region. */
const keyOf = (past: readonly Event[], rename = (region: number) => region): string =>
  Array.from({ length: REGIONS }, (_, region) =>
    past
      .filter((event) => rename(event.region) === region)
      .map(
        ({ name, mentions }) =>
          name.replace(/\d(?=\.)/, (own) => String(rename(Number(own)))) + (mentions < 0 ? "" : `>${rename(mentions)}`),
      )
      .join(),
  ).join(";");

const PERMUTATIONS = [
  [0, 1, 2],
  [0, 2, 1],
  [1, 0, 2],
  [1, 2, 0],
  [2, 0, 1],
  [2, 1, 0],
];
const leastName = (past: readonly Event[]): string =>
  PERMUTATIONS.map((to) => keyOf(past, (region) => to[region]!)).sort()[0]!;

describe("pruning of equivalent schedules, compared with brute force", () => {
  test.each([1, 2, 3, 4])("keeps one schedule per class of equivalent event orders at depth %i", (depth) => {
    expect(countNormal(depth, false)).toBe(countClasses(depth, false));
  });

  test.each([1, 2, 3])(
    "keeps one schedule per class of equivalent event orders and region renamings at depth %i",
    (depth) => {
      expect(countNormal(depth, true)).toBe(countClasses(depth, true));
    },
  );
});
