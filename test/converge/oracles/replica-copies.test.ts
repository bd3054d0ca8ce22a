import { expect, test } from "vitest";
import { ReplicaCopies } from "../../../harness/converge/oracles/replica-copies.ts";
import { HEADER, KIND } from "../../../harness/converge/schedule/schedule.ts";
import { runTask } from "../../../harness/converge/task.ts";
import { Runner } from "../../../harness/converge/world/runner.ts";
import { documentAdapter } from "../../fixtures/converge/document.ts";

/** Creates ReplicaCopies after region 0 has applied an operation that region 1 has not received. */
function copiesOfWorld() {
  const runner = new Runner(documentAdapter(), { regions: 3, maxEvents: 1 });
  const schedule = Int32Array.from([...new Array(HEADER).fill(0), KIND.operation, 0, 0, 0]);
  expect(runner.run(schedule, false, { skipsFinish: true })).toBeUndefined();
  return new ReplicaCopies(runner.world, false);
}

test("ReplicaCopies caches a replica's exported messages between merge law checks", () => {
  const copies = copiesOfWorld();
  const encoding = copies.encodings[0] as string;
  expect(runTask(copies.full(copies.original(0)))).toBe(runTask(copies.full(copies.original(0))));
  expect(runTask(copies.message(encoding, 0, 1))).toBe(runTask(copies.message(encoding, 0, 1)));
  expect(runTask(copies.full(runTask(copies.copy(0))))).not.toBeUndefined();
});

test("a cached copy of a replica that has received a message is reused once, and only for the same replica and message", () => {
  const copies = copiesOfWorld();
  const message = runTask(copies.full(copies.original(0)));
  const copy = runTask(copies.copyAfter(1, message));
  expect(copy?.value()).toEqual(copies.original(0).value());
  expect(copies.original(1).value()).not.toEqual(copy?.value());
  copies.giveBack(1, copy!, message);
  expect(runTask(copies.copyAfter(1, runTask(copies.full(copies.original(2)))))).not.toBe(copy);
  expect(runTask(copies.copyAfter(2, message))).not.toBe(copy);
  expect(runTask(copies.copyAfter(1, message))).toBe(copy);
  expect(runTask(copies.copyAfter(1, message))).not.toBe(copy);
});

test("ReplicaCopies.copyAfter returns undefined if there is no message", () => {
  expect(runTask(copiesOfWorld().copyAfter(1, undefined))).toBeUndefined();
});
