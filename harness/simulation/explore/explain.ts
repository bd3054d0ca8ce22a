import { relative } from "node:path";
import { describeFault } from "../../contracts/command-fault.ts";
import type { SimulationCounterexample, TimelineEntry } from "../../results/simulation-schema.ts";
import type { RecordedTimeline } from "../../search/observed.ts";
import type { Violation } from "../../search/properties.ts";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import { mergeRelatedTimelineEntries } from "../../traffic/join-entries.ts";
import { annotateCallSite, formatCallSite, quoteSource } from "../../traffic/places/quote-source.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";
import { excerptOf } from "./excerpt.ts";

/** Converts a recorded timeline to the entries that reports store and display. */
export const listEntries = ({ entries }: RecordedTimeline, cwd: string): TimelineEntry[] =>
  skipHelperStackFrames(mergeRelatedTimelineEntries(entries)).map((entry) => toStored(entry, cwd));

/**
 * Builds a report's explanation of a violation: the injected faults, a timeline excerpt, and the source code behind
 * them.
 */
export function explainViolation(
  { property, message, place, jobs, span, subjects }: Violation,
  timeline: RecordedTimeline,
  cwd: string,
): Pick<SimulationCounterexample, "steps" | "timeline" | "sources"> {
  const excerpt = excerptOf(skipHelperStackFrames(mergeRelatedTimelineEntries(timeline.entries)), {
    jobs,
    span,
    subjects,
  });
  const { faults } = timeline;
  const mentions = [
    ...faults.flatMap(({ fault, ...where }) => annotateCallSite(where, `Fault: ${describeFault(fault)}`, cwd)),
    ...excerpt.flatMap(({ kind, place, process, text }) =>
      kind === "life" ? { place, note: `${process} ${text}` } : [],
    ),
    { place, note: `"${property}" is violated: ${message.split("\n", 1)[0]}` },
    ...excerpt,
  ];
  return {
    steps: faults.map(({ fault, ...where }) => describeFault(fault, formatCallSite(where, cwd))),
    timeline: excerpt.map((entry) => toStored(entry, cwd)),
    sources: quoteSource(mentions, cwd),
  };
}

const toStored = (
  { touches: _, isUnread: __, caller: ___, place, stack, ...entry }: RecordedTimelineEntry,
  cwd: string,
): TimelineEntry => ({
  ...entry,
  ...(place && { place: relative(cwd, place) }),
  ...(stack && { stack: stack.map((frame) => ({ ...frame, place: relative(cwd, frame.place) })) }),
});
