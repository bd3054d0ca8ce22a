import type { CommandFaultName } from "../../contracts/command-fault.ts";
import { DEFAULT_FAULTS } from "../plan.ts";
import { notVirtual } from "./refusal.ts";

type DefaultFault = (typeof DEFAULT_FAULTS)[number];

/** The faults of the search that stand for each default fault. The search has nothing for the others. */
export const IN_SEARCH: Partial<Record<DefaultFault, readonly CommandFaultName[]>> = {
  refuse: ["redis-kill"],
  "reset-handshake": ["reset-handshake", "close-handshake"],
  "redis-restart": ["redis-restart"],
  "delay-request": ["delay-request"],
  "receiver-hang": ["delay-reply"],
  "managed-failover(old=closed)": ["managed-failover-closed"],
  "managed-failover": ["managed-failover"],
  "worker-clock": ["worker-clock"],
  "worker-terminate": ["worker-terminate"],
  "worker-stop": ["worker-stop"],
  "worker-kill": ["worker-kill"],
  reset: ["reset", "lose-reply"],
  partition: ["partition", "delay-reply"],
  "postgres-restart": ["postgres-restart", "postgres-close", "postgres-cancel", "postgres-conflict"],
};

/** What only a real run tests. */
export const ONLY_REAL = [
  "failovers that lose writes or leave connections open, idle timeouts, a Redis that hangs or loses its data, and the ownership of locks (a run without --virtual has them)",
];

/** @throws UsageError if `only` names a fault that the search does not have */
export function chooseFaults(
  only: readonly DefaultFault[],
  skipped: readonly DefaultFault[],
  isScenario = false,
): CommandFaultName[] {
  const missing = only.find((name) => !IN_SEARCH[name]);
  if (missing) throw notVirtual(`--only-faults ${missing}`);
  // Only some providers leave connections on the old primary, so that fault must be named. A scenario must name either failover.
  const hasFailover = !isScenario && !skipped.includes("managed-failover");
  const unwanted = [...skipped, "managed-failover", ...(hasFailover ? [] : ["managed-failover(old=closed)"])];
  const wanted = only.length > 0 ? only : DEFAULT_FAULTS.filter((name) => !unwanted.includes(name));
  return [...new Set(wanted.flatMap((name) => IN_SEARCH[name] ?? []))];
}
