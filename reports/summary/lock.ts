import { findingTag } from "../../harness/results/causes.ts";
import { isClosedLoop, loadDurationMinutes } from "../../harness/results/figures/lock-figure.ts";
import type {
  ArmResult,
  DuplicateRateBounds,
  LockResult,
  LockSearchSummary,
  TrialResult,
} from "../../harness/results/lock-schema.ts";
import { formatSkippedTests } from "../../harness/results/lock-tests.ts";
import { formatAdvisedTtl } from "../../harness/results/ttl.ts";
import { isMissingSituation } from "../../harness/verdict/needs.ts";
import { groupFindingsByCause } from "../evidence/describe.ts";
import {
  escapeAndTruncate,
  formatDuration,
  formatMs,
  formatNumber,
  formatPercent,
  interruptedHeadline,
  joinWithAnd,
  plural,
} from "../format.ts";
import { isDecidedByAssertions } from "./assertions.ts";
import { ALREADY_DONE_CHECK_LABEL } from "./handler.ts";
import { listPropertyNamesInState } from "./properties.ts";
import { sweepHeadline } from "./sweep.ts";

/** The one-line verdict of a `harness lock` report. */
export function lockRunHeadline(result: LockResult): string {
  const control = mainBaseline(result);
  const locks = locksWithoutBaselines(result);
  // A user's module is often named lock.ts.
  const names = joinWithAnd(locks.map(({ name }) => (name === "lock" ? "your lock" : escapeAndTruncate(name, 60))));
  if (result.status === "interrupted") return result.parts ? describeVerdictSoFar(result) : interruptedHeadline;
  if (isDecidedByAssertions(result)) return escapeAndTruncate(result.statusReason, 1000);
  if (result.status === "failed") return `Violated: ${listPropertyNamesInState("violated", result.properties)}.`;
  if (result.status === "unknown") {
    const { power, doubts = [], properties, latency = [], fullLoad = [] } = result;
    const mismatch = [...latency, ...fullLoad].find(({ audit }) => audit);
    if (mismatch) return `No verdict: under load, Redis's counters did not match the calls of ${mismatch.arm}.`;
    const untested = listPropertyNamesInState("not tested", properties);
    return power !== null && !power.enough && doubts.length === 0
      ? "No verdict: this run could not have detected a broken lock."
      : untested === ""
        ? "No verdict."
        : `Not tested: ${untested}.`;
  }
  if (result.sweep) return sweepHeadline(result.sweep, (point) => lockOrBaselineTitle(point).name);
  const measured = result.assertions?.length ? "is within your limits" : "was measured";
  if (result.plan.hotKeys && locks.length > 0) {
    const who = locks.length > 3 ? plural(locks.length, "lock") : names;
    return `The performance of ${who} under contention ${measured}.`;
  }
  if (control === undefined || result.power === null || control.jobs.offered === 0) {
    return `The performance of ${names || "the lock"} ${measured}.`;
  }
  // Count duplicates from the regular rounds only, because failure trials may duplicate jobs deliberately.
  const { offered, duplicated, maxExecutionsOfOneJob } = control.jobs;
  const twice = locks.reduce((sum, { jobs }) => sum + jobs.duplicated, 0);
  const outcome =
    twice === 0
      ? `No duplicates with ${names}${result.plan.handler === "plain" ? "" : ` plus ${ALREADY_DONE_CHECK_LABEL}`}`
      : `${formatNumber(twice)} of ${plural(offered * locks.length, "job")} ran twice with ${names}, which no lock could prevent`;
  if (isIncident(result))
    return `${outcome}. Without a lock, one job ran ${formatNumber(maxExecutionsOfOneJob)} times, and ${formatNumber(duplicated)} ran more than once.`;
  const checks = new Set(result.properties.map(({ name }) => name)).size;
  const hasUntested = result.leftOut?.some(isMissingSituation);
  if (hasUntested) return `${outcome}. ${plural(checks, "check")} passed.`;
  return `${outcome}. All ${checks > 1 ? `${checks} ` : ""}checks passed.`;
}

/** The verdict of a long run that is still running, or was stopped. */
function describeVerdictSoFar(result: LockResult): string {
  const load = `${formatDuration(Math.round(loadDurationMinutes(result) * 60) * 1_000)} of load`;
  const [violated, untested] = (["violated", "not tested"] as const).map((state) =>
    listPropertyNamesInState(state, result.properties),
  );
  if (violated) return `Violated so far, in ${load}: ${violated}.`;
  return `No check has failed so far, in ${load}.${untested && ` Not tested: ${untested}.`}`;
}

/** With `--preset incident` several workers get the same job, and the headline says how often it ran. */
function isIncident({ config }: LockResult): boolean {
  return config.preset === "incident";
}

/** A sentence on how many of several locks failed, with a leading space. Empty for a single lock. */
export function describeFailedLocks(result: LockResult): string {
  const locks = locksWithoutBaselines(result);
  const failed = locks.filter(({ name }) => result.findings.some(({ arm, inherent }) => arm === name && !inherent));
  return locks.length > 1 ? ` ${failed.length} of ${locks.length} locks failed.` : "";
}

/** The explanation below the headline of a lock run without violations. Undefined for a run that passed every test. */
export function lockVerdictReason(result: LockResult): string | undefined {
  const { status, power, statusReason } = result;
  const skipped = describeSkippedTests(result);
  const isSaid = (status === "passed" && power !== null) || isDecidedByAssertions(result);
  return isSaid ? skipped : [statusReason, skipped].filter(Boolean).join(" ");
}

/** Whether the user asked only for performance figures, and got them. */
export const isPureBenchmark = ({ status, plan }: LockResult): boolean =>
  status === "passed" && plan.profile === "none";

function describeSkippedTests(result: LockResult): string | undefined {
  const { tests = [] } = result;
  // A benchmark's verdict already says that safety was not tested, so name only the measurements that are missing.
  const measurements =
    isClosedLoop(result) || result.sweep ? [] : tests.filter(({ name }) => ["latency", "throughput"].includes(name));
  const skipped = formatSkippedTests(isPureBenchmark(result) ? measurements : tests);
  return skipped === "" ? undefined : `Skipped: ${skipped}.`;
}

const trialNames: Readonly<Record<string, (lease: string) => string>> = {
  contention: () => "Contention",
  "short-lease": (lease) => `Short lease (${lease})`,
  "job-throws": () => "Jobs that throw",
  "slow-network": (lease) => `Renewal of a lease of ${lease}`,
};

/** Summarizes each extra failure scenario, and each lock's virtual-time search, in one line. */
export function describeFailureTrials(result: LockResult): string[] {
  return [...realTrialSentences(result), ...(result.explored ?? []).map(exploredSentence)];
}

function exploredSentence({ arm, schedules, mistakes, harmless, command }: LockSearchSummary): string {
  const found = mistakes.length === 0 ? "No check failed" : `Found: ${escapeAndTruncate(mistakes.join(". "), 600)}`;
  const said = schedules === 0 ? "no schedule ran within the time limit" : `${plural(schedules, "schedule")}. ${found}`;
  return `Virtual time, ${escapeAndTruncate(arm, 60)}: ${said}.${harmless ? ` ${escapeAndTruncate(harmless, 600)}` : ""} To search longer: ${escapeAndTruncate(command, 600)}`;
}

/** Whether a defect from virtual time was also found anywhere in the run on real processes. */
function isSeenElsewhere({ findings }: LockResult, { arm, defect }: TrialResult): boolean {
  const isOverlap = defect?.tag.startsWith("exclusion") === true;
  return groupFindingsByCause(findings).some(
    (cause) =>
      cause.arm === arm &&
      !cause.inherent &&
      (cause.title === defect?.title ||
        cause.findings.some(
          (found) => findingTag(found) === defect?.tag || (isOverlap && found.check === "exclusion"),
        )),
  );
}

const onRealProcesses = {
  broke: "The defect was reproduced with real processes.",
  held: "The defect did not reproduce with real processes.",
  unknown: "The defect could not be replayed with real processes.",
};

function realTrialSentences(result: LockResult): string[] {
  const several = result.arms.filter(({ role }) => role === "lock").length > 1;
  return (result.trials ?? []).map((trial) => {
    const { scenario, defect, arm, ttlMs, givenTtlMs, verdict, doubt = "", takeOvers, outlivedLeases } = trial;
    const name = trialNames[scenario]?.(formatDuration(ttlMs)) ?? scenario;
    const who = several ? `, ${escapeAndTruncate(arm, 60)}` : "";
    if (defect && verdict !== "broke" && isSeenElsewhere(result, trial))
      return `Found in virtual time${who}: ${escapeAndTruncate(defect.title)}. It also occurred with real processes, in another part of this run.`;
    if (defect)
      return `Found in virtual time${who}: ${escapeAndTruncate(defect.title)}. ${onRealProcesses[verdict]} ${escapeAndTruncate(doubt, 600)}`.trimEnd();
    if (verdict === "unknown") return `${name}${who}: no verdict. ${escapeAndTruncate(doubt, 600)}`.trimEnd();
    if (scenario === "slow-network") {
      if (verdict === "broke") return `${name}${who}: the lock failed.`;
      if (givenTtlMs !== undefined && givenTtlMs > ttlMs && !trial.renewed)
        return `${name}${who}: no renewal was seen, and the lock used its own lease of ${formatDuration(givenTtlMs)}.`;
      const kept =
        outlivedLeases === 0
          ? "the lock stayed held during a job that outlasted the lease"
          : "the lock was not renewed, so each job must finish within its lease";
      return `${name}${who}: ${kept}.`;
    }
    const mistakes = verdict === "broke" ? "with mistakes" : "without a mistake";
    const late =
      outlivedLeases === 0
        ? ""
        : ` ${plural(outlivedLeases, "time")}, a worker was paused for longer than its lease, as this trial intends${twice(trial)}.`;
    const lease =
      givenTtlMs === undefined
        ? ""
        : ` The lock gave Redis a lease of ${formatDuration(givenTtlMs)}, not ${formatDuration(ttlMs)}.`;
    return `${name}${who}: the lock changed hands ${plural(takeOvers, "time")}, ${mistakes}.${lease}${late}`;
  });
}

function twice({ ranTwice, fenced }: TrialResult): string {
  if (ranTwice === 0) return "";
  return `. As a result, ${plural(ranTwice, "job")} ran twice, which the duplicate counts exclude${fenced ? "" : ". Only fencing tokens prevent this"}`;
}

/** Reports how many duplicates the "already done?" check and each lock prevented. */
export function describePreventedDuplicates(result: LockResult): string[] {
  const control = mainBaseline(result);
  if (control?.jobs.offered === 0) return [];
  const literal = result.arms.find(isBaselineWithoutDoneCheck);
  const sentences: string[] = [];
  if (result.removed.byLook !== null && literal !== undefined && control !== undefined && control !== literal) {
    sentences.push(
      `The "already done?" check ${changed(result.removed.byLook)} (${formatNumber(literal.jobs.duplicated)} → ${formatNumber(control.jobs.duplicated)}).`,
    );
  }
  for (const { arm, jobs } of result.removed.byLock) {
    const lock = result.arms.find(({ name }) => name === arm);
    if (lock === undefined || control === undefined) continue;
    sentences.push(
      `The lock${arm === "lock" ? "" : ` ${escapeAndTruncate(arm, 60)}`} ${changed(jobs)} (${formatNumber(control.jobs.duplicated)} → ${formatNumber(lock.jobs.duplicated)}).`,
    );
  }
  return sentences;
}

function changed(jobs: number): string {
  if (jobs === 0) return "removed no duplicates";
  return jobs > 0 ? `removed ${plural(jobs, "duplicate")}` : `added ${plural(-jobs, "duplicate")}`;
}

/**
 * Describes each lock's upper confidence bound on the duplicate rate. Each period with a fault counts as an independent
 * sample, but jobs do not.
 */
export function describeDuplicateRateBounds(result: LockResult): string[] {
  const locks = new Set(locksWithoutBaselines(result).map(({ name }) => name));
  return result.bounds.filter(({ arm, jobs }) => locks.has(arm) && jobs.n > 0).map(boundsSentence);
}

function boundsSentence({ arm, faultWindows, jobs, jobsInFlightDuringFaults }: DuplicateRateBounds): string {
  const name = escapeAndTruncate(arm, 60);
  if (faultWindows.n === 0) {
    const seen =
      jobs.duplicated === 0
        ? `none of ${plural(jobs.n, "job")} ran twice`
        : `${formatNumber(jobs.duplicated)} of ${plural(jobs.n, "job")} ran twice`;
    return `${name}: ${seen}.`;
  }
  if (faultWindows.withDuplicates > 0) {
    return `${name}: duplicates occurred in ${formatNumber(faultWindows.withDuplicates)} of ${plural(faultWindows.n, "fault window")} (periods with an active fault), and in ${formatNumber(jobsInFlightDuringFaults.duplicated)} of ${plural(jobsInFlightDuringFaults.n, "job")} in flight during a fault.`;
  }
  return (
    `${name}: none of ${plural(faultWindows.n, "fault window")} (periods with an active fault) showed a duplicate, so at most ${formatPercent(faultWindows.upper95)} of such windows would (one-sided 95% confidence). ` +
    `Jobs in flight during a fault: 0 of ${formatNumber(jobsInFlightDuringFaults.n)}, upper bound ${formatPercent(jobsInFlightDuringFaults.upper95)}; all jobs: 0 of ${formatNumber(jobs.n)}, upper bound ${formatPercent(jobs.upper95)}. Both bounds assume independent jobs, but jobs hit by the same pause are correlated.`
  );
}

/** The advice on TTL and on whether a lock is worth it, from what was measured. */
export function describeLockAdvice(result: LockResult): { topic: string; text: string }[] {
  const { advice, arms, faults, config } = result;
  const sentences: { topic: string; text: string }[] = [];
  if (advice.jobTimeP999Ms !== null && !String(config.jobTime).startsWith("recorded")) {
    sentences.push({
      topic: "Job times",
      text: "This run used synthetic jobs, so the advice may not fit your workload. To use your own job durations, pass --job-time 'recorded(FILE)'.",
    });
  }
  if (advice.suggestedTtlMs !== null && !advice.notes.some(({ topic }) => topic === "ttl")) {
    sentences.push({
      topic: "TTL",
      text: `Jobs held the lock for up to ${formatMs(advice.jobTimeP999Ms)}${faults.length > 0 ? ", including delays from faults" : ""}. For such jobs, use a TTL of at least ${formatAdvisedTtl(advice.suggestedTtlMs)}. \`--sweep ttl\` shows what each TTL costs after a crash.`,
    });
  }
  const worth = describeWorth(result);
  if (worth !== "") sentences.push({ topic: "Worth a lock", text: worth });
  return [
    ...sentences,
    ...recoverySentences({ arms, faults }),
    ...advice.notes.map(({ topic, text }) => ({
      topic: topicName(escapeAndTruncate(topic, 60)),
      text: escapeAndTruncate(text, 600),
    })),
  ];
}

/**
 * Advises whether the jobs need a lock, because of redelivery or because different jobs race. The rule of thumb covers
 * only races.
 */
function describeWorth(result: LockResult): string {
  const { product, productPerKey, threshold } = result.advice.lockWorthIt;
  const duplicated = mainBaseline(result)?.jobs.duplicated ?? 0;
  const rule = (jobs: number) =>
    `As a rule of thumb, ${jobs < threshold ? "jobs need no lock if this overlap is below" : "jobs need a lock if this overlap exceeds"} ${threshold}.`;
  const again =
    duplicated > 0 &&
    `Without a lock, the queue's redeliveries made ${plural(duplicated, "job")} run twice. Such jobs need a lock, or must be idempotent.`;
  const meeting = productPerKey
    ? `Different jobs share a key: on average, a job overlaps ${formatNumber(productPerKey, 4)} others on the busiest key. ${rule(productPerKey)}`
    : !again &&
      product !== null &&
      `No two jobs shared a key. If all jobs shared one, a job would overlap ${formatNumber(product, 3)} others on average. ${rule(product)} This excludes redelivered jobs.`;
  return [again, meeting].filter(Boolean).join(" ");
}

function topicName(topic: string): string {
  return topic === "ttl" ? "TTL" : topic.charAt(0).toUpperCase() + topic.slice(1);
}

/** Caveats on the figures: jobs enqueued late, idempotent jobs and non-default library options. */
export function lockReportFootnotes(result: LockResult): string[] {
  const notes: string[] = [];
  const late = locksWithoutBaselines(result).filter(({ starts }) => starts.dropped > starts.droppedInFaults);
  for (const arm of late) {
    notes.push(
      `${escapeAndTruncate(arm.name, 60)}: ${plural(arm.starts.dropped - arm.starts.droppedInFaults, "job")} could not be enqueued on time while no fault was active: this machine was too slow for the load.`,
    );
  }
  notes.push(...harmSentences(result), ...changedDefaultSentences(result));
  return notes;
}

/** An idempotent job may run twice: its duplicates are counted, and its rows show whether any harm was done. */
function harmSentences({ arms }: LockResult): string[] {
  const counted = arms.filter(({ jobs }) => jobs.harmedRows !== undefined);
  if (counted.length === 0) return [];
  const duplicated = counted.reduce((total, { jobs }) => total + jobs.duplicated, 0);
  const harmed = counted.reduce((total, { jobs }) => total + (jobs.harmedRows ?? 0), 0);
  const state =
    harmed === 0
      ? "every row is the same as after a single execution, so this job needs no lock"
      : `${plural(harmed, "row")} differed from the result of a single execution`;
  return [
    `The job is idempotent: ${plural(duplicated, "job")} ran more than once (with and without the lock combined), and ${state}.`,
  ];
}

function changedDefaultSentences(result: LockResult): string[] {
  return locksWithoutBaselines(result).flatMap(({ name, changedDefaults = [] }) => {
    if (changedDefaults.length === 0) return [];
    const changes = changedDefaults.map(({ option, libraryDefault, used, why }) => {
      const instead = libraryDefault === null ? "which has no default" : `instead of ${String(libraryDefault)}`;
      return escapeAndTruncate(`${option} ${String(used)}, ${instead} (${why})`, 200);
    });
    return [`${escapeAndTruncate(name, 60)} runs with non-default library options: ${changes.join("; ")}.`];
  });
}

/** How long it took after a server fault until locks were granted again. */
function recoverySentences({ arms, faults }: Pick<LockResult, "arms" | "faults">): { topic: string; text: string }[] {
  const locks = new Set(arms.filter(({ role }) => role === "lock").map(({ name: arm }) => arm));
  const groups = new Map<string, LockResult["faults"]>();
  for (const record of faults) {
    if (!locks.has(record.arm) || record.grantsAgainAfterMs === undefined) continue;
    const group = `${record.arm}\n${record.name}`;
    groups.set(group, [...(groups.get(group) ?? []), record]);
  }
  return [...groups.values()].map((records) => {
    const [{ arm, name: fault } = { arm: "", name: "" }] = records;
    const times = records.flatMap(({ grantsAgainAfterMs }) => grantsAgainAfterMs ?? []).sort((a, b) => a - b);
    const never = records.length - times.length;
    const range =
      times.length > 1 && times[0] !== times.at(-1)
        ? `${formatDuration(times[0] ?? null)} to ${formatDuration(times.at(-1) ?? null)}`
        : formatDuration(times[0] ?? null);
    const again = times.length === 0 ? "" : `acquisitions resumed ${range} after it (${plural(times.length, "time")})`;
    const lost = never === 0 ? "" : `${again === "" ? "" : "; "}${plural(never, "time")} acquisitions never resumed`;
    return {
      topic: "Recovery",
      text: `After ${escapeAndTruncate(fault, 60)}, ${escapeAndTruncate(arm, 60)}: ${again}${lost}.`,
    };
  });
}

/**
 * Finds the no-lock baseline that differs from a lock's run only by skipping acquire and release. Undefined with
 * `--rate max`.
 */
export function mainBaseline(result: LockResult): ArmResult | undefined {
  const controls = result.arms.filter((arm) => arm.role === "control");
  return controls.find((arm) => !isBaselineWithoutDoneCheck(arm)) ?? controls[0];
}

export function locksWithoutBaselines(result: LockResult): ArmResult[] {
  return result.arms.filter((arm) => arm.role === "lock");
}

/** Whether a result belongs to the baseline that has neither a lock nor the "already done?" check. */
export function isBaselineWithoutDoneCheck(arm: NamedArm): boolean {
  return arm.role === "control" && (arm.lock === "none-literal" || arm.name === "none-literal");
}

type NamedArm = Pick<ArmResult, "role" | "name" | "lock">;

interface ArmTitle {
  role: string;
  name: string;
}

export function lockOrBaselineTitle(arm: NamedArm): ArmTitle {
  const role =
    arm.role === "lock"
      ? "with lock"
      : isBaselineWithoutDoneCheck(arm)
        ? 'no lock, without "already done?"'
        : "no lock";
  return { role, name: escapeAndTruncate(arm.name, 40) };
}
