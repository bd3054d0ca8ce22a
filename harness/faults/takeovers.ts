import { type PlannedFault, parseTargets } from "../contracts/fault.ts";
import type { ArmedTrigger, TriggerLine } from "./triggers.ts";

/** Detects the takeover that ends a fault with `takeoverWaitMs`: a worker that the fault does not target gets the lock, or its target gives up. */
export class TakeoverDetector {
  private readonly fault: PlannedFault;
  private readonly triggerId: string;
  private readonly takenOver = new AbortController();
  /** The event that started the fault, if it waited for one. */
  private start: TriggerLine | undefined;

  constructor(fault: PlannedFault) {
    this.fault = fault;
    this.triggerId = `${fault.id}-takeover`;
  }

  /** Aborted at the takeover. */
  get signal(): AbortSignal {
    return this.takenOver.signal;
  }

  triggersFor(worker: number): ArmedTrigger[] {
    const isTarget = parseTargets(this.fault.targets.join(" ")).workers.includes(worker);
    if (isTarget && !this.fault.endsAtAcquireError) return [];
    return [{ faultId: this.triggerId, event: isTarget ? "acquire error" : "grant", nth: 0, stopHere: false }];
  }

  /** Returns true if the line answers one of this detector's triggers. */
  observe(line: TriggerLine): boolean {
    const { fault, start } = this;
    if (line.faultId === fault.id) this.start ??= line;
    if (line.faultId !== this.triggerId) return false;
    const isAfterStart = start !== undefined && line.atNs > start.atNs && line.key === (start.key ?? line.key);
    if (fault.trigger.kind === "at" || isAfterStart) this.takenOver.abort();
    return true;
  }
}
