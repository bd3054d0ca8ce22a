import type { SimulationResult, SuiteSimulationResult } from "../../harness/results/simulation-schema.ts";
import type { ReportBlock, ReportDocument, TableCell, TextTone } from "../document.ts";
import { escapeAndTruncate, formatNumber } from "../format.ts";
import { coverageSection, describeCoverage } from "../summary/coverage.ts";
import { buildSimulationReport } from "./simulation.ts";

const TONES: Record<SuiteSimulationResult["status"], TextTone> = {
  passed: "good",
  failed: "bad",
  unknown: "strong",
  interrupted: "strong",
};

/** The report on several simulations: the verdict of each, and each counterexample. */
export function buildSimulationSuiteReport(
  result: SimulationResult,
  members: readonly SuiteSimulationResult[],
): ReportDocument {
  const rows = members.map(({ simulation, status, schedules }): TableCell[] => [
    escapeAndTruncate(simulation, 200),
    { text: status, tone: TONES[status] },
    formatNumber(schedules),
  ]);
  const covered = members.flatMap((member) => {
    const sentences = describeCoverage(member);
    return sentences.length === 0 ? [] : [`${member.simulation}: ${sentences.join(" ")}`];
  });
  return {
    ...buildSimulationReport(result),
    figures: { head: ["simulation", "verdict", "schedules"], align: "llr", rows },
    evidence: members.flatMap(showCounterexample),
    sources: members.flatMap(({ counterexample }) => counterexample?.sources ?? []),
    sections: [coverageSection(covered)],
  };
}

function showCounterexample(member: SuiteSimulationResult): ReportBlock[] {
  const { simulation, statusReason, counterexample, folder } = member;
  if (!counterexample) return [];
  const test = counterexample.test && ` The run's folder has a regression test, ${folder}/${counterexample.test}.`;
  return [`${simulation}: ${statusReason}${test ?? ""}`, ...buildSimulationReport(member).evidence];
}
