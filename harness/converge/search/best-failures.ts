import { type ConvergeFailure, causeOf } from "../../results/converge-schema.ts";

/** How many failures of each cause are reported. */
export const FAILURES_PER_CAUSE = 5;

export interface FoundIn {
  oracle: string;
  about?: string | undefined;
  /** Number of the schedule. */
  index: number;
  /** Events up to the failure. */
  eventsBefore: number;
}

/** The failure with fewer events comes first, because there is less to shrink. */
const byLength = (a: FoundIn, b: FoundIn): number => a.eventsBefore - b.eventsBefore || a.index - b.index;

/**
 * The shortest failures of each cause. `rank` is the position within the cause, from 0. If a campaign runs in parts, this function chooses
 * again among the shortest failures of all parts.
 */
export function bestOfEachCause<Failure extends FoundIn>(
  failures: readonly Failure[],
): { failure: Failure; rank: number }[] {
  const counts = new Map<string, number>();
  return failures
    .toSorted(byLength)
    .map((failure) => {
      const cause = causeOf(failure);
      const rank = counts.get(cause) ?? 0;
      counts.set(cause, rank + 1);
      return { failure, rank };
    })
    .filter(({ rank }) => rank < FAILURES_PER_CAUSE);
}

/** The order in the report: fewest steps first. Failures with the same steps as an earlier one come last. */
export function bestFirst<Failure extends Pick<ConvergeFailure, "oracle" | "eventsAfter" | "index" | "steps">>(
  failures: readonly Failure[],
): Failure[] {
  const sorted = failures.toSorted((a, b) => a.eventsAfter - b.eventsAfter || a.index - b.index);
  const seen = new Set<string>();
  const repeats = new Set<Failure>();
  for (const failure of sorted) {
    const steps = `${failure.oracle}: ${failure.steps.map(({ text }) => text).join("; ")}`;
    if (seen.has(steps)) repeats.add(failure);
    seen.add(steps);
  }
  return [...sorted.filter((failure) => !repeats.has(failure)), ...repeats];
}

/** How many schedules failed by each oracle, and the shortest few of each cause. The order of adding changes nothing. */
export class FailureCounts {
  private readonly byOracle = new Map<string, number>();
  private readonly byCause = new Map<string, FoundIn[]>();

  add(failure: FoundIn): void {
    this.count(failure.oracle, 1);
    this.keep(failure);
  }

  take({ counts, best }: FailureNumbers): void {
    for (const [oracle, count] of Object.entries(counts)) this.count(oracle, count);
    for (const failure of best) this.keep(failure);
  }

  private count(oracle: string, count: number): void {
    this.byOracle.set(oracle, (this.byOracle.get(oracle) ?? 0) + count);
  }

  private keep(failure: FoundIn): void {
    const cause = causeOf(failure);
    const kept = this.byCause.get(cause) ?? [];
    this.byCause.set(cause, kept);
    if (kept.length === FAILURES_PER_CAUSE && byLength(kept.at(-1)!, failure) < 0) return;
    kept.push(failure);
    kept.sort(byLength);
    kept.length = Math.min(kept.length, FAILURES_PER_CAUSE);
  }

  get total(): number {
    return [...this.byOracle.values()].reduce((sum, count) => sum + count, 0);
  }

  counts(): Record<string, number> {
    return Object.fromEntries([...this.byOracle].sort());
  }

  /** The failures to report. */
  best(): readonly FoundIn[] {
    return [...this.byCause.values()].flat().sort(byLength);
  }

  numbers(): FailureNumbers {
    return { counts: this.counts(), best: this.best() };
  }
}

export interface FailureNumbers {
  counts: Readonly<Record<string, number>>;
  best: readonly FoundIn[];
}
