import { formatShard } from "../../harness/results/shards.ts";
import type { HttpRouteOutcome, SimulationResult, TimelineEntry } from "../../harness/results/simulation-schema.ts";
import type { ReportDocument, ReportTable, TextTone, VerdictWording } from "../document.ts";
import { formatStackFrame } from "../evidence/source.ts";
import { escapeAndTruncate, formatRunDuration, interruptedHeadline } from "../format.ts";
import { describeParallelism } from "../summary/converge.ts";
import { coverageSection, describeCoverage, describeShallowSearch } from "../summary/coverage.ts";

/** The report on a simulation: what the search covered. */
export function buildSimulationReport(result: SimulationResult): ReportDocument {
  const { simulation, mode, seed, durationMs } = result;
  const where = result.isWarm
    ? "on real processes"
    : mode === "real"
      ? "on real processes and a real Redis"
      : "in virtual time";
  return {
    kind: result.isWarm ? "scenario" : "simulation",
    setting: `${escapeAndTruncate(simulation, 200)} ${where}, seed ${seed}, ${describeShards(result)}${formatRunDuration(durationMs)}.`,
    evidence: [],
    overview: result.routes && showRoutes(result.routes),
    sections: [coverageSection(describeCoverage(result))],
  };
}

const GRADE_LABELS: Partial<Record<HttpRouteOutcome["grade"], string>> = {
  "wrong answers": "wrong responses",
  "only an error": "5xx, data correct",
  "left out": "not tested",
  held: "passed",
};

const GRADE_TONES: Record<HttpRouteOutcome["grade"], TextTone> = {
  "wrong data": "bad",
  "wrong answers": "bad",
  "only an error": "strong",
  "left out": "quiet",
  held: "good",
};

/**
 * The table of route outcomes. A racing pair's second route goes in the reason column, so that route names fit on one
 * line.
 */
function showRoutes(routes: readonly HttpRouteOutcome[]): ReportTable {
  const head = ["route", "result", "why"];
  const rows = routes.map(({ route, grade, detail = "", isPending }) => {
    const [first, second] = route.split(" + ");
    return [
      escapeAndTruncate(second ? `${first} (pair)` : route, 200),
      { text: isPending ? "not yet tested" : (GRADE_LABELS[grade] ?? grade), tone: GRADE_TONES[grade] },
      escapeAndTruncate(second ? `Raced with ${second}. ${detail}` : detail, 400),
    ];
  });
  return { head, rows, align: ["left", "left", "text"], narrow: { head, rows, align: ["text", "left", "text"] } };
}

function describeShards({ shard, shards }: SimulationResult): string {
  if (shard) return `shard ${formatShard(shard)}, `;
  return shards ? `${describeParallelism({ shards, threads: 0 })}, ` : "";
}

export function simulationVerdict(result: SimulationResult): VerdictWording {
  const { status, statusReason } = result;
  if (status === "interrupted") return { word: undefined, headline: interruptedHeadline, reason: statusReason };
  const reason = (status === "passed" && describeShallowSearch(result)) || undefined;
  return { word: undefined, headline: escapeAndTruncate(statusReason, 400), reason };
}

const SIGNS = { command: "", reply: "← ", output: "» ", fault: "! ", life: "· ", violation: "✗ " };

function textOf(entry: TimelineEntry): string {
  const { text, reply, isSentAgain, fault } = entry;
  const command = `${text}${reply === undefined ? "" : ` → ${reply}`}${isSentAgain ? " (sent again)" : ""}`;
  return escapeAndTruncate(
    `${SIGNS[fault === undefined ? entry.kind : "fault"]}${command}${fault === undefined ? "" : `: ${fault}`}`,
    400,
  );
}

const timeOf = ({ atMs }: TimelineEntry): string => `${(atMs / 1_000).toFixed(3)} s`;

/** A whole timeline, one line for each entry and for each frame of a stack. */
export const timelineText = (entries: readonly TimelineEntry[]): string =>
  entries
    .map((entry) => {
      const { process, place, stack = [] } = entry;
      const line = `${timeOf(entry).padStart(12)}  ${process.padEnd(12)}  ${textOf(entry)}`;
      const frames = stack.map((frame) => `${" ".repeat(32)}${formatStackFrame(frame)}\n`);
      return `${line}${place ? `  (${escapeAndTruncate(place, 400)})` : ""}\n${frames.join("")}`;
    })
    .join("");
