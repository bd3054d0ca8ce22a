import type { HistoryEvent } from "../../contracts/history.ts";
import { encodeHistory, MAGIC, type WholeHistory } from "./binary.ts";

const COLUMNS = [
  "atNs",
  "round",
  "arm",
  "worker",
  "incarnation",
  "op",
  "phase",
  "outcome",
  "execution",
  "job",
  "key",
  "attempt",
  "token",
  "fencingToken",
  "validUntilMs",
  "wallMs",
  "error",
  "detail",
] as const satisfies readonly (keyof HistoryEvent)[];

/** One row for each event, as in RFC 4180. The detail is JSON. */
export const csvExportFormat: ExportFormat = {
  name: "csv",
  summary: "One row per event, for spreadsheets, DuckDB and data frames",
  file: "history.csv",
  signature: COLUMNS.slice(0, 5).join(","),
  write({ events }) {
    const rows = events.map((event) => COLUMNS.map((column) => formatCsvField(event[column])).join(","));
    return `${[COLUMNS.join(","), ...rows].join("\r\n")}\r\n`;
  },
};

function formatCsvField(value: unknown): string {
  if (value === undefined || value === null) return "";
  const text = typeof value === "object" ? JSON.stringify(value) : String(value);
  // Prevent CSV injection: a spreadsheet treats text that starts with these characters as a formula.
  const safe = typeof value === "string" && /^[=+@\t\r-]/.test(text) ? `'${text}` : text;
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

export const jsonExportFormat: ExportFormat = {
  name: "json",
  summary: "One JSON document: the header and a list of events",
  file: "history.json",
  signature: '{"header":',
  write: ({ header, events }) => `${JSON.stringify({ header: header ?? null, events })}\n`,
};

const FUNCTIONS: ReadonlySet<string> = new Set(["acquire", "extend", "release"]);

/**
 * Exports the lock operations as a Jepsen history in EDN, for Knossos and similar checkers. Each job execution is a
 * Jepsen process, and a call that never returned stays open. Each round of each lock is a separate history: filter by
 * `:arm` (the lock's name) and `:round` before checking.
 */
export const jepsenExportFormat: ExportFormat = {
  name: "jepsen",
  summary: "The lock operations as Jepsen's EDN, for Knossos and other checkers",
  file: "history.edn",
  signature: "{:index 0, :time ",
  write({ events }) {
    const processes = new Map<string, number>();
    const lines = events.filter(isOperation).map((event, index) => {
      const who = `${event.round} ${event.arm} ${actor(event)}`;
      const process = processes.get(who) ?? processes.size;
      processes.set(who, process);
      return line(event, index, process);
    });
    return lines.map((text) => `${text}\n`).join("");
  },
};

/**
 * Identifies an event's Jepsen process. Events of `--rate max` have no execution id, but each acquire uses a unique
 * key.
 */
const actor = ({ execution, key }: HistoryEvent) => execution ?? key;

const isOperation = (event: HistoryEvent) => FUNCTIONS.has(event.op) && actor(event) !== undefined;

function line(event: HistoryEvent, index: number, process: number): string {
  const { atNs, round, arm, worker, op, phase, key, token, outcome, error } = event;
  const fields: [string, string][] = [
    [":index", String(index)],
    [":time", String(atNs)],
    [":process", String(process)],
    [":type", `:${phase}`],
    [":f", `:${op}`],
    [":value", `[${text(key)} ${text(token)}]`],
    ...optional(":outcome", outcome),
    ...optional(":error", error),
    [":worker", String(worker)],
    [":round", String(round)],
    [":arm", text(arm)],
  ];
  return `{${fields.map(([name, value]) => `${name} ${value}`).join(", ")}}`;
}

const optional = (name: string, value: string | undefined): [string, string][] =>
  value === undefined ? [] : [[name, text(value)]];

/** EDN strings use the same escapes as JSON strings. */
const text = (value: string | undefined): string => (value === undefined ? "nil" : JSON.stringify(value));

export const binaryExportFormat: ExportFormat = {
  name: "binary",
  summary:
    "A compact binary format, a tenth of the size of history.ndjson; harness check and harness export read it if that file is missing",
  file: "history.hfb",
  signature: MAGIC,
  write: encodeHistory,
};

/** Every format that `harness export` writes. */
export const exportFormats: readonly ExportFormat[] = [
  csvExportFormat,
  jsonExportFormat,
  jepsenExportFormat,
  binaryExportFormat,
];

/** A format in which other programs read a history. */
export interface ExportFormat {
  name: string;
  /** The format's help text: one sentence, without a final period. */
  summary: string;
  /** The name of the exported file, which is written next to the history. */
  file: string;
  /** The start of every such file, by which an earlier export is told from a user's file. */
  signature: string;
  write(history: WholeHistory): string | Uint8Array;
}
