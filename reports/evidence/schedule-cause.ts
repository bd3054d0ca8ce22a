import type { Evidence, Finding, FindingText } from "../../harness/contracts/check.ts";
import { type FailureCause, findingTag, groupByCause, type ShownFinding } from "../../harness/results/causes.ts";
import { lowerFirstWord } from "../format.ts";
import { textOfFinding } from "./describe.ts";

const HELD = "Two jobs of one worker held the same lock";

/** Replacement finding texts for when both lock holders were jobs of one worker. The default texts assume two workers. */
const ONE_WORKER: Readonly<Record<string, Partial<FindingText>>> = {
  "exclusion: broken promise": {
    title: `${HELD} at the same time`,
    why: "The lock let another job in, although the first one still had a valid lease.",
  },
  "exclusion: released early": { title: `${HELD}, because it was released while a job was running` },
  "exclusion: worker's clock": { title: `${HELD}, because the lock trusted a worker's clock` },
  "exclusion: expired hold": {
    title: `${HELD}, because a lease had ended`,
    why: "The key expired while one job was still running, so another job acquired the lock.",
  },
  "exclusion: broken assumption": { title: `${HELD}, because Redis lost the key or its clock moved` },
  "ownership: deleted": { title: "A worker deleted the lock of another job" },
  "ownership: extended": { title: "A worker extended the lock of another job" },
  "ownership: replaced": { title: "A worker overwrote the lock of another job" },
  "validity: no key": { why: "Any other job can acquire the same lock at the same time." },
  "validity: another's key": { title: "The lock was granted while another job's key was in Redis" },
  "duplicates: concurrent": { why: "The queue delivered the job twice, and the lock did not keep the second job out." },
};

/** The root cause of one schedule's findings. They all describe one incident, so the title can be more specific than for a whole run. */
export function rootCauseOfSchedule(findings: readonly Finding[]): FailureCause {
  const isOneWorker = isWithinOneWorker(findings);
  const wording = (finding: ShownFinding) => {
    const text = textOfFinding(finding);
    return text && isOneWorker ? { ...text, ...ONE_WORKER[findingTag(finding)] } : text;
  };
  const grouped = groupByCause(isOneWorker ? withDiagnosesOfOneWorker(findings) : findings, wording)[0]!;
  const overlap = findOverlapOfOtherJobs(grouped, findings);
  const cause = overlap ? { ...grouped, told: overlap, title: overlap.title ?? wording(overlap)!.title } : grouped;
  const { root, told, explanation } = cause;
  const mistake = wording(root)?.title;
  if (mistake === undefined || root.check === "exclusion") return cause;
  if (told === root) return { ...cause, title: mistake };
  const isLinkUnproven = told.diagnosis?.isObservation && !root.diagnosis?.isObservation;
  // A violation that merely came before the other findings is shown by itself, because they may be due to another defect.
  if (isLinkUnproven && root.kind === "violation")
    return {
      ...rootCauseOfSchedule([root as Finding]),
      findings: [root, ...cause.findings.filter((one) => one !== root)],
    };
  if (told.check !== "exclusion" || isLinkUnproven) return cause;
  // Say "Too many workers" for a semaphore, which allows several holders. Only a semaphore's mutual exclusion finding has a custom
  // title.
  const holders =
    told.title !== undefined ? "Too many workers" : isOneWorker ? "Two jobs of one worker" : "Two workers";
  return { ...cause, title: `${holders} held the same lock, because ${lowerFirstWord(mistake)}`, why: explanation };
}

const isGrant = ({ op, phase }: Evidence): boolean => op === "acquire" && phase === "ok";

/** Finds the overlap that a defect's steps show, if its holders ran different jobs. A title about one job would contradict those steps. */
function findOverlapOfOtherJobs(
  { told, findings: [shown] }: FailureCause,
  all: readonly Finding[],
): Finding | undefined {
  if (findingTag(told) !== "duplicates: concurrent" || shown.check !== "exclusion") return undefined;
  const overlap = all.find(({ evidence }) => evidence === shown.evidence);
  return new Set(overlap?.evidence.filter(isGrant).map(({ job }) => job)).size > 1 ? overlap : undefined;
}

/** Whether a finding involves only one worker: the lock's holder also sent every Redis command in the evidence. */
function hasOneWorker(evidence: readonly Evidence[]): boolean {
  const victim = evidence.findLast(isGrant)?.worker;
  const commands = evidence.filter(({ detail }) => detail?.kind === "command");
  return victim !== undefined && commands.length > 1 && commands.every(({ detail }) => detail?.worker === victim);
}

function isWithinOneWorker(findings: readonly Finding[]): boolean {
  const overlap = findings.find(({ check }) => check === "exclusion");
  if (!overlap) return findings.some(({ check, evidence }) => check === "ownership" && hasOneWorker(evidence));
  const [first, second] = overlap.evidence.filter(isGrant);
  return second !== undefined && second.worker === first?.worker;
}

/** Rewords the diagnoses that quote a two-worker explanation, for an incident within one worker. */
function withDiagnosesOfOneWorker(findings: readonly Finding[]): Finding[] {
  const explanations = new Map(findings.map((one) => [textOfFinding(one)?.why, ONE_WORKER[findingTag(one)]?.why]));
  return findings.map((finding) => {
    const { diagnosis } = finding;
    const cause = diagnosis && explanations.get(diagnosis.cause);
    return cause ? { ...finding, diagnosis: { ...diagnosis, cause } } : finding;
  });
}
