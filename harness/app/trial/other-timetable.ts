// Tells a program that has another timetable than `--due` from one that has a bug.
import { UsageError } from "../../core/errors.ts";
import type { AppPlan } from "../../program/plan.ts";
import { type AppEvent, listEffects } from "../../program/record/events.ts";
import type { Ticker } from "../../program/ticker.ts";
import { isMissing } from "../judge/guarantee.ts";
import type { WorkUnit } from "../judge/record.ts";
import { readLedger } from "../record/ledger.ts";
import { msToNs } from "./testbed.ts";

/** An effect that is half an hour late more likely means another time zone than a slow job. */
const MAX_RUN_MS = 29 * 60_000;
/** The effects of several servers within this time are those of one tick. */
const SAME_TICK_MS = 900;
const MAX_SHOWN_ITEMS = 4;

/** How long after its tick a run may have its effect without a fault. */
export const limitRunMs = ({ recoverWithinMs = 0 }: AppPlan): number => Math.max(MAX_RUN_MS, recoverWithinMs);

/**
 * @param events those of work without faults
 * @param wasTried whether the program is known to have woken at this tick. Then a missing effect is a bug
 * @throws UsageError with the times that were seen
 */
export function refuseOtherTimetable(
  plan: AppPlan,
  ticker: Ticker,
  events: readonly AppEvent[],
  wasTried: (dueNs: number) => boolean = () => false,
): void {
  const { units } = readLedger(plan, events);
  const longestNs = msToNs(limitRunMs(plan));
  function isFollowed(unit: WorkUnit, index: number): boolean {
    const { dueNs } = unit.tick!;
    const times = unit.effects.map(({ atNs }) => atNs);
    if (times.length === 0) return index > 0 && (!isMissing(unit) || wasTried(dueNs));
    const gapNs = (units[index + 1]?.tick ?? ticker.next).dueNs - dueNs;
    const moments = times.filter((atNs, at) => at === 0 || atNs - times[at - 1]! > msToNs(SAME_TICK_MS));
    // Tell duplicates from a denser timetable: duplicates are at most one per worker, and come soon after the tick.
    const runsMoreOften =
      moments.length > plan.workers || moments.at(-1)! - times[0]! > Math.min(longestNs, 0.4 * gapNs);
    return !runsMoreOften && ("periodMs" in ticker.timetable || times[0]! - dueNs <= longestNs);
  }
  if (units.every(isFollowed)) return;
  const due = units.map(({ name }) => name!);
  const seen = [...new Set(listEffects(events).map(({ atNs }) => ticker.formatTime(atNs)))];
  const lines = [
    "Without any fault, the program does not follow --due.",
    `Due at: ${listFirst(due)}`,
    `Effects at: ${listFirst(seen)}`,
    "Give the program's own expression. If it has a zone, begin with that: --due 'CRON_TZ=Europe/Berlin 0 3 * * *'. If a run takes half an hour or more, add --recover-within.",
  ];
  throw new UsageError(lines.join("\n"), { code: "BAD_VALUE" });
}

const listFirst = (times: readonly string[]): string =>
  times.slice(0, MAX_SHOWN_ITEMS).join(", ") +
  (times.length > MAX_SHOWN_ITEMS ? `, and ${times.length - MAX_SHOWN_ITEMS} more` : "");
