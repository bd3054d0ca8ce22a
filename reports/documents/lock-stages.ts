// The table of a load in stages: how long the jobs of each stage waited, and how long a burst took to drain.
import { countNeededSamples } from "../../harness/results/figures/figure.ts";
import type { Latency, LockResult, StageFigures } from "../../harness/results/lock-schema.ts";
import { type ReportBlock, repeatColumn } from "../document.ts";
import { escapeAndTruncate, formatMs, formatNumber, MISSING_VALUE_DASH } from "../format.ts";
import { locksWithoutBaselines } from "../summary/lock.ts";
import { lockColumnHeading } from "../summary/lock-figures.ts";

const formatP99 = ({ count, p99Ms }: Latency): string =>
  count >= countNeededSamples("p99") ? formatMs(p99Ms) : MISSING_VALUE_DASH;

const rowOf = ({ stage, offered, grant, response, drainMs }: StageFigures, index: number): string[] => [
  `${index + 1}. ${escapeAndTruncate(stage, 60)}`,
  formatNumber(offered),
  formatMs(grant.p50Ms),
  formatP99(grant),
  formatMs(grant.maxMs),
  formatMs(response.p50Ms),
  formatMs(response.maxMs),
  drainMs === undefined ? "" : formatMs(drainMs),
];

/** One table for each lock. Empty for a load without stages. */
export const stageTables = (result: LockResult): ReportBlock[] =>
  locksWithoutBaselines(result).flatMap((arm): ReportBlock[] => {
    if (!arm.stages || result.sweep) return [];
    const head = [
      { small: lockColumnHeading(arm), text: "Stage" },
      "Jobs",
      ...["p50", "p99", "max"].map((text) => ({ small: "Wait", text })),
      ...["p50", "max"].map((text) => ({ small: "Response", text })),
      { small: "Time to", text: "drain" },
    ];
    return [{ table: { head, align: ["left", ...repeatColumn("right", 7)], rows: arm.stages.map(rowOf) } }];
  });
