// Detects machine stalls, so that the latency benchmark can drop the samples that they inflated.

import { quantile, sorted } from "../../statistics/quantiles.ts";
import { sum } from "../../statistics/sums.ts";
import type { TimedLockCycle } from "./time-calls.ts";

/** A machine stall: a period in which a monitoring timer was due, but its process did not run. */
export interface MachineStall {
  startNs: number;
  endNs: number;
}

const TICK_MS = 1;
/**
 * The shortest timer delay that counts as a stall. Node's timers count whole milliseconds, so shorter delays occur on
 * an idle machine too.
 */
const MIN_STALL_NS = 1.3e6;
/** Lock calls this close to a machine stall are dropped too, because stalls are observed on only one core. */
const MARGIN_NS = 10e6;
/** If one stall follows another within this time, the machine was busy between them too. */
const BURST_GAP_NS = 100e6;
/** Machine stalls shorter than this fraction of the median acquire latency are ignored. */
const NEGLIGIBLE_SHARE = 0.1;
/**
 * An acquire-release cycle that used the CPU for less than this fraction of its duration was mostly waiting, so it is
 * not blamed for a machine stall.
 */
const BUSY_SHARE = 0.4;
/**
 * The largest fraction of lock calls that may be suspected of causing machine stalls, which keeps their samples. Beyond
 * it, none is suspected, because nearly every stall would be blamed on the lock and nothing would be filtered.
 */
const MAX_TAIL_SHARE = 0.15;

export async function recordStallsDuring<Measured>(
  nowNs: () => number,
  measure: () => Promise<Measured>,
): Promise<[Measured, readonly MachineStall[]]> {
  const meter = startStallMeter(nowNs);
  return [await measure().finally(meter.stop), meter.stalls];
}

/**
 * Records stalls until `stop`. It runs in the orchestrator, which is otherwise idle, and uses neither the lock nor its
 * Redis.
 */
function startStallMeter(nowNs: () => number): { stalls: readonly MachineStall[]; stop(): void } {
  const stalls: MachineStall[] = [];
  let dueNs = nowNs() + TICK_MS * 1e6;
  const timer = setInterval(() => {
    const atNs = nowNs();
    if (atNs - dueNs > MIN_STALL_NS) stalls.push({ startNs: dueNs, endNs: atNs });
    dueNs = atNs + TICK_MS * 1e6;
  }, TICK_MS);
  return { stalls, stop: () => clearInterval(timer) };
}

/**
 * Selects the acquire-release cycles that did not start near a machine stall. Two rules keep a lock from hiding its own
 * slow calls:
 * - Only a cycle's start time matters, because a long call is more likely to overlap a stall.
 * - A stall is ignored if it began during a cycle with unusually high CPU use, which may have caused it.
 * Without CPU times, any slow cycle is assumed to be the cause, unless the stall stopped all other calls too.
 */
export function dropSamplesNearStalls(
  cycles: readonly TimedLockCycle[],
  stalls: readonly MachineStall[],
): TimedLockCycle[] {
  const median = (read: (cycle: TimedLockCycle) => number | undefined): number =>
    quantile(sorted(cycles.flatMap((cycle) => read(cycle) ?? [])), 0.5) ?? 0;
  const [acquireNs, releaseNs] = [median((one) => one.acquireNs), median((one) => one.releaseNs)];
  const usualBusyNs = median(busyNsOf);
  const slow = cycles.filter(
    (cycle) => busyNsOf(cycle) > Math.max(usualBusyNs + MIN_STALL_NS, BUSY_SHARE * callsNsOf(cycle)),
  );
  const busy = slow.length <= MAX_TAIL_SHARE * cycles.length ? slow : [];
  const ofMachine = stalls
    .filter(({ startNs, endNs }) => endNs - startNs > NEGLIGIBLE_SHARE * acquireNs)
    .filter((stall) => !busy.some((cycle) => mayHaveCaused(cycle, stall, cycles)))
    .map((stall, index, all): MachineStall => {
      const next = all[index + 1];
      return next && next.startNs - stall.endNs < BURST_GAP_NS ? { ...stall, endNs: next.startNs } : stall;
    });
  return cycles.filter(({ dueNs, calledNs = dueNs }) =>
    ofMachine.every(
      ({ startNs, endNs }) => endNs < calledNs - MARGIN_NS || startNs > calledNs + acquireNs + releaseNs + MARGIN_NS,
    ),
  );
}

function mayHaveCaused(
  { calledNs = 0, endedNs = 0, cpuNs }: TimedLockCycle,
  { startNs, endNs }: MachineStall,
  all: readonly TimedLockCycle[],
): boolean {
  if (startNs < calledNs || endedNs <= startNs) return false;
  const beganMeanwhile = ({ calledNs = 0 }: TimedLockCycle): boolean => startNs < calledNs && calledNs < endNs;
  return cpuNs !== undefined || all.some(beganMeanwhile);
}

/**
 * Counts the acquire-release cycles that may have timed out because a machine stall took a significant part of their
 * duration.
 */
export const countLockCyclesHitByStalls = (
  cycles: readonly TimedLockCycle[],
  stalls: readonly MachineStall[],
): number =>
  cycles.filter(({ dueNs, calledNs = dueNs, returnedNs = Number.POSITIVE_INFINITY, endedNs = returnedNs }) =>
    stalls.some(
      ({ startNs, endNs }) =>
        Math.min(endNs, endedNs) - Math.max(startNs, calledNs) >
        Math.max(MIN_STALL_NS, NEGLIGIBLE_SHARE * (endedNs - calledNs)),
    ),
  ).length;

/**
 * Counts the requests scheduled during machine stalls. Up to this many may be unanswered at the end through no fault of
 * the lock.
 */
export const countRequestsDueInStalls = (stalls: readonly MachineStall[], perSecond: number): number =>
  Math.floor((perSecond * sum(stalls, ({ startNs, endNs }) => endNs - startNs)) / 1e9);

const callsNsOf = ({ acquireNs = 0, releaseNs = 0 }: TimedLockCycle): number => acquireNs + releaseNs;

/**
 * The CPU time of an acquire and its release. If it was not measured, assumes that the lock computed throughout both
 * calls.
 */
const busyNsOf = (cycle: TimedLockCycle): number => Math.min(cycle.cpuNs ?? Number.POSITIVE_INFINITY, callsNsOf(cycle));
