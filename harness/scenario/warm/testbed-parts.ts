import type { WarmData } from "./data.ts";
import type { JobEffects } from "./job-effects.ts";
import type { Processes } from "./processes.ts";
import type { WarmTraffic } from "./traffic.ts";

export interface TestbedParts {
  processes: Processes;
  traffic: WarmTraffic;
  data: WarmData;
  effects: JobEffects;
  signal: AbortSignal;
  /** How long an action is observed for background work. */
  backgroundWindowMs: number;
  recoverWithinMs: number | undefined;
}
