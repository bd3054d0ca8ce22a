import { formatDurationMs } from "../../core/config/units.ts";
import { nowWithoutCpuWaitMs } from "../../core/process-state.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import type { World } from "../world/world.ts";
import { NotMeasured } from "./measured-replicas.ts";

export class OutOfTime extends NotMeasured {}

/**
 * Returns a function that throws `OutOfTime` once a run is interrupted, or has used `limitMs` of processor time.
 * @param index the `--index` that repeats the run without a limit
 */
export function startTimeCheck(world: World, limitMs: number, index: number): () => void {
  const [startMs, realStartMs] = [nowWithoutCpuWaitMs(), performance.now()];
  return () => {
    if (world.heartbeat[HEARTBEAT.stop] === 1) throw new OutOfTime("the run was interrupted");
    // Reading the time that the thread has waited is slow, and needed only once the limit has passed in real time.
    if (performance.now() - realStartMs < limitMs || nowWithoutCpuWaitMs() - startMs < limitMs) return;
    throw new OutOfTime(
      `it took over ${formatDurationMs(limitMs)}; use --index ${index} to run it without a time limit`,
    );
  };
}
