// The defects of a stepped job, apart from those of its redelivery search.
import { groupBy } from "../../harness/core/collections.ts";
import type { AppResult } from "../../harness/results/app-schema.ts";
import { appFindingKey } from "../../harness/results/tested.ts";
import type { Defect } from "./defect.ts";
import { describeTimelineSteps } from "./timeline-steps.ts";

/** Findings with the same outcome and the same fix, or else the same explanation, are one defect, which shows the most common of their faults. */
export function listWorkerDefects(findings: AppResult["findings"], subject: string): Defect[] {
  const identify = ({ check, story, message }: AppResult["findings"][number]) =>
    `${check} ${story?.fix ?? (story?.notes.join() || message)}`;
  return [...groupBy(findings, identify).values()].map((same) => {
    const { message, story, replay } = same[0]!;
    const { timeline = [], source, notes = [], contrast, fix } = story ?? {};
    const consequences = same.slice(1).map((other) => other.message.replace(/^A job/, "Likewise, a job"));
    return {
      title: message.replace(/\.$/, ""),
      place: source?.place,
      sources: source && [source],
      steps: describeTimelineSteps(timeline, contrast?.step),
      contrast: contrast?.text,
      notes: [notes.join(" "), ...consequences].filter(Boolean),
      fix,
      replay,
      findings: same.map((finding) => ({ ...appFindingKey(finding), subject, message: finding.message })),
    };
  });
}
