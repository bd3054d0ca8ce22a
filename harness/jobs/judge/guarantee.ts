import { formatCountWithNoun, formatMilliseconds } from "../../core/words.ts";
import type { AppRecord, Effect, Failure, InvariantResult, JobRecord, Trial } from "./record.ts";

export const LOGGED_LATE_MESSAGE =
  "The --effect line is printed after the job's acknowledgement, so it cannot show whether a crash loses or repeats the work. Print it inside the handler, or count the work itself with --effect-command or --effect-sql.";

export const lacksEffect = ({ owesEffect, effects }: JobRecord): boolean => owesEffect && effects.length === 0;

/** Whether an accepted job never produced its side effect, although the test waited long enough. */
export const isMissing = (unit: JobRecord): boolean => lacksEffect(unit) && unit.tick?.wasAwaited !== false;

/**
 * Lists a job's side effects, except repeats that an idempotency key made harmless. The first always counts, even if an
 * earlier batch used the same key.
 */
export const appliedEffects = ({ effects }: JobRecord): Effect[] =>
  effects.filter(({ harmless }, index) => index === 0 || !harmless);

export const isRepeated = (unit: JobRecord): boolean => appliedEffects(unit).length > 1;

/** Checks the delivery guarantee: every accepted job must produce its side effect, and none may produce it twice. */
export function checkDeliveryGuarantee(record: AppRecord, guarantee: string): InvariantResult {
  const { ledger, trials } = record;
  const name = guarantee.replaceAll("-", " ");
  const harms: Failure[] = [];
  const inconclusiveReasons: string[] = [];
  for (const trial of trials) {
    const units = ledger.filter((unit) => unit.trial === trial.id);
    const { healing, isComplete } = trials.find(({ id }) => id === trial.sharesWith) ?? trial;
    const mistake = trial.fault === null ? detectWrongEffectPattern(units) : undefined;
    const [repeats, missing] = [mistake ? [] : units.filter(isRepeated), isComplete ? units.filter(isMissing) : []];
    const mayLackOnlyLines =
      missing.length <= (trial.unloggedJobs ?? 0) && missing.some((unit) => !whyLossIsAllowed(unit, trial, guarantee));
    if (mayLackOnlyLines) inconclusiveReasons.push(LOGGED_LATE_MESSAGE);
    const undone = mayLackOnlyLines ? [] : missing;
    const stalled = repeats.filter((unit) => mayBeCausedByStall(unit, trial));
    const mayCome = !record.hasOwnBound && healing?.longTimeoutMs && healing.attempts.at(-1)?.waiting.length;
    const add = (
      kind: Failure["kind"],
      wrong: readonly JobRecord[],
      excuse: (unit: JobRecord) => Failure["excuse"],
    ) => {
      for (const same of Map.groupBy(wrong, (unit) => `${excuse(unit)}`).values())
        harms.push({ property: name, trial, kind, units: same, excuse: excuse(same[0]!) });
    };
    const { stillStored } = healing ?? trial;
    const stored = stillStored ? undone.filter((unit) => !whyLossIsAllowed(unit, trial, guarantee)) : [];
    if (stillStored && stored.length > 0) inconclusiveReasons.push(stillStored);
    const inRows = record.hasOwnBound
      ? []
      : undone.filter(
          (unit) =>
            (unit.inRow?.longTimeoutMs || unit.inRow?.hasUnreadTimeout) && !whyLossIsAllowed(unit, trial, guarantee),
        );
    if (inRows.length > 0) inconclusiveReasons.push(describeJobsLeftInTables(inRows));
    add("lost", mayCome ? [] : undone.filter((unit) => !inRows.includes(unit) && !stored.includes(unit)), (unit) =>
      whyLossIsAllowed(unit, trial, guarantee),
    );
    add(
      "twice",
      repeats.filter((unit) => !stalled.includes(unit)),
      (unit) => whyDuplicateIsAllowed(unit, trial, guarantee),
    );

    const surplus = units.find(({ isSurplus }) => isSurplus);
    if (mistake) inconclusiveReasons.push(`${mistake} ${EFFECT_PATTERN_ADVICE}`);
    if (surplus)
      inconclusiveReasons.push(
        `The effect "${surplus.name}" matches no pending job, so a duplicate could be mistaken for a separate job. ${EFFECT_PATTERN_ADVICE}`,
      );
    const plain = { ...trial, losesWrites: false };
    const wouldViolate =
      repeats.some((unit) => !whyDuplicateIsAllowed(unit, plain, guarantee)) ||
      undone.some((unit) => !whyLossIsAllowed(unit, plain, guarantee));
    if (trial.aimed && trial.losesWrites && wouldViolate)
      inconclusiveReasons.push(
        `An unplanned Redis failover happened while ${trial.fault} was being tested, so either of them may have caused the failure. Rerun the test.`,
      );
    if (stalled.length > 0)
      inconclusiveReasons.push(
        "A job ran twice, but a stall of this machine may have caused that. Rerun the test on a less busy machine.",
      );
    if (mayCome && undone.length > 0)
      inconclusiveReasons.push(
        `${formatCountWithNoun(undone.length, "job")} remained in the queue when the test ended.`,
      );
    if (trial.missed && (trial.aimed || trial.fault === null)) inconclusiveReasons.push(trial.missed);
  }
  const jobs = ledger.filter(({ effects }) => effects.length > 0).length;
  if (ledger[0]?.tick)
    return { name, harms, inconclusiveReasons, claim: "app: ticks", tested: { ticks: jobs, "later runs": jobs > 1 } };
  const targeted = trials.filter(({ aimed, missed }) => aimed && !missed);
  const struck = targeted.reduce((sum, { faultsInJob = 1 }) => sum + faultsInJob, 0);
  // Check the worker kills separately: even if other faults interrupted a job, that does not show that jobs survive a
  // crash.
  const kills = targeted.filter(({ fault }) => fault === "worker-kill");
  if (interruptedNoJob(targeted)) inconclusiveReasons.push(describeNoJobHit("fault"));
  else if (interruptedNoJob(kills)) inconclusiveReasons.push(describeNoJobHit("kill"));
  return { name, harms, inconclusiveReasons, claim: "app: guarantee", tested: { jobs, "faults in a job": struck } };
}

export const interruptedNoJob = (trials: readonly Trial[]): boolean =>
  trials.length > 0 && trials.every(({ faultsInJob }) => faultsInJob === 0);

const describeNoJobHit = (fault: string): string =>
  `No ${fault} is known to have hit a running job, because no command or statement showed when a job began. If the queue is a PostgreSQL table, pass its schema to --postgres. Otherwise time the faults yourself with --faults.`;

function describeJobsLeftInTables(units: readonly JobRecord[]): string {
  const { tables, longTimeoutMs } = units[0]!.inRow!;
  const length = longTimeoutMs ? `of ${formatMilliseconds(longTimeoutMs)}` : "whose length the run cannot read";
  return `${formatCountWithNoun(units.length, "job")} may still be waiting in ${tables.join(", ")}, where the program seems to have a timeout ${length}. Shorten that timeout for the test, and set --recover-within to the longest acceptable wait.`;
}

function whyLossIsAllowed({ offeredNs, tick }: JobRecord, trial: Trial, guarantee: string): Failure["excuse"] {
  if (trial.startNs === undefined) return undefined;
  if (tick?.couldRun === false) return "unavoidable";
  // A loss is allowed under at-most-once, except in a graceful shutdown. Even then, cron runs and messages sent after
  // the shutdown began may be lost.
  const isAllowed =
    guarantee === "at-most-once" && (!trial.graceful || offeredNs > trial.startNs || tick !== undefined);
  return whyFaultIsTolerated(trial) ?? (isAllowed ? "guarantee" : undefined);
}

function whyDuplicateIsAllowed(unit: JobRecord, trial: Trial, guarantee: string): Failure["excuse"] {
  if (!isDuplicateAfterFault(unit, trial) || trial.isOrdinary) return undefined;
  return whyFaultIsTolerated(trial) ?? (guarantee === "at-least-once" && !trial.graceful ? "guarantee" : undefined);
}

const isDuplicateAfterFault = (unit: JobRecord, { startNs }: Trial): boolean =>
  startNs !== undefined && startNs < appliedEffects(unit)[1]!.atNs;

const whyFaultIsTolerated = ({ tolerated, losesWrites }: Trial): Failure["excuse"] =>
  tolerated ? "tolerated" : losesWrites ? "lost writes" : undefined;

/** Whether a machine stall could explain a duplicate that no injected fault explains. */
function mayBeCausedByStall(unit: JobRecord, trial: Trial): boolean {
  if (isDuplicateAfterFault(unit, trial) && !trial.graceful) return false;
  const [first, second] = appliedEffects(unit) as [Effect, Effect];
  return trial.stalls.some(({ startNs, endNs }) => startNs < second.atNs && endNs > first.atNs);
}

const EFFECT_PATTERN_ADVICE =
  "Make --effect match one line per job, with the job's name as its capture group. The name must stay the same in a retry, as {id} does.";

/** Detects a wrong `--effect` pattern: one that matches two lines of every job, or gives all jobs the same name. */
function detectWrongEffectPattern(units: readonly JobRecord[]): string | undefined {
  const done = units.filter(({ effects }) => effects.length > 0);
  const [unit] = done;
  if (!unit || !done.every(isRepeated)) return undefined;
  const [first, second] = unit.effects as [Effect, Effect];
  // Two identical log lines usually suggest a wrong `--effect` pattern. For a cron job they are a real duplicate, as
  // one command may fork several schedulers.
  if (
    unit.tick &&
    (first.text.replace(/\d+/g, "") === second.text.replace(/\d+/g, "") || first.worker !== second.worker)
  )
    return undefined;
  const texts = `"${first.text}" and "${second.text}"`;
  if (done.length > 1) {
    const isOneWorker = ({ effects }: JobRecord) =>
      effects.every(({ worker }) => worker > 0 && worker === effects[0]!.worker);
    return done.every(isOneWorker) ? `--effect matched two lines of every job, such as ${texts}.` : undefined;
  }
  const isOneName = !/\d/.test(`${unit.name}`) && first.text !== second.text;
  return isOneName ? `All effects were attributed to the same job, "${unit.name}", including ${texts}.` : undefined;
}
