// Turns the diff between a tested run and a sequential run into a reportable violation, with a message and the
// statements that caused it.

import { ATOMIC, CLAIMED_ONCE, IDEMPOTENT, SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import type { ConfirmedViolation } from "../../search/explored.ts";
import type { Violation } from "../../search/properties.ts";
import { shareAnyResource, toTableId } from "../../service/data/access.ts";
import { describeReusedKey } from "../../service/providers/idempotency-keys.ts";
import {
  deliversJobTwice,
  formatJobLabel,
  formatTestCaseName,
  isRedelivered,
  LONG_PAUSE,
  type ScenarioTrial,
} from "../../service/scenario/trial.ts";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import { explainViolation } from "../judge/harm.ts";
import { isViolation } from "../judge/judge.ts";
import { describeDeadlock } from "./deadlock.ts";
import { explainDuplicateJob, findFaultyLine, NEVER_PAUSED_HINT } from "./job-findings.ts";
import { explainJobPair } from "./job-pair-findings.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { Profiler } from "./profiler.ts";
import { diagnoseReadThenWrite } from "./read-then-write.ts";

export function findTestedProperty({ actions, mode }: ScenarioTrial): string {
  if (mode === "claimed-together") return CLAIMED_ONCE;
  if (isRedelivered({ mode })) return IDEMPOTENT;
  return actions.length === 2 || mode === "early-callback" || mode === "overtaken" ? SERIALIZABLE : ATOMIC;
}

const ENQUEUE_AFTER_COMMIT_ADVICE =
  "The request adds the job before its own data is stored. Add the job after the commit, or make the job retry.";

export function findViolation(profiler: Profiler, judged: JudgedRun): Violation | undefined {
  const { run, ruling } = judged;
  const { trial } = judged.schedule;
  if (!ruling || !isViolation(ruling)) return run.violation;
  const harmed = ruling.nearest.data.flatMap(({ source, table, host }) =>
    source === "reads" ? [] : source === "rows" ? toTableId(table) : `host:${host}`,
  );
  const profiles = trial.actions.map((action) => profiler.profiles.get(action)!);
  // Blame only statements on tables whose data really changed. A statement that all requests share, such as a last-seen
  // update, would merge unrelated bugs.
  const changed = [...harmed, ...profiles.flatMap(({ changedTables }) => changedTables)];
  const sent = profiles.flatMap(({ commands, steps }) => (deliversJobTwice(trial) ? steps : commands));
  const writes = sent
    .filter((command) => command.writes.length > 0 && !command.isAfterWork)
    .filter((command) => command.sql === undefined || shareAnyResource(command.writes, changed));
  const harmful = writes.filter((command) => shareAnyResource(command.writes, harmed));
  const causing = harmful.length > 0 ? harmful : writes;
  // Count the reads among the statements that identify the bug, because two different races may write through the same
  // helper function.
  const written = causing.flatMap((command) => command.writes);
  const reads = sent.filter(
    (command) => !command.isWrite && !command.isAfterWork && shareAnyResource(command.reads, written),
  );
  const causes = [...causing, ...reads].map(({ kind }) => kind);
  const kind = formatTestCaseName(trial, profiler.outline);
  const unprefix = (subjects: string[]) => [...new Set(subjects.map((subject) => subject.replace(/^\w+:/, "")))];
  const subjects = {
    harmed: unprefix(harmed),
    written: unprefix(writes.flatMap((command) => command.writes)),
  };
  const entries = run.timeline?.entries ?? [];
  const { isJobPair } = profiler.outline;
  const isRequestRace = trial.actions.length === 2 && !isJobPair;
  const deadlock = describeDeadlock(entries);
  const race = isRequestRace && !deadlock ? diagnoseReadThenWrite(entries) : undefined;
  const duplicate = isJobPair
    ? explainJobPair(profiler, judged)
    : deliversJobTwice(trial)
      ? explainDuplicateJob(profiler, judged, ruling)
      : undefined;
  const ofJob = duplicate
    ? [duplicate.cause, duplicate.fix].filter(Boolean).join(" ")
    : trial.mode === "overtaken" && ENQUEUE_AFTER_COMMIT_ADVICE;
  const job = formatJobLabel(trial.actions[0]!, profiler.outline);
  const additions = Object.fromEntries([...profiler.profiles].map(([action, profile]) => [action, profile.additions]));
  return redactSecretsIn({
    property: findTestedProperty(trial),
    kind,
    message: [
      ...explainViolation(trial, run.outcome!, ruling, { additions, job }),
      ...(duplicate ? [] : (run.outcome!.reusedKeys ?? [])).map(describeReusedKey),
      deadlock,
      race && `${race.cause} ${race.fix}`,
      ofJob,
      !duplicate && run.struck[0]?.name === LONG_PAUSE && NEVER_PAUSED_HINT,
      profiler.outline.recorded?.origin,
    ]
      .filter(Boolean)
      .join("\n"),
    fix: duplicate?.fix ?? race?.fix,
    ...(duplicate && { place: findFaultyLine(trial, entries, ruling) }),
    atMs: run.endMs,
    rank: ruling.grade === "wrong answers" ? 1 : 0,
    causes: causes.length > 0 ? [...new Set(causes)] : [kind],
    subjects,
  });
}

/**
 * Whether two violations are probably the same bug, because `later` involves all the SQL statements that caused
 * `earlier`.
 */
export const isSameBug = (earlier: Violation, later: Violation): boolean =>
  earlier.property === later.property &&
  (earlier.rank ?? 0) <= (later.rank ?? 0) &&
  (earlier.causes ?? []).every((cause) => later.causes?.includes(cause));

/**
 * Whether two failures with the same SQL come from entirely different source lines, and so are separate bugs. False if
 * the lines are unknown.
 */
export function haveDifferentSourceLines(one: ConfirmedViolation, other: ConfirmedViolation): boolean {
  const listLines = ({ violation, timeline }: ConfirmedViolation) =>
    skipHelperStackFrames(timeline.entries)
      .filter(
        ({ kind, touches = [] }) =>
          kind === "command" && touches.some((name) => violation.subjects?.written.includes(name.split(".").at(-1)!)),
      )
      .flatMap(({ place }) => place ?? []);
  const [own, others] = [listLines(one), listLines(other)];
  return own.length > 0 && others.length > 0 && !own.some((line) => others.includes(line));
}

export const affectsOtherTables = ({ subjects }: Violation, other: Violation): boolean =>
  (subjects?.harmed ?? []).some((subject) => !other.subjects?.harmed.includes(subject));

/**
 * Ranks a violation from 0 (worst): wrong data without a fault, wrong data after a fault, a crash, and wrong responses
 * with correct data.
 */
export function rankSeverity({ property, rank }: Violation): number {
  if (rank) return 3;
  if (property === SERIALIZABLE || property === IDEMPOTENT || property === CLAIMED_ONCE) return 0;
  return property === ATOMIC ? 1 : 2;
}
