// Generates a scenario's schedules: test cases that name the requests to send and where to pause them or inject a
// fault. Likely bugs come first.

import type { CommandFault } from "../../contracts/command-fault.ts";
import type { CommandFaultName } from "../../contracts/search-faults.ts";
import { faultAppliesTo, groupByOccurrence, type SeenCommand, SHORT_FAULT_MS } from "../../search/strategy.ts";
import {
  analyzeDataAccess,
  hasReadWriteConflict,
  listLockedData,
  shareAnyResource,
  writesRows,
} from "../../service/data/access.ts";
import type { LongLoops } from "../../service/host/long-loops.ts";
import { mayAcquireRedisLock } from "../../service/queues/job-commands.ts";
import { LONG_PAUSE, type Mode, PAUSE, type Schedule } from "../../service/scenario/trial.ts";
import { FAULTS } from "./faults.ts";
import type { ActionProfile, Command, Profiler } from "./profiler.ts";

/**
 * The order of testing: each request races with itself, then with others, then faults, then kills. A pass requires
 * those; "further" holds optional, unlikely cases.
 */
export const SEARCH_PHASES = ["itself", "pairs", "faults", "kills", "further"] as const;
export type SearchPhase = (typeof SEARCH_PHASES)[number];

export interface SearchTask extends Schedule {
  profiler: Profiler;
  phase: SearchPhase;
}

/**
 * How long one request is paused so that a second can overtake it. This is enough for a quick request to finish, but
 * far below usual timeouts.
 */
const DEFAULT_REQUEST_PAUSE_MS = 200;
/**
 * The longest pause of a request. A longer one would trigger timeouts in the service or its client, instead of only
 * reordering commands.
 */
const MAX_REQUEST_PAUSE_MS = 1_000;
/**
 * If a loop repeats a database command, pauses and faults are injected at only this many of the repetitions: the first
 * few and the last.
 */
const MAX_SAMPLES_OF_REPEATED_COMMAND = 4;

/** All unordered pairs of actions to race, normally including each action with itself. */
export function listActionPairs({ actions, isPairOnly }: Profiler["outline"]): [string, string][] {
  return actions.flatMap((first, index) =>
    actions.slice(isPairOnly ? index + 1 : index).map((second): [string, string] => [first, second]),
  );
}

export function listRaceAndFaultTests(profiler: Profiler, allowed: readonly CommandFaultName[]): SearchTask[] {
  const { outline, profiles } = profiler;
  const pairs = listActionPairs(outline).filter((pair) => pair.every((action) => profiles.has(action)));
  return [
    ...pairs.flatMap((pair) => listRaceTests(profiler, pair, allowed)),
    ...(outline.isPairOnly ? [] : [...profiles.keys()]).flatMap((action) => listFaultTasks(profiler, action, allowed)),
  ];
}

/**
 * Sorts test cases by search phase, and round-robin within a phase, so that every pair of actions is tested once before
 * any is tested twice.
 */
export const sortTasks = (tasks: readonly SearchTask[]): SearchTask[] =>
  SEARCH_PHASES.flatMap((phase) =>
    groupByOccurrence(
      tasks.filter((task) => task.phase === phase),
      ({ trial }) => JSON.stringify([trial.scenario, trial.actions.toSorted()]),
    ).flat(),
  );

export const makeTask = (
  profiler: Profiler,
  phase: SearchPhase,
  mode: Mode,
  actions: string[],
  faults: CommandFault[] = [],
): SearchTask => ({
  profiler,
  phase,
  trial: { scenario: profiler.outline.name, mode, actions },
  faults,
});

function listRaceTests(profiler: Profiler, pair: [string, string], allowed: readonly CommandFaultName[]): SearchTask[] {
  const isItself = pair[0] === pair[1];
  const phase = isItself ? "itself" : "pairs";
  const findProfiles = (actions: string[]) =>
    actions.map((name) => profiler.profiles.get(name)) as [ActionProfile, ActionProfile];
  const [one, other] = findProfiles(pair);
  const together = makeTask(profiler, phase, "together", pair);
  if (!hasReadWriteConflict(one.access, other.access) && !isItself) return [together];
  const [writes, inside, rest]: [SearchTask[], SearchTask[], SearchTask[]] = [[], [], []];
  for (const actions of isItself ? [pair] : [pair, pair.toReversed()]) {
    const [first, rival] = findProfiles(actions);
    const pause = (at: CommandFault["at"], when: SearchPhase, how: Partial<CommandFault> = {}) =>
      makeTask(profiler, when, "interleaved", actions, [{ name: PAUSE, at, ms: choosePauseMs(first, rival), ...how }]);
    const own = first.commands.filter(({ isAfterWork }) => !isAfterWork);
    const leaseAt = profiler.runner.warm && allowed.includes(LONG_PAUSE) ? own.findIndex(mayAcquireRedisLock) : -1;
    for (const command of sampleRepeats(own)) {
      // Pausing at a write whose data the other request never touches rarely finds a bug, so such test cases are
      // optional and run last.
      const isAside =
        profiler.outline.isPairOnly && command.writes.length > 0 && !hasReadWriteConflict(command, rival.access);
      if (command.isWrite) writes.push(pause(command.at, isAside ? "further" : phase));
      else rest.push(pause(command.at, shareAnyResource(command.reads, rival.access.writes) ? phase : "further"));
      if (command.isWrite && leaseAt >= 0 && own.indexOf(command) > leaseAt)
        rest.push(pause(command.at, "faults", { name: LONG_PAUSE }));
      for (const afterRows of listRowCountsToPauseAt(command, first, rival))
        inside.push(pause(command.at, phase, { afterRows }));
      // Only autocommit statements need an extra pause just before they commit. An explicit transaction already gets a
      // pause at its COMMIT statement.
      if (!canPauseBeforeCommit(command)) continue;
      const task = pause(command.at, isAside ? "further" : phase, { isInside: true });
      inside.push(task);
      if (profiler.runner.warm) inside.push(...listCommitRaces(task, own.slice(0, own.indexOf(command) + 1), rival));
    }
  }
  // Simply sending both requests concurrently must be repeated many times on real processes, so it goes last and is
  // skipped if a forced interleaving finds the race.
  return profiler.runner.warm ? [...writes, ...inside, ...rest, together] : [...writes, together, ...inside, ...rest];
}

/**
 * Chooses after how many written rows to pause a multi-row statement. This exposes deadlocks between requests that lock
 * the same rows in different orders.
 */
function listRowCountsToPauseAt(command: Command, own: ActionProfile, rival: ActionProfile): number[] {
  const { writes, rowCount } = command;
  if (!writesRows(command) || !shareAnyResource(writes, rival.commands.flatMap(listLockedData))) return [];
  // Estimate how many rows the statement writes. PostgreSQL's row count omits functions, triggers and WITH clauses, so
  // fall back to the whole request's total.
  const rows = writes.length === 1 && rowCount !== undefined ? rowCount : Math.max(rowCount ?? 0, own.changedRowCount);
  const candidates = own === rival ? [1] : [1, 2, Math.ceil(rows / 2), rows - 1];
  return [...new Set(candidates)].filter((afterRows) => afterRows > 0 && afterRows < rows);
}

export const canPauseBeforeCommit = (command: Command): boolean =>
  command.autocommit === "pausable" && writesRows(command);

/**
 * Lists schedules that pause the first request before its statement, until the second request is about to commit.
 * Pausing the first at its own commit would keep its row locks, and block the second too early.
 * @param sent the first request's commands, up to the paused one
 */
function listCommitRaces(task: SearchTask, sent: readonly Command[], rival: ActionProfile): SearchTask[] {
  const paused = sent.at(-1)!;
  const { isInside: _, ...before } = task.faults[0]!;
  const locking = rival.commands.filter(
    (command) => !command.isAfterWork && shareAnyResource(listLockedData(command), paused.writes),
  );
  return sampleRepeats(locking.slice(1).filter(canPauseBeforeCommit)).map(({ at, kind }) => {
    const nth = at.nth + sent.filter((command) => command.kind === kind).length;
    return { ...task, faults: [before, { ...before, at: { ...at, nth }, isInside: true }] };
  });
}

/**
 * Chooses how long to pause a request in a simulation: long enough for the other request to finish, but so short that
 * no lock's TTL runs out.
 */
function choosePauseMs(first: ActionProfile, { timing, shortestTtlMs }: ActionProfile): number {
  const neededMs = Math.max(
    DEFAULT_REQUEST_PAUSE_MS,
    Math.ceil(timing.answerMs + timing.backgroundMs) + SHORT_FAULT_MS,
  );
  return Math.max(
    SHORT_FAULT_MS,
    Math.min(neededMs, MAX_REQUEST_PAUSE_MS, Math.floor(Math.min(first.shortestTtlMs, shortestTtlMs) / 4)),
  );
}

function listFaultTasks(profiler: Profiler, action: string, allowed: readonly CommandFaultName[]): SearchTask[] {
  const { outline, runner } = profiler;
  const { commands, hasCallback } = profiler.profiles.get(action)!;
  const play = (phase: SearchPhase, mode: Mode, faults?: CommandFault[]) =>
    makeTask(profiler, phase, mode, [action], faults);
  const targets = sampleRepeats(
    runner.warm ? commands.filter(({ isWrite, isAfterWork }) => isWrite && !isAfterWork) : commands,
  );
  const variants = FAULTS.filter(
    ({ name, worksOnRealProcesses }) => allowed.includes(name) && (worksOnRealProcesses || !runner.warm),
  );
  const faults = variants.flatMap(({ only, worksOnRealProcesses: _, ...variant }) => {
    const isRealKill = runner.warm !== undefined && variant.name === "worker-kill";
    return targets
      .filter((command) => faultAppliesTo(variant, command) && isSentTo(only, command))
      .filter(({ isInTransaction }) => !(isRealKill && isInTransaction))
      .map(({ at }) => play(isRealKill ? "kills" : "faults", "retried", [{ ...variant, at }]));
  });
  // Test 503 responses from external hosts whenever connection resets are enabled, because both are failures in which
  // the call has no effect.
  const refused = play("faults", "refused");
  const hosts = allowed.includes("reset") ? outline.hosts : [];
  return [
    ...(outline.idempotent.includes(action) ? [play("itself", "twice")] : []),
    ...(hasCallback ? [play("itself", "early-callback"), play("itself", "double-callback")] : []),
    ...faults,
    ...hosts.map((failingHost) => ({ ...refused, trial: { ...refused.trial, failingHost } })),
  ];
}

/**
 * Extends a race that pauses the first request: each new test case also pauses the second request, at a command that it
 * sent during that pause.
 */
export function listTwoPauseSchedules(task: SearchTask, commands: readonly SeenCommand[]): SearchTask[] {
  const { profiler, trial, faults, phase } = task;
  const [first] = faults;
  if (trial.mode !== "interleaved") return [];
  if (first?.name !== PAUSE || faults.some(({ isInside, afterRows }) => isInside || afterRows) || phase === "further")
    return [];
  const { access } = profiler.profiles.get(trial.actions[0]!)!;
  const matters = (command: SeenCommand) => {
    const own = analyzeDataAccess(command, profiler.idle.catalog);
    return own.isWrite || hasReadWriteConflict(own, access);
  };
  return sampleRepeats(commands.filter(({ at }) => profiler.runner.warm || at.process !== first.at.process))
    .filter(matters)
    .map(({ at }) => ({ ...task, phase: "further", faults: [first, { ...first, at, ms: 2 * first.ms! }] }));
}

function isSentTo(server: "redis" | "outside" | undefined, { traits = [] }: Command): boolean {
  if (server === undefined) return true;
  return server === "redis" ? traits.includes("redis") : traits.length === 0;
}

/** @param longLoops the commands that get only their first and last repetition, because each run of them is slow */
export function sampleRepeats<Sent extends SeenCommand>(commands: readonly Sent[], longLoops?: LongLoops): Sent[] {
  const kept = new Set(
    [...Map.groupBy(commands, ({ kind }) => kind)].flatMap(([kind, same]) => [
      ...same.slice(0, longLoops?.has(kind) ? 1 : MAX_SAMPLES_OF_REPEATED_COMMAND - 1),
      same.at(-1),
    ]),
  );
  return commands.filter((command) => kept.has(command));
}
