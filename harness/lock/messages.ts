import type { LockNode } from "../contracts/lock-adapter.ts";
import type { LockPlan, PlannedArm } from "../contracts/lock-plan.ts";
import { messageOf, UnavailableError } from "../core/errors.ts";
import { StorageError } from "../core/storage-error.ts";

/** A worker's startup configuration: the plan, its identity and its server addresses. */
export interface WorkerAssignment {
  /**
   * The run's settings, without the planned jobs and faults, which can be large. A worker gets its jobs from the queue.
   */
  plan: Omit<LockPlan, "rounds" | "trials">;
  /** The lock or baseline that the worker runs. */
  arm: PlannedArm;
  round: number;
  /** The worker's number, starting at 1. */
  worker: number;
  /** Starts at 1, and increases each time the worker's process is restarted. */
  incarnation: number;
  /** CLOCK_MONOTONIC at the start of the run, ns, decimal. */
  startedAtMonotonicNs: string;
  journalFile: string;
  /** True: the worker records nothing, so that recording is not part of what is measured. */
  isBenchmark?: boolean;
  /** True: no latency is measured, and the worker may collect garbage more often to save memory. */
  savesMemory?: boolean | undefined;
  lockNodes: readonly LockNode[];
  /** The addresses that a client can learn from a sentinel or a cluster. */
  discoverable?: readonly Pick<LockNode, "host" | "port">[];
  queueNode: LockNode;
  witnessNode: LockNode;
  keyPrefix: string;
  /** How the worker marks its connections, so that the fault proxy knows whose they are. */
  mark?: ProxyClientIdentity;
  /**
   * The other job handlers that run in the same process, for comparison. Each has its own queue and logs, and uses
   * either the same lock or none.
   */
  companions?: readonly WorkerAssignment[] | undefined;
  /** Set in a long run, whose workers keep their process and modules from round to round, and perhaps their lock. */
  longRun?: { keepsLock: boolean } | undefined;
  /** True if the process keeps track of its timers, listeners and connections, so that a leak shows. */
  countsResources?: boolean | undefined;
}

/** How the proxy recognises the connections of a worker. */
export type ProxyClientIdentity =
  /** The worker connects to these ports of the proxy from an address of its own. */
  | { localAddress: string; ports: readonly number[] }
  /** Maps each shared proxy port to a port that only this worker uses. */
  | { ownPorts: Readonly<Record<number, number>> };

/** What a worker process may call in the orchestrator. */
export interface OrchestratorFunctions {
  /** Reports that a lock method returned a value that the lock adapter interface does not allow. */
  reportBreach(reason: string): void;
}

/** How a worker process ended. */
export interface WorkerExit {
  code: number | undefined;
  signal: string | undefined;
  /** The tail of the worker's stderr. */
  stderr: string;
}

const CANNOT_RECORD = "holdfast-cannot-record: ";
const CANNOT_RECORD_CODE = 69;

/** Ends a worker that cannot write its journal, with the reason on stderr: nobody would know what the worker did. */
export function exitOnJournalError(error: unknown): never {
  process.stderr.write(`\n${CANNOT_RECORD}${messageOf(error)}\n`);
  process.exit(CANNOT_RECORD_CODE);
}

/**
 * Builds the exit status for a remote worker whose journal cannot be written, to match a local worker's
 * `exitOnJournalError`.
 */
export function journalErrorExitStatus(error: unknown): WorkerExit {
  return { code: CANNOT_RECORD_CODE, signal: undefined, stderr: `${CANNOT_RECORD}${messageOf(error)}` };
}

/** Why a worker could not write its journal, if it ended because of that. */
export function parseJournalWriteError({ code, stderr }: WorkerExit): StorageError | undefined {
  if (code !== CANNOT_RECORD_CODE) return undefined;
  const words = stderr.split("\n").find((line) => line.startsWith(CANNOT_RECORD));
  return words === undefined ? undefined : new StorageError(words.slice(CANNOT_RECORD.length));
}

/** Signals that people and systems send. A program that crashes by itself ends with others, such as SIGSEGV. */
const FROM_OUTSIDE = new Set(["SIGKILL", "SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT"]);

/**
 * The error for a worker that neither a fault nor the lock's own code ended: a person or the system killed it, or it
 * ran out of memory. This is no failure of the lock, and the run cannot go on as planned.
 */
export function externalKillError(worker: number, { signal, stderr }: WorkerExit): UnavailableError | undefined {
  if (/heap out of memory/.test(stderr)) {
    return new UnavailableError(
      `Worker ${worker} ran out of memory: its Node heap was full. The cause may be the lock, the job or the number of ` +
        "jobs. Run with fewer concurrent jobs (--concurrency, --rate), or with a larger heap " +
        "(NODE_OPTIONS=--max-old-space-size=4096). If it still happens, look for a memory leak in the lock.",
      { code: "WORKER_DIED" },
    );
  }
  if (signal === undefined || !FROM_OUTSIDE.has(signal)) return undefined;
  return new UnavailableError(
    `Worker ${worker} was killed externally (${signal}). Start the run again; if nobody killed the worker, ` +
      "check whether the system did (dmesg, out of memory), and run with fewer workers (--workers).",
    { code: "WORKER_DIED" },
  );
}
