// What a failover means in the rounds of a lock run, on each topology.
import type { PlannedFault } from "../../contracts/fault.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { PlanContext } from "../../faults/plan-language/fault-plan.ts";
import type { FaultEntry } from "../../faults/plan-language/parse.ts";
import { faultNamed } from "../../faults/registry.ts";

const FAILOVER = "redis-failover";
/** Redlock has no replicas. Its counterpart of a failover is the loss of a minority of its servers. */
const MINORITY_LOSS = "redis-kill";

/** Whether a fault is a failover, or on Redlock's servers, the loss of some of them. */
export const isFailover = ({ name }: Pick<PlannedFault, "name">, { topology }: Pick<LockPlan, "topology">): boolean =>
  name === (topology === "redlock" ? MINORITY_LOSS : FAILOVER);

/** A failover without a time begins after this share of the round, so that jobs hold locks by then. */
const START_SHARE = 0.3;

/** Makes each failover of a fault plan begin under load, and gives it its meaning on Redlock. */
export function fitFailoversToRun(entries: readonly FaultEntry[], context: PlanContext): FaultEntry[] {
  const { topology, counts, roundMs } = context;
  const names = [FAILOVER, ...(faultNamed(FAILOVER)?.aliases ?? [])];
  return entries.map((entry) => {
    if (!names.includes(entry.name.text)) return entry;
    const has = (...wanted: string[]): boolean => entry.arguments.some(({ name }) => wanted.includes(name.text));
    const token = (text: string) => ({ ...entry.name, text });
    const argument = (name: string, value: string) => ({ name: token(name), value: token(value) });
    const start = has("at", "every", "on") ? [] : [argument("at", `${Math.floor(START_SHARE * roundMs)}ms`)];
    if (topology !== "redlock") return { ...entry, arguments: [...entry.arguments, ...start] };
    const minority = Math.floor((counts.nodes - 1) / 2);
    const target = has("target") ? [] : [argument("target", `node:1..${minority}`)];
    return { name: token(MINORITY_LOSS), arguments: [...entry.arguments, ...start, ...target] };
  });
}
