// Tests two different jobs: one after the other, and the second at each step of the first and of its producer.
import { listJobCommands } from "../../service/queues/job-commands.ts";
import { type Mode, PAUSE, PRODUCER } from "../../service/scenario/trial.ts";
import { listJobRequestRaces } from "./job-schedules.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { ActionProfile, Command, Profiler } from "./profiler.ts";
import { canPauseBeforeCommit, makeTask, type SearchTask, sampleRepeats } from "./schedules.ts";

/** What the test of two jobs did, for its row in the report. */
export interface JobPairOutcome {
  /** How many pauses took place. */
  steps: number;
  /**
   * What went wrong in the last run that differed from the sequential ones. The search decides whether that is
   * confirmed.
   */
  harm?: string;
  /** Why a second job proves nothing. */
  obstacle?: string;
  /** The calls that the second job sent with the first job's key and content, so that their provider dropped them. */
  sharedCalls?: string[] | undefined;
  /** Whether one worker was seen with both jobs. Undefined if none was offered both. */
  hasSharedWorker?: boolean;
}

const pausesRedis = ({ profiler, trial, faults }: SearchTask): boolean =>
  profiler.profiles.get(trial.actions[0]!)!.steps.some(({ at, words }) => words && at === faults[0]?.at);

const SECOND_JOB_WITHOUT_EFFECT = "job 2 does nothing, so add the data that it needs";

/**
 * Whether the second job does its work when it runs alone. It may lack a row that the user prepared only for the first.
 */
function doesWork(first: ActionProfile, second: ActionProfile): boolean {
  const hasWrite = ({ steps }: ActionProfile, isCall: boolean) =>
    steps.some(({ isWrite, sql, words }) => isWrite && (!isCall || (sql === undefined && words === undefined)));
  return second.hasEffect && [true, false].every((one) => !hasWrite(first, one) || hasWrite(second, one));
}

export class JobPairTester {
  private readonly outcome: JobPairOutcome;
  private hasFailed = false;
  /** Whether a pause has fallen in a follow-up job, as all later ones would. */
  private hasPausedFollowUp = false;
  /**
   * The pauses that keep a worker from taking a second job. Those at a Redis command may only block the connection that
   * its queue shares.
   */
  private blockingPauses: "none" | "at Redis" | "all" = "none";

  constructor(outcome: JobPairOutcome) {
    this.outcome = outcome;
  }

  listTasks(profiler: Profiler): SearchTask[] {
    const { actions } = profiler.outline;
    const [first, second] = actions.map((action) => profiler.profiles.get(action));
    if (!first) return [];
    const { commands, steps, timing, longLoops } = first;
    const ofProducer = commands.filter(({ at }) => at.process === PRODUCER);
    // A queue library sends many statements when it starts, at which a pause would show nothing.
    const own = listJobCommands(ofProducer, { ...timing.job!, groups: [PRODUCER] }, profiler.idle.catalog);
    const afterAdd = listJobRequestRaces(profiler, actions[0]!);
    const pausesAt = ({ faults }: SearchTask, { at }: Command) => faults[0]!.at === at;
    const early = afterAdd
      .filter((task) => own.some((command) => pausesAt(task, command)))
      .map((task) => ({ ...task, phase: "faults" as const }));
    // The second job has no profile if the run ended first, or if its runs differed. The search reports either.
    if (!second) return early;
    if (!doesWork(first, second)) {
      this.outcome.obstacle = SECOND_JOB_WITHOUT_EFFECT;
      return early;
    }
    const pauseAt = (mode: Mode, points: readonly Command[], isInside?: true) =>
      sampleRepeats(points, longLoops).map(({ at }) =>
        makeTask(profiler, "faults", mode, actions, [{ name: PAUSE, at, ms: 0, ...(isInside && { isInside }) }]),
      );
    // Once the first job is visible, a second would wait beside it, and a worker or producer may rightly merge the two.
    const isVisible = (command: Command) =>
      !(timing.job!.tables.length > 0 && command.isInTransaction) && afterAdd.some((task) => pausesAt(task, command));
    const followsOwn = (command: Command) => ofProducer.slice(ofProducer.indexOf(own[0]!) + 1).includes(command);
    const beforeJob =
      own.length > 0 ? ofProducer.filter((one) => one.isWrite && followsOwn(one) && !isVisible(one)) : [];
    // A producer may drop a job while another is active, which lasts until the acknowledgement.
    const acknowledgement = commands
      .slice(commands.indexOf(steps.at(-1)!) + 1)
      .find(({ at, isWrite, kind }) => at.process !== PRODUCER && isWrite && !profiler.backgroundKinds.has(kind));
    const ofJob = [...steps.slice(1), ...(acknowledgement && ofProducer.length > 0 ? [acknowledgement] : [])];
    return [
      ...early,
      makeTask(profiler, "faults", "consecutive-jobs", actions),
      // A pause before the first step makes the jobs sequential, so it serves only a job that has no other.
      ...pauseAt("overlapping-jobs", ofJob.length > 0 ? ofJob : steps),
      ...pauseAt("overlapping-jobs", steps.filter(canPauseBeforeCommit), true),
      ...pauseAt("overlapping-jobs", beforeJob),
      ...pauseAt("overlapping-before-follow-ups", timing.job!.hasDelayedFollowUp ? steps.slice(1) : []),
      ...pauseAt(
        "jobs-in-one-worker",
        steps.filter(({ words }) => !words),
      ),
      makeTask(profiler, "faults", "jobs-in-one-worker", actions),
      ...pauseAt(
        "jobs-in-one-worker",
        steps.filter(({ words }) => words),
      ),
    ];
  }

  /** After one finding, the remaining pauses would only show it again. */
  isRedundant(task: SearchTask): boolean {
    const isBlocked = this.blockingPauses === "all" || (this.blockingPauses === "at Redis" && pausesRedis(task));
    if (task.trial.mode === "overlapping-before-follow-ups" && this.hasPausedFollowUp) return true;
    return this.hasFailed || (task.trial.mode === "jobs-in-one-worker" && isBlocked);
  }

  noteOutcome(task: SearchTask, { run, ruling }: JudgedRun): void {
    const { mode } = task.trial;
    const { isSecondQueued, isSecondTaken = false } = run.outcome?.overlap ?? {};
    const wasPaused = run.struck.length > 0;
    this.hasPausedFollowUp ||= run.outcome?.overlap?.followUps === "paused";
    // Equal calls with one key may be one piece of work, such as creating a customer, or the key may be too coarse.
    // Only the author knows.
    if (mode === "consecutive-jobs")
      this.outcome.sharedCalls = run.outcome?.deduplicatedCalls?.filter(
        (call) => !ruling?.nearest.baseline.deduplicatedCalls?.includes(call),
      );
    if (mode === "overlapping-jobs" && wasPaused) this.outcome.steps += 1;
    if (mode !== "jobs-in-one-worker" || (task.faults.length > 0 && !wasPaused)) return;
    this.outcome.hasSharedWorker ||= isSecondTaken;
    if (wasPaused && isSecondQueued && !isSecondTaken && (pausesRedis(task) || !this.outcome.hasSharedWorker))
      this.blockingPauses = pausesRedis(task) ? "at Redis" : "all";
  }

  noteFinding({ trial: { mode } }: SearchTask, { ruling }: JudgedRun): void {
    const isLost = ruling?.nearest.data.every(({ isExtra }) => !isExtra);
    this.hasFailed = true;
    if (mode === "overtaken") this.outcome.harm = "runs before its data exists";
    else if (mode === "consecutive-jobs") this.outcome.harm = "taken for a repeat";
    else this.outcome.harm = isLost ? "lost" : "wrong result";
  }
}
