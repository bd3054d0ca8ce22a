import type { CommandFaultName } from "../../contracts/search-faults.ts";
import { groupBy } from "../../core/collections.ts";
import type { InjectedRequestFault } from "../../traffic/request-log.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";
import { TEST } from "../scene/traffic.ts";
import { isLibraryEntry, isWrite } from "./excerpt.ts";

/** The faults that keep one process waiting while the others go on. */
const DELAYING_FAULTS: readonly CommandFaultName[] = ["worker-stop", "delay-request", "delay-reply", "partition"];
const MAX_LINES = 2;

/**
 * Finds other processes' commands that conflict with a delayed command during its delay, one per source line. The report shows both
 * sides of the race, because the bug may be on the side that had no fault.
 */
export function findRacingCommands(
  { fault, atMs, place, touches }: InjectedRequestFault,
  entries: readonly RecordedTimelineEntry[],
): RecordedTimelineEntry[] {
  if (!DELAYING_FAULTS.includes(fault.name)) return [];
  const { process, command } = fault.at;
  const commands = entries.filter(({ kind }) => kind === "command");
  // COMMIT and EXEC name no keys or tables, so use those of the process's previous command.
  const before = commands.findLast((one) => one.process === process && one.atMs <= atMs && one.touches?.length);
  const subjects = touches.length > 0 ? touches : (before?.touches ?? []);
  const isStruckWrite = isWrite({ kind: "command", text: command });
  const conflicts = commands.filter(
    (one) =>
      one.atMs >= atMs &&
      one.atMs < atMs + (fault.ms ?? 0) &&
      one.process !== process &&
      one.process !== TEST &&
      one.place !== undefined &&
      one.place !== place &&
      !isLibraryEntry(one) &&
      (isStruckWrite || isWrite(one)) &&
      one.touches?.some((subject) => subjects.includes(subject)),
  );
  return [...groupBy(conflicts, (one) => one.place).values()].slice(0, MAX_LINES).map((same) => same[0]!);
}
