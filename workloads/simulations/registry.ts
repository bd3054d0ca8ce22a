/** A simulation that comes with Holdfast. Its folder has `NAME.sim.ts` and the program that it starts. */
export interface ShippedSimulation {
  name: string;
  summary: string;
  /** Describes the bug in the simulation's deliberately broken variant, `broken/NAME`. */
  bug: string;
  needsPackage?: string;
}

export const simulationRegistry: readonly ShippedSimulation[] = [
  {
    name: "rate-limiter",
    summary: "Two HTTP servers share a rate limit",
    bug: "The server reads and writes the counter in two separate commands",
  },
  {
    name: "leader-election",
    summary: "Three nodes elect a leader with a lease, and the leader writes a log",
    bug: "The leader checks its lease and writes to the log in two separate commands",
  },
  {
    name: "idempotency-key",
    summary: "A payment API charges once, however often a client retries",
    bug: "Only Redis knows the idempotency key, and the payment provider does not",
  },
  {
    name: "cache-aside",
    summary: "Reads fill a cache from a database, and writes invalidate it",
    bug: "A slow read fills the cache after the invalidation",
  },
  {
    name: "bullmq",
    summary: "BullMQ workers send emails, with retries and a scheduler",
    bug: "The job marks an email as sent only after sending it",
    needsPackage: "bullmq",
  },
  {
    name: "pubsub-replicas",
    summary: "Three replicas of a counter sync through Redis pub/sub",
    bug: "Each change is published only once",
  },
  {
    name: "queue-after-commit",
    summary: "An API stores a user in PostgreSQL, and queues an email in Redis",
    bug: "The API queues the job before the COMMIT, so the worker may find no user",
  },
  {
    name: "cache-and-row",
    summary: "Redis caches a PostgreSQL row, and a transaction changes it",
    bug: "The writer invalidates the cache before the COMMIT, so a read caches the old row again",
  },
  {
    name: "outbox",
    summary: "Relays publish the events of a transactional outbox in PostgreSQL",
    bug: "The outbox relays resume from the highest id seen, but ids can commit out of order",
  },
];
