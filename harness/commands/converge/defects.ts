// What `harness converge` adds to a counterexample outside its thread: an announcement, and the user's source.
import { resolve } from "node:path";
import { nameFailure } from "../../../reports/defects/converge.ts";
import type { Counterexample } from "../../converge/search/counterexample.ts";
import { groupFailuresByCause } from "../../results/converge-causes.ts";
import { type ConvergeCrdt, type ConvergeFailure, STEP_PLACE } from "../../results/converge-schema.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";
import type { CommandIo } from "../io.ts";

/** Returns a function that prints a counterexample's title, unless an earlier one showed the same defect. */
export function makeDefectAnnouncer({ progress }: CommandIo): (crdt: string, found: Counterexample) => void {
  const seen = new Map<string, ConvergeFailure[]>();
  return (crdt, found) => {
    const failure = { ...found, seed: 0, index: 0, replay: "" };
    seen.set(crdt, [...(seen.get(crdt) ?? []), failure]);
    if (groupFailuresByCause(seen.get(crdt)!).some(([first]) => first === failure))
      progress.announce(`Found: ${nameFailure(failure)}.`);
  };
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
