// Collects a job's side effects (`--effect`, `--effect-file`, `--effect-http`) in the same format as table rows, so
// that both are compared in the same way.

import type { Tables } from "../data/outcome.ts";
import { type EffectObserver, type SeenEffect, watchEffects } from "../effects.ts";
import { type AppPlan, isReadFromData } from "../plan.ts";
import { haveSameParameters, remembersKey } from "../providers/idempotency-keys.ts";
import type { ServiceProcess } from "./processes.ts";
import type { TrafficProxy } from "./traffic.ts";

const SIDE_EFFECTS_REPORT_LABEL = "its effect";

export class JobSideEffectLog {
  /** When the job's latest side effect was observed, in ms since the test run began. */
  lastMs = 0;
  /**
   * The most times that one output line had the first word of the `--effect` pattern. It rises if threads print into
   * the same line.
   */
  maxKeywordsPerLine = 0;
  private keyword: string | undefined;
  private seen: SeenEffect[] = [];
  private readonly entries = new WeakSet<object>();
  private watch: EffectObserver | undefined;

  /**
   * Starts observing the job's side effects. Those that are read from the data need no observer, because the data is
   * compared anyway.
   */
  async start({ effects, workers }: AppPlan, members: readonly ServiceProcess[], traffic: TrafficProxy): Promise<void> {
    if (effects === undefined || isReadFromData(effects)) return;
    if (effects.in === "output") this.keyword = /(?<!\\)\p{L}{2,}/u.exec(effects.pattern)?.[0];
    this.watch = await watchEffects(effects, {
      workers,
      onEffect: (effect, worker) => {
        const member = members.find((one) => one.worker === worker);
        this.add(effect, member?.name ?? "effects", traffic);
      },
    });
  }

  add(effect: SeenEffect, process: string, traffic: TrafficProxy): void {
    const entry = traffic.addTimelineEntry(process, "life", effect.text);
    this.entries.add(entry);
    this.lastMs = entry.atMs;
    traffic.workCount += 1;
    // A call with the same idempotency key and content counts once, since the receiver would deduplicate it.
    const last = this.seen.findLast(({ key }) => key !== undefined && key === effect.key);
    const isChanged = last?.call && effect.call && !haveSameParameters(last.call, effect.call);
    if (last && !isChanged && remembersKey(last, effect.atMs)) last.wasRepeated = true;
    else this.seen.push(effect);
  }

  /** Whether an entry of the traffic's timeline is a side effect. */
  isOwnEntry(entry: object): boolean {
    return this.entries.has(entry);
  }

  findUrl(worker: number): string | undefined {
    return this.watch?.urlOf(worker);
  }

  readLine(worker: number, line: string): void {
    if (this.keyword) this.maxKeywordsPerLine = Math.max(this.maxKeywordsPerLine, line.split(this.keyword).length - 1);
    this.watch?.read(worker, line);
  }

  async list(): Promise<Omit<SeenEffect, "text">[]> {
    await this.watch?.caughtUp();
    return [...this.seen];
  }

  async readTables(): Promise<Tables> {
    await this.watch?.caughtUp();
    const rows = this.seen.map(({ identity }) => ({ job: identity }));
    return rows.length > 0 ? { [SIDE_EFFECTS_REPORT_LABEL]: { source: "calls", rows } } : {};
  }

  async forget(): Promise<void> {
    await this.watch?.caughtUp();
    this.seen = [];
    this.lastMs = 0;
  }

  async close(): Promise<void> {
    await this.watch?.close();
  }
}
