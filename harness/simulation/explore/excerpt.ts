// Selects the few timeline entries that a report shows for a violation. Each entry is scored by its kind, its distance
// from a fault, and whether it touches the keys or the job involved. Idle polling and repeated lines are dropped.

import { replaceIdsWithWildcards } from "../../core/words.ts";
import { isSqlWrite } from "../../postgres/sql-text.ts";
import { isWrite as isRedisWrite } from "../../redis/commands.ts";
import type { Violation } from "../../search/properties.ts";
import { BLOCKING_REDIS_COMMAND, HTTP_REQUEST } from "../../traffic/join-entries.ts";
import { findPackageOfFile, parseStackFrames } from "../../traffic/places/places.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";
import { TEST } from "../scene/traffic.ts";
import { chooseRaceEntries } from "./race-excerpt.ts";

/** The maximum number of timeline entries in an excerpt. */
const MAX_ROWS = 16;
/** How many of a process's timeline entries after the start or end of a fault count as its reaction to that fault. */
const REACTION_ROWS = 4;
/** How many commands before a write are assumed to have supplied the written value. */
const SOURCE_ROWS = 2;
/** A command counts as idle polling once it has returned an empty reply this many times. */
const MIN_POLLS = 3;
/** The maximum number of similar faults, and of similar log lines, that an excerpt shows per process. */
const MAX_ALIKE = { faults: 3, lines: 2 };
const ERROR_LINE_PATTERN = /error|fail|cannot|refused/i;

/**
 * Commands that may write but have no `write` flag in Redis: scripts, HTTP methods and SQL verbs. A timeline shortens
 * SQL to `INSERT orders`, which `isSqlWrite` does not recognize.
 */
const OTHER_WRITES = /^(exec|eval|fcall|s?publish|post|put|patch|delete|insert|merge|commit|rollback)$/;
const EMPTY_REPLY = /^(nil|0|\[[0 ]*\]|\[0 0( \d+)+…?\]|no rows|\w+ 0|PONG)?$/;

function isWrite({ kind, text }: Pick<RecordedTimelineEntry, "kind" | "text">): boolean {
  const [name = "", subcommand] = text.toLowerCase().split(" ", 2);
  return kind === "command" && (OTHER_WRITES.test(name) || isRedisWrite(name, subcommand) || isSqlWrite(text));
}

const isFault = ({ kind, fault }: RecordedTimelineEntry): boolean => kind === "fault" || fault !== undefined;
const isLibraryEntry = ({ place = "" }: RecordedTimelineEntry): boolean => findPackageOfFile(place) !== undefined;

const WEIGHT: Record<RecordedTimelineEntry["kind"], number> = {
  violation: 100,
  fault: 100,
  life: 9,
  output: 3,
  reply: 1,
  command: 1.5,
};

/**
 * Finds the timeline entry just before each fault or violation, and each process's first entries after a fault has hit
 * it.
 */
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

/** Finds the keys, tables and hosts that the faults and the violation involve. */
function findSubjects(entries: readonly RecordedTimelineEntry[]): Set<string> {
  const commands = entries.filter(({ kind }) => kind === "command");
  const ofProcesses = commands.filter(({ process }) => process !== TEST);
  // A failed assertion most likely concerns the test's last reads, or the HTTP requests that its stubs received.
  const lastOwn = commands.filter(({ process }) => process === TEST).slice(-REACTION_ROWS);
  const judged = [
    ...lastOwn.filter((entry) => !isWrite(entry)),
    ...ofProcesses.filter((entry) => isWrite(entry) && HTTP_REQUEST.test(entry.text)),
  ];
  const ofViolation = new Set(judged.flatMap(({ touches = [] }) => touches));
  const subjects = new Set([...ofViolation, ...entries.filter(isFault).flatMap(({ touches = [] }) => touches)]);
  const recent = new Map<string, RecordedTimelineEntry[]>();
  for (const entry of ofProcesses.filter((one) => !isLibraryEntry(one))) {
    const before = recent.get(entry.process) ?? [];
    // A wrong value may have been computed from another key, so also include the keys that were read just before the
    // write.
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

/**
 * Finds the timeline entries of idle polling: commands with empty replies, a library's blocking reads, and their
 * delayed replies.
 */
function findIdlePolls(entries: readonly RecordedTimelineEntry[]): Set<RecordedTimelineEntry> {
  const waitsOfLibraries = new Set(
    entries.filter((one) => isLibraryEntry(one) && BLOCKING_REDIS_COMMAND.test(one.text)).map(({ text }) => text),
  );
  const empty = entries.filter(({ kind, text, reply }) =>
    reply === undefined ? kind === "command" && BLOCKING_REDIS_COMMAND.test(text) : EMPTY_REPLY.test(reply),
  );
  // Strip timestamps, so that polls that differ only in the current time count as the same command.
  const countAlike = countBy(empty, ({ text }) => text.replace(/\d{10,}/g, ""));
  return new Set([
    ...empty.filter((entry) => countAlike(entry) >= MIN_POLLS || isLibraryEntry(entry)),
    ...entries.filter(({ text }) => waitsOfLibraries.has(text)),
  ]);
}

const shapeOf = ({ text }: RecordedTimelineEntry): string => text.replace(/\S*\d\S*/g, "");

/** Whether a line of output is a stack frame in Node, a library or Holdfast, rather than in the user's code. */
const isForeignFrame = ({ kind, text }: RecordedTimelineEntry): boolean =>
  kind === "output" && /^ +at .*:\d+/.test(text) && parseStackFrames(text).every(({ file }) => findPackageOfFile(file));

/** Groups similar entries by process, and returns those beyond the first `most` of each group. */
function findSurplus(entries: readonly RecordedTimelineEntry[], most: number): RecordedTimelineEntry[] {
  return [...Map.groupBy(entries, (entry) => `${entry.process} ${shapeOf(entry)}`).values()].flatMap((same) =>
    same.slice(most),
  );
}

/**
 * Score bonuses for choosing timeline entries. `OWN_JOB` is for an entry that names the failed job, and `NEW_LINE` for
 * a log line unlike any that was printed before the first fault.
 */
const OWN_JOB = 12;
const NEW_LINE = 10;

/**
 * Classifies timeline entries as naming the failed job (`own`) or another job (`other`). A numeric job id is ambiguous,
 * so it matches only within a key, a path or a name, or as the last word.
 */
function classifyByJob(
  entries: readonly RecordedTimelineEntry[],
  jobs: Violation["jobs"],
): Map<RecordedTimelineEntry, "own" | "other"> {
  const sorted = new Map<RecordedTimelineEntry, "own" | "other">();
  if (!jobs) return sorted;
  const toPattern = (word: string) =>
    /^\d+$/.test(word)
      ? String.raw`(?<=[-:/_("'])${word}(?![\w.])|(?<= )${word}$`
      : String.raw`(?<![\w])${RegExp.escape(word)}(?![\w])`;
  const [own, other] = [jobs.own, jobs.others].map((words) => new RegExp(words.map(toPattern).join("|") || "(?!)"));
  for (const entry of entries) {
    if (entry.kind !== "command" && entry.kind !== "reply" && entry.kind !== "output") continue;
    const texts = [
      entry.text.trimEnd(),
      entry.reply?.replace(/^(INSERT|UPDATE|DELETE)[ \d]+$/, "").replace(/\]$/, "") ?? "",
    ];
    // BullMQ replies with the ids of added and stalled jobs, and names a finished job only among its script's keys.
    if (/^EVAL "(Adds|Move stalled)/.test(entry.text)) texts.push((entry.reply ?? "").replace(/\w+/g, ":$&"));
    if (isLibraryEntry(entry)) texts.push(...(entry.touches ?? []));
    if (texts.some((text) => own!.test(text))) sorted.set(entry, "own");
    else if (texts.some((text) => other!.test(text))) sorted.set(entry, "other");
  }
  // If no timeline entry names the failed job, the program has its own job ids. Entries that seem to name other jobs
  // are coincidences.
  return [...sorted.values()].includes("own") ? sorted : new Map();
}

/**
 * Selects the timeline entries that best explain a violation: the faults, the violation, commands on the affected keys,
 * and each process's reaction to its fault. Writes rank above reads, the user's calls above a library's, and rare
 * entries or those near a fault above the rest. If the violation concerns one job, entries that name that job rank
 * first, and entries about other jobs are omitted.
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
    const entry = subjects ? withSlowReply(all[index]!, all.slice(index + 1, indexes[at + 1])) : all[index]!;
    return skipped > 0 ? { ...entry, skipped } : entry;
  });
}

/**
 * Attaches a slow reply to its command's timeline entry. A slow reply is recorded as a separate entry, which the
 * excerpt may omit.
 * @param omitted the entries between the command and the next one that is shown
 */
function withSlowReply(entry: RecordedTimelineEntry, omitted: readonly RecordedTimelineEntry[]): RecordedTimelineEntry {
  if (entry.kind !== "command" || entry.reply !== undefined || isFault(entry)) return entry;
  const next = omitted.find(({ process, text }) => process === entry.process && text === entry.text);
  return next?.kind === "reply" ? { ...entry, reply: next.reply } : entry;
}

function chooseEntries(entries: readonly RecordedTimelineEntry[], jobs: Violation["jobs"]): Set<RecordedTimelineEntry> {
  const ofJob = classifyByJob(entries, jobs);
  const countAlike = countBy(entries, ({ kind, text, reply = "" }) =>
    replaceIdsWithWildcards(`${kind}:${text}:${reply}`.replaceAll(" ", ":")),
  );
  const isAnchor = (entry: RecordedTimelineEntry) => isFault(entry) || WEIGHT[entry.kind] >= WEIGHT.life;
  const anchors = entries.flatMap((entry, index) => (isAnchor(entry) ? [index] : [])).slice(-50);
  const [decisive, subjects, idle] = [findDecisive(entries), findSubjects(entries), findIdlePolls(entries)];
  // Remember the commands that faults hit, because a retry of such a command often causes the violation.
  const struck = new Set(entries.filter(isFault).map(({ text }) => text));
  const setUpRows = entries.findIndex(({ process }) => process !== TEST);
  const firstFault = entries.findIndex(isFault);
  const isComplaint = (entry: RecordedTimelineEntry) =>
    entry.kind === "output" && ERROR_LINE_PATTERN.test(entry.text) && !ofJob.has(entry);
  const reactingPolls = entries.filter((entry) => idle.has(entry) && decisive.has(entry));
  const surplus = new Set([
    ...findSurplus(entries.filter(isFault), MAX_ALIKE.faults),
    ...findSurplus(entries.filter(isComplaint), MAX_ALIKE.lines),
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
    const isBookkeeping = ofJob.size > 0 && !ofJob.has(entry) && isLibraryEntry(entry) && /^EVAL "/.test(entry.text);
    if (isBookkeeping && !struck.has(entry.text)) return undefined;
    const isOnSubject = entry.touches?.some((key) => subjects.has(key)) && !isLibraryEntry(entry);
    // Keep the entry that finishes the failed job. BullMQ's script for that also asks for the next job, so its empty
    // reply looks like idle polling.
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
      (isLibraryEntry(entry) ? 2 : 0)
    );
  };
  const shown = entries
    .flatMap((entry, index) => {
      const points = score(entry, index);
      return points === undefined ? [] : { index, points };
    })
    .sort((a, b) => b.points - a.points || b.index - a.index)
    .slice(0, MAX_ROWS)
    .map(({ index }) => entries[index]!);
  return new Set(shown);
}
