import type { Evidence, Finding } from "../../harness/contracts/check.ts";
import { type FailureCause, findingTag, groupByCause } from "../../harness/results/causes.ts";
import { lowerFirstWord } from "../format.ts";
import { textOfFinding } from "./describe.ts";

/** Rewords a text that assumes two workers, for an incident between two jobs of one worker. */
const forOneWorker = (text: string): string =>
  text.replace(/^Two workers/, "Two jobs of one worker").replace(/(other|second) worker/g, "$1 job");

/**
 * The root cause of one schedule's findings. They all describe one incident, so the title can be more specific than for
 * a whole run.
 */
export function rootCauseOfSchedule(findings: readonly Finding[]): FailureCause {
  const isOneWorker = isWithinOneWorker(findings);
  const reword = (text: string): string => (isOneWorker ? forOneWorker(text) : text);
  const cause = describeRootCause(findings);
  return { ...cause, title: reword(cause.title), why: reword(cause.why) };
}

function describeRootCause(findings: readonly Finding[]): FailureCause {
  const grouped = groupByCause(findings, textOfFinding)[0]!;
  const overlap = findOverlapOfOtherJobs(grouped, findings);
  const cause = overlap
    ? { ...grouped, told: overlap, title: overlap.title ?? textOfFinding(overlap)!.title }
    : grouped;
  const { root, told, explanation } = cause;
  const mistake = textOfFinding(root)?.title;
  if (mistake === undefined || root.check === "exclusion") return cause;
  if (told === root) return { ...cause, title: root.title ?? mistake };
  const isLinkUnproven = told.diagnosis?.isObservation && !root.diagnosis?.isObservation;
  // A violation that merely came before the other findings is shown by itself, because they may be due to another
  // defect.
  if (isLinkUnproven && root.kind === "violation")
    return {
      ...describeRootCause([root as Finding]),
      findings: [root, ...cause.findings.filter((one) => one !== root)],
    };
  if (told.check !== "exclusion" || isLinkUnproven) return cause;
  // Say "Too many workers" for a semaphore, which allows several holders. Only a semaphore's mutual exclusion finding
  // has a custom title.
  const holders = told.title !== undefined ? "Too many workers" : "Two workers";
  return { ...cause, title: `${holders} held the same lock, because ${lowerFirstWord(mistake)}`, why: explanation };
}

const isGrant = ({ op, phase }: Evidence): boolean => op === "acquire" && phase === "ok";

/**
 * Finds the overlap that a defect's steps show, if its holders ran different jobs. A title about one job would
 * contradict those steps.
 */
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
