import type { TestProject } from "vitest/node";
import { findRedis } from "../harness/redis/find.ts";

/**
 * The vitest projects of `npm test`. They can run without Redis, because each test declares whether it needs one
 * (`needs-redis.ts`).
 */
const RUNS_WITHOUT_REDIS = ["unit", "unit-isolated", "e2e"];

/** Finds or downloads Redis once, before the first test, so that no test waits for a download or starts its own. */
export async function setup(project: TestProject): Promise<void> {
  try {
    await findRedis({ onProgress: (line) => console.error(line) });
    project.provide("hasRedis", true);
  } catch (error) {
    if (error.code !== "NO_REDIS" || !RUNS_WITHOUT_REDIS.includes(project.name)) throw error;
    console.error(`No Redis was found, so the ${project.name} tests that need one are skipped: ↓ marks their files.`);
    project.provide("hasRedis", false);
  }
}
