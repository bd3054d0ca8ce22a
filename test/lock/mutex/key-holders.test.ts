import { expect, test } from "vitest";
import { createInMemoryLockTable } from "../../../harness/lock/run/mutex-server.ts";

test("the mutex server allows one holder per key, issues increasing tokens, and releases only with the holder's token", () => {
  const holders = createInMemoryLockTable<string>();
  expect(holders.acquire("a", "w1")).toBe(1);
  expect(holders.acquire("a", "w2")).toBeUndefined();
  expect(holders.acquire("a", "w1")).toBeUndefined();
  expect(holders.acquire("b", "w2")).toBe(2);
  expect([holders.release("a", 2), holders.release("c", 1)]).toEqual([false, false]);
  expect(holders.release("a", 1)).toBe(true);
  expect(holders.release("a", 1)).toBe(false);
  expect(holders.acquire("a", "w2")).toBe(3);
});

test("a client that leaves the mutex server frees only its own keys", () => {
  const holders = createInMemoryLockTable<string>();
  holders.acquire("a", "w1");
  holders.acquire("b", "w1");
  const others = holders.acquire("c", "w2")!;
  holders.leave("w1");
  expect([holders.acquire("a", "w2"), holders.acquire("b", "w3")]).toEqual([4, 5]);
  expect(holders.acquire("c", "w3")).toBeUndefined();
  expect(holders.release("c", others)).toBe(true);
});
