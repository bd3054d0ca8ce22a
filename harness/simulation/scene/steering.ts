import type { CommandPlace } from "../../contracts/command-fault.ts";
import type { TimedCommand } from "../../search/observed.ts";
import type { SimulationStage } from "./stage.ts";

/**
 * How long a real replay waits for an earlier command of the recorded virtual run, before it continues without that
 * command.
 */
const MAX_ORDER_WAIT_MS = 1_000;
const POLL_INTERVAL_MS = 2;

const keyOf = ({ process, command, nth }: CommandPlace): string => `${process} ${command} ${nth}`;

/**
 * Makes a real run send its commands in the order of a recorded virtual run. Otherwise a different process might take a
 * job, and a fault would miss its target. It only delays commands and test code, as a slow network could.
 */
export class Steering {
  private readonly order: readonly TimedCommand[];
  private readonly stage: SimulationStage;
  private readonly numbers: Map<string, number>;
  private readonly waiting = new Map<number, () => void>();
  private next = 0;
  /** The replay's position in the recorded run's time, and how far the replay lags behind that time. */
  private reachedMs = 0;
  private lagMs = 0;

  constructor(order: readonly TimedCommand[], stage: SimulationStage) {
    this.order = order;
    this.stage = stage;
    this.numbers = new Map(order.map((place, number) => [keyOf(place), number]));
  }

  /** Delays a command, by calling `go` only when its predecessors in the recorded order have been sent. */
  admit(place: CommandPlace, go: () => void): void {
    const { stage, waiting } = this;
    const number = this.numbers.get(keyOf(place)) ?? -1;
    // Do not delay a command that is unrecorded, overdue, or a duplicate of a waiting one, as when two connections send
    // it concurrently.
    if (number < this.next || waiting.has(number)) {
      go();
      return;
    }
    const cancel = stage.after(MAX_ORDER_WAIT_MS, () => {
      for (const earlier of [...waiting.keys()].sort((a, b) => a - b)) if (earlier <= number) waiting.get(earlier)?.();
    });
    waiting.set(number, () => {
      cancel();
      waiting.delete(number);
      this.next = Math.max(this.next, number + 1);
      this.reach(this.order[number]!.atMs);
      go();
      // Wait 1 ms before releasing the next command. It may use another connection, and Redis must read this command
      // first.
      stage.after(1, () => waiting.get(this.next)?.());
    });
    if (number === this.next) waiting.get(number)!();
  }

  /**
   * Calls `act` once the replay has advanced by `ms` of the recorded run's time, including the commands sent in that
   * time.
   */
  after(ms: number, act: () => void): void {
    const { stage } = this;
    const dueMs = this.reachedMs + ms;
    const poll = () => {
      const overdueMs = stage.nowMs() - this.lagMs - dueMs;
      const isBehind =
        (this.order[this.next]?.atMs ?? dueMs) < dueMs - POLL_INTERVAL_MS && !this.waiting.has(this.next);
      if (overdueMs >= 0 && (!isBehind || overdueMs > MAX_ORDER_WAIT_MS)) {
        this.reach(dueMs);
        act();
      } else stage.after(Math.max(POLL_INTERVAL_MS, -overdueMs), poll);
    };
    stage.after(ms, poll);
  }

  private reach(atMs: number): void {
    this.reachedMs = Math.max(this.reachedMs, atMs);
    this.lagMs = this.stage.nowMs() - this.reachedMs;
  }
}
