import type { AppResult, FaultOutcome } from "../../harness/results/app-schema.ts";
import { capital } from "../../harness/results/causes.ts";
import type { Block, Cell, ReportDocument } from "../document.ts";
import { causesOf } from "../evidence/describe.ts";
import {
  enumerate,
  formatDuration,
  formatLength,
  formatNumber,
  interruptedHeadline,
  plural,
  visible,
} from "../format.ts";
import { runOverTime } from "../html/charts/over-time.ts";
import { html, type Markup } from "../html/markup.ts";
import { namesIn } from "../summary/properties.ts";
import { causeBlocks, faultDetails } from "./lock.ts";

/** The report on a program of the user. */
export function appDocument(result: AppResult): ReportDocument {
  const { status, program, workers, seed, durationMs, findings, locks, faults, faultsReason } = result;
  const { worst, others } = causeBlocks(status, causesOf(findings));
  return {
    kind: "app report",
    setting: `${plural(workers, "worker", "workers")} of ${visible(program.join(" "), 200)}, seed ${seed}, ${formatLength(durationMs)}.`,
    evidence: worst,
    sections: [
      {
        id: "faults",
        title: "Faults",
        lead: faultsReason ?? undefined,
        blocks:
          faults.length === 0
            ? []
            : [...outcomeTable(result), { picture: () => overTime(result) }, ...faultDetails(faults)],
      },
      others,
      {
        id: "locks",
        title: "Locks",
        notInTerminal: locks.length === 0,
        blocks: [
          locks.length === 0
            ? "No lock was found in the commands that Redis executed."
            : { list: lockSentences(result) },
        ],
      },
      { id: "output", title: "Output", notInTerminal: status === "passed", blocks: outputLinks(result) },
    ],
  };
}

/** A long plan has more faults than a reader wants to see. All are in result.json. */
const MAX_ROWS = 30;

/** What the program did during each fault, and how soon it worked again. */
function outcomeTable({ outcomes = [] }: AppResult): Block[] {
  if (outcomes.length === 0) return [];
  const hasRequests = outcomes.some(({ requests }) => requests);
  const rows = outcomes
    .slice(0, MAX_ROWS)
    .map(({ name, target, did, recoveredAfterMs, requests }): Cell[] => [
      `${visible(name, 40)}${/^(worker|client):\d+$/.test(target) ? `, worker ${target.split(":")[1]}` : ""}`,
      { text: did, tone: did === "crashed" ? "bad" : "plain" },
      recoveredAfterMs === null ? { text: "never", tone: "bad" } : formatDuration(recoveredAfterMs ?? null),
      ...(hasRequests ? requestCells(requests) : []),
    ]);
  const head = ["Fault", "The program", "Recovered after", ...(hasRequests ? ["P50 / P99", "Answers"] : [])];
  return [{ table: { head, align: hasRequests ? "llrrt" : "llr", rows } }];
}

function requestCells(requests: FaultOutcome["requests"]): Cell[] {
  if (!requests) return ["", ""];
  const statuses = Object.entries(requests.statuses).map(
    ([status, count]) => `${formatNumber(count)} × ${status === "0" ? "none" : visible(status, 10)}`,
  );
  return [`${formatDuration(requests.p50Ms)} / ${formatDuration(requests.p99Ms)}`, statuses.join(", ")];
}

function outputLinks({ output = [] }: AppResult): Block[] {
  const files = output.filter((file) => /^output\/[\w.-]+$/.test(file));
  if (files.length === 0) return [];
  const links = () => html`<p>${files.map((file) => html`<a href="${file}">${file.slice("output/".length)}</a> `)}</p>`;
  return [
    { picture: links, instead: "What the workers and commands printed is in the folder output, beside the report." },
  ];
}

function overTime({ series, seriesStepMs, jobs, faults }: AppResult): Markup {
  const counts = { offered: jobs.done, duplicated: jobs.twice };
  const arm = { name: "app", role: "lock" as const, series, seriesStepMs, jobs: counts };
  const ofRound = faults.filter(({ round }) => round === series[0]?.round);
  return runOverTime([{ arm, series: "s1", label: "all workers" }], ofRound, 0);
}

/** The result in one line. */
export function appHeadline(result: AppResult): string {
  const { status, jobs, faults, properties, findings } = result;
  const { expected, done, twice, lost } = jobs;
  if (status === "interrupted") return interruptedHeadline;
  if (status === "unknown") return `Not tested: ${namesIn("not tested", properties)}.`;
  const all = formatNumber(Math.max(expected ?? 0, done));
  if (status === "passed") {
    const under = faults.length === 0 ? "without faults" : `through ${plural(faults.length, "fault", "faults")}`;
    const isPerfect = done > 0 && twice + lost === 0;
    if (isPerfect)
      return `No job was done twice${expected === null ? "" : ", and none was lost"}: ${all} jobs, ${under}.`;
    return `Everything held ${under}.`;
  }
  const has = (check: string) => findings.some((finding) => finding.check === check);
  const wrong = [
    has("duplicates") && `${formatNumber(twice)} of ${all} jobs ${twice === 1 ? "was" : "were"} done twice`,
    has("lost work") && lost > 0 && `${formatNumber(lost)} of ${all} jobs ${lost === 1 ? "was" : "were"} never done`,
    (has("recovery") || (has("lost work") && lost === 0)) && "work did not resume",
    has("cluster") && "Redis Cluster refused a command",
    has("check") && "the check failed",
    has("never") && "a worker printed a forbidden line",
    has("answers") && "requests waited too long",
    has("locks") && "a worker deleted the lock of another",
    has("crashes") && "a worker crashed",
    has("producer") && "the producer failed",
  ].filter((text) => typeof text === "string");
  return `${capital(enumerate(wrong))}.`;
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
