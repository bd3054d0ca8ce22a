// The defects of a stepped job.
import type { AppResult } from "../../harness/results/app-schema.ts";
import { appFindingKey } from "../../harness/results/tested.ts";
import type { Defect } from "./defect.ts";
import { describeTimelineSteps } from "./timeline-steps.ts";

type Finding = AppResult["findings"][number];

const describeConsequence = ({ message }: Finding): string => message.replace(/^A job/, "Likewise, a job");

/**
 * Findings with the same outcome and the same fix, or else the same explanation, are one defect, which shows the most
 * common of their faults.
 * @param ofRedelivery the defects of the redelivery search, which come first. Each takes the findings that its fix
 * repairs too
 */
export function listWorkerDefects(
  findings: readonly Finding[],
  subject: string,
  ofRedelivery: readonly Defect[],
): Defect[] {
  const toKey = (finding: Finding) => ({ ...appFindingKey(finding), subject, message: finding.message });
  const findOwner = ({ story }: Finding) => ofRedelivery.find(({ fix }) => fix !== undefined && fix === story?.fix);
  const extended = ofRedelivery.map((defect) => {
    const same = findings.filter((finding) => findOwner(finding) === defect);
    const notes = [...defect.notes, ...same.map(describeConsequence)];
    return { ...defect, notes, findings: [...defect.findings, ...same.map(toKey)] };
  });
  const identify = ({ check, story, message }: Finding) => `${check} ${story?.fix ?? (story?.notes.join() || message)}`;
  const others = findings.filter((finding) => !findOwner(finding));
  const ofSteps = [...Map.groupBy(others, identify).values()].map((same): Defect => {
    const { message, story, replay } = same[0]!;
    const { timeline = [], source, notes = [], contrast, fix } = story ?? {};
    const consequences = same.slice(1).map(describeConsequence);
    return {
      title: message.replace(/\.$/, ""),
      place: source?.place,
      sources: source && [source],
      steps: describeTimelineSteps(timeline, contrast?.step),
      contrast: contrast?.text,
      notes: [notes.join(" "), ...consequences].filter(Boolean),
      fix,
      replay,
      findings: same.map(toKey),
    };
  });
  return [...extended, ...ofSteps];
}
