import type { CommandPlace } from "../../contracts/command-fault.ts";
import type { TimedCommand } from "../../search/observed.ts";
import type { SimulationStage } from "./stage.ts";

/** How long anything waits for the commands that came before it in the other run. */
const PATIENCE_MS = 1_000;
const POLL_INTERVAL_MS = 2;

const keyOf = ({ process, command, nth }: CommandPlace): string => `${process} ${command} ${nth}`;

/**
 * Lets a real run follow a virtual one. Otherwise chance would decide which process gets a job, and a fault would miss its command. It only
 * delays: commands, as any network may do, and the simulation's own code.
 */
export class Steering {
  private readonly order: readonly TimedCommand[];
  private readonly stage: SimulationStage;
  private readonly numbers: Map<string, number>;
  private readonly waiting = new Map<number, () => void>();
  private next = 0;
  /** The latest moment of the other run that this one has reached, and how much later it did. */
  private reachedMs = 0;
  private lagMs = 0;

  constructor(order: readonly TimedCommand[], stage: SimulationStage) {
    this.order = order;
    this.stage = stage;
    this.numbers = new Map(order.map((place, number) => [keyOf(place), number]));
  }

  /** Calls `go` when the commands before this one have been sent. */
  admit(place: CommandPlace, go: () => void): void {
    const { stage, waiting } = this;
    const number = this.numbers.get(keyOf(place)) ?? -1;
    // Two connections of a process can send the same command at once.
    if (number < this.next || waiting.has(number)) {
      go();
      return;
    }
    const cancel = stage.after(PATIENCE_MS, () => {
      for (const earlier of [...waiting.keys()].sort((a, b) => a - b)) if (earlier <= number) waiting.get(earlier)?.();
    });
    waiting.set(number, () => {
      cancel();
      waiting.delete(number);
      this.next = Math.max(this.next, number + 1);
      this.reach(this.order[number]!.atMs);
      go();
      // Redis must read this command before the next one, which may take another connection.
      stage.after(1, () => waiting.get(this.next)?.());
    });
    if (number === this.next) waiting.get(number)!();
  }

  /** Calls `act` when this run has come as far as the other one did in this time. */
  after(ms: number, act: () => void): void {
    const { stage } = this;
    const dueMs = this.reachedMs + ms;
    const poll = () => {
      const overdueMs = stage.nowMs() - this.lagMs - dueMs;
      const isBehind =
        (this.order[this.next]?.atMs ?? dueMs) < dueMs - POLL_INTERVAL_MS && !this.waiting.has(this.next);
      if (overdueMs >= 0 && (!isBehind || overdueMs > PATIENCE_MS)) {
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
