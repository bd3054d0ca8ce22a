// Builds the one-screen terminal summary of a passing `harness converge` run.
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import type { ReportTable, TerminalSummary } from "../document.ts";
import { escapeAndTruncate, formatNumber, plural } from "../format.ts";
import { assertionTable, isDecidedByAssertions } from "../summary/assertions.ts";
import { describeExhaustiveCoverage } from "../summary/converge.ts";
import { propertyTableOf } from "../summary/properties.ts";
import { costTable, describeIdleLoops } from "./converge-costs.ts";

const MAX_ROWS = 6;
/**
 * A list of caveats is cut after about this many characters, so that it takes at most three lines. The report has all
 * of them.
 */
const MAX_NOTE_LENGTH = 160;

/**
 * Builds the terminal summary of `harness converge`. Undefined for `--zoo`, which prints its list of deliberately
 * broken CRDTs instead.
 */
export function summariseConvergence(result: ConvergeResult): TerminalSummary | undefined {
  if (result.mode === "zoo") return undefined;
  const { limits = [] } = propertyTableOf(result) ?? {};
  const neverOccurred = new Set(
    result.crdts.flatMap(({ sometimes }) => Object.keys(sometimes).filter((situation) => sometimes[situation] === 0)),
  );
  return {
    figures: [{ table: baselineTable(result) ?? typeTable(result) }],
    groups: [costTable(result), assertionTable(result)].flatMap((table) => (table ? [[{ table }]] : [])),
    isForEveryVerdict: isDecidedByAssertions(result),
    notes: [
      ...describeIdleLoops(result),
      ...(result.crdts.length === 1 ? describeExhaustiveCoverage(result) : []),
      ...listBriefly("Not guaranteed", limits),
      ...listBriefly("Not tested", [
        ...(result.leftOut ?? []),
        ...[...neverOccurred].map((situation) => `a schedule in which ${situation}`),
      ]),
    ],
  };
}

function listBriefly(label: string, items: readonly string[]): string[] {
  if (items.length === 0) return [];
  const fits = (count: number) => items.slice(0, count).join("; ").length <= MAX_NOTE_LENGTH;
  const shown = items.filter((_, index) => index === 0 || fits(index + 1)).map((item) => item.replace(/\.$/, ""));
  const more = shown.length < items.length ? ` (${items.length - shown.length} more in the report)` : "";
  return [`${label}: ${shown.join("; ")}${more}.`];
}

function baselineTable({ baseline, crdts: [crdt] }: ConvergeResult): ReportTable | undefined {
  if (!baseline || !crdt) return undefined;
  const rows = baseline.faults.map(({ fault, baseline: lost, subject }) => [
    `\u00a0\u00a0${fault === "none" ? "no fault" : escapeAndTruncate(fault, 60)}`,
    formatNumber(lost),
    formatNumber(subject),
  ]);
  return {
    head: ["", "last writer wins", `${escapeAndTruncate(crdt.name, 60)} (CRDT)`],
    align: ["left", "right", "right"],
    rows: [[`Schedules with a lost update, of ${formatNumber(baseline.schedules)}`], ...rows],
  };
}

function typeTable({ crdts }: ConvergeResult): ReportTable {
  const rows = crdts.map(({ name, schedules, events, schedulesPerSecond }) => [
    escapeAndTruncate(name, 60),
    ...[schedules, events, schedulesPerSecond].map((count) => formatNumber(count)),
  ]);
  const more = [`${plural(rows.length - MAX_ROWS + 1, "more data type")} in the report`];
  return {
    head: ["", "Schedules", "Events", "Schedules/s"],
    align: ["left", "right", "right", "right"],
    rows: rows.length > MAX_ROWS ? [...rows.slice(0, MAX_ROWS - 1), more] : rows,
  };
}
