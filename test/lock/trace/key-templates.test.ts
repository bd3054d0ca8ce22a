import { createHash } from "node:crypto";
import { describe, expect, test } from "vitest";
import type { PhysicalKey } from "../../../harness/contracts/lock-adapter.ts";
import {
  createLockNameReader,
  findKeyCollision,
  inferKeyTemplates,
} from "../../../harness/lock/trace/key-templates.ts";

const lockOf = (...spell: ((key: string) => Partial<PhysicalKey> & { key: string })[]) => ({
  redisKeys: (key: string): PhysicalKey[] => spell.map((each) => ({ node: 1, db: 0, ...each(key) })),
});

describe("a lock's key templates", () => {
  test("a lock's Redis key patterns are inferred from sample names, and map Redis keys back to lock names", () => {
    const templates = inferKeyTemplates(lockOf((key) => ({ key: `p:{${key}}:lock` })));
    expect(templates).toEqual([{ node: 1, db: 0, role: "lock", before: "p:{", after: "}:lock" }]);
    const read = createLockNameReader(templates!, 1);
    expect(read(0, "p:{r1-j7}:lock")).toBe("r1-j7");
    expect([read(0, "p:{}:lock"), read(0, "p:{a}:fence")]).toEqual([undefined, undefined]);
    expect(read(1, "p:{a}:lock"), "in another database than it declares").toBe("a");
    expect(createLockNameReader(templates!, 2)(0, "p:{a}:lock")).toBeUndefined();
  });

  test("a lock's Redis key patterns prefer the longest match, so that a counter is not mistaken for a lock", () => {
    const lock = lockOf(
      (key) => ({ key: `p:${key}` }),
      (key) => ({ key: `p:fence:${key}`, role: "counter" }),
    );
    const read = createLockNameReader(inferKeyTemplates(lock)!, 1);
    expect([read(0, "p:a"), read(0, "p:fence:a")]).toEqual(["a", undefined]);
  });

  test("a lock's Redis key patterns omit a counter that all locks share", () => {
    const lock = lockOf(
      (key) => ({ key: `p:${key}` }),
      () => ({ key: "counter", role: "counter" }),
    );
    expect(inferKeyTemplates(lock)).toEqual([{ node: 1, db: 0, role: "lock", before: "p:", after: "" }]);
  });

  test("a lock's Redis key patterns are separate for each node of a quorum lock", () => {
    const lock = { redisKeys: (key: string) => [1, 2].map((node) => ({ node, db: 0, key: `n${node}:${key}` })) };
    const templates = inferKeyTemplates(lock)!;
    expect([createLockNameReader(templates, 1)(0, "n1:a"), createLockNameReader(templates, 2)(0, "n1:a")]).toEqual([
      "a",
      undefined,
    ]);
  });

  test("a lock's Redis key patterns are empty for a lock without keys, and undefined for one that hashes names", () => {
    expect(inferKeyTemplates(lockOf())).toEqual([]);
    expect(inferKeyTemplates(lockOf((key) => ({ key: `p:${key.length}` })))).toBeUndefined();
    expect(inferKeyTemplates(lockOf((key) => ({ key: `p:${key.length}:${key}` })))).toBeUndefined();
  });
});

test("key collisions are found if a lock lowercases, truncates, sanitizes or buckets its names", () => {
  const found = (keyOf: (name: string) => string) =>
    findKeyCollision({ redisKeys: (name) => [{ node: 1, db: 0, key: `lock:${keyOf(name)}` }] })?.names;
  expect(found((name) => name)).toBeUndefined();
  expect(found((name) => createHash("sha256").update(name).digest("hex"))).toBeUndefined();
  expect(found((name) => name.toLowerCase())).toEqual(["holdfast-Key", "holdfast-key"]);
  expect(found((name) => name.slice(0, 64))?.map(({ length }) => length)).toEqual([301, 301]);
  expect(found((name) => name.replace(/\W/g, "_"))).toEqual(["holdfast:1", "holdfast/1"]);
  expect(found((name) => String(createHash("sha256").update(name).digest().readUInt16BE() % 100))).toHaveLength(2);
  expect(findKeyCollision({ redisKeys: () => [] })).toBeUndefined();
  const refuses = (name: string) => {
    if (/\W/.test(name)) throw new Error(`${name} is no name for a lock`);
    return name;
  };
  expect(found(refuses)).toBeUndefined();
});
