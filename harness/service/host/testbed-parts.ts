import type { Databases } from "../data/data.ts";
import type { JobFiles } from "../data/job-files.ts";
import type { QueueWaits } from "../queues/queue-waits.ts";
import type { JobSideEffectLog } from "./job-effects.ts";
import type { Processes } from "./processes.ts";
import type { TrafficProxy } from "./traffic.ts";

export interface TestbedDependencies {
  processes: Processes;
  traffic: TrafficProxy;
  data: Databases;
  effects: JobSideEffectLog;
  files: JobFiles;
  waits: QueueWaits;
  signal: AbortSignal;
  /**
   * How long to keep recording after a response, to catch background work that the request started, such as a late
   * write.
   */
  backgroundWindowMs: number;
  recoverWithinMs: number | undefined;
}
