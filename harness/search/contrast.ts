// Compares a failing run with the nearest run that passes. Where they first differ is evidence, and needs no rule about
// causes.

/** One step of a run, in a form that is equal in two runs unless they behave differently. */
export interface ComparedStep {
  /**
   * The process, replica or job. Steps are compared only within one actor, so that their interleaving is no difference.
   */
  actor: string;
  action: string;
  outcome: string;
  /** A time or a position that both runs count from the same start. */
  at: number;
}

/** The steps at the same position of one actor. One is undefined if the actor did nothing more in that run. */
export interface StepDifference<Step> {
  failing: Step | undefined;
  passing: Step | undefined;
}

/** Finds the earliest step in which two runs differ. Undefined if they differ only in timing. */
export function findFirstDifference<Step extends ComparedStep>(
  failing: readonly Step[],
  passing: readonly Step[],
): StepDifference<Step> | undefined {
  const actors = new Set([...failing, ...passing].map(({ actor }) => actor));
  const differences = [...actors].flatMap((actor) => {
    const isOwn = (step: Step): boolean => step.actor === actor;
    return findDifferenceOfActor(failing.filter(isOwn), passing.filter(isOwn)) ?? [];
  });
  return differences.sort((a, b) => startOf(a) - startOf(b))[0];
}

function findDifferenceOfActor<Step extends ComparedStep>(
  ofFailing: readonly Step[],
  ofPassing: readonly Step[],
): StepDifference<Step> | undefined {
  const length = Math.max(ofFailing.length, ofPassing.length);
  return Array.from({ length }, (_, at) => ({ failing: ofFailing[at], passing: ofPassing[at] })).find(
    ({ failing, passing }) => failing?.action !== passing?.action || failing?.outcome !== passing?.outcome,
  );
}

const startOf = ({ failing, passing }: StepDifference<ComparedStep>): number =>
  Math.min(failing?.at ?? Number.POSITIVE_INFINITY, passing?.at ?? Number.POSITIVE_INFINITY);
