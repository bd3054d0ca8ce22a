import type { ConvergeCrdt, ConvergeResult } from "../../harness/results/converge-schema.ts";
import { addCountsByName } from "../../harness/statistics/sums.ts";
import { anchorOfCounterexample, describeCounterexample } from "../defects/converge.ts";
import { listDefects } from "../defects/list.ts";
import type { ReportBlock, ReportDocument, ReportSection, ReportTable, TableCell } from "../document.ts";
import { escapeAndTruncate, formatDuration, formatNumber, MISSING_VALUE_DASH, plural } from "../format.ts";
import { countBarChart } from "../html/charts/bars.ts";
import { drawSpaceTime } from "../html/charts/space-time.ts";
import { assertionTable } from "../summary/assertions.ts";
import {
  crdtVerdict,
  describeConvergenceTimes,
  describeConvergeSetup,
  describeCoverageGaps,
  describeExhaustiveCoverage,
  describeLargestSchedules,
  describeWriteWaits,
  formatFailedOracleCounts,
  regionIdsOf,
} from "../summary/converge.ts";
import { costSections } from "./converge-costs.ts";
import { summariseConvergence } from "./converge-summary.ts";

/** The report of `harness converge`: what ran, the counterexamples, and what the schedules contained. */
export function buildConvergeReport(result: ConvergeResult): ReportDocument {
  const { crdts } = result;
  const mutants = crdts.filter(({ mutant }) => mutant !== undefined);
  const others = crdts.filter(({ mutant }) => mutant === undefined);
  const detected = mutants.flatMap((crdt) =>
    crdt.failures.slice(0, 1).map((failure) => describeCounterexample({ crdt, failure })),
  );
  return {
    kind: "convergence report",
    setting: describeConvergeSetup(result),
    evidence: [],
    overview: assertionTable(result),
    terminalSummary: summariseConvergence(result),
    sections: [
      ...baselineSections(result),
      {
        id: "types",
        title: "Data types",
        blocks: [
          ...(others.length > 0 ? [{ table: typeTable(others, result) }] : []),
          ...(mutants.length > 0 ? [{ table: mutantTable(mutants) }] : []),
          { list: describeWriteWaits(result) },
        ],
      },
      ...costSections(result),
      ...agreementSections(result),
      {
        id: "examples",
        title: "Counterexamples",
        notInTerminal: detected.length === 0,
        blocks:
          detected.length === 0
            ? linkCounterexamples(result)
            : [{ details: "How the deliberately broken data types were detected", blocks: [{ defects: detected }] }],
      },
      { id: "coverage", title: "Coverage", blocks: coverage(result) },
    ],
  };
}

function linkCounterexamples(result: ConvergeResult): ReportBlock[] {
  const rows = listDefects(result).flatMap(({ number, title, subject, steps, types = [] }): TableCell[][] => {
    const crdt = result.crdts.find(({ name }) => name === subject) ?? result.crdts[0];
    if (!crdt || !types[0]) return [];
    const link = { text: `${number}) ${escapeAndTruncate(title, 200)}`, href: `defect-${number}` };
    const failed = `${formatNumber(types[0].count)} of ${formatNumber(crdt.schedules)}`;
    return [[link, escapeAndTruncate(crdt.name, 60), formatNumber(steps.length), failed]];
  });
  const head = ["Defect", "Data type", "Steps", "Schedules that failed this check"];
  return rows.length === 0 ? [] : [{ table: { head, align: ["text", "left", "right", "right"], rows } }];
}

function agreementSections(result: ConvergeResult): ReportSection[] {
  const sentences = describeConvergenceTimes(result);
  if (sentences.length === 0) return [];
  const note = "In a round, each replica syncs once with each peer, and its timers fire. Messages take no time.";
  const charts = result.crdts.slice(0, maxCharts).flatMap(({ name, agreement }, index): ReportBlock[] => {
    const counts = Object.entries(agreement?.schedulesByRounds ?? {}).map(
      ([rounds, schedules]) => [plural(Number(rounds), "round"), schedules] as const,
    );
    const title = `${escapeAndTruncate(name, 60)}: schedules by the number of sync rounds needed to converge`;
    return agreement ? [{ picture: () => countBarChart(`agreement-${index}`, title, note, counts) }] : [];
  });
  return [{ id: "agreement", title: "Time to agree", blocks: [{ list: sentences }, ...charts] }];
}

function baselineSections({ baseline, crdts: [crdt] }: ConvergeResult): ReportSection[] {
  if (baseline === undefined || crdt === undefined) return [];
  const { name: rows, schedules, writes, faults, example } = baseline;
  const cell = (lost: number): TableCell => ({ text: formatNumber(lost), tone: lost > 0 ? "bad" : "good" });
  const table: ReportTable = {
    head: ["Fault", `Last writer wins (${escapeAndTruncate(rows, 60)})`, `CRDT (${escapeAndTruncate(crdt.name, 60)})`],
    align: ["left", "right", "right"],
    rows: faults.map((each) => [escapeAndTruncate(each.fault, 60), cell(each.baseline), cell(each.subject)]),
  };
  const steps = example?.steps.map(({ text }, at) => `${at + 1}. ${escapeAndTruncate(text, 200)}`) ?? [];
  const story: ReportBlock[] = example
    ? [
        `This counterexample shows the baseline, ${escapeAndTruncate(rows, 60)}, not ${escapeAndTruncate(crdt.name, 60)}. One replica's row overwrites every field of the other's:`,
        {
          picture: () => drawSpaceTime(example, regionIdsOf(crdt, example)),
          instead: {
            list: [
              ...steps,
              `Expected: ${escapeAndTruncate(example.expected, 200)}. Shown: ${escapeAndTruncate(example.actual, 200)}.`,
            ],
          },
        },
      ]
    : [];
  const lead = `For each fault, both data types ran the same ${plural(schedules, "schedule")} of ${plural(writes, "write")}.`;
  return [{ id: "baseline", title: "Schedules that lost an update", lead, blocks: [{ table }, ...story] }];
}

const typeTable = (crdts: readonly ConvergeCrdt[], { status }: ConvergeResult): ReportTable => ({
  head: ["Data type", "Verdict", "Schedules", "Events", "Schedules/s", "Time", "Found"],
  align: ["left", "left", "right", "right", "right", "right", "text"],
  rows: crdts.map((crdt) => [
    escapeAndTruncate(crdt.name, 60),
    crdtVerdict(crdt) === "held" && (status === "interrupted" || status === "unknown")
      ? "? no failure yet"
      : verdictCell(crdt),
    formatNumber(crdt.schedules),
    formatNumber(crdt.events),
    formatNumber(crdt.schedulesPerSecond),
    formatDuration(crdt.elapsedMs),
    formatFailedOracleCounts(crdt),
  ]),
});

/** The table of the data types that are broken on purpose. */
const mutantTable = (crdts: readonly ConvergeCrdt[]): ReportTable => ({
  head: ["Broken on purpose", "Verdict", "Oracle", "Schedules until found", "Shrunk to"],
  align: ["left", "left", "text", "right", "right"],
  rows: crdts.map((crdt) => {
    const { name, mutant, failures, schedules } = crdt;
    const shouldBe = (mutant?.caughtBy ?? []).map((oracle) => escapeAndTruncate(oracle, 60)).join(" or ");
    return [
      {
        text: escapeAndTruncate(name, 60),
        small: escapeAndTruncate(mutant?.wrongThought ?? "", 300),
        href: failures.length > 0 ? anchorOfCounterexample(crdt, 0) : undefined,
      },
      verdictCell(crdt),
      mutant?.killed === false
        ? `${MISSING_VALUE_DASH} (should be ${shouldBe})`
        : escapeAndTruncate(mutant?.oracle ?? MISSING_VALUE_DASH, 60),
      formatNumber(mutant?.schedulesUntilFound ?? schedules),
      mutant?.shrunkTo == null ? MISSING_VALUE_DASH : plural(mutant.shrunkTo, "event"),
    ];
  }),
});

const VERDICT_WORDS = { held: "passed", broke: "failed", killed: "killed", survived: "survived" } as const;

function verdictCell(crdt: ConvergeCrdt): TableCell {
  const verdict = crdtVerdict(crdt);
  const isGood = verdict === "held" || verdict === "killed";
  return { text: `${isGood ? "✓" : "✗"} ${VERDICT_WORDS[verdict]}`, tone: isGood ? "good" : "bad" };
}

const maxCharts = 6;

type Counted = Pick<ConvergeCrdt, "name" | "sometimes" | "histogram" | "evidence">;

function coverage(result: ConvergeResult): ReportBlock[] {
  const { crdts, oracles } = result;
  const shown = crdts.filter(({ mutant }) => mutant === undefined);
  const all: readonly Counted[] = shown.length > 0 ? shown : [together(crdts)];
  const left = all.length - maxCharts;
  return [
    {
      list: [
        ...describeExhaustiveCoverage(result),
        ...describeLargestSchedules(result),
        ...describeCoverageGaps(result),
      ],
    },
    ...all.slice(0, maxCharts).flatMap((crdt, index): ReportBlock[] => {
      const counts = countsOf(crdt, index);
      return index === 0 ? counts : [{ details: `Coverage of ${escapeAndTruncate(crdt.name, 60)}`, blocks: counts }];
    }),
    ...(left > 0 ? [{ details: "More", blocks: [`The coverage of ${left} more data types is in result.json.`] }] : []),
    ...(oracles.length > 0 ? [{ details: "Oracles", blocks: [{ list: oracles }] }] : []),
  ];
}

/** Coverage charts for the HTML report. Other formats list only the situations that never occurred. */
function countsOf({ name, sometimes, histogram, evidence }: Counted, index: number): ReportBlock[] {
  const met = Object.entries(sometimes);
  const isPossible = ([kind]: [string, number]) => !(evidence?.actions && ADAPTER_EVENTS.includes(kind));
  const kinds = Object.entries(histogram)
    .filter(isPossible)
    .map(([kind, count]) => [kindWords[kind] ?? kind, count] as const);
  const block = (
    id: string,
    title: string,
    note: string,
    counts: readonly (readonly [string, number])[],
  ): ReportBlock => ({
    picture: () => countBarChart(`${id}-${index}`, `${escapeAndTruncate(name, 60)}: ${title}`, note, counts),
  });
  return [
    block("sometimes", "situations met", "A pass does not cover situations that never occurred.", met),
    block(
      "kinds",
      "events by kind",
      "The events in the schedules. “Nothing to do” counts events that had no effect, such as a delivery with no pending message.",
      kinds,
    ),
  ];
}

/** An application does these itself, if at all, so Holdfast cannot count them. */
const ADAPTER_EVENTS = ["amnesia", "collect", "forward", "copy"];

const kindWords: Readonly<Record<string, string>> = {
  operation: "an operation of the data type",
  clock: "a wall clock jump",
  send: "a message sent",
  deliver: "a message delivered",
  again: "a message delivered again, or late",
  lose: "a message lost",
  cut: "a link broken",
  heal: "a link healed",
  restart: "a restart from saved state",
  amnesia: "a loss of everything",
  collect: "a collection of garbage",
  forward: "a message relayed by a third region",
  backup: "a backup made",
  restore: "a restore from an old backup",
  copy: "a saved state loaded under a new replica id",
};

function together(crdts: readonly ConvergeCrdt[]): Counted {
  const sum = (counts: "sometimes" | "histogram") => addCountsByName(crdts.map((crdt) => crdt[counts]));
  return { name: "All together", sometimes: sum("sometimes"), histogram: sum("histogram") };
}
