import { ATOMIC, IDEMPOTENT, SERIALIZABLE } from "../../harness/contracts/app-scenario.ts";
import { NO_BUSY_LOOP, writeFault } from "../../harness/contracts/command-fault.ts";
import { formatShard } from "../../harness/results/shards.ts";
import type {
  HttpRouteOutcome,
  SimulationCounterexample,
  SimulationResult,
  TimelineEntry,
} from "../../harness/results/simulation-schema.ts";
import type { ReportBlock, ReportDocument, ReportTable, TextTone, VerdictWording } from "../document.ts";
import { formatStackFrame, sourceLocationCell } from "../evidence/source.ts";
import { escapeAndTruncate, formatNumber, formatRunDuration, interruptedHeadline } from "../format.ts";
import { renderSourceExcerpts } from "../html/source.ts";
import { describeParallelism } from "../summary/converge.ts";
import { coverageSection, describeCoverage, describeShallowSearch } from "../summary/coverage.ts";

/** The report on a simulation: its counterexample, or what the search covered. */
export function buildSimulationReport(result: SimulationResult): ReportDocument {
  const { simulation, mode, seed, durationMs, counterexample, further = [] } = result;
  const where = result.isWarm
    ? "on real processes"
    : mode === "real"
      ? "on real processes and a real Redis"
      : "in virtual time";
  return {
    kind: result.isWarm ? "scenario" : "simulation",
    setting: `${escapeAndTruncate(simulation, 200)} ${where}, seed ${seed}, ${describeShards(result)}${formatRunDuration(durationMs)}.`,
    evidence: counterexample ? showFindings([counterexample, ...further], result.isApp) : [],
    overview: result.routes && showRoutes(result.routes),
    hasOwnEvidence: isOfScenario(counterexample, result.isApp),
    sources: counterexample?.sources,
    sections: [coverageSection(describeCoverage(result))],
  };
}

const isOfScenario = (finding: SimulationCounterexample | undefined, isApp = false): boolean =>
  isApp && [SERIALIZABLE, ATOMIC, IDEMPOTENT].includes(finding?.property ?? "");

const GRADE_LABELS: Partial<Record<HttpRouteOutcome["grade"], string>> = {
  "wrong answers": "wrong responses",
  "only an error": "5xx, data correct",
  "left out": "not tested",
  held: "passed",
};

const GRADE_TONES: Record<HttpRouteOutcome["grade"], TextTone> = {
  "wrong data": "bad",
  "wrong answers": "bad",
  "only an error": "strong",
  "left out": "quiet",
  held: "good",
};

/** The table of route outcomes. A racing pair's second route goes in the reason column, so that route names fit on one line. */
function showRoutes(routes: readonly HttpRouteOutcome[]): ReportTable {
  const head = ["route", "result", "why"];
  const rows = routes.map(({ route, grade, detail = "", isPending }) => {
    const [first, second] = route.split(" + ");
    return [
      escapeAndTruncate(second ? `${first} (pair)` : route, 200),
      { text: isPending ? "not yet tested" : (GRADE_LABELS[grade] ?? grade), tone: GRADE_TONES[grade] },
      escapeAndTruncate(second ? `Raced with ${second}. ${detail}` : detail, 400),
    ];
  });
  return { head, rows, align: "llt", narrow: { head, rows, align: "tlt" } };
}

/** How many findings show their full timeline. Later timelines are collapsed, which hides them in the terminal. */
const MOST_OPEN_TIMELINES = 3;

/** Renders a numbered list of findings. Each timeline appears once, even if it violates several properties. */
export function showFindings(findings: readonly SimulationCounterexample[], isApp?: boolean): ReportBlock[] {
  const beginsWithHarm = isOfScenario(findings[0], isApp);
  if (findings.length === 1 && !beginsWithHarm) return counterexampleBlocks(findings[0]!, isApp);
  return findings.flatMap((finding, index): ReportBlock[] => {
    const { property, message, replay } = finding;
    const findFirst = (name: (one: SimulationCounterexample) => string) =>
      findings.findIndex((other) => name(other) === name(finding));
    const [summary, ...evidence] = message.split("\n");
    const isInTable = !beginsWithHarm && findFirst((one) => one.property) === index;
    const sameSchedule = findFirst(nameSchedule);
    function showTimeline(): ReportBlock[] {
      if (sameSchedule < index) return [{ list: [`The schedule is the same as for finding ${sameSchedule + 1}.`] }];
      const blocks = counterexampleBlocks(finding, isApp);
      return beginsWithHarm && index >= MOST_OPEN_TIMELINES ? [{ details: "Its statements", blocks }] : blocks;
    }
    return [
      escapeAndTruncate(
        `Finding ${index + 1} of ${findings.length}${beginsWithHarm ? "" : `, "${property}"`}: ${summary}`,
        1_000,
      ),
      ...(isInTable || evidence.length === 0 ? [] : [{ list: evidence.map((line) => escapeAndTruncate(line, 400)) }]),
      ...showTimeline(),
      ...(index === 0 ? [] : [{ list: [`Rerun: ${replay}`] }]),
    ];
  });
}

const nameSchedule = ({ schedule: { faults, trial, startMs } }: SimulationCounterexample): string =>
  JSON.stringify([faults, trial, startMs]);

function describeShards({ shard, shards }: SimulationResult): string {
  if (shard) return `shard ${formatShard(shard)}, `;
  return shards ? `${describeParallelism({ shards, threads: 0 })}, ` : "";
}

export function simulationVerdict(result: SimulationResult): VerdictWording {
  const { status, statusReason, counterexample, mode } = result;
  if (status === "interrupted") return { word: undefined, headline: interruptedHeadline, reason: statusReason };
  const found = counterexample && mode !== "real" && foundSentences(counterexample, result);
  const reason = (status === "passed" ? describeShallowSearch(result) : found) || undefined;
  const harm =
    isOfScenario(counterexample, result.isApp) && mode === "search"
      ? counterexample!.message.split("\n", 1)[0]
      : undefined;
  const inAll = result.further ? ` There are ${result.further.length + 1} findings in total.` : "";
  return { word: undefined, headline: escapeAndTruncate(harm ?? statusReason, 400) + inAll, reason };
}

export function counterexampleBlocks(
  { property, schedule, steps, timeline, place, sources }: SimulationCounterexample,
  isApp = false,
): ReportBlock[] {
  const faults = describeSteps(steps, schedule, isApp ? property : undefined);
  if (schedule.startMs !== undefined)
    faults.push(`Start: the clocks began at ${new Date(schedule.startMs).toISOString()}.`);
  if (!isApp && schedule.faults.some((fault) => writeFault(fault) !== fault.name))
    faults.push(`The schedule as a fault plan: ${schedule.faults.map(writeFault).join(", ")}`);
  return [
    ...(faults.length > 0 ? [{ list: faults }] : []),
    { table: lanesOf(timeline, place) },
    ...showStacks(timeline),
    { picture: () => renderSourceExcerpts(sources) },
  ];
}

/**
 * Describes the faults or command order that trigger a failure.
 * @param property the violated property, only for `harness app`
 */
function describeSteps(
  steps: readonly string[],
  { faults, trial }: SimulationCounterexample["schedule"],
  property: string | undefined,
): string[] {
  // List no steps if the only fault was an error from an external service. The finding's message already describes it.
  if (property === ATOMIC && steps.length === 0) return [];
  if (property === IDEMPOTENT)
    return ["Fault: the queue delivered the job a second time.", ...steps.map((step) => `Order: ${step}`)];
  if (trial?.[1] === "overtaken")
    return ["This failure needs no fault, only a fast worker.", ...steps.map((step) => `Order: ${step}`)];
  // Describe a race condition's delays as an ordering, not as faults: they only make two requests interleave in a certain way.
  if (property === SERIALIZABLE && faults.every(({ name }) => name === "delay-request"))
    return ["This failure needs no fault, only two concurrent requests.", ...steps.map((step) => `Order: ${step}`)];
  return steps.length === 0
    ? ["This failure occurs without any injected fault."]
    : steps.map((step) => `Fault: ${step}`);
}

/** Lists each distinct stack trace once, so that a crash loop does not repeat it. */
function showStacks(timeline: readonly TimelineEntry[]): ReportBlock[] {
  const crashes = new Map(timeline.map((entry) => [JSON.stringify(entry.stack ?? []), entry]));
  return [...crashes.values()].flatMap(({ kind, process, text, stack = [] }): ReportBlock[] => {
    if (stack.length === 0) return [];
    const title = kind === "violation" ? "The stack of the error:" : `${process} ${text}`;
    return [{ list: [title, ...stack.map(formatStackFrame)] }];
  });
}

function foundSentences(
  { property, foundAfter, needsExactTiming, test }: SimulationCounterexample,
  { shards, isWarm }: SimulationResult,
): string {
  return [
    foundAfter &&
      `Found by schedule ${formatNumber(foundAfter)}${shards ? " of a shard" : ""}, and confirmed ${isWarm ? "by repeating it" : "in a fresh process"}.`,
    needsExactTiming
      ? "This failure needs exact timing, so a replay with --real may miss it."
      : property !== NO_BUSY_LOOP && !isWarm && "Add --real to replay it on real servers.",
    test && `The run's folder has a regression test, ${test}.`,
  ]
    .filter(Boolean)
    .join(" ");
}

const MARKS: Record<TimelineEntry["kind"], { sign: string; tone: TextTone }> = {
  command: { sign: "", tone: "plain" },
  reply: { sign: "← ", tone: "plain" },
  output: { sign: "» ", tone: "strong" },
  fault: { sign: "! ", tone: "bad" },
  life: { sign: "· ", tone: "quiet" },
  violation: { sign: "✗ ", tone: "bad" },
};

const findMark = ({ kind, fault }: TimelineEntry) => MARKS[fault === undefined ? kind : "fault"];

function textOf(entry: TimelineEntry): string {
  const { text, reply, isSentAgain, fault } = entry;
  const command = `${text}${reply === undefined ? "" : ` → ${reply}`}${isSentAgain ? " (sent again)" : ""}`;
  return escapeAndTruncate(`${findMark(entry).sign}${command}${fault === undefined ? "" : `: ${fault}`}`, 400);
}

const timeOf = ({ atMs }: TimelineEntry): string => `${(atMs / 1_000).toFixed(3)} s`;

/**
 * The timeline as a table with a column per process. A violation detected by the simulation's own code goes in the last active
 * process's column.
 */
function lanesOf(timeline: readonly TimelineEntry[], place: string | undefined): ReportTable {
  const acting = timeline.filter(({ kind }) => kind !== "violation");
  const lanes = [...new Set((acting.length > 0 ? acting : timeline).map(({ process }) => process))];
  lanes.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const rows = timeline.map((entry) => {
    const isViolation = entry.kind === "violation";
    return {
      time: `${entry.skipped ? "… " : ""}${timeOf(entry)}`,
      lane: isViolation && !lanes.includes(entry.process) ? acting.at(-1)?.process : entry.process,
      process: escapeAndTruncate(entry.process, 40),
      cell: { text: isViolation ? "✗ violated" : textOf(entry), tone: findMark(entry).tone },
      line: sourceLocationCell(isViolation ? place : entry.place),
    };
  });
  // Leave the "line" column's heading empty if there are no source locations, as with a service that is not written in JavaScript.
  const lineHead = timeline.some((entry) => entry.place) || place ? "line" : "";
  return {
    head: ["", ...lanes.map((name) => escapeAndTruncate(name, 40)), lineHead],
    align: `r${"t".repeat(lanes.length)}l`,
    rows: rows.map(({ time, lane, cell, line }) => [time, ...lanes.map((name) => (name === lane ? cell : "")), line]),
    narrow: {
      head: ["", "process", "event", lineHead],
      align: "rltl",
      rows: rows.map(({ time, process, cell, line }) => [time, process, cell, line]),
    },
  };
}

/** A whole timeline, one line for each entry and for each frame of a stack. */
export const timelineText = (entries: readonly TimelineEntry[]): string =>
  entries
    .map((entry) => {
      const { process, place, stack = [] } = entry;
      const line = `${timeOf(entry).padStart(12)}  ${process.padEnd(12)}  ${textOf(entry)}`;
      const frames = stack.map((frame) => `${" ".repeat(32)}${formatStackFrame(frame)}\n`);
      return `${line}${place ? `  (${escapeAndTruncate(place, 400)})` : ""}\n${frames.join("")}`;
    })
    .join("");
