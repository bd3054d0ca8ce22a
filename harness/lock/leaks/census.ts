// Counts what remains of a lock's calls once everything that ends by itself has ended.
import type { DirectCalls } from "../virtual/direct-calls.ts";
import type { ResourceCount } from "./count.ts";
import { ProcessResources } from "./process-resources.ts";
import { type Step, succeed } from "./steps.ts";
import { StoredItems } from "./stored-items.ts";

/** Longer than any timer of Node. */
const MONTH_MS = 32 * 86_400_000;
/** The time for background commands and their replies. It is odd, so that it seldom ends together with a timer. */
const SETTLE_MS = 53;
/** How often new timers may fire before they count as endless, in all and each. An interval may count its ticks. */
const MAX_FIRINGS = { inAll: 10_000, each: 1_000 };

export class Census implements Disposable {
  readonly resources: ProcessResources;
  readonly stored: StoredItems;
  /** Whether the lock granted a free key during the last count. */
  isWorking = true;
  longestFiniteTimerMs = 0;
  readonly calls: DirectCalls;
  /** The most firings that a timer has needed in order to end. */
  private neededFirings = 1;
  private knownTimers = 0;
  /** What the calls of the counts themselves have added, by id. A cache would otherwise grow with every count. */
  private readonly addedByCounting = new Map<string, number>();

  constructor(calls: DirectCalls) {
    this.calls = calls;
    this.resources = new ProcessResources(calls);
    this.stored = new StoredItems(calls);
  }

  [Symbol.dispose](): void {
    this.resources[Symbol.dispose]();
  }

  /** @param step the kind of call that is being tested */
  async count(step: Step): Promise<Map<string, ResourceCount>> {
    await this.idle();
    const before = this.countNow();
    // Some locks remove old entries only during a later call. The first may fail, because an idle connection has ended.
    this.calls.beginStep();
    this.isWorking = (await succeed(this.calls)) > 0 || (await succeed(this.calls)) > 0;
    if (this.isWorking && step !== succeed) await step(this.calls);
    await this.idle();
    const counts = this.countNow();
    this.stored.forgetRenewals();
    for (const [id, counted] of counts) {
      const own = (this.addedByCounting.get(id) ?? 0) + Math.max(0, counted.count - (before.get(id)?.count ?? 0));
      this.addedByCounting.set(id, own);
      counts.set(id, { ...counted, count: counted.count - own });
    }
    return counts;
  }

  private countNow(): Map<string, ResourceCount> {
    return new Map([...this.resources.count(), ...this.stored.count()].map((one) => [one.id, one]));
  }

  /** Lets a month pass, and then lets the timers fire until no more of them end. */
  private async idle(): Promise<void> {
    await this.calls.waitExactly(SETTLE_MS);
    this.stored.prolongRenewedKeys();
    const atFirst = this.resources.listDelaysMs();
    let delaysMs = await this.skip(MONTH_MS);
    const hasNewTimers = delaysMs.length > this.knownTimers;
    const patience = hasNewTimers ? Math.min(MAX_FIRINGS.each, MAX_FIRINGS.inAll / delaysMs.length) : 0;
    for (let firings = 1; delaysMs.length > 0 && firings <= Math.max(patience, this.neededFirings); firings += 1) {
      const before = delaysMs.length;
      delaysMs = await this.skip(findLongest(delaysMs) + 1);
      if (delaysMs.length < before) this.neededFirings = Math.max(this.neededFirings, firings + 1);
    }
    this.knownTimers = delaysMs.length;
    const endedMs = findLongest([...new Set(atFirst).difference(new Set(delaysMs))]);
    this.longestFiniteTimerMs = Math.max(this.longestFiniteTimerMs, endedMs * this.neededFirings);
  }

  /** Returns the delays of the timers that are still pending afterwards. */
  private async skip(ms: number): Promise<number[]> {
    this.calls.beginStep();
    await this.calls.skipTime(ms);
    await this.calls.waitExactly(Math.min(SETTLE_MS, ms));
    return this.resources.listDelaysMs();
  }
}

const findLongest = (delaysMs: readonly number[]): number => delaysMs.reduce((a, b) => Math.max(a, b), 0);
