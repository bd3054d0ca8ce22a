// Tests whether background jobs are idempotent: plans duplicate deliveries, and tracks tolerated failures and jobs that
// could not be tested.

import { IDEMPOTENT } from "../../contracts/app-scenario.ts";
import { redactSecrets } from "../../core/secrets.ts";
import type { HttpRouteOutcome } from "../../results/simulation-schema.ts";
import type { Violation } from "../../search/properties.ts";
import type { SearchResultAggregator } from "../../search/tally.ts";
import { assumeHarmlessRepeats, assumeKeys } from "../../service/assumptions.ts";
import { describeQueueData } from "../../service/queues/job-commands.ts";
import { formatJobLabel, isRedelivered, LONG_PAUSE, prefixWithScenarioName } from "../../service/scenario/trial.ts";
import { withLuaScriptTitles } from "../../traffic/timeline.ts";
import type { Assumption } from "../../verdict/property.ts";
import { type Coverage, formatActionNames } from "./coverage.ts";
import { canBeRedelivered, findToleratedFailure } from "./job-findings.ts";
import { type JobPairOutcome, JobPairTester } from "./job-pairs.ts";
import { listJobRequestRaces, listRedeliveryTests, listWorkerKillTests } from "./job-schedules.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { Command, Profiler } from "./profiler.ts";
import { createUntestedRouteRow } from "./routes.ts";
import { makeTask, type SearchTask } from "./schedules.ts";

export interface JobRedeliveryOptions {
  redelivers?: boolean | undefined;
  /**
   * The fault names that the user passed to `--only-faults`. Failures that are normally tolerated under these faults
   * then fail the run.
   */
  namedFaults?: readonly string[] | undefined;
  /**
   * The fault names that the user passed to `--skip-faults`. A redelivery is then not combined with those faults
   * either.
   */
  skippedFaults?: readonly string[] | undefined;
  /** If given, the search records here which kinds of redelivery happened. */
  deliveries?: DeliveryOutcomes | undefined;
  /** If given, the search also tests two different jobs, and records here what it did. */
  jobPair?: JobPairOutcome | undefined;
  /** If given, the search also lets two workers claim the job's row, and records here what happened. */
  claimRace?: ClaimRaceOutcome | undefined;
}

export interface ClaimRaceOutcome {
  /** Whether two workers asked for the job together. Undefined before the test has run. */
  wasContested?: boolean | undefined;
  assumptions: Assumption[];
}

/**
 * For each kind of redelivery that happened without a further fault, how it changed the job's outcome, and what a pass
 * must assume.
 */
export type DeliveryOutcomes = Partial<
  Record<
    "afterwards" | "concurrently",
    { harm: "repeated" | "key reused" | undefined; assumptions: Assumption[]; schedules: number }
  >
>;

/**
 * The maximum number of worker kills to test per job. Each costs a process restart, and the first few find most bugs.
 */
const MAX_KILLS_PER_JOB = 2;

const NOT_REDELIVERED_MESSAGE =
  "No second worker took the job when it was redelivered. Start two worker processes, as with --workers 2 or --role 'worker:2=…'. If there are two already, restoring the job's keys and rows may not be enough for this queue.";
const UNKNOWN_QUEUE_MESSAGE =
  "Holdfast does not know whether your queue redelivers jobs. If it does, --only-faults redeliver shows the defect. If it never does, add:\n  --skip-faults redeliver";
const JOB_WROTE_NOTHING_MESSAGE =
  "The job wrote no row and no key, and called no stub, so a duplicate run cannot be detected.";

/**
 * Classifies a duplicate-delivery test by its extra fault: a worker kill, lock expiry or none. A tolerated failure is
 * reported once per class.
 */
const classifyRedelivery = (task: Pick<SearchTask, "trial" | "faults">): string =>
  task.trial.mode === "redelivered-and-killed"
    ? "kill"
    : task.trial.mode === "redelivered-late" || task.faults[0]?.name === LONG_PAUSE
      ? "lease"
      : "plain";

/** Lists what must be true if a run in which two workers got the job is to count as one delivery. */
function listAssumptions({ profiler }: SearchTask, { run: { outcome }, ruling }: JudgedRun): Assumption[] {
  const { baseline } = ruling?.nearest ?? {};
  const isIgnored = (work: string) => ruling?.masks.ignored.includes(work.replace(/^write to /, ""));
  const repeated = Object.entries(outcome?.extraWork ?? {}).filter(
    ([work, amount]) => !isIgnored(work) && (amount === Infinity || amount > (baseline?.extraWork?.[work] ?? amount)),
  );
  return [
    ...(outcome?.assumedIdempotent ?? []).map(assumeKeys),
    ...assumeHarmlessRepeats(
      repeated.map(([work]) => work),
      profiler.runner.subject.guarantee,
    ),
  ];
}

export class JobRedeliveryTester {
  private readonly jobs: { profiler: Profiler; action: string; target: string }[] = [];
  /** One step for each command of the jobs' long loops. */
  private readonly loopSteps: Command[] = [];
  readonly pairs: JobPairTester;
  private readonly coverage: Coverage;
  private readonly tally: SearchResultAggregator;
  private readonly namedFaults: readonly string[];
  private readonly skippedFaults: readonly string[];
  private readonly redelivers: boolean;
  private readonly deliveries: DeliveryOutcomes | undefined;
  private readonly claimRace: ClaimRaceOutcome | undefined;
  /**
   * For each job, the kinds of duplicate delivery under which it failed. The inner value is the report's message if
   * that failure is tolerated.
   */
  private readonly harms = new Map<string, Map<string, string | undefined>>();
  private readonly kills = new Map<string, number>();

  constructor(
    {
      redelivers = false,
      namedFaults = [],
      skippedFaults = [],
      deliveries,
      claimRace,
      jobPair = { steps: 0 },
    }: JobRedeliveryOptions,
    coverage: Coverage,
    tally: SearchResultAggregator,
  ) {
    this.pairs = new JobPairTester(jobPair);
    this.redelivers = redelivers;
    this.deliveries = deliveries;
    this.claimRace = claimRace;
    this.namedFaults = namedFaults;
    this.skippedFaults = skippedFaults;
    this.coverage = coverage;
    this.tally = tally;
  }

  listTasks(profiler: Profiler): SearchTask[] {
    const { outline, profiles } = profiler;
    for (const { steps, longLoops } of profiles.values())
      this.loopSteps.push(...longLoops.keys().map((kind) => steps.find((step) => step.kind === kind)!));
    if (outline.isJobPair) return this.pairs.listTasks(profiler);
    const adding = [...profiles].filter(([, { timing }]) => timing.job && !outline.isPairOnly);
    return adding.flatMap(([action, { steps }]) => {
      const claims = this.claimRace ? [makeTask(profiler, "pairs", "claimed-together", [action])] : [];
      const races = outline.isJob ? claims : listJobRequestRaces(profiler, action);
      if (!this.redelivers) return races;
      const redeliveries = listRedeliveryTests(profiler, action);
      const target = formatActionNames(redeliveries[0]!);
      this.jobs.push({ profiler, action, target });
      if (!outline.isJob && !steps.some(({ isWrite }) => isWrite))
        this.coverage.untestedJobs.set(target, JOB_WROTE_NOTHING_MESSAGE);
      return [...races, ...redeliveries];
    });
  }

  noteOutcome(task: SearchTask, judged: JudgedRun, isHarmful: boolean): void {
    if (task.profiler.outline.isJobPair) this.pairs.noteOutcome(task, judged);
    const { run } = judged;
    const { deliveries, claimRace } = this;
    if (claimRace && task.trial.mode === "claimed-together")
      Object.assign(claimRace, {
        wasContested: run.outcome?.wasClaimContested,
        assumptions: listAssumptions(task, judged),
      });
    const redelivery = run.outcome?.redelivery ?? "not taken";
    if (!deliveries || redelivery === "not taken" || classifyRedelivery(task) !== "plain") return;
    const kind = task.trial.mode === "redelivered" ? "concurrently" : "afterwards";
    const assumptions = [...(deliveries[kind]?.assumptions ?? []), ...listAssumptions(task, judged)];
    const harm = run.outcome?.reusedKeys?.length ? "key reused" : "repeated";
    const schedules = (deliveries[kind]?.schedules ?? 0) + 1;
    if (!deliveries[kind]?.harm) deliveries[kind] = { harm: isHarmful ? harm : undefined, assumptions, schedules };
  }

  /**
   * Whether a duplicate-delivery test can be skipped. If the job already fails on a plain duplicate, adding lock expiry
   * or a kill shows nothing new.
   */
  isRedundant(task: SearchTask): boolean {
    if (task.profiler.outline.isJobPair) return this.pairs.isRedundant(task);
    if (!isRedelivered(task.trial)) return false;
    const [target, sort] = [formatActionNames(task), classifyRedelivery(task)];
    const harms = this.harms.get(target);
    if (this.coverage.untestedJobs.has(target)) return true;
    if (sort !== "plain" && this.skippedFaults.includes(sort === "kill" ? "worker-kill" : LONG_PAUSE)) return true;
    if (sort !== "plain") return Boolean(harms?.has("plain") || harms?.has(sort));
    // Even with a tolerated failure, a pass needs a delivery while the job is running.
    return harms?.get(sort) !== undefined && this.coverage.listTried(IDEMPOTENT)[target] === true;
  }

  /**
   * After a job has survived delivery to two workers, returns further test cases in which the first worker is killed.
   */
  listFollowUpTasks(task: SearchTask, { run }: JudgedRun): SearchTask[] {
    const target = formatActionNames(task);
    if (run.outcome?.redelivery === "not taken") this.coverage.untestedJobs.set(target, NOT_REDELIVERED_MESSAGE);
    const kills = (this.kills.get(target) ?? 0) < MAX_KILLS_PER_JOB ? listWorkerKillTests(task, run) : [];
    this.kills.set(target, (this.kills.get(target) ?? 0) + kills.length);
    return kills;
  }

  /**
   * Returns true if this failure of a redelivered job does not fail the run. It is then not guaranteed, or makes the
   * verdict UNKNOWN.
   */
  tolerate(task: SearchTask, judged: JudgedRun, { message }: Violation): boolean {
    if (!isRedelivered(task.trial) || !judged.ruling) return false;
    const excuse = findToleratedFailure(task.profiler, judged, this.namedFaults);
    const [harm] = message.split("\n", 1);
    const harms = this.harms.get(formatActionNames(task)) ?? new Map<string, string | undefined>();
    const isListed = harms.get(classifyRedelivery(task)) !== undefined;
    this.harms.set(
      formatActionNames(task),
      harms.set(classifyRedelivery(task), excuse && `It breaks ${excuse.condition}: ${harm}`),
    );
    if (!excuse && canBeRedelivered(task.profiler, task.trial.actions[0]!, this.namedFaults)) return false;
    if (!excuse) {
      this.coverage.untestedJobs.set(formatActionNames(task), `${harm} ${UNKNOWN_QUEUE_MESSAGE}`);
      this.tally.markUntested(IDEMPOTENT, `${harm} ${UNKNOWN_QUEUE_MESSAGE}`);
      return true;
    }
    if (isListed) return true;
    this.tally.noteLimit({
      property: IDEMPOTENT,
      message: `"${IDEMPOTENT}" breaks ${excuse.condition}: ${harm} ${excuse.advice}`.trim(),
    });
    return true;
  }

  /**
   * Marks idempotence as untested for jobs that could not be redelivered. With `--tests`, the route table shows this
   * instead.
   */
  reportUntested(): void {
    for (const { profiler, action, reason } of this.listUntested())
      if (!profiler.outline.recorded && canBeRedelivered(profiler, action, this.namedFaults))
        this.tally.markUntested(
          IDEMPOTENT,
          profiler.outline.isJob ? reason : `${prefixWithScenarioName(profiler.outline.name, action)}: ${reason}`,
        );
  }

  listLeftOut(): string[] {
    const queueTables = this.jobs.flatMap(({ profiler, action }) => {
      const job = profiler.profiles.get(action)!.timing.job!;
      return profiler.outline.isJob || job.library || job.tables.length === 0 ? [] : describeQueueData(job);
    });
    const deliveries = this.listUntested()
      .filter(
        ({ profiler, action }) => !profiler.outline.recorded && !canBeRedelivered(profiler, action, this.namedFaults),
      )
      .map(
        ({ profiler, action, reason }) =>
          `a second delivery of ${formatJobLabel(action, profiler.outline)} (${reason.split(".", 1)[0]})`,
      );
    return [...deliveries, ...new Set(queueTables), ...this.listSampledLoops()];
  }

  private listSampledLoops(): string[] {
    const repeated = this.loopSteps.map(({ at }) =>
      redactSecrets(withLuaScriptTitles(at.command).replace(/ #\w+$/, "")),
    );
    return [...new Set(repeated)].map((command) => `races in the middle of the loop that repeats ${command}`);
  }

  private listUntested(): { profiler: Profiler; action: string; reason: string }[] {
    return this.jobs.flatMap(({ profiler, action, target }) => {
      const reason = this.coverage.untestedJobs.get(target);
      return reason === undefined ? [] : { profiler, action, reason };
    });
  }

  /** Builds the report's rows for the redelivered jobs. @param found all violations, including known findings */
  listRoutes(
    found: readonly Pick<Violation, "kind" | "message">[],
    pending: readonly SearchTask[],
  ): HttpRouteOutcome[] {
    const tried = this.coverage.listTried(IDEMPOTENT);
    return this.jobs.flatMap(({ profiler, action, target }): HttpRouteOutcome | [] => {
      const route = redactSecrets(formatJobLabel(action, profiler.outline));
      const harm = found.find(({ kind }) => kind === route)?.message.split("\n", 1)[0];
      if (harm) return { route, grade: "wrong data", detail: harm.replace(route, "it") };
      const reason = this.coverage.findReason(profiler) ?? this.coverage.untestedJobs.get(target);
      if (reason) return { route, grade: "left out", detail: reason };
      if (pending.some((task) => task.profiler === profiler && isRedelivered(task.trial)))
        return createUntestedRouteRow(route);
      // The job was not delivered twice. Report it as untested, unless it is not in `tried` at all, which means that
      // another machine (`--shard`) tests it.
      if (!tried[target])
        return target in tried ? { route, grade: "left out", detail: "It was not delivered twice." } : [];
      const limit = this.harms.get(target)?.get("plain");
      return { route, grade: "held", ...(limit && { detail: limit.replace(route, "it") }) };
    });
  }
}
