import type { Databases } from "./data.ts";
import type { JobEffects } from "./job-effects.ts";
import type { Processes } from "./processes.ts";
import type { TrafficProxy } from "./traffic.ts";

export interface TestbedParts {
  processes: Processes;
  traffic: TrafficProxy;
  data: Databases;
  effects: JobEffects;
  signal: AbortSignal;
  /** How long an action is observed for background work. */
  backgroundWindowMs: number;
  recoverWithinMs: number | undefined;
}
