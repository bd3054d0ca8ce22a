import { describe, expect, test } from "vitest";
import { ReferenceModel } from "../../../harness/converge/world/reference-model.ts";

/**
 * Creates a reference model with two cells and room for 70 operations, so that its bitmasks span three 32-bit words.
 */
function make(): ReferenceModel {
  const truth = new ReferenceModel(2, 70, 2, 1);
  truth.begin(70, Int32Array.from([0, 0]));
  return truth;
}

const write = (truth: ReferenceModel, region: number): number => {
  const operation = truth.add(region, 0, 0);
  truth.noteDominatesSeen(operation, truth.effects, 0);
  truth.noteEffect(operation, 0);
  truth.learnOne(region, operation);
  return operation;
};

const live = (truth: ReferenceModel, region: number): number[] =>
  Array.from({ length: truth.count }, (_, operation) => operation).filter(
    (operation) => (truth.liveWord(region, 0, operation >>> 5) & (1 << (operation & 31))) !== 0,
  );

describe("the reference model of what each replica has seen", () => {
  test("lets a write supersede those it has seen, and keeps concurrent writes", () => {
    const truth = make();
    const first = write(truth, 0);
    truth.learn(1, truth.known, 0);
    const second = write(truth, 0);
    const concurrent = write(truth, 1);
    expect(live(truth, 0)).toEqual([second]);
    expect(live(truth, 1)).toEqual([concurrent]);
    truth.learn(1, truth.known, 0);
    expect(live(truth, 1)).toEqual([second, concurrent]);
    expect(truth.saw(second, first)).toBe(true);
    expect(truth.saw(concurrent, second)).toBe(false);
  });

  test("tracks operations across 32-bit word boundaries", () => {
    const truth = make();
    for (let count = 0; count < 66; count++) write(truth, 0);
    expect(live(truth, 0)).toEqual([65]);
    truth.learn(1, truth.known, 0);
    expect(truth.knows(1, 31) && truth.knows(1, 32) && truth.knows(1, 65)).toBe(true);
    expect(live(truth, 1)).toEqual([65]);
  });

  test("counts an increment once, however often it is received", () => {
    const truth = make();
    const operation = truth.add(0, 1, 5);
    truth.learnOne(0, operation);
    truth.learn(1, truth.known, 0);
    truth.learn(1, truth.known, 0);
    expect(truth.sum(1, 1)).toBe(5);
  });

  test("buffers an operation until its causal dependencies arrive", () => {
    const truth = make();
    const first = write(truth, 0);
    const second = write(truth, 0);
    const only = (operation: number) => Int32Array.from([1 << operation, 0, 0]);
    truth.learnBuffered(1, only(second), 0);
    expect(truth.knows(1, second)).toBe(false);
    truth.learnBuffered(1, only(first), 0);
    expect(truth.knows(1, second)).toBe(true);
  });

  test("discards a replica's buffered operations when forgetPending is called", () => {
    const truth = make();
    write(truth, 0);
    const second = write(truth, 0);
    truth.learnBuffered(1, Int32Array.from([1 << second, 0, 0]), 0);
    expect(truth.forgetPending(1)).toBe(true);
    expect(truth.forgetPending(1)).toBe(false);
    expect(truth.covers(1, truth.received, truth.words)).toBe(true);
  });

  test("computes the causally closed subset of the received operations", () => {
    const truth = make();
    const first = write(truth, 0);
    const second = write(truth, 0);
    const third = write(truth, 0);
    truth.learn(1, Int32Array.from([(1 << first) | (1 << third), 0, 0]), 0);
    expect(truth.isClosed(1)).toBe(false);
    expect(Array.from(truth.closedPart(1))).toEqual([1 << first, 0, 0]);
    truth.learn(1, Int32Array.from([1 << second, 0, 0]), 0);
    expect(truth.isClosed(1)).toBe(true);
  });
});
