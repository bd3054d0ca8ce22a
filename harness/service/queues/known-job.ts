// What Holdfast can ask a queue library whose data it knows. Any other queue is only observed.
import type { KeyCopies } from "../../redis/key-copies.ts";
import type { Databases } from "../data/data.ts";
import type { Tables } from "../data/outcome.ts";

export interface QueueData {
  /** When the data was read, by the servers' clock. */
  timeMs: number;
  keys: KeyCopies;
  /** The rows and Redis values that have changed since an earlier checkpoint. Only jobs among them are listed. */
  tables: Tables;
}

export interface KnownJob {
  queue: string;
  id: string;
  name: string;
  /** `blocked`: it waits for other jobs, or its queue is paused. */
  state: "ready" | "delayed" | "blocked" | "running" | "completed" | "failed";
  /** The error of its last failed attempt. */
  error?: string | undefined;
  /** True if its handler returned, and the library then failed the attempt. */
  hasFailedAfterHandler?: boolean;
  /** Whether the queue runs the job again if the worker of its current or next attempt dies. */
  isRedeliverable: boolean;
  /** When it was added, and when it may run. */
  addedAtMs: number;
  dueAtMs: number;
  /** Identifies the attempt of a running job, so that a dead worker's job can be told from a live one's. */
  claim?: string | undefined;
  /** The earliest time after which the queue takes a running job back, if its worker dies now. */
  returnsAfterMs?: number | undefined;
  /** Changes when a delayed job may run. */
  setDueAt(data: Databases, dueAtMs: number): Promise<void>;
  /**
   * Does what the queue's workers would have done by `returnsAfterMs`, so that the next one to start takes the job
   * back. Absent if only a timer in a running worker does that.
   */
  markStalled?(data: Databases): Promise<void>;
}

/** A delay that no clock jump reaches. */
export const POSTPONED_BY_MS = 30 * 86_400_000;

/** Names a job across all queues. */
export const identifyJob = ({ queue, id }: KnownJob): string => `${queue} ${id}`;

/** Lists one library's jobs, without those of its own housekeeping. */
export type JobReader = (data: QueueData) => KnownJob[];
