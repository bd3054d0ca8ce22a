import { type AppPlan, listRoles } from "../../program/plan.ts";
import { kindOf, type Request } from "../record/redis-commands.ts";

/** A kind of command that a process sent before a fault, and not since. */
export interface StoppedCommand {
  worker: number;
  kind: string;
}

/** When each process sent each kind of command. A probe does not reach a timer or a standby, but their commands show that they are alive. */
export interface PeriodicCommands {
  note(request: Pick<Request, "worker" | "commands">): void;
  /** The kinds that one process sent repeatedly, each with the longest time between two of them, in ms. */
  measurePeriods(): Map<string, number>;
  /** The kinds that have stopped since this time: no process of a role sends them, or their process sends nothing at all. */
  findStopped(kinds: ReadonlyMap<string, number>, sinceNs: number): StoppedCommand[];
}

interface SentRequest extends StoppedCommand {
  incarnation: number;
  times: number;
  firstNs: number;
  lastNs: number;
  longestGapNs: number;
}

/** What counts as regular. A short burst may belong to the start of a process, and a long gap would take too long to wait for. */
const REGULAR = { times: 3, overNs: 1e9, gapNs: 5e9 };
/** Keys with random names make a new kind each time. */
const MAX_KINDS = 10_000;

export function watchPeriodicCommands(
  plan: AppPlan,
  now: () => number,
  incarnationOf: (worker: number) => number,
): PeriodicCommands {
  const sent = new Map<string, SentRequest>();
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
    if (sent.size > MAX_KINDS) sent.delete(sent.keys().next().value!);
  }
  return {
    note({ worker, commands }) {
      // Each command counts alone, because transactions vary in length. Its first key is enough to name it.
      for (const one of commands) noteKind(worker, kindOf({ commands: [{ ...one, keys: one.keys.slice(0, 1) }] }));
    },
    measurePeriods() {
      const periods = new Map<string, number>();
      for (const { kind, times, firstNs, lastNs, longestGapNs } of sent.values())
        if (times >= REGULAR.times && lastNs - firstNs >= REGULAR.overNs && longestGapNs <= REGULAR.gapNs)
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
