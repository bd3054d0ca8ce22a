import { intersects, reachesWorker } from "../../history/fault-windows.ts";
import { type AppPlan, GIVEN_STEP } from "../../program/plan.ts";
import { type AppEvent, isWork, listAnswers, listMarks, processOf, sentNs } from "../../program/record/events.ts";
import { listStops } from "../../program/stops.ts";
import { keyPattern } from "../../redis/commands.ts";
import { capital } from "../../results/causes.ts";
import type { Guess } from "../infer/guess.ts";
import { type JobNames, learnJobNames } from "../infer/job-names.ts";
import { describeLockGuess, seenHolds } from "../infer/locks.ts";
import { describePeriodicGuess, isDeniedPeriodic } from "../infer/periodic-locks.ts";
import { findStalls, guessStarvedRecovery } from "../infer/stalls.ts";
import { isRepeated, isUndone } from "../judge/guarantee.ts";
import type { AppRecord, Attempt, Healing, Trial, WorkUnit } from "../judge/record.ts";
import { diagnose } from "../result/diagnosis.ts";
import { whichJobs } from "./evidence.ts";
import { readIncidents, type SeenIncident } from "./incidents.ts";
import { readLedger } from "./ledger.ts";
import { type AppFault, type IndexedRound, indexRounds, type ParsedRound, readLocks } from "./read-round.ts";
import type { Downtime } from "./tick-ledger.ts";

export interface RecordedTrial extends Trial {
  events: IndexedRound;
  faults: readonly AppFault[];
}

export interface RunRecord extends AppRecord<SeenIncident> {
  trials: readonly RecordedTrial[];
  rounds: readonly IndexedRound[];
  /** The guesses that went into it, as far as they may matter. */
  guesses: readonly Guess[];
}

interface RoundRecord {
  trials: RecordedTrial[];
  units: WorkUnit[];
  guesses: (Guess | undefined)[];
}

/** The maximum number of failed jobs per round whose commands are recorded and diagnosed. */
export const MAX_DIAGNOSED_JOBS = 50;

/** Reads the ledger, the trials and the incidents from a history. */
export function readRecord(plan: AppPlan, parsed: readonly ParsedRound[]): RunRecord {
  const rounds = indexRounds(plan, parsed);
  const names = learnJobNames(plan, parsed[0]?.events ?? []);
  const trials: RecordedTrial[] = [];
  const parts = rounds.map((round, index) => {
    const part = index === 0 ? readBaseline(plan, round) : readTrials(plan, round, names, trials.length);
    trials.push(...part.trials);
    return part;
  });
  // A round whose faults missed their jobs is played again. Then the last try says whether they struck.
  for (const trial of trials) {
    const again = trials.findLast(
      (one) => one.aimed && one.fault === trial.fault && one.role === trial.role && one.nth === trial.nth,
    );
    if (trial.aimed) trial.missed = again?.missed;
  }
  const trialAt = ({ round, atNs, worker }: AppEvent) => {
    const own = trials.filter((trial) => trial.round === round);
    const isCause = (fault: AppFault) => fault.startNs <= atNs && worker > 0 && reachesWorker(fault, worker);
    const last = own[0]?.events.faults.findLast(isCause);
    return (own.find(({ faults }) => last && faults.includes(last)) ?? own.find(ownsRecovery)!).id;
  };
  const { incidentProperties, incidents, guesses: ofIncidents } = readIncidents(plan, rounds, trialAt);
  return {
    guarantee: plan.effects && (plan.guarantee ?? "exactly-once"),
    hasOwnBound: plan.recoverWithinMs !== undefined,
    ledger: parts.flatMap(({ units }) => units),
    trials,
    rounds,
    guesses: [
      ...parts.flatMap(({ guesses }) => guesses.flatMap((guess) => guess ?? [])),
      ...listLockGuesses(plan, rounds),
      ...ofIncidents,
    ],
    incidentProperties,
    incidents,
  };
}

/** The guesses about job locks that can change the verdict: those about locks that another worker deleted. */
function listLockGuesses(plan: AppPlan, rounds: readonly IndexedRound[]): Guess[] {
  const stolen = rounds.flatMap(({ events }) => seenHolds(events)).filter(({ isStolen }) => isStolen);
  const patterns = new Set(stolen.map(({ key }) => keyPattern(key)));
  const locks = patterns.size === 0 ? [] : [...readLocks(plan, rounds.slice(0, 1)), ...readLocks(plan, rounds)];
  return locks.filter(({ name }) => patterns.has(name)).map(describeLockGuess);
}

const ownsRecovery = ({ sharesWith }: Trial): boolean => sharesWith === undefined;

const hasUserFaults = ({ marks }: IndexedRound): boolean =>
  marks("step").every(({ detail }) => detail.name === GIVEN_STEP);

function describeRound(plan: AppPlan, round: IndexedRound) {
  const { stalls, guess } = findStalls(round.events, round.holds, plan.assume);
  const common = { round: round.round, events: round, stalls, isComplete: round.marks("drained").length > 0 };
  return { common, stallGuess: guess };
}

/** The jobs that were seen in Redis, and had no effect. */
const undoneIn = (round: IndexedRound): readonly string[] => round.marks("copies-ended")[0]?.detail.undone ?? [];

function readBaseline(plan: AppPlan, round: IndexedRound): RoundRecord {
  const { units, guess } = readLedger(plan, round.events);
  const { common, stallGuess } = describeRound(plan, round);
  // The ledger cannot detect a loss in the baseline's batch, whose size is unknown, so use the jobs seen in Redis.
  const undone = plan.work.from === "command" && !units.some(isUndone) ? undoneIn(round) : [];
  const missed =
    undone.length > 0
      ? `No effect was seen of ${whichJobs(undone.length, undone)}, even without faults. If each job has an effect, the program loses these: look in its output for errors. If some jobs have none, do not add them in the test.`
      : undefined;
  return { trials: [{ ...common, id: 0, fault: null, faults: [], missed }], units, guesses: [guess, stallGuess] };
}

function readTrials(plan: AppPlan, round: IndexedRound, names: JobNames, firstId: number): RoundRecord {
  const planned = round.marks("trials")[0]?.detail.trials ?? [];
  const isGiven = hasUserFaults(round);
  const { common, stallGuess } = describeRound(plan, round);
  const starved = guessStarvedRecovery(round.events, plan.assume);
  const lead = Math.max(
    0,
    planned.findIndex(({ graceful }) => !graceful),
  );
  const downtimes = listDowntimes(round, common.stalls);
  const { units, guess } = readLedger(plan, round.events, { names, trial: firstId + lead, downtimes });
  const undone = units.filter((unit) => isUndone(unit) && unit.name === undefined);
  if (undoneIn(round).length <= undone.length)
    for (const [index, name] of undoneIn(round).entries()) undone[index]!.name = name;
  noteRows(round, units);
  const deadlineNs = round.marks("runs-on")[0]?.atNs ?? Infinity;
  const late = units.filter(
    ({ offeredNs, effects: [first] }) => offeredNs < deadlineNs && first && first.atNs > deadlineNs,
  );

  const trials = planned.map((kind, index): RecordedTrial => {
    const strikes = round.marks("strike");
    const isOwnStrike = (id: string) => strikes.some(({ detail }) => detail.trial === index && detail.fault === id);
    const faults = round.faults.filter(({ id, name }) => (strikes.length > 0 ? isOwnStrike(id) : name === kind.fault));
    const why =
      round.marks("missed").find(({ detail }) => detail.trial === index)?.detail.why ??
      (faults.length === 0
        ? "did not happen"
        : isGiven && !faults.some((fault) => hitsWork(plan, fault, round, units))
          ? "hit no work. Schedule it later or on an event, such as on=effect, or use --only-faults, which injects it into a job"
          : undefined);
    const name = `${kind.fault}${kind.role ? ` of the role ${kind.role}` : ""}`;
    const isOwn = (fault: AppFault) => index === lead || faults.includes(fault);
    // A stop that ends in SIGKILL is a failure like any other kill.
    const wasKilled = listStops(round.events).some(
      (stop) => stop.wasKilled && faults.some(({ process }) => process === processOf(stop)),
    );
    return {
      ...kind,
      ...common,
      graceful: kind.graceful && !wasKilled,
      id: firstId + index,
      wasStarved: starved !== undefined,
      faults,
      // Sentinels also promote a replica by themselves.
      losesWrites:
        kind.losesWrites ||
        round.faults.some(({ injected }) => injected?.outcome === "observed" && !hasRequestedDataLoss(round)),
      startNs: round.faults.find(isOwn)?.startNs,
      missed: why === undefined ? undefined : capital(`the fault ${name} ${why}.`),
      ...(index === lead ? { healing: readHealing(plan, round.events), late } : { sharesWith: firstId + lead }),
    };
  });
  const wrong = trials.length > 1 ? units.filter((unit) => isRepeated(unit) || isUndone(unit)) : [];
  for (const [index, unit] of wrong.entries())
    unit.trial = findTrial(unit, trials, index < MAX_DIAGNOSED_JOBS)?.id ?? unit.trial;
  for (const trial of trials) if (trial.aimed) trial.faultsInJob = countFaultsInJob(trial, units);
  const silentLocks = round.marks("attempt").flatMap(({ detail }) => detail.probe?.silentLocks ?? []);
  return { trials, units, guesses: [guess, stallGuess, starved, ...silentLocks.map(describePeriodicGuess)] };
}

/** How many faults of this trial came while their worker had a job or a request. Harm to a job shows that one did. */
function countFaultsInJob({ id, faults, events: round }: RecordedTrial, units: readonly WorkUnit[]): number {
  const hasHarm = units.some((unit) => unit.trial === id && (isRepeated(unit) || isUndone(unit)));
  const answers = listAnswers(round.events);
  const inJob = faults.filter((fault) => {
    const aimed = round.marks("aimed").find(({ detail }) => detail.fault === fault.id);
    const meetsRequest = answers.some(
      (one) => reachesWorker(fault, one.worker) && sentNs(one) < fault.startNs && one.atNs > fault.startNs,
    );
    return aimed?.detail.inJob !== false || meetsRequest;
  });
  return Math.max(inJob.length, hasHarm && faults.length > 0 ? 1 : 0);
}

/** For histories before 0.6: marks the missing jobs that may still wait in a table. */
function noteRows(round: IndexedRound, units: readonly WorkUnit[]): void {
  const claims = round.marks("claims")[0]?.detail;
  if (!claims) return;
  const wroteRow = ({ name = "" }: WorkUnit) =>
    round.commands.get(name)?.some(({ detail }) => detail.isStatement && detail.does === "moves");
  for (const unit of units) if (isUndone(unit) && !unit.tick && (claims.isQueue || wroteRow(unit))) unit.inRow = claims;
}

/** When workers could not work: during faults other than clock skew, and during machine stalls. */
const listDowntimes = ({ faults }: IndexedRound, stalls: Trial["stalls"]): Downtime[] => [
  ...faults.filter(({ name, healed }) => healed && name !== "worker-clock"),
  ...stalls.map((stall) => ({ ...stall, workers: [] })),
];

const hasRequestedDataLoss = (round: IndexedRound): boolean =>
  hasUserFaults(round) &&
  round.faults.some(({ effects, injected }) => effects.takesKeys && injected?.outcome !== "observed");

/** Attributes a failed job to one of several overlapping trials. Only an effect during a shutdown attributes it to a graceful one. */
function findTrial(unit: WorkUnit, trials: readonly RecordedTrial[], mayDiagnose: boolean): RecordedTrial | undefined {
  const isEnding = ({ process, startNs }: AppFault) =>
    unit.effects.some((effect) => processOf(effect) === process && effect.atNs > startNs);
  const fault = mayDiagnose ? diagnose(trials[0]!.events, unit).fault : undefined;
  return (
    trials.find(({ graceful, faults }) => graceful && faults.some(isEnding)) ??
    trials.find(({ graceful, faults }) => !graceful && fault && faults.includes(fault))
  );
}

/** A worker that has worked this recently is busy, ns. */
const BUSY_NS = 1e9;

/** Whether a fault from `--faults` overlapped any work. An instantaneous server fault counts, since it affects later work. */
function hitsWork(
  plan: AppPlan,
  fault: AppFault,
  { events, holds }: IndexedRound,
  units: readonly WorkUnit[],
): boolean {
  const { process, startNs, endNs } = fault;
  if (units.some((unit) => isRepeated(unit) || isUndone(unit))) return true;
  const isNear = ({ atNs }: AppEvent) => atNs > startNs - BUSY_NS && atNs < endNs + BUSY_NS;
  // With moved clocks, work happens only at ticks. A worker that was killed just before a tick is still down at it.
  const awayNs = process === undefined ? 0 : BUSY_NS;
  if (listMarks(events, "tick-over").length > 0)
    return units.some(({ offeredNs, effects }) => intersects(fault, offeredNs - awayNs, effects[0]!.atNs + BUSY_NS));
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
    holds.some(({ grant, release }) => isOwn(grant) && intersects(fault, grant.atNs, release?.atNs ?? Infinity))
  );
}

/** The healing of a trial. Undefined if it never began. */
export function readHealing({ assume, recoverWithinMs }: AppPlan, events: readonly AppEvent[]): Healing | undefined {
  const [healing] = listMarks(events, "healing");
  const attempts = listMarks(events, "attempt").map(({ detail: { after, probe, waiting } }): Attempt => {
    const silentLocks = probe?.silentLocks.filter((key) => !isDeniedPeriodic(key, assume)) ?? [];
    return { after, probe: probe && { ...probe, silentLocks }, waiting };
  });
  if (!healing) return undefined;
  const { healedNs, boundMs, longTimeoutMs } = healing.detail;
  const { obstacle, storedIn = [] } = listMarks(events, "waited-longer")[0]?.detail ?? {};
  const isOpen = obstacle !== undefined && storedIn.length > 0 && recoverWithinMs === undefined;
  const stillStored = `A job may still be stored in ${storedIn.join(", ")}, and come back later. Time could not be moved forward, because ${obstacle}. Give a deadline with --recover-within.`;
  return { healedNs, boundMs, longTimeoutMs, attempts, ...(isOpen && { stillStored }) };
}
