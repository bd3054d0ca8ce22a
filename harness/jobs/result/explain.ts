import type { Evidence } from "../../contracts/check.ts";
import { formatCountWithNoun, formatMilliseconds, formatNanoseconds } from "../../core/words.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import { type AppEvent, isWork, listAnswers, listMarks, processOf } from "../../service/record/events.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import type { FailureWithEvents } from "../judge/judge.ts";
import type { Recovery } from "../judge/record.ts";
import { listRecoveryCheckJobs, listRoundJobs, measureRecovery } from "../judge/recovery.ts";
import { describeFaults, eventsOfFault, formatJobList, formatWorkerName, listLockEvents } from "../record/evidence.ts";
import type { ViolationReport } from "../record/incidents.ts";
import { MAX_DIAGNOSED_JOBS, type RecordedTrial, type RunRecord } from "../record/read-record.ts";
import type { IndexedRound } from "../record/read-round.ts";
import { describeBlockingKeys, describeWorkerDeaths, findBlockingKeys } from "./blockers.ts";
import { diagnoseJob, type JobDiagnosis } from "./diagnosis.ts";
import { appFindingTexts } from "./finding-texts.ts";
import { findLibraryDefect } from "./library-defect.ts";
import { contrastWithBaselineJob } from "./timed-contrast.ts";

export type Failure = FailureWithEvents<ViolationReport>;

export interface Explanation extends Pick<JobDiagnosis, "class" | "message" | "evidence" | "fix"> {
  check: string;
  count: number;
  contrast?: string;
  /** The tested faults that may have caused the failure. There are several only if they were injected together. */
  suspects: readonly RecordedTrial[];
}

export function explainFailure(harm: Failure, record: RunRecord): Explanation {
  const trial = record.trials[harm.trial.id]!;
  const together = record.trials.filter(({ id, sharesWith }) => id === trial.id || sharesWith === trial.id);
  if (harm.incidents) return { ...explainViolations(harm.incidents, trial), suspects: together };
  if (harm.property === "recovery")
    return { check: "recovery", count: 1, ...explainRecovery(harm, trial, record), suspects: together };

  const { units, kind } = harm;
  const hasCause = ({ class: name }: JobDiagnosis) => !/^(unexplained|no effect)$/.test(name);
  const length = ({ evidence }: JobDiagnosis) =>
    new Set(evidence.flatMap(({ worker }) => worker || [])).size > 1 ? evidence.length : 1_000;
  // Choose one failed job to explain in the report. Prefer one whose cause is known, and then the shortest timeline
  // that involves two workers.
  const [best] = units
    .slice(0, MAX_DIAGNOSED_JOBS)
    .map((unit) => diagnoseJob(trial.events, unit))
    .sort((a, b) => Number(hasCause(b)) - Number(hasCause(a)) || length(a) - length(b)) as [JobDiagnosis];
  const names = units.flatMap(({ name }) => name ?? []);
  const storedIn = trial.events.marks("waited-longer")[0]?.detail.storedIn ?? [];
  const givenUp = trial.events.marks("drained")[0]?.detail.givenUp ?? [];
  const keys = kind === "lost" ? findBlockingKeys(trial.events, record.rounds[0]!, units) : [];
  const process = best.process ?? best.fault?.process;
  // Nothing ties the job to one of several faults, unless its diagnosis names the process.
  const death =
    (process || (kind === "lost" && trial.events.faults.length === 1)) &&
    describeWorkerDeaths(trial.events, { process });
  const loss = [
    `${capitalizeFirstWord(formatJobList(units.length, names))} ${units.length === 1 ? "was" : "were"} ${units[0]!.tick ? "due" : "accepted"} and never done${trial.startNs === undefined ? ", without any fault" : ""}.`,
    best.message,
    keys.length > 0 ? describeBlockingKeys(trial.events, keys) : death,
    storedIn.length > 0 && `Job data may still be in ${storedIn.join(", ")}.`,
    givenUp.length > 0 && `The queue's failed jobs are in ${givenUp.join(", ")}.`,
  ];
  return {
    check: kind === "lost" ? "lost work" : "duplicates",
    class: best.class,
    fix: best.fix,
    count: units.length,
    message: (kind === "lost" ? loss : [best.message, death]).filter(Boolean).join(" "),
    ...contrastWithBaselineJob(best.evidence.length > 0 ? best.evidence : trial.faults.flatMap(eventsOfFault), record),
    suspects: best.fault && trial.faults.includes(best.fault) ? [trial] : together,
  };
}

const sortEvents = (events: readonly Evidence[]): Evidence[] =>
  [...new Map(events.map((event) => [`${event.atNs} ${event.op} ${event.worker}`, event])).values()].sort(
    (a, b) => a.atNs - b.atNs,
  );

function explainViolations(incidents: readonly ViolationReport[], { events }: RecordedTrial) {
  const [first] = incidents as [ViolationReport];
  const faults = events.faults.filter(({ startNs }) => startNs <= first.atNs).slice(-6);
  const when = faults.length === 0 ? "There was no fault." : `Before that, ${describeFaults(faults)}.`;
  // Describe earlier worker deaths, unless this finding is a crash, whose message already includes the last command.
  const deaths = first.check === "crashes" ? "" : describeWorkerDeaths(events, { untilNs: first.atNs });
  return {
    check: first.check,
    class: first.class,
    fix: first.fix,
    count: incidents.length,
    message: `${capitalizeFirstWord(first.text)}. ${when}${deaths && ` ${deaths}`}`,
    evidence: sortEvents([...faults.flatMap(eventsOfFault), ...incidents.slice(0, 4).flatMap((one) => one.evidence)]),
  };
}

export const RESTART_OUTCOME_MESSAGES: Partial<Record<Failure["kind"], string>> = {
  "stuck process":
    "Restarted workers resumed work, so the old processes were stuck, or slower than --recover-within allows.",
  "stuck data": "Restarting the workers did not help.",
  "keeps losing": "New workers lost jobs too.",
};

function explainRecovery(harm: Failure, trial: RecordedTrial, record: RunRecord) {
  const { kind, units } = harm;
  const ledger = listRoundJobs(record, trial);
  const { events: round } = trial;
  const healing = trial.healing as Recovery;
  const { probe, waiting } = healing.attempts[0]!;
  const bound = formatMilliseconds(healing.boundMs);
  const endNs = round.marks("attempt")[0]?.atNs ?? probe?.endNs ?? 0;
  const faults = round.faults.flatMap(eventsOfFault).slice(-12);
  const stillHangs = round.faults.some(({ name, endNs }) => name === "redis-pause" && endNs > healing.healedNs + 1e9);
  const after = stillHangs
    ? "The test froze the primary permanently, and the sentinels promoted a replica"
    : capitalizeFirstWord(describeFaults(round.faults));
  if (harm.isLate) {
    const message = `${after}. ${formatCountWithNoun(units.length, "job")} took effect only after the deadline of ${bound}.`;
    return { class: "slow recovery", message, evidence: faults };
  }
  if (kind === "slow") {
    const message = `${after}. Work resumed ${formatMilliseconds(measureRecovery(healing, ledger)!)} later, but the deadline is ${bound}.`;
    const resumed = round.events.filter((event) => isWork(event) && event.atNs >= probe!.offeredNs).slice(0, 1);
    return { class: "slow recovery", message, evidence: [...faults, ...resumed] };
  }
  const stuck = ledger.filter(lacksEffect);
  const refused = units.filter(({ accepted }) => accepted === false).length;
  const ofProbe = (wrong: number, what: string) =>
    wrong > 0 &&
    `${wrong} of ${formatCountWithNoun(listRecoveryCheckJobs(probe!, ledger).length, "new job")} ${wrong === 1 ? "was" : "were"} ${what}`;
  const silent = (probe?.silentWorkers ?? []).map(round.nameWorker);
  const facts = [
    probe && probe.resumedNs === undefined
      ? "no new work was done"
      : silent.length > 0 && `${silent.join(" and ")} did not work again`,
    ofProbe(refused, "refused"),
    probe?.resumedNs !== undefined && ofProbe(units.length - refused, "not done"),
    probe?.silentLocks.length && `nobody got the lock ${probe.silentLocks.slice(0, 3).join(", ")} again`,
    waiting.length > 0 && `work was stuck in ${waiting.slice(0, 3).join(", ")}`,
  ];
  const failed = listAnswers(round.events).filter(({ phase }) => phase === "fail");
  // BUSYGROUP is expected when a consumer creates a group that exists.
  const refusals = round.workerEvents("refused").filter(({ detail }) => !/^BUSYGROUP/.test(detail.text));
  const said = [...refusals, ...round.workerEvents("error"), ...failed, ...round.marks("producer")].filter(
    ({ atNs }) => atNs > healing.healedNs && atNs < endNs,
  );
  const lastSaid = [...Map.groupBy(said, ({ worker, outcome }) => `${worker} ${outcome}`).values()].map(
    (all) => all.at(-1)!,
  );
  // Only Redis's refusals in the second half of the recovery period explain stuck work. Earlier ones were transient,
  // and a log line may quote one of those.
  const errors = refusals
    .filter(({ atNs }) => atNs > healing.healedNs + (healing.boundMs * 1e6) / 2 && atNs < endNs)
    .map(({ detail }) => detail.text)
    .join("\n");
  const holds = round.holds.filter(
    (hold) =>
      !hold.release && !hold.next && hold.leaseEndNs > endNs && (round.endOf(processOf(hold))?.atNs ?? endNs) < endNs,
  );
  const endless = holds.find(({ leaseEndNs }) => leaseEndNs === Number.POSITIVE_INFINITY);
  const ofProcess = stillHangs ? "stays on the hung primary" : classifyRedisErrors(errors);
  const error = round.workerEvents("refused").findLast((one) => said.includes(one))?.detail.text;
  const defect = findLibraryDefect(harm, record);
  function findCause(): [name: string, ...sentences: (string | undefined)[]] {
    if (defect) return [defect.class, defect.message];
    if (kind === "stuck process") return [ofProcess, RESTART_OUTCOME_MESSAGES[kind], describeWorkerDeaths(round)];
    if (endless) {
      const lock = `${capitalizeFirstWord(formatWorkerName(endless.grant))} exited while holding the lock ${endless.key}, which has no TTL.`;
      return ["locked for ever", describeWorkerDeaths(round, { process: processOf(endless) }), lock];
    }
    const keys = findBlockingKeys(round, record.rounds[0]!, stuck);
    const [longest] = holds.toSorted((a, b) => b.leaseEndNs - a.leaseEndNs);
    const lease = longest && formatNanoseconds(longest.leaseEndNs - (longest.renewal ?? longest.grant).atNs);
    const lock =
      longest &&
      `${capitalizeFirstWord(formatWorkerName(longest.grant))} exited while holding the lock ${longest.key}, whose TTL is ${lease}.`;
    return [
      keys.length > 0 ? "key without a TTL" : kind,
      RESTART_OUTCOME_MESSAGES[kind],
      describeBlockingKeys(round, keys),
      lock,
    ];
  }
  const [name, ...why] = findCause();
  const when = round.marks("clock-moved").length > 0 ? "At the next ticks" : `For ${bound} afterwards`;
  const wasSetWithoutTtl = name === "locked for ever" && typeof endless?.grant.detail.leaseMs !== "number";
  return {
    class: name,
    fix: wasSetWithoutTtl ? "Set the lock and its TTL in one command: SET key token NX PX 30000." : undefined,
    message: [
      `${after}. ${when}, ${facts.filter(Boolean).join(", and ")}.`,
      error && `The last Redis error was "${error}".`,
      ...why,
    ]
      .filter(Boolean)
      .join(" "),
    evidence: sortEvents([
      ...(kind === "stuck process" || !stuck[0] ? [] : diagnoseJob(round, stuck[0]).evidence),
      ...faults,
      ...holds.slice(0, 3).flatMap((hold) => listLockEvents(hold).filter(({ op }) => op !== "trace")),
      ...lastSaid,
      ...(defect?.evidence ?? []),
      ...round.events
        .filter((event) => isWork(event) && event.atNs < endNs)
        .slice(-1)
        .map(({ job: _, ...event }) => ({ ...event, note: "the last work" })),
    ]),
  };
}

/** Classifies stuck processes by the Redis errors that they kept getting. */
function classifyRedisErrors(errors: string): string {
  if (/READONLY|read-only scripts/.test(errors)) return "stays on the replica";
  return /NOSCRIPT/.test(errors) ? "script not loaded again" : "stuck process";
}

export const MISSED_CRON_RUN_MESSAGE =
  "A cron run was missed while no server was available, as in an outage or a deploy of all servers, and was not made up later.";

/** Describes tolerated failures that have the same reason, in one message. */
export function describeToleratedFailures(harms: readonly Failure[], record: RunRecord): string {
  const [harm] = harms as [Failure];
  const { kind, excuse, trial, property } = harm;
  const times = harms.reduce((sum, { units, incidents }) => sum + (incidents ?? units).length, 0);
  const jobs = `${formatCountWithNoun(times, "job")} ${kind === "twice" ? "ran again" : "had no effect"}`;
  if (excuse === "guarantee") return `${jobs} after a fault, as ${record.guarantee} delivery allows.`;
  if (excuse === "unavoidable" && kind === "lost") return MISSED_CRON_RUN_MESSAGE;
  if (excuse === "unavoidable")
    return `${formatCountWithNoun(times, "request")} waited for a worker that the test had paused or killed.`;
  if (excuse === "lost writes")
    return `${kind === "incident" ? "The check failed" : jobs} after Redis had lost writes in a failover.`;
  if (excuse === "long timeout")
    return describeLateJob(trial.healing!.boundMs * 1e6, record.trials[trial.id]!.events.events);
  const explained = explainFailure(harm, record);
  const wentOn =
    typeof measureRecovery(trial.healing ?? EMPTY_RECOVERY_RECORD, listRoundJobs(record, trial)) === "number";
  const what =
    kind === "lost" && wentOn ? `${jobs}: only stored jobs were lost, and the program recovered.` : explained.message;
  const fix = property === "recovery" || kind === "incident" ? findSuggestedFix(explained, record.rounds) : undefined;
  return [
    `With ${trial.fault}:`,
    what,
    fix,
    `If this can happen to your Redis, test it with --only-faults ${trial.fault}.`,
  ]
    .filter(Boolean)
    .join(" ");
}

/** Describes a job that was redelivered only after Holdfast had advanced the clocks. */
export function describeLateJob(waitedNs: number, events: readonly AppEvent[]): string {
  const [later] = listMarks(events, "waited-longer");
  if (later)
    return `A fault can delay a job. The delayed job was done within ${formatMilliseconds(later.detail.elapsedMs)}${later.detail.obstacle ? "" : " on a fast-forwarded clock, by restarted workers"}. To set a deadline, use --recover-within.`;
  const kept = listMarks(events, "hour-passed")[0]?.detail.kept.join(", ");
  return `A job waited in ${kept} for more than ${formatNanoseconds(waitedNs)}. It was redelivered after Holdfast aged the Redis data by an hour.`;
}

/**
 * Returns the suggested fix for a finding. It mentions an ioredis option only if the program identified its client as
 * ioredis.
 */
export function findSuggestedFix(
  finding: Pick<Explanation, "class" | "fix">,
  [baseline]: readonly IndexedRound[],
): string | undefined {
  const fix = finding.fix ?? appFindingTexts[finding.class]?.fix;
  const usesIoredis = baseline?.workerEvents("library").some(({ detail }) => detail.name?.startsWith("ioredis"));
  return finding.class === "stays on the replica" && usesIoredis
    ? `${fix} In ioredis and BullMQ, set this connection option: reconnectOnError: (error) => error.message.includes('READONLY') && 2. Returning 2 resends the rejected command.`
    : fix;
}

const EMPTY_RECOVERY_RECORD: Recovery = { healedNs: 0, boundMs: 0, attempts: [] };
