import type { HistoryEvent } from "../../contracts/history.ts";
import type { SeenEffect } from "../effects.ts";
import type { Answer } from "../http.ts";
import type { AppPlan } from "../plan.ts";
import { findLastError, quotable } from "../shell.ts";
import type { Activity } from "./activity.ts";
import {
  type AppEvent,
  listEffects,
  type MarkDetail,
  type MarkName,
  type WorkerDetail,
  type WorkerEventName,
} from "./events.ts";

/** The name of the program in histories. The history of a lock run has the name of the lock there. */
export const ARM = "app";

/** This many lines that match a pattern of `--never` are recorded in a round. */
const MAX_FORBIDDEN_LINES = 1_000;

export interface RecorderOptions {
  plan: Pick<AppPlan, "never">;
  round: number;
  activity: Activity;
  /** Nanoseconds since the start of the run. */
  now(): number;
  /** True if a crash keeps the last lines of its process. Virtual time has the error and its place instead. */
  quotesCrashes?: boolean;
  /** Stores an event. Absent if the events are only kept in memory. */
  store?(event: HistoryEvent): void;
}

export interface ProcessEnd {
  code: number | null | undefined;
  signal: string | null | undefined;
  /** The error that nobody caught, if the run knows it. */
  error?: string | undefined;
  /** True if the run had sent it a signal. */
  wasAsked: boolean;
  lastLines: readonly string[];
}

type Entry = Pick<HistoryEvent, "op" | "phase"> & { [Field in keyof HistoryEvent]?: HistoryEvent[Field] | undefined };

/**
 * Turns what the program does in one round into events. Real and virtual runs both report to it, so they read a program
 * alike.
 */
export class Recorder {
  readonly events: AppEvent[] = [];
  readonly now: () => number;
  private readonly options: RecorderOptions;
  private readonly never: readonly RegExp[];
  private readonly incarnations = new Map<number, number>();
  /** The job whose request first had each Idempotency-Key. */
  private readonly jobsByKey = new Map<string, string>();
  private readonly offered = new Set<string | undefined>();
  private forbiddenLines = 0;

  constructor(options: RecorderOptions) {
    this.options = options;
    this.now = options.now;
    this.never = (options.plan.never ?? []).map((pattern) => new RegExp(pattern));
  }

  /** 1 for the first process of a worker, 2 for the one that replaces it, and so on. */
  readonly incarnationOf = (worker: number): number => this.incarnations.get(worker) ?? 1;

  mark<Name extends MarkName>(name: Name, detail: MarkDetail<Name>): void {
    this.add({ op: "round", phase: "info", outcome: name, detail });
  }

  noteWorker<Name extends WorkerEventName>(
    worker: number,
    name: Name,
    detail: WorkerDetail<Name>,
    incarnation = this.incarnationOf(worker),
  ): void {
    this.add({ op: "worker", phase: "info", outcome: name, worker, incarnation, detail });
  }

  noteStart(worker: number, incarnation: number, pid?: number): void {
    this.incarnations.set(worker, incarnation);
    this.noteWorker(worker, "started", { pid: pid ?? null });
  }

  /**
   * Every end that the run has not asked for is a crash: by an error, by a signal, and also with code 0, which violates
   * nothing.
   */
  noteEnd(worker: number, incarnation: number, { code, signal, error, wasAsked, lastLines }: ProcessEnd): void {
    const lastError = wasAsked ? undefined : error ? quotable(error) : findLastError(lastLines);
    const quoted = wasAsked || !this.options.quotesCrashes ? {} : { lastLines: lastLines.map(quotable) };
    this.noteWorker(worker, wasAsked ? "exited" : "crashed", { code, signal, lastError, ...quoted }, incarnation);
  }

  /** @param job undefined: the `--start` command adds a batch */
  noteOffer(job?: string, uuid?: string): void {
    this.offered.add(job).add(uuid);
    this.add({ op: "arrive", phase: "invoke", job, detail: { uuid } });
  }

  /** Whether a job of this round has this number or UUID. */
  hasOffered(name: string): boolean {
    return this.offered.has(name);
  }

  noteOfferEnd(job: string, isAccepted: boolean): void {
    this.add({ op: "arrive", phase: isAccepted ? "ok" : "info", job, detail: {} });
  }

  /** The command for this job has ended with an error. That holds even if the job was taken for accepted. */
  noteRefusal(job: string): void {
    this.add({ op: "arrive", phase: "fail", job, detail: {} });
  }

  noteAnswer({ worker, ...detail }: Answer): void {
    const { activity } = this.options;
    const { status } = detail;
    const isGood = status > 0 && status < 400;
    if (status > 0 && status < 500) activity.noteReady(worker);
    if (isGood) activity.noteWork(worker);
    this.add({ op: "deliver", phase: isGood ? "ok" : "fail", worker, incarnation: this.incarnationOf(worker), detail });
  }

  /**
   * A receiver carries out only the first request with an Idempotency-Key. So with the key of another job, a job has no
   * effect.
   */
  noteEffect({ identity: job, text, key }: SeenEffect, worker: number): void {
    const firstJob = key === undefined ? undefined : this.jobsByKey.get(key);
    if (key !== undefined && firstJob !== undefined && firstJob !== job) {
      this.noteWorker(worker, "shared-key", { job, firstJob, key, text });
      return;
    }
    if (key !== undefined) this.jobsByKey.set(key, job);
    const isFirst = this.options.activity.noteEffect(job, worker);
    const repeat = firstJob === undefined ? "repeated" : "fenced";
    const incarnation = this.incarnationOf(worker);
    const outcome = isFirst ? "first" : repeat;
    this.add({ op: "effect", phase: "ok", outcome, job, worker, incarnation, detail: { text, key } });
  }

  /** A worker has printed a line. */
  noteLine(worker: number, line: string): void {
    for (const pattern of this.never) {
      if (pattern.test(line) && this.forbiddenLines++ < MAX_FORBIDDEN_LINES)
        this.noteWorker(worker, "never", { pattern: pattern.source, text: quotable(line) });
    }
  }

  /** The effects so far, as NDJSON for the user's check. */
  formatEffects(): string {
    const startEpochMs = Date.now() - this.now() / 1e6;
    const lines = listEffects(this.events).map(({ job, atNs, worker, outcome, detail }) => {
      const timeMs = Math.round(startEpochMs + atNs / 1e6);
      return `${JSON.stringify({ job, timeMs, worker, ...detail, harmless: outcome === "fenced" })}\n`;
    });
    return lines.join("");
  }

  private add(entry: Entry): void {
    const event = { atNs: this.now(), round: this.options.round, arm: ARM, worker: 0, ...entry } as AppEvent;
    this.events.push(event);
    this.options.store?.(event);
  }
}
