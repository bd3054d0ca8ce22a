import { type ConvergeCrdt, mergeCrdtCoverage } from "../results/converge-schema.ts";
import type { Shard } from "../results/shards.ts";
import { addCountsByName, sum } from "../statistics/sums.ts";
import type { ConvergeRun } from "./crdt-run.ts";
import type { ConvergePlan } from "./plan.ts";
import { bestFirst, bestOfEachCause } from "./search/found-failures.ts";
import { judgeOutcome } from "./verdict.ts";

/**
 * Returns the plan fields that must match across all shards of a search. Threads and paths are omitted, because they
 * affect no schedule.
 */
export function campaignOf({ shard: _, threads: _threads, journal: _journal, crdts, ...rest }: ConvergePlan) {
  return { ...rest, crdts: crdts.map(({ name, argument, options }) => ({ name, argument, options })) };
}

/** The result of one shard of a distributed search. */
export interface ShardRun {
  shard: Shard;
  run: ConvergeRun;
}

/** The settings of the whole distributed search. Its limits are used to detect shards that stopped early. */
interface MergedCampaign {
  /** The names of the tested CRDTs, in the order in which they ran. */
  names: readonly string[];
  /** The number of schedules for each CRDT, summed over all shards. */
  schedules?: number | undefined;
  timeMs?: number | undefined;
  /** True if the search was interrupted, so that some shards have no result. */
  missing?: boolean;
}

/**
 * Merges the results of a search's shards, each of which must appear once. Counts and coverage are summed, and the
 * shortest failures of each cause are kept, so the failures do not depend on how the search was split.
 */
export function mergeRuns(
  parts: readonly ShardRun[],
  { names, schedules, timeMs, missing = false }: MergedCampaign,
): ConvergeRun {
  const [first] = parts;
  if (!first) throw new Error("there are no shards to merge");
  // Shard 0 comes first, because only it runs the closing schedules and the long run, and says which it skipped.
  const inOrder = parts.toSorted((a, b) => a.shard.index - b.shard.index);
  const runs = names.flatMap((name) => {
    const pieces = inOrder.flatMap(({ shard, run }) => {
      const crdt = run.crdts.find((one) => one.name === name);
      return crdt ? [{ shard, crdt, run }] : [];
    });
    if (pieces.length === 0) return [];
    const interrupted =
      missing || pieces.length < parts.length || pieces.some((piece) => isCutShort(piece, { schedules, timeMs }));
    return [{ crdt: mergeCrdts(pieces.map(({ crdt }) => crdt)), files: {}, warnings: [], interrupted }];
  });
  const kept = new Set(runs.flatMap(({ crdt }) => crdt.failures.map(({ file }) => file)));
  const { mode, seed } = first.run;
  return {
    mode,
    seed,
    threads: sum(parts, ({ run }) => run.threads),
    ...judgeOutcome(runs, { mode, crdts: names.map((name) => ({ name, path: "" })) }),
    crdts: runs.map(({ crdt }) => crdt),
    warnings: [...new Set(parts.flatMap(({ run }) => run.warnings))],
    durationMs: Math.max(...parts.map(({ run }) => run.durationMs)),
    files: Object.fromEntries(parts.flatMap(({ run }) => Object.entries(run.files)).filter(([name]) => kept.has(name))),
  };
}

/** Whether a signal ended the shard before it reached its limit. */
function isCutShort(
  { shard, crdt, run }: { shard: Shard; crdt: ConvergeCrdt; run: ConvergeRun },
  { schedules, timeMs }: Pick<MergedCampaign, "schedules" | "timeMs">,
): boolean {
  if (run.status === "interrupted") return true;
  // A shard also stops early if the CRDT hangs or crashes, which does not count as an interruption.
  if (schedules === undefined || timeMs !== undefined || crdt.failed.CRASH !== undefined) return false;
  return crdt.schedules < countShardSchedules(schedules, shard);
}

function mergeCrdts(pieces: readonly ConvergeCrdt[]): ConvergeCrdt {
  const [first] = pieces as [ConvergeCrdt];
  const schedules = sum(pieces, (piece) => piece.schedules);
  // Sum the shards' durations, so that the schedules per second computed from this total are the mean speed of one
  // machine.
  const elapsedMs = sum(pieces, (piece) => piece.elapsedMs);
  const failed = addCountsByName(pieces.map((piece) => piece.failed));
  return {
    ...first,
    ...mergeCrdtCoverage(pieces),
    schedules,
    elapsedMs,
    schedulesAsked:
      first.schedulesAsked === undefined ? undefined : sum(pieces, (piece) => piece.schedulesAsked ?? piece.schedules),
    events: sum(pieces, (piece) => piece.events),
    schedulesPerSecond: elapsedMs > 0 ? Math.round((schedules / elapsedMs) * 1_000) : 0,
    histogram: addCountsByName(pieces.map((piece) => piece.histogram)),
    sometimes: addCountsByName(pieces.map((piece) => piece.sometimes)),
    failed: Object.fromEntries(Object.entries(failed).sort(([a], [b]) => (a < b ? -1 : 1))),
    failures: bestFirst(bestOfEachCause(pieces.flatMap((piece) => piece.failures)).map(({ failure }) => failure)),
    alwaysRefused: first.alwaysRefused?.filter((kind) => pieces.every((piece) => piece.alwaysRefused?.includes(kind))),
    costs: pieces.find(({ costs }) => costs)?.costs,
    assumptions: pieces.find(({ assumptions }) => assumptions)?.assumptions,
    offers: first.offers && [...new Set(pieces.flatMap((piece) => piece.offers ?? []))],
    speeds: pieces.flatMap((piece) => piece.speeds ?? []),
  };
}

/**
 * Returns a shard's share of `schedules`. A shard runs the schedules whose number, modulo `count`, equals its `index`.
 */
export const countShardSchedules = (schedules: number, { index, count }: Shard): number =>
  Math.max(0, Math.ceil((schedules - index) / count));
