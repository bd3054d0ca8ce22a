import type { CommandFaultName } from "../../contracts/command-fault.ts";
import { DEFAULT_FAULTS, type DefaultFaultName, lookUpFault } from "../default-faults.ts";

export const ONLY_REAL = [
  "failovers that lose writes or leave connections open, idle timeouts, a Redis that hangs or loses its data, and the ownership of locks (a run without --virtual has them)",
];

/** The faults of the search that stand for the wanted default faults. */
export function chooseFaults(
  only: readonly DefaultFaultName[],
  skipped: readonly DefaultFaultName[],
  isScenario = false,
): CommandFaultName[] {
  // A scenario gets a failover only if the user names it.
  const hasFailover = !isScenario && !skipped.includes("managed-failover");
  const unwanted = [...skipped, ...(hasFailover ? [] : ["managed-failover(old=closed)"])];
  const wanted =
    only.length > 0 ? only : DEFAULT_FAULTS.filter((name) => !unwanted.includes(name) && !lookUpFault(name).isRare);
  return [...new Set(wanted.flatMap((name) => lookUpFault(name).inSearch ?? []))];
}
