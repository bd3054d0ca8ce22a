// Limits how many producer commands (`--start`) parallel fault tests launch at the same time, because their memory and
// CPU use add up.
import { sleepUnlessAborted } from "../../core/waiting.ts";

const MAX_OTHER_STARTING_PRODUCERS = 2;
/**
 * The longest time for which one producer command delays the start of others. A limit is needed, because some producers
 * never exit.
 */
const MAX_THROTTLE_MS = 1_000;
const POLL_INTERVAL_MS = 20;

export class ProducerThrottle {
  private readonly running = new Set<{ round: number; startedMs: number }>();

  /**
   * Runs a producer command, after a short wait if parallel fault tests are already starting several. Without parallel
   * tests, it never waits.
   */
  async run<End>(round: number, signal: AbortSignal, command: () => Promise<End>): Promise<End> {
    for (let waitedMs = 0; waitedMs < MAX_THROTTLE_MS && this.isCrowded(round); waitedMs += POLL_INTERVAL_MS)
      await sleepUnlessAborted(POLL_INTERVAL_MS, signal);
    const own = { round, startedMs: performance.now() };
    this.running.add(own);
    return await command().finally(() => this.running.delete(own));
  }

  private isCrowded(round: number): boolean {
    const sinceMs = performance.now() - MAX_THROTTLE_MS;
    return (
      [...this.running].filter((one) => one.round !== round && one.startedMs > sinceMs).length >
      MAX_OTHER_STARTING_PRODUCERS
    );
  }
}
