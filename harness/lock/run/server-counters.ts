import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { QueueProducer } from "../../contracts/queue.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { addCountsByName, sum } from "../../statistics/sums.ts";

/** Cumulative command and CPU counters of the lock's Redis servers. */
export interface ServerCounters {
  /** Call counts by lowercase command name, including commands inside scripts. */
  calls: Readonly<Record<string, number>>;
  /** The servers' CPU time. Absent in virtual time. */
  cpuMs?: number;
}

/**
 * True if Redis's counters reflect only the workload. Faults, tracing, replicas, sentinels and other clients would add
 * their own commands.
 */
export const hasOnlyWorkloadCommands = ({ topology, trace, rounds }: LockPlan): boolean =>
  (topology === "single" || topology === "redlock") && !trace && rounds.every(({ faults }) => faults.length === 0);

export async function readServerCounters(nodes: readonly RedisNodeHandle[]): Promise<ServerCounters> {
  const sections = nodes.flatMap(({ admin }) => [admin.call("INFO", "commandstats"), admin.call("INFO", "cpu")]);
  const info = (await Promise.all(sections)).join("\n");
  const calls = [...info.matchAll(/^cmdstat_([^:|]+)[^:]*:calls=(\d+)/gm)];
  const seconds = [...info.matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm)];
  return {
    calls: addCountsByName(calls.map(([, name = "", count]) => ({ [name]: Number(count) }))),
    cpuMs: 1_000 * sum(seconds, ([, used]) => Number(used)),
  };
}

/** Commands with which clients connect, and with which Holdfast looks after a server. */
const HOUSEKEEPING = new Set("auth client command config hello info ping quit script select".split(" "));

/**
 * The lock's Redis usage between two counter readings. Undefined if it cannot be separated from the queue's usage.
 * @param queue the queue, if it shares the lock's server
 */
export function redisUsageBetween(
  before: ServerCounters,
  after: ServerCounters,
  queue: QueueProducer | undefined,
): { commands: number; cpuMs?: number } | undefined {
  const calls = Object.entries(after.calls)
    .filter(([name]) => !HOUSEKEEPING.has(name))
    .map(([name, count]): [string, number] => [name, count - (before.calls[name] ?? 0)]);
  const commands = sum(calls, ([, count]) => count);
  if (queue)
    return queue.countOwnCommands && { commands: commands - queue.countOwnCommands(Object.fromEntries(calls)) };
  if (after.cpuMs === undefined || before.cpuMs === undefined) return { commands };
  return { commands, cpuMs: after.cpuMs - before.cpuMs };
}
