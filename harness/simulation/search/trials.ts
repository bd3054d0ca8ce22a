// The schedules of a simulation that has several short trials, such as a scenario. They are few enough to try them all.
import type { CommandFault, CommandFaultName, FaultVariant } from "../../contracts/command-fault.ts";
import { canStrike, type FaultSchedule, type SeenCommand, SHORT_MS, type Times } from "./strategy.ts";

export interface TrialOffer {
  /** The value for `FaultSchedule.trial`. */
  trial: string[];
  /** What the search does at its commands. A hold only changes their order. A trial with its own fault needs none of the search. */
  tries: "nothing" | "holds" | "faults" | "own fault";
}

/** Long enough for another request to pass, and far below a sensible timeout. */
const HOLD_MS = 200;
/** Longer than the usual timeouts of HTTP clients. */
const LATE_MS = 35_000;
/** A loop or a poll sends many commands of one kind. */
const MOST_OF_A_KIND = 4;

const FAULTS: readonly (FaultVariant & { only?: "redis" | "outside" })[] = [
  { name: "worker-kill" },
  { name: "worker-kill", isBefore: true },
  { name: "lose-reply" },
  { name: "reset" },
  { name: "postgres-restart", ms: SHORT_MS, closesPort: true },
  { name: "redis-restart", only: "redis" },
  { name: "delay-reply", ms: LATE_MS, only: "outside" },
];

/** Each fault, or a hold, at each command of the trial's run without faults. */
export function listSingleFaults(
  { tries }: TrialOffer,
  { commands, times }: { commands: readonly SeenCommand[]; times?: Times | undefined },
  allowed: readonly CommandFaultName[],
): CommandFault[] {
  if (tries === "nothing" || tries === "own fault") return [];
  const targets = keepFirstOfKind(commands);
  if (tries === "holds") {
    // Two holds in a row must not outlast a lease.
    const shortestTtlMs = Math.min(...(times?.ttlsMs ?? []));
    const ms = Math.max(SHORT_MS, Math.min(HOLD_MS, Math.floor(shortestTtlMs / 4)));
    return targets.map(({ at }) => ({ name: "delay-request", at, ms }));
  }
  return FAULTS.filter(({ name }) => allowed.includes(name)).flatMap(({ only, ...variant }) =>
    targets
      .filter((command) => canStrike(variant, command) && goesTo(only, command))
      .map(({ at }) => ({ ...variant, at })),
  );
}

/** While the first command is held, another process comes as far as one of these commands. It is held until the first has gone on. */
export function listSecondHolds(schedule: FaultSchedule, commands: readonly SeenCommand[]): FaultSchedule[] {
  const [first] = schedule.faults;
  if (!first) return [];
  return keepFirstOfKind(commands)
    .filter(({ at }) => at.process !== first.at.process)
    .map(({ at }) => ({ ...schedule, faults: [first, { ...first, at, ms: 2 * first.ms! }] }));
}

function goesTo(server: "redis" | "outside" | undefined, { traits = [] }: SeenCommand): boolean {
  if (server === undefined) return true;
  return server === "redis" ? traits.includes("redis") : traits.length === 0;
}

function keepFirstOfKind(commands: readonly SeenCommand[]): SeenCommand[] {
  const counts = new Map<string, number>();
  return commands.filter(({ kind }) => counts.set(kind, (counts.get(kind) ?? 0) + 1).get(kind)! <= MOST_OF_A_KIND);
}
