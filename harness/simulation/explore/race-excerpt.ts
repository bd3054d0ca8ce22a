// Selects the timeline excerpt for a scenario's finding: the reads and writes of the corrupted data. Log lines are
// omitted to leave room for them.
import { replaceIdsWithWildcards } from "../../core/words.ts";
import type { Violation } from "../../search/properties.ts";
import { BLOCKING_REDIS_COMMAND } from "../../traffic/join-entries.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";
import { TEST } from "../scene/traffic.ts";

const MAX_ROWS = 14;
const ENDS_TRANSACTION = /^(COMMIT|ROLLBACK|EXEC)\b/;
const TAKES_LOCK = /advisory_|^LOCK | FOR UPDATE/i;
const ERROR_OF_POSTGRES = /^\d[\dA-Z]{4} /;

export function chooseRaceEntries(
  entries: readonly RecordedTimelineEntry[],
  { harmed, written }: NonNullable<Violation["subjects"]>,
): Set<RecordedTimelineEntry> {
  const isFault = ({ kind, fault }: RecordedTimelineEntry) => kind === "fault" || fault !== undefined;
  const central = [...harmed, ...entries.filter(isFault).flatMap(({ touches = [] }) => touches)];
  // An empty table or key name is a wildcard for whatever a script or trigger touches. Drop such wildcards if the
  // corrupted data is known, because they would match unrelated queue traffic.
  const further = harmed.length > 0 ? written.filter(Boolean) : written;
  const isAbout = ({ touches = [] }: RecordedTimelineEntry, names: readonly string[]) =>
    touches.some((touched) =>
      ["", touched, touched.split(".").at(-1)!, replaceIdsWithWildcards(touched)].some((name) => names.includes(name)),
    );
  // Queue libraries also use Redis transactions, so a transaction's end is relevant only if the previous command
  // touched the affected data.
  const followsSubject = (entry: RecordedTimelineEntry) => {
    const before = entries
      .slice(0, entries.indexOf(entry))
      .findLast(({ kind, process }) => kind === "command" && process === entry.process);
    return before !== undefined && isAbout(before, [...central, ...further]);
  };
  const rank = (entry: RecordedTimelineEntry): number | undefined => {
    const { kind, process, text, reply = "" } = entry;
    if (isFault(entry) || kind === "life" || ERROR_OF_POSTGRES.test(reply)) return 0;
    if (kind !== "command" || process === TEST || BLOCKING_REDIS_COMMAND.test(text)) return undefined;
    if (isAbout(entry, central) || TAKES_LOCK.test(text)) return 1;
    if (isAbout(entry, further)) return 2;
    return ENDS_TRANSACTION.test(text) && (!text.startsWith("EXEC") || followsSubject(entry)) ? 3 : undefined;
  };
  const faultAt = entries.findIndex(isFault);
  // When a process repeats a read, prefer the occurrence nearest to the fault.
  const seen = new Set<string>();
  const counts = new Map<string, number>();
  const ranked = entries
    .map((entry, index) => ({ entry, rank: rank(entry), distance: Math.abs(index - faultAt) }))
    .filter((item) => item.rank !== undefined)
    .sort((a, b) => a.distance - b.distance)
    .map(({ entry, rank: own }) => {
      const name = `${entry.process} ${entry.text} ${entry.reply}`;
      const isRepeatedRead = seen.has(name) && /^(SELECT|H?GET|EVAL)/.test(entry.text);
      seen.add(name);
      const rank = own! + (isRepeatedRead ? 3 : 0);
      const turn = (counts.get(`${rank} ${entry.process}`) ?? 0) + 1;
      counts.set(`${rank} ${entry.process}`, turn);
      return { entry, rank, turn };
    })
    // Interleave the processes' entries of equal rank, so that one worker's statements do not crowd out another's.
    .sort((a, b) => a.rank - b.rank || a.turn - b.turn);
  const chosen =
    ranked.length > 0 ? ranked.map(({ entry }) => entry) : entries.filter(({ kind }) => kind === "command");
  return new Set(chosen.slice(0, MAX_ROWS));
}
