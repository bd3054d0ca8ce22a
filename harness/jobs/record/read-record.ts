import { faultAffectsWorker, overlapsInterval } from "../../history/fault-windows.ts";
import { keyPattern } from "../../redis/commands.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import { type AppPlan, GIVEN_STEP } from "../../service/plan.ts";
import {
  type AppEvent,
  isWork,
  listAnswers,
  listEffects,
  listMarks,
  processOf,
  sentNs,
} from "../../service/record/events.ts";
import { listStops } from "../../service/stops.ts";
import type { Guess } from "../infer/guess.ts";
import { type JobIdFormat, learnJobNames } from "../infer/job-names.ts";
import { listLockHolds, makeJobLockAssumption } from "../infer/locks.ts";
import { isDeclaredNotPeriodic, makePeriodicLockAssumption } from "../infer/periodic-locks.ts";
import { blameSlowRecoveryOnCpuLoad, findMachineStalls } from "../infer/stalls.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import type { AppRecord, JobRecord, Recovery, RecoveryCheck, Trial } from "../judge/record.ts";
import { diagnoseJob } from "../result/diagnosis.ts";
import { formatJobList } from "./evidence.ts";
import { findViolations, type ViolationReport } from "./incidents.ts";
import { readJobs } from "./ledger.ts";
import { markPrematureKills } from "./premature-kills.ts";
import { type AppFault, type IndexedRound, indexRounds, type ParsedRound, readLocks } from "./read-round.ts";
import type { Downtime } from "./tick-ledger.ts";

export interface RecordedTrial extends Trial {
  events: IndexedRound;
  faults: readonly AppFault[];
}

export interface RunRecord extends AppRecord<ViolationReport> {
  trials: readonly RecordedTrial[];
  rounds: readonly IndexedRound[];
  /** The guesses about the program that were made while reading the history, and that may affect the verdict. */
  guesses: readonly Guess[];
}

interface RoundRecord {
  trials: RecordedTrial[];
  units: JobRecord[];
  guesses: (Guess | undefined)[];
}

/** The maximum number of lost or duplicated jobs per fault test whose commands are stored and analyzed for a cause. */
export const MAX_DIAGNOSED_JOBS = 50;

/**
 * Builds the input for the verdict from a run's event log: the jobs, the tested faults, and violations such as crashes.
 */
export function readRecord(plan: AppPlan, parsed: readonly ParsedRound[]): RunRecord {
  const rounds = indexRounds(plan, parsed);
  const names = learnJobNames(plan, parsed[0]?.events ?? []);
  const trials: RecordedTrial[] = [];
  const parts = rounds.map((round, index) => {
    const part = index === 0 ? readBaseline(plan, round) : readTrials(plan, round, names, trials.length);
    trials.push(...part.trials);
    return part;
  });
  // A fault is retried if it did not interrupt a running job. Report it as untested only if its last attempt missed
  // too.
  for (const trial of trials) {
    const again = trials.findLast(
      (one) => one.aimed && one.fault === trial.fault && one.role === trial.role && one.nth === trial.nth,
    );
    if (trial.aimed) trial.missed = again?.missed;
  }
  const ledger = parts.flatMap(({ units }) => units);
  markPrematureKills(trials, ledger);
  const trialAt = ({ round, atNs, worker }: AppEvent) => {
    const own = trials.filter((trial) => trial.round === round);
    const isCause = (fault: AppFault) => fault.startNs <= atNs && worker > 0 && faultAffectsWorker(fault, worker);
    const last = own[0]?.events.faults.findLast(isCause);
    return (own.find(({ faults }) => last && faults.includes(last)) ?? own.find(hasOwnRecoveryPhase)!).id;
  };
  const { incidentProperties, incidents, guesses: ofIncidents } = findViolations(plan, rounds, trialAt);
  return {
    guarantee: plan.effects && (plan.guarantee ?? "exactly-once"),
    hasOwnBound: plan.recoverWithinMs !== undefined,
    ledger,
    trials,
    rounds,
    guesses: [
      ...parts.flatMap(({ guesses }) => guesses.flatMap((guess) => guess ?? [])),
      ...listJobLockAssumptions(plan, rounds),
      ...ofIncidents,
    ],
    incidentProperties,
    incidents,
  };
}

/**
 * Lists the assumptions about which keys are job locks. Only keys that another worker deleted are included, because
 * only those affect the verdict.
 */
function listJobLockAssumptions(plan: AppPlan, rounds: readonly IndexedRound[]): Guess[] {
  const stolen = rounds.flatMap(({ events }) => listLockHolds(events)).filter(({ isStolen }) => isStolen);
  const patterns = new Set(stolen.map(({ key }) => keyPattern(key)));
  const locks = patterns.size === 0 ? [] : [...readLocks(plan, rounds.slice(0, 1)), ...readLocks(plan, rounds)];
  return locks.filter(({ name }) => patterns.has(name)).map(makeJobLockAssumption);
}

const hasOwnRecoveryPhase = ({ sharesWith }: Trial): boolean => sharesWith === undefined;

const hasUserFaults = ({ marks }: IndexedRound): boolean =>
  marks("step").every(({ detail }) => detail.name === GIVEN_STEP);

function readCommonTrialFields(plan: AppPlan, round: IndexedRound) {
  const { stalls, guess } = findMachineStalls(round.events, round.holds, plan.assume);
  const common = { round: round.round, events: round, stalls, isComplete: round.marks("drained").length > 0 };
  return { common, stallGuess: guess };
}

/** Lists the jobs that were seen in Redis, but never produced their side effect. */
const listLostJobs = (round: IndexedRound): readonly string[] => round.marks("copies-ended")[0]?.detail.undone ?? [];

function readBaseline(plan: AppPlan, round: IndexedRound): RoundRecord {
  const { units, guess } = readJobs(plan, round.events);
  const { common, stallGuess } = readCommonTrialFields(plan, round);
  // To find lost jobs in the fault-free run, use the jobs seen in Redis. Side effects cannot show a loss, because the
  // producer's batch size is unknown.
  const undone = plan.work.from === "command" && !units.some(lacksEffect) ? listLostJobs(round) : [];
  const missed =
    undone.length > 0
      ? `No effect was seen for ${formatJobList(undone.length, undone)}, even without faults. The program may be losing jobs, so check its output for errors. If some jobs are meant to have no effect, do not add them in the test.`
      : undefined;
  const stillStored = describeStoredJobs(plan, round.events);
  return {
    trials: [{ ...common, id: 0, fault: null, faults: [], missed, stillStored }],
    units,
    guesses: [guess, stallGuess],
  };
}

function readTrials(plan: AppPlan, round: IndexedRound, names: JobIdFormat, firstId: number): RoundRecord {
  const planned = round.marks("trials")[0]?.detail.trials ?? [];
  const isGiven = hasUserFaults(round);
  const { common, stallGuess } = readCommonTrialFields(plan, round);
  const starved = blameSlowRecoveryOnCpuLoad(round.events, plan.assume);
  const lead = Math.max(
    0,
    planned.findIndex(({ graceful }) => !graceful),
  );
  const downtimes = listDowntimes(round, common.stalls);
  const { units, guess } = readJobs(plan, round.events, { names, trial: firstId + lead, downtimes });
  const undone = units.filter((unit) => lacksEffect(unit) && unit.name === undefined);
  if (listLostJobs(round).length <= undone.length)
    for (const [index, name] of listLostJobs(round).entries()) undone[index]!.name = name;
  markJobsLeftInTables(round, units);
  const deadlineNs = round.marks("runs-on")[0]?.atNs ?? Infinity;
  const late = units.filter(
    ({ offeredNs, effects: [first] }) => offeredNs < deadlineNs && first && first.atNs > deadlineNs,
  );

  const unloggedJobs = countUnloggedJobs(round);
  const trials = planned.map((kind, index): RecordedTrial => {
    const strikes = round.marks("strike");
    const isOwnStrike = (id: string) => strikes.some(({ detail }) => detail.trial === index && detail.fault === id);
    const faults = round.faults.filter(({ id, name }) => (strikes.length > 0 ? isOwnStrike(id) : name === kind.fault));
    const why =
      round.marks("missed").find(({ detail }) => detail.trial === index)?.detail.why ??
      (faults.length === 0
        ? "did not happen"
        : isGiven && !faults.some((fault) => faultOverlapsWork(plan, fault, round, units))
          ? "did not overlap any work. Schedule it later or on an event, such as on=effect, or use --only-faults, which injects it during a job"
          : undefined);
    const name = `${kind.fault}${kind.role ? ` of the role ${kind.role}` : ""}`;
    const isOwn = (fault: AppFault) => index === lead || faults.includes(fault);
    // A shutdown that ends in SIGKILL counts as a kill, and not as graceful.
    const wasKilled = listStops(round.events).some(
      (stop) => stop.wasKilled && faults.some(({ process }) => process === processOf(stop)),
    );
    return {
      ...kind,
      ...common,
      graceful: kind.graceful && !wasKilled,
      id: firstId + index,
      unloggedJobs,
      wasStarved: starved !== undefined,
      faults,
      // Writes can also be lost in a failover that Sentinel started by itself.
      losesWrites:
        kind.losesWrites ||
        round.faults.some(({ injected }) => injected?.outcome === "observed" && !hasUserRequestedDataLossFault(round)),
      startNs: round.faults.find(isOwn)?.startNs,
      missed: why === undefined ? undefined : capitalizeFirstWord(`the fault ${name} ${why}.`),
      ...(index === lead ? { healing: readRecovery(plan, round.events), late } : { sharesWith: firstId + lead }),
    };
  });
  const wrong = trials.length > 1 ? units.filter((unit) => isRepeated(unit) || lacksEffect(unit)) : [];
  for (const [index, unit] of wrong.entries())
    unit.trial = findTrialToBlame(unit, trials, index < MAX_DIAGNOSED_JOBS)?.id ?? unit.trial;
  for (const trial of trials) if (trial.aimed) trial.faultsInJob = countFaultsInJob(trial, units);
  const silentLocks = round.marks("attempt").flatMap(({ detail }) => detail.probe?.silentLocks ?? []);
  return { trials, units, guesses: [guess, stallGuess, starved, ...silentLocks.map(makePeriodicLockAssumption)] };
}

/**
 * Counts the jobs that a killed process had acknowledged, but not logged. A line inside the handler would have come
 * first.
 */
function countUnloggedJobs({ events, faults, marks }: IndexedRound): number {
  const { byProcess = {} } = marks("acknowledged")[0]?.detail ?? {};
  const killed = new Set(faults.flatMap(({ name, process }) => (name === "worker-kill" && process) || []));
  const countLines = (process: string) => listEffects(events).filter((line) => processOf(line) === process).length;
  return [...killed].reduce((sum, process) => sum + Math.max(0, (byProcess[process] ?? 0) - countLines(process)), 0);
}

/**
 * Counts the trial's faults that hit a worker during a job or request. A lost or duplicated job proves that at least
 * one did.
 */
function countFaultsInJob({ id, faults, events: round }: RecordedTrial, units: readonly JobRecord[]): number {
  const hasHarm = units.some((unit) => unit.trial === id && (isRepeated(unit) || lacksEffect(unit)));
  const answers = listAnswers(round.events);
  const findAim = (fault: AppFault) => round.marks("aimed").find(({ detail }) => detail.fault === fault.id)?.detail;
  const inJob = faults.filter((fault) => {
    const meetsRequest = answers.some(
      (one) => faultAffectsWorker(fault, one.worker) && sentNs(one) < fault.startNs && one.atNs > fault.startNs,
    );
    return findAim(fault)?.inJob !== false || meetsRequest;
  });
  // A kill after the job's side effect cannot reveal a lost job, so crashes count as tested only if a worker was also
  // killed earlier in a job.
  const missesLoss =
    units.some(({ owesEffect }) => owesEffect) && inJob.every((fault) => findAim(fault)?.isAfterEffect);
  return Math.max(missesLoss ? 0 : inJob.length, hasHarm && faults.length > 0 ? 1 : 0);
}

/** Marks the unfinished jobs that may still be waiting in a table. Only a stored history can name such tables. */
function markJobsLeftInTables(round: IndexedRound, units: readonly JobRecord[]): void {
  const claims = round.marks("claims")[0]?.detail;
  if (!claims) return;
  const wroteRow = ({ name = "" }: JobRecord) =>
    round.commands.get(name)?.some(({ detail }) => detail.isStatement && detail.does === "moves");
  for (const unit of units)
    if (lacksEffect(unit) && !unit.tick && (claims.isQueue || wroteRow(unit))) unit.inRow = claims;
}

/**
 * Lists the periods in which workers could not work: during faults other than clock skew, and during machine stalls.
 */
const listDowntimes = ({ faults }: IndexedRound, stalls: Trial["stalls"]): Downtime[] => [
  ...faults.filter(({ name, healed }) => healed && name !== "worker-clock"),
  ...stalls.map((stall) => ({ ...stall, workers: [] })),
];

const hasUserRequestedDataLossFault = (round: IndexedRound): boolean =>
  hasUserFaults(round) &&
  round.faults.some(({ effects, injected }) => effects.takesKeys && injected?.outcome !== "observed");

/**
 * Attributes a lost or duplicated job to one of several concurrent faults. A graceful shutdown is blamed only if the
 * job's side effect came during it.
 */
function findTrialToBlame(
  unit: JobRecord,
  trials: readonly RecordedTrial[],
  mayDiagnose: boolean,
): RecordedTrial | undefined {
  const isEnding = ({ process, startNs }: AppFault) =>
    unit.effects.some((effect) => processOf(effect) === process && effect.atNs > startNs);
  const fault = mayDiagnose ? diagnoseJob(trials[0]!.events, unit).fault : undefined;
  return (
    trials.find(({ graceful, faults }) => graceful && faults.some(isEnding)) ??
    trials.find(({ graceful, faults }) => !graceful && fault && faults.includes(fault))
  );
}

/** A fault counts as having hit a busy worker if that worker did work within this margin before or after the fault. */
const FAULT_OVERLAP_MARGIN_NS = 1e9;

/**
 * Whether a fault from `--faults` overlapped any work. An instantaneous server fault counts, since it affects later
 * work.
 */
function faultOverlapsWork(
  plan: AppPlan,
  fault: AppFault,
  { events, holds }: IndexedRound,
  units: readonly JobRecord[],
): boolean {
  const { process, startNs, endNs } = fault;
  if (units.some((unit) => isRepeated(unit) || lacksEffect(unit))) return true;
  const isNear = ({ atNs }: AppEvent) =>
    atNs > startNs - FAULT_OVERLAP_MARGIN_NS && atNs < endNs + FAULT_OVERLAP_MARGIN_NS;
  // Extend a worker fault by a margin, because a worker that is killed just before a cron job is due is still
  // restarting at the due time.
  const awayNs = process === undefined ? 0 : FAULT_OVERLAP_MARGIN_NS;
  if (listMarks(events, "tick-over").length > 0)
    return units.some(({ offeredNs, effects }) =>
      overlapsInterval(fault, offeredNs - awayNs, effects[0]!.atNs + FAULT_OVERLAP_MARGIN_NS),
    );
  if (process === undefined) {
    if (!fault.healed || plan.work.from === "program") return true;
    return (
      events.some((event) => isWork(event) && isNear(event)) ||
      units.some(({ offeredNs, effects }) => offeredNs < endNs && (effects[0]?.atNs ?? offeredNs) >= startNs)
    );
  }
  const isOwn = (event: AppEvent) => processOf(event) === process || (event.worker === 0 && event.atNs < startNs);
  return (
    events.some((event) => (isWork(event) || event.op === "deliver") && isOwn(event) && isNear(event)) ||
    holds.some(({ grant, release }) => isOwn(grant) && overlapsInterval(fault, grant.atNs, release?.atNs ?? Infinity))
  );
}

/**
 * Reads from the event log how the program recovered after a fault. Returns undefined if the test ended before recovery
 * was checked.
 */
export function readRecovery({ assume, recoverWithinMs }: AppPlan, events: readonly AppEvent[]): Recovery | undefined {
  const [healing] = listMarks(events, "healing");
  const attempts = listMarks(events, "attempt").map(({ detail: { after, probe, waiting } }): RecoveryCheck => {
    const silentLocks = probe?.silentLocks.filter((key) => !isDeclaredNotPeriodic(key, assume)) ?? [];
    return { after, probe: probe && { ...probe, silentLocks }, waiting };
  });
  if (!healing) return undefined;
  const { healedNs, boundMs, longTimeoutMs } = healing.detail;
  const stillStored = describeStoredJobs({ recoverWithinMs }, events);
  return { healedNs, boundMs, longTimeoutMs, attempts, ...(stillStored && { stillStored }) };
}

/**
 * Explains why unfinished jobs may still be redelivered, and so cannot be called lost. Returns undefined if the run has
 * ruled that out.
 */
function describeStoredJobs(
  { recoverWithinMs }: Pick<AppPlan, "recoverWithinMs">,
  events: readonly AppEvent[],
): string | undefined {
  const { obstacle, storedIn = [] } = listMarks(events, "waited-longer")[0]?.detail ?? {};
  if (obstacle === undefined || storedIn.length === 0 || recoverWithinMs !== undefined) return undefined;
  return `A job may still be stored in ${storedIn.join(", ")}, and be redelivered later. Holdfast could not advance the clocks to check, because ${obstacle}. Set a deadline with --recover-within.`;
}
