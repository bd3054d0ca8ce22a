// Compares future timestamps, such as expiry dates, by their distance from the end of the run. Ignoring them would hide
// an expiry that was extended twice.
import { formatMilliseconds } from "../../core/words.ts";
import type { Outcome } from "../../service/data/outcome.ts";
import { type FieldMasks, formatRowCells, isTableIgnored, type RowDiff, subtractMultiset } from "./compare.ts";
import { collectValuesByField, parseTimestampMs, TIMESTAMP_SLACK_MS } from "./noise.ts";

/**
 * If a future timestamp already varies between sequential runs, because of jitter or month lengths, the tested run may
 * deviate by this multiple of that spread.
 */
export const JITTER_TOLERANCE_FACTOR = 4;
/**
 * A jittered future timestamp may also be off by this fraction of its distance from now, because a few sample runs can
 * underestimate the jitter.
 */
const JITTER_TOLERANCE_FRACTION = 0.25;

interface TimeOffsetPair {
  ownMs: number;
  otherMs: number;
}

/**
 * Finds future timestamps, such as expiry dates, that differ from the sequential run `baseline` by more than its reruns
 * (`peers`) do.
 */
export function findTimeDifferences(
  seen: Outcome,
  baseline: Outcome,
  peers: readonly Outcome[],
  masks: FieldMasks,
): RowDiff[] {
  const gaps = compareTimeFields(seen, baseline, masks);
  if (gaps.size === 0) return [];
  const amongPeers = peers.map((peer) => compareTimeFields(peer, baseline, masks));
  return [...gaps].flatMap(([field, gap]) => {
    const spreadMs = Math.max(0, ...amongPeers.map((found) => deltaMs(found.get(field))));
    if (
      spreadMs > 0 &&
      deltaMs(gap) <= Math.max(JITTER_TOLERANCE_FACTOR * spreadMs, JITTER_TOLERANCE_FRACTION * gap.otherMs)
    )
      return [];
    const owner = Object.entries({ ...seen.tables, ...baseline.tables }).find(([name]) => field.startsWith(`${name}.`));
    if (!owner || isTableIgnored(...owner, masks) || masks.ignored.some((entry) => `${field}.`.startsWith(`${entry}.`)))
      return [];
    const [table, { source, host, generated = [] }] = owner;
    const column = field.slice(table.length + 1);
    if (generated.includes(column)) return [];
    return [gap.otherMs, gap.ownMs].map((ms, index): RowDiff => {
      const cells = { [column]: ms === 0 ? "(past)" : `(now + ${formatMilliseconds(ms)})` };
      return { table, source, host, cells, text: formatRowCells(cells), isExtra: index === 1 };
    });
  });
}

const deltaMs = (gap: TimeOffsetPair | undefined): number => (gap ? Math.abs(gap.ownMs - gap.otherMs) : 0);

/** For each timestamp field, finds the largest difference between two runs that their durations do not explain. */
function compareTimeFields(own: Outcome, other: Outcome, { noise }: FieldMasks): Map<string, TimeOffsetPair> {
  const [ownValues, otherValues] = [collectValuesByField(own, other), collectValuesByField(other, own)];
  const slackMs = TIMESTAMP_SLACK_MS + Math.max(...[own, other].map(({ clock }) => clock.untilMs - clock.fromMs));
  const gaps = new Map<string, TimeOffsetPair>();
  for (const field of noise) {
    const [ownTimes, otherTimes] = [parseTimestamps(ownValues.get(field)), parseTimestamps(otherValues.get(field))];
    if (ownTimes.length !== otherTimes.length) continue;
    const otherDistances = listFutureOffsetsMs(subtractMultiset(otherTimes, ownTimes), other);
    for (const [index, ownMs] of listFutureOffsetsMs(subtractMultiset(ownTimes, otherTimes), own).entries()) {
      const gap = { ownMs, otherMs: otherDistances[index]! };
      if (deltaMs(gap) > Math.max(slackMs, deltaMs(gaps.get(field)))) gaps.set(field, gap);
    }
  }
  return gaps;
}

/** Parses values as timestamps. Returns none unless all parse, because a random number can look like a Unix time. */
function parseTimestamps(values: readonly unknown[] = []): { text: string; ms: number }[] {
  const times = values
    .filter(Boolean)
    .map((value) => ({ text: String(value), ms: parseTimestampMs(value) ?? Number.NaN }));
  return times.some(({ ms }) => Number.isNaN(ms)) ? [] : times;
}

/**
 * Converts timestamps to their distance into the future. Past ones all become 0, because a failed attempt may
 * legitimately update a field such as `last_used`.
 */
const listFutureOffsetsMs = (times: readonly { ms: number }[], { clock }: Outcome): number[] =>
  times.map(({ ms }) => Math.max(0, ms - clock.untilMs)).sort((a, b) => a - b);
