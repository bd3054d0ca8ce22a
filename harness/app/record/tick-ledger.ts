// The ledger of `--due` has one unit for each tick. An effect needs no name, because its time tells its tick.

import { type AppPlan, listRoles } from "../../program/plan.ts";
import { type AppEvent, listEffects, listMarks } from "../../program/record/events.ts";
import type { WorkUnit } from "../judge/record.ts";

/** A time in which workers could do no work. */
export interface Downtime {
  /** Empty: all, as in the outage of a server. */
  workers: readonly number[];
  startNs: number;
  endNs: number;
}

/**
 * An effect belongs to the latest tick. If that has one already, it makes up for the latest tick that has none, and otherwise it is a repeat.
 * Effects before the first tick belong to none: a program may catch up when it starts. For the same reason, an effect between
 * a move of the clock and the next tick is never a repeat.
 */
export function readTickLedger(
  plan: AppPlan,
  events: readonly AppEvent[],
  trial: number,
  downtimes: readonly Downtime[],
): WorkUnit[] {
  const endNs = listMarks(events, "drained")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  const ticks = listMarks(events, "tick").filter(({ atNs }) => atNs <= endNs);
  const probedNs = listMarks(events, "attempt")[0]?.detail.probe?.endNs;
  const counts = new Map(listMarks(events, "tick-over").map(({ detail }) => [detail.dueNs, detail.counts]));
  const isCounted = ({ tick }: WorkUnit) => counts.get(tick!.dueNs) !== false;
  const moves = listMarks(events, "clock-moved");
  const units = ticks.map(({ detail: { name, dueNs, opensNs } }, index): WorkUnit => {
    const wasAwaited = probedNs === undefined ? index < ticks.length - 1 || counts.has(dueNs) : opensNs <= probedNs;
    const tick = { dueNs, wasAwaited, couldRun: couldRunAt(plan, dueNs, downtimes) };
    return { name, trial, offeredNs: opensNs, accepted: true, owesEffect: true, effects: [], tick };
  });
  const skippedNs = listMarks(events, "ticks-skipped")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  const byName = new Map<string, WorkUnit>();
  let areNamesOfRuns = true;
  for (const { atNs, job, worker, incarnation = 1, outcome, detail } of listEffects(events)) {
    const latest = units.findLast(({ offeredNs }) => offeredNs <= atNs);
    if (!latest || atNs > endNs) continue;
    const isAtStart = moves.some((move) => latest.offeredNs < move.atNs && move.atNs < atNs);
    if (!isCounted(latest)) continue;
    const harmless = outcome === "fenced";
    // If each run has a unique name, a name that was seen before means a duplicate and not a late run.
    const named = harmless || (areNamesOfRuns && byName.size > 1) ? byName.get(job) : undefined;
    const open = units.findLast((one) => one.offeredNs <= atNs && one.effects.length === 0 && isCounted(one));
    if (isAtStart && !open) continue;
    // A program may make up for skipped ticks at any later time, so a further effect is no repeat.
    if (!open && atNs > skippedNs) continue;
    const unit: WorkUnit = open === latest && !harmless ? latest : (named ?? open ?? latest);
    if (unit.effects.length === 0) {
      areNamesOfRuns &&= !byName.has(job);
      byName.set(job, unit);
    }
    unit.effects.push({ atNs, worker, incarnation, text: detail.text, harmless });
  }
  return units.filter(isCounted);
}

function couldRunAt(plan: AppPlan, dueNs: number, downtimes: readonly Downtime[]): boolean {
  const present = downtimes.filter(({ startNs, endNs }) => startNs <= dueNs && dueNs <= endNs);
  const isDown = (worker: number) => present.some(({ workers }) => workers.length === 0 || workers.includes(worker));
  return present.length === 0 || !listRoles(plan).some(({ workers }) => workers.every(isDown));
}
