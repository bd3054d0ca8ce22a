// Compares two views field by field. Rows are matched by their id, so that one missing row does not make all later rows
// differ.
import type { ViewChange } from "../../results/converge-schema.ts";
import { same, show, showBeside } from "../values.ts";
import { differsFromAll, splitByKeyOrIndex } from "./compare-views.ts";

const MAX_DIFFERENCES = 8;
const ID_FIELDS = ["id", "_id", "uuid", "key"];

/**
 * Splits an object into its fields, or an array into its rows. The map's keys are path segments, such as `.title` or
 * `[id="v1"]`. Returns undefined for other values, and for rows without unique ids.
 */
function splitIntoParts(value: unknown): ReadonlyMap<string, unknown> | undefined {
  if (!Array.isArray(value)) {
    const fields = [...splitByKeyOrIndex(value)];
    return fields.length > 0 || same(value, {}) ? new Map(fields.map(([key, part]) => [`.${key}`, part])) : undefined;
  }
  const isId = (name: string) => new Set(value.flatMap((row) => Object(row)[name] ?? [])).size === value.length;
  const id = ID_FIELDS.find(isId);
  return id === undefined ? undefined : new Map(value.map((row) => [`[${id}=${show(row[id])}]`, row]));
}

const withoutLeadingDot = (path: string): string => path.replace(/^\./, "");

/**
 * Lists the fields in which `after` differs from the first of the `samples`, except those that vary between the
 * samples, such as timestamps.
 */
export function listDifferences(samples: readonly unknown[], after: unknown, path = ""): ViewChange[] {
  const [before] = samples;
  if (!differsFromAll(after, samples)) return [];
  const [old, now] = [splitIntoParts(before), splitIntoParts(after)];
  const select = (key: string): unknown[] => [
    old!.get(key),
    ...samples
      .slice(1)
      .map((sample) => splitIntoParts(sample)?.get(key))
      .filter((part) => part !== undefined),
  ];
  const keys = old && now ? [...new Set([...old.keys(), ...now.keys()])] : [];
  const inner = keys.flatMap((key) => listDifferences(select(key), now!.get(key), path + key));
  if (inner.length > 0) return inner.slice(0, MAX_DIFFERENCES);
  return [
    {
      place: withoutLeadingDot(path),
      ...(before !== undefined && { before: showBeside(before, after) }),
      ...(after !== undefined && { after: showBeside(after, before) }),
    },
  ];
}

/**
 * Returns the path of a field that is wrongly missing from a row of `view`. The row had the field in `before`, and
 * keeps it in every `sequential` view that contains the row. The usual cause is an edit that recreates a deleted row
 * from the edited fields alone.
 */
export function findLostField(
  view: unknown,
  before: unknown,
  sequential: readonly unknown[],
  path = "",
): string | undefined {
  const parts = splitIntoParts(view);
  const samples = sequential.flatMap((sample) => splitIntoParts(sample) ?? []);
  if (parts === undefined || samples.length === 0) return undefined;
  for (const [key, old] of splitIntoParts(before) ?? []) {
    const kept = samples.map((sample) => sample.get(key));
    const isField = path !== "" && !Array.isArray(view);
    if (isField && parts.get(key) === undefined && ![old, ...kept].includes(undefined))
      return withoutLeadingDot(path + key);
    const lost = findLostField(parts.get(key), old, kept, path + key);
    if (lost !== undefined) return lost;
  }
  return undefined;
}
