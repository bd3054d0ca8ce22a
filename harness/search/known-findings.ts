import { coversFinding, type FindingKey, pickFindingKey, uniqueFaultNames } from "../verdict/finding-key.ts";
import type { ScheduleRunResult } from "./observed.ts";
import type { Violation } from "./properties.ts";
import { shrinkCounterexample } from "./shrink.ts";
import type { FaultSchedule } from "./strategy.ts";

/** A search reports at most this many findings of one property and kind. */
const MAX_CAUSES = 3;

/** A finding that the user has accepted as known, and that occurred again in this search. */
export interface MatchedKnownFinding extends FindingKey {
  message: string;
  /** The number of the first schedule that produced this finding. */
  foundAfter: number;
}

/** A schedule, reduced to the faults that were actually injected, and the result of running it. */
export interface ScheduleRun<Run> {
  schedule: FaultSchedule;
  run: Run;
}

/**
 * Known findings, which the search skips. To check that a violation really is the known one, its schedule is rerun
 * without each of the known finding's faults.
 */
export class KnownFindings<Run extends ScheduleRunResult> {
  readonly keys: FindingKey[];
  /**
   * The findings that this search has already reported. Later violations match them by cause, regardless of the faults.
   */
  private readonly reported = new Set<FindingKey>();
  private readonly occurred = new Map<FindingKey, MatchedKnownFinding>();
  private readonly play: (schedule: FaultSchedule) => Promise<Run>;
  /** Caches the latest fault-free run, because removing the fault from most schedules gives that same run. */
  private baseline: { text: string; run: Run } | undefined;

  /**
   * @param keys the findings that the user has accepted as known
   * @param play runs a schedule, ignoring the violations that match those findings
   */
  constructor(keys: readonly FindingKey[], play: (schedule: FaultSchedule) => Promise<Run>) {
    this.keys = [...keys];
    this.play = play;
  }

  get passedOver(): MatchedKnownFinding[] {
    return [...this.occurred.values()];
  }

  /**
   * Checks whether a known finding hides a new one, by rerunning the schedule with fewer faults. Returns the new
   * failing run, or else `played`.
   */
  async lookBehind(played: ScheduleRun<Run>, foundAfter: number): Promise<ScheduleRun<Run>> {
    const { schedule, run } = played;
    if (run.violation) return played;
    for (const violation of run.passedOver ?? []) {
      const key = this.keys.find((one) => coversFinding(one, violation))!;
      if (this.reported.has(key)) continue;
      let isNeeded = true;
      for (const name of key.faults ?? []) {
        const without = await this.replay({ ...schedule, faults: schedule.faults.filter((one) => one.name !== name) });
        const behind = await this.lookBehind(without, foundAfter);
        if (behind.run.violation) return behind;
        isNeeded &&= !without.run.passedOver?.some((one) => isSame(one, violation));
      }
      if (isNeeded && !this.occurred.has(key))
        this.occurred.set(key, { ...pickFindingKey(key), message: violation.message, foundAfter });
    }
    return played;
  }

  /** Adds a violation to the known findings, after shrinking its schedule to the faults that it requires. */
  async add(schedule: FaultSchedule, violation: Violation, foundAfter: number): Promise<void> {
    const withOneLess = (one: FaultSchedule) =>
      one.faults.map((_, at) => ({ ...one, faults: one.faults.toSpliced(at, 1) }));
    const small = await shrinkCounterexample({ schedule, violation }, withOneLess, async (smaller) => {
      const { schedule: struck, run } = await this.replay(smaller);
      return run.violation && isSame(run.violation, violation)
        ? { schedule: struck, violation: run.violation }
        : undefined;
    });
    const key = { property: violation.property, kind: violation.kind, faults: uniqueFaultNames(small.schedule.faults) };
    this.keys.push(key);
    this.occurred.set(key, { ...key, message: small.violation.message, foundAfter });
    this.baseline = undefined;
  }

  /** Makes later runs ignore violations with the same property, kind and causes, regardless of their faults. */
  noteReported(violation: Violation): void {
    const { property, kind, causes } = violation;
    const isLast = [...this.reported].filter((key) => isSame(key, violation)).length + 1 >= MAX_CAUSES;
    const key = { property, kind, ...(causes && !isLast && { causes }) };
    this.keys.push(key);
    this.reported.add(key);
    this.baseline = undefined;
  }

  /**
   * True if a schedule stopped at a violation that has since been added to the known findings, so that its result is
   * stale.
   */
  isOutdated({ violation, struck }: ScheduleRunResult): boolean {
    return (
      violation !== undefined &&
      this.keys.some((key) => coversFinding(key, { ...violation, faults: uniqueFaultNames(struck) }))
    );
  }

  async replay(schedule: FaultSchedule): Promise<ScheduleRun<Run>> {
    const text = JSON.stringify(schedule);
    const run = this.baseline?.text === text ? this.baseline.run : await this.play(schedule);
    if (schedule.faults.length === 0) this.baseline = { text, run };
    return { schedule: { ...schedule, faults: run.struck }, run };
  }
}

const isSame = (one: FindingKey, other: FindingKey): boolean =>
  one.property === other.property && one.kind === other.kind;
