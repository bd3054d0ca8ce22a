// Learns what a service does while idle, such as writing heartbeats, so that it is not attributed to the action under
// test.
import type { Outcome, Row, Tables } from "../../service/data/outcome.ts";
import { collectValuesByField, isObject } from "./noise.ts";

export interface IdleActivity {
  /**
   * The external calls that the idle service makes. Each is identified by URL and body field names, because a poll and
   * a real write may share a URL.
   */
  calls: string[];
  /** The tables that gain rows while the service is idle. */
  tables: string[];
  /** The fields that change while the service is idle. */
  fields: string[];
}

const toCallSignature = (address: string, { body, subject }: Row): string =>
  `${address}${subject ? ` "${subject}"` : ""}${isObject(body) ? ` {${Object.keys(body).sort().join(", ")}}` : ""}`;

/**
 * Learns the service's periodic activity from a run without requests. A change counts as periodic if it occurs in both
 * halves of that run.
 */
export function learnIdleActivity(outcome: Outcome): IdleActivity {
  const { atStart, atHalf } = outcome.idle!;
  const [start, half] = [atStart, atHalf].map((tables) => ({ ...outcome, tables })) as [Outcome, Outcome];
  const [first, second] = [findChanges(start, half), findChanges(half, outcome)];
  const inBoth = (kind: keyof IdleActivity) => [...new Set(first[kind])].filter((name) => second[kind].includes(name));
  return { calls: inBoth("calls"), tables: inBoth("tables"), fields: inBoth("fields") };
}

function findChanges(earlier: Outcome, later: Outcome): IdleActivity {
  const count = ({ tables }: Outcome, name: string) =>
    (tables[name]?.rows.length ?? 0) - (tables[name]?.before?.length ?? 0);
  const [was, is] = [collectValuesByField(earlier, later), collectValuesByField(later, earlier)];
  const hasChanged = (field: string) => String(was.get(field)?.toSorted()) !== String(is.get(field)!.toSorted());
  const changes: IdleActivity = { calls: [], tables: [], fields: [] };
  for (const [name, { source, rows }] of Object.entries(later.tables)) {
    const growth = count(later, name) - count(earlier, name);
    if (source === "calls")
      changes.calls.push(...rows.slice(count(earlier, name)).map((row) => toCallSignature(name, row)));
    if (source === "rows" && growth > 0) changes.tables.push(name);
    if (source === "rows" && growth === 0)
      changes.fields.push(...[...is.keys()].filter((field) => field.startsWith(`${name}.`) && hasChanged(field)));
  }
  return changes;
}

export function dropPeriodicExternalCalls(outcome: Outcome, { calls }: IdleActivity): Outcome {
  const tables: Tables = {};
  for (const [name, table] of Object.entries(outcome.tables)) {
    if (table.source !== "calls") tables[name] = table;
    else {
      const rows = table.rows.filter((row) => !calls.includes(toCallSignature(name, row)));
      if (rows.length > 0) tables[name] = { ...table, rows };
    }
  }
  return { ...outcome, tables };
}
