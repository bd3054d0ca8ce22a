// The job-related part of a scenario search: redelivery schedules, tolerated failures and untestable jobs.
import { IDEMPOTENT } from "../../contracts/app-scenario.ts";
import { blankSecrets } from "../../core/secrets.ts";
import type { RouteRow } from "../../results/simulation-schema.ts";
import type { Violation } from "../../search/properties.ts";
import type { Tally } from "../../search/tally.ts";
import { isRedelivered, LONG_PAUSE, nameJob, qualifyName } from "../trial.ts";
import { type Coverage, nameActions } from "./coverage.ts";
import { canBeRedelivered, findToleratedFailure } from "./job-findings.ts";
import { listFollowUpKills, listJobRequestRaces, listRedeliveries } from "./job-schedules.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { Profiler } from "./profiler.ts";
import { makePendingRow } from "./routes.ts";
import type { SearchTask } from "./schedules.ts";

export interface JobOptions {
  /** Whether the search tests delivering each job twice. */
  redelivers?: boolean | undefined;
  /** The faults of `--only-faults`. */
  namedFaults?: readonly string[] | undefined;
}

/** Kills per job are limited, because each costs a process restart and the earliest ones find the most. */
const MAX_KILLS_PER_JOB = 2;

const NOT_REDELIVERED_MESSAGE =
  "No second worker took the job when it was redelivered. Start two worker processes, as with --workers 2 or --role 'worker:2=…'. If there are two already, restoring the job's keys and rows may not be enough for this queue.";
const NO_EFFECT_MESSAGE = "The job wrote no row and no key, and called no stub, so a duplicate run cannot be detected.";

/** Groups redelivery schedules, so that a tolerated failure is reported once per group. */
const classifyRedelivery = (task: Pick<SearchTask, "trial" | "faults">): string =>
  task.trial.mode === "redelivered-and-killed"
    ? "kill"
    : task.trial.mode === "redelivered-late" || task.faults[0]?.name === LONG_PAUSE
      ? "lease"
      : "plain";

export class JobSearch {
  private readonly jobs: { profiler: Profiler; action: string; target: string }[] = [];
  private readonly coverage: Coverage;
  private readonly tally: Tally;
  private readonly namedFaults: readonly string[];
  private readonly redelivers: boolean;
  /** For each job, the groups of schedules that failed. The value is the message if the failure is tolerated. */
  private readonly harms = new Map<string, Map<string, string | undefined>>();
  private readonly kills = new Map<string, number>();

  constructor({ redelivers = false, namedFaults = [] }: JobOptions, coverage: Coverage, tally: Tally) {
    this.redelivers = redelivers;
    this.namedFaults = namedFaults;
    this.coverage = coverage;
    this.tally = tally;
  }

  listTasks(profiler: Profiler): SearchTask[] {
    const { outline, profiles } = profiler;
    const adding = [...profiles].filter(([, { timing }]) => timing.job && !outline.isPairOnly);
    return adding.flatMap(([action, { steps }]) => {
      const earlyJobTasks = outline.isJob ? [] : listJobRequestRaces(profiler, action);
      if (!this.redelivers) return earlyJobTasks;
      const redeliveries = listRedeliveries(profiler, action);
      const target = nameActions(redeliveries[0]!);
      this.jobs.push({ profiler, action, target });
      if (!outline.isJob && !steps.some(({ isWrite }) => isWrite))
        this.coverage.untestedJobs.set(target, NO_EFFECT_MESSAGE);
      return [...earlyJobTasks, ...redeliveries];
    });
  }

  /** Whether a schedule can be skipped. If a plain redelivery already fails, schedules with lease expiry or kills add nothing. */
  isRedundant(task: SearchTask): boolean {
    if (!isRedelivered(task.trial)) return false;
    const [target, sort] = [nameActions(task), classifyRedelivery(task)];
    const harms = this.harms.get(target);
    if (this.coverage.untestedJobs.has(target)) return true;
    return sort === "plain" ? harms?.get(sort) !== undefined : Boolean(harms?.has("plain") || harms?.has(sort));
  }

  /** After a passing redelivery run, returns the follow-up schedules that kill the first worker. */
  listFollowUpTasks(task: SearchTask, { run }: JudgedRun): SearchTask[] {
    const target = nameActions(task);
    if (run.outcome?.redelivery === "not taken") this.coverage.untestedJobs.set(target, NOT_REDELIVERED_MESSAGE);
    const kills = (this.kills.get(target) ?? 0) < MAX_KILLS_PER_JOB ? listFollowUpKills(task, run) : [];
    this.kills.set(target, (this.kills.get(target) ?? 0) + kills.length);
    return kills;
  }

  /** Records a failure as "not guaranteed" if it is tolerated, and returns whether it was. */
  tolerate(task: SearchTask, { ruling }: JudgedRun, { message }: Violation): boolean {
    if (!isRedelivered(task.trial) || !ruling) return false;
    const excuse = findToleratedFailure(task.profiler, task, ruling, this.namedFaults);
    const [harm] = message.split("\n", 1);
    const harms = this.harms.get(nameActions(task)) ?? new Map<string, string | undefined>();
    this.harms.set(
      nameActions(task),
      harms.set(classifyRedelivery(task), excuse && `It breaks ${excuse.condition}: ${harm}`),
    );
    if (!excuse) return false;
    this.tally.noteLimit({
      property: IDEMPOTENT,
      message: `"${IDEMPOTENT}" breaks ${excuse.condition}: ${harm} ${excuse.advice}`.trim(),
    });
    return true;
  }

  /** Marks idempotence as untested for jobs that could not be redelivered. With `--tests`, the route table shows this instead. */
  reportUntested(): void {
    for (const { profiler, action, reason } of this.listUntested())
      if (!profiler.outline.recorded && canBeRedelivered(profiler, action, this.namedFaults))
        this.tally.markUntested(
          IDEMPOTENT,
          profiler.outline.isJob ? reason : `${qualifyName(profiler.outline.name, action)}: ${reason}`,
        );
  }

  listLeftOut(): string[] {
    return this.listUntested()
      .filter(
        ({ profiler, action }) => !profiler.outline.recorded && !canBeRedelivered(profiler, action, this.namedFaults),
      )
      .map(
        ({ profiler, action, reason }) =>
          `a second delivery of ${nameJob(action, profiler.outline)} (${reason.split(".", 1)[0]})`,
      );
  }

  private listUntested(): { profiler: Profiler; action: string; reason: string }[] {
    return this.jobs.flatMap(({ profiler, action, target }) => {
      const reason = this.coverage.untestedJobs.get(target);
      return reason === undefined ? [] : { profiler, action, reason };
    });
  }

  /** Builds the report's rows for the redelivered jobs. @param found all violations, including known findings */
  listRoutes(found: readonly Pick<Violation, "kind" | "message">[], pending: readonly SearchTask[]): RouteRow[] {
    const tried = this.coverage.listTried(IDEMPOTENT);
    return this.jobs.flatMap(({ profiler, action, target }): RouteRow | [] => {
      const route = blankSecrets(nameJob(action, profiler.outline));
      const harm = found.find(({ kind }) => kind === route)?.message.split("\n", 1)[0];
      if (harm) return { route, grade: "wrong data", detail: harm.replace(route, "it") };
      const reason = this.coverage.findReason(profiler) ?? this.coverage.untestedJobs.get(target);
      if (reason) return { route, grade: "left out", detail: reason };
      if (pending.some((task) => task.profiler === profiler && isRedelivered(task.trial))) return makePendingRow(route);
      // A job that is missing from `tried` belongs to another shard, and gets no row.
      if (!tried[target])
        return target in tried ? { route, grade: "left out", detail: "It was not delivered twice." } : [];
      const limit = this.harms.get(target)?.get("plain");
      return { route, grade: "held", ...(limit && { detail: limit.replace(route, "it") }) };
    });
  }
}
