// Collects the findings of a search: skips known ones, merges duplicates and confirms the rest.

import { SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { HarnessError } from "../../core/errors.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import type { ConfirmedViolation, SearchOptions } from "../../search/explored.ts";
import type { MatchedKnownFinding } from "../../search/known-findings.ts";
import type { Violation } from "../../search/properties.ts";
import { formatTestCaseName, PAUSE, type Schedule } from "../../service/scenario/trial.ts";
import { coversFinding, type FindingKey, pickFindingKey, uniqueFaultNames } from "../../verdict/finding-key.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { listChangedFields } from "../judge/harm.ts";
import {
  affectsOtherTables,
  findTestedProperty,
  findViolation,
  haveDifferentSourceLines,
  isSameBug,
  rankSeverity,
} from "./finding.ts";
import {
  type JudgedRun,
  mayStillRecover,
  precomputeSequentialRuns,
  recheckAfterRecovery,
  runAndCheckSchedule,
} from "./judge-run.ts";
import { BaselineFailedError, FlakyRunError, type Profiler } from "./profiler.ts";

/**
 * A violation must recur this many times before it is reported. It is then confirmed once more on a freshly restarted
 * service.
 */
const REQUIRED_REPRODUCTIONS = 2;
/**
 * A race is retried after up to this many failed attempts to reproduce it, because request timing is uncontrolled once
 * the injected pause ends.
 */
const MAX_FAILED_REPRODUCTIONS = 2;
const MAX_LISTED_DUPLICATES = 5;

/** `deliveries` is set if the report has a row for each kind of redelivery. */
type FindingOptions = SearchOptions & { deliveries?: object | undefined };

interface ViolationOccurrence {
  profiler: Profiler;
  schedule: Schedule;
  violation: Violation;
  foundAfter: number;
}

interface Finding extends ViolationOccurrence {
  confirmed: ConfirmedViolation;
  /** Other failures that the same statements cause, which are merged into this finding. */
  alike: ViolationOccurrence[];
}

/**
 * Whether two failures involve the same action. Action names are local to a scenario, except for requests recorded from
 * the user's tests.
 */
const involveSameAction = (one: ViolationOccurrence, other: ViolationOccurrence): boolean =>
  (one.profiler === other.profiler || one.profiler.outline.recorded !== undefined) &&
  one.schedule.trial.actions.some((action) => other.schedule.trial.actions.includes(action));

export class Findings {
  readonly passedOver = new Map<FindingKey, MatchedKnownFinding & Pick<Violation, "rank">>();
  readonly warnings: Warning[] = [];
  private found: Finding[] = [];
  private readonly seenOnce: Violation[] = [];
  /** Violations that disappeared once the service was given time to recover. */
  private readonly repaired = new Set<string>();
  private readonly known: FindingKey[];
  private readonly options: FindingOptions;

  constructor(options: FindingOptions) {
    this.options = options;
    this.known = [...(options.known ?? [])];
  }

  /** The confirmed findings, most severe first. */
  get confirmed(): ConfirmedViolation[] {
    return this.found
      .toSorted((a, b) => rankSeverity(a.confirmed.violation) - rankSeverity(b.confirmed.violation))
      .map(({ confirmed, alike }) => {
        const { violation } = confirmed;
        const kinds = [...new Set(alike.map((other) => other.violation.kind))].filter(
          (kind) => kind !== violation.kind,
        );
        if (kinds.length === 0) return confirmed;
        const isOnlyConcurrent = kinds.join() === "the job at the same time";
        // The worker test has a row for concurrent deliveries.
        if (isOnlyConcurrent && this.options.deliveries) return { ...confirmed, alike: kinds.map(String) };
        const more = kinds.length > MAX_LISTED_DUPLICATES ? `; and ${kinds.length - MAX_LISTED_DUPLICATES} more` : "";
        const also = isOnlyConcurrent
          ? "Concurrent deliveries fail too."
          : `The same statements also fail for: ${kinds.slice(0, MAX_LISTED_DUPLICATES).join("; ")}${more}.`;
        return {
          ...confirmed,
          alike: kinds.map(String),
          violation: { ...violation, message: `${violation.message}\n${also}` },
        };
      });
  }

  /** All violations, including those merged into another finding. */
  get violations(): Violation[] {
    return this.found.flatMap(({ confirmed, alike }) => [
      confirmed.violation,
      ...alike.map(({ violation }) => violation),
    ]);
  }

  /** The violations that occurred once, could not be reproduced, and do not match any confirmed bug. */
  get unconfirmed(): Violation[] {
    return this.seenOnce.filter(
      (once) => !this.violations.some((violation) => coversFinding(pickFindingKey(violation), once)),
    );
  }

  /**
   * Whether a planned test run can be skipped, because it could only find a bug that is already reported or in the
   * known-findings file.
   */
  isAlreadyReported(profiler: Profiler, schedule: Schedule): boolean {
    const { trial } = schedule;
    const key = toFindingKey(
      { property: findTestedProperty(trial), kind: redactSecretsIn(formatTestCaseName(trial, profiler.outline)) },
      schedule,
    );
    const settled = [...this.violations.filter(({ rank }) => !rank), ...this.passedOver.keys()];
    return settled.some((other) => coversFinding(pickFindingKey(other), key));
  }

  /**
   * Whether the violation is in the user's known-findings file, or this run is generating that file. It then does not
   * have to be reproduced.
   */
  isKnown(violation: Violation, schedule: Schedule): boolean {
    return (
      this.options.collects === true || this.known.some((key) => coversFinding(key, toFindingKey(violation, schedule)))
    );
  }

  /**
   * Records a violation, and resolves with true if it is confirmed as a new finding.
   * @param repairWaitMs replaces the full recovery time
   */
  async addViolation(
    profiler: Profiler,
    judged: JudgedRun,
    violation: Violation,
    foundAfter: number,
    repairWaitMs?: number,
  ): Promise<boolean> {
    const { schedule } = judged;
    if (this.options.collects && !this.known.some((key) => coversFinding(key, toFindingKey(violation, schedule))))
      this.known.push({
        ...pickFindingKey(violation),
        faults: uniqueFaultNames(schedule.faults).filter((name) => name !== PAUSE),
      });
    const known = this.known.find((key) => coversFinding(key, toFindingKey(violation, schedule)));
    if (known) {
      this.passedOver.set(known, {
        ...pickFindingKey(known),
        message: violation.message,
        rank: violation.rank,
        foundAfter,
      });
      return false;
    }
    const occurrence = { profiler, schedule, violation, foundAfter };
    // Failures of different actions that share just one statement, such as that of a generic save helper, are not
    // assumed to be the same bug.
    const sharesEnough = ({ causes = [] }: Violation, other: Violation) =>
      causes.length > 1 || causes.length === other.causes?.length;
    // Treat failures of different actions as one bug only if the second corrupts no additional table. Otherwise they
    // might merely share a log table.
    const explains = (first: ViolationOccurrence, second: ViolationOccurrence) =>
      isSameBug(first.violation, second.violation) &&
      (involveSameAction(first, second) ||
        (sharesEnough(first.violation, second.violation) && !affectsOtherTables(second.violation, first.violation)));
    const explaining = this.found.filter((other) => explains(other, occurrence));
    const same = explaining.find((other) => involveSameAction(other, occurrence)) ?? explaining[0];
    // Before listing this failure under an already reported bug, reproduce it once. On real processes, a background
    // timer may have caused it.
    if (same && profiler.runner.warm && !(await reproduceViolation(profiler, schedule, violation, 1)))
      this.noteUnrepeated(profiler, judged, violation);
    else same?.alike.push(occurrence);
    if (same || this.repaired.has(toViolationKey(violation, schedule))) return false;
    const shown = await this.confirm(profiler, judged, violation, repairWaitMs);
    if (!shown) return false;
    // Merge into this bug any earlier findings that are only its symptoms, such as wrong responses caused by the same
    // statements.
    const lesser = this.found.filter((other) => explains(occurrence, other));
    const alike = lesser.flatMap((other) => [other, ...other.alike]);
    this.found = this.found.filter((other) => !lesser.includes(other));
    this.found.push({ ...occurrence, confirmed: { ...shown, foundAfter }, alike });
    return true;
  }

  private async confirm(
    profiler: Profiler,
    judged: JudgedRun,
    violation: Violation,
    repairWaitMs: number | undefined,
  ): Promise<ConfirmedViolation | undefined> {
    const { schedule } = judged;
    const { warm } = profiler.runner;
    const shown = await reproduceViolation(profiler, schedule, violation, warm ? REQUIRED_REPRODUCTIONS : 1);
    if (!shown) return void this.noteUnrepeated(profiler, judged, violation);
    if (!warm || !mayStillRecover(profiler, judged) || !judged.ruling) return shown;
    if (findViolation(profiler, await recheckAfterRecovery(profiler, judged, repairWaitMs))) return shown;
    this.repaired.add(toViolationKey(violation, schedule));
    return undefined;
  }

  private noteUnrepeated(profiler: Profiler, { ruling }: JudgedRun, violation: Violation): void {
    if (profiler.runner.warm && ruling && profiler.isCausedByTimer(ruling))
      this.warnings.push(
        warning(
          "scenario: timer",
          `One run changed ${listChangedFields(ruling.nearest.data).join(", ")}, but repeating that run did not (${violation.kind}). No action writes that data, so Holdfast attributed the change to a background timer.`,
        ),
      );
    else this.seenOnce.push(violation);
  }

  /** Reproduces each finding on newly started processes, to rule out in-memory state left by earlier test runs. */
  async confirmOnFreshProcesses(): Promise<void> {
    const warm = this.found[0]?.profiler.runner.warm;
    await warm?.restart();
    const occurrences = this.found.flatMap((finding) => [finding, ...finding.alike]);
    try {
      await precomputeSequentialRuns(
        occurrences.map(({ profiler, schedule }) => ({ profiler, trial: schedule.trial })),
      );
      for (const finding of [...this.found]) {
        const shown = warm ? await this.reproduce(finding) : finding.confirmed;
        if (shown === "not again") this.found = this.found.filter((other) => other !== finding);
        else if (shown) finding.confirmed = shown;
        await this.splitByLines(finding);
      }
    } catch (error) {
      if (!(error instanceof HarnessError) || this.options.signal.aborted) throw error;
      this.warnOfFreshProcesses(error);
    }
  }

  /**
   * Failures with the same SQL are first merged into one finding. This splits them again if the SQL comes from
   * different source lines.
   */
  private async splitByLines(first: Finding): Promise<void> {
    const parts = this.found.includes(first) ? [first] : [];
    const placed = parts.map((part): [ViolationOccurrence, Finding] => [part, part]);
    for (const occurrence of [...first.alike]) {
      let home = placed.find(([other]) => involveSameAction(other, occurrence))?.[1];
      const shown = home ? undefined : await this.reproduce(occurrence);
      first.alike = first.alike.filter((other) => other !== occurrence);
      if (shown === "not again") continue;
      home ??= parts.find(({ confirmed }) => !shown || !haveDifferentSourceLines(confirmed, shown));
      if (home) home.alike.push(occurrence);
      else if (shown) {
        home = { ...occurrence, confirmed: shown, alike: [] };
        parts.push(home);
        this.found.push(home);
      } else this.seenOnce.push(occurrence.violation);
      if (home) placed.push([occurrence, home]);
    }
  }

  /**
   * Reruns a failed test case. Resolves with undefined if the sequential runs needed for comparison fail.
   * @throws HarnessError
   */
  private async reproduce(occurrence: ViolationOccurrence): Promise<ConfirmedViolation | "not again" | undefined> {
    const { profiler, schedule, violation, foundAfter } = occurrence;
    try {
      // Send each process a request first, because its hook for reporting source lines becomes active only with its
      // first database connection.
      for (const action of new Set(schedule.trial.actions))
        await profiler.findBaselines({ mode: "serial", actions: [action] }, profiler.runner.warm?.servers ?? 0);
      const shown = await reproduceViolation(profiler, schedule, violation, 1);
      if (shown) return { ...shown, foundAfter };
      if (profiler.runner.warm?.hasSkippedSetup) {
        // The failure did not recur after the restart. Rerun the user's tests and try again, because it may need state
        // that they left in the service's memory.
        await profiler.runner.warm.stop();
        return await this.reproduce(occurrence);
      }
      this.seenOnce.push(violation);
      return "not again";
    } catch (error) {
      if (!(error instanceof FlakyRunError || error instanceof BaselineFailedError)) throw error;
      this.warnOfFreshProcesses(error);
      return undefined;
    }
  }

  private warnOfFreshProcesses({ message }: Error): void {
    this.warnings.push(
      warning(
        "scenario: not retried",
        `A finding occurred ${REQUIRED_REPRODUCTIONS + 1} times, but could not be retried on fresh processes: ${message.split("\n", 1)[0]}`,
      ),
    );
  }
}

/**
 * Builds the key to look up in the user's known-findings file. A race always lists the `delay-request` fault, because
 * the file's entry may or may not name it.
 */
const toFindingKey = ({ property, kind }: FindingKey, { faults }: Schedule): FindingKey => ({
  property,
  kind,
  faults: [...uniqueFaultNames(faults), ...(property === SERIALIZABLE ? [PAUSE] : [])],
});

/**
 * Identifies a violation that the service later repaired. The key includes the fault, because a service may recover
 * from a broken connection but not from a kill.
 */
const toViolationKey = ({ message }: Violation, { faults }: Schedule): string =>
  `${uniqueFaultNames(faults)} ${message}`;

/**
 * Replays a schedule until the violation has recurred `times` times. Resolves with the last run, or undefined if it
 * does not recur.
 */
async function reproduceViolation(
  profiler: Profiler,
  schedule: Schedule,
  first: Violation,
  times: number,
): Promise<ConfirmedViolation | undefined> {
  for (let hits = 0, misses = 0; misses <= (profiler.runner.warm ? MAX_FAILED_REPRODUCTIONS : 0);) {
    const judged = await runAndCheckSchedule(profiler, schedule, { isForReport: true });
    const violation = findViolation(profiler, judged);
    if (violation?.property !== first.property) misses += 1;
    else if (++hits === times) return { schedule: judged.run.stored, violation, timeline: judged.run.timeline! };
  }
  return undefined;
}
