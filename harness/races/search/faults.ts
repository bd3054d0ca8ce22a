// The faults that can be injected while testing a scenario. `harness app` also validates its options against this list.
import type { FaultVariant } from "../../contracts/command-fault.ts";
import type { CommandFaultName } from "../../contracts/search-faults.ts";
import { SHORT_FAULT_MS } from "../../search/strategy.ts";
import { LONG_PAUSE } from "../../service/scenario/trial.ts";

/** How long the `delay-reply` fault delays a response. It exceeds the usual timeouts of HTTP clients. */
const INJECTED_REPLY_DELAY_MS = 35_000;

export const FAULTS: readonly (FaultVariant & { only?: "redis" | "outside"; worksOnRealProcesses?: true })[] = [
  { name: "worker-kill", worksOnRealProcesses: true },
  { name: "worker-kill", isBefore: true },
  { name: "reset-after-apply", worksOnRealProcesses: true },
  { name: "reset", worksOnRealProcesses: true },
  { name: "postgres-restart", ms: SHORT_FAULT_MS, closesPort: true },
  { name: "redis-restart", only: "redis" },
  { name: "delay-reply", ms: INJECTED_REPLY_DELAY_MS, only: "outside" },
];

/**
 * Lists the faults that a scenario search can inject. The long pause that lets a lease expire is available only on real
 * processes.
 */
export function listScenarioFaults(testbed: "virtual" | "warm"): CommandFaultName[] {
  if (testbed === "virtual") return FAULTS.map(({ name }) => name);
  return [...FAULTS.filter(({ worksOnRealProcesses }) => worksOnRealProcesses).map(({ name }) => name), LONG_PAUSE];
}
