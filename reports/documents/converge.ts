import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { elideCommonPrefix } from "../../harness/results/common-start.ts";
import { keepFirstFailurePerCause } from "../../harness/results/converge-causes.ts";
import type {
  ConvergeCrdt,
  ConvergeFailure,
  ConvergeResult,
  ConvergeStep,
} from "../../harness/results/converge-schema.ts";
import { isCounterexampleAccepted } from "../../harness/results/known.ts";
import { addCountsByName } from "../../harness/statistics/sums.ts";
import type {
  DisplayedFailureCause,
  ReportBlock,
  ReportDocument,
  ReportSection,
  ReportTable,
  TableCell,
  TerminalStyles,
} from "../document.ts";
import { groupFindingsByCause } from "../evidence/describe.ts";
import { escapeAndTruncate, formatDuration, formatNumber, MISSING_VALUE_DASH, plural } from "../format.ts";
import { countBarChart } from "../html/charts/bars.ts";
import { html, type Markup, sanitizeName, truncateChartLabel } from "../html/markup.ts";
import {
  type CrdtCounterexample,
  changesOfStep,
  clockLabel,
  collapseRepeatedSteps,
  counterexamplesOf,
  crdtVerdict,
  type DisplayedScheduleStep,
  describeConvergenceTimes,
  describeConvergeSetup,
  describeCoverageGaps,
  describeDifferences,
  describeExhaustiveCoverage,
  describeFailureWithCause,
  describeFinalStateFailure,
  describeLargestSchedules,
  describeShrinking,
  describeWriteWaits,
  formatFailedOracleCounts,
  formatReplicaValue,
  listMessageArrows,
  type MessageArrow,
  oracleTitle,
  pickFeaturedCounterexample,
  regionIdsOf,
} from "../summary/converge.ts";
import { padEnd, terminalWidthOf, wrapParagraph } from "../terminal/text.ts";
import { summariseConvergence } from "./converge-summary.ts";

/** The report of `harness converge`: what ran, the counterexamples, and what the schedules contained. */
export function buildConvergeReport(result: ConvergeResult): ReportDocument {
  const { crdts } = result;
  const worst = pickFeaturedCounterexample(result);
  const mutants = crdts.filter(({ mutant }) => mutant !== undefined);
  const others = crdts.filter(({ mutant }) => mutant === undefined);
  const examples = counterexamplesOf(others);
  const isOther = ({ failure }: CrdtCounterexample) => failure !== worst?.failure;
  const isKnown = ({ crdt, failure }: CrdtCounterexample): boolean =>
    isCounterexampleAccepted(result, crdt.name, failure);
  const distinct = examples.first.filter(isOther);
  return {
    kind: "convergence report",
    setting: describeConvergeSetup(result),
    evidence: worst ? [{ causes: [presentCounterexample(worst)] }] : [],
    causes: others
      .flatMap((crdt) =>
        keepFirstFailurePerCause(crdt.failures).map((failure) => presentCounterexample({ crdt, failure })),
      )
      .map(({ id: _, ...cause }) => cause),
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
      ...agreementSections(result),
      {
        id: "examples",
        title: worst ? "Other counterexamples" : "Counterexamples",
        lead: "Each counterexample was shrunk as far as time allowed.",
        blocks: [
          { causes: distinct.filter((one) => !isKnown(one)).map(presentCounterexample) },
          ...folded("Known findings", distinct.filter(isKnown)),
          ...folded("More of the same kinds", examples.others.filter(isOther)),
          ...folded("How the deliberately broken data types were detected", counterexamplesOf(mutants).first),
        ],
      },
      { id: "coverage", title: "Coverage", blocks: coverage(result) },
    ],
  };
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
    align: "lrr",
    rows: faults.map((each) => [escapeAndTruncate(each.fault, 60), cell(each.baseline), cell(each.subject)]),
  };
  const steps = example?.steps.map(({ text }, at) => `${at + 1}. ${escapeAndTruncate(text, 200)}`) ?? [];
  const story: ReportBlock[] = example
    ? [
        `This counterexample shows the baseline, ${escapeAndTruncate(rows, 60)}, not ${escapeAndTruncate(crdt.name, 60)}. One replica's row overwrites every field of the other's:`,
        {
          picture: () => spaceTime(example, regionIdsOf(crdt, example)),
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

const folded = (details: string, examples: readonly CrdtCounterexample[]): ReportBlock[] =>
  examples.length === 0 ? [] : [{ details, blocks: [{ causes: examples.map(presentCounterexample) }] }];

/**
 * Converts a CRDT counterexample to the form in which reports show a finding. Its timeline has schedule steps instead of history
 * events.
 */
export function presentCounterexample({ crdt, failure }: CrdtCounterexample): DisplayedFailureCause {
  const { oracle, index, seed, replay } = failure;
  // Failed schedules are counted per check, not per defect, so show the count only if the check found a single defect.
  const isOnlyCause = counterexamplesOf([crdt]).first.filter((other) => other.failure.oracle === oracle).length <= 1;
  const finding = {
    check: oracle,
    class: oracleTitle(oracle),
    arm: crdt.name,
    count: isOnlyCause ? (crdt.failed[oracle] ?? 1) : 1,
    message: describeFailureWithCause({ crdt, failure }),
    evidence: [],
  };
  return {
    ...groupFindingsByCause([finding])[0]!,
    fix: diagnose(failure, crdt.regionIds)?.fix,
    id: anchorOf(crdt, crdt.failures.indexOf(failure)),
    replay,
    ...(failure.steps.length === 0
      ? {}
      : {
          steps: [
            `Found in schedule ${formatNumber(index)} of seed ${seed}, ${describeShrinking(failure)}.${describeStepCount(failure)}`,
          ],
          example: {
            picture: () => spaceTime(failure, regionIdsOf(crdt, failure)),
            lines: (paint, width) => exampleLines(crdt, failure, paint, width),
          },
        }),
  };
}

/** Explains why a timeline has more steps than events: one event can take several steps, and the final sync adds more. */
const describeStepCount = ({ steps, eventsAfter }: ConvergeFailure): string =>
  steps.length > eventsAfter
    ? ` Including message deliveries and the final sync, the timeline has ${formatNumber(steps.length)} steps.`
    : "";

const anchorOf = ({ name }: ConvergeCrdt, index: number): string =>
  `counterexample-${name.replace(/[^a-zA-Z0-9-]+/g, "-").slice(0, 60)}${index > 0 ? `-${index + 1}` : ""}`;

const typeTable = (crdts: readonly ConvergeCrdt[], { status }: ConvergeResult): ReportTable => ({
  head: ["Data type", "Verdict", "Schedules", "Events", "Schedules/s", "Time", "Found"],
  align: "llrrrrt",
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
  align: "lltrr",
  rows: crdts.map((crdt) => {
    const { name, mutant, failures, schedules } = crdt;
    const shouldBe = (mutant?.caughtBy ?? []).map((oracle) => escapeAndTruncate(oracle, 60)).join(" or ");
    return [
      {
        text: escapeAndTruncate(name, 60),
        small: escapeAndTruncate(mutant?.wrongThought ?? "", 300),
        href: failures.length > 0 ? anchorOf(crdt, 0) : undefined,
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

type Counted = Pick<ConvergeCrdt, "name" | "sometimes" | "histogram">;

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
function countsOf({ name, sometimes, histogram }: Counted, index: number): ReportBlock[] {
  const met = Object.entries(sometimes);
  const kinds = Object.entries(histogram).map(([kind, count]) => [kindWords[kind] ?? kind, count] as const);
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

const maxSteps = 30;
/**
 * The maximum number of steps to print for an application's counterexample. Each takes about two lines, because it shows a message
 * or a change.
 */
const MAX_APPLICATION_STEPS = 16;
/** If an application's steps take more lines than this, messages are printed without their content, the least telling first. */
const MAX_APPLICATION_LINES = 27;
const MAX_DIFFERENCES_SHOWN = 4;
const ROUTINE_STEP_KINDS: ReadonlySet<string> = new Set(["send", "deliver", "exchange", "timer"]);

/**
 * Selects about `maxSteps` counterexample steps to display. For an application, routine messages are dropped before
 * actions and faults.
 */
function chooseSteps(failure: ConvergeFailure, all: readonly DisplayedScheduleStep[]): DisplayedScheduleStep[] {
  const routine = all.filter(
    ({ step, index }) =>
      ROUTINE_STEP_KINDS.has(step.kind) && !step.refused && !step.isEvidence && index !== failure.failedAt,
  );
  if (!failure.needs || all.length - routine.length > maxSteps) return all.slice(-maxSteps);
  const changesView = ({ index }: DisplayedScheduleStep): number => Number(changesOfStep(failure, index).length > 0);
  const omitted = routine
    .sort((a, b) => changesView(a) - changesView(b) || a.index - b.index)
    .slice(0, Math.max(0, all.length - MAX_APPLICATION_STEPS));
  return all.filter((each) => !omitted.includes(each));
}

/** The steps of a counterexample as text, with a column for each replica. The failed step is marked. */
function exampleLines(crdt: ConvergeCrdt, failure: ConvergeFailure, paint: TerminalStyles, width: number): string[] {
  const ids = regionIdsOf(crdt, failure).map((id) => escapeAndTruncate(id, 20));
  const laneWidth = Math.max(4, ...ids.map(terminalWidthOf)) + 2;
  const all = collapseRepeatedSteps(failure);
  const chosen = chooseSteps(failure, all);
  const left = all.length - chosen.length;
  const indent = " ".repeat(8 + ids.length * laneWidth + 1);
  const formatStep = ({ step, index }: DisplayedScheduleStep, hasContent = true): string => {
    const sign = index === failure.failedAt ? paint.tone("bad", "✗") : "●";
    const lanes = ids.map((_, lane) => padEnd(lane === step.region ? sign : paint.quiet("│"), laneWidth));
    const refused = step.refused === undefined ? "" : `refused: ${escapeAndTruncate(step.refused, 60)}`;
    const text = [escapeAndTruncate(step.text, 200), refused, clockLabel(step)]
      .filter((fact) => fact !== "")
      .join("  ");
    const changes = describeChanges(failure, index).map((line) => paint.quiet(indent + line));
    const lead = `    ${String(index + 1).padStart(3)} ${lanes.join("")} `;
    const content =
      step.content === undefined || !hasContent
        ? []
        : [
            paint.quiet(
              wrapParagraph(escapeAndTruncate(step.content, failure.needs ? 350 : 220), width, indent, indent),
            ),
          ];
    return [wrapParagraph(text, width, indent, lead), ...content, ...changes].join("\n");
  };
  const lines = chosen.map((each) => formatStep(each));
  const weigh = ({ step, index }: DisplayedScheduleStep): number =>
    index === failure.failedAt || step.refused ? 2 : Number(step.isEvidence === true);
  for (const each of failure.needs ? chosen.toSorted((a, b) => weigh(a) - weigh(b)) : []) {
    if (lines.join("\n").split("\n").length <= MAX_APPLICATION_LINES) break;
    lines[chosen.indexOf(each)] = formatStep(each, false);
  }
  if (
    failure.failedAt >= failure.steps.length &&
    failure.steps.some(({ kind, received }) => kind === "exchange" && received)
  ) {
    const lanes = ids.map((_, lane) =>
      padEnd(lane === failure.region ? paint.tone("bad", "✗") : paint.quiet("│"), laneWidth),
    );
    lines.push(wrapParagraph(describeFinalStateFailure(failure, ids), width, indent, `        ${lanes.join("")} `));
  }
  if (failure.failedAt >= failure.steps.length) {
    const differences = describeDifferences(failure, ids).slice(0, MAX_DIFFERENCES_SHOWN);
    lines.push(...differences.map((line) => wrapParagraph(line, width, indent, indent)));
  }
  return [
    `        ${ids.map((id) => padEnd(id, laneWidth)).join("")}`.trimEnd(),
    ...(left > 0
      ? [paint.quiet(`    ... ${formatNumber(left)} ${failure.needs ? "omitted" : "earlier"} steps are in the report`)]
      : []),
    ...lines,
  ];
}

const maxDrawnSteps = 60;
const maxChanges = 2;
const rowHeight = 62;
const LONGEST_LANE_NAME = 14;
/** The vertical offset, in px, from the top of a diagram row to the middle of its first line of text. */
const rowMiddle = 14;
const headHeight = 26;
const regionColours = ["s1", "s-control", "s2", "s3", "s4", "s5", "s6"] as const;

interface Layout {
  x(region: number): number;
  y(row: number): number;
}

/**
 * Draws a counterexample as a space-time diagram, with regions as vertical lines and messages as arrows. Each step is
 * labelled with its changes. Regions and events without any effect are omitted.
 */
function spaceTime(failure: ConvergeFailure, regionIds: readonly string[]): Markup {
  const rows = collapseRepeatedSteps(failure)
    .filter(({ step, index }) => index === failure.failedAt || !step.text.startsWith("nothing to do"))
    .slice(0, maxDrawnSteps);
  const regions = touchedRegions(rows, failure.region);
  const atEnd = failure.failedAt >= failure.steps.length;
  const count = rows.length + (atEnd ? 1 : 0);
  const nameOf = (region: number) => truncateChartLabel(regionIds[region] ?? String(region), LONGEST_LANE_NAME);
  // Make each region's column wide enough for its name, at about 7 px per character.
  const laneWidth = Math.max(50, ...regions.map((region) => 8 + 7 * nameOf(region).length));
  const layout: Layout = {
    x: (region) => 1 + (regions.indexOf(region) + 0.5) * laneWidth,
    y: (row) => headHeight + row * rowHeight + rowMiddle,
  };
  const [width, height] = [2 + regions.length * laneWidth, headHeight + count * rowHeight];
  const lanes = regions.map(
    (region) =>
      html`<g class="${colour(region)}"><line class="region-line" x1="${layout.x(region)}" x2="${layout.x(region)}" y1="${headHeight - 6}" y2="${height}"/><text class="label strong on" x="${layout.x(region)}" y="12" text-anchor="middle">${nameOf(region)}</text></g>`,
  );
  const rowOf = new Map(rows.map(({ index }, row) => [index, row]));
  const arrows = listMessageArrows(failure).map((arrow) => drawArrow(arrow, layout, rowOf));
  const marks = rows.map(({ step, index }, row) => drawMark(step, layout, row, index === failure.failedAt));
  const end =
    atEnd && regions.map((region) => faultMark(layout.x(region), layout.y(rows.length), region !== failure.region));
  const items = rows.map((row, place) => stepItem(failure, row, place + 1));
  const last =
    atEnd && html`<li class="faulty">${expectation(failure, describeFinalStateFailure(failure, regionIds))}</li>`;
  const left = failure.steps.length - (rows.at(-1)?.index ?? 0) - 1;
  return html`<div class="steps"><svg width="${width}" height="${height}" role="img" aria-label="Space-time diagram of the steps">${lanes}${arrows}${marks}${end}</svg><ol>${items}${last}</ol></div>${rows.length === maxDrawnSteps && left > 0 && html`<p class="small quiet">${left} more steps are in the result file.</p>`}`;
}

function touchedRegions(rows: readonly DisplayedScheduleStep[], failed: number): number[] {
  const touched = rows.flatMap(({ step: { region, peer, sent = [], received } }) => [
    region,
    ...(peer === undefined ? [] : [peer]),
    ...[...sent, ...(received === undefined ? [] : [received])].flatMap(({ from, to }) => [from, to]),
  ]);
  return [...new Set([...touched, failed])].sort((a, b) => a - b);
}

const MAX_CHANGES_IN_TERMINAL = 2;

function describeChanges(failure: ConvergeFailure, index: number): string[] {
  const lines = changesOfStep(failure, index).map(
    ({ place, before, after }) =>
      `${escapeAndTruncate(place || "value", 40)}: ${formatReplicaValue(before)} → ${formatReplicaValue(after)}`,
  );
  return lines.length > MAX_CHANGES_IN_TERMINAL ? [...lines.slice(0, MAX_CHANGES_IN_TERMINAL), "…"] : lines;
}

function stepItem(failure: ConvergeFailure, { step, index }: DisplayedScheduleStep, number: number): Markup {
  const clock = clockLabel(step);
  const refused =
    step.refused !== undefined && html` <span class="quiet">refused: ${sanitizeName(step.refused)}</span>`;
  const text = html`<span class="n">${number}</span> ${sanitizeName(step.text, 160)}${clock !== "" && html` <span class="quiet">${clock}</span>`}${refused}${step.content !== undefined && html` <code class="quiet">${sanitizeName(step.content, 90)}</code>`}`;
  if (index === failure.failedAt) return html`<li class="faulty" data-n="${number}">${expectation(failure, text)}</li>`;
  const changes = changesOfStep(failure, index).slice(0, maxChanges);
  return html`<li data-n="${number}">${text}${changes.map(({ place, before, after }) => html`<br><code class="change">${sanitizeName(place === "" ? "value" : place, 40)}: ${before !== undefined && html`<del>${formatReplicaValue(before)}</del> → `}<ins>${formatReplicaValue(after)}</ins></code>`)}</li>`;
}

function expectation(failure: ConvergeFailure, text: Markup | string): Markup {
  const [expected, actual] = elideCommonPrefix(failure.expected, failure.actual, 200);
  return html`${text}<br><code class="change"><span class="good">expected: ${sanitizeName(expected, 200)}</span><br><span class="bad">shown: ${sanitizeName(actual, 200)}</span></code>`;
}

function drawMark(step: ConvergeStep, { x, y }: Layout, row: number, faulty: boolean): Markup {
  const [px, py] = [x(step.region), y(row)];
  const link =
    step.peer !== undefined &&
    html`<line class="link-${step.kind === "heal" ? "healed" : "cut"}" x1="${px}" x2="${x(step.peer)}" y1="${py}" y2="${py}"/>`;
  const shape = faulty ? faultMark(px, py) : html`<g class="${colour(step.region)}">${shapeOf(step.kind, px, py)}</g>`;
  return html`<g data-n="${row + 1}">${link}${shape}</g>`;
}

const faultMark = (x: number, y: number, isCorrect = false): Markup =>
  isCorrect
    ? html`<circle class="ring" cx="${x}" cy="${y}" r="5"/>`
    : html`<circle class="faulty-ring" cx="${x}" cy="${y}" r="10"/><path class="faulty-cross" d="M${x - 4} ${y - 4}l8 8M${x + 4} ${y - 4}l-8 8"/>`;

/**
 * Draws a step's marker in the diagram: a dot for an operation, a ring for a message, and a square for anything else, such as a
 * crash.
 */
function shapeOf(kind: string, x: number, y: number): Markup {
  if (kind === "lose") return html``;
  if (kind === "operation") return html`<circle class="dot" cx="${x}" cy="${y}" r="6"/>`;
  if (/^(send|deliver|again|forward|exchange)$/.test(kind))
    return html`<circle class="ring" cx="${x}" cy="${y}" r="5"/>`;
  return html`<rect class="ring" x="${x - 5}" y="${y - 5}" width="10" height="10" rx="1.5"/>`;
}

function drawArrow({ from, to, target }: MessageArrow, { x, y }: Layout, rowOf: ReadonlyMap<number, number>): Markup {
  const [start, stop] = [rowOf.get(from.step), to && rowOf.get(to.step)];
  if (start === undefined || (to !== undefined && stop === undefined)) return html``;
  const [x1, y1] = [x(from.region), y(start)];
  const end =
    to === undefined || stop === undefined ? { x: (x1 + x(target)) / 2, y: y1 + 16 } : { x: x(to.region), y: y(stop) };
  const length = Math.hypot(end.x - x1, end.y - y1);
  if (length < 1) return html``;
  const [ux, uy] = [(end.x - x1) / length, (end.y - y1) / length];
  const lost = to?.lost === true;
  const gap = to === undefined ? 0 : lost ? length * 0.3 : 8;
  const [x2, y2] = [end.x - ux * gap, end.y - uy * gap];
  const head = lost
    ? html`<path class="message-lost" d="M${x2 - 5} ${y2 - 5}l10 10M${x2 + 5} ${y2 - 5}l-10 10"/>`
    : to !== undefined &&
      html`<path class="message-head" d="M${x2} ${y2}l${-8 * ux + 4 * uy} ${-8 * uy - 4 * ux}l${-8 * uy} ${8 * ux}Z"/>`;
  return html`<path class="message${(lost || to === undefined) && " open"}" d="M${x1 + ux * 6} ${y1 + uy * 6}L${x2} ${y2}"/>${head}`;
}

function colour(region: number): string {
  return regionColours[region % regionColours.length] ?? "s1";
}
