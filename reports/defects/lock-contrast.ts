// Describes the nearest schedule that passes, and marks the step at which a lock's defect first differs from it.
import type { Contrast } from "../../harness/results/explore-schema.ts";
import { isUserCode, shortenPlace } from "../evidence/source.ts";
import type { Defect } from "./defect.ts";

type Difference = NonNullable<Contrast["difference"]>;
type Exchange = NonNullable<Difference["failing"]>;

/** @param startNs the time from which the defect's steps count */
export function describeContrast(
  { change, difference }: Contrast,
  { steps }: Defect,
  startNs: number,
): Partial<Defect> {
  if (!difference) return { contrast: `${change}.` };
  const atMs = ((difference.atNs ?? Number.NaN) - startNs) / 1e6;
  const marked = steps.find((step) => step.atMs === atMs && !step.isFault && step.note === undefined);
  return {
    contrast: `${change}. ${describeDifference(difference)}`,
    steps: steps.map((step) => (step === marked ? { ...step, note: "the first difference", isContext: false } : step)),
  };
}

const nameCommand = ({ command, place }: Exchange): string =>
  place !== undefined && isUserCode(place) ? `${command} at ${shortenPlace(place)}` : command;

const describeReply = ({ reply }: Exchange): string => (reply === undefined ? "gets no reply" : `returns ${reply}`);

function describeDifference({ worker, failing, passing }: Difference): string {
  if (!passing) return `Worker ${worker} then never sends the ${nameCommand(failing!)}.`;
  if (failing?.command === passing.command)
    return `Worker ${worker}'s ${nameCommand(passing)} then ${describeReply(passing)}. Here it ${describeReply(failing)}.`;
  return `Worker ${worker} then sends ${nameCommand(passing)}. Here it sends ${failing ? nameCommand(failing) : "nothing more"}.`;
}
