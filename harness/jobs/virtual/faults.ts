import type { CommandFaultName } from "../../contracts/search-faults.ts";
import { DEFAULT_FAULTS, type DefaultFaultName, getSituation } from "../situations.ts";

export const REAL_RUN_ONLY_FAULTS = [
  "failovers that lose writes or leave connections open, idle timeouts, a Redis that hangs or loses its data, and lock ownership (run without --virtual to test these)",
];

/** Maps the selected default faults to their virtual-time equivalents. */
export function chooseFaults(
  only: readonly DefaultFaultName[],
  skipped: readonly DefaultFaultName[],
  isScenario = false,
): CommandFaultName[] {
  // Runs with `--scenario` skip the Redis failover fault, unless the user selects it explicitly.
  const hasFailover = !isScenario && !skipped.includes("managed-failover");
  const unwanted = [...skipped, ...(hasFailover ? [] : ["managed-failover(old=closed)"])];
  const wanted =
    only.length > 0 ? only : DEFAULT_FAULTS.filter((name) => !unwanted.includes(name) && !getSituation(name).isRare);
  return [...new Set(wanted.flatMap((name) => getSituation(name).inSearch ?? []))];
}
