// Lists the schedules of the job that an action adds: it comes twice, or before its request has ended.
import type { CommandFault } from "../../contracts/command-fault.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import { LONG_PAUSE, PAUSE } from "../trial.ts";
import { ANY_KEY, overlap, readAccess, toKeyResource, toTableResource } from "./access.ts";
import { listQueueTables } from "./job.ts";
import type { Command, Profiler } from "./profiler.ts";
import type { Run } from "./runner.ts";
import { canPauseBeforeCommit, makeTask, mayTakeLease, sampleByKind, type Task } from "./schedules.ts";

const pauseAt = ({ at }: Command, how: Partial<CommandFault> = {}): CommandFault[] => [
  { name: PAUSE, at, ms: 0, ...how },
];

/** A job that fails afterwards has no check at all, which is the plainer finding. So that schedule comes first. */
export function listRedeliveries(profiler: Profiler, action: string): Task[] {
  const { steps } = profiler.profiles.get(action)!;
  const leaseAt = steps.findIndex(mayTakeLease);
  // A pause before the first step lets one delivery run after the other.
  const before = sampleByKind(steps.slice(1)).map((step) => pauseAt(step));
  const inside = sampleByKind(steps.filter(canPauseBeforeCommit)).map((step) => pauseAt(step, { isInside: true }));
  const underLease = leaseAt < 0 ? [] : sampleByKind(steps.slice(leaseAt + 1).filter(({ isWrite }) => isWrite));
  return [
    makeTask(profiler, "pairs", "redelivered-afterwards", [action]),
    ...[...before, ...inside].map((faults) => makeTask(profiler, "pairs", "redelivered", [action], faults)),
    ...underLease.map((step) =>
      makeTask(profiler, "faults", "redelivered", [action], pauseAt(step, { name: LONG_PAUSE })),
    ),
    ...(leaseAt < 0 ? [] : [makeTask(profiler, "faults", "redelivered-late", [action])]),
  ];
}

/** The request is paused at each write that follows the one which adds the job. */
export function listEarlyJobTasks(profiler: Profiler, action: string): Task[] {
  const { commands, timing } = profiler.profiles.get(action)!;
  const { groups, keys, tables } = timing.job!;
  const own = commands.filter(({ at }) => !groups.includes(at.process));
  const addedAt = own.findIndex(({ writes }) =>
    overlap(writes, [...keys.map(toKeyResource), ...tables.map(toTableResource)]),
  );
  const later = own
    .slice(addedAt + 1)
    .filter((command) => command.isWrite && !(command.words && command.isInTransaction));
  // The commit is the likeliest.
  return sampleByKind(later.filter(({ at }) => !at.command.startsWith("EXEC ")))
    .toReversed()
    .map((command) => makeTask(profiler, "itself", "overtaken", [action], pauseAt(command)));
}

/** True: a worker has written to Redis or to its queue in a way in which it does not after a success. That is how a job asks for another try. */
export function mayHaveAskedForRetry(profiler: Profiler, action: string, sent: readonly SeenCommand[]): boolean {
  const { commands, timing } = profiler.profiles.get(action)!;
  const { catalog } = profiler.idle;
  const usual = [...commands.map(({ kind }) => kind), ...profiler.backgroundKinds];
  const queue = [ANY_KEY, ...listQueueTables(timing.job!, catalog).map(toTableResource)];
  return sent.some(
    (command) =>
      timing.job!.groups.includes(command.at.process) &&
      !usual.includes(command.kind) &&
      overlap(readAccess(command, catalog).writes, queue),
  );
}

/** If the second worker has ended without the step at which the first is paused, it has skipped the job. Then the first is killed there. */
export function listKillsAfterSkip(task: Task, { outcome, commands }: Run): Task[] {
  const { profiler, trial, faults } = task;
  const [pause] = faults;
  if (trial.mode !== "redelivered" || pause?.name !== PAUSE || pause.isInside || outcome?.redelivery !== "ended")
    return [];
  const { steps } = profiler.profiles.get(trial.actions[0]!)!;
  const rest = steps.slice(steps.findIndex(({ at }) => at.command === pause.at.command && at.nth === pause.at.nth));
  const hasSkipped = rest.some((step) => step.isWrite && !commands.some(({ kind }) => kind === step.kind));
  if (!hasSkipped || mayHaveAskedForRetry(profiler, trial.actions[0]!, commands)) return [];
  return [makeTask(profiler, "further", "redelivered-and-killed", [...trial.actions], [...faults])];
}
