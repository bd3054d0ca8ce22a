// Lists the schedules of a scenario, in the order in which they find the most.
import type { CommandFault, CommandFaultName } from "../../contracts/command-fault.ts";
import { groupBy } from "../../core/collections.ts";
import { canStrike, inTurns, type SeenCommand, SHORT_MS } from "../../search/strategy.ts";
import { LONG_PAUSE, type Mode, PAUSE, type Schedule } from "../trial.ts";
import { conflict, listLocked, overlap, readAccess, writesRows } from "./access.ts";
import { FAULTS } from "./faults.ts";
import type { Command, Profile, Profiler } from "./profiler.ts";

/** All stages but the last are the first pass, without which nothing holds. */
export const SEARCH_PHASES = ["itself", "pairs", "faults", "kills", "further"] as const;
export type SearchPhase = (typeof SEARCH_PHASES)[number];

export interface Task extends Schedule {
  profiler: Profiler;
  phase: SearchPhase;
}

/** Long enough for a quick request to pass, and far below a sensible timeout. */
const PAUSE_MS = 200;
/** A longer pause would set off the timeouts of the service or of its client, and so be a fault. */
const MAX_PAUSE_MS = 1_000;
/** A loop or a poll sends many commands of one kind. The first ones and the last stand for all. */
const MAX_COMMANDS_PER_KIND = 4;

/** The actions that meet, each pair once. */
export function listPairs({ actions, isPairOnly }: Profiler["outline"]): [string, string][] {
  return actions.flatMap((first, index) =>
    actions.slice(isPairOnly ? index + 1 : index).map((second): [string, string] => [first, second]),
  );
}

export function listTasks(profiler: Profiler, allowed: readonly CommandFaultName[]): Task[] {
  const { outline, profiles } = profiler;
  const pairs = listPairs(outline).filter((pair) => pair.every((action) => profiles.has(action)));
  return [
    ...pairs.flatMap((pair) => listRaces(profiler, pair, allowed)),
    ...(outline.isPairOnly ? [] : [...profiles.keys()]).flatMap((action) => listFailures(profiler, action, allowed)),
  ];
}

/** Within a stage, each pair or action gets its first schedule before any gets its second. */
export const sortTasks = (tasks: readonly Task[]): Task[] =>
  SEARCH_PHASES.flatMap((phase) =>
    inTurns(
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
): Task => ({
  profiler,
  phase,
  trial: { scenario: profiler.outline.name, mode, actions },
  faults,
});

function listRaces(profiler: Profiler, pair: [string, string], allowed: readonly CommandFaultName[]): Task[] {
  const isItself = pair[0] === pair[1];
  const phase = isItself ? "itself" : "pairs";
  const findProfiles = (actions: string[]) => actions.map((name) => profiler.profiles.get(name)) as [Profile, Profile];
  const [one, other] = findProfiles(pair);
  const together = makeTask(profiler, phase, "together", pair);
  if (!conflict(one.access, other.access) && !isItself) return [together];
  const [writes, inside, rest]: [Task[], Task[], Task[]] = [[], [], []];
  for (const actions of isItself ? [pair] : [pair, pair.toReversed()]) {
    const [first, rival] = findProfiles(actions);
    const pause = (at: CommandFault["at"], when: SearchPhase, how: Partial<CommandFault> = {}) =>
      makeTask(profiler, when, "interleaved", actions, [{ name: PAUSE, at, ms: choosePauseMs(first, rival), ...how }]);
    const own = first.commands.filter(({ isAfterWork }) => !isAfterWork);
    const leaseAt = profiler.runner.warm && allowed.includes(LONG_PAUSE) ? own.findIndex(mayTakeLease) : -1;
    for (const command of sampleByKind(own)) {
      // A pause at a read of something that the rival leaves alone is like one at the next command, unless they share memory.
      // The same holds for a write. Recorded tests have many pairs, so their pauses at such writes come after the first pass.
      const isAside = profiler.outline.isPairOnly && command.writes.length > 0 && !conflict(command, rival.access);
      if (command.isWrite) writes.push(pause(command.at, isAside ? "further" : phase));
      else rest.push(pause(command.at, overlap(command.reads, rival.access.writes) ? phase : "further"));
      if (command.isWrite && leaseAt >= 0 && own.indexOf(command) > leaseAt)
        rest.push(pause(command.at, "faults", { name: LONG_PAUSE }));
      // Within a transaction, the pause at its COMMIT does the same.
      if (!canPauseBeforeCommit(command)) continue;
      const task = pause(command.at, isAside ? "further" : phase, { isInside: true });
      inside.push(task);
      if (profiler.runner.warm)
        inside.push(...listPausesBeforeRivalCommit(task, own.slice(0, own.indexOf(command) + 1), rival));
    }
  }
  // Warm processes play `together` many times, so there it comes only if the pauses have found nothing.
  return profiler.runner.warm ? [...writes, ...inside, ...rest, together] : [...writes, together, ...inside, ...rest];
}

export const canPauseBeforeCommit = (command: Command): boolean =>
  command.autocommit === "pausable" && writesRows(command);

/**
 * A pause inside a statement keeps its row locks. If the rival needs one of them at an earlier statement, as for a version column or with FOR UPDATE, it never
 * reaches the statement that races. So the first request waits before its statement, until the rival is inside its own.
 * @param sent the commands of the first request, up to the paused one
 */
function listPausesBeforeRivalCommit(task: Task, sent: readonly Command[], rival: Profile): Task[] {
  const paused = sent.at(-1)!;
  const { isInside: _, ...before } = task.faults[0]!;
  const locking = rival.commands.filter(
    (command) => !command.isAfterWork && overlap(listLocked(command), paused.writes),
  );
  return sampleByKind(locking.slice(1).filter(canPauseBeforeCommit)).map(({ at, kind }) => {
    const nth = at.nth + sent.filter((command) => command.kind === kind).length;
    return { ...task, faults: [before, { ...before, at: { ...at, nth }, isInside: true }] };
  });
}

export const mayTakeLease = ({ words: [name = "", ...args] = [] }: Pick<SeenCommand, "words">): boolean =>
  /^(setnx|eval|fcall)/i.test(name) || (/^set$/i.test(name) && args.slice(2).some((word) => /^nx$/i.test(word)));

/** The rival must fit into the pause, but two pauses in a row must not outlast a lease. On warm processes, events end the pause. */
function choosePauseMs(first: Profile, { timing, shortestTtlMs }: Profile): number {
  const neededMs = Math.max(PAUSE_MS, Math.ceil(timing.answerMs + timing.backgroundMs) + SHORT_MS);
  return Math.max(
    SHORT_MS,
    Math.min(neededMs, MAX_PAUSE_MS, Math.floor(Math.min(first.shortestTtlMs, shortestTtlMs) / 4)),
  );
}

function listFailures(profiler: Profiler, action: string, allowed: readonly CommandFaultName[]): Task[] {
  const { outline, runner } = profiler;
  const { commands, hasCallback } = profiler.profiles.get(action)!;
  const play = (phase: SearchPhase, mode: Mode, faults?: CommandFault[]) =>
    makeTask(profiler, phase, mode, [action], faults);
  const targets = sampleByKind(
    runner.warm ? commands.filter(({ isWrite, isAfterWork }) => isWrite && !isAfterWork) : commands,
  );
  const variants = FAULTS.filter(
    ({ name, worksOnRealProcesses }) => allowed.includes(name) && (worksOnRealProcesses || !runner.warm),
  );
  const faults = variants.flatMap(({ only, worksOnRealProcesses: _, ...variant }) => {
    const isRealKill = runner.warm !== undefined && variant.name === "worker-kill";
    return targets
      .filter((command) => canStrike(variant, command) && isSentTo(only, command))
      .filter(({ isInTransaction }) => !(isRealKill && isInTransaction))
      .map(({ at }) => play(isRealKill ? "kills" : "faults", "retried", [{ ...variant, at }]));
  });
  // A call that an outside service refuses does not arrive, as with `reset`.
  const refused = play("faults", "refused");
  const hosts = allowed.includes("reset") ? outline.hosts : [];
  return [
    ...(outline.idempotent.includes(action) ? [play("itself", "twice")] : []),
    ...(hasCallback ? [play("itself", "early-callback"), play("itself", "double-callback")] : []),
    ...faults,
    ...hosts.map((failingHost) => ({ ...refused, trial: { ...refused.trial, failingHost } })),
  ];
}

/** While the first command is paused, the rival comes as far as one of its own. That one is paused until the first has gone on. */
export function listSecondPauses(task: Task, commands: readonly SeenCommand[]): Task[] {
  const { profiler, trial, faults, phase } = task;
  const [first] = faults;
  if (trial.mode !== "interleaved") return [];
  if (first?.name !== PAUSE || faults.some(({ isInside }) => isInside) || phase === "further") return [];
  const { access } = profiler.profiles.get(trial.actions[0]!)!;
  const matters = (command: SeenCommand) => {
    const own = readAccess(command, profiler.idle.catalog);
    return own.isWrite || conflict(own, access);
  };
  return sampleByKind(commands.filter(({ at }) => profiler.runner.warm || at.process !== first.at.process))
    .filter(matters)
    .map(({ at }) => ({ ...task, stage: "further", faults: [first, { ...first, at, ms: 2 * first.ms! }] }));
}

function isSentTo(server: "redis" | "outside" | undefined, { traits = [] }: Command): boolean {
  if (server === undefined) return true;
  return server === "redis" ? traits.includes("redis") : traits.length === 0;
}

export function sampleByKind<Sent extends SeenCommand>(commands: readonly Sent[]): Sent[] {
  const kinds = [...groupBy(commands, ({ kind }) => kind).values()];
  const kept = new Set(kinds.flatMap((same) => [...same.slice(0, MAX_COMMANDS_PER_KIND - 1), same.at(-1)]));
  return commands.filter((command) => kept.has(command));
}
