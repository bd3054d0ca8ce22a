import type { SimulationResult, SuiteSimulationResult } from "../../harness/results/simulation-schema.ts";
import type { ReportDocument, TableCell, TextTone } from "../document.ts";
import { escapeAndTruncate, formatNumber } from "../format.ts";
import { coverageSection, describeCoverage } from "../summary/coverage.ts";
import { buildSimulationReport } from "./simulation.ts";

const TONES: Record<SuiteSimulationResult["status"], TextTone> = {
  passed: "good",
  failed: "bad",
  unknown: "strong",
  interrupted: "strong",
};

/** The report on several simulations: the verdict of each. */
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
    figures: { head: ["simulation", "verdict", "schedules"], align: ["left", "left", "right"], rows },
    sections: [coverageSection(covered)],
  };
}
