import type { LockCall } from "../../harness/results/figures/lock.ts";
import type { ArmFigures, Latency } from "../../harness/results/lock-schema.ts";
import { formatNumber } from "../format.ts";

type Timed = Pick<ArmFigures, "acquireOutsideFaults" | "release" | "reference">;

/**
 * Returns the latency of a lock's acquires or releases, and that of the plain Redis round trips timed alongside them.
 */
export function lockAndPingLatencies(
  { acquireOutsideFaults, release, reference }: Timed,
  call: LockCall,
): { calls: Latency | undefined; reference: Latency | undefined } {
  return call === "acquire"
    ? { calls: acquireOutsideFaults, reference: reference?.besideAcquire }
    : { calls: release, reference: reference?.besideRelease };
}

/** The P50 of a call as a multiple of the P50 of a plain round trip. Undefined: one of them was not measured. */
export function latencyInRoundTrips(figures: Timed, call: LockCall): number | undefined {
  const { calls, reference } = lockAndPingLatencies(figures, call);
  return calls?.p50Ms && reference?.p50Ms ? calls.p50Ms / reference.p50Ms : undefined;
}

/** Formats a factor, such as "1.2 ×" or "260 ×". */
export const formatMultiplier = (multiple: number): string =>
  `${multiple < 10 ? multiple.toFixed(1) : formatNumber(multiple)} ×`;
