/**
 * A wall clock. Locks and CRDTs under test get it as an argument. If they used `Date.now()` instead, faults of the
 * clock might not reach them.
 */
export interface Clock {
  /** Milliseconds since the Unix epoch. The clock can be wrong, and can jump forward and back. */
  now(): number;
}
