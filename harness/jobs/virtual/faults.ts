import type { CommandFaultName } from "../../contracts/search-faults.ts";
import { type DefaultFaultName, getSituation, SIMULATED_FAULTS } from "../situations.ts";

export const REAL_RUN_ONLY_FAULTS = [
  "failovers that lose writes or leave connections open, idle timeouts, a Redis that hangs or loses its data, and lock ownership (run without --virtual to test these)",
];

/** Applies `--only-faults` and `--skip-faults` to the faults of a search. */
export function chooseFaults(
  only: readonly DefaultFaultName[],
  skipped: readonly DefaultFaultName[],
  isScenario = false,
): CommandFaultName[] {
  // Runs with `--scenario` skip the Redis failover fault, unless the user selects it explicitly.
  const hasFailover = !isScenario && !skipped.includes("managed-failover");
  const unwanted = [...skipped, ...(hasFailover ? [] : ["managed-failover(old=closed)"])];
  if (only.length > 0) return [...new Set(only)].flatMap((name) => SIMULATED_FAULTS.filter((other) => other === name));
  return SIMULATED_FAULTS.filter((name) => !unwanted.includes(name) && !getSituation(name).isRare);
}
