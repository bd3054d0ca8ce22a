import { test as anyTest, inject } from "vitest";

export const hasRedis = inject("hasRedis");

/**
 * Defines a test that needs a real Redis. Without one, the test is skipped, as are the hooks of a file that has only
 * such tests.
 */
export const test = anyTest.skipIf(!hasRedis);
