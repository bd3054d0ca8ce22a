import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { findRedis } from "../../harness/redis/find.ts";
import type { RedisInstallation } from "../../harness/redis/find-system.ts";
import { type RedisServer, startRedisServer } from "../../harness/redis/server.ts";

/** Gives each server its own run ID, because a supervisor kills every process that has its run ID. */
let servers = 0;

/** Starts a Redis server in the same way as a run does, calls `use` with it, and stops it. */
export async function withRedis<Value>(
  use: (server: RedisServer, redis: RedisInstallation, supervisor: Supervisor) => Promise<Value>,
): Promise<Value> {
  servers += 1;
  const supervisor = await startSupervisor({ runId: `bench-${process.pid}-${servers}` });
  try {
    const folder = mkdtempSync(join(tmpdir(), "holdfast-bench-"));
    supervisor.ownFolder(folder);
    const redis = await findRedis({ supervisor, onProgress: (line) => console.error(line) });
    const server = await startRedisServer({ redis, supervisor, folder, name: "bench" });
    try {
      return await use(server, redis, supervisor);
    } finally {
      // Stop the server cleanly: if it were only killed, its client would keep trying to reconnect.
      await server.stop();
    }
  } finally {
    await supervisor.close();
  }
}
