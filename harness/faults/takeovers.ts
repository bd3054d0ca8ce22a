import { type PlannedFault, parseTargets } from "../contracts/fault.ts";
import type { ArmedTrigger, TriggerLine } from "./triggers.ts";

/**
 * Detects when a fault with `takeoverWaitMs` can end early: once another worker has acquired the lock, or, with
 * `endsAtAcquireError`, once the targeted worker's acquire has failed.
 */
export class TakeoverDetector {
  private readonly fault: PlannedFault;
  private readonly triggerId: string;
  private readonly takenOver = new AbortController();
  /** The worker event that triggered the fault. Undefined if the fault has no such trigger, or has not started. */
  private start: TriggerLine | undefined;

  constructor(fault: PlannedFault) {
    this.fault = fault;
    this.triggerId = `${fault.id}-takeover`;
  }

  /** A signal that aborts when the takeover is detected, so that the fault can be healed. */
  get signal(): AbortSignal {
    return this.takenOver.signal;
  }

  triggersFor(worker: number): ArmedTrigger[] {
    const isTarget = parseTargets(this.fault.targets.join(" ")).workers.includes(worker);
    if (isTarget && !this.fault.endsAtAcquireError) return [];
    return [{ faultId: this.triggerId, event: isTarget ? "acquire error" : "grant", nth: 0, stopHere: false }];
  }

  /** Processes an event that a worker reported. Returns true if it belongs to this detector's trigger. */
  observe(line: TriggerLine): boolean {
    const { fault, start } = this;
    if (line.faultId === fault.id) this.start ??= line;
    if (line.faultId !== this.triggerId) return false;
    const isAfterStart = start !== undefined && line.atNs > start.atNs && line.key === (start.key ?? line.key);
    if (fault.trigger.kind === "at" || isAfterStart) this.takenOver.abort();
    return true;
  }
}
