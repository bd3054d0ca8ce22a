import { test as anyTest, inject } from "vitest";

export const hasRedis = inject("hasRedis");

/** A test on a real Redis. It is skipped where none can be had, and so are the hooks of a file that has only such tests. */
export const test = anyTest.skipIf(!hasRedis);
