// The limits of `--assert` in a report.

import type { AssertionResult } from "../../harness/results/assertion-schema.ts";
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import { formatAssertedValue, formatLimit } from "../../harness/results/figures/judged-assertion.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { ReportTable } from "../document.ts";
import { escapeAndTruncate } from "../format.ts";
import type { ChartLimit } from "../html/charts/figure.ts";
import { PROPERTY_STATE_SYMBOLS } from "./properties.ts";

const OPERATOR_WORDS = { "<": "below", "<=": "at most", ">": "above", ">=": "at least" } as const;

/** A row for each lock and limit. Undefined if the run has no limits. */
export function assertionTable({ assertions = [] }: Pick<LockResult, "assertions">): ReportTable | undefined {
  if (assertions.length === 0) return undefined;
  const hasSeveralLocks = new Set(assertions.map(({ arm }) => arm)).size > 1;
  const hasPlaces = assertions.some(({ where }) => where !== undefined);
  const rows = assertions.map((row) => {
    const { sign, tone } = PROPERTY_STATE_SYMBOLS[row.state];
    const lock = hasSeveralLocks ? `${escapeAndTruncate(row.arm, 40)}: ` : "";
    return [
      { text: `${sign} ${lock}${escapeAndTruncate(row.figure, 40)}`, tone },
      formatAssertedValue(row),
      ...(hasPlaces ? [escapeAndTruncate(row.where ?? "", 60)] : []),
      `${OPERATOR_WORDS[row.operator]} ${formatLimit(row)}`,
    ];
  });
  const head = ["Limit on", "measured", ...(hasPlaces ? [""] : []), "must be"];
  return { head, align: head.map((_, column) => (column === 1 ? "right" : "left")), rows };
}

/** Whether only limits keep a run from passing. Their messages are then the verdict's reason, and its headline. */
export function isDecidedByAssertions({ status, statusReason, assertions = [] }: LockResult | ConvergeResult): boolean {
  const isDeciding = ({ state, message }: AssertionResult): boolean =>
    state !== "held" && statusReason.includes(message);
  return (status === "failed" || status === "unknown") && assertions.some(isDeciding);
}

/** The limits on one figure, or on any percentile of one latency, for its chart. */
export function listChartLimits({ assertions = [] }: LockResult, name: string): ChartLimit[] {
  const own = assertions.filter(({ figure }) => figure === name || new RegExp(`^${name}\\.(p\\d|max)`).test(figure));
  return [...Map.groupBy(own, ({ text }) => text).values()].map(([row]) => ({
    value: row!.limit,
    label: `limit: ${escapeAndTruncate(row!.figure.replace(/^\w+\./, ""), 20)} ${formatLimit(row!)}`,
  }));
}
