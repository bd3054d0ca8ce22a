import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { freePort } from "../../harness/core/ports.ts";
import { findRedis } from "../../harness/redis/find.ts";
import type { RedisInstallation } from "../../harness/redis/find-system.ts";

/** Manages a benchmark's child processes, including a Redis server. They are all stopped when the benchmark ends. */
export class BenchServers {
  private readonly children: ChildProcess[] = [];
  private readonly folder = mkdtempSync(join(tmpdir(), "holdfast-bench-"));
  redis!: RedisInstallation;

  async startRedis(): Promise<number> {
    this.redis = await findRedis();
    const port = await freePort();
    this.start(
      this.redis.server,
      ["--port", String(port), "--bind", "127.0.0.1", "--save", "", "--dir", this.folder],
      this.redis.env,
    );
    const probe = new Redis({ port, maxRetriesPerRequest: null });
    probe.on("error", () => {});
    await probe.ping();
    probe.disconnect();
    return port;
  }

  start(program: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): ChildProcess {
    const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "ignore"] });
    // A child blocks when its output pipe is full, so the output must be read.
    child.stdout?.resume();
    this.children.push(child);
    return child;
  }

  async close(): Promise<void> {
    await Promise.all(
      this.children.map((child) => {
        if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return undefined;
        child.kill("SIGKILL");
        return once(child, "exit");
      }),
    );
    rmSync(this.folder, { recursive: true, force: true });
  }
}
