// Which TTL to choose. Every TTL that a report advises comes from this file.
import { formatDurationMs } from "../core/config/units.ts";
import type { SweepPoint } from "./lock-schema.ts";

/** An advised TTL leaves this much room for a slower job or a longer pause than any that was measured. */
export const TTL_MARGIN = 1.5;

/** Rounds a TTL up to two significant digits, and from 1 s on to whole seconds, which `SET ... EX` can express. */
export function roundTtlUpMs(ms: number): number {
  const stepMs = Math.max(ms > 1_000 ? 1_000 : 1, 10 ** (Math.floor(Math.log10(ms)) - 1));
  return Math.max(1, Math.ceil(ms / stepMs)) * stepMs;
}

/** The shortest TTL for holders that go up to `unrenewedMs` without acquiring, renewing or releasing their lock. */
export const adviseTtlMs = (unrenewedMs: number): number => roundTtlUpMs(TTL_MARGIN * unrenewedMs);

/** Writes an advised TTL as the value of `--ttl`. */
export const formatAdvisedTtl = (ttlMs: number): string => formatDurationMs(roundTtlUpMs(ttlMs));

/**
 * The duplicates that a lock could have prevented. A job whose worker crashes before the acknowledgement runs again
 * with any TTL.
 */
export const countPreventableDuplicates = ({ jobs }: Pick<SweepPoint, "jobs">): number =>
  jobs.duplicated - jobs.inherentDuplicates;

/**
 * The TTL that one step of a sweep calls for. It depends on the step's own TTL if the lock derives its renewal interval
 * from that.
 */
export const adviseTtlForStepMs = ({ leases }: SweepPoint): number | undefined =>
  leases && adviseTtlMs(leases.longestUnrenewedMs);

const isSafe = (point: SweepPoint): boolean =>
  countPreventableDuplicates(point) + point.jobs.lost === 0 &&
  point.value >= (adviseTtlForStepMs(point) ?? Number.POSITIVE_INFINITY);

/** Finds the shortest TTL from which on every step of one lock was safe. `points` are sorted by their TTL. */
export const findShortestSafeTtlMs = (points: readonly SweepPoint[]): number | undefined =>
  points[points.findLastIndex((point) => !isSafe(point)) + 1]?.value;

/** Whether a lock gave Redis the same TTL, whichever one it was asked for. */
export const ignoresTtl = (points: readonly SweepPoint[]): boolean =>
  points.length > 1 &&
  points.every(({ givenTtlMs }) => givenTtlMs !== undefined && givenTtlMs === points[0]!.givenTtlMs);
