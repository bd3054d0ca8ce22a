// The time-triggered faults that a search injects around a cron job's tick, in addition to the faults at its commands.
import {
  type CommandFault,
  DOWN_MS,
  type FaultVariant,
  type Moment,
  SEARCH_FAULTS,
} from "../../contracts/command-fault.ts";
import { remembered } from "../../core/remembered.ts";
import type { AppPlan, Timetable } from "../../program/plan.ts";
import { listEffects, listWorkerEvents } from "../../program/record/events.ts";
import { chooseSkewMs, findNextTick, findPreviousTick, listClockChanges } from "../../program/timetable.ts";
import { type Service, START_WITHIN_MS } from "../../program/virtual/service.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { EPOCH_MS } from "../../simulation/time/virtual-time.ts";
import type { Downtime } from "../record/tick-ledger.ts";
import { msToNs } from "../trial/testbed.ts";

type UnseededSchedule = Omit<FaultSchedule, "seed">;

const HOUR_MS = 3_600_000;
/** A process that is killed this long before a tick restarts just after it. */
export const JUST_BEFORE_TICK_MS = 200;
/** The duration of a fault that spans a tick. It outlasts a one-minute lease and a client's retries. */
const LONG_FAULT_MS = 75_000;
/** The time from start-up to the first tick. It is not round, so that polls do not coincide with ticks. */
const FIRST_TICK_DELAY_MS = 17_300;
/** The maximum number of ticks simulated on each side of a daylight saving change. */
const MAX_DST_TICKS = 61;
/** A cron job is assumed to send its first commands within this time after a tick. */
const TICK_SLACK_MS = 100;
/** The command that claims a tick is assumed to be among the last this many before the job's effect. */
const MAX_KILL_POINTS = 4;

export const chooseLongFaultMs = (gapMs: number): number => Math.round(Math.min(LONG_FAULT_MS, 0.7 * gapMs));

/** The wall clock at a schedule's start. Periodic jobs start on a boundary, so that `setInterval` and cron line up. */
export function chooseStartMs(plan: AppPlan, timetable: Timetable, tickMs = findNextTick(timetable, EPOCH_MS)): number {
  return "periodMs" in timetable ? tickMs + 1 : tickMs - (plan.startWithinMs ?? START_WITHIN_MS) - FIRST_TICK_DELAY_MS;
}

/** Lists the fault schedules around a tick. Every worker gets every fault, because any of them may be the leader. */
export function listTickFaults({ workers }: Service, gapMs: number): UnseededSchedule[] {
  const [longMs, skewMs] = [chooseLongFaultMs(gapMs), chooseSkewMs(gapMs)];
  const atEach = (command: Moment, variant: FaultVariant): CommandFault[] =>
    workers.map(({ name }) => ({ at: { process: name, command, nth: 1 }, ...variant }));
  const deploy = atEach("(tick)", { name: "worker-terminate" });
  const singles = [
    ...atEach("(start)", { name: "worker-clock", ms: skewMs }),
    ...atEach("(start)", { name: "worker-clock", ms: -skewMs }),
    ...deploy,
    ...atEach("(tick)", { name: "worker-kill" }),
    ...atEach("(tick)", { name: "worker-stop", ms: longMs }),
    ...atEach("(between ticks)", { name: "worker-kill" }),
    ...atEach("(between ticks)", { name: "worker-stop", ms: longMs + JUST_BEFORE_TICK_MS }),
    ...atEach("(between ticks)", { name: "partition", ms: longMs + skewMs }),
    atEach("(tick)", { name: "redis-kill", ms: longMs })[0]!,
    atEach("(tick)", { name: "postgres-restart", ms: longMs })[0]!,
  ];
  return [...singles.map((fault) => ({ faults: [fault] })), { faults: deploy }];
}

/** Lists schedules that kill a worker between claiming a tick and doing its work. The search would miss these points, because a claim looks like an idle poll. */
export function listKillsAtClaim({ recorder, nameWorker, place }: Service, opensNs: number): UnseededSchedule[] {
  const effect = listEffects(recorder.events).find(({ atNs }) => atNs >= opensNs);
  if (!effect) return [];
  return place.scene.traffic
    .commands(true)
    .filter(
      ({ at, atMs = 0 }) =>
        msToNs(atMs) < effect.atNs && (effect.worker === 0 || at.process === nameWorker(effect.worker)),
    )
    .slice(-MAX_KILL_POINTS)
    .map(({ at }) => ({ faults: [{ at, name: "worker-kill" }] }));
}

const dstScheduleCache = new Map<string, UnseededSchedule[]>();

/** Lists one schedule for each daylight saving change in the job's time zone. Its `trial` holds the workload's name and the number of ticks. */
export function listDstSchedules(plan: AppPlan, timetable: Timetable): UnseededSchedule[] {
  function offer({ atMs, isForward }: { atMs: number; isForward: boolean }): UnseededSchedule {
    // Cover an hour on each side of the change. When local time repeats, a key named after it may still exist from the first pass.
    const ticks = [findPreviousTick(timetable, atMs)];
    while (ticks[0]! >= atMs - HOUR_MS && ticks.length < MAX_DST_TICKS)
      ticks.unshift(findPreviousTick(timetable, ticks[0]!));
    const most = ticks.length + MAX_DST_TICKS;
    while (ticks.at(-1)! < atMs + HOUR_MS && ticks.length < most) ticks.push(findNextTick(timetable, ticks.at(-1)!));
    const trial = [isForward ? "clocks forward" : "clocks back", String(ticks.length - 1)];
    return { trial, faults: [], startMs: chooseStartMs(plan, timetable, ticks[0]) };
  }
  const list = () => listClockChanges(timetable.timeZone, EPOCH_MS).map(offer);
  return remembered(dstScheduleCache, JSON.stringify([timetable, plan.startWithinMs]), list);
}

/** When the faults of a schedule kept workers from working. */
export function listDowntimes({ workers, recorder, place }: Service): Downtime[] {
  const { struck, struckAtMs } = place.scene.traffic;
  return struck.flatMap(({ name, at, ms = DOWN_MS }, index): Downtime | [] => {
    const startNs = msToNs(struckAtMs[index]!);
    const endNs = startNs + msToNs(ms);
    if (SEARCH_FAULTS[name].refusesConnections) return { workers: [], startNs: startNs - msToNs(TICK_SLACK_MS), endNs };
    const worker = workers.findIndex((actor) => actor.name === at.process) + 1;
    if (name === "worker-stop" || name === "partition") return { workers: [worker], startNs, endNs };
    if (name !== "worker-kill" && name !== "worker-terminate") return [];
    const restart = listWorkerEvents(recorder.events, "started").find(
      (event) => event.worker === worker && event.atNs > startNs,
    );
    return { workers: [worker], startNs, endNs: restart?.atNs ?? recorder.now() };
  });
}
