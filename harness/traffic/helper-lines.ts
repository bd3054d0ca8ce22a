import type { RecordedTimelineEntry } from "./timeline.ts";

/**
 * Attributes commands sent through a wrapper, such as `query(sql)`, to the wrapper's caller. A source line counts as a
 * wrapper if it sends different commands for different callers.
 */
export function skipHelperStackFrames(entries: readonly RecordedTimelineEntry[]): RecordedTimelineEntry[] {
  const commands = entries.filter(({ kind, caller }) => kind === "command" && caller !== undefined);
  const varies = (values: readonly (string | undefined)[]) => new Set(values).size > 1;
  const helpers = new Set<string | undefined>();
  for (const [place, own] of Map.groupBy(commands, (entry) => entry.place)) {
    const names = own.map(({ text }) => text.split(" ", 1)[0]);
    if (varies(names) && varies(own.map(({ caller }) => caller))) helpers.add(place);
  }
  return entries.map((entry) => (entry.caller && helpers.has(entry.place) ? { ...entry, place: entry.caller } : entry));
}
