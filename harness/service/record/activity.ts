import { keyPattern } from "../../redis/commands.ts";

/** What a command did to a lock. */
export interface LockStep {
  /** After its lease has ended, a worker tries to release the lock (`too late`), or reads its key (`found expired`). */
  step: "granted" | "refused" | "extended" | "released" | "too late" | "found expired";
  key: string;
  token: string;
  /** The worker that sent the command. */
  worker: number;
  /** The worker that had the lock before. */
  holder?: number | undefined;
  /**
   * For `released`: whether the script that deleted the lock had read it before. If so, it knew whose lock it was.
   * For `found expired`: whether only holders have read such keys, once for each grant, as they do to compare the
   * token.
   */
  checked?: boolean;
  /**
   * For `too late`: whether the holder sent another command on the key before, which may have been a failed renewal.
   */
  wasAccessed?: boolean;
  /** The new lease, in ms. Absent if the lock has no TTL, or it has ended. */
  leaseMs?: number | undefined;
}

/** A lock that has not been released. Times are ns since the start of the run. */
export interface HeldLock {
  key: string;
  worker: number;
  incarnation: number;
  sinceNs: number;
  untilNs: number;
  renewedNs: number;
  /** How many Redis commands the holder has sent since the one that acquired the lock. */
  laterCommands: number;
}

/** The work that a worker has now: a job before its effect, a job after its effect, or none. */
export type JobState = "job" | "done job" | "none";

/**
 * What the workers of a running round have done by now. Times are ns since the start of the run, and 0 stands for
 * never.
 */
export class Activity {
  /** When each job last had an effect, by its name. */
  readonly done = new Map<string, number>();
  private readonly now: () => number;
  private readonly jobLocks: ReadonlySet<string> | undefined;
  private readonly releasedPatterns = new Set<string>();
  private readonly held = new Map<string, HeldLock>();
  private readonly lastWork = new Map<number, number>();
  private readonly lastReady = new Map<number, number>();
  private readonly lastGrant = new Map<string, number>();
  private readonly lastRelease = new Map<string, number>();
  private readonly workTimesNs: number[] = [];

  /** @param jobLocks the patterns of the job locks. Undefined, in the baseline: those that their holders release */
  constructor(now: () => number, jobLocks?: ReadonlySet<string>) {
    this.now = now;
    this.jobLocks = jobLocks;
  }

  /** Returns true for the first effect of this job. */
  noteEffect(job: string, worker: number): boolean {
    const isFirst = !this.done.has(job);
    this.noteWork(worker);
    this.done.set(job, this.now());
    return isFirst;
  }

  /** A worker has done something useful: it had an effect, or answered a request. 0: some worker. */
  noteWork(worker: number): void {
    const atNs = this.now();
    this.lastWork.set(worker, atNs);
    this.workTimesNs.push(atNs);
  }

  /** A worker has shown that it would take work: Redis has accepted its poll, or it has answered a request. */
  noteReady(worker: number): void {
    this.lastReady.set(worker, this.now());
  }

  noteLockStep({ step, key, worker, holder, leaseMs = Number.POSITIVE_INFINITY }: LockStep, incarnation: number): void {
    if (this.jobLocks && !this.isJobLock(key)) return;
    const atNs = this.now();
    const untilNs = atNs + leaseMs * 1e6;
    if (step === "granted" || step === "refused") this.noteReady(worker);
    if (step === "granted") {
      this.held.set(key, { key, worker, incarnation, sinceNs: atNs, renewedNs: atNs, untilNs, laterCommands: 0 });
      this.lastGrant.set(key, atNs);
    }
    if (step === "released") {
      this.held.delete(key);
      this.lastRelease.set(key, atNs);
      if (holder === worker) this.releasedPatterns.add(keyPattern(key));
    }
    const lock = this.held.get(key);
    // A holder that tries to release its expired lock has finished its job.
    if (lock?.worker === worker && step === "too late") this.held.delete(key);
    if (lock && step === "extended") Object.assign(lock, { renewedNs: atNs, untilNs });
  }

  /** Redis has executed a worker's command. Calls must be in Redis's order with those of `noteLockStep`. */
  noteCommand(worker: number): void {
    for (const lock of this.held.values()) if (lock.worker === worker) lock.laterCommands += 1;
  }

  /** When this worker last worked. Without a worker: when any did. */
  workedNs(worker?: number): number {
    return (worker === undefined ? this.workTimesNs.at(-1) : this.lastWork.get(worker)) ?? 0;
  }

  /** The first work after this time. */
  firstWorkNs(afterNs: number): number | undefined {
    return this.workTimesNs[this.workTimesNs.findLastIndex((atNs) => atNs <= afterNs) + 1];
  }

  /** When this worker last worked, or showed that it would. */
  activeNs(worker: number): number {
    return Math.max(this.workedNs(worker), this.lastReady.get(worker) ?? 0);
  }

  grantedNs(key: string): number {
    return this.lastGrant.get(key) ?? 0;
  }

  releasedNs(key: string): number {
    return this.lastRelease.get(key) ?? 0;
  }

  isJobLock(key: string): boolean {
    return (this.jobLocks ?? this.releasedPatterns).has(keyPattern(key));
  }

  /** The hold of this key that has not been released. */
  findLock(key: string): HeldLock | undefined {
    return this.held.get(key);
  }

  /** The job locks that have not been released, including those whose lease has ended. */
  heldLocks(): HeldLock[] {
    return [...this.held.values()].filter(({ key }) => this.isJobLock(key));
  }

  currentJobState(worker: number): JobState {
    if (this.jobLocks?.size === 0) return "job";
    const own = this.heldLocks().filter((lock) => lock.worker === worker && lock.untilNs > this.now());
    if (own.length === 0) return "none";
    return own.some(({ sinceNs }) => sinceNs > this.workedNs(worker)) ? "job" : "done job";
  }
}
