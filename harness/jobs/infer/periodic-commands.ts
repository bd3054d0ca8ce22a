import { type AppPlan, listRoles } from "../../service/plan.ts";
import { kindOf, type Request } from "../record/redis-commands.ts";

/** A Redis command that a worker sent periodically before a fault, and has not sent since. */
export interface StoppedPeriodicCommand {
  worker: number;
  kind: string;
}

/**
 * Tracks the Redis commands that each worker sends on a timer, such as heartbeats, to detect a timer that has died
 * after a fault.
 */
export interface PeriodicCommands {
  note(request: Pick<Request, "worker" | "commands">): void;
  /** Returns the kinds of commands that a process sent regularly, each with its longest interval in ms. */
  measurePeriods(): Map<string, number>;
  /**
   * Finds the periodic commands that have stopped since `sinceNs`: no worker of the same type sends them any more, or
   * their sender is completely silent.
   */
  findStopped(kinds: ReadonlyMap<string, number>, sinceNs: number): StoppedPeriodicCommand[];
}

interface CommandTiming extends StoppedPeriodicCommand {
  incarnation: number;
  times: number;
  firstNs: number;
  lastNs: number;
  longestGapNs: number;
}

/**
 * A command is periodic if it is sent `times` times over at least `overNs`, with no gap above `gapNs`. Shorter bursts
 * may be start-up, and longer gaps are too slow to test.
 */
const PERIODIC_LIMITS = { times: 3, overNs: 1e9, gapNs: 5e9 };
/**
 * The maximum number of distinct commands to track. Without a limit, commands on randomly named keys would use
 * unbounded memory.
 */
const MAX_COMMAND_KINDS = 10_000;

export function trackPeriodicCommands(
  plan: AppPlan,
  now: () => number,
  incarnationOf: (worker: number) => number,
): PeriodicCommands {
  const sent = new Map<string, CommandTiming>();
  function noteKind(worker: number, kind: string): void {
    const [incarnation, atNs] = [incarnationOf(worker), now()];
    const name = `${worker}.${incarnation} ${kind}`;
    const known = sent.get(name) ?? {
      worker,
      kind,
      incarnation,
      times: 0,
      firstNs: atNs,
      lastNs: atNs,
      longestGapNs: 0,
    };
    const longestGapNs = Math.max(known.longestGapNs, atNs - known.lastNs);
    // Re-insert the entry, so that the map evicts the least recently used one.
    sent.delete(name);
    sent.set(name, { ...known, times: known.times + 1, lastNs: atNs, longestGapNs });
    if (sent.size > MAX_COMMAND_KINDS) sent.delete(sent.keys().next().value!);
  }
  return {
    note({ worker, commands }) {
      // Track a transaction's commands separately, because transactions vary in length. A command is identified by its
      // name and first key.
      for (const one of commands) noteKind(worker, kindOf({ commands: [{ ...one, keys: one.keys.slice(0, 1) }] }));
    },
    measurePeriods() {
      const periods = new Map<string, number>();
      for (const { kind, times, firstNs, lastNs, longestGapNs } of sent.values())
        if (
          times >= PERIODIC_LIMITS.times &&
          lastNs - firstNs >= PERIODIC_LIMITS.overNs &&
          longestGapNs <= PERIODIC_LIMITS.gapNs
        )
          periods.set(kind, Math.max(periods.get(kind) ?? 0, longestGapNs / 1e6));
      return periods;
    },
    findStopped(kinds, sinceNs) {
      const living = [...sent.values()].filter(({ worker, incarnation }) => incarnation === incarnationOf(worker));
      return listRoles(plan).flatMap(({ workers }) => {
        const ofRole = living.filter(({ worker }) => workers.includes(worker));
        const fresh = ofRole.filter(({ lastNs }) => lastNs > sinceNs);
        const [active, current] = [new Set(fresh.map(({ worker }) => worker)), new Set(fresh.map(({ kind }) => kind))];
        return ofRole
          .filter(({ worker, kind }) => kinds.has(kind) && !(active.has(worker) && current.has(kind)))
          .map(({ worker, kind }) => ({ worker, kind }));
      });
    },
  };
}
