import { randomBytes } from "node:crypto";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import { awaitInput } from "../../core/waiting.ts";
import { watchServer } from "../../redis/monitor.ts";
import { parseMonitorLine } from "../../redis/monitor-line.ts";
import type { LockStep } from "../../service/record/activity.ts";
import { createLockOperationDetector, type SeenCommand } from "../infer/lock-traffic.ts";
import type { AppServers } from "./servers.ts";

interface TrafficListeners {
  /**
   * Called for each lock operation.
   * @param atNs when the server executed it; times are unique, which preserves the order
   */
  onStep(step: LockStep, atNs: number): void;
  /** Called for every command that Redis executes for the program, including commands inside Lua scripts. */
  onExecuted(command: SeenCommand, atNs: number): void;
  /**
   * Called for each command that a client sends. `worker` is 0 if the client is unknown, which includes a worker whose
   * connection the proxy has yet to report.
   */
  onCommand(words: readonly string[], from: { worker: number; client: string; atNs: number }): void;
}

export interface RedisCommandMonitor {
  /**
   * Waits until all commands that the servers executed before now are read, or until it is clear that a server does not
   * answer.
   */
  caughtUp(): Promise<void>;
  close(): void;
}

const REDIS_ECHO_TIMEOUT_MS = 1_000;
const MAX_MONITOR_LAG_MS = 2_000;

/**
 * Reads the commands of the servers with MONITOR, which also shows the commands of scripts.
 * @throws UnavailableError if a server does not allow it
 */
export async function monitorRedisCommands(
  { monitoredNodes, workerAt }: AppServers,
  now: () => number,
  listeners: TrafficListeners,
): Promise<RedisCommandMonitor> {
  const readLocks = createLockOperationDetector();
  let lastNs = 0;
  const markers = new Map<string, () => void>();
  // Ignore commands that come from another Redis node, because a replica's MONITOR repeats its primary's writes.
  const primaries = new Set(
    monitoredNodes.flatMap(({ address, direct }) => [address, direct]).map(({ host, port }) => `${host}:${port}`),
  );
  const monitors = monitoredNodes.map(({ direct, admin }) => {
    /** The worker that sent the latest command. Commands inside a Lua script are attributed to it. */
    let worker = 0;
    /** The estimated offset from the server's clock to ours: the smallest difference seen in any MONITOR line. */
    let leastMs = Number.POSITIVE_INFINITY;
    return watchServer({
      address: direct,
      onLine(line) {
        const read = parseMonitorLine(line);
        if (!read || primaries.has(read.client)) return;
        const { serverMs, db, client, words } = read;
        const nowNs = now();
        const differenceMs = nowNs / 1e6 - serverMs;
        // Re-estimate the offset between Redis's clock and ours if this line arrived faster than any before, or so late
        // that Redis's clock must have jumped.
        if (differenceMs < leastMs || differenceMs > leastMs + MAX_MONITOR_LAG_MS) leastMs = differenceMs;
        const atNs = Math.max(lastNs + 1, nowNs - Math.round((differenceMs - leastMs) * 1e6));
        lastNs = atNs;
        const inScript = client === "lua";
        if (words[0]?.toLowerCase() === "echo") markers.get(words[1] ?? "")?.();
        if (!inScript) worker = workerAt(client);
        const isFromHarness = client.endsWith(`:${admin.stream?.localPort}`);
        if (!inScript && !isFromHarness) listeners.onCommand(words, { worker, client, atNs });
        const command = { serverMs, db, client, words, worker };
        if (!isFromHarness) listeners.onExecuted(command, atNs);
        for (const step of readLocks(command)) listeners.onStep(step, atNs);
      },
      onGap() {},
    });
  });
  const close = () => {
    for (const monitor of monitors) monitor.close();
  };
  await Promise.all(monitors.map(({ watching }) => watching)).catch((error: unknown) => {
    close();
    throw new UnavailableError(
      `Holdfast needs the MONITOR command to observe the program's locks, but this Redis refuses it: ${messageOf(error)}. Remove --redis, or use a server that allows MONITOR.`,
      { code: "NO_MONITOR", cause: error },
    );
  });
  async function echo({ admin }: (typeof monitoredNodes)[number]): Promise<void> {
    const marker = `holdfast-${randomBytes(6).toString("hex")}`;
    const seen = new Promise<void>((resolve) => markers.set(marker, resolve));
    admin.echo(marker).catch(() => {});
    await awaitInput(REDIS_ECHO_TIMEOUT_MS, seen);
    markers.delete(marker);
  }
  return {
    caughtUp: async () =>
      void (await Promise.all(monitoredNodes.filter(({ server }) => server?.alive !== false).map(echo))),
    close,
  };
}
