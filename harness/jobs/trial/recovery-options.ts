// What the caller of a trial knows about its fault.

export interface RecoveryOptions {
  /** How long the first job took before the fault. */
  usualMs: number;
  /**
   * True if failures under this fault do not fail the run, so there is no need to wait long enough to tell a lost job
   * from a late one.
   */
  isTolerated?: boolean | undefined;
  /** Whether the fault interrupts a running job, which may then stay locked or claimed until a queue timeout. */
  interruptsJob?: boolean | undefined;
  /** Whether losing a job is acceptable under this fault, as with at-most-once delivery. */
  allowsLoss?: boolean | undefined;
  /**
   * Waits for delayed jobs once new jobs succeed again, before any worker is restarted. Only simulated runs can afford
   * that wait.
   */
  awaitLateWork?: (() => Promise<void>) | undefined;
  /** Called after the first recovery check, while the original processes are still running. */
  afterFirstAttempt?: ((healedNs: number, isHealthy: boolean) => Promise<void>) | undefined;
}
