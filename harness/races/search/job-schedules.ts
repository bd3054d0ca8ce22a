// Generates the test cases for a background job: it is delivered twice, or it runs before the request that enqueued it
// has finished.

import type { CommandFault } from "../../contracts/command-fault.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import { ANY_KEY, analyzeDataAccess, shareAnyResource, toKeyId, toTableId } from "../../service/data/access.ts";
import { isQueueCommand, listQueueTables, mayAcquireRedisLock } from "../../service/queues/job-commands.ts";
import { LONG_PAUSE, PAUSE } from "../../service/scenario/trial.ts";
import type { Command, Profiler } from "./profiler.ts";
import type { Run } from "./runner.ts";
import { canPauseBeforeCommit, makeTask, type SearchTask, sampleRepeats } from "./schedules.ts";

const pauseAt = ({ at }: Command, how: Partial<CommandFault> = {}): CommandFault[] => [
  { name: PAUSE, at, ms: 0, ...how },
];

/**
 * Lists the ways to deliver a job twice. Redelivery after the job has finished comes first, because that failure is the
 * easiest to understand.
 */
export function listRedeliveryTests(profiler: Profiler, action: string): SearchTask[] {
  const { steps, timing, longLoops } = profiler.profiles.get(action)!;
  const sample = (commands: readonly Command[]) => sampleRepeats(commands, longLoops);
  const { row } = timing.job!;
  // Redelivering a finished job undoes the work that was committed with its acknowledgement, so only a pause can show
  // that work twice.
  const undoesWork = row?.compared.some((column) => !row.kept.includes(column));
  const leaseAt = steps.findIndex((step) => mayAcquireRedisLock(step) && !isQueueCommand(step, timing.job!));
  // Plan to pause the first worker before each of the job's commands while a second worker runs the job. Before the
  // first command, nothing else would overlap, so that pause serves only a job that has no other.
  const before = sample(undoesWork || (profiler.outline.isJob && steps.length === 1) ? steps : steps.slice(1)).map(
    (step) => pauseAt(step),
  );
  const inside = sample(steps.filter(canPauseBeforeCommit)).map((step) => pauseAt(step, { isInside: true }));
  const underLease = leaseAt < 0 ? [] : sample(steps.slice(leaseAt + 1).filter(({ isWrite }) => isWrite));
  return [
    makeTask(profiler, "pairs", "redelivered-afterwards", [action]),
    ...[...before, ...inside].map((faults) => makeTask(profiler, "pairs", "redelivered", [action], faults)),
    ...underLease.map((step) =>
      makeTask(profiler, "faults", "redelivered", [action], pauseAt(step, { name: LONG_PAUSE })),
    ),
    ...(leaseAt < 0 ? [] : [makeTask(profiler, "faults", "redelivered-late", [action])]),
  ];
}

/**
 * Lists schedules that run a job before its request has finished, by pausing the request at each write after it
 * enqueued the job.
 */
export function listJobRequestRaces(profiler: Profiler, action: string): SearchTask[] {
  const { commands, timing } = profiler.profiles.get(action)!;
  const { groups, keys, tables } = timing.job!;
  const own = commands.filter(({ at }) => !groups.includes(at.process));
  const addedAt = own.findIndex(({ writes }) =>
    shareAnyResource(writes, [...keys.map(toKeyId), ...tables.map(toTableId)]),
  );
  const later = own
    .slice(addedAt + 1)
    .filter((command) => command.isWrite && !(command.words && command.isInTransaction));
  // Pause the request at its last write first, because the most common bug is a job that runs before the request's
  // COMMIT.
  return sampleRepeats(later.filter(({ at }) => !at.command.startsWith("EXEC ")))
    .toReversed()
    .map((command) => makeTask(profiler, "itself", "overtaken", [action], pauseAt(command)));
}

/**
 * Whether a worker wrote to Redis or its queue in a way that a successful job does not, which suggests that it
 * scheduled a retry.
 */
export function mayHaveScheduledRetry(profiler: Profiler, action: string, sent: readonly SeenCommand[]): boolean {
  const { commands, timing } = profiler.profiles.get(action)!;
  const { catalog } = profiler.idle;
  const usual = [...commands.map(({ kind }) => kind), ...profiler.backgroundKinds];
  const queue = [ANY_KEY, ...listQueueTables(timing.job!, catalog).map(toTableId)];
  return sent.some(
    (command) =>
      timing.job!.groups.includes(command.at.process) &&
      !usual.includes(command.kind) &&
      shareAnyResource(analyzeDataAccess(command, catalog).writes, queue),
  );
}

/**
 * If a second worker skipped a duplicate job while the first was paused, returns a test case that then kills the first,
 * to see whether the job is lost.
 */
export function listWorkerKillTests(task: SearchTask, { outcome, commands }: Run): SearchTask[] {
  const { profiler, trial, faults } = task;
  const [pause] = faults;
  if (trial.mode !== "redelivered" || pause?.name !== PAUSE || pause.isInside || outcome?.redelivery !== "ended")
    return [];
  const { steps } = profiler.profiles.get(trial.actions[0]!)!;
  const rest = steps.slice(steps.findIndex(({ at }) => at.command === pause.at.command && at.nth === pause.at.nth));
  const hasSkipped = rest.some((step) => step.isWrite && !commands.some(({ kind }) => kind === step.kind));
  if (!hasSkipped || mayHaveScheduledRetry(profiler, trial.actions[0]!, commands)) return [];
  return [makeTask(profiler, "further", "redelivered-and-killed", [...trial.actions], [...faults])];
}
