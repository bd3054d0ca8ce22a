// Detects a `--due` that does not match the program's real cron schedule, so that the mismatch is not reported as a
// bug.
import { UsageError } from "../../core/errors.ts";
import type { AppPlan } from "../../service/plan.ts";
import { type AppEvent, listEffects } from "../../service/record/events.ts";
import type { Ticker } from "../../service/ticker.ts";
import { isMissing } from "../judge/guarantee.ts";
import type { JobRecord } from "../judge/record.ts";
import { readJobs } from "../record/ledger.ts";
import { msToNs } from "./trial-testbed.ts";

/**
 * The longest plausible cron job. A side effect half an hour after the scheduled time more likely means a different
 * time zone.
 */
const MAX_JOB_DURATION_MS = 29 * 60_000;
/** Side effects from several workers within this time are attributed to the same scheduled cron run. */
const SAME_CRON_RUN_WINDOW_MS = 900;
const MAX_SHOWN_ITEMS = 4;

/** The longest allowed delay from a cron job's scheduled time to its side effect, when no fault is injected. */
export const maxJobDurationMs = ({ recoverWithinMs = 0 }: AppPlan): number =>
  Math.max(MAX_JOB_DURATION_MS, recoverWithinMs);

/**
 * Verifies from fault-free `events` that the program runs at the times in `--due`.
 * @param wasTried whether the program woke up at a due time, in which case a missed run is a bug and not a wrong
 * `--due`
 * @throws UsageError if the effects do not follow `--due`
 */
export function verifyCronSchedule(
  plan: AppPlan,
  ticker: Ticker,
  events: readonly AppEvent[],
  wasTried: (dueNs: number) => boolean = () => false,
): void {
  const { units } = readJobs(plan, events);
  const longestNs = msToNs(maxJobDurationMs(plan));
  function isFollowed(unit: JobRecord, index: number): boolean {
    const { dueNs } = unit.tick!;
    const times = unit.effects.map(({ atNs }) => atNs);
    if (times.length === 0) return index > 0 && (!isMissing(unit) || wasTried(dueNs));
    const gapNs = (units[index + 1]?.tick ?? ticker.next).dueNs - dueNs;
    const moments = times.filter((atNs, at) => at === 0 || atNs - times[at - 1]! > msToNs(SAME_CRON_RUN_WINDOW_MS));
    // Extra executions may be duplicates, or mean that the job runs more often than `--due` says. Duplicates are at
    // most one per worker, and close to the due time.
    const runsMoreOften =
      moments.length > plan.workers || moments.at(-1)! - times[0]! > Math.min(longestNs, 0.4 * gapNs);
    return !runsMoreOften && ("periodMs" in ticker.timetable || times[0]! - dueNs <= longestNs);
  }
  if (units.every(isFollowed)) return;
  const due = units.map(({ name }) => name!);
  const seen = [...new Set(listEffects(events).map(({ atNs }) => ticker.formatTime(atNs)))];
  const lines = [
    "Even without faults, the job does not run at the times given by --due.",
    `Due at: ${formatFirstFew(due)}`,
    `Effects at: ${formatFirstFew(seen)}`,
    "Pass the program's own cron expression, preceded by its time zone if it has one: --due 'CRON_TZ=Europe/Berlin 0 3 * * *'. If a run takes half an hour or more, add --recover-within.",
  ];
  throw new UsageError(lines.join("\n"), { code: "BAD_VALUE" });
}

const formatFirstFew = (times: readonly string[]): string =>
  times.slice(0, MAX_SHOWN_ITEMS).join(", ") +
  (times.length > MAX_SHOWN_ITEMS ? `, and ${times.length - MAX_SHOWN_ITEMS} more` : "");
