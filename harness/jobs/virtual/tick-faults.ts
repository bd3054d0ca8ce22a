// The simulated faults that are injected at fixed times around a cron job's scheduled run (tick), in addition to those
// at its database commands.
import type { CommandFault, FaultVariant, Moment } from "../../contracts/command-fault.ts";
import { DOWN_MS, SEARCH_FAULTS } from "../../contracts/search-faults.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import type { AppPlan, Timetable } from "../../service/plan.ts";
import { listEffects, listWorkerEvents } from "../../service/record/events.ts";
import { chooseSkewMs, findNextTick, findPreviousTick, listClockChanges } from "../../service/timetable.ts";
import { type Service, START_WITHIN_MS } from "../../service/virtual/service.ts";
import { EPOCH_MS } from "../../simulation/time/virtual-time.ts";
import type { Downtime } from "../record/tick-ledger.ts";
import { msToNs } from "../trial/trial-testbed.ts";

type UnseededSchedule = Omit<FaultSchedule, "seed">;

const HOUR_MS = 3_600_000;
/**
 * Faults are injected this long before a cron job is due, so that a killed process restarts just after the due time.
 */
export const INJECT_BEFORE_CRON_DUE_MS = 200;
/** The duration of an outage that spans a cron job's due time. It outlasts a one-minute lock and a client's retries. */
const LONG_FAULT_MS = 75_000;
/**
 * The time from start-up until the cron job is first due. The value is not round, so that the program's polls do not
 * coincide with the due time.
 */
const FIRST_CRON_RUN_DELAY_MS = 17_300;
/** The maximum number of cron runs to simulate on each side of a daylight saving change. */
const MAX_CRON_RUNS_AROUND_DST = 61;
/** A cron job is assumed to send its first database commands within this time after it is due. */
const CRON_START_TOLERANCE_MS = 100;
/**
 * A kill is tested at this many commands before a cron job's side effect. The command that claims the run is assumed to
 * be among them.
 */
const MAX_KILL_POINTS = 4;

export const chooseLongFaultMs = (gapMs: number): number => Math.round(Math.min(LONG_FAULT_MS, 0.7 * gapMs));

/**
 * Chooses the simulation's start time. A job with a fixed period starts on a multiple of it, so that `setInterval` and
 * cron schedules line up.
 */
export function chooseStartMs(plan: AppPlan, timetable: Timetable, tickMs = findNextTick(timetable, EPOCH_MS)): number {
  return "periodMs" in timetable
    ? tickMs + 1
    : tickMs - (plan.startWithinMs ?? START_WITHIN_MS) - FIRST_CRON_RUN_DELAY_MS;
}

/**
 * Lists the faults to inject around the time when a cron job is due. Every worker gets every fault, because any of them
 * may be the leader.
 */
export function listCronFaults({ workers }: Service, gapMs: number): UnseededSchedule[] {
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
    ...atEach("(between ticks)", { name: "worker-stop", ms: longMs + INJECT_BEFORE_CRON_DUE_MS }),
    ...atEach("(between ticks)", { name: "partition", ms: longMs + skewMs }),
    atEach("(tick)", { name: "refuse", ms: longMs })[0]!,
    atEach("(tick)", { name: "postgres-restart", ms: longMs })[0]!,
  ];
  return [...singles.map((fault) => ({ faults: [fault] })), { faults: deploy }];
}

/**
 * Lists test cases that kill a worker between claiming a cron run and executing it. The general search skips these
 * points, as a claim looks like an idle poll.
 */
export function listKillsAfterCronClaim({ recorder, nameWorker, place }: Service, opensNs: number): UnseededSchedule[] {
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

/**
 * Lists one test case for each daylight saving change in the cron job's time zone. Its `trial` field holds the
 * direction and the number of runs.
 */
export function listDstSchedules(plan: AppPlan, timetable: Timetable): UnseededSchedule[] {
  function offer({ atMs, isForward }: { atMs: number; isForward: boolean }): UnseededSchedule {
    // Cover an hour on each side of the change. When local time repeats, a key named after it may still exist from the
    // first pass.
    const ticks = [findPreviousTick(timetable, atMs)];
    while (ticks[0]! >= atMs - HOUR_MS && ticks.length < MAX_CRON_RUNS_AROUND_DST)
      ticks.unshift(findPreviousTick(timetable, ticks[0]!));
    const most = ticks.length + MAX_CRON_RUNS_AROUND_DST;
    while (ticks.at(-1)! < atMs + HOUR_MS && ticks.length < most) ticks.push(findNextTick(timetable, ticks.at(-1)!));
    const trial = [isForward ? "clocks forward" : "clocks back", String(ticks.length - 1)];
    return { trial, faults: [], startMs: chooseStartMs(plan, timetable, ticks[0]) };
  }
  const list = () => listClockChanges(timetable.timeZone, EPOCH_MS).map(offer);
  return dstScheduleCache.getOrInsertComputed(JSON.stringify([timetable, plan.startWithinMs]), list);
}

/** Lists the periods in which injected faults kept workers from working, which excuse a missed cron run. */
export function listDowntimes({ workers, recorder, place }: Service): Downtime[] {
  const { struck, struckAtMs } = place.scene.traffic;
  return struck.flatMap(({ name, at, ms = DOWN_MS }, index): Downtime | [] => {
    const startNs = msToNs(struckAtMs[index]!);
    const endNs = startNs + msToNs(ms);
    if (SEARCH_FAULTS[name].refusesConnections)
      return { workers: [], startNs: startNs - msToNs(CRON_START_TOLERANCE_MS), endNs };
    const worker = workers.findIndex((actor) => actor.name === at.process) + 1;
    if (name === "worker-stop" || name === "partition") return { workers: [worker], startNs, endNs };
    if (name !== "worker-kill" && name !== "worker-terminate") return [];
    const restart = listWorkerEvents(recorder.events, "started").find(
      (event) => event.worker === worker && event.atNs > startNs,
    );
    return { workers: [worker], startNs, endNs: restart?.atNs ?? recorder.now() };
  });
}
