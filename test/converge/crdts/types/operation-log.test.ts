// @module-tag gate

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ChunkRunner } from "../../../../harness/converge/threads/replica-worker.ts";
import {
  type CounterOperation,
  counterEffect,
  emptyOpCounter,
  emptyOperationState,
  emptyOpSet,
  incrementOperation,
  issue,
  type LoggedOperation,
  type OpCounter,
  type OperationState,
  type OpSet,
  opCounterType,
  opCounterValue,
  operationsSince,
  opSetType,
  ownOperations,
  receiveOperations,
  removeOperation,
  resetOperation,
  type SetOperation,
  setEffect,
} from "../../../../workloads/crdts/types/operation-log.ts";
import { pureAdapter } from "../../../../workloads/crdts/types/pure-adapter.ts";
import { emptyVersion } from "../../../../workloads/crdts/types/version-vector.ts";

const emptyCounter: OperationState<OpCounter, CounterOperation> = emptyOperationState(emptyOpCounter());
type SetState = OperationState<OpSet, SetOperation>;
const empty: SetState = emptyOperationState(emptyOpSet());
const add = (set: SetState, region: string, element: string) => issue(set, setEffect, region, { kind: "add", element });
const remove = (set: SetState, region: string, element: string) =>
  issue(set, setEffect, region, removeOperation(set.state, element));
const receive = (set: SetState, operations: readonly LoggedOperation<SetOperation>[]) =>
  receiveOperations(set, setEffect, operations);

describe("the operations of an operation-based CRDT", () => {
  it("are buffered until their dependencies arrive, as for a remove that precedes its add", () => {
    const added = add(empty, "fra", "x");
    const removed = remove(receive(empty, added.log), "cai", "x");
    const early = receive(empty, ownOperations(removed, "cai", 1, 1));
    expect(early.state.keys).toEqual([]);
    expect(early.pending).toHaveLength(1);
    const settled = receive(early, added.log);
    expect(settled.state.keys).toEqual([]);
    expect(settled.pending).toEqual([]);
    expect(settled.version).toEqual(removed.version);
  });

  it("are applied once, however often they arrive", () => {
    const counter = issue(emptyCounter, counterEffect, "fra", incrementOperation(3));
    const again = receiveOperations(counter, counterEffect, [...counter.log, ...counter.log]);
    expect(again).toBe(counter);
    const elsewhere = receiveOperations(emptyCounter, counterEffect, [...counter.log, ...counter.log]);
    expect(opCounterValue(elsewhere.state)).toBe(3);
  });

  it("reset only the counter increments that the resetting replica had seen", () => {
    const start = issue(emptyCounter, counterEffect, "fra", incrementOperation(5));
    const cairo = receiveOperations(emptyCounter, counterEffect, start.log);
    const reset = issue(cairo, counterEffect, "cai", resetOperation(cairo.state, cairo.version));
    const meanwhile = issue(start, counterEffect, "fra", incrementOperation(2));
    for (const merged of [
      receiveOperations(reset, counterEffect, meanwhile.log),
      receiveOperations(meanwhile, counterEffect, reset.log),
    ]) {
      expect(opCounterValue(merged.state)).toBe(2);
    }
    expect(() => incrementOperation(0.5)).toThrow(TypeError);
  });

  it("converge to the same state in any delivery order, even with duplicates", async () => {
    const step = fc.record({ add: fc.boolean(), at: fc.nat(2), from: fc.nat(2), element: fc.constantFrom("x", "y") });
    await fc.assert(
      fc.property(
        fc.array(step, { maxLength: 15 }),
        fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
        (steps, picks) => {
          const regions = ["cai", "fra", "iad"];
          const sets = regions.map(() => empty);
          for (const { add: adds, at, from, element } of steps) {
            const told = receive(sets[at] as SetState, (sets[from] as SetState).log);
            sets[at] = (adds ? add : remove)(told, regions[at] as string, element);
          }
          const whole = sets.reduce((merged, set) => receive(merged, set.log));
          let shuffled = empty;
          const waiting = [...whole.log, ...whole.log];
          for (const pick of picks) {
            if (waiting.length === 0) break;
            const [operation] = waiting.splice(pick % waiting.length, 1);
            shuffled = receive(shuffled, [operation as LoggedOperation<SetOperation>]);
          }
          expect(shuffled.state).toEqual(whole.state);
          expect(shuffled.version).toEqual(whole.version);
          expect(shuffled.pending).toEqual([]);
          expect(operationsSince(whole, whole.version)).toEqual([]);
          expect(operationsSince(whole, emptyVersion())).toEqual(whole.log);
        },
      ),
    );
  });
});

it.each([opCounterType, opSetType])(
  "the CRDT $name, which forwards buffered out-of-order operations, passes the convergence search",
  (type) => {
    const runner = new ChunkRunner(pureAdapter(type), { seed: 7, regions: 3, ops: 60, mode: "fuzz" });
    expect(runner.run({ first: 2_000, stride: 1, count: 60 }).found.counts).toEqual({});
  },
);
