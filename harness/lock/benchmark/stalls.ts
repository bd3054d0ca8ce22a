// Tells which samples of the latency benchmark the machine has disturbed.
import { quantile, sorted } from "../../statistics/quantiles.ts";
import type { TimedCycle } from "./time-calls.ts";

/** A period in which the meter's timer was due, but its process did not run. */
export interface Stall {
  startNs: number;
  endNs: number;
}

const TICK_MS = 1;
/** Node's timers count whole milliseconds, so a smaller delay occurs on an idle machine too. */
const MIN_STALL_NS = 1.3e6;
/** The meter sees only the stalls of its own core, so nearby calls count as disturbed too. */
const MARGIN_NS = 10e6;
/** If one stall follows another within this time, the machine was busy between them too. */
const BURST_GAP_NS = 100e6;
/** A stall that is shorter than this share of a typical acquire makes no difference to it. */
const NEGLIGIBLE_SHARE = 0.1;
/** A cycle that used a processor for less than this share of its time was waiting, and not computing. */
const BUSY_SHARE = 0.4;
/** If a lock caused stalls in more cycles than this, they would cover nearly all samples, and nothing would be filtered. */
const MAX_TAIL_SHARE = 0.15;

/** Records stalls until `stop`. It runs in the orchestrator, which is otherwise idle, and uses neither the lock nor its Redis. */
export function startStallMeter(nowNs: () => number): { stalls: readonly Stall[]; stop(): void } {
  const stalls: Stall[] = [];
  let dueNs = nowNs() + TICK_MS * 1e6;
  const timer = setInterval(() => {
    const atNs = nowNs();
    if (atNs - dueNs > MIN_STALL_NS) stalls.push({ startNs: dueNs, endNs: atNs });
    dueNs = atNs + TICK_MS * 1e6;
  }, TICK_MS);
  return { stalls, stop: () => clearInterval(timer) };
}

/**
 * The cycles that began away from every stall of the machine. Two rules keep a lock from hiding its own slow calls:
 * - A cycle's own length plays no part, because a long call is more likely to overlap a stall.
 * - A stall does not count if it began in a cycle that kept a processor unusually busy, because that cycle may have caused it.
 */
export function selectUndisturbed(cycles: readonly TimedCycle[], stalls: readonly Stall[]): TimedCycle[] {
  const median = (read: (cycle: TimedCycle) => number | undefined): number =>
    quantile(sorted(cycles.flatMap((cycle) => read(cycle) ?? [])), 0.5) ?? 0;
  const [acquireNs, releaseNs] = [median((one) => one.acquireNs), median((one) => one.releaseNs)];
  const usualBusyNs = median(busyNsOf);
  const slow = cycles.filter(
    (cycle) => busyNsOf(cycle) > Math.max(usualBusyNs + MIN_STALL_NS, BUSY_SHARE * callsNsOf(cycle)),
  );
  const busy = slow.length <= MAX_TAIL_SHARE * cycles.length ? slow : [];
  const ofMachine = stalls
    .filter(({ startNs, endNs }) => endNs - startNs > NEGLIGIBLE_SHARE * acquireNs)
    .filter(({ startNs }) => !busy.some(({ calledNs = 0, endedNs = 0 }) => calledNs <= startNs && startNs < endedNs))
    .map((stall, index, all): Stall => {
      const next = all[index + 1];
      return next && next.startNs - stall.endNs < BURST_GAP_NS ? { ...stall, endNs: next.startNs } : stall;
    });
  return cycles.filter(({ dueNs, calledNs = dueNs }) =>
    ofMachine.every(
      ({ startNs, endNs }) => endNs < calledNs - MARGIN_NS || startNs > calledNs + acquireNs + releaseNs + MARGIN_NS,
    ),
  );
}

const callsNsOf = ({ acquireNs = 0, releaseNs = 0 }: TimedCycle): number => acquireNs + releaseNs;

/** If the processor time is unknown, the lock may have computed throughout both calls. */
const busyNsOf = (cycle: TimedCycle): number => Math.min(cycle.cpuNs ?? Number.POSITIVE_INFINITY, callsNsOf(cycle));
