// Finds the nearest schedule that passes, and the first command in which a defect's schedule differs from it.
import { isDirectClientCommand } from "../../history/trace-events.ts";
import type { Contrast } from "../../results/explore-schema.ts";
import { findFirstDifference } from "../../search/contrast.ts";
import { LockCallSiteRecorder, type LockCommand } from "./lock-calls.ts";
import type { ExecutedSchedule, SchedulePlayer } from "./play.ts";
import { needsProxy, type Schedule } from "./schedule.ts";
import { withoutEachFault } from "./shrink.ts";

const passes = (played: ExecutedSchedule | undefined): boolean =>
  played?.findings.every(({ inherent }) => inherent) === true;

const ORDINALS = ["first", "second", "third"];

/** @param calls the recorder of the failing run */
export async function contrastWithPassingRun(
  { schedule, played, calls }: { schedule: Schedule; played: ExecutedSchedule; calls: LockCallSiteRecorder },
  play: SchedulePlayer,
): Promise<Contrast | undefined> {
  if (passes(played)) return undefined;
  // The proxy stays, so that both runs are the same until the removed fault.
  const proxied: Schedule = needsProxy(schedule) ? { ...schedule, isProxied: true } : schedule;
  for (const [index, nearer] of [...withoutEachFault(proxied).entries()].reverse()) {
    const passingCalls = new LockCallSiteRecorder();
    if (!passes(await play(nearer, { calls: passingCalls }))) continue;
    const which = schedule.faults.length === 1 ? "" : `${ORDINALS[index] ?? "last"} `;
    return { change: `Without the ${which}fault`, difference: describeDifference(played, calls, passingCalls) };
  }
  return undefined;
}

function describeDifference(
  { round }: ExecutedSchedule,
  failingCalls: LockCallSiteRecorder,
  passingCalls: LockCallSiteRecorder,
): Contrast["difference"] {
  const { failing, passing } = findFirstDifference(failingCalls.listCommands(), passingCalls.listCommands()) ?? {};
  const worker = (failing ?? passing)?.worker;
  if (worker === undefined) return undefined;
  const executed =
    failing &&
    round.trace
      .filter(isDirectClientCommand)
      .find(
        ({ atNs, detail }) =>
          detail.worker === worker && atNs >= failing.at && detail.command.startsWith(failing.action),
      );
  const store = (step: LockCommand | undefined) =>
    step && { command: step.action, reply: step.reply, place: step.place };
  return {
    worker,
    failing: store(failing),
    passing: store(passing),
    atNs: executed && Math.round(round.timeOf(executed)),
  };
}
