import { relative } from "node:path";
import type { Evidence, Finding } from "../../contracts/check.ts";
import type { Defect } from "../../lock/explore/defects.ts";
import { serializeFault } from "../../lock/explore/faults.ts";
import { describeScheduleSteps } from "../../lock/explore/schedule.ts";
import type { Contrast, ExploredDefect } from "../../results/explore-schema.ts";
import { annotateCallSite, formatCallSite, quoteSource } from "../../traffic/places/quote-source.ts";

const readPlace = ({ detail }: Evidence): string | undefined =>
  typeof detail?.place === "string" ? detail.place : undefined;

/**
 * Adds source locations to a defect's reproduction steps, and quotes the source code of the faulted and the offending
 * commands.
 */
export function explainDefect(
  { schedule, findings, faultCalls = [] }: Pick<Defect, "schedule" | "findings" | "faultCalls">,
  cwd: string,
): Pick<ExploredDefect, "steps" | "sources"> {
  const struck = schedule.faults.map((fault, index) => ({ told: serializeFault(fault).told, call: faultCalls[index] }));
  const steps = describeScheduleSteps(schedule).map((step) => {
    const { call } = struck.find(({ told }) => told === step) ?? {};
    return call?.place ? `${step} That ${call.command} is sent at ${formatCallSite(call, cwd)}.` : step;
  });
  const evidence = findings[0]?.evidence ?? [];
  // Highlight the last annotated Redis command in the evidence, which causes the violation. Earlier ones are context.
  const harm = evidence.findLast((event) => event.note !== undefined && readPlace(event) !== undefined);
  const sources = quoteSource(
    [
      ...struck.flatMap(({ told, call = {} }) => annotateCallSite(call, `Fault: ${told}`, cwd)),
      { place: harm && readPlace(harm), note: `${harm?.detail?.command}: ${harm?.note}.` },
      ...evidence.map((event) => ({ place: readPlace(event) })),
    ],
    cwd,
  );
  return sources.length > 0 ? { steps, sources } : { steps };
}

/** Makes the source locations in a finding's evidence relative to the working directory. */
export const withRelativeSourceLocations = (finding: Finding, cwd: string): Finding => ({
  ...finding,
  evidence: finding.evidence.map((event) => {
    const place = readPlace(event);
    return place === undefined ? event : { ...event, detail: { ...event.detail, place: relative(cwd, place) } };
  }),
});

export function withRelativePlaces({ change, difference }: Contrast, cwd: string): Contrast {
  const [failing, passing] = [difference?.failing, difference?.passing].map(
    (one) => one && { ...one, place: one.place && relative(cwd, one.place) },
  );
  return { change, difference: difference && { ...difference, failing, passing } };
}
