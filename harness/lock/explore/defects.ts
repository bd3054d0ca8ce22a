import type { Finding } from "../../contracts/check.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import { findingTag, groupByCause } from "../../results/causes.ts";
import type { Contrast } from "../../results/explore-schema.ts";
import type { FaultTimeSpan } from "../../results/matrix-schema.ts";
import { findingClassOf } from "../checks/registry.ts";
import { schedulesForWarning } from "./aimed-at-warnings.ts";
import { isRealFault } from "./faults.ts";
import type { FaultedCallSite } from "./lock-calls.ts";
import type { ScheduleOutcome } from "./observe.ts";
import { followUpSchedules } from "./random-schedules.ts";
import {
  type FindingGroup,
  hasProvenCause,
  hasSameHarm,
  isCausedByExpiredLease,
  isCoveredByDefect,
  isSymptomOfSameBug,
  mayBeSymptomOfOtherBug,
} from "./same-mistake.ts";
import { describeScheduleSteps, type Schedule } from "./schedule.ts";
import {
  isFaultFree,
  isShortSchedule,
  type ReproduceFinding,
  reproducesReliably,
  shrinkForReplay,
  shrinkSchedule,
  withoutEachFault,
} from "./shrink.ts";

/** A violation or a non-guaranteed property that the search found, with the smallest schedule that reproduces it. */
export interface Defect extends FindingExample {
  /** True if no lock could prevent it, so that it is reported as not guaranteed. */
  inherent: boolean;
  /** The start and end of each fault in `schedule`. */
  faults: FaultTimeSpan[];
  /** The lock call that each fault hit. */
  faultCalls?: readonly (FaultedCallSite | undefined)[] | undefined;
  /** The nearest schedule that passes. */
  contrast?: Contrast | undefined;
  /** How many faults `schedule` had before it was shrunk. */
  faultsBefore: number;
  /** The number of the first schedule that showed the defect. */
  foundAfter: number;
  foundAfterMs: number;
  shrunkInMs: number;
  /** True: with slightly other timing, the schedule did not always show the defect. So a real run may miss it. */
  needsExactTiming: boolean;
  /**
   * Other symptoms of the same bug, seen in other schedules. Unlike the main finding, they have not been reproduced in
   * a fresh process.
   */
  consequences: readonly Finding[];
  /** The tags that the checks gave this defect in schedules with a needless fault. */
  mistakenTags?: readonly string[] | undefined;
}

/** The findings that share a root cause, with a schedule that reproduces them. */
export type FindingExample = FindingGroup;

export interface DefectCollectorOptions {
  play(schedule: Schedule): Promise<ScheduleOutcome | undefined>;
  /** Runs a schedule in a fresh process. */
  confirm(schedule: Schedule): Promise<ScheduleOutcome | undefined>;
  cpuMs(): number;
  /** Called with all defects so far whenever one is appended, or gets a better schedule or a new consequence. */
  onDefects?(defects: readonly Defect[]): void;
  /**
   * True for a quicker search, which collects no examples of failures that no lock can prevent, and does not minimize
   * the schedules behind warnings.
   */
  isBrief?: boolean | undefined;
  /** True to report schedules without shrinking them. */
  keepsSchedules?: boolean | undefined;
  /** Filters violations by their kind, such as `ownership: deleted`. If absent, all are reported. */
  accepts?: ((tag: string) => boolean) | undefined;
}

/** At most this many schedules test whether one warning leads to harm. */
const MAX_PROVOCATIONS = 60;
/**
 * How many times the search tries to escalate the same warning about the same Redis command into a violation, each time
 * from a different schedule.
 */
const MAX_AIMS = 3;
/**
 * The most schedules to try as a better example of a defect whose current one is long or timing-sensitive. Long
 * candidates are tried only in the first quarter of these attempts.
 */
const MAX_CANDIDATES = 20;

/** The CPU time limit for shrinking one counterexample. A partly shrunk counterexample is still valid. */
const SHRINK_LIMIT_MS = 8_000;

/** The findings with one root cause in one schedule, with their severity. */
interface Cause extends FindingGroup, Pick<Defect, "faults" | "faultCalls" | "contrast"> {
  kind: "violation" | "limit" | "warning";
}

type Found = Cause & Pick<Defect, "foundAfter" | "foundAfterMs">;

function causesOf(schedule: Schedule, { findings, warnings, faults, faultCalls, contrast }: ScheduleOutcome): Cause[] {
  return [findings, warnings].flatMap((all) =>
    groupByCause(all, findingClassOf).map((cause) => ({
      kind: all === warnings ? "warning" : cause.inherent ? "limit" : "violation",
      tag: findingTag(cause.root),
      findings: all.filter((finding: Finding) => cause.findings.includes(finding)),
      schedule,
      faults,
      ...(faultCalls && { faultCalls, contrast }),
    })),
  );
}

/**
 * The key that deduplicates findings. It includes the severity, because a finding may be tolerated under some faults
 * and a violation under others, and the tolerated one must not hide the violation.
 */
const nameOf = ({ kind, tag }: Pick<Cause, "kind" | "tag">): string => `${kind} ${tag}`;

/** What a search has found so far: one small example of each mistake. */
export class DefectCollector {
  /**
   * Queued follow-up schedules. They test whether a warning or a tolerated failure leads to a violation, or whether a
   * defect has a better schedule.
   */
  readonly provocations = { aimed: [] as Schedule[], warnings: [] as Schedule[], limits: [] as Schedule[] };
  private readonly options: DefectCollectorOptions;
  private readonly reported = new Map<string, Defect>();
  /**
   * Violations without a known cause, deferred because a targeted schedule may still reveal the cause. Undefined once
   * those schedules have run.
   */
  private waiting: Found[] | undefined = [];
  private readonly warnings = new Map<string, Cause>();
  private readonly unconfirmed = new Set<string>();
  /** How many follow-up schedules have been queued for each cause. */
  private readonly provoked = new Map<string, number>();
  private readonly aims = new Map<string, number>();
  private readonly candidates = new Map<string, number>();

  constructor(options: DefectCollectorOptions) {
    this.options = options;
  }

  get all(): Defect[] {
    return [...this.reported.values()];
  }

  /** The processor time at which the first violation was seen, even if it still waits to be reported. */
  get firstViolationAtMs(): number {
    const violations = [...this.all.filter(({ inherent }) => !inherent), ...(this.waiting ?? [])];
    return Math.min(...violations.map(({ foundAfterMs }) => foundAfterMs));
  }

  get hasViolation(): boolean {
    return this.all.some(({ inherent }) => !inherent);
  }

  /** Reports the new defects of a schedule, and remembers its new warnings. */
  async collect(schedule: Schedule, outcome: ScheduleOutcome, foundAfter: number): Promise<void> {
    const { isBrief, accepts, cpuMs } = this.options;
    for (const cause of causesOf(schedule, outcome)) {
      const isWanted = { violation: accepts?.(cause.tag) !== false, limit: !isBrief, warning: !accepts }[cause.kind];
      if (!isWanted) continue;
      const found = { ...cause, foundAfter, foundAfterMs: cpuMs() };
      if (cause.kind === "warning") this.warnings.set(cause.tag, this.warnings.get(cause.tag) ?? cause);
      else if (this.waiting && cause.kind === "violation" && mayBeSymptomOfOtherBug(cause)) this.waiting.push(found);
      else await this.report(found);
    }
  }

  async reportWaiting(): Promise<void> {
    const { waiting = [] } = this;
    this.waiting = undefined;
    for (const found of waiting.sort((a, b) => rankOf(a) - rankOf(b))) await this.report(found);
  }

  /** Reports a new defect, or a better schedule for a defect that needed exact timing or many steps. */
  private async report({ foundAfter, foundAfterMs, ...seen }: Found): Promise<void> {
    const { keepsSchedules, cpuMs, onDefects } = this.options;
    const name = nameOf(seen);
    const inherent = seen.kind === "limit";
    const known = this.reported.get(name);
    const joinOther = (one: FindingGroup) => this.joinOtherDefect(one, inherent, name);
    if (known && !inherent) this.addConsequences(known, seen);
    const dropsFaults = known !== undefined && isFaultFree(seen) && !isFaultFree(known);
    if ((known && (inherent || !(dropsFaults || isWeak(known)))) || this.unconfirmed.has(seen.tag) || joinOther(seen))
      return;
    const found = { foundAfter, foundAfterMs };
    const wasMistaken = this.all.some(({ mistakenTags }) => mistakenTags?.includes(seen.tag));
    if (wasMistaken && (await this.renameAfterControl({ ...seen, ...found }))) return;
    const findAgain = this.finderOf(seen);
    if (known && !dropsFaults) {
      const tries = this.candidates.get(name) ?? 0;
      if (tries >= (isShortSchedule(seen) ? MAX_CANDIDATES : MAX_CANDIDATES / 4)) return;
      this.candidates.set(name, tries + 1);
      if (!(await reproducesReliably(seen, findAgain))) return;
    }
    const findSmaller: ReproduceFinding<Cause> = async (schedule) => {
      const again = await findAgain(schedule);
      return again && showsAsMuch(again, seen) ? again : undefined;
    };
    const startedMs = cpuMs();
    // A tolerated failure is never replayed on real processes, so its schedule need not be robust to timing.
    const { kind: _, ...small } =
      keepsSchedules || inherent
        ? { ...(keepsSchedules ? seen : await this.shrinkInTime(seen, findSmaller)), needsExactTiming: false }
        : await shrinkForReplay(seen, findSmaller, () => cpuMs() - startedMs > SHRINK_LIMIT_MS);
    const defect = {
      ...(this.reported.get(name) ?? { inherent, foundAfter, foundAfterMs, consequences: [] }),
      ...small,
      faultsBefore: seen.schedule.faults.length,
      shrunkInMs: cpuMs() - startedMs,
    };
    if (known ? !(dropsFaults || isBetter(defect, known)) : joinOther(defect)) return;
    if (!known && (await this.renameAfterControl({ ...small, ...found, kind: seen.kind }))) return;
    const confirmed = inherent ? defect : await this.finderOf(seen, this.options.confirm)(defect.schedule);
    if (!confirmed) {
      this.unconfirmed.add(seen.tag);
      return;
    }
    // Use the findings from the rerun in a fresh process, because only that run records source lines and verifies
    // causes.
    const { findings, faultCalls, contrast } = confirmed;
    if (faultCalls) Object.assign(defect, { findings, faultCalls, contrast });
    const isShown = (one: Finding) => defect.findings.some((other) => findingTag(other) === findingTag(one));
    const shrunk = { ...defect, consequences: defect.consequences.filter((one) => !isShown(one)) };
    this.reported.set(name, inherent ? shrunk : withConsequences(shrunk, seen));
    onDefects?.(this.all);
  }

  /**
   * Shrinking keeps a violation's tag, so it cannot remove a fault that the tag merely names. This runs the schedule
   * without each fault. If the same jobs are harmed in the same way, it reports that run's cause instead, and returns
   * true.
   */
  private async renameAfterControl(seen: Found): Promise<boolean> {
    const { play, keepsSchedules, accepts } = this.options;
    // A history cannot show whether the lock compared the timestamp in its key, so a run without the clock fault
    // decides.
    const needsControl = !hasProvenCause(seen) || seen.tag === "exclusion: worker's clock";
    if (seen.kind !== "violation" || keepsSchedules || accepts || !needsControl) return false;
    for (const schedule of withoutEachFault(seen.schedule)) {
      const outcome = await play(schedule);
      const control =
        outcome &&
        causesOf(schedule, outcome).find(
          (one) => one.kind === "violation" && one.tag !== seen.tag && hasSameHarm(seen, one),
        );
      if (!control) continue;
      await this.report({ ...seen, ...control });
      const defect =
        this.reported.get(nameOf(control)) ?? this.all.find((one) => !one.inherent && isSymptomOfSameBug(control, one));
      if (!defect) continue;
      const mistakenTags = [...new Set([...(defect.mistakenTags ?? []), seen.tag])];
      this.reported.set(nameOf({ kind: "violation", tag: defect.tag }), { ...defect, mistakenTags });
      return true;
    }
    return false;
  }

  /** Merges findings into a known defect with the same underlying bug. Returns false if there is none. */
  private joinOtherDefect(seen: FindingGroup, inherent: boolean, ownName: string): boolean {
    const others = this.all.filter((other) => other !== this.reported.get(ownName) && other.inherent === inherent);
    if (inherent) return isCausedByExpiredLease(seen) && others.some(isCausedByExpiredLease);
    const defect = others.find((other) => isSymptomOfSameBug(seen, other));
    if (defect) this.addConsequences(defect, seen);
    return defect !== undefined;
  }

  private addConsequences(defect: Defect, seen: FindingGroup): void {
    const longer = withConsequences(defect, seen);
    if (longer === defect) return;
    this.reported.set(nameOf({ kind: "violation", tag: defect.tag }), longer);
    this.options.onDefects?.(this.all);
  }

  /**
   * Queues schedules that make each unsafe command from a warning race with another worker. Fewer are queued if this
   * schedule is itself such a follow-up, because it repeats the original warning.
   */
  aimAtWarnings(schedule: Schedule, { targets }: ScheduleOutcome, isProvocation: boolean): void {
    for (const [tag, target] of Object.entries(targets)) {
      const name = `${tag} ${target?.name}`;
      const count = this.aims.get(name) ?? 0;
      const aimed = count < (isProvocation ? 1 : MAX_AIMS) ? schedulesForWarning(schedule, tag, target) : [];
      if (aimed.length === 0) continue;
      this.aims.set(name, count + 1);
      this.provocations.aimed.unshift(...aimed.reverse());
    }
  }

  /**
   * Plans follow-up schedules that add a competing acquire wherever the lock behaved suspiciously, to try to break
   * mutual exclusion.
   */
  planProvocations(schedule: Schedule, outcome: ScheduleOutcome, random: RandomStream): void {
    for (const cause of causesOf(schedule, outcome)) {
      const name = nameOf(cause);
      const count = this.provoked.get(name) ?? 0;
      const defect = this.reported.get(nameOf({ ...cause, kind: "violation" }));
      const isSettled = defect ? !isWeak(defect) : cause.kind === "violation";
      if (count >= MAX_PROVOCATIONS || isSettled) continue;
      const moments = outcome.moments[findingTag(cause.findings[0]!)] ?? [];
      const provoking = moments.flatMap((moment) => followUpSchedules(schedule, moment, random));
      this.provoked.set(name, count + provoking.length);
      this.provocations[cause.kind === "limit" ? "limits" : "warnings"].push(...provoking);
    }
  }

  /** Returns a small example of each warning, except those that a defect already covers. */
  async suspicions(): Promise<FindingExample[]> {
    const examples: FindingExample[] = [];
    for (const seen of this.warnings.values()) {
      if (this.all.some((defect) => !defect.inherent && isCoveredByDefect(seen, defect))) continue;
      const small =
        this.options.keepsSchedules || this.options.isBrief ? seen : await this.shrinkInTime(seen, this.finderOf(seen));
      // If a free lock was refused, rerun the schedule to find out whether leftover state caused the refusal, and for
      // how long.
      const isRefusal = seen.tag === "linearizability: refused while free" && !this.options.isBrief;
      const { tag, schedule, findings } =
        (isRefusal && (await this.finderOf(seen, this.options.confirm)(small.schedule))) || small;
      examples.push({ tag, schedule, findings });
    }
    return examples;
  }

  /**
   * Returns a message if a violation could not be reproduced in a fresh process, which makes the search inconclusive.
   */
  doubt(): string | undefined {
    const tag = [...this.unconfirmed].find((one) => !this.reported.has(nameOf({ kind: "violation", tag: one })));
    return (
      tag &&
      `The search found "${tag}", but could not reproduce it in a fresh process. The lock may keep state between schedules, for example in a dependency or a file.`
    );
  }

  private shrinkInTime(seen: Cause, findAgain: ReproduceFinding<Cause>): Promise<Cause> {
    const { cpuMs } = this.options;
    const deadlineMs = cpuMs() + SHRINK_LIMIT_MS;
    return shrinkSchedule(seen, async (schedule) => (cpuMs() > deadlineMs ? undefined : await findAgain(schedule)));
  }

  private finderOf(wanted: Cause, play = this.options.play): ReproduceFinding<Cause> {
    return async (schedule) => {
      const outcome = await play(schedule);
      return outcome && causesOf(schedule, outcome).find((cause) => nameOf(cause) === nameOf(wanted));
    };
  }
}

/** Returns a copy of the defect, with another schedule's new violations added as consequences. */
function withConsequences(defect: Defect, { findings, schedule }: FindingGroup): Defect {
  const told = [...defect.findings, ...defect.consequences].map(findingTag);
  const news = findings.filter((one) => one.kind !== "warning" && !told.includes(findingTag(one)));
  const asConsequence = (finding: Finding): Finding => ({
    ...finding,
    message: [finding.message, ...describeScheduleSteps(schedule)].join(" "),
    causedBy: defect.tag,
    // Drop this symptom's own diagnosis, because the schedule that showed it may not have revealed the root cause.
    diagnosis: undefined,
  });
  return news.length === 0 ? defect : { ...defect, consequences: [...defect.consequences, ...news.map(asConsequence)] };
}

/**
 * True if a shrunk schedule is as convincing as the original. A late write is weaker evidence than two concurrent
 * holders, so it may replace them only if the schedule gets shorter.
 */
function showsAsMuch(smaller: FindingGroup, first: FindingGroup): boolean {
  const has = ({ findings }: FindingGroup, name: string) => findings.some(({ check }) => check === name);
  const hasOnlyLateWrite = has(first, "exclusion") && !has(smaller, "exclusion") && has(smaller, "late effects");
  return (
    !hasOnlyLateWrite || describeScheduleSteps(smaller.schedule).length < describeScheduleSteps(first.schedule).length
  );
}

const isWeak = (defect: Defect): boolean => defect.needsExactTiming || !isShortSchedule(defect);

const isBetter = (one: Defect, other: Defect): boolean =>
  !one.needsExactTiming &&
  (isFaultFree(one) || !isFaultFree(other)) &&
  (other.needsExactTiming || describeScheduleSteps(one.schedule).length < describeScheduleSteps(other.schedule).length);

/**
 * Ranks failing schedules so that the simplest is reported first. A worker pause ranks later, because its replay on a
 * busy machine may be inconclusive.
 */
const rankOf = ({ schedule }: FindingGroup): number =>
  Number(schedule.faults.some(isRealFault)) +
  describeScheduleSteps(schedule).length +
  (schedule.faults.some(({ name }) => name === "worker-stop") ? 0.5 : 0);
