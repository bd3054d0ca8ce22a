// Matches a cron job's side effects to its scheduled runs (ticks). They are matched by time, so they need no ids.

import { type AppPlan, listRoles } from "../../service/plan.ts";
import { type AppEvent, listEffects, listMarks } from "../../service/record/events.ts";
import type { JobRecord } from "../judge/record.ts";

/** A period in which workers could not work, because of an injected fault or a machine stall. */
export interface Downtime {
  /** The workers that were down. Empty means all, as in a server outage. */
  workers: readonly number[];
  startNs: number;
  endNs: number;
}

/**
 * Assigns each side effect to the latest scheduled cron run that has none; if all have one, it is a duplicate. Programs
 * may catch up at start-up, so side effects before the first run are ignored, and those right after a clock jump are
 * never duplicates.
 */
export function matchEffectsToCronRuns(
  plan: AppPlan,
  events: readonly AppEvent[],
  trial: number,
  downtimes: readonly Downtime[],
): JobRecord[] {
  const endNs = listMarks(events, "drained")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  const ticks = listMarks(events, "tick").filter(({ atNs }) => atNs <= endNs);
  const probedNs = listMarks(events, "attempt")[0]?.detail.probe?.endNs;
  const counts = new Map(listMarks(events, "tick-over").map(({ detail }) => [detail.dueNs, detail.counts]));
  const isCounted = ({ tick }: JobRecord) => counts.get(tick!.dueNs) !== false;
  const moves = listMarks(events, "clock-moved");
  const units = ticks.map(({ detail: { name, dueNs, opensNs } }, index): JobRecord => {
    const wasAwaited = probedNs === undefined ? index < ticks.length - 1 || counts.has(dueNs) : opensNs <= probedNs;
    const tick = { dueNs, wasAwaited, couldRun: wereWorkersAvailableAt(plan, dueNs, downtimes) };
    return { name, trial, offeredNs: opensNs, accepted: true, owesEffect: true, effects: [], tick };
  });
  const skippedNs = listMarks(events, "ticks-skipped")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  const byName = new Map<string, JobRecord>();
  let areNamesOfRuns = true;
  for (const { atNs, job, worker, incarnation = 1, outcome, detail } of listEffects(events)) {
    const latest = units.findLast(({ offeredNs }) => offeredNs <= atNs);
    if (!latest || atNs > endNs) continue;
    const isAtStart = moves.some((move) => latest.offeredNs < move.atNs && move.atNs < atNs);
    if (!isCounted(latest)) continue;
    const harmless = outcome === "fenced";
    // If the cron job logs a unique id for each scheduled run, a repeated id proves a duplicate, and cannot be another
    // run that came late.
    const named = harmless || (areNamesOfRuns && byName.size > 1) ? byName.get(job) : undefined;
    const open = units.findLast((one) => one.offeredNs <= atNs && one.effects.length === 0 && isCounted(one));
    if (isAtStart && !open) continue;
    // Once Holdfast has skipped some scheduled runs, an extra execution is not a duplicate, because the program may be
    // catching up on them.
    if (!open && atNs > skippedNs) continue;
    const unit: JobRecord = open === latest && !harmless ? latest : (named ?? open ?? latest);
    if (unit.effects.length === 0) {
      areNamesOfRuns &&= !byName.has(job);
      byName.set(job, unit);
    }
    unit.effects.push({ atNs, worker, incarnation, text: detail.text, harmless });
  }
  return units.filter(isCounted);
}

function wereWorkersAvailableAt(plan: AppPlan, dueNs: number, downtimes: readonly Downtime[]): boolean {
  const present = downtimes.filter(({ startNs, endNs }) => startNs <= dueNs && dueNs <= endNs);
  const isDown = (worker: number) => present.some(({ workers }) => workers.length === 0 || workers.includes(worker));
  return present.length === 0 || !listRoles(plan).some(({ workers }) => workers.every(isDown));
}
