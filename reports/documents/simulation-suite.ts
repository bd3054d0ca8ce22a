import type { SimulationResult, SuiteMember } from "../../harness/results/simulation-schema.ts";
import type { Block, Cell, ReportDocument, Tone } from "../document.ts";
import { formatNumber, visible } from "../format.ts";
import { coverageSection, describeCoverage } from "../summary/coverage.ts";
import { simulationDocument } from "./simulation.ts";

const TONES: Record<SuiteMember["status"], Tone> = {
  passed: "good",
  failed: "bad",
  unknown: "strong",
  interrupted: "strong",
};

/** The report on several simulations: the verdict of each, and each counterexample. */
export function suiteDocument(result: SimulationResult, members: readonly SuiteMember[]): ReportDocument {
  const rows = members.map(({ simulation, status, schedules }): Cell[] => [
    visible(simulation, 200),
    { text: status, tone: TONES[status] },
    formatNumber(schedules),
  ]);
  const covered = members.flatMap((member) => {
    const sentences = describeCoverage(member);
    return sentences.length === 0 ? [] : [`${member.simulation}: ${sentences.join(" ")}`];
  });
  return {
    ...simulationDocument(result),
    figures: { head: ["simulation", "verdict", "schedules"], align: "llr", rows },
    evidence: members.flatMap(showCounterexample),
    sources: members.flatMap(({ counterexample }) => counterexample?.sources ?? []),
    sections: [coverageSection(covered)],
  };
}

function showCounterexample(member: SuiteMember): Block[] {
  const { simulation, statusReason, counterexample, folder } = member;
  if (!counterexample) return [];
  const test = counterexample.test && ` The run's folder has a regression test, ${folder}/${counterexample.test}.`;
  return [`${simulation}: ${statusReason}${test ?? ""}`, ...simulationDocument(member).evidence];
}
