/** One execution of a job by a worker, between the grant and the release of the lock. */
export interface JobExecution {
  job: string;
  key: string;
  /** Identifies this execution: job, delivery and worker process. */
  execution: string;
  /** The number of this delivery of the job, from 1. A delivery whose lock was refused counts too. */
  attempt: number;
  /** How long the job takes by the plan, in ms. */
  durationMs: number;
  /** Absent: the lock has no fencing tokens. */
  fencingToken?: number | undefined;
  /** Is aborted when the lock reports that it was lost. A careful job then has no more effects. */
  signal: AbortSignal;
  /** Waits for the given time, in ms. If `signal` is aborted, it rejects with the reason of the signal. */
  work(durationMs: number, options?: { signal?: AbortSignal }): Promise<void>;
  witness: Witness;
}

/** What a job does. */
export interface Job {
  /** True: doing the job twice does no harm. Duplicates are still counted. */
  idempotent?: boolean;
  /** True: the job needs a fencing token, so it cannot run with locks that have none. */
  needsFencing?: boolean;
  /**
   * Does the job. If it rejects, the job has failed: the worker releases the lock, and the queue delivers the job
   * again.
   */
  perform(execution: JobExecution): Promise<void>;
}

/** The export of a job module, by name or as the default. */
export interface JobModule {
  job: Job;
}

/**
 * The effect log is a Redis server without faults, which records what the jobs did. An effect names its execution. If a
 * client sends the same effect again, the effect log counts it only once.
 */
export interface Witness {
  /** Records an effect of this execution: an e-mail sent, a webhook called. */
  record(effect: string): Promise<EffectOutcome>;
  /** Reads a shared document. `version` counts its writes. */
  read(document: string): Promise<{ value: number; version: number }>;
  /** Writes a shared document without checking its version. */
  write(document: string, value: number): Promise<EffectOutcome>;
  /**
   * Writes with a fencing token. The effect log refuses the write if it has seen a higher token for this document. With
   * `--fencing off`, it accepts every write, and marks in its log those that it would have refused.
   */
  writeFenced(document: string, value: number, fencingToken: number): Promise<EffectOutcome>;
}

export interface EffectOutcome {
  /** False: the log already had this effect. `accepted` is then the answer of the first time. */
  first: boolean;
  /** False: the effect log refused the write because of its fencing token. */
  accepted: boolean;
}
