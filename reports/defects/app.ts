// The defects of `harness app` on real processes.

import { titleJobHarm } from "../../harness/jobs/findings.ts";
import type { AppResult, FaultTrialOutcome } from "../../harness/results/app-schema.ts";
import { findingTag } from "../../harness/results/causes.ts";
import { appFindingKey, formatProgramName } from "../../harness/results/tested.ts";
import { escapeAndTruncate } from "../format.ts";
import type { Defect } from "./defect.ts";
import { describeFindings } from "./history.ts";
import { listSimulationDefects } from "./simulation.ts";
import { listWorkerDefects } from "./worker.ts";

export const nameOfTrial = ({ fault, role }: FaultTrialOutcome): string =>
  `${escapeAndTruncate(fault ?? "no fault", 40)}${role === undefined ? "" : `, ${escapeAndTruncate(role, 40)}`}`;

/** Each kind of violation is one defect. It shows its first occurrence, and names all faults that caused it. */
export function listAppDefects(result: AppResult): Defect[] {
  const { properties, trials = [], redelivery, help, status, statusReason, known } = result;
  const subject = formatProgramName(result.program, result.config.role);
  const ofRedelivery = redelivery ? listSimulationDefects({ ...redelivery, simulation: subject }, "redeliver") : [];
  const ofSteps = result.findings.filter(({ story }) => story);
  const findings = result.findings.filter(({ story }) => !story);
  const violated = properties.filter((property) => property.state === "violated");
  const ofTrials = [...Map.groupBy(findings, findingTag).values()].map((same, index): Defect => {
    const [defect] = describeFindings(same.slice(0, 1)) as [Defect];
    const faults = trials.flatMap((row) =>
      same
        .filter(({ trial }) => trial === row.id)
        .map(({ isOfOverlap }) => (isOfOverlap ? "overlapping faults" : nameOfTrial(row))),
    );
    // The result's reason and advice describe its first finding, unless known findings have changed the order.
    const isFirst = index === 0 && ofSteps.length === 0;
    const isExplainedByStatus = isFirst && status === "failed" && !known && !redelivery?.counterexample;
    const { check, fault, contrast, fix, sources, isOfOverlap } = same[0]!;
    const where = [...new Set(faults)].join("; ");
    const harm = fault === undefined || isOfOverlap ? undefined : titleJobHarm(check, fault === null ? [] : [fault]);
    const notes = isExplainedByStatus ? [statusReason] : defect.notes;
    return {
      ...defect,
      title: harm ?? (where ? `${defect.title} (${where})` : defect.title),
      sources,
      contrast,
      notes: harm && new Set(faults).size > 1 ? [...notes, `It happened in these trials: ${where}.`] : notes,
      // A property stores the output that goes with its first finding, such as that of a failed --check or a crash.
      output: violated.find((property) => property.findings?.[0] === findingTag(same[0]!))?.evidence,
      fix: fix ?? ((isFirst && help) || defect.fix),
      replay: same[0]!.replay,
      findings: same.map((finding) => ({ ...appFindingKey(finding), subject, message: finding.message })),
    };
  });
  return [...listWorkerDefects(ofSteps, subject, ofRedelivery), ...ofTrials];
}
