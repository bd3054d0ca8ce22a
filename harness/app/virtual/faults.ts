import type { CommandFaultName } from "../../contracts/command-fault.ts";
import { DEFAULT_FAULTS, type DefaultFaultName, listFaultsWith, lookUpFault } from "../default-faults.ts";
import { notVirtual } from "./refusal.ts";

/** What only a real run tests. */
export const ONLY_REAL = [
  "failovers that lose writes or leave connections open, idle timeouts, a Redis that hangs or loses its data, and the ownership of locks (a run without --virtual has them)",
];

/** @throws UsageError if `only` names a fault that the search does not have */
export function chooseFaults(
  only: readonly DefaultFaultName[],
  skipped: readonly DefaultFaultName[],
  isScenario = false,
): CommandFaultName[] {
  const missing = only.find((name) => !lookUpFault(name).inSearch);
  if (missing) {
    const [whole] = listFaultsWith(missing);
    const advice =
      whole &&
      `It empties Redis. The ${missing} of a search keeps the keys: write ${whole} for it. Or leave out --virtual.`;
    throw notVirtual(`--only-faults ${missing}`, advice);
  }
  // A scenario gets a failover only if the user names it.
  const hasFailover = !isScenario && !skipped.includes("managed-failover");
  const unwanted = [...skipped, ...(hasFailover ? [] : ["managed-failover(old=closed)"])];
  const wanted =
    only.length > 0 ? only : DEFAULT_FAULTS.filter((name) => !unwanted.includes(name) && !lookUpFault(name).isRare);
  return [...new Set(wanted.flatMap((name) => lookUpFault(name).inSearch ?? []))];
}
