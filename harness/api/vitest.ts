/**
 * `import "holdfast/vitest"` adds the matchers `toHold` and `toConverge` to vitest's `expect`. A failed test shows the
 * finding and the events that prove it, or the counterexample. If a run has no verdict, the matcher fails, and its
 * opposite with `not` fails too.
 */
import { test as base, expect, type TestAPI } from "vitest";
import { testRedis } from "../test-redis/test-redis.ts";
import type { TestRedis, TestRedisOptions } from "../test-redis/types.ts";
import { type AssertionOutcome, holdResults, judgeConvergence, judgeHold, resultOf } from "./assertions.ts";

interface HoldfastMatchers {
  /**
   * The lock held, in a run that could have shown otherwise: a result of `runLock`, `runMatrix` or `explore`.
   * @param name judges one lock of several
   */
  toHold(name?: string): void;
  /**
   * The replicas converged to the right value. For a result of `converge`.
   * @param name if the run had several data types: the type to judge
   */
  toConverge(name?: string): void;
}

declare module "vitest" {
  // Without type parameters, because the major versions of vitest declare different ones.
  interface Matchers extends HoldfastMatchers {}
}

expect.extend({
  toHold(received: unknown, name?: string) {
    const result = resultOf(received, { judge: "toHold", ...holdResults });
    return outcome(judgeHold(result, name), this.isNot);
  },
  toConverge(received: unknown, name?: string) {
    const result = resultOf(received, { judge: "toConverge", kinds: ["converge"], makers: "converge" });
    return outcome(judgeConvergence(result, name), this.isNot);
  },
});

function outcome({ verdict, message }: AssertionOutcome, isNot: boolean): { pass: boolean; message: () => string } {
  return { pass: verdict === "unknown" ? isNot : verdict === "yes", message: () => message };
}

/**
 * A Vitest fixture. Each test that names it gets its own Redis.
 * @example
 * const testWithRedis = test.extend({ redis: redisFixture() });
 */
export function redisFixture(options?: TestRedisOptions) {
  // biome-ignore lint/correctness/noEmptyPattern: vitest reads from this pattern which other fixtures are needed
  return async ({}: object, use: (redis: TestRedis) => Promise<void>): Promise<void> => {
    const redis = await testRedis(options);
    await use(redis);
    await redis.close();
  };
}

/**
 * The `test` of vitest, with the fixture `redis`.
 * @example
 * test("answers without Redis", async ({ redis }) => {
 *   await redis.fault("black-hole");
 *   expect(await getPrice(redis.url)).toBe(42);
 * });
 */
export const test: TestAPI<{ redis: TestRedis }> = base.extend<{ redis: TestRedis }>({ redis: redisFixture() });
