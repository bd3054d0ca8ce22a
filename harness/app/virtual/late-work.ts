// Late is not lost: some queues give the job of a dead worker back only after hours. So a schedule runs on before it calls a job lost.
import { TEST } from "../../simulation/scene/traffic.ts";
import type { Trial, Unit } from "../judge/record.ts";
import { type AppEvent, listEffects, listMarks } from "../record/events.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";
import { awaitLateWork, passUntil } from "./pass-time.ts";
import type { Service } from "./service.ts";

/** pg-boss takes a job back after 15 minutes, and graphile-worker after 4 hours. */
const LONGEST_WAIT_MS = 24 * 3_600_000;
/** Each tick must be played. So many are five hours for a job that runs each minute. */
const MOST_TICKS = 300;

/** @param isDone whether each job that seemed lost has had its effect */
export async function runOn(service: Service, isDone: () => boolean): Promise<void> {
  const { recorder, ticker, clock } = service;
  const { scene } = service.place;
  // Real processes would take these hours.
  if (!scene.stage.countEvents) return;
  recorder.mark("runs-on", {});
  scene.note(TEST, "life", "waits for late work");
  if (!ticker) return await awaitLateWork(service, isDone, LONGEST_WAIT_MS);
  const endNs = listMarks(recorder.events, "healing")[0]!.atNs + msToNs(LONGEST_WAIT_MS);
  for (let ticks = 0; ticks < MOST_TICKS && ticker.next.opensNs < endNs; ticks++) {
    // To read the ledger costs more than a tick.
    if (ticks % 10 === 0 && isDone()) return;
    await passUntil(service, ticker.next.opensNs, () => false);
    await clock.sleep(1);
  }
}

/**
 * The events of a trial up to `end`, and of those after it only what shows that its jobs were done. The run has ended or paused workers by
 * then, which was no fault of the schedule.
 */
export function cutEvents(events: readonly AppEvent[], end: AppEvent | undefined): readonly AppEvent[] {
  const [runsOn] = listMarks(events, "runs-on");
  const last = end ?? runsOn;
  if (!last) return events;
  const late = runsOn ? listEffects(events.slice(events.indexOf(runsOn))) : [];
  return [...events.slice(0, events.indexOf(last)), ...late.filter(({ outcome }) => outcome === "first")];
}

/** The same for the ledger of ticks, which needs all events to tell a late run from that of a later tick. */
export function cutTicks(units: readonly Unit[], endNs = Number.POSITIVE_INFINITY): Unit[] {
  return units
    .filter(({ offeredNs }) => offeredNs < endNs)
    .map((unit) => ({ ...unit, effects: unit.effects.filter(({ atNs }, index) => index === 0 || atNs <= endNs) }));
}

/** The work that was done only after the trial had given up on it, and the runs that came later than the bound. */
export function listLateUnits(
  { recorder, paceMs }: Service,
  units: readonly Unit[],
  { healing, fault }: Trial,
): Unit[] {
  const givenUpNs = listMarks(recorder.events, "runs-on")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return units.filter(({ owesEffect, tick, effects: [first] }) => {
    if (!owesEffect || !first || !healing) return false;
    if (!tick) return first.atNs > givenUpNs;
    return fault !== null && nsToMs(first.atNs - Math.max(tick.dueNs, healing.healedNs)) > healing.boundMs + paceMs;
  });
}
