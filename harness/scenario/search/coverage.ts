// Tracks which planned schedules really ran. A property passes only if this record shows that it was tested.

import { createHash } from "node:crypto";
import { ATOMIC, IDEMPOTENT, SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { groupBy } from "../../core/collections.ts";
import { cut } from "../../core/secrets.ts";
import type { Shard } from "../../results/shards.ts";
import type { Tally } from "../../search/tally.ts";
import { type Answer, isServerError, isSuccess } from "../outcome.ts";
import { isRedelivered, LONG_PAUSE, qualify } from "../trial.ts";
import { findTestedProperty } from "./finding.ts";
import { DriftError, type Profiler, RestoreFailedError } from "./profiler.ts";
import type { Run } from "./runner.ts";
import type { Task } from "./schedules.ts";

/** The pair or the action that a schedule tests. Shards split the search by it. */
export const nameTarget = ({ trial }: Task): string =>
  qualify(trial.scenario, [...new Set(trial.actions)].sort().join(" + "));

/** Assigns tasks to shards by action name, because commands can differ between machines. An empty shard repeats the first pair, so that it has a verdict. */
export function selectShardTasks(tasks: Task[], shard: Shard | undefined): Task[] {
  if (!shard) return tasks;
  const name = (task: Task) =>
    `${task.profiler.outline.recorded ? "" : findTestedProperty(task.trial)} ${nameTarget(task)}`;
  const own = tasks.filter(
    (task) => createHash("sha1").update(name(task)).digest().readUInt32BE() % shard.count === shard.index,
  );
  return own.length > 0 ? own : tasks.filter((task) => name(task) === name(tasks[0]!));
}

const HIDDEN_STATE_MESSAGE =
  "The service either behaves randomly, or keeps state that Holdfast cannot reset, for example in memory or on disk.";

const JOB_WITHOUT_EFFECT_MESSAGE =
  "After the data was restored, the job had no visible effect. The worker may remember finished jobs in memory, in a file or in another database.";

export class Coverage {
  /** For each scenario, the actions that could not be tested, each with its reason. */
  private readonly reasons = new Map<Profiler, Map<string, string>>();
  private readonly planned: Task[] = [];
  private readonly tried = new Set<Task>();
  private readonly succeeded = new Set<string>();
  /** Why a job could not be delivered twice, by the name of its target. */
  readonly untestedJobs = new Map<string, string>();
  /** The schedules whose pause or fault was not injected, because its command did not come. */
  readonly missed = new Set<Task>();

  plan(tasks: readonly Task[]): void {
    // Stub errors and lease expiry are optional for coverage, because the action may call no stub and hold no lease.
    const isNeeded = ({ phase, trial, faults }: Task) =>
      phase !== "further" &&
      trial.mode !== "refused" &&
      trial.mode !== "redelivered-late" &&
      faults[0]?.name !== LONG_PAUSE;
    this.planned.push(...tasks.filter(isNeeded));
  }

  /** Records a run, and returns whether its planned pause or fault was really injected. */
  noteRun(task: Task, { struck, outcome }: Run): boolean {
    const { trial, faults } = task;
    for (const answer of outcome?.answers.filter(isSuccess) ?? [])
      this.succeeded.add(qualify(trial.scenario, answer.action));
    const needsStub = trial.mode === "refused" || trial.mode.endsWith("-callback");
    const cameAgain = !isRedelivered(trial) || ["ended", "waited", "locked"].includes(outcome?.redelivery ?? "");
    const wasInjected = needsStub ? outcome?.hasStubFault === true : struck.length === faults.length && cameAgain;
    // A missed second pause is not a coverage gap, because a lock may correctly keep the second request from reaching it.
    if (!wasInjected && struck.length === 0 && this.planned.includes(task)) this.missed.add(task);
    if (wasInjected && outcome) this.tried.add(task);
    return this.tried.has(task);
  }

  leaveOut(profiler: Profiler, action: string, reason: string): void {
    const reasons = this.reasons.get(profiler) ?? new Map<string, string>();
    if (!reasons.has(action)) this.reasons.set(profiler, reasons.set(action, reason));
  }

  noteDrift(profiler: Profiler, action: string, drift: DriftError): void {
    if (drift instanceof RestoreFailedError) return void this.leaveOut(profiler, action, drift.message);
    const advice = profiler.outline.recorded
      ? ""
      : " Disable that state for this run, or add irrelevant tables and columns to ignore.";
    this.leaveOut(profiler, action, `On the same data, it ${drift.message}. ${HIDDEN_STATE_MESSAGE}${advice}`);
  }

  findReason(profiler: Profiler, actions: readonly string[] = profiler.outline.actions): string | undefined {
    return actions.map((action) => this.reasons.get(profiler)?.get(action)).find(Boolean);
  }

  /** Marks actions as untestable if their profiles show no effect or an unstable status. */
  checkProfiles(profiler: Profiler): void {
    const { profiles, outline, idle } = profiler;
    const all = [...profiles.values()];
    const problems = [
      ...idle.refusals,
      ...all.flatMap(({ answer }) => (isSuccess(answer) ? [] : describeRefusal(answer))),
    ];
    const next = problems.join(" ") || "If the service keeps its state in Redis, read it with observe.";
    // A constant 404 is allowed: `observe` may check for something that must never exist.
    const failed = listRefusedReads(profiler).find((status) => status !== 404);
    if (failed !== undefined)
      this.leaveOut(
        profiler,
        "observe",
        `One of its reads always gets ${failed || "no answer"}, so what it should read was not compared.`,
      );
    for (const [action, { answer }] of profiles) {
      const { status } = (!outline.isPairOnly && outline.recorded) || answer;
      if (answer.status !== status)
        this.noteDrift(profiler, action, new DriftError(`got ${status} in the tests, and ${answer.status} later`));
      if (all.some(({ hasEffect }) => hasEffect)) continue;
      const reason = outline.isJob
        ? JOB_WITHOUT_EFFECT_MESSAGE
        : outline.recorded
          ? "The request changes only data that is not compared, such as keys with a TTL, times or tokens."
          : `No action of the scenario "${outline.name}" changes a row, calls a stub or affects observe, so nothing was tested. ${next}`;
      this.leaveOut(profiler, action, reason);
    }
  }

  /** An action that is always refused agrees with every baseline, and proves nothing. Call this after all pairs have run. */
  checkAnswers(profiler: Profiler): void {
    for (const [action, { answer, hasEffect }] of profiler.profiles) {
      const works = isSuccess(answer) || (hasEffect && !isServerError(answer));
      if (!works && !this.succeeded.has(qualify(profiler.outline.name, action)))
        this.leaveOut(profiler, action, `The action never succeeded. ${describeRefusal(answer)}`);
    }
  }

  /** For each pair or action, whether at least half of its attempted pauses or faults were injected. Unpaused runs count only if no pause is possible. */
  listTried(property: string, isWanted: (task: Task) => boolean = () => true): Record<string, boolean> {
    const own = this.planned.filter(
      (task) =>
        findTestedProperty(task.trial) === property &&
        isWanted(task) &&
        !this.findReason(task.profiler, task.trial.actions),
    );
    const entries = [...groupBy(own, nameTarget)].map(([name, tasks]) => {
      const pauses = tasks.filter(({ faults }) => faults.length > 0 && property !== ATOMIC);
      const countIn = (set: Set<Task>) => (pauses.length > 0 ? pauses : tasks).filter((task) => set.has(task)).length;
      return [name, countIn(this.tried) >= Math.max(1, countIn(this.missed))];
    });
    return Object.fromEntries(entries);
  }

  /** @param isCutShort true: the user has limited the schedules, so each action must have been tried, but not each pair */
  addEvidence(tally: Tally, isCutShort: boolean): void {
    const pairs = this.listTried(
      SERIALIZABLE,
      (task) => !isCutShort || task.phase === "itself" || this.tried.has(task),
    );
    const actions = this.listTried(ATOMIC);
    if (Object.keys(pairs).length > 0)
      tally.addSupport(SERIALIZABLE, { claim: "scenario: serializable", evidence: { pairs } });
    if (Object.keys(actions).length > 0) tally.addSupport(ATOMIC, { claim: "scenario: atomic", evidence: { actions } });
    const jobs = this.listTried(IDEMPOTENT, (task) => !this.untestedJobs.has(nameTarget(task)));
    if (Object.keys(jobs).length > 0)
      tally.addSupport(IDEMPOTENT, { claim: "scenario: idempotent", evidence: { jobs } });
    for (const [{ outline }, reasons] of this.reasons)
      for (const [reason, same] of outline.recorded ? [] : groupBy([...reasons], ([, text]) => text))
        tally.markUntested(
          outline.isJob ? IDEMPOTENT : qualify(outline.name, same.map(([action]) => action).join(", ")),
          reason,
        );
  }
}

export const describeRefusal = ({ action, status, body }: Answer): string =>
  `Even alone, ${action} → ${status || "no answer"}: ${cut(JSON.stringify(body), 200)}`;

/** The status of each read of `observe` that succeeds neither before nor after any action. */
export function listRefusedReads({ profiles }: Profiler): number[] {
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
