// Computes the verdict of a simulated run with the same rules as for real processes, and reports it to the fault
// search.

import { checkNameOfViolationKind } from "../../results/tested.ts";
import type { Violation } from "../../search/properties.ts";
import type { AppPlan } from "../../service/plan.ts";
import { listAnswers, listEffects, listMarks } from "../../service/record/events.ts";
import { describeStrays } from "../../service/virtual/inventory.ts";
import type { Service } from "../../service/virtual/service.ts";
import { coversFinding } from "../../verdict/finding-key.ts";
import { warning } from "../../verdict/warnings.ts";
import { appliedEffects } from "../judge/guarantee.ts";
import { computeVerdict } from "../judge/judge.ts";
import type { Failure, JobRecord, Trial } from "../judge/record.ts";
import { Acknowledgements } from "../record/acknowledgements.ts";
import { findViolations, type ViolationReport } from "../record/incidents.ts";
import { readJobs } from "../record/ledger.ts";
import { readRecovery } from "../record/read-record.ts";
import type { ObservedRound } from "../record/read-round.ts";
import { findAssumptions, type RecordWithAssumptions } from "../result/assumptions.ts";
import { findCauses, findFailureTimeRange } from "./causes.ts";
import { findShutdownBeforeDuplicate } from "./deploys.ts";
import { listLateJobs } from "./late-work.ts";
import { isColdStart } from "./loads.ts";
import {
  describeBaselineErrors,
  describeFailure,
  describeInconclusiveBaseline,
  describeToleratedFailure,
  listJobIdentifiers,
  suggestFix,
} from "./messages.ts";
import type { Baseline } from "./simulated-testbed.ts";
import { listDowntimes } from "./tick-faults.ts";

type VirtualRecord = RecordWithAssumptions<ViolationReport>;

const BASELINE: Trial = { id: 0, round: 1, fault: null, isComplete: true, stalls: [] };

/**
 * The order in which findings are listed, most severe first. A crash or failed check (`incident`) ranks above a
 * duplicate.
 */
const SEVERITY_RANK: Record<Failure["kind"], number> = {
  "stuck process": 0,
  "stuck data": 0,
  stuck: 0,
  lost: 1,
  "keeps losing": 2,
  incident: 3,
  twice: 4,
  slow: 5,
};

/**
 * Checks the jobs that ran before any fault was injected. Returns "over" if they already failed, so that the test ends.
 */
export function judgeBaseline(service: Service, baseline: Baseline): "over" | "goes on" {
  // Check the fault-free phase without the user's `--check` command, which runs only at the end of the test.
  const readRecord = (plan: AppPlan) => makeRecord(service, { ...plan, check: undefined }, baseline, undefined);
  const { hasBaselineFailed, harms } = computeVerdict(readRecord(service.plan));
  if (!hasBaselineFailed) return "goes on";
  reportVerdict(service, readRecord);
  // Continue to the faults if the only failures so far are ones that have already been reported or listed as known.
  return service.place.scene.isOver || harms.every(({ excuse }) => excuse) ? "over" : "goes on";
}

export function judgeTrial(service: Service, baseline: Baseline): void {
  const trial = readTrial(service);
  reportVerdict(service, (plan) => makeRecord(service, dropInapplicableChecks(service, plan), baseline, trial));
}

/**
 * Whether this run would report a new lost-job bug if it ended now. A bug that was already reported is not worth
 * simulating hours of waiting.
 */
export function hasUnreportedJobLoss(service: Service, baseline: Baseline): boolean {
  const { passesOver = [] } = service.place.scene.order.schedule;
  const { harms } = computeVerdict(
    makeRecord(service, { ...service.plan, check: undefined }, baseline, readTrial(service)),
  );
  return harms.some((harm) => {
    if (harm.kind !== "lost" || harm.excuse || !shouldReport(service, harm)) return false;
    const found = {
      property: harm.property,
      kind: checkNameOfViolationKind(harm.kind),
      causes: findCauses(service, harm),
    };
    return !passesOver.some((known) => coversFinding(known, found));
  });
}

function readTrial(service: Service): Trial {
  const { exits, traffic } = service.place.scene;
  const { struck, struckAtMs } = traffic;
  const { events } = service.recorder;
  // Find out whether a worker had to be killed after SIGTERM, which makes its shutdown ungraceful. Ignore Holdfast's
  // own restarts after the recovery check.
  const endMs = (listMarks(events, "attempt")[0]?.atNs ?? Number.POSITIVE_INFINITY) / 1e6;
  const wasKilled = exits.some(({ signal, atMs }) => signal === "SIGKILL" && atMs <= endMs);
  return {
    ...BASELINE,
    id: 1,
    healing: readRecovery(service.plan, events),
    ...(struck.length > 0 && {
      fault: struck.map(({ name }) => name).join(", "),
      startNs: struckAtMs[0]! * 1e6,
      unloggedJobs: countUnloggedJobs(service),
      graceful: !wasKilled && struck.every(({ name }) => name === "worker-terminate"),
      isOrdinary: struck.every(({ meanwhile }) => meanwhile),
    }),
  };
}

/**
 * If the first job was logged only after its acknowledgement, counts the jobs that were acknowledged and never logged.
 */
function countUnloggedJobs({ plan, executed, recorder }: Service): number {
  const lines = listEffects(recorder.events);
  if (plan.effects?.in !== "output" || !lines[0]) return 0;
  const acknowledgements = new Acknowledgements<number>();
  for (const { command, atNs } of executed) acknowledgements.note(command.words, atNs);
  const isLoggedLate = acknowledgements.count((atNs) => atNs < lines[0]!.atNs) > 0;
  return isLoggedLate ? acknowledgements.count() - new Set(lines.map(({ job }) => job)).size : 0;
}

/**
 * Disables user checks that the test itself would break: `--check` after time was skipped, and `--answer-within` during
 * a deliberate burst of requests.
 */
export function dropInapplicableChecks(service: Service, plan: AppPlan): AppPlan {
  const { loadName, recorder } = service;
  if (isColdStart(service) || listMarks(recorder.events, "ticks-skipped").length > 0)
    return { ...plan, check: undefined };
  return loadName === "burst" ? { ...plan, answerWithinMs: undefined } : plan;
}

function shouldReport(service: Service, { kind, property }: Failure): boolean {
  // A crash is acceptable if a fault hit the process during start-up.
  if (service.wasStartStruck && property === "no crash") return false;
  // If the same fault was injected many times in a row, report only stuck workers. Jobs may rightly run out of retries,
  // and circuit breakers may stay open.
  const isRepeated = service.place.scene.traffic.struck.some(({ times }) => times);
  return !isRepeated || SEVERITY_RANK[kind] === 0;
}

function makeRecord(service: Service, plan: AppPlan, baseline: Baseline, trial: Trial | undefined): VirtualRecord {
  const { events } = service.recorder;
  // Holdfast may have stopped the active workers to test the inactive ones alone. Ignore the events from then on,
  // unless that test failed.
  const retired = trial?.healing?.attempts.length === 1 ? listMarks(events, "retired")[0] : undefined;
  const ofTrial = events.slice(baseline.events, retired && events.indexOf(retired));
  const before = readJobs(plan, events.slice(0, baseline.events));
  const id = trial?.fault ? trial.id : BASELINE.id;
  const downtimes = service.ticker ? listDowntimes(service) : [];
  const during = readJobs(plan, ofTrial, { names: baseline.names, earlier: before.units, trial: id, downtimes });
  const { units } = during;
  const restarts = trial ? blameDuplicatesOnRestarts(service, trial, units) : [];
  // A service may shed load during a burst, so those rejections are not failures.
  const isShed = ({ accepted, effects }: JobRecord) => !accepted && effects.length === 0;
  const isFaultFreeBurst = service.loadName === "burst" && !trial?.fault;
  const probe = trial?.healing?.attempts[0]?.probe;
  const isJudgedUnit = (unit: JobRecord) =>
    !isFaultFreeBurst || !isShed(unit) || unit.offeredNs >= (probe?.offeredNs ?? Infinity);
  return {
    guarantee: plan.effects && (plan.guarantee ?? "exactly-once"),
    hasOwnBound: plan.recoverWithinMs !== undefined,
    ledger: [...before.units, ...units.filter(isJudgedUnit)],
    trials: trial ? [BASELINE, { ...trial, late: listLateJobs(service, units, trial) }, ...restarts] : [BASELINE],
    ...findViolations(plan, [toObservedRound(service)], () => (trial ?? BASELINE).id),
    guesses: [before.guess, during.guess].filter((guess) => guess !== undefined),
    eventsOf: () => events,
  };
}

/**
 * If a job ran twice because Holdfast restarted its worker, reports the duplicate under the graceful shutdown fault
 * (`worker-terminate`).
 */
function blameDuplicatesOnRestarts(service: Service, trial: Trial, units: readonly JobRecord[]): Trial[] {
  const restarts = new Map<string, Trial>();
  for (const unit of units) {
    const stop = findShutdownBeforeDuplicate(service, unit);
    if (!stop || (trial.startNs !== undefined && trial.startNs < appliedEffects(unit)[1]!.atNs)) continue;
    const { startNs, wasKilled } = stop;
    const id = trial.id + 1 + restarts.size;
    const makeTrial = (): Trial => ({
      ...BASELINE,
      id,
      fault: "worker-terminate",
      startNs,
      graceful: !wasKilled,
    });
    unit.trial = restarts.getOrInsertComputed(`${startNs} ${wasKilled}`, makeTrial).id;
  }
  return [...restarts.values()];
}

function toObservedRound({ recorder, nameWorker, place }: Service): ObservedRound {
  const { struck, struckAtMs } = place.scene.traffic;
  return {
    events: recorder.events,
    holds: [],
    nameWorker,
    wasInterrupted: (worker, fromNs, toNs) =>
      struck.some(({ name, at, ms = 0 }, index) => {
        const startMs = struckAtMs[index]!;
        const hitsWorker = (name === "worker-stop" || name === "worker-kill") && at.process === nameWorker(worker);
        return hitsWorker && startMs * 1e6 <= toNs && (startMs + ms) * 1e6 >= fromNs;
      }),
  };
}

function reportVerdict(service: Service, readRecord: (plan: AppPlan) => VirtualRecord): void {
  const { plan, recorder, place } = service;
  const { scene } = place;
  const record = readRecord(plan);
  const { properties, harms } = computeVerdict(record);
  const wasStruck = scene.traffic.struck.length > 0;
  const inconclusiveReason = properties.find((one) => one.state === "not tested")?.message;
  const violations = harms.filter((harm) => !harm.excuse && shouldReport(service, harm));
  scene.remarks.assumptions.push(...findAssumptions(plan, record, readRecord));
  for (const harm of harms) {
    const message = describeToleratedFailure(service, record, harm);
    if (message)
      scene.remarks.limits.push({ property: harm.property, message, needsExample: harm.excuse === "guarantee" });
  }
  if (service.wasStartStruck && harms.some(({ property }) => property === "no crash"))
    scene.remarks.warnings.start = warning(
      "app: restarted worker",
      "A process crashed when a fault hit it during start-up, and was restarted. This does not fail the run.",
    );
  const violate = (property: string, kind: Failure["kind"], message: string, more: Partial<Violation>) => {
    const { nowMs: atMs } = service.sim;
    scene.violateUnlessKnown({
      property,
      kind: checkNameOfViolationKind(kind),
      message,
      atMs,
      rank: SEVERITY_RANK[kind],
      ...more,
    });
  };
  const refusals = listAnswers(recorder.events).filter(({ phase }) => phase === "fail");
  // Count only 5xx and missing responses as errors. A 4xx may be due to a rate limit or a missing header.
  const hasErrors = refusals.some(({ detail }) => detail.status === 0 || detail.status >= 500);
  const strays = describeStrays(scene);
  for (const [name, text] of Object.entries(strays)) {
    scene.remarks.warnings[`stray ${name}`] = warning("app: wrong session", text);
    service.doubt("statement on the wrong connection");
  }
  const stray = strays.unlock;
  const isLockedOut = stray !== undefined && hasErrors && !wasStruck && !service.loadName;
  if (isLockedOut) {
    const span = { fromMs: 0, untilMs: refusals[0]!.atNs / 1e6 };
    violate("recovery", "stuck", describeBaselineErrors(service, refusals, stray), { span });
  }
  let reason = isLockedOut ? undefined : inconclusiveReason;
  for (const harm of violations) {
    if (scene.isOver) break;
    const { property, kind } = harm;
    if (property !== "recovery" || wasStruck || (hasErrors && SEVERITY_RANK[kind] === 0))
      violate(property, kind, describeFailure(service, record, harm), {
        fix: suggestFix(record, harm, service),
        jobs: listJobIdentifiers(service, record, harm),
        span: findFailureTimeRange(service, harm),
        causes: findCauses(service, harm),
      });
    else reason ??= "Even without a fault, new jobs were rejected or not done.";
  }
  // Do not report an inconclusive result for a run with a known failure, a burst or a cold start, because other runs
  // cover the same checks.
  const isTestedElsewhere = (wasStruck && harms.some(({ excuse }) => !excuse)) || service.loadName !== undefined;
  if (reason && !isTestedElsewhere)
    scene.giveUp(wasStruck ? reason : describeInconclusiveBaseline(service, reason, refusals));
  for (const { name, state } of properties)
    if (state === "held" && (wasStruck || name !== "recovery")) scene.checked.add(name);
}
