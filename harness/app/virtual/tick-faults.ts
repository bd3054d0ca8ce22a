// What a search tries at a tick, in addition to the faults at its commands.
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

type Offered = Omit<FaultSchedule, "seed">;

const HOUR_MS = 3_600_000;
/** A process that is killed this long before a tick restarts just after it. */
export const JUST_BEFORE_MS = 200;
/** A fault across a tick outlasts a lease of a minute, and a client's retries. */
const LONG_FAULT_MS = 75_000;
/** The time from start-up to the first tick. It is not round, so that polls do not coincide with ticks. */
const LEAD_MS = 17_300;
/** A change of the clocks is played with at most this many ticks on each side. */
const MAX_TICKS_AT_CHANGE = 61;
/** The first commands of a run come within this time after its tick. */
const AT_TICK_MS = 100;
/** The claim of a tick is assumed to be among this many commands before its effect. */
const LAST_COMMANDS = 4;

export const chooseLongFaultMs = (gapMs: number): number => Math.round(Math.min(LONG_FAULT_MS, 0.7 * gapMs));

/** The wall clock at a schedule's start. Periodic jobs start on a boundary, so that `setInterval` and cron line up. */
export function chooseStartMs(plan: AppPlan, timetable: Timetable, tickMs = findNextTick(timetable, EPOCH_MS)): number {
  return "periodMs" in timetable ? tickMs + 1 : tickMs - (plan.startWithinMs ?? START_WITHIN_MS) - LEAD_MS;
}

/** Any worker may be the leader, so each gets each fault. */
export function listTickFaults({ workers }: Service, gapMs: number): Offered[] {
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
    ...atEach("(between ticks)", { name: "worker-stop", ms: longMs + JUST_BEFORE_MS }),
    ...atEach("(between ticks)", { name: "partition", ms: longMs + skewMs }),
    atEach("(tick)", { name: "redis-kill", ms: longMs })[0]!,
    atEach("(tick)", { name: "postgres-restart", ms: longMs })[0]!,
  ];
  return [...singles.map((fault) => ({ faults: [fault] })), { faults: deploy }];
}

/** Kills between a tick's claim and its work. They are listed explicitly, because a claim looks like any idle poll to the search. */
export function listKillsAtClaim({ recorder, nameWorker, place }: Service, opensNs: number): Offered[] {
  const effect = listEffects(recorder.events).find(({ atNs }) => atNs >= opensNs);
  if (!effect) return [];
  return place.scene.traffic
    .commands(true)
    .filter(
      ({ at, atMs = 0 }) =>
        msToNs(atMs) < effect.atNs && (effect.worker === 0 || at.process === nameWorker(effect.worker)),
    )
    .slice(-LAST_COMMANDS)
    .map(({ at }) => ({ faults: [{ at, name: "worker-kill" }] }));
}

const clockChanges = new Map<string, Offered[]>();

/** A schedule for each change of the zone's clocks. Its `trial` has the name of the load, and the number of ticks to play. */
export function listClockChangeLoads(plan: AppPlan, timetable: Timetable): Offered[] {
  function offer({ atMs, isForward }: { atMs: number; isForward: boolean }): Offered {
    // The hour that is delivered twice is played both times, because a key with the local time may still be there.
    const ticks = [findPreviousTick(timetable, atMs)];
    while (ticks[0]! >= atMs - HOUR_MS && ticks.length < MAX_TICKS_AT_CHANGE)
      ticks.unshift(findPreviousTick(timetable, ticks[0]!));
    const most = ticks.length + MAX_TICKS_AT_CHANGE;
    while (ticks.at(-1)! < atMs + HOUR_MS && ticks.length < most) ticks.push(findNextTick(timetable, ticks.at(-1)!));
    const trial = [isForward ? "clocks forward" : "clocks back", String(ticks.length - 1)];
    return { trial, faults: [], startMs: chooseStartMs(plan, timetable, ticks[0]) };
  }
  const list = () => listClockChanges(timetable.timeZone, EPOCH_MS).map(offer);
  return remembered(clockChanges, JSON.stringify([timetable, plan.startWithinMs]), list);
}

/** When the faults of a schedule kept workers from working. */
export function listDowntimes({ workers, recorder, place }: Service): Downtime[] {
  const { struck, struckAtMs } = place.scene.traffic;
  return struck.flatMap(({ name, at, ms = DOWN_MS }, index): Downtime | [] => {
    const startNs = msToNs(struckAtMs[index]!);
    const endNs = startNs + msToNs(ms);
    if (SEARCH_FAULTS[name].refusesConnections) return { workers: [], startNs: startNs - msToNs(AT_TICK_MS), endNs };
    const worker = workers.findIndex((actor) => actor.name === at.process) + 1;
    if (name === "worker-stop" || name === "partition") return { workers: [worker], startNs, endNs };
    if (name !== "worker-kill" && name !== "worker-terminate") return [];
    const restart = listWorkerEvents(recorder.events, "started").find(
      (event) => event.worker === worker && event.atNs > startNs,
    );
    return { workers: [worker], startNs, endNs: restart?.atNs ?? recorder.now() };
  });
}
