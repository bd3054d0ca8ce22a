import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import type { ScenarioLock } from "../../contracts/scenario.ts";
import { loadStartNs } from "../../history/fault-windows.ts";
import { expiryNsOf, findLastKeyChange } from "../../history/keys.ts";
import { indexRoundEvents, type JobExecution } from "../../history/round-index.ts";
import { type CommandEvent, isCommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import { findKeys, readTtlMs } from "../../redis/commands.ts";
import { findingTag } from "../../results/causes.ts";
import type { Contrast } from "../../results/explore-schema.ts";
import type { FaultTimeSpan } from "../../results/matrix-schema.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { LockRound } from "../checks/round.ts";
import { acquiresDuring } from "../checks/trace.ts";
import { selectTimelineFaults } from "../matrix/judge-cell.ts";
import type { SuspiciousRequest } from "./aimed-at-warnings.ts";
import { contentionSchedule } from "./aimed-schedules.ts";
import { type FirstLockHolder, MAX_GAP_WITHIN_CALL_MS } from "./faults-at-commands.ts";
import { type LingeringLockState, listLingeringLockState } from "./leftovers.ts";
import { type LockTimings, observeLockTimings } from "./own-times.ts";
import type { ExecutedSchedule, SchedulePlayer } from "./play.ts";
import type { SuspiciousMoment } from "./random-schedules.ts";
import { LONG_JOB_SCHEDULE } from "./schedule.ts";

// Summarizes a schedule's run for the search. The full event history stays in the subprocess that ran the schedule.

export interface ScheduleOutcome extends Omit<ExecutedSchedule, "round" | "leftovers"> {
  aftereffects?: LingeringLockState[];
  /** The nearest schedule that passes. Only a run that explains its findings looks for it. */
  contrast?: Contrast | undefined;
  /** The sequence of lock calls and their outcomes, as a coverage key. Undefined if no worker acquired the lock. */
  order: string | undefined;
  /** The names of the commands that the lock sent. */
  commands: string[];
  /**
   * For each kind of finding, the times at which a follow-up schedule should add a competing acquire, to try to break
   * mutual exclusion.
   */
  moments: Record<string, SuspiciousMoment[]>;
  /** By warning tag: the Redis command that caused the warning, if any. */
  targets: Record<string, SuspiciousRequest | undefined>;
  /** The start and end of each fault, for a finding's timeline. */
  faults: FaultTimeSpan[];
}

export function summarizeScheduleRun({ round, leftovers, ...judged }: ExecutedSchedule): ScheduleOutcome {
  const { findings, warnings } = judged;
  const { armRound } = round.index;
  return {
    aftereffects: listLingeringLockState(round, leftovers),
    order: takeOverOrder(armRound),
    commands: [...new Set(commandsOf(round).map(nameOfCommand))],
    moments: Object.fromEntries([...findings, ...warnings].map((one) => [findingTag(one), momentsOf(one, armRound)])),
    targets: Object.fromEntries(warnings.map((one) => [findingTag(one), targetOf(one, round)])),
    faults: findings.length === 0 ? [] : selectTimelineFaults([armRound], Number.POSITIVE_INFINITY),
    ...judged,
  };
}

/** A lock's behavior in the initial probe runs, from which the search derives its schedules. */
export interface ObservedLockBehavior {
  /** Who renews the lock while a job runs. */
  renewal: LockCapabilities["renewal"];
  /** The first worker to acquire the lock, and its commands. Undefined if none did. */
  holder: FirstLockHolder | undefined;
  /** The TTL that the lock gave its key, if it chooses the TTL itself. Otherwise 0. */
  ownLeaseMs: number;
  ownTimes: LockTimings;
  /** What the search cannot test, and settings that look wrong, as sentences. */
  warnings: Warning[];
  /** Why the lock cannot pass even if no defect is found. */
  doubt: string | undefined;
}

export async function observeLock(lock: ScenarioLock, play: SchedulePlayer): Promise<ObservedLockBehavior> {
  const { renewal, warnings } = await observeRenewal(lock, play);
  const { round } = (await play(contentionSchedule(withRenewalMode(lock, renewal))))!;
  return {
    renewal,
    holder: findFirstHolder(round),
    ownLeaseMs: round.chosenTtlMs ?? 0,
    ownTimes: await observeLockTimings(round, play),
    warnings: [...warnings, ...warnOfShortLease(round, renewal)],
    doubt: whyInconclusive(round),
  };
}

/**
 * Warns of a fixed TTL below one second. A job that outlasts its TTL does not fail the search, so no check reports this
 * mistake.
 */
function warnOfShortLease({ chosenTtlMs, capabilities }: LockRound, renewal: LockCapabilities["renewal"]): Warning[] {
  if (!chosenTtlMs || chosenTtlMs >= 1_000 || capabilities.keepsTtl || renewal !== "none") return [];
  return [
    warning(
      "lock: short TTL",
      `The lock's TTL is only ${chosenTtlMs} ms, so it does not protect a longer job. Check the unit: PX takes milliseconds, and EX takes seconds.`,
    ),
  ];
}

export const withRenewalMode = (lock: ScenarioLock, renewal: ObservedLockBehavior["renewal"]): ScenarioLock => ({
  ...lock,
  capabilities: { ...lock.capabilities, renewal },
});

/**
 * Explains that the search is inconclusive if every release failed, since a lock that never frees its key is barely
 * tested.
 */
export function whyInconclusive({ index }: LockRound): string | undefined {
  const releases = index.armRound.events.filter(({ op, phase }) => op === "release" && phase !== "invoke");
  if (releases.length === 0 || releases.some(({ error }) => error === undefined)) return undefined;
  return `Every release of the lock failed, even without faults: ${releases[0]!.error}`;
}

/**
 * Runs one job that outlives the lease. This shows whether the lock renews itself, and whether it can tell the job of a
 * loss.
 */
async function observeRenewal(
  lock: ScenarioLock,
  play: SchedulePlayer,
): Promise<Pick<ObservedLockBehavior, "renewal" | "warnings">> {
  if (lock.capabilities.renewal === "manual") return { renewal: "manual", warnings: [] };
  const { holds, renewal, capabilities } = (await play(LONG_JOB_SCHEDULE))!.round;
  if (holds.length === 0) return { renewal, warnings: [] };
  const canTell = capabilities.tellsLoss || holds.some(({ acquire }) => acquire.end.detail?.watchesLease === true);
  return { renewal, warnings: renewal === "auto" && !canTell ? [LOSS_NOT_TOLD] : [] };
}

const LOSS_NOT_TOLD = warning(
  "lock: job is not told of a loss",
  "This lock renews its key, but cannot tell a job that the lock is lost. Call work(signal) with an AbortSignal, and abort it when no renewal " +
    "has succeeded for almost one TTL. The search will then test that signal too.",
);

export function findFirstHolder(round: LockRound): FirstLockHolder | undefined {
  const { index } = round;
  const grant = index.armRound.events.find(({ op, phase }) => op === "acquire" && phase === "ok");
  if (!grant) return undefined;
  const { worker, execution = "" } = grant;
  const releasedNs = index.executions.get(execution)?.releases[0]?.end?.atNs ?? Number.POSITIVE_INFINITY;
  const listCommands = (sender: number, untilNs: number): FirstLockHolder["commands"] =>
    commandsOf(round)
      .filter(({ detail, atNs }) => detail.worker === sender && atNs <= untilNs)
      .map((event) => ({ name: nameOfCommand(event), atMs: Math.floor((event.atNs - loadStartNs(index)) / 1e6) }));
  const contest = index.armRound.events.find(
    (event) => event.op === "acquire" && event.worker !== worker && event.atNs < releasedNs,
  );
  const ttlsMs = index.trace
    .filter(isCommandEvent)
    .map(({ detail: { command, args, serverMs } }) => readTtlMs(command, args, serverMs) ?? 0);
  return {
    worker,
    commands: listCommands(worker, releasedNs),
    longestTtlMs: Math.ceil(Math.max(0, ...ttlsMs)),
    acquiresInSteps: acquiresInSteps(round) || undefined,
    rival: contest && {
      worker: contest.worker,
      commands: listCommands(contest.worker, contest.atNs + MAX_GAP_WITHIN_CALL_MS * 1e6),
    },
  };
}

function acquiresInSteps(round: LockRound): boolean {
  const commands = commandsOf(round);
  return acquiresDuring(round.index)({ startNs: 0, endNs: Number.POSITIVE_INFINITY }).some(
    ({ execution, startNs, endNs }) => {
      const own = commands.filter(
        ({ atNs, detail }) => detail.worker === execution.worker && atNs >= startNs && atNs <= endNs,
      );
      return new Set(own.map((event) => `${nameOfCommand(event)} ${event.detail.physicalKey}`)).size > 1;
    },
  );
}

/**
 * Chooses when a competing acquire is most likely to turn a finding into a violation: when the holder's lease ends, or
 * else at the finding's last two events.
 */
function momentsOf({ evidence }: Finding, round: ArmRound): SuspiciousMoment[] {
  const startNs = loadStartNs(indexRoundEvents(round));
  const lease = evidence.find(({ promiseEndsAtNs }) => promiseEndsAtNs !== undefined);
  const moments = lease ? [{ atNs: lease.promiseEndsAtNs!, detail: undefined }] : evidence.slice(-2);
  return moments.map(({ atNs, detail }) => {
    const holders = new Set<string>();
    for (const { op, phase, job = "", atNs: thenNs } of round.events) {
      if (thenNs > atNs) break;
      if (op === "acquire" && phase === "ok") holders.add(job);
      if (op === "release" && phase === "invoke") holders.delete(job);
    }
    const { command, worker } = (detail ?? {}) as { command?: string; worker?: number };
    const sent = command === undefined || worker === undefined ? undefined : { command, worker };
    return { atMs: Math.max(0, Math.floor((atNs - startNs) / 1e6)), holders: [...holders], sent };
  });
}

/** Finds the client request behind a warning's last annotated Redis command, or else behind its last command. */
function targetOf({ evidence }: Finding, round: LockRound): SuspiciousRequest | undefined {
  const commands = evidence.filter(({ detail }) => detail?.kind === "command" && detail.worker !== undefined);
  const shown = commands.findLast(({ note }) => note !== undefined) ?? commands.at(-1);
  const worker = shown?.detail?.worker as number;
  const own = commandsOf(round).filter(({ detail }) => detail.worker === worker);
  const request = shown && own.findLast(({ atNs, detail }) => atNs <= shown.atNs && detail.node === shown.detail?.node);
  const asking = [...round.index.executions.values()].find(({ key }) => key === shown?.key);
  if (!request || !asking) return undefined;
  const { atNs } = request;
  const msOf = (ns: number) => Math.max(0, Math.floor((ns - loadStartNs(round.index)) / 1e6));
  const name = nameOfCommand(request);
  const before = round.entriesNamed(shown.key ?? "").filter(({ startNs }) => startNs < atNs);
  const endsNs = before.map((entry) =>
    entry.endNs < atNs ? entry.endNs : expiryNsOf(findLastKeyChange(entry, atNs - 1)),
  );
  const jobNumbers = round.holds.flatMap(({ startNs, execution }) => (startNs <= atNs ? numberOfJob(execution) : []));
  return {
    name,
    worker,
    job: numberOfJob(asking),
    atMs: msOf(atNs),
    earlierMs: own
      .filter((other) => other.atNs < atNs && nameOfCommand(other) === name)
      .map((other) => msOf(other.atNs)),
    freeAtMs: msOf(Math.max(0, ...endsNs)),
    lastGrantedJob: Math.max(0, ...jobNumbers),
    leaseMs: round.ttlMs,
  };
}

/** Parses the 1-based number from a job name such as `j1`. */
const numberOfJob = ({ job }: JobExecution): number => Number(job?.slice(1));

/** The commands that the lock sent, without those inside scripts. The trace has a command once for each of its keys. */
const commandsOf = ({ trace }: LockRound): CommandEvent[] =>
  trace
    .filter(isDirectClientCommand)
    .filter(
      ({ detail: { command, args, physicalKey } }) =>
        physicalKey === (findKeys(command, args)[0] ?? "") && !/^(MULTI|EXEC|DISCARD|UNWATCH)$/.test(command),
    );

/** Returns a traced Redis command's name, treating EVALSHA as EVAL. */
const nameOfCommand = ({ detail }: HistoryEvent): string =>
  detail?.command === "EVALSHA" ? "EVAL" : String(detail?.command);

function takeOverOrder({ events }: ArmRound): string | undefined {
  let order = "";
  for (const { op, phase, worker, outcome } of events) {
    if (phase !== "invoke" && (op === "acquire" || op === "release" || op === "lost" || op === "extend"))
      order += `${op}${worker}${outcome} `;
  }
  return order.includes("granted") ? order : undefined;
}
