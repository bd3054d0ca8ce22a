// What a failover means in the rounds of a lock run, on each topology.
import { parseDurationMs } from "../../core/config/units.ts";
import { tryOr } from "../../core/try-or.ts";
import type { PlanContext } from "../../faults/plan-language/fault-plan.ts";
import { type FaultEntry, planError } from "../../faults/plan-language/parse.ts";
import { VANISHED_NEEDS_DETECTION } from "../../faults/redis/failover.ts";
import { faultNamed } from "../../faults/registry.ts";
import { FAILOVER, MINORITY_LOSS } from "../checks/failover.ts";

/** A failover without a time begins when jobs hold locks: after 2 s, or after this share of a short round. */
const START = { ms: 2_000, share: 0.3 } as const;
/** A round in which Sentinel can fail over, and the workers can catch up afterwards. */
const ROUND_MS = 10_000;

/** The default `--duration` for a failover that is named without parameters, or with a detection time. */
export function chooseFailoverDefaults({ faults, rounds }: { faults: readonly string[]; rounds: number }): {
  duration?: string;
} {
  const isNamed = faults.some((text) => text.split(",").some((entry) => listNames().includes(entry.trim())));
  const detectionsMs = [...faults.join().matchAll(/\bdetect\s*=([^,)]+)/g)].map(([, text]) =>
    tryOr(() => parseDurationMs(text!), 0),
  );
  if (!isNamed && detectionsMs.length === 0) return {};
  // A cluster needs up to one and a half node timeouts to agree on a failure.
  const roundMs = ROUND_MS + 1.5 * Math.max(0, ...detectionsMs);
  return { duration: `${Math.ceil((rounds * roundMs) / 1_000)}s` };
}

const listNames = (): string[] => [FAILOVER, ...(faultNamed(FAILOVER)?.aliases ?? [])];

/** Makes each failover of a fault plan begin under load, and gives it its meaning on Redlock. */
export function fitFailoversToRun(entries: readonly FaultEntry[], context: PlanContext): FaultEntry[] {
  const { topology, counts, roundMs } = context;
  const startMs = Math.floor(Math.min(START.ms, START.share * roundMs));
  return entries.map((entry) => {
    if (!listNames().includes(entry.name.text)) return entry;
    const has = (...wanted: string[]): boolean => entry.arguments.some(({ name }) => wanted.includes(name.text));
    const vanished = entry.arguments.find(({ name, value }) => name.text === "primary" && value.text === "vanished");
    if (vanished && topology === "replicated") throw planError(vanished.value, `${VANISHED_NEEDS_DETECTION}.`);
    const token = (text: string) => ({ ...entry.name, text });
    const argument = (name: string, value: string) => ({ name: token(name), value: token(value) });
    const start = has("at", "every", "on") ? [] : [argument("at", `${startMs}ms`)];
    if (topology !== "redlock") return { ...entry, arguments: [...entry.arguments, ...start] };
    const minority = Math.floor((counts.nodes - 1) / 2);
    const target = has("target") ? [] : [argument("target", `node:1..${minority}`)];
    return { name: token(MINORITY_LOSS), arguments: [...entry.arguments, ...start, ...target] };
  });
}
