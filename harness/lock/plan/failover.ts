// What a failover means in the rounds of a lock run, on each topology.
import type { PlanContext } from "../../faults/plan-language/fault-plan.ts";
import type { FaultEntry } from "../../faults/plan-language/parse.ts";
import { faultNamed } from "../../faults/registry.ts";
import { FAILOVER, MINORITY_LOSS } from "../checks/failover.ts";

/** A failover without a time begins when jobs hold locks: after 2 s, or after this share of a short round. */
const START = { ms: 2_000, share: 0.3 } as const;
/** A round in which Sentinel can fail over, and the workers can catch up afterwards. */
const ROUND_MS = 10_000;

/** The default `--duration` for a failover that is named without parameters. */
export function chooseFailoverDefaults({ faults, rounds }: { faults: readonly string[]; rounds: number }): {
  duration?: string;
} {
  const isNamed = faults.some((text) => text.split(",").some((entry) => listNames().includes(entry.trim())));
  return isNamed ? { duration: `${(rounds * ROUND_MS) / 1_000}s` } : {};
}

const listNames = (): string[] => [FAILOVER, ...(faultNamed(FAILOVER)?.aliases ?? [])];

/** Makes each failover of a fault plan begin under load, and gives it its meaning on Redlock. */
export function fitFailoversToRun(entries: readonly FaultEntry[], context: PlanContext): FaultEntry[] {
  const { topology, counts, roundMs } = context;
  const startMs = Math.floor(Math.min(START.ms, START.share * roundMs));
  return entries.map((entry) => {
    if (!listNames().includes(entry.name.text)) return entry;
    const has = (...wanted: string[]): boolean => entry.arguments.some(({ name }) => wanted.includes(name.text));
    const token = (text: string) => ({ ...entry.name, text });
    const argument = (name: string, value: string) => ({ name: token(name), value: token(value) });
    const start = has("at", "every", "on") ? [] : [argument("at", `${startMs}ms`)];
    if (topology !== "redlock") return { ...entry, arguments: [...entry.arguments, ...start] };
    const minority = Math.floor((counts.nodes - 1) / 2);
    const target = has("target") ? [] : [argument("target", `node:1..${minority}`)];
    return { name: token(MINORITY_LOSS), arguments: [...entry.arguments, ...start, ...target] };
  });
}
