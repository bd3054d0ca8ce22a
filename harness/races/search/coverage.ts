// Tracks which planned races and faults were really injected, so that a check cannot pass without having been
// exercised.

import { createHash } from "node:crypto";
import { ATOMIC, IDEMPOTENT, SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { redactAndTruncate } from "../../core/secrets.ts";
import type { Shard } from "../../results/shards.ts";
import type { SearchResultAggregator } from "../../search/tally.ts";
import { shareAnyResource, toTableId } from "../../service/data/access.ts";
import { type Answer, isServerError, isSuccess } from "../../service/data/outcome.ts";
import type { RecordedRequestInfo } from "../../service/scenario/trial.ts";
import { isRedelivered, LONG_PAUSE, prefixWithScenarioName } from "../../service/scenario/trial.ts";
import { findTestedProperty } from "./finding.ts";
import type { ActionProfile } from "./profiler.ts";
import { FlakyRunError, type Profiler, RestoreFailedError } from "./profiler.ts";
import type { Run } from "./runner.ts";
import type { SearchTask } from "./schedules.ts";

/**
 * Returns a label for the action or pair of actions that a test case covers, such as "pay + refund". Sharded runs split
 * their work by this label.
 */
export const formatActionNames = ({ trial }: SearchTask): string =>
  prefixWithScenarioName(trial.scenario, [...new Set(trial.actions)].sort().join(" + "));

/**
 * Selects this machine's part of a `--shard` run by hashing action names, which are the same everywhere. An empty shard
 * repeats the first actions, to have a verdict.
 */
export function selectShardTasks(tasks: SearchTask[], shard: Shard | undefined): SearchTask[] {
  if (!shard) return tasks;
  const name = (task: SearchTask) =>
    `${task.profiler.outline.recorded ? "" : findTestedProperty(task.trial)} ${formatActionNames(task)}`;
  const own = tasks.filter(
    (task) => createHash("sha1").update(name(task)).digest().readUInt32BE() % shard.count === shard.index,
  );
  return own.length > 0 ? own : tasks.filter((task) => name(task) === name(tasks[0]!));
}

/**
 * Drops the runs that target a command which the idle service sends too, unless there are no others. Such a command
 * meets a request only by chance.
 */
function withoutHeartbeats(tasks: SearchTask[]): SearchTask[] {
  const ofRequest = tasks.filter(({ faults, profiler }) =>
    faults.every(({ at }) => !profiler.idle.kinds.includes(`${at.process} ${at.command}`)),
  );
  return ofRequest.length > 0 ? ofRequest : tasks;
}

const NONDETERMINISM_HINT =
  "The service either behaves randomly, or keeps state that Holdfast cannot reset, for example in memory or on disk.";

function explainDrift({ outline }: Profiler, { columns }: FlakyRunError): string {
  if (outline.recorded) return NONDETERMINISM_HINT;
  if (!outline.isJob || columns.length === 0)
    return `${NONDETERMINISM_HINT} Disable that state for this run, or list irrelevant tables and columns in the scenario's \`ignore\`.`;
  return `A cache in the worker's memory can cause that, so disable any for this run. If the value may vary, as a duration does, pass --scenario a file with: export default { ignore: ${JSON.stringify(columns)} }`;
}

const JOB_WITHOUT_EFFECT_MESSAGE =
  "After the data was restored, the job had no visible effect. The worker may remember finished jobs in memory, in a file or in another database.";

export const CHANGES_ONLY_UNCOMPARED_DATA =
  "The request changes only data that is not compared, such as keys with a TTL, times or tokens.";

/** A request that no longer writes to the tables that it changed in the tests has not been tested. */
function explainRequestWithoutEffect(
  { changedFields }: RecordedRequestInfo,
  profiles: readonly ActionProfile[],
): string {
  const tables = changedFields.flatMap((field) => field.split(".")).map(toTableId);
  const writesAgain = tables.length === 0 || profiles.some(({ access }) => shareAnyResource(tables, access.writes));
  return writesAgain
    ? CHANGES_ONLY_UNCOMPARED_DATA
    : "The request changed rows in the tests, but not when it was repeated. The service may remember it in memory.";
}

export class Coverage {
  /** For each scenario, the actions that could not be tested, each with its reason. */
  private readonly reasons = new Map<Profiler, Map<string, string>>();
  private readonly planned: SearchTask[] = [];
  private readonly tried = new Set<SearchTask>();
  private readonly succeeded = new Set<string>();
  /** For each job that could not be delivered twice, the reason. */
  readonly untestedJobs = new Map<string, string>();
  /**
   * The test runs whose planned pause or fault was not injected, because the service never sent the targeted command.
   */
  readonly missed = new Set<SearchTask>();

  plan(tasks: readonly SearchTask[]): void {
    // Select the runs that a pass requires. External errors and lock expiry are optional, because an action may call no
    // external service and hold no lock.
    const isNeeded = ({ phase, trial, faults }: SearchTask) =>
      phase !== "further" &&
      trial.mode !== "refused" &&
      trial.mode !== "redelivered-late" &&
      faults[0]?.name !== LONG_PAUSE;
    this.planned.push(...tasks.filter(isNeeded));
  }

  /** Records a run, and returns whether its planned pause or fault was really injected. */
  noteRun(task: SearchTask, { struck, outcome }: Run): boolean {
    const { trial, faults } = task;
    for (const answer of outcome?.answers.filter(isSuccess) ?? [])
      this.succeeded.add(prefixWithScenarioName(trial.scenario, answer.action));
    const needsStub = trial.mode === "refused" || trial.mode.endsWith("-callback");
    const cameAgain = !isRedelivered(trial) || !["not taken", "needless"].includes(outcome?.redelivery ?? "not taken");
    const isComplete = struck.length === faults.length && cameAgain && outcome?.wasClaimContested !== false;
    const wasInjected = needsStub ? outcome?.hasStubFault === true : isComplete;
    // A run with two planned pauses is a coverage gap only if neither happened. A correct lock may keep the other
    // request from reaching the second pause.
    if (!wasInjected && struck.length === 0 && this.planned.includes(task)) this.missed.add(task);
    if (wasInjected && outcome) this.tried.add(task);
    return this.tried.has(task);
  }

  leaveOut(profiler: Profiler, action: string, reason: string): void {
    const reasons = this.reasons.get(profiler) ?? new Map<string, string>();
    if (!reasons.has(action)) this.reasons.set(profiler, reasons.set(action, reason));
  }

  noteDrift(profiler: Profiler, action: string, drift: FlakyRunError): void {
    if (drift instanceof RestoreFailedError) return void this.leaveOut(profiler, action, drift.message);
    this.leaveOut(profiler, action, `On the same data, it ${drift.message}. ${explainDrift(profiler, drift)}`);
  }

  findReason(profiler: Profiler, actions: readonly string[] = profiler.outline.actions): string | undefined {
    return actions.map((action) => this.reasons.get(profiler)?.get(action)).find(Boolean);
  }

  /**
   * Marks actions as not tested if running them alone changed no data, or gave a different status than in the user's
   * tests.
   */
  checkProfiles(profiler: Profiler): void {
    const { profiles, outline, idle } = profiler;
    const all = [...profiles.values()];
    const problems = [
      ...idle.refusals,
      ...all.flatMap(({ answer }) => (isSuccess(answer) ? [] : describeFailure(answer))),
    ];
    const next =
      problems.join(" ") || "If the service keeps its state in Redis, read it in the scenario's observe function.";
    // Look for a request in the scenario's `observe` function that always fails. A 404 is allowed, as it may check that
    // something does not exist.
    const failed = listFailedReadStatuses(profiler).find((status) => status !== 404);
    if (failed !== undefined)
      this.leaveOut(
        profiler,
        "observe",
        `A request in the scenario's observe function always gets status ${failed || "no answer"}, so its data was not compared.`,
      );
    for (const [action, { answer }] of profiles) {
      const { status } = (!outline.isPairOnly && outline.recorded) || answer;
      if (answer.status !== status)
        this.noteDrift(profiler, action, new FlakyRunError(`got ${status} in the tests, and ${answer.status} later`));
      if (all.some(({ hasEffect }) => hasEffect)) continue;
      const reason = outline.isJob
        ? JOB_WITHOUT_EFFECT_MESSAGE
        : outline.recorded
          ? explainRequestWithoutEffect(outline.recorded, all)
          : `No action of the scenario "${outline.name}" changes a row, calls a stub or changes what observe() reads, so nothing was tested. ${next}`;
      this.leaveOut(profiler, action, reason);
    }
  }

  /**
   * Marks actions that never succeeded as not tested, since a request that always fails passes trivially. Call this
   * after all races have run.
   */
  checkAnswers(profiler: Profiler): void {
    for (const [action, { answer, hasEffect }] of profiler.profiles) {
      const works = isSuccess(answer) || (hasEffect && !isServerError(answer));
      if (!works && !this.succeeded.has(prefixWithScenarioName(profiler.outline.name, action)))
        this.leaveOut(profiler, action, `The action never succeeded. ${describeFailure(answer)}`);
    }
  }

  /**
   * Tells for each action or pair whether it counts as tested: at least half of its attempted pauses or faults were
   * injected. Unpaused runs count only if no pause exists.
   */
  listTried(property: string, isWanted: (task: SearchTask) => boolean = () => true): Record<string, boolean> {
    const own = this.planned.filter(
      (task) =>
        findTestedProperty(task.trial) === property &&
        isWanted(task) &&
        !this.findReason(task.profiler, task.trial.actions),
    );
    const entries = [...Map.groupBy(own, formatActionNames)].map(([name, tasks]) => {
      const pauses = tasks.filter(({ faults }) => faults.length > 0 && property !== ATOMIC);
      const counted = withoutHeartbeats(pauses.length > 0 ? pauses : tasks);
      const countIn = (set: Set<SearchTask>) => counted.filter((task) => set.has(task)).length;
      return [name, countIn(this.tried) >= Math.max(1, countIn(this.missed))];
    });
    return Object.fromEntries(entries);
  }

  /**
   * Records which races and faults were tested. If the user's `--schedules` limit ended the search (`isCutShort`), a
   * pass needs each action but not each pair.
   */
  addEvidence(tally: SearchResultAggregator, isCutShort: boolean): void {
    const pairs = this.listTried(
      SERIALIZABLE,
      (task) => !isCutShort || task.phase === "itself" || this.tried.has(task),
    );
    const actions = this.listTried(ATOMIC);
    if (Object.keys(pairs).length > 0)
      tally.addSupport(SERIALIZABLE, { claim: "scenario: serializable", evidence: { pairs } });
    if (Object.keys(actions).length > 0) tally.addSupport(ATOMIC, { claim: "scenario: atomic", evidence: { actions } });
    const jobs = this.listTried(IDEMPOTENT, (task) => !this.untestedJobs.has(formatActionNames(task)));
    if (Object.keys(jobs).length > 0)
      tally.addSupport(IDEMPOTENT, { claim: "scenario: idempotent", evidence: { jobs } });
    for (const [{ outline }, reasons] of this.reasons)
      for (const [reason, same] of outline.recorded ? [] : Map.groupBy([...reasons], ([, text]) => text))
        tally.markUntested(
          outline.isJob
            ? outline.isJobPair
              ? SERIALIZABLE
              : IDEMPOTENT
            : prefixWithScenarioName(outline.name, same.map(([action]) => action).join(", ")),
          reason,
        );
  }
}

export const describeFailure = ({ action, status, body }: Answer): string =>
  `Even alone, ${action} → ${status || "no answer"}: ${redactAndTruncate(JSON.stringify(body), 200)}`;

/** The statuses of the scenario's `observe` requests that failed in every run. */
export function listFailedReadStatuses({ profiles }: Profiler): number[] {
  const rows = [...profiles.values()].flatMap(({ reads }) => reads);
  const readStatus = (read: unknown): unknown =>
    read === "no answer" ? 0 : "body" in Object(read) && Object(read).status;
  return Object.keys(rows[0] ?? {}).flatMap((name) => {
    const statuses = rows.map((row) => readStatus(row[name]));
    return statuses.every((status) => typeof status === "number" && !isSuccess({ status }))
      ? [Number(statuses[0])]
      : [];
  });
}
