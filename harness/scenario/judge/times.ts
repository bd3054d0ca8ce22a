// Compares a time by its distance from the run's clock. As mere noise, a date that was extended once would equal one that was extended twice.
import type { Outcome } from "../outcome.ts";
import { type Difference, isIgnored, joinCells, type Masks, subtract } from "./compare.ts";
import { listValues, ROUNDING_MS, readTimeMs } from "./noise.ts";

/** If the references differ among themselves, as by the length of a month or by jitter, a time may differ this much more. */
const SPREAD_FACTOR = 4;
/** A few references may agree closely by chance. So such a time may also differ by this share of its distance. */
const SPREAD_SHARE = 0.25;

interface Gap {
  ownMs: number;
  otherMs: number;
}

/** @param peers the references of the same order as `reference` */
export function findTimeDifferences(
  seen: Outcome,
  baseline: Outcome,
  peers: readonly Outcome[],
  masks: Masks,
): Difference[] {
  const gaps = findGaps(seen, baseline, masks);
  if (gaps.size === 0) return [];
  const amongPeers = peers.map((peer) => findGaps(peer, baseline, masks));
  return [...gaps].flatMap(([field, gap]) => {
    const spreadMs = Math.max(0, ...amongPeers.map((found) => measure(found.get(field))));
    if (spreadMs > 0 && measure(gap) <= Math.max(SPREAD_FACTOR * spreadMs, SPREAD_SHARE * gap.otherMs)) return [];
    const owner = Object.entries({ ...seen.tables, ...baseline.tables }).find(([name]) => field.startsWith(`${name}.`));
    if (!owner || isIgnored(...owner, masks) || masks.ignored.some((entry) => `${field}.`.startsWith(`${entry}.`)))
      return [];
    const [table, { source, host, generated = [] }] = owner;
    const column = field.slice(table.length + 1);
    if (generated.includes(column)) return [];
    return [gap.otherMs, gap.ownMs].map((ms, index): Difference => {
      const cells = { [column]: ms === 0 ? "(past)" : `(now + ${formatDuration(ms)})` };
      return { table, source, host, cells, text: joinCells(cells), isExtra: index === 1 };
    });
  });
}

const measure = (gap: Gap | undefined): number => (gap ? Math.abs(gap.ownMs - gap.otherMs) : 0);

/** For each noisy field of times, the widest gap between two outcomes that the length of their runs does not explain. */
function findGaps(own: Outcome, other: Outcome, { noise }: Masks): Map<string, Gap> {
  const [ownValues, otherValues] = [listValues(own, other), listValues(other, own)];
  const slackMs = ROUNDING_MS + Math.max(...[own, other].map(({ clock }) => clock.untilMs - clock.fromMs));
  const gaps = new Map<string, Gap>();
  for (const field of noise) {
    const [ownTimes, otherTimes] = [readTimes(ownValues.get(field)), readTimes(otherValues.get(field))];
    if (ownTimes.length !== otherTimes.length) continue;
    const otherDistances = listDistances(subtract(otherTimes, ownTimes), other);
    for (const [index, ownMs] of listDistances(subtract(ownTimes, otherTimes), own).entries()) {
      const gap = { ownMs, otherMs: otherDistances[index]! };
      if (measure(gap) > Math.max(slackMs, measure(gaps.get(field)))) gaps.set(field, gap);
    }
  }
  return gaps;
}

/** Empty if any value is no time, because a random number may look like one. */
function readTimes(values: readonly unknown[] = []): { text: string; ms: number }[] {
  const times = values.filter(Boolean).map((value) => ({ text: String(value), ms: readTimeMs(value) ?? Number.NaN }));
  return times.some(({ ms }) => Number.isNaN(ms)) ? [] : times;
}

/** All past times are alike, because a failed try may rightly touch a time of last use. */
const listDistances = (times: readonly { ms: number }[], { clock }: Outcome): number[] =>
  times.map(({ ms }) => Math.max(0, ms - clock.untilMs)).sort((a, b) => a - b);

const UNITS = Object.entries({ days: 86_400_000, h: 3_600_000, min: 60_000 });

export function formatDuration(ms: number): string {
  const [unit, unitMs] = UNITS.find(([, size]) => ms >= 2 * size) ?? ["s", 1_000];
  return `${Number((ms / unitMs).toFixed(1))} ${unit}`;
}
