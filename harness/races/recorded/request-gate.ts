// Holds each request of the user's tests until the database has a checkpoint, to which a replay can later return.
// A checkpoint clears the record of changes, so it must wait until the previous request's changes have been read.

import type { Checkpoint } from "../../service/data/data.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import type { CommandAnalysis } from "./command-analysis.ts";
import type { CommandLog } from "./command-log.ts";
import { isReadMethod } from "./distinct.ts";

export interface InFlightRequest {
  method: string;
  /** True if another request ran at the same time, so that database changes cannot be attributed to this request. */
  isOverlapped: boolean;
  /**
   * The database commands sent during this request. There are several lists, because each concurrent request that
   * arrives starts a new log.
   */
  logs: ProxiedCommand[][];
}

interface GateParts {
  data: Deployment["data"];
  analysis: CommandAnalysis;
  log: CommandLog;
  beforeRequest(): Promise<void>;
}

export class RequestGate {
  private readonly parts: GateParts;
  private readonly inFlight = new Set<InFlightRequest>();
  private unrecordedInFlight = 0;
  /** The tail of the queue of steps. */
  private lastStep: Promise<unknown> = Promise.resolve();
  /** The checkpoint that is queued, but has not begun. */
  private nextCheckpoint: Promise<Checkpoint> | undefined;

  constructor(parts: GateParts) {
    this.parts = parts;
  }

  /** Runs `step` after the steps that are already queued, and before the next checkpoint. */
  enqueue<Result>(step: () => Promise<Result>): Promise<Result> {
    const result = this.lastStep.then(step);
    this.lastStep = result.catch(() => {});
    return result;
  }

  /** Resolves when a request may be forwarded. Call `leave` when it has ended. */
  async enter(method: string): Promise<{ tracked: InFlightRequest; checkpoint: Checkpoint }> {
    const isOverlapped = [...this.inFlight].some((other) => !isReadMethod(other.method));
    const tracked: InFlightRequest = { method, isOverlapped, logs: [] };
    for (const other of this.inFlight) other.isOverlapped = true;
    this.inFlight.add(tracked);
    // Requests that arrive meanwhile share the checkpoint, so that they stay concurrent.
    this.nextCheckpoint ??= this.enqueue(() => this.makeCheckpoint());
    return { tracked, checkpoint: await this.nextCheckpoint };
  }

  /** @param hasEnded false for a long poll, whose later commands are not background traffic */
  leave(tracked: InFlightRequest, hasEnded: boolean): void {
    this.inFlight.delete(tracked);
    if (hasEnded && this.inFlight.size + this.unrecordedInFlight === 0) this.parts.log.beginIdlePeriod();
  }

  /**
   * Resolves when a request that is not recorded may be forwarded. It needs no checkpoint, but even a GET may write, so
   * it waits until the previous request's changes have been read.
   */
  async enterUnrecorded(): Promise<void> {
    this.unrecordedInFlight += 1;
    try {
      await this.enqueue(this.parts.beforeRequest);
    } finally {
      this.parts.log.endIdlePeriod();
    }
  }

  leaveUnrecorded(): void {
    this.unrecordedInFlight -= 1;
  }

  private async makeCheckpoint(): Promise<Checkpoint> {
    const { data, analysis, log, beforeRequest } = this.parts;
    await beforeRequest();
    this.nextCheckpoint = undefined;
    await analysis.readCatalogOnce(data);
    const checkpoint = await data.makeCheckpoint();
    const commands = log.begin();
    for (const { logs } of this.inFlight) logs.push(commands);
    return checkpoint;
  }
}
