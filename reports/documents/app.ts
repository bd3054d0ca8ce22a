import type { AppResult } from "../../harness/results/app-schema.ts";
import type { ReportDocument } from "../document.ts";
import { causesOf } from "../evidence/describe.ts";
import { formatDuration, formatLength, formatNumber, interruptedHeadline, plural, visible } from "../format.ts";
import { runOverTime } from "../html/charts/over-time.ts";
import type { Markup } from "../html/markup.ts";
import { causeBlocks, faultDetails } from "./lock.ts";

/** The report on a program of the user. */
export function appDocument(result: AppResult): ReportDocument {
  const { status, program, workers, seed, durationMs, findings, locks, faults, faultsReason } = result;
  const { worst, others } = causeBlocks(status, causesOf(findings));
  return {
    kind: "app report",
    setting: `${plural(workers, "copy", "copies")} of ${visible(program.join(" "), 200)}, seed ${seed}, ${formatLength(durationMs)}.`,
    evidence: worst,
    sections: [
      others,
      {
        id: "locks",
        title: "Locks",
        lead: "These locks were found in the commands that Redis executed.",
        blocks: [
          locks.length === 0
            ? "No lock was found in the commands that Redis executed."
            : { list: lockSentences(result) },
        ],
      },
      {
        id: "faults",
        title: "Faults",
        lead: faultsReason ?? undefined,
        blocks: [{ picture: () => overTime(result) }, ...faultDetails(faults)],
      },
    ],
  };
}

function overTime({ series, seriesStepMs, jobs, faults }: AppResult): Markup {
  const counts = { offered: jobs.done, duplicated: jobs.twice };
  const arm = { name: "app", role: "lock" as const, series, seriesStepMs, jobs: counts };
  return runOverTime([{ arm, series: "s1", label: "all copies" }], faults, 0);
}

/** The result in one line: how many jobs were done twice or never. */
export function appHeadline({ status, jobs, faults }: AppResult): string {
  const { expected, done, twice, lost } = jobs;
  if (status === "interrupted") return interruptedHeadline;
  if (status === "unknown") return "No verdict.";
  const all = formatNumber(expected ?? done);
  const wrong = [
    ...(twice > 0 ? [`${formatNumber(twice)} of ${all} jobs ${twice === 1 ? "was" : "were"} done twice`] : []),
    ...(lost > 0 ? [`${formatNumber(lost)} of ${all} jobs ${lost === 1 ? "was" : "were"} never done`] : []),
  ];
  if (wrong.length > 0) return `${wrong.join(", and ")}.`;
  if (status === "failed") return "A copy deleted the lock of another. In this run, no job was done twice for it.";
  const trouble = faults.length === 0 ? "" : ", whatever went wrong";
  return `No job was done twice${expected === null ? "" : ", and none was lost"}: ${all} jobs${trouble}.`;
}

/** The locks that were seen, a sentence for each. */
function lockSentences({ locks }: AppResult): string[] {
  return locks.slice(0, 8).map(({ name, of, leaseMs, granted, refused, extended, released }) => {
    const lease = leaseMs === null ? "never runs out" : `runs out after ${formatDuration(leaseMs)}`;
    const steps = [
      `acquired ${formatNumber(granted)} ×`,
      ...(refused > 0 ? [`refused ${formatNumber(refused)} ×`] : []),
      ...(extended > 0 ? [`renewed ${formatNumber(extended)} ×`] : []),
      released > 0 ? `released ${formatNumber(released)} ×` : "never released",
    ];
    return `${visible(name, 80)}${of === null ? "" : ` (${visible(of, 40)})`}: ${lease}, ${steps.join(", ")}.`;
  });
}
