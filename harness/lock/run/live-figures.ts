// Follows the journals of running rounds, for the progress line and the live metrics. The workers do nothing for it,
// and no verdict uses it.
import { closeSync, openSync, readSync, statSync } from "node:fs";
import { basename } from "node:path";
import type { FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { tryOr, tryParseJson } from "../../core/try-or.ts";
import { isInterruptingFault } from "../../history/fault-windows.ts";
import { listJournalFiles } from "../../history/journal.ts";
import { sum } from "../../statistics/sums.ts";

/** The rate, latency and faults are those of the plan's first lock. */
export interface LiveFigures {
  /** Undefined until a job has been done. */
  jobsPerMinute: number | undefined;
  /** The durations of the latest acquires. */
  acquiresMs: readonly number[];
  /** The jobs that ran twice, by the name of each lock and baseline. */
  duplicates: ReadonlyMap<string, number>;
  /** The names of the faults that interrupt a worker, a server or a connection now. */
  faults: readonly string[];
}

/** Is told of each event once, as the follower reads it. The faults are those of the plan's first lock. */
export interface JournalListener {
  onJob(arm: string): void;
  onDuplicate(arm: string): void;
  onAcquire(lock: string, tookMs: number): void;
  onFault(name: string): void;
  onActiveFaults(names: readonly string[]): void;
}

/** Enough acquires for a p99. */
const LATEST_ACQUIRES = 2_000;

/** The only journal lines that are worth parsing. */
const OF_INTEREST = /"op":"(acquire|effect)","phase":"ok"|"op":"(fault|round)"/;

interface Load {
  startedAtMs: number;
  jobs: number;
}

export class JournalFollower {
  private readonly locks: readonly string[];
  private readonly lock: string | undefined;
  private readonly listener: JournalListener | undefined;
  private readonly duplicates: Map<string, number>;
  private readonly acquiresMs: number[] = [];
  private readonly faults = new Map<string, { name: string; isActive: boolean; interrupts: boolean }>();
  private readonly offsets = new Map<string, number>();
  /** For each job of each lock: its first execution, or null once it has run twice. */
  private readonly executions = new Map<string, string | null | undefined>();
  /** The load of each round of the first lock, by the round's number. */
  private readonly loads = new Map<number, Load>();
  private source: { folder: string; plan: LockPlan } | undefined;

  constructor({ arms }: LockPlan, listener?: JournalListener) {
    this.locks = arms.filter(({ role }) => role === "lock").map(({ name }) => name);
    this.lock = this.locks[0];
    this.listener = listener;
    this.duplicates = new Map(arms.map(({ name }) => [name, 0]));
  }

  /**
   * Starts to follow the rounds of a plan.
   * @param duplicates the judged counts of a long run's earlier parts
   */
  follow(folder: string, plan: LockPlan, duplicates: ReadonlyMap<string, number> = new Map()): void {
    this.source = { folder, plan };
    for (const known of [this.offsets, this.executions, this.faults]) known.clear();
    for (const [arm, count] of duplicates) this.duplicates.set(arm, count);
    // The previous round still counts towards the rate, which would otherwise start from zero in each round.
    for (const round of [...this.loads.keys()].slice(0, -1)) this.loads.delete(round);
  }

  /** Reads what the journals have gained since the last call. */
  read(): LiveFigures {
    if (!this.source) throw new Error("There are no journals to follow yet.");
    const { folder, plan } = this.source;
    const isOfPlan = (file: string) => plan.rounds.some(({ round }) => basename(file).startsWith(`round${round}-`));
    // The journals disappear when they are merged into the history.
    const lines = tryOr(() => listJournalFiles(folder).filter(isOfPlan).flatMap(this.readNewLines, this), []);
    for (const line of lines) {
      const event = OF_INTEREST.test(line) ? (tryParseJson(line) as HistoryEvent | undefined) : undefined;
      if (event && this.duplicates.has(event.arm)) this.count(event);
    }
    this.acquiresMs.splice(0, this.acquiresMs.length - LATEST_ACQUIRES);
    const active = [...this.faults.values()].filter(({ isActive }) => isActive);
    this.listener?.onActiveFaults(active.map(({ name }) => name));
    const loads = [...this.loads.values()];
    const loadMs = sum(loads, ({ startedAtMs }) => Math.min(plan.roundMs, performance.now() - startedAtMs));
    const jobs = sum(loads, (load) => load.jobs);
    return {
      jobsPerMinute: jobs === 0 ? undefined : (60_000 * jobs) / Math.max(1_000, loadMs),
      acquiresMs: this.acquiresMs,
      duplicates: this.duplicates,
      faults: [...new Set(active.filter(({ interrupts }) => interrupts).map(({ name }) => name))],
    };
  }

  private readNewLines(file: string): string[] {
    const offset = this.offsets.get(file) ?? 0;
    const added = Buffer.allocUnsafe(statSync(file).size - offset);
    if (added.length === 0) return [];
    const descriptor = openSync(file, "r");
    const length = readSync(descriptor, added, 0, added.length, offset);
    closeSync(descriptor);
    const end = added.subarray(0, length).lastIndexOf("\n") + 1;
    this.offsets.set(file, offset + end);
    return added.toString("utf8", 0, end).split("\n");
  }

  private count(event: HistoryEvent): void {
    const { op, arm, round, outcome, detail } = event;
    if (op === "effect" && outcome !== "fenced") this.countEffect(event);
    if (op === "acquire" && this.locks.includes(arm)) this.countAcquire(arm, Number(detail?.tookNs) / 1e6);
    if (arm !== this.lock) return;
    if (op === "round" && outcome === "load-start") this.loadOf(round);
    if (op === "fault") this.countFault(event);
  }

  private countAcquire(arm: string, tookMs: number): void {
    if (Number.isNaN(tookMs)) return;
    this.listener?.onAcquire(arm, tookMs);
    if (arm === this.lock) this.acquiresMs.push(tookMs);
  }

  private countEffect({ arm, round, job, execution }: HistoryEvent): void {
    const key = `${arm}\n${job}`;
    if (!this.executions.has(key)) {
      this.executions.set(key, execution);
      this.listener?.onJob(arm);
      if (arm === this.lock) this.loadOf(round).jobs += 1;
    } else if (![null, execution].includes(this.executions.get(key))) {
      this.executions.set(key, null);
      this.listener?.onDuplicate(arm);
      this.duplicates.set(arm, (this.duplicates.get(arm) ?? 0) + 1);
    }
  }

  private countFault({ round, outcome, error, detail }: HistoryEvent): void {
    const { id, name = "", effects = {}, doneAtNs } = detail as Partial<FaultDetail>;
    const key = `${round} ${id}`;
    const isInjected = outcome === "inject" && error === undefined;
    if (!this.faults.has(key)) {
      if (!isInjected) return;
      this.listener?.onFault(name);
    }
    const isActive = isInjected && doneAtNs === undefined;
    this.faults.set(key, { name, isActive, interrupts: isInterruptingFault({ effects }) });
  }

  private loadOf(round: number): Load {
    return this.loads.getOrInsert(round, { startedAtMs: performance.now(), jobs: 0 });
  }
}
