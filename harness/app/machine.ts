import { waitedForProcessorMs } from "../core/process-state.ts";
import { descendantsOf } from "../core/supervisor/process-identity.ts";
import type { Journal } from "../history/journal.ts";
import { LOOK_EVERY_MS } from "./stage.ts";

const STALL_MS = 250;
/** How often the scheduler is asked about the processes of the run, in ms. */
const WAITS_EVERY_MS = 500;

/**
 * Records when the machine gives this process no time, and for how long workers, proxy and Redis wait for a processor. Both excuse what is late.
 */
export function watchMachine(journal: Journal): { stalledMs(): number; stop(): void } {
  let stalledMs = 0;
  let lastNs = journal.now();
  const stalls = setInterval(() => {
    const loopDelayMaxMs = (journal.now() - lastNs) / 1e6 - LOOK_EVERY_MS;
    lastNs = journal.now();
    stalledMs += Math.max(0, loopDelayMaxMs);
    if (loopDelayMaxMs > STALL_MS) journal.record({ op: "sample", phase: "info", detail: { loopDelayMaxMs } });
  }, LOOK_EVERY_MS);

  let before = new Map<number, number>();
  const noteWaits = () => {
    const family = descendantsOf([{ pid: process.pid, startTime: "" }]);
    const now = new Map(family.map(({ pid }) => [pid, waitedForProcessorMs(pid)]));
    const waitedMs = Math.round(Math.max(0, ...[...now].map(([pid, ms]) => ms - (before.get(pid) ?? ms))));
    before = now;
    if (waitedMs > WAITS_EVERY_MS / 10)
      journal.record({ op: "round", phase: "info", outcome: "waited", detail: { waitedMs } });
  };
  const waits = process.platform === "linux" ? setInterval(noteWaits, WAITS_EVERY_MS) : undefined;
  return { stalledMs: () => stalledMs, stop: () => [stalls, waits].forEach(clearInterval) };
}
