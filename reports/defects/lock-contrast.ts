// Describes the nearest schedule that passes, and marks the step at which a lock's defect first differs from it.
import type { Contrast } from "../../harness/results/explore-schema.ts";
import { isUserCode, shortenPlace } from "../evidence/source.ts";
import type { Defect } from "./defect.ts";

type Difference = NonNullable<Contrast["difference"]>;
type Exchange = NonNullable<Difference["failing"]>;

/** An error or a missing reply only repeats the fault, which the steps already show. */
const isFaultItself = ({ reply }: Exchange): boolean =>
  reply === undefined || /^(?!OK\b|QUEUED)[A-Z]{3,}\b/.test(reply);

/**
 * Empty unless the runs differ in a step that is on the screen, and that is more than the fault.
 * @param startNs the time from which the defect's steps count
 */
export function describeContrast(
  { change, difference }: Contrast,
  { steps }: Defect,
  startNs: number,
): Partial<Defect> {
  if (!difference?.failing || isFaultItself(difference.failing)) return {};
  const atMs = ((difference.atNs ?? Number.NaN) - startNs) / 1e6;
  if (!steps.some((step) => step.atMs === atMs)) return {};
  const marked = steps.find((step) => step.atMs === atMs && !step.isFault && step.note === undefined);
  return {
    contrast: `${change}. ${describeDifference(difference.worker, difference.failing, difference.passing)}`,
    steps: steps.map((step) => (step === marked ? { ...step, note: "the first difference", isContext: false } : step)),
  };
}

const nameCommand = ({ command, place }: Exchange): string =>
  place !== undefined && isUserCode(place) ? `${command} at ${shortenPlace(place)}` : command;

const describeReply = ({ reply }: Exchange): string => (reply === undefined ? "gets no reply" : `returns ${reply}`);

function describeDifference(worker: number, failing: Exchange, passing: Exchange | undefined): string {
  if (!passing) return `Worker ${worker} then never sends the ${nameCommand(failing)}.`;
  if (failing.command === passing.command)
    return `Worker ${worker}'s ${nameCommand(passing)} then ${describeReply(passing)}. Here it ${describeReply(failing)}.`;
  return `Worker ${worker} then sends ${nameCommand(passing)}. Here it sends ${nameCommand(failing)}.`;
}
