// Measures a scenario without faults: what the service does while idle, which commands each action sends, and the
// results of sequential runs.

import { isTelemetryHost } from "../../core/host-names.ts";
import { redactAndTruncate } from "../../core/secrets.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import {
  analyzeDataAccess,
  type DataAccess,
  findLastWriteOrCommit,
  joinAccesses,
  shareAnyResource,
  toTableId,
  writesUnignoredData,
} from "../../service/data/access.ts";
import {
  type Answer,
  type IdleServiceSnapshots,
  isAccepted,
  type Outcome,
  type Row,
} from "../../service/data/outcome.ts";
import { findLongLoops, type LongLoops } from "../../service/host/long-loops.ts";
import { listJobCommands, listQueueFields } from "../../service/queues/job-commands.ts";
import { type ActionTiming, DEFAULT_RUN_SETTINGS, type TestRunSettings } from "../../service/scenario/testbed.ts";
import type { Mode, ScenarioOutline, Schedule } from "../../service/scenario/trial.ts";
import { findDifferences, type RowDiff } from "../judge/compare.ts";
import { type Drift, findNondeterminism, findUnstableTables } from "../judge/drift.ts";
import { dropPeriodicExternalCalls, type IdleActivity, learnIdleActivity } from "../judge/idle.ts";
import type { ComparisonRules, RunVerdict } from "../judge/judge.ts";
import { findVolatileFields } from "../judge/noise.ts";
import type { SequentialRequestOrder } from "../judge/orders.ts";
import { findTimeDifferences } from "../judge/times.ts";
import type { Run, ScenarioRunner, ScheduleRunOptions } from "./runner.ts";

export interface Command extends SeenCommand, DataAccess {
  /**
   * True if the command came after the action's response and its last write, so that it is probably an unrelated poll.
   */
  isAfterWork: boolean;
}

/** The response, timing, database commands and data changes of one action, measured by running it alone. */
export interface ActionProfile {
  answer: Answer;
  timing: ActionTiming;
  commands: Command[];
  /** The commands that a worker sends for the job that this action enqueues. */
  steps: Command[];
  /** The long loops among those steps. Empty unless the worker test runs the job. */
  longLoops: LongLoops;
  access: DataAccess;
  shortestTtlMs: number;
  /** The tables that the action changes in more than ids and timestamps, each prefixed with `table:`. */
  changedTables: string[];
  /** About how many rows the action inserts, updates or deletes. */
  changedRowCount: number;
  /** The tables into which the action inserts. A table is listed once for each inserted row. */
  additions: string[];
  /**
   * The values that the user's `observe` function read back from the service: first without running the action, then
   * after running it.
   */
  reads: Row[];
  hasEffect: boolean;
  hasCallback: boolean;
}

export interface IdleServiceBehaviour extends Pick<IdleServiceSnapshots, "refusals" | "catalog"> {
  kinds: string[];
  activity: IdleActivity;
}

/**
 * Thrown if the service crashes or stops early even without faults, so that there is no expected result to compare
 * other runs with.
 */
export class BaselineFailedError extends Error {
  readonly run: Run;
  /** Replays the failed run with a timeline, for the report. */
  readonly show: () => Promise<Run>;

  constructor(run: Run, show: () => Promise<Run>) {
    super(run.gap ?? run.violation?.message);
    this.run = run;
    this.show = show;
  }
}

async function runOrThrowIfIncomplete(
  play: (options?: ScheduleRunOptions) => Promise<Run>,
): Promise<Run & { outcome: Outcome }> {
  const run = await play();
  if (!run.outcome) throw new BaselineFailedError(run, () => play({ isForReport: true }));
  return { ...run, outcome: run.outcome };
}

/** Thrown if identical sequential runs leave different results. */
export class FlakyRunError extends Error {
  readonly columns: readonly string[];

  constructor(message: string, columns: readonly string[] = []) {
    super(message);
    this.columns = columns;
  }
}

/** Thrown if the data that an action uses could not be restored. The message is ready to show to the user. */
export class RestoreFailedError extends FlakyRunError {}

/**
 * Thrown if an action gets no response even when run alone. The action is then skipped, because every further run would
 * wait for the full timeout.
 */
export class NoResponseError extends Error {}

/**
 * If an action still seems to write this long after its response, it is measured a second time, because the write may
 * have come from an unrelated timer.
 */
const REMEASURE_BACKGROUND_WORK_ABOVE_MS = 100;

export async function profileIdleService(runner: ScenarioRunner, scenario: string): Promise<IdleServiceBehaviour> {
  const schedule: Schedule = { trial: { scenario, mode: "idle", actions: [] }, faults: [] };
  const run = await runOrThrowIfIncomplete((options) => runner.play(schedule, DEFAULT_RUN_SETTINGS, options));
  const { halfMs, refusals, catalog } = run.outcome.idle!;
  const listKinds = (isLate: boolean) =>
    new Set(run.commands.filter(({ atMs = 0 }) => atMs > halfMs === isLate).map(({ kind }) => kind));
  const late = listKinds(true);
  const kinds = [...listKinds(false)].filter((kind) => late.has(kind));
  return { kinds, activity: learnIdleActivity(run.outcome), refusals, catalog };
}

/** Counts the changed rows. An updated row appears as two differences: one missing row and one extra row. */
function countChangedRows(changes: readonly RowDiff[]): number {
  const rows = changes.filter(({ source }) => source === "rows");
  const extra = rows.filter(({ isExtra }) => isExtra).length;
  return Math.max(extra, rows.length - extra);
}

export class Profiler {
  readonly runner: ScenarioRunner;
  readonly outline: ScenarioOutline;
  readonly idle: IdleServiceBehaviour;
  readonly profiles = new Map<string, ActionProfile>();
  /**
   * The commands that the service sends without any request or job, such as polls and heartbeats, with their values
   * stripped.
   */
  readonly backgroundKinds: Set<string>;
  /**
   * The names of all tables, external endpoints and `observe` results seen so far, used to warn about `ignore` entries
   * that match nothing.
   */
  readonly seenNames = new Set<string>();
  /** For each action, a shorter time to wait for background work, if an earlier run has shown that none comes later. */
  readonly shortWindowsMs = new Map<string, number | undefined>();
  private readonly timings: Record<string, ActionTiming> = {};
  private readonly baselines = new Map<string, Outcome[]>();
  private readonly commandsOf = new WeakMap<Outcome, readonly SeenCommand[]>();
  /** The tables, keys and hosts that the scenario's actions write. */
  private readonly writes: string[] = [];
  /** Whether a request got a 429 or no response, unlike in the user's tests. */
  private wasExhausted = false;
  private readonly driftingTables = new Set<string>();

  constructor(runner: ScenarioRunner, outline: ScenarioOutline, idle: IdleServiceBehaviour) {
    this.runner = runner;
    this.outline = outline;
    this.idle = idle;
    this.backgroundKinds = new Set(idle.kinds);
  }

  get rules(): Pick<ComparisonRules, "ignored" | "noise"> {
    const { tables, fields } = this.idle.activity;
    return { ignored: [...this.outline.ignore, ...tables, ...this.timerTables], noise: fields };
  }

  /**
   * The tables that vary between identical runs although no action writes them. They are assumed to be written by
   * infrequent timers, and are not compared.
   */
  get timerTables(): string[] {
    return [...this.driftingTables].filter((table) => !this.isWritten(table));
  }

  get ignoredTables(): string[] {
    return this.rules.ignored.filter((name) => Object.hasOwn(this.idle.catalog.tables, name));
  }

  isWritten(table: string): boolean {
    return this.writes.includes(toTableId(table));
  }

  /**
   * Whether only tables that no action writes have unexpected data, which points to a background timer instead of a
   * race.
   */
  isCausedByTimer({ nearest: { data, statuses } }: RunVerdict): boolean {
    return (
      statuses.length === 0 &&
      data.length > 0 &&
      data.every(({ source, table }) => source === "rows" && !this.isWritten(table))
    );
  }

  /**
   * Lists the tables and columns of the queue that holds the action's job. A queue logs each delivery, so they are
   * ignored when a job is delivered twice on purpose.
   */
  listQueueFields(action: string): string[] {
    const { job } = this.timings[action] ?? {};
    return job ? listQueueFields(job, this.idle.catalog) : [];
  }

  awaitsPolls(actions: readonly string[]): boolean {
    return actions.some((action) => this.timings[action]?.polls?.length);
  }

  private checkForDrift(runs: readonly Outcome[]): Drift | undefined {
    if (!this.runner.warm || !findNondeterminism(runs, this.rules)) return undefined;
    // Blame a varying table on a background timer only if some SQL statement wrote it by name. Otherwise a database
    // trigger that the action fired may be the writer.
    const commands = runs.flatMap((run) => this.commandsOf.get(run)!);
    const { writes } = joinAccesses(commands.map((command) => analyzeDataAccess(command, this.idle.catalog)));
    for (const table of findUnstableTables(runs, this.rules))
      if (writes.includes(toTableId(table))) this.driftingTables.add(table);
    return findNondeterminism(runs, this.rules);
  }

  async play(schedule: Schedule, hints?: Partial<TestRunSettings>, options?: ScheduleRunOptions): Promise<Run> {
    const { timings, idle } = this;
    const { comparedKeys } = this.outline;
    const run = await this.runner.play(schedule, { timings, idleKinds: idle.kinds, comparedKeys, ...hints }, options);
    this.checkRestore(run);
    this.wasExhausted ||= run.outcome?.answers[0]?.status === 429 && this.outline.recorded?.status !== 429;
    for (const kind of run.routineKinds ?? []) this.backgroundKinds.add(kind);
    for (const name of Object.keys(run.outcome?.tables ?? {})) this.seenNames.add(name);
    return { ...run, outcome: run.outcome && dropPeriodicExternalCalls(run.outcome, idle.activity) };
  }

  /** Checks that the reset restored every table that the actions use. @throws RestoreFailedError */
  private checkRestore({ unrestored, commands }: Run): void {
    const { tables = [], databases = [] } = unrestored ?? {};
    if (databases.length > 0)
      throw new RestoreFailedError(
        `The database ${databases[0]} was dropped and recreated, so its earlier rows could not be restored. Empty its tables instead.`,
      );
    if (tables.length === 0) return;
    const { reads, writes } = joinAccesses([
      ...[...this.profiles.values()].map(({ access }) => access),
      ...commands.map((command) => analyzeDataAccess(command, this.idle.catalog)),
    ]);
    const used = tables.filter((table) => shareAnyResource([toTableId(table)], [...reads, ...writes]));
    if (used.length > 0)
      throw new RestoreFailedError(
        `The rows of ${redactAndTruncate(used.join(", "), 200)} could not be restored. A table was dropped, renamed or altered, or was written while Holdfast's triggers were disabled.`,
      );
  }

  /**
   * Runs the actions without injecting faults.
   * @throws BaselineFailedError if the run ends early, for example by a crash
   */
  private async playWithoutFaults(
    mode: Mode,
    actions: readonly string[],
    variant?: number,
    hints?: Partial<TestRunSettings>,
  ) {
    const trial = { scenario: this.outline.name, mode, actions };
    const run = await runOrThrowIfIncomplete((options) => this.play({ trial, faults: [], variant }, hints, options));
    if (this.runner.warm) this.commandsOf.set(run.outcome, run.commands);
    if (!this.outline.recorded || run.outcome.answers[0]?.status !== 0) return run;
    this.wasExhausted = true;
    if (mode === "profiling") return run;
    // The service has stopped responding. As a baseline, this run would let a race pass that also got no response.
    await this.runner.warm?.restart();
    throw new FlakyRunError("got a response at first, and none later");
  }

  /**
   * Runs an action alone to record its commands, timing and data changes. Throws if the service crashes, does not
   * respond, or behaves nondeterministically.
   * @throws BaselineFailedError, FlakyRunError, NoResponseError
   */
  async profileAction(action: string): Promise<ActionProfile> {
    const { warm } = this.runner;
    this.wasExhausted = false;
    const attempt = this.measureAction(action);
    await attempt.catch(() => {});
    if (!warm || !this.outline.recorded || !this.wasExhausted) return await attempt;
    // Tests of other routes may have exhausted an in-memory rate limiter or a connection pool, so restart the service
    // and measure again.
    this.profiles.delete(action);
    await warm.restart();
    return await this.measureAction(action);
  }

  private async measureAction(action: string): Promise<ActionProfile> {
    const { warm } = this.runner;
    let profiled = await this.runProfilingTrial(action);
    // If the service sent a command after its response although we waited only briefly, more may follow. Measure again
    // with the full wait.
    const isLate = ({ atMs = 0 }: Command) => atMs > profiled.outcome.profiling!.answeredMs;
    if (this.shortWindowsMs.get(action) !== undefined && profiled.commands.some(isLate)) {
      this.shortWindowsMs.delete(action);
      profiled = await this.runProfilingTrial(action);
    }
    if (warm && profiled.outcome.answers[0]!.status === 0) {
      // Restart the service, because the hanging request could hold a lock or write during a later test run.
      await warm.restart();
      throw new NoResponseError(
        `Even when sent alone, the request got no response within ${formatMilliseconds(profiled.timing.answerMs)}.`,
      );
    }
    if (warm && !this.outline.isJob && profiled.timing.backgroundMs > REMEASURE_BACKGROUND_WORK_ABOVE_MS) {
      const again = await this.runProfilingTrial(action, profiled.commands);
      if (again.timing.backgroundMs < profiled.timing.backgroundMs / 2) profiled = again;
    }
    const own = profiled.commands.filter(({ isAfterWork }) => !isAfterWork);
    this.timings[action] = {
      ...profiled.timing,
      ...(warm && { polls: this.findPolls(profiled.commands, profiled.timing) }),
    };
    this.writes.push(...joinAccesses(own).writes);
    // Send the request to every service process, and to one of them twice. State that a process keeps in memory then
    // shows up as differing results.
    const alone = await this.findBaselines({ mode: "serial", actions: [action] }, Math.max(2, warm?.servers ?? 0));
    const drift = this.checkForDrift([profiled.outcome, ...alone]);
    if (drift) throw new FlakyRunError(drift.message, drift.columns);
    const none = await this.findBaselines({ mode: "serial", actions: [] }, 2);
    const masks = { ...this.rules, noise: new Set([...findVolatileFields([alone, none]), ...this.rules.noise]) };
    const changes = findDifferences(alone[0]!, none[0]!, masks);
    // Also count every table that changed as written, because cascades and triggers write tables that no statement
    // names.
    const writes = [...new Set(changes.filter(({ source }) => source === "rows").map(({ table }) => toTableId(table)))];
    this.writes.push(...writes);
    // Keep only the commands that the action sends every time. Its first call also fills caches and opens connections,
    // which later calls do not.
    const places = alone.map((run) => new Set(this.commandsOf.get(run)?.map(toCommandKey)));
    const comesAgain = (command: Command) => places.every((sent) => sent.has(toCommandKey(command)));
    const commands = warm ? profiled.commands.filter(comesAgain) : profiled.commands;
    const { job } = profiled.timing;
    const ofJob = commands.filter(({ isAfterWork, kind }) => !isAfterWork && !this.idle.kinds.includes(kind));
    const tablesWithLosses = new Set(changes.filter(({ isExtra }) => !isExtra).map(({ table }) => table));
    const steps = job ? listJobCommands(ofJob, job, this.idle.catalog) : [];
    const profile = {
      ...profiled,
      commands,
      steps,
      longLoops: findLongLoops(this.outline.isJob ? steps : []),
      answer: alone[0]!.answers[0]!,
      access: joinAccesses([...own, { reads: [], writes, isWrite: false }]),
      changedTables: writes,
      changedRowCount: countChangedRows(changes),
      additions: changes.map(({ table }) => table).filter((table) => !tablesWithLosses.has(table)),
      reads: [none[0]!, alone[0]!].flatMap(({ tables }) => tables.observe?.rows ?? []),
      hasEffect:
        changes.length > 0 ||
        findTimeDifferences(alone[0]!, none[0]!, none, masks).length > 0 ||
        (await this.isSingleUse(action)),
    };
    this.profiles.set(action, profile);
    return profile;
  }

  /**
   * Whether sending the request a second time is rejected, as with a one-time token. That proves that it changes
   * something, even if no compared data shows it.
   */
  private async isSingleUse(action: string): Promise<boolean> {
    if (!this.outline.recorded?.hasWritten) return false;
    const twice = await this.findBaselines({ mode: "serial", actions: [action, action] }, 2);
    return twice.every(({ answers: [first, second] }) => isAccepted(first!) && !isAccepted(second!));
  }

  /** Finds the service's polling queries that pick up an action's writes, as an outbox relay does. */
  private findPolls(commands: readonly Command[], { backgroundMs }: ActionTiming): string[] {
    const isIdle = ({ kind }: Command) => this.idle.kinds.includes(kind);
    const { writes } = joinAccesses(commands.filter((command) => !command.isAfterWork && !isIdle(command)));
    const matters = (poll: Command) => backgroundMs > 0 || writesUnignoredData(poll, this.ignoredTables);
    const polls = commands.filter(
      (one) => isIdle(one) && one.sql && shareAnyResource(one.reads, writes) && matters(one),
    );
    return [...new Set(polls.map(({ kind }) => kind))];
  }

  /**
   * Runs an action alone and times it. Writes that a previous run (`earlier`) did not send are attributed to background
   * timers.
   */
  private async runProfilingTrial(action: string, earlier?: readonly Command[]) {
    const {
      outcome,
      commands: seen,
      times,
    } = await this.playWithoutFaults("profiling", [action], undefined, {
      backgroundWindowMs: this.shortWindowsMs.get(action),
    });
    const { sentMs, answeredMs, hasCallback, job } = outcome.profiling!;
    const sent = seen
      .filter(({ kind }) => !isTelemetryHost(kind))
      .map((command) => ({ ...command, ...analyzeDataAccess(command, this.idle.catalog) }));
    const writes = sent.filter(
      ({ isWrite, kind }) =>
        isWrite && !this.backgroundKinds.has(kind) && (earlier?.some((other) => other.kind === kind) ?? true),
    );
    const lastWrite = this.runner.warm ? findLastWriteOrCommit(writes, this.ignoredTables) : writes.at(-1);
    const endMs = Math.max(answeredMs, lastWrite?.atMs ?? 0, job?.lastEffectMs ?? 0);
    return {
      outcome,
      hasCallback,
      timing: { answerMs: answeredMs - sentMs, backgroundMs: job?.idleMs ?? endMs - answeredMs, ...(job && { job }) },
      commands: sent.map((command): Command => ({ ...command, isAfterWork: command.atMs! > endMs })),
      shortestTtlMs: Math.min(...(times?.ttlsMs ?? [])),
    };
  }

  /**
   * Returns at least `count` results of running the actions sequentially, cached where possible. "one more" forces a
   * new run.
   * @param probe an action to call once more at the end of each run
   * @throws BaselineFailedError, FlakyRunError
   */
  async findBaselines(
    { mode, actions }: SequentialRequestOrder,
    count: number | "one more",
    probe?: string,
  ): Promise<Outcome[]> {
    const { warm } = this.runner;
    await warm?.prepare(this.outline.name);
    const key = JSON.stringify([warm?.generation, mode, actions, probe]);
    const known = this.baselines.getOrInsertComputed(key, (): Outcome[] => []);
    const wanted = count === "one more" ? Math.max(2, known.length + 1) : count;
    if (known.length >= wanted) return known;
    while (known.length < wanted)
      known.push((await this.playWithoutFaults(mode, actions, known.length, { probe })).outcome);
    if (known.length > MAX_CACHED_SEQUENTIAL_RUNS) known.splice(1, 1);
    const drift = this.checkForDrift(known);
    if (!drift) return known;
    this.baselines.delete(key);
    throw new FlakyRunError(drift.message, drift.columns);
  }
}

const MAX_CACHED_SEQUENTIAL_RUNS = 4;

const toCommandKey = ({ kind, at }: SeenCommand): string => `${kind} ${at.nth}`;
