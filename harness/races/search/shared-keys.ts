// Decides whether a second, different job was taken for a repeat of the first, because the two share an idempotency key
// or a marker.
import type { Outcome } from "../../service/data/outcome.ts";
import { findDifferences } from "../judge/compare.ts";
import type { RunVerdict } from "../judge/judge.ts";
import { findTimestampFields, findVolatileFields } from "../judge/noise.ts";
import type { ActionProfile, Profiler } from "./profiler.ts";

/** The Redis keys, set members and hash fields that a job sets, and does not release as it would a lock. */
function listMarkers({ steps }: ActionProfile): string[] {
  const commands = steps.map(({ words = [] }) => words);
  const isReleased = (key: string) =>
    commands.some((words) => /^(del|unlink|srem|hdel|eval)/i.test(words[0] ?? "") && words.includes(key));
  return commands.flatMap(([name = "", key = "", member]) => {
    if (!/^(set(nx|ex)?|sadd|hset(nx)?)$/i.test(name) || isReleased(key)) return [];
    return /^set/i.test(name) ? key : `${member} in ${key}`;
  });
}

/** Names a Redis marker that both jobs set. */
export function findSharedMarker({ outline, profiles }: Profiler): string | undefined {
  const [first = [], second = []] = outline.actions.map((action) => listMarkers(profiles.get(action)!));
  return first.find((marker) => second.includes(marker));
}

/**
 * Compares the run of both jobs with each job's run alone. A second job may rightly do nothing, as when the stock has
 * run out. So its missing effect counts only if a provider knew its key, or both jobs store the same marker.
 */
export async function judgeConsecutiveJobs(profiler: Profiler, seen: Outcome): Promise<RunVerdict> {
  const { outline, profiles, rules } = profiler;
  const alone: Outcome[][] = [];
  for (const action of outline.actions)
    alone.push(await profiler.findBaselines({ mode: "serial", actions: [action] }, 2));
  const [first, second] = alone.map(([outcome]) => outcome!) as [Outcome, Outcome];
  const noise = new Set([...findVolatileFields(alone), ...findTimestampFields(seen), ...rules.noise]);
  const masks = { noise, ignored: rules.ignored };
  const ofSecond = findDifferences(second, first, masks);
  const changed = findDifferences(seen, first, masks).map(({ table }) => table);
  const [own = [], other = []] = outline.actions.map((action) => profiles.get(action)!.additions);
  const hasSharedRow = [...new Set(own)].some(
    (table) =>
      first.tables[table]?.source === "rows" && other.includes(table) && !ofSecond.some((row) => row.table === table),
  );
  const sharesMarker = hasSharedRow || findSharedMarker(profiler) !== undefined;
  const data = ofSecond
    .filter(({ isExtra }) => isExtra)
    .filter(
      ({ table }) =>
        seen.reusedKeys?.includes(table) ||
        (!changed.includes(table) && (sharesMarker || seen.deduplicatedCalls?.includes(table))),
    )
    .map((row) => ({ ...row, isExtra: false }));
  const nearest = {
    order: { mode: "serial" as const, actions: outline.actions },
    baseline: second,
    data,
    statuses: [],
  };
  return { grade: data.length > 0 ? "wrong data" : "held", nearest, comparisons: [nearest], masks };
}
