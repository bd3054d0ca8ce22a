import type { Finding } from "../../harness/contracts/check.ts";
import type { ExploredDefect, ExploreResult } from "../../harness/results/explore-schema.ts";
import { areLockFindingsAccepted } from "../../harness/results/known.ts";
import type { DisplayedFailureCause, ReportDocument } from "../document.ts";
import { appendKeyBlockedDuration, groupFindingsByCause, textOfFinding, titleOfFinding } from "../evidence/describe.ts";
import { clipFaultsToEvidence } from "../evidence/lanes.ts";
import { rootCauseOfSchedule } from "../evidence/schedule-cause.ts";
import { escapeAndTruncate, formatDuration, formatNumber, interruptedHeadline, plural } from "../format.ts";

/** The report of `harness explore`: each defect with its steps, and the faults that the lock tolerates. */
export function buildExploreReport(result: ExploreResult): ReportDocument {
  const { lock, ttlMs, durationMs, defects, suspicions = [], margins } = result;
  const isRenewed = !margins.some(({ fault }) => fault === "long job");
  const worst = worstDefect(result);
  const others = defects.filter((defect) => defect !== worst);
  const loose = causesWithoutDefect(result);
  const [first, ...further] = failuresOfSearch(result);
  const where = result.realTrials
    ? "on real processes"
    : `in virtual time, lease ${formatDuration(result.ownTtlMs ?? ttlMs)}`;
  const client = result.client === undefined ? "" : ` with a client of ${escapeAndTruncate(result.client, 60)},`;
  return {
    kind: "search for defects",
    setting: `${escapeAndTruncate(lock, 60)}${client} ${where}, seed ${result.seed}, ${formatDuration(durationMs)} in all.`,
    causes: [...causesOfDefects(result), ...loose],
    sources: defects.flatMap(({ sources = [] }) => sources),
    warnings: suspicions.map(warningOf),
    evidence: first ? [{ causes: [first] }] : [],
    furtherCauses: further,
    totals: { schedules: result.tried.schedules },
    sections: [
      {
        id: "defects",
        title: worst ? "Other findings" : "What was found",
        notInTerminal: true,
        lead: worst && "The first defect is shown with the verdict, not in this list.",
        blocks: [{ causes: others.map((defect) => causeOfDefect(result, defect)) }],
      },
      {
        id: "suspicions",
        title: "Warnings",
        notInTerminal: true,
        lead: "This behaviour looks wrong, but does not fail the run.",
        blocks: [
          {
            list: suspicions.map(({ steps, message, replay }) =>
              escapeAndTruncate([...steps, message, `Rerun: ${replay}`].join(" "), 2_000),
            ),
          },
        ],
      },
      {
        id: "margins",
        title: "Margins",
        notInTerminal: worst !== undefined,
        lead: `Each fault was injected alone, at the most harmful moment in a ${isRenewed ? "job that outlasts the lease" : "short job"}.`,
        blocks: [{ list: margins.map(({ told }) => told) }],
      },
      {
        id: "tried",
        title: "What was tried",
        notInTerminal: result.status !== "interrupted",
        blocks: [result.status === "interrupted" ? result.statusReason : triedSentence(result)],
      },
    ],
  };
}

function warningOf({ tag, message, blockedMs, fix }: NonNullable<ExploreResult["suspicions"]>[number]): string {
  const [check = "", kind = ""] = tag.split(": ");
  const title = textOfFinding({ check, class: kind })?.title;
  const seen = title === undefined ? message : `${appendKeyBlockedDuration(title, { blockedMs })}.`;
  return `${seen} This alone does not fail the run.${fix === undefined ? "" : ` To avoid it: ${fix}`}`;
}

function causesWithoutDefect({ defects, findings }: ExploreResult): DisplayedFailureCause[] {
  const told = defects.flatMap((defect) => [...defect.findings, ...(defect.consequences ?? [])]);
  return groupFindingsByCause(findings.filter((_, place) => !told.includes(place)));
}

function causesOfDefects(result: ExploreResult): DisplayedFailureCause[] {
  const { defects, findings } = result;
  return defects.flatMap((defect) => {
    const cause = causeOfDefect(result, defect);
    // List the defect's secondary symptoms separately, so that each keeps the evidence from the schedule in which it occurred.
    const consequences = (defect.consequences ?? []).flatMap((place) => groupFindingsByCause([findings[place]!]));
    const why = `It follows from another violation. ${titleOfFinding(cause.root)}.`;
    return [cause, ...consequences.map((one) => ({ ...one, why, explanation: why, fix: cause.fix }))];
  });
}

export function exploreHeadline(result: ExploreResult): string {
  if (result.status === "interrupted") return interruptedHeadline;
  if (result.status === "unknown" || result.realTrials) return result.statusReason;
  if (result.status === "passed")
    return `${escapeAndTruncate(result.lock, 60)} violated no property in ${plural(result.tried.schedules, "schedule")}.`;
  const worst = worstDefect(result);
  if (worst === undefined) return result.statusReason;
  const count = listFailingDefects(result).length;
  const others = count > 1 ? ` ${count} defects were found in all.` : "";
  return `${causeOfDefect(result, worst).title}.${others}`;
}

/** The causes that fail the run, the worst first. */
export const failuresOfSearch = (result: ExploreResult): DisplayedFailureCause[] => [
  ...listFailingDefects(result).map((defect) => causeOfDefect(result, defect)),
  ...causesWithoutDefect(result).filter(
    ({ inherent, findings }) => !inherent && !areLockFindingsAccepted(result, findings),
  ),
];

const worstDefect = (result: ExploreResult): ExploredDefect | undefined => listFailingDefects(result)[0];

/** The lock's defects, except for accepted ones and those that no lock can prevent. */
const listFailingDefects = (result: ExploreResult): ExploredDefect[] =>
  result.defects.filter(({ inherent, findings, consequences = [] }) => {
    const symptoms = [...findings, ...consequences].map((place) => result.findings[place]!);
    return !inherent && !areLockFindingsAccepted(result, symptoms);
  });

/** Describes the search's coverage, so that a reader can judge what a pass is worth. */
function triedSentence({ tried, realTrials }: ExploreResult): string {
  if (realTrials) return `These trials ran on real processes: ${escapeAndTruncate(realTrials.join(", "), 600)}.`;
  const { schedules, takeOverOrders, lastNewOrder } = tried;
  return (
    `${plural(schedules, "schedule")} ran, with ${plural(takeOverOrders, "different order")} of lock acquisition; ` +
    `the last new order appeared in schedule ${formatNumber(lastNewOrder)}.`
  );
}

const SEARCH_AGAIN = "Then search again, because one defect can hide another.";

/** The root cause shared by a defect's findings, with its steps and rerun command. */
export function causeOfDefect(result: ExploreResult, defect: ExploredDefect): DisplayedFailureCause {
  const cause = rootCauseOfSchedule(defect.findings.map((place) => result.findings[place] as Finding));
  const { inherent, steps, faults = [], replay, test } = defect;
  const fix = inherent ? undefined : cause.fix;
  return {
    ...cause,
    fix: fix && defect === worstDefect(result) ? `${fix} ${SEARCH_AGAIN}` : fix,
    sources: defect.sources,
    steps: [...steps, foundSentence(defect)],
    consequences: (defect.consequences ?? []).map((place) => result.findings[place]!),
    faults: clipFaultsToEvidence(faults, cause.findings[0]),
    replay,
    test: inherent ? undefined : test,
  };
}

/** Says how many faults the defect needs, and how long the search took. */
function foundSentence({
  steps,
  faults,
  faultsBefore,
  foundAfter,
  foundAfterMs,
  needsExactTiming,
  inherent,
}: ExploredDefect): string {
  const needed = neededFaults(faults?.length === 0 ? 0 : steps.length, faultsBefore);
  const timing = needsExactTiming ? " It needs exact timing, so a run on a real Redis may miss it." : "";
  return `${needed} Found after ${plural(foundAfter, "schedule")} (${formatDuration(foundAfterMs)})${inherent ? "" : ", and reproduced in a fresh process"}.${timing}`;
}

function neededFaults(needed: number, injected: number): string {
  if (needed === 0) return "This happens without any fault.";
  if (needed >= injected) return "No other fault is needed.";
  return `The search had injected ${injected} faults, and the failure needs ${needed === 1 ? "one" : needed} of them.`;
}
