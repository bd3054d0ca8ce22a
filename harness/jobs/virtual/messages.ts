// Builds the failure messages of simulated runs. The first line says what went wrong, and later lines give the
// evidence.

import { ORDINARY_EVENTS } from "../../contracts/command-fault.ts";
import {
  formatCountWithNoun,
  formatMilliseconds,
  formatNanoseconds,
  replaceIdsWithWildcards,
} from "../../core/words.ts";
import type { Violation } from "../../search/properties.ts";
import { describeAnswer } from "../../service/http.ts";
import { hasSelfReportedEffects } from "../../service/plan.ts";
import {
  type AnswerEvent,
  listAnswers,
  listEffects,
  listMarks,
  listWorkerEvents,
} from "../../service/record/events.ts";
import type { Service } from "../../service/virtual/service.ts";
import type { Crash } from "../../simulation/scene/scene.ts";
import { chooseJobFix, HARMS } from "../findings.ts";
import { appliedEffects, isMissing } from "../judge/guarantee.ts";
import type { AppRecord } from "../judge/record.ts";
import { listRecoveryCheckJobs } from "../judge/recovery.ts";
import { describeShutdown } from "../result/deploys.ts";
import { describeIdempotencyKeyReuse } from "../result/diagnosis.ts";
import type { Failure } from "../result/explain.ts";
import { describeLateJob, MISSED_CRON_RUN_MESSAGE, RESTART_OUTCOME_MESSAGES } from "../result/explain.ts";
import { listFaultedServers } from "./causes.ts";
import { findShutdownBeforeDuplicate } from "./deploys.ts";
import { isColdStart } from "./loads.ts";
import { SINGLE_WORKER_NOTE, SINGLE_WORKER_WORKLOAD } from "./ordinary-events.ts";
import { describeInactivity } from "./residue.ts";

const LOG_LINE_MAY_BE_LOST_HINT =
  "If the program logs a job after doing it, the job may be done, and only its log line lost. --effect-sql and --effect-http observe the real effect instead of the log.";
const BULLMQ_STALLED_ERROR = "job stalled more than allowable limit";
const STALLED_TOO_OFTEN_HINT =
  "BullMQ moved a job to its failed set, because the job stalled too often. By default, a job may stall only once. Raise maxStalledCount in the Worker's options.";
const ADD_JOB_ID_HINT =
  "The job cannot be identified, because effects were only counted. Include the job's {id} or {uuid} in each effect.";
const POSSIBLE_DUPLICATE_HINT =
  "A missed cron run followed by a duplicate can look like one late run. To tell them apart, capture each run's name with a group in --effect.";
const CRON_FIRED_AFTER_PAUSE_ADVICE =
  "A timer that is due while its process is paused fires late, when the process resumes. Build each cron tick's lock key from its scheduled time instead of the current time, and use a TTL that is longer than a pause.";
const COLD_START_NOTE = "The workers had been stopped with SIGTERM, and restarted after an idle hour.";
const SKIPPED_CRON_RUNS_NOTE =
  "To skip ahead to a later cron tick, the test had stopped the workers with SIGTERM, and restarted them.";
const USE_FULL_TIMESTAMP_IN_KEY_HINT =
  "Earlier ticks had run. If you deduplicate cron runs with a key or a row, put the full date and time in it. A minute, an hour, a day or a 12-hour time alone recurs.";
const MAX_SHOWN_ITEMS = 4;

const WORKLOAD_NOTES: Record<string, string> = {
  [SINGLE_WORKER_WORKLOAD]: SINGLE_WORKER_NOTE,
  "clocks forward": "The clocks had gone forward for daylight saving time.",
  "clocks back": "The clocks had gone back at the end of daylight saving time.",
  burst: "There were more concurrent jobs than a default-sized pool has connections.",
};

export function describeFailure(service: Service, record: AppRecord, harm: Failure): string {
  const load = describeWorkload(service, harm);
  const residue = Object.values(service.place.scene.residue ?? {}).map((text) => `Left behind: ${text}`);
  const [what = "", ...evidence] = describeByFailureKind(service, record, harm);
  return [what, residue, load, evidence].flat().join("\n");
}

/** Advice for a duplicate, by the guarantee that the program must keep. Losses have too many causes for any. */
export function suggestFix({ guarantee }: AppRecord, { kind, trial }: Failure, service: Service): string | undefined {
  if (kind !== "twice" || trial.graceful || trial.isOrdinary || wasPausedWhenCronWasDue(service)) return undefined;
  return chooseJobFix(HARMS.repeated.check, undefined, guarantee);
}

function describeWorkload(service: Service, { kind }: Failure): string[] {
  const { loadName = "", recorder } = service;
  return [
    WORKLOAD_NOTES[loadName] ?? [],
    isColdStart(service) ? COLD_START_NOTE : [],
    listMarks(recorder.events, "ticks-skipped").length > 0 ? SKIPPED_CRON_RUNS_NOTE : [],
    loadName === "calendar" && kind === "lost" ? USE_FULL_TIMESTAMP_IN_KEY_HINT : [],
  ].flat();
}

function describeByFailureKind(service: Service, record: AppRecord, harm: Failure): string[] {
  const [incident] = harm.incidents ?? [];
  const origin = harm.property === "no crash" ? describeCrashOrigin(service.place.scene.firstCrash) : [];
  if (incident) return [`${incident.text.replace(/^the /, "The ")}.`, ...origin, ...incident.lines];
  if (harm.kind === "lost") return describeLoss(service, record, harm);
  if (harm.kind === "twice") return describeDuplicate(service, record, harm);
  if (harm.isLate)
    return [`${describeLateness(harm)} The bound is ${formatMilliseconds(harm.trial.healing!.boundMs)}.`];
  return describeRecovery(service, record, harm);
}

function describeLateness({ units }: Failure): string {
  const lateNs = Math.max(
    ...units.map(({ effects, tick, offeredNs }) => effects[0]!.atNs - (tick?.dueNs ?? offeredNs)),
  );
  return units[0]!.tick
    ? `A cron run counts as late, because its effect appeared ${formatNanoseconds(lateNs)} after it was due. ${POSSIBLE_DUPLICATE_HINT}`
    : `A job was late, but not lost: it had its effect ${formatNanoseconds(lateNs)} after it was accepted.`;
}

/**
 * Describes a tolerated failure for the report's "Not guaranteed" list. Returns undefined for failures that are not
 * listed there.
 */
export function describeToleratedFailure(
  { recorder, ticker, place }: Service,
  { guarantee }: AppRecord,
  harm: Failure,
): string | undefined {
  const { excuse, kind, trial } = harm;
  if (excuse === "long timeout") {
    if (harm.isLate) return `${describeLateness(harm)} To set a deadline, use --recover-within.`;
    return describeLateJob(listMarks(recorder.events, "attempt")[0]!.atNs - trial.healing!.healedNs, recorder.events);
  }
  if (excuse === "unavoidable")
    return kind === "lost"
      ? MISSED_CRON_RUN_MESSAGE
      : "A request waited for a worker that the test had paused or killed.";
  if (excuse !== "guarantee") return undefined;
  const what = kind === "twice" ? "ran twice" : ticker ? "was missed" : "was lost";
  const hasCrashed =
    place.scene.exits.some(({ signal }) => signal === "SIGKILL") ||
    listWorkerEvents(recorder.events, "crashed").length > 0;
  const cause = trial.graceful
    ? "after SIGTERM"
    : hasCrashed
      ? "after a worker crash"
      : "although no worker had crashed";
  return `A ${ticker ? "tick" : "job"} ${what} ${cause}. --guarantee ${guarantee} allows that.`;
}

function describeCrashOrigin(crash: Crash | undefined): string[] {
  // Detect an unhandled "error" event by the private symbol that Node attaches to such errors.
  const marks = Object.getOwnPropertySymbols(Object(crash?.error)).map(({ description }) => description);
  if (marks.includes("kEnhanceStackBeforeInspector"))
    return ['A client or a pool emitted this error as an "error" event, which has no listener. Add .on("error", …).'];
  return crash?.isRejection ? ["This is an unhandled promise rejection: nothing awaits or catches the promise."] : [];
}

/** Lists the names and ids that identify the failed job in commands, and those that identify other jobs. */
export function listJobIdentifiers(service: Service, { ledger }: AppRecord, harm: Failure): Violation["jobs"] {
  const name = harm.kind === "lost" || harm.kind === "twice" ? findJobName(service, harm) : undefined;
  if (name === undefined || service.ticker) return undefined;
  // Use only the first six characters of each job's UUID, because timelines truncate UUIDs.
  const offers = service.recorder.events.flatMap((event) =>
    event.op === "arrive" && event.phase === "invoke" && event.job
      ? [[event.job, event.detail.uuid?.slice(0, 6) ?? event.job]]
      : [],
  );
  const numbers = name.match(/\d+/g) ?? [];
  const own = [name, ...(offers.find(([job]) => numbers.length === 1 && job === numbers[0]) ?? [])];
  const all = new Set([...ledger.flatMap((unit) => unit.name ?? []), ...offers.flat()]);
  return { own, others: [...all].filter((word) => !own.includes(word)) };
}

const quoteRejectedRequests = ({ nameWorker }: Service, refusals: readonly AnswerEvent[]): string[] =>
  refusals.slice(0, MAX_SHOWN_ITEMS).map(({ worker, detail }) => `${nameWorker(worker)}: ${describeAnswer(detail)}`);

export const describeBaselineErrors = (service: Service, refusals: readonly AnswerEvent[], cause: string): string =>
  [
    `Without any fault, ${formatCountWithNoun(refusals.length, "request")} got an error or no answer.`,
    cause,
    ...quoteRejectedRequests(service, refusals),
  ].join("\n");

export function describeInconclusiveBaseline(
  service: Service,
  inconclusiveReason: string,
  refusals: readonly AnswerEvent[],
): string {
  const quoted = quoteRejectedRequests(service, refusals).slice(0, 2);
  const facts = quoted.length > 0 ? `${inconclusiveReason} ${quoted.join("; ")}.` : inconclusiveReason;
  return `${facts} timeline.txt in the run's folder shows what the program did.`;
}

/**
 * Finds the name of the first failed job. If effects are only counted, a gap in their numbers (`mail-3`, `mail-5`)
 * identifies it. A missing last number does not, because the program may number its effects itself.
 */
function findJobName({ recorder }: Service, { units: [unit] }: Failure): string | undefined {
  if (unit?.name !== undefined) return unit.name;
  const offers = recorder.events.filter(({ op, job }) => op === "arrive" && job !== undefined);
  const done = listEffects(recorder.events).map(({ job }) => job.match(/\d+/g)?.join());
  if (!done.every((number) => offers.some(({ job }) => job === number))) return undefined;
  const lastDone = Math.max(...done.map(Number));
  return offers.find(({ phase, job }) => phase === "ok" && !done.includes(job) && Number(job) < lastDone)?.job;
}

function formatJobLabel(service: Service, harm: Failure): string {
  const name = findJobName(service, harm);
  if (service.ticker) return `The run of ${name}`;
  return name === undefined ? "A job" : `Job ${name}`;
}

/** Says how many other jobs failed in the same way, and why `--guarantee` does not allow the failure. */
function describeOtherJobsAndGuarantee({ guarantee }: AppRecord, { kind, units, trial }: Failure): string {
  const others =
    units.length > 1
      ? ` The same goes for ${formatCountWithNoun(units.length - 1, units[0]!.tick ? "other run" : "other job")}.`
      : "";
  if (guarantee !== (kind === "lost" ? "at-most-once" : "at-least-once")) return others;
  const allowed = `${guarantee.replaceAll("-", " ")} allows ${kind === "lost" ? "a loss" : "a repeat"} only after a failure`;
  return trial.graceful
    ? `${others} Nothing had failed: a process was only told to stop, and ${allowed}. Every deployment sends SIGTERM, so finish running requests and jobs before you exit.`
    : `${others} Nothing had failed before, and ${allowed}.`;
}

function describeLoss(service: Service, record: AppRecord, harm: Failure): string[] {
  const { plan, recorder, nameWorker } = service;
  const hasRunOn = listMarks(recorder.events, "runs-on").length > 0;
  const waited = hasRunOn
    ? [
        `The test waited ${formatNanoseconds(recorder.now() - harm.units[0]!.offeredNs)} of virtual time for the effect.`,
      ]
    : [];
  const lost = `${formatJobLabel(service, harm)} was ${service.ticker ? "due" : "accepted"}, and had no effect.${describeOtherJobsAndGuarantee(record, harm)}`;
  const ignored = listWorkerEvents(recorder.events, "shared-key").find(
    ({ detail }) => detail.job === harm.units[0]!.name,
  );
  if (ignored) return [lost, describeIdempotencyKeyReuse(ignored, nameWorker(ignored.worker))];
  const keys = harm.trial.healing?.attempts[0]?.waiting ?? [];
  if (keys.length > 0) return [`${lost} Work still waits in ${keys.join(", ")}.`];
  if (service.executed.some(({ command }) => command.words.includes(BULLMQ_STALLED_ERROR)))
    return [lost, STALLED_TOO_OFTEN_HINT];
  return [
    lost,
    ...(findJobName(service, harm) === undefined ? [ADD_JOB_ID_HINT] : []),
    ...(hasSelfReportedEffects(plan) && harm.trial.startNs !== undefined && service.loadName !== SINGLE_WORKER_WORKLOAD
      ? [LOG_LINE_MAY_BE_LOST_HINT]
      : []),
    ...waited,
  ];
}

const wasPausedWhenCronWasDue = ({ place }: Service): boolean =>
  place.scene.traffic.struck.some(
    ({ name, at }) => name === "worker-stop" && ["(tick)", "(between ticks)"].includes(at.command),
  );

function describeDuplicate(service: Service, record: AppRecord, harm: Failure): string[] {
  const { nameWorker } = service;
  const effects = appliedEffects(harm.units[0]!);
  const stop = findShutdownBeforeDuplicate(service, harm.units[0]!);
  const times = effects.length === 2 ? "twice" : `${effects.length} times`;
  return [
    `${formatJobLabel(service, harm)} was done ${times}.${describeOtherJobsAndGuarantee(record, harm)}`,
    ...effects
      .slice(0, MAX_SHOWN_ITEMS)
      .map(
        ({ worker, atNs, text }) =>
          `${nameWorker(worker)} at ${service.ticker?.formatTime(atNs) ?? formatNanoseconds(atNs)}: ${text}`,
      ),
    ...(stop ? [`Before the repeat, ${describeShutdown(stop, nameWorker(stop.worker))}.`] : []),
    ...(wasPausedWhenCronWasDue(service) ? [CRON_FIRED_AFTER_PAUSE_ADVICE] : []),
  ];
}

function describeRecovery(service: Service, { ledger }: AppRecord, harm: Failure): string[] {
  const { recorder, nameWorker } = service;
  const { kind, units, trial } = harm;
  const { healedNs, boundMs, attempts } = trial.healing!;
  const { probe, waiting } = attempts[0]!;
  const listRefusals = (fromNs: number, untilNs: number) =>
    listAnswers(recorder.events).filter(({ phase, atNs }) => phase === "fail" && atNs > fromNs && atNs <= untilNs);
  const missed = ledger.findLast((unit) => unit.tick && isMissing(unit));
  if (kind === "slow" && missed) {
    const since = formatNanoseconds(missed.tick!.dueNs - healedNs);
    return [
      `The run of ${missed.name} was missed, ${since} after the faults were healed. The bound is ${formatMilliseconds(boundMs)}.`,
    ];
  }
  if (kind === "slow") {
    const resumed = formatNanoseconds(probe!.resumedNs! - healedNs);
    return [
      `Work resumed only ${resumed} after the faults were healed. The bound is ${formatMilliseconds(boundMs)}.`,
      ...quoteRejectedRequests(service, listRefusals(healedNs, probe!.offeredNs).slice(-2)),
    ];
  }
  function sayWhatFailed(): string {
    if (units[0]?.tick) return `the run of ${units[0].name} had not happened`;
    if (probe && units.length > 0)
      return `${units.length} of ${formatCountWithNoun(listRecoveryCheckJobs(probe, ledger).length, "fresh job")} were refused or not done`;
    if (probe?.resumedNs === undefined) return "no new work was done";
    if (waiting.length > 0) return `work still waited in ${waiting.map(replaceIdsWithWildcards).join(", ")}`;
    return `${probe.silentWorkers.map(nameWorker).join(" and ")} did not work again`;
  }
  const endNs = probe?.endNs ?? recorder.now();
  const refusals = probe ? listRefusals(probe.offeredNs, endNs) : [];
  const { struck, struckAtMs } = service.place.scene.traffic;
  const event = struck[0]?.meanwhile;
  const when = event
    ? `${formatNanoseconds(endNs - struckAtMs[0]! * 1e6)} after ${ORDINARY_EVENTS[event]}`
    : `${formatNanoseconds(endNs - healedNs)} after ${trial.fault ? "the faults were healed" : "work without any fault"}`;
  return [
    `${when}, ${sayWhatFailed()}.`,
    ...quoteRejectedRequests(service, refusals),
    kind === "stuck process" && probe ? listInactiveWorkers(service, probe.offeredNs, refusals) : [],
    RESTART_OUTCOME_MESSAGES[kind] ?? [],
  ].flat();
}

/** Describes the workers that failed to recover and have stopped contacting the server that the fault hit. */
function listInactiveWorkers(service: Service, probeNs: number, refusals: readonly AnswerEvent[]): string[] {
  const { recorder, workers, nameWorker, afterProbe } = service;
  const retired = listMarks(recorder.events, "retired")[0]?.detail.workers ?? [];
  const remaining = workers.map((_, index) => index + 1).filter((worker) => !retired.includes(worker));
  const names = (refusals.length > 0 ? refusals.map(({ worker }) => worker) : remaining).map(nameWorker);
  const servers = listFaultedServers(service);
  const isMeant = (process: string, server: string) =>
    names.includes(process) && (servers.length === 0 || servers.includes(server));
  return afterProbe ? describeInactivity(afterProbe, probeNs / 1e6, isMeant).slice(0, MAX_SHOWN_ITEMS) : [];
}
