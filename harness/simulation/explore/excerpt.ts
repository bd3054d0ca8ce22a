import { groupBy } from "../../core/collections.ts";
import { replaceIdsWithWildcards } from "../../core/words.ts";
import { isSqlWrite } from "../../postgres/sql-text.ts";
import { isWrite as isRedisWrite } from "../../redis/commands.ts";
import type { Violation } from "../../search/properties.ts";
import { BLOCKING_REDIS_COMMAND, HTTP_REQUEST } from "../../traffic/join-entries.ts";
import { findPackageOfFile, parseStackFrames } from "../../traffic/places/places.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";
import { TEST } from "../scene/traffic.ts";
import { chooseRaceEntries } from "./race-excerpt.ts";

/** As many rows as a reader takes in at a glance. */
const MOST_ROWS = 16;
/** So many entries of a process after its fault, or after the end of that fault, show how it reacts. */
const REACTION_ROWS = 4;
/** So many commands before a write are taken for what it was computed from. */
const SOURCE_ROWS = 2;
/** A command that finds nothing this often is a poll. */
const LEAST_POLLS = 3;
/** A fault that is repeated, and a complaint of the program, are shown at most this often for each process. */
const MOST_ALIKE = { faults: 3, lines: 2 };
const COMPLAINT = /error|fail|cannot|refused/i;

/**
 * These can change something, though Redis gives them no `write` flag or does not know them.
 * A timeline shortens SQL to `INSERT orders`, which `isSqlWrite` does not recognize.
 */
const OTHER_WRITES = /^(exec|eval|fcall|s?publish|post|put|patch|delete|insert|merge|commit|rollback)$/;
const NOTHING = /^(nil|0|\[[0 ]*\]|\[0 0( \d+)+…?\]|no rows|\w+ 0|PONG)?$/;

export function isWrite({ kind, text }: Pick<RecordedTimelineEntry, "kind" | "text">): boolean {
  const [name = "", subcommand] = text.toLowerCase().split(" ", 2);
  return kind === "command" && (OTHER_WRITES.test(name) || isRedisWrite(name, subcommand) || isSqlWrite(text));
}

const isFault = ({ kind, fault }: RecordedTimelineEntry): boolean => kind === "fault" || fault !== undefined;
export const isOfLibrary = ({ place = "" }: RecordedTimelineEntry): boolean => findPackageOfFile(place) !== undefined;

const WEIGHT: Record<RecordedTimelineEntry["kind"], number> = {
  violation: 100,
  fault: 100,
  life: 9,
  output: 3,
  reply: 1,
  command: 1.5,
};

/** The entries next to a fault or the violation, and the first ones of a process after its fault. */
function findDecisive(entries: readonly RecordedTimelineEntry[]): Set<RecordedTimelineEntry | undefined> {
  const decisive = new Set<RecordedTimelineEntry | undefined>();
  const rowsLeft = new Map<string, number>();
  for (const [index, entry] of entries.entries()) {
    const { kind, process } = entry;
    const left = rowsLeft.get(process);
    if (isFault(entry) || kind === "violation") decisive.add(entries[index - 1]);
    if (isFault(entry) || (kind === "life" && left !== undefined)) rowsLeft.set(process, REACTION_ROWS);
    else if (left) {
      decisive.add(entry);
      rowsLeft.set(process, left - 1);
    }
  }
  return decisive;
}

/** The keys, tables and hosts that the faults and the violation are about. */
function findSubjects(entries: readonly RecordedTimelineEntry[]): Set<string> {
  const commands = entries.filter(({ kind }) => kind === "command");
  const ofProcesses = commands.filter(({ process }) => process !== TEST);
  // An assertion judges what the simulation has read last, or what its stand-ins have got.
  const lastOwn = commands.filter(({ process }) => process === TEST).slice(-REACTION_ROWS);
  const judged = [
    ...lastOwn.filter((entry) => !isWrite(entry)),
    ...ofProcesses.filter((entry) => isWrite(entry) && HTTP_REQUEST.test(entry.text)),
  ];
  const ofViolation = new Set(judged.flatMap(({ touches = [] }) => touches));
  const subjects = new Set([...ofViolation, ...entries.filter(isFault).flatMap(({ touches = [] }) => touches)]);
  const recent = new Map<string, RecordedTimelineEntry[]>();
  for (const entry of ofProcesses.filter((one) => !isOfLibrary(one))) {
    const before = recent.get(entry.process) ?? [];
    // A wrong value may come from another key.
    if (isWrite(entry) && entry.touches?.some((key) => ofViolation.has(key)))
      for (const key of before.flatMap((one) => (isWrite(one) ? [] : (one.touches ?? [])))) subjects.add(key);
    recent.set(entry.process, [...before, entry].slice(-SOURCE_ROWS));
  }
  return subjects;
}

function countBy(entries: readonly RecordedTimelineEntry[], name: (entry: RecordedTimelineEntry) => string) {
  const counts = new Map<string, number>();
  for (const entry of entries) counts.set(name(entry), (counts.get(name(entry)) ?? 0) + 1);
  return (entry: RecordedTimelineEntry): number => counts.get(name(entry)) ?? 0;
}

/** Commands that look for work and find none, and those in which a library waits for it. Their late replies, too. */
function findIdlePolls(entries: readonly RecordedTimelineEntry[]): Set<RecordedTimelineEntry> {
  const waitsOfLibraries = new Set(
    entries.filter((one) => isOfLibrary(one) && BLOCKING_REDIS_COMMAND.test(one.text)).map(({ text }) => text),
  );
  const empty = entries.filter(({ kind, text, reply }) =>
    reply === undefined ? kind === "command" && BLOCKING_REDIS_COMMAND.test(text) : NOTHING.test(reply),
  );
  // A poll may name the time of day.
  const countAlike = countBy(empty, ({ text }) => text.replace(/\d{10,}/g, ""));
  return new Set([
    ...empty.filter((entry) => countAlike(entry) >= LEAST_POLLS || isOfLibrary(entry)),
    ...entries.filter(({ text }) => waitsOfLibraries.has(text)),
  ]);
}

const shapeOf = ({ text }: RecordedTimelineEntry): string => text.replace(/\S*\d\S*/g, "");

/** A printed frame of Node, of a library or of Holdfast. */
const isForeignFrame = ({ kind, text }: RecordedTimelineEntry): boolean =>
  kind === "output" && /^ +at .*:\d+/.test(text) && parseStackFrames(text).every(({ file }) => findPackageOfFile(file));

/** The entries that come after so many of their process with the same shape. */
function findSurplus(entries: readonly RecordedTimelineEntry[], most: number): RecordedTimelineEntry[] {
  return [...groupBy(entries, (entry) => `${entry.process} ${shapeOf(entry)}`).values()].flatMap((same) =>
    same.slice(most),
  );
}

/** The points for an entry that names the job, and for a line of output unlike any before the first fault. */
const OWN_JOB = 12;
const NEW_LINE = 10;

/** Whose job each entry names. A bare number may be anything, so it counts only within a key, a path or a name, or as the last word. */
function sortByJob(
  entries: readonly RecordedTimelineEntry[],
  jobs: Violation["jobs"],
): Map<RecordedTimelineEntry, "own" | "other"> {
  const sorted = new Map<RecordedTimelineEntry, "own" | "other">();
  if (!jobs) return sorted;
  const toPattern = (word: string) =>
    /^\d+$/.test(word)
      ? String.raw`(?<=[-:/_("'])${word}(?![\w.])|(?<= )${word}$`
      : String.raw`(?<![\w])${word.replace(/[^\w]/g, "\\$&")}(?![\w])`;
  const [own, other] = [jobs.own, jobs.others].map((words) => new RegExp(words.map(toPattern).join("|") || "(?!)"));
  for (const entry of entries) {
    if (entry.kind !== "command" && entry.kind !== "reply" && entry.kind !== "output") continue;
    const texts = [
      entry.text.trimEnd(),
      entry.reply?.replace(/^(INSERT|UPDATE|DELETE)[ \d]+$/, "").replace(/\]$/, "") ?? "",
    ];
    // BullMQ replies with the ids of added and stalled jobs, and names a finished job only among its script's keys.
    if (/^EVAL "(Adds|Move stalled)/.test(entry.text)) texts.push((entry.reply ?? "").replace(/\w+/g, ":$&"));
    if (isOfLibrary(entry)) texts.push(...(entry.touches ?? []));
    if (texts.some((text) => own!.test(text))) sorted.set(entry, "own");
    else if (texts.some((text) => other!.test(text))) sorted.set(entry, "other");
  }
  // If no entry names the job, its commands have another name for it, and the numbers that were found mean something else.
  return [...sorted.values()].includes("own") ? sorted : new Map();
}

/**
 * The entries that explain most: the faults and the violation, what touches their subjects, and how a process reacts to its fault.
 * Writes go before reads, the user's calls before those of a library, and what is rare or near a fault before the rest.
 * If the violation is that of one job, the entries that name it come first, and those that name only other jobs are left out.
 */
export function excerptOf(
  all: readonly RecordedTimelineEntry[],
  { jobs, span, subjects }: Pick<Violation, "jobs" | "span" | "subjects"> = {},
): RecordedTimelineEntry[] {
  const isWithin = ({ atMs, kind }: RecordedTimelineEntry) =>
    !span || kind === "violation" || (atMs >= span.fromMs && atMs <= span.untilMs);
  const shown = subjects ? chooseRaceEntries(all, subjects) : chooseEntries(all.filter(isWithin), jobs);
  const indexes = all.flatMap((entry, index) => (shown.has(entry) ? [index] : []));
  return indexes.map((index, at) => {
    const skipped = index - (indexes[at - 1] ?? -1) - 1;
    return skipped > 0 ? { ...all[index]!, skipped } : all[index]!;
  });
}

function chooseEntries(entries: readonly RecordedTimelineEntry[], jobs: Violation["jobs"]): Set<RecordedTimelineEntry> {
  const ofJob = sortByJob(entries, jobs);
  const countAlike = countBy(entries, ({ kind, text, reply = "" }) =>
    replaceIdsWithWildcards(`${kind}:${text}:${reply}`.replaceAll(" ", ":")),
  );
  const isAnchor = (entry: RecordedTimelineEntry) => isFault(entry) || WEIGHT[entry.kind] >= WEIGHT.life;
  const anchors = entries.flatMap((entry, index) => (isAnchor(entry) ? [index] : [])).slice(-50);
  const [decisive, subjects, idle] = [findDecisive(entries), findSubjects(entries), findIdlePolls(entries)];
  // What a fault's command does a second time is often the harm itself.
  const struck = new Set(entries.filter(isFault).map(({ text }) => text));
  const setUpRows = entries.findIndex(({ process }) => process !== TEST);
  const firstFault = entries.findIndex(isFault);
  const isComplaint = (entry: RecordedTimelineEntry) =>
    entry.kind === "output" && COMPLAINT.test(entry.text) && !ofJob.has(entry);
  const reactingPolls = entries.filter((entry) => idle.has(entry) && decisive.has(entry));
  const surplus = new Set([
    ...findSurplus(entries.filter(isFault), MOST_ALIKE.faults),
    ...findSurplus(entries.filter(isComplaint), MOST_ALIKE.lines),
    ...findSurplus(reactingPolls, 1),
  ]);
  const usualLines = new Set(
    entries
      .slice(0, firstFault)
      .filter(({ kind }) => kind === "output")
      .map(shapeOf),
  );
  const score = (entry: RecordedTimelineEntry, index: number) => {
    if (surplus.has(entry) || isForeignFrame(entry)) return undefined;
    if (isFault(entry) || entry.isSentAgain) return WEIGHT.fault;
    if (ofJob.get(entry) === "other") return undefined;
    const isBookkeeping = ofJob.size > 0 && !ofJob.has(entry) && isOfLibrary(entry) && /^EVAL "/.test(entry.text);
    if (isBookkeeping && !struck.has(entry.text)) return undefined;
    const isOnSubject = entry.touches?.some((key) => subjects.has(key)) && !isOfLibrary(entry);
    // BullMQ finishes a job and asks for the next one in one script, whose reply then looks like that of an idle poll.
    const isFinish = ofJob.get(entry) === "own" && entry.text.startsWith('EVAL "Move job from active');
    if (idle.has(entry) && !isFinish && !(isOnSubject && decisive.has(entry))) return undefined;
    if (index < setUpRows && entry.reply !== undefined && !isOnSubject) return undefined;
    const isRead = entry.kind === "command" && !isWrite(entry);
    const rarity = 1 / Math.sqrt(countAlike(entry));
    const distance = Math.min(...anchors.map((anchor) => Math.abs(anchor - index)));
    return (
      (isRead ? 1.5 * rarity : WEIGHT[entry.kind] + 3 * rarity) +
      (isOnSubject ? (isRead ? 2 : 3) * (1 + rarity) : 0) +
      (ofJob.get(entry) === "own" ? OWN_JOB : 0) +
      (entry.kind === "output" && index > firstFault && firstFault >= 0 && !usualLines.has(shapeOf(entry))
        ? NEW_LINE * rarity
        : 0) +
      (struck.has(entry.text) ? 3 * rarity : 0) +
      (decisive.has(entry) ? 4 : 0) +
      4 / (1 + distance) -
      (isOfLibrary(entry) ? 2 : 0)
    );
  };
  const shown = entries
    .flatMap((entry, index) => {
      const points = score(entry, index);
      return points === undefined ? [] : { index, points };
    })
    .sort((a, b) => b.points - a.points || b.index - a.index)
    .slice(0, MOST_ROWS)
    .map(({ index }) => entries[index]!);
  return new Set(shown);
}
