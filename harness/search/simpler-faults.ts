import type { CommandFault } from "../contracts/command-fault.ts";
import { type CommandFaultName, SEARCH_FAULTS } from "../contracts/search-faults.ts";

const DELAYS = ["delay-request", "delay-reply"] as const;

/**
 * For each fault, the simpler faults that have part of its effect. The relation has no cycles, so shrinking terminates.
 */
const PARTS: Partial<Record<CommandFaultName, readonly CommandFaultName[]>> = {
  partition: DELAYS,
  refuse: ["reset", "delay-request"],
  "redis-kill(emptied=no)": ["reset", "delay-request"],
  "redis-loading": ["reset", "delay-request", "redis-kill(emptied=no)"],
  "redis-failover": ["redis-restart"],
  "reset-handshake": ["reset"],
  "close-handshake": ["reset"],
};

/**
 * Yields shrink candidates: first with two consecutive faults merged into one delay, then with one fault replaced by a
 * simpler kind.
 * @param allowed the faults enabled for the search; candidates use no others
 * @param longestMs the duration of a delay that lasts until faults are healed
 */
export function* listFaultSimplifications(
  faults: readonly CommandFault[],
  allowed: readonly CommandFaultName[],
  longestMs: number,
): Generator<CommandFault[]> {
  const isAllowed = (name: CommandFaultName) => allowed.includes(name);
  for (let index = 0; index + 1 < faults.length; index++) {
    const [first, second] = [faults[index]!, faults[index + 1]!];
    const bothMs = Math.abs(first.ms ?? 0) + Math.abs(second.ms ?? 0);
    for (const ms of new Set([bothMs || longestMs, longestMs]))
      for (const name of DELAYS.filter(isAllowed)) yield faults.toSpliced(index, 2, { at: first.at, name, ms });
  }
  for (const [index, { at, name: whole, ms }] of faults.entries())
    for (const name of PARTS[whole]?.filter(isAllowed) ?? [])
      yield faults.with(index, SEARCH_FAULTS[name].varies === "length" ? { at, name, ms } : { at, name });
}
