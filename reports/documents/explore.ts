import { USUAL_WARNING } from "../../harness/results/causes.ts";
import type { ExploreResult } from "../../harness/results/explore-schema.ts";
import type { ReportDocument } from "../document.ts";
import { appendKeyBlockedDuration, textOfFinding } from "../evidence/describe.ts";
import { escapeAndTruncate, formatDuration, formatNumber, interruptedHeadline, plural } from "../format.ts";
import { listCostsInRedis, listWaiterNotes } from "../summary/long-use.ts";

/** The report of `harness explore`: the warnings, and the faults that the lock tolerates. */
export function buildExploreReport(result: ExploreResult): ReportDocument {
  const { lock, ttlMs, durationMs, suspicions, margins } = result;
  const isRenewed = !margins.some(({ fault }) => fault === "long job");
  const where = result.realTrials
    ? "on real processes"
    : `in virtual time, lease ${formatDuration(result.ownTtlMs ?? ttlMs)}`;
  const client = result.client === undefined ? "" : ` with a client of ${escapeAndTruncate(result.client, 60)},`;
  return {
    kind: "search for defects",
    setting: `${escapeAndTruncate(lock, 60)}${client} ${where}, seed ${result.seed}, ${formatDuration(durationMs)} in all.`,
    warnings: suspicions.filter(({ tag }) => tag !== USUAL_WARNING).map(warningOf),
    evidence: [],
    totals: { schedules: result.tried.schedules },
    sections: [
      {
        id: "suspicions",
        title: "Warnings",
        notInTerminal: true,
        lead: "This behaviour looks wrong, but does not fail the run.",
        blocks: [
          {
            list: suspicions.map((one) =>
              escapeAndTruncate(
                [
                  ...(one.tag === USUAL_WARNING ? [warningOf(one)] : []),
                  ...one.steps,
                  one.message,
                  `Rerun: ${one.replay}`,
                ].join(" "),
                2_000,
              ),
            ),
          },
        ],
      },
      {
        id: "margins",
        title: "Margins",
        lead: `Each fault was injected alone, at the most harmful moment in a ${isRenewed ? "job that outlasts the lease" : "short job"}.`,
        blocks: [{ list: margins.map(({ told }) => told) }],
      },
      {
        id: "long-use",
        title: "Costs of long use",
        blocks: [{ list: [...listWaiterNotes(result), ...listCostsInRedis(result)] }],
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

export function exploreHeadline(result: ExploreResult): string {
  if (result.status === "interrupted") return interruptedHeadline;
  if (result.status !== "passed" || result.realTrials) return result.statusReason;
  return `${escapeAndTruncate(result.lock, 60)} violated no property in ${plural(result.tried.schedules, "schedule")}.`;
}

/** Describes the search's coverage, so that a reader can judge what a pass is worth. */
function triedSentence({ tried, realTrials }: ExploreResult): string {
  if (realTrials) return `These trials ran on real processes: ${escapeAndTruncate(realTrials.join(", "), 600)}.`;
  const { schedules, takeOverOrders, lastNewOrder } = tried;
  return (
    `${plural(schedules, "schedule")} ran, with ${plural(takeOverOrders, "different order")} of lock acquisition; ` +
    `the last new order appeared in schedule ${formatNumber(lastNewOrder)}.`
  );
}
