// What `harness converge` adds to a counterexample outside its thread: an announcement, and the user's source.
import { resolve } from "node:path";
import { nameFailure } from "../../../reports/defects/converge.ts";
import { findingTagOfOracle, propertyOfFailure } from "../../converge/properties.ts";
import type { Counterexample } from "../../converge/search/counterexample.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import { findingKeyOfFailure, groupFailuresByCause } from "../../results/converge-causes.ts";
import { type ConvergeCrdt, type ConvergeFailure, STEP_PLACE } from "../../results/converge-schema.ts";
import { type AcceptedFinding, matchesKnownFinding, selectAcceptedFindings } from "../../results/known.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";
import type { CommandIo } from "../io.ts";

/**
 * Returns a function that prints a counterexample's title, unless it is an accepted finding or an earlier one showed
 * the same defect.
 */
export function makeDefectAnnouncer(
  { progress }: CommandIo,
  accepted: readonly AcceptedFinding[] = [],
): (crdt: string, found: Counterexample) => void {
  const seen = new Map<string, ConvergeFailure[]>();
  return (crdt, found) => {
    const failure = { ...found, seed: 0, index: 0, replay: "" };
    if (isAccepted(accepted, crdt, failure)) return;
    seen.set(crdt, [...(seen.get(crdt) ?? []), failure]);
    if (groupFailuresByCause(seen.get(crdt)!).some(([first]) => first === failure))
      progress.announce(`Found: ${nameFailure(failure)}.`);
  };
}

function isAccepted(accepted: readonly AcceptedFinding[], crdt: string, failure: ConvergeFailure): boolean {
  const key = { property: propertyOfFailure(failure), kind: findingTagOfOracle(failure.oracle) };
  // The known-findings file has redacted names.
  const finding = redactSecretsIn({ subject: crdt, ...key, ...findingKeyOfFailure(failure) });
  return matchesKnownFinding(selectAcceptedFindings(accepted, "converge", [crdt]), finding);
}

/** The line of an exception, or else of the request that shows what happened to the harmed value. */
function findObservedPlace({ place, steps }: ConvergeFailure): string | undefined {
  const located = steps.filter(({ text }) => STEP_PLACE.test(text) && !text.includes("node_modules"));
  const step =
    located.findLast(({ note, refused }) => note ?? refused) ??
    located.find(({ isOnTrace }) => isOnTrace) ??
    located.findLast(({ changes }) => changes?.length);
  return place ?? (step && STEP_PLACE.exec(step.text)![1]);
}

export function withSourceExcerpts(crdt: ConvergeCrdt, cwd: string): ConvergeCrdt {
  const failures = crdt.failures.map((failure) => {
    const place = findObservedPlace(failure);
    return place === undefined ? failure : { ...failure, sources: quoteSource([{ place: resolve(place) }], cwd) };
  });
  return { ...crdt, failures };
}
