// Recognizes the most common race condition: two requests read a table before either of them writes it.

import { basename } from "node:path";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";

type Statements = readonly RecordedTimelineEntry[];

export function diagnoseReadThenWrite(entries: Statements): { cause: string; fix: string } | undefined {
  const commands = skipHelperStackFrames(entries).filter(({ kind }) => kind === "command");
  const { text: paused = "", touches: [table = ""] = [] } = commands.find(({ fault }) => fault) ?? {};
  const verb = paused.split(" ", 1)[0]!;
  const statements = commands.filter(({ touches }) => touches?.includes(table));
  const firstWrite = statements.findIndex(({ text }) => !text.startsWith("SELECT"));
  const reads = statements.slice(0, firstWrite).filter(({ text }) => !/ FOR (NO KEY )?UPDATE/i.test(text));
  const writes = statements.filter(({ text }) => text.startsWith(verb));
  const isByBoth = (own: Statements) => new Set(own.map(({ process }) => process)).size > 1;
  if (!["INSERT", "UPDATE", "DELETE"].includes(verb) || !isByBoth(reads) || !isByBoth(writes)) return undefined;
  // A reply may be an entry of its own, with its statement's text.
  const resultsOf = (own: Statements): string[] =>
    entries.flatMap(({ text, reply }) => (reply !== undefined && own.some((one) => one.text === text) ? reply : []));
  return {
    cause: `Read, then ${verb.toLowerCase()}: both requests read ${table}${formatSourceLine(reads[0]!)} before either wrote it${formatSourceLine(writes[0]!)}.`,
    fix: chooseFix(verb, resultsOf(reads), resultsOf(writes)),
  };
}

/** Chooses the fix by the statements' results, which show what the code already does. */
function chooseFix(verb: string, reads: readonly string[], writes: readonly string[]): string {
  if (writes.some((reply) => /^(INSERT 0|UPDATE|DELETE) 0$/.test(reply)))
    return `The second ${verb} changed no row. Continue only if it has changed one.`;
  if (verb === "UPDATE") return "Use a single conditional UPDATE, or SELECT … FOR UPDATE in a transaction.";
  const lockRow = "lock a shared row with FOR UPDATE before the read";
  // A read that counts rows, or finds some, enforces a limit. A unique index would then reject valid rows.
  return verb === "INSERT" && reads.slice(0, 2).every((reply) => reply === "no rows")
    ? `If the row must be unique, use a unique index with ON CONFLICT. Otherwise, ${lockRow}, in a transaction.`
    : `In a transaction, ${lockRow}.`;
}

const formatSourceLine = ({ place }: RecordedTimelineEntry): string => (place ? ` (${basename(place)})` : "");
