import {
  COMMAND_FAULTS,
  NO_BUSY_LOOP,
  nameFault,
  SEARCH_FAULTS,
  writeFault,
} from "../../harness/contracts/command-fault.ts";
import { shardText } from "../../harness/results/shards.ts";
import type {
  SimulationCounterexample,
  SimulationResult,
  TimelineEntry,
} from "../../harness/results/simulation-schema.ts";
import type { Block, ReportDocument, SpokenVerdict, Table, Tone } from "../document.ts";
import { formatFrame, showPlace } from "../evidence/source.ts";
import { enumerate, formatLength, formatNumber, interruptedHeadline, plural, visible } from "../format.ts";
import { drawSources } from "../html/source.ts";
import { whoRan } from "../summary/converge.ts";

/** The report on a simulation: its counterexample, or what the search covered. */
export function simulationDocument(result: SimulationResult): ReportDocument {
  const { simulation, mode, seed, durationMs, counterexample, further = [] } = result;
  const where = mode === "real" ? "on real processes and a real Redis" : "in virtual time";
  return {
    kind: "simulation",
    setting: `${visible(simulation, 200)} ${where}, seed ${seed}, ${describeShards(result)}${formatLength(durationMs)}.`,
    evidence: counterexample ? showFindings([counterexample, ...further], result.isApp) : [],
    sources: counterexample?.sources,
    sections: [],
  };
}

/** Several findings get numbers. One schedule may break several properties, and its timeline is shown once. */
function showFindings(findings: readonly SimulationCounterexample[], isApp?: boolean): Block[] {
  if (findings.length === 1) return counterexampleBlocks(findings[0]!, isApp);
  const nameSchedule = ({ schedule: { faults, trial, startMs } }: SimulationCounterexample) =>
    JSON.stringify([faults, trial, startMs]);
  return findings.flatMap((finding, index): Block[] => {
    const { property, message, replay } = finding;
    const first = findings.findIndex((other) => nameSchedule(other) === nameSchedule(finding));
    const isInTable = findings.findIndex((other) => other.property === property) === index;
    const lines = message.split("\n").slice(0, isInTable ? 1 : undefined);
    return [
      visible(`Finding ${index + 1} of ${findings.length}, "${property}": ${lines.join(" ")}`, 1_000),
      ...(first === index
        ? counterexampleBlocks(finding, isApp)
        : [{ list: [`It has the schedule of finding ${first + 1}.`] }]),
      ...(index === 0 ? [] : [{ list: [`Again: ${replay}`] }]),
    ];
  });
}

function describeShards({ shard, shards }: SimulationResult): string {
  if (shard) return `shard ${shardText(shard)}, `;
  return shards ? `${whoRan({ shards, threads: 0 })}, ` : "";
}

export function simulationVerdict(result: SimulationResult): SpokenVerdict {
  const { status, statusReason, counterexample, mode } = result;
  if (status === "interrupted") return { word: undefined, headline: interruptedHeadline, reason: statusReason };
  const sentences = counterexample
    ? [mode !== "real" && foundSentences(counterexample, result.shards !== undefined), describeDepth(result)]
    : [describeShortSearch(result), describeDepth(result), coveredSentence(result)];
  const reason = sentences.filter(Boolean).join(" ") || undefined;
  const inAll = result.further ? ` The search has ${result.further.length + 1} findings in all.` : "";
  return { word: undefined, headline: visible(statusReason, 400) + inAll, reason };
}

/** How deep a search looked. It also names a depth that no schedule had. */
export function describeDepth({ schedulesByFaults = [] }: SimulationResult): string | undefined {
  if (schedulesByFaults.length < 2) return undefined;
  const [none = 0, one = 0, two = 0, three = 0, ...deeper] = schedulesByFaults;
  const more = deeper.reduce((all, count) => all + count, 0);
  const counts = [
    `${plural(one, "schedule")} had one fault`,
    `${formatNumber(two)} had two`,
    `${formatNumber(three)} had three`,
  ];
  if (more > 0) counts.push(`${formatNumber(more)} had more`);
  // The first schedule never has a fault. Further ones vary the start and the random numbers.
  if (none > 1) counts.push(`${formatNumber(none)} had none`);
  return `${enumerate(counts)}.`;
}

export function counterexampleBlocks(
  { schedule, steps, timeline, place, sources }: SimulationCounterexample,
  isApp = false,
): Block[] {
  const faults = steps.length === 0 ? ["The search needed no fault for this."] : steps.map((step) => `Fault: ${step}`);
  if (schedule.startMs !== undefined)
    faults.push(`Start: the clocks began at ${new Date(schedule.startMs).toISOString()}.`);
  if (!isApp && schedule.faults.some((fault) => writeFault(fault) !== fault.name))
    faults.push(`The schedule in the fault language: ${schedule.faults.map(writeFault).join(", ")}`);
  return [
    { list: faults },
    { table: lanesOf(timeline, place) },
    ...showStacks(timeline),
    { picture: () => drawSources(sources) },
  ];
}

/** A process that crashes at each start has one stack. */
function showStacks(timeline: readonly TimelineEntry[]): Block[] {
  const crashes = new Map(timeline.map((entry) => [JSON.stringify(entry.stack ?? []), entry]));
  return [...crashes.values()].flatMap(({ kind, process, text, stack = [] }): Block[] => {
    if (stack.length === 0) return [];
    const title = kind === "violation" ? "The stack of the error:" : `${process} ${text}`;
    return [{ list: [title, ...stack.map(formatFrame)] }];
  });
}

function foundSentences(
  { property, foundAfter, needsExactTiming, test }: SimulationCounterexample,
  isMerged: boolean,
): string {
  return [
    foundAfter &&
      `Found by schedule ${formatNumber(foundAfter)}${isMerged ? " of a shard" : ""}, and confirmed in a fresh process.`,
    needsExactTiming
      ? "It needs exact timing, so a replay with --real may miss it."
      : property !== NO_BUSY_LOOP && "Add --real to replay it on a real Redis.",
    test && `The run's folder has a regression test, ${test}.`,
  ]
    .filter(Boolean)
    .join(" ");
}

/** Says how much was tried. Without this, "nothing found" has no meaning. */
/** With few `--schedules`, a search passes before any kind of command has had each fault. */
function describeShortSearch({ status, covered, shard }: SimulationResult): string | undefined {
  if (status !== "passed" || shard || covered?.kindsCovered !== 0) return undefined;
  const { variants, kinds } = covered;
  const whole = `up to ${plural(variants, "fault")} at each kind of command, of which the program has ${formatNumber(kinds)}`;
  return `That says little: a whole search tries ${whole}, and this one finished none. Give it more --schedules.`;
}

function coveredSentence({ covered, isApp, shards }: SimulationResult): string | undefined {
  if (!covered || covered.kindsCovered === 0) return undefined;
  const { faults, variants, commands, commandsCovered, kinds, kindsCovered, branches } = covered;
  const ofKinds =
    kindsCovered === kinds
      ? "left out no kind of command"
      : `did not finish ${plural(kinds - kindsCovered, "kind")} of command`;
  const some = commandsCovered === 1 ? "one of them" : `each of ${plural(commandsCovered, "command")}`;
  const isAimed = COMMAND_FAULTS.some((name) => faults?.includes(name) && SEARCH_FAULTS[name].needs);
  const all = commands === 1 ? "it" : "each of them";
  return [
    `Without faults, the processes send ${plural(commands, "command")} ${isApp ? "while they work" : "during sim.run"}.`,
    `The search tried ${isAimed ? "up to " : ""}${plural(variants, "fault")} at ${commandsCovered === commands ? all : `${some}, and ${ofKinds}`}.`,
    `${shards ? "The shard that got furthest" : "It"} reached ${plural(branches, "different pair")} of successive commands.`,
    ...(faults ? [`The kinds of faults: ${faults.map((name) => nameKind(name, isApp)).join(", ")}.`] : []),
  ].join(" ");
}

/** A stored result may have a name that this version does not know. */
function nameKind(stored: string, isApp = false): string {
  // The grace period of `harness app` is longer than that of a simulation.
  if (isApp && stored === "worker-terminate") return stored;
  const name = COMMAND_FAULTS.find((known) => known === stored);
  return name ? nameFault({ name }) : visible(stored, 40);
}

const MARKS: Record<TimelineEntry["kind"], { sign: string; tone: Tone }> = {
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
  return visible(`${findMark(entry).sign}${command}${fault === undefined ? "" : `: ${fault}`}`, 400);
}

const timeOf = ({ atMs }: TimelineEntry): string => `${(atMs / 1_000).toFixed(3)} s`;

/** A lane for each process. A violation that the simulation's own code sees needs no lane, and stands in that of the last process. */
function lanesOf(timeline: readonly TimelineEntry[], place: string | undefined): Table {
  const acting = timeline.filter(({ kind }) => kind !== "violation");
  const lanes = [...new Set((acting.length > 0 ? acting : timeline).map(({ process }) => process))];
  lanes.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const rows = timeline.map((entry) => {
    const isViolation = entry.kind === "violation";
    return {
      time: `${entry.skipped ? "… " : ""}${timeOf(entry)}`,
      lane: isViolation && !lanes.includes(entry.process) ? acting.at(-1)?.process : entry.process,
      process: visible(entry.process, 40),
      cell: { text: isViolation ? "✗ violated" : textOf(entry), tone: findMark(entry).tone },
      line: showPlace(isViolation ? place : entry.place),
    };
  });
  return {
    head: ["", ...lanes.map((name) => visible(name, 40)), "line"],
    align: `r${"t".repeat(lanes.length)}l`,
    rows: rows.map(({ time, lane, cell, line }) => [time, ...lanes.map((name) => (name === lane ? cell : "")), line]),
    narrow: {
      head: ["", "process", "event", "line"],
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
      const frames = stack.map((frame) => `${" ".repeat(32)}${formatFrame(frame)}\n`);
      return `${line}${place ? `  (${visible(place, 400)})` : ""}\n${frames.join("")}`;
    })
    .join("");
