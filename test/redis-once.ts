import type { TestProject } from "vitest/node";
import { findRedis } from "../harness/redis/find.ts";

/**
 * Finds or downloads Redis once, before the first test, so that no test waits for a download or starts its own. The
 * quick tier can run without one, because each of its tests declares whether it needs one (`needs-redis.ts`).
 */
export async function setup(project: TestProject): Promise<void> {
  try {
    await findRedis({ onProgress: (line) => console.error(line) });
    project.provide("hasRedis", true);
  } catch (error) {
    if (error.code !== "NO_REDIS" || project.vitest.vite.config.mode !== "quick") throw error;
    console.error(`No Redis was found, so the ${project.name} tests that need one are skipped: ↓ marks their files.`);
    project.provide("hasRedis", false);
  }
}
