// The leak test. A leak never ends by itself, and grows with the number of calls. So the test repeats each kind of call
// in a simulation of its own, and counts what is left after an idle period. If a count has risen, it doubles the calls
// until the count stops rising, as that of a pool or a cache does, or exceeds any usual bound.
import { basename } from "node:path";
import type { CallKind, KeptKeys, Leak, LeakTest } from "../../results/leak-schema.ts";
import { CALLS_OF_KIND, describeGrowth } from "../../results/leak-texts.ts";
import { BrokenCallsError, type CalledLock, type DirectCalls, withDirectCalls } from "../virtual/direct-calls.ts";
import type { WaitBehavior } from "../waiters/observe-wait.ts";
import { Census } from "./census.ts";
import type { ResourceCount } from "./count.ts";
import { findHeapLeak } from "./heap-leak.ts";
import { isOnBusyKey, listSteps, type Step } from "./steps.ts";
import { LARGEST_BOUND } from "./terms.ts";

/** These calls create what a lock needs only once, such as a subscriber's connection. */
const WARM_UP_CALLS = 20;
/**
 * The work, in simulated events, for the first count and for all counts of one kind of call. It suffices for one leak
 * in 100 waits to exceed the bound.
 */
const MAX_EVENTS = { first: 60_000, inAll: 3_000_000 };
/** More calls are pointless once the run has failed, and the leak would fill this process. */
const MAX_LEAKED = 4_000;
/** A step that takes another path so often in a row does not apply to this lock. */
const MAX_MISSES = 5;
/** Source lines are recorded until about this many things have leaked, because that is slow. */
const TRACED_LEAKS = 10;
/** A rarer scan of the keys belongs to the lock's start, or to a timer. */
const MIN_SCANS_PER_CALL = 0.05;
const PRUNE_EVERY_STEPS = 1_000;

type Counts = ReadonlyMap<string, ResourceCount>;

export type LeakFindings = Omit<LeakTest, "arm" | "callsPerMinute">;

export async function findLeaks(subject: CalledLock, behavior: WaitBehavior): Promise<LeakFindings> {
  const all: LeakFindings = { calls: 0, found: [], kept: [], gaps: [] };
  const working = new Map<CallKind, Step>();
  for (const [kind, step, firstCalls] of listSteps(behavior)) {
    const test = new RepeatedCalls(kind, step, all);
    try {
      await withDirectCalls(subject, isOnBusyKey(kind) ? 2 : 1, (calls) => test.run(calls, firstCalls));
      // A new connection costs as much as dozens of calls.
      if (test.done > 0 && kind !== "reconnect") working.set(kind, step);
    } catch (error) {
      if (!(error instanceof BrokenCallsError)) throw error;
      noteBrokenCalls(all, error, kind, test.done);
    } finally {
      test.census?.[Symbol.dispose]();
    }
    all.calls += test.done;
    if (all.calls === 0) return { ...all, gaps: [all.gaps[0] ?? "any call, because none succeeded in virtual time"] };
  }
  // Another leak fills the heap too, and is the better finding.
  if (all.found.length > 0 || all.doubt || all.exhaustion) return all;
  if (!working.has("success")) return { ...all, gaps: [...all.gaps, "memory, because plain calls broke off"] };
  try {
    return { ...all, found: await testHeap(subject, working), hasWatchedHeap: true };
  } catch (error) {
    if (!(error instanceof BrokenCallsError)) throw error;
    // Each kind of call has worked alone. The search judges what only their mixture breaks.
    return { ...all, gaps: [...all.gaps, `memory, because ${error.message}`] };
  }
}

/** Watches the heap under all kinds of call together. Errors come separately, because their leak has another rate. */
async function testHeap(subject: CalledLock, working: ReadonlyMap<CallKind, Step>): Promise<Leak[]> {
  async function watch(steps: readonly Step[]): Promise<Leak[]> {
    let census: Census | undefined;
    return await withDirectCalls(subject, working.keys().some(isOnBusyKey) ? 2 : 1, (calls) => {
      census = new Census(calls);
      return findHeapLeak(census, steps);
    }).finally(() => census?.[Symbol.dispose]());
  }
  const meetErrors = working.get("error");
  const found = await watch([...working.values()].filter((step) => step !== meetErrors));
  if (found.length > 0 || !meetErrors) return found;
  return (await watch([meetErrors])).map((leak) => ({ ...leak, kind: "error" }));
}

/** Sorts out why the lock stopped working after this many calls of one kind. */
function noteBrokenCalls(all: LeakFindings, error: BrokenCallsError, kind: CallKind, done: number): void {
  const sentence = `After ${done.toLocaleString("en-US")} ${CALLS_OF_KIND[kind]}, ${error.message}.`;
  // A waiter may hang for another reason, such as a lost wake-up.
  const isExhausted = error.reason === "refuses" || (error.reason === "hangs" && !isOnBusyKey(kind));
  // What breaks the first calls is no matter of long use. The other checks report it.
  if (done <= (isExhausted ? 0 : WARM_UP_CALLS / 2)) all.gaps.push(`${CALLS_OF_KIND[kind]}, because ${error.message}`);
  else if (isExhausted) all.exhaustion ??= sentence;
  else all.doubt ??= `${sentence} Look for something that the lock uses up, such as memory or the slots of a pool.`;
}

/** As many calls again, or just enough for a steady leak of this size to exceed the bound. */
const planMoreCalls = (done: number, count: number): number =>
  Math.ceil(done * Math.min(1, Math.max(0.1, (1.05 * LARGEST_BOUND) / count - 1)));

/** The test of one kind of call. It adds what it finds to the findings of the earlier kinds. */
class RepeatedCalls {
  census: Census | undefined;
  /** How many calls have taken the intended path. */
  done = 0;
  private readonly kind: CallKind;
  private readonly step: Step;
  private readonly all: LeakFindings;
  private calls!: DirectCalls;

  constructor(kind: CallKind, step: Step, all: LeakFindings) {
    this.kind = kind;
    this.step = step;
    this.all = all;
  }

  async run(calls: DirectCalls, firstCalls: number): Promise<void> {
    this.calls = calls;
    const census = new Census(calls);
    this.census = census;
    await this.repeat(WARM_UP_CALLS, MAX_EVENTS.first);
    if (this.done === 0) return;
    const kept = await this.listKept();
    const [warm, warmCalls] = [await this.count(), this.done];
    await this.repeat(firstCalls, calls.events + MAX_EVENTS.first);
    this.noteScans(census.stored.scans);
    const whileBusy = census.stored.countMembersByPattern();
    const first = await this.count();
    const afterIdling = census.stored.countMembersByPattern();
    const trimmed = [...whileBusy].filter(([pattern, count]) => (afterIdling.get(pattern) ?? 0) < count / 2);
    if (trimmed.length > 0)
      this.all.trimmed = [...new Set([...(this.all.trimmed ?? []), ...trimmed.map(([pattern]) => pattern)])];
    const suspects = this.listRisen([...first.keys()], warm, first);
    if (suspects.length > 0) await this.confirm(suspects, first, warm, warmCalls);
    this.all.kept.push(...kept);
    this.all.longestTimerMs = Math.max(this.all.longestTimerMs ?? 0, census.longestFiniteTimerMs);
  }

  /** Doubles the calls until each suspect has stopped rising, or is a leak. */
  private async confirm(ids: readonly string[], first: Counts, warm: Counts, warmCalls: number): Promise<void> {
    let [suspects, before] = [ids, first];
    for (let doubling = 1; suspects.length > 0; doubling += 1) {
      const smallest = Math.max(1, Math.min(...suspects.map((id) => before.get(id)!.count)));
      const goal = this.done + planMoreCalls(this.done, smallest);
      if (doubling === 1) {
        const traced = Math.ceil(this.done * Math.min(1, TRACED_LEAKS / smallest));
        await this.census!.resources.trace(() => this.repeat(traced, MAX_EVENTS.inAll));
      }
      await this.repeat(goal - this.done, MAX_EVENTS.inAll);
      const now = await this.count();
      const isLast = doubling > 1 && [...now.values()].some(({ count }) => count > MAX_LEAKED);
      const risen = this.listRisen(suspects, before, now);
      const leaks = risen.filter((id) => isLast || now.get(id)!.count > LARGEST_BOUND);
      for (const id of leaks) this.report(now.get(id)!, warm.get(id)?.count ?? 0, this.done - warmCalls);
      [suspects, before] = [risen.filter((id) => !leaks.includes(id)), now];
      if (suspects.length > 0 && this.calls.events > MAX_EVENTS.inAll) {
        const leak = this.toLeak(now.get(suspects[0]!)!, warm.get(suspects[0]!)?.count ?? 0, this.done - warmCalls);
        this.all.doubt ??= `${describeGrowth({ ...leak, place: leak.place && basename(leak.place) })} More calls would take too long, so this may be a leak, or a cache that is not full yet.`;
        return;
      }
    }
  }

  private noteScans(scans: readonly string[]): void {
    const perCall = scans.length / this.done;
    if (perCall > (this.all.scan?.perCall ?? MIN_SCANS_PER_CALL)) this.all.scan = { command: scans.at(-1)!, perCall };
  }

  private listRisen(ids: readonly string[], before: Counts, now: Counts): string[] {
    return ids.filter((id) => {
      const counted = now.get(id);
      // What a refused release leaves in Redis is the harm of that fault, which the search judges.
      if (this.kind === "error" && counted?.resource === "keys") return false;
      return counted && counted.count > (before.get(id)?.count ?? 0) && !this.isReported(counted);
    });
  }

  private isReported(counted: ResourceCount): boolean {
    if (this.all.found.length === 0) return false;
    const { what, command } = counted.describe();
    return this.all.found.some((leak) => leak.what === what && leak.command === command);
  }

  private report(counted: ResourceCount, countBefore: number, calls: number): void {
    if (!this.isReported(counted)) this.all.found.push(this.toLeak(counted, countBefore, calls));
  }

  private toLeak({ resource, count, describe }: ResourceCount, countBefore: number, calls: number): Leak {
    const grewBy = count - countBefore;
    return { resource, ...describe(), kind: this.kind, perCall: grewBy / calls, grewBy, calls };
  }

  private async listKept(): Promise<KeptKeys[]> {
    if (this.kind !== "success") return [];
    // Helper keys that expire within a second cost nothing.
    await this.calls.waitExactly(1_000);
    return this.census!.stored.listKept(this.done);
  }

  private async count(): Promise<Counts> {
    const counts = await this.census!.count(this.step);
    if (!this.census!.isWorking) throw new BrokenCallsError("refuses", "the lock no longer granted a free key");
    return counts;
  }

  /** Makes this many further calls, or fewer if the simulation reaches `untilEvents` first. */
  private async repeat(count: number, untilEvents: number): Promise<void> {
    const goal = this.done + count;
    for (let [steps, misses] = [1, 0]; this.done < goal && misses < MAX_MISSES; steps += 1) {
      if (this.calls.events > untilEvents) return;
      this.calls.beginStep();
      const taken = await this.step(this.calls);
      this.done += taken;
      misses = taken === 0 ? misses + 1 : 0;
      // A rate limiter or a circuit breaker needs a pause.
      if (taken === 0) await this.calls.skipTime(60_000);
      if (steps % PRUNE_EVERY_STEPS === 0) this.census!.resources.prune();
    }
  }
}
