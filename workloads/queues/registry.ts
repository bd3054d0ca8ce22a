import type { QueueRegistryEntry } from "../../harness/contracts/module-ref.ts";

const bullmqOptions = ["lockDurationMs", "stalledIntervalMs", "maxStalledCount"];

/** The registry of built-in queues. */
export const queueRegistry: readonly QueueRegistryEntry[] = [
  {
    name: "streams",
    summary: "A Redis Stream with a consumer group; messages past the visibility timeout are claimed by other workers",
    module: "queues/streams",
    ack: ["inside", "after"],
    options: [],
  },
  {
    name: "bullmq",
    summary:
      "BullMQ's Worker class (version 6) with its job locks and stalled jobs; a job is acknowledged when its handler returns",
    module: "queues/bullmq#bullmq",
    needsPackage: "bullmq@6.9.14",
    ack: ["after"],
    options: bullmqOptions,
  },
  {
    name: "bullmq-manual",
    summary:
      "BullMQ 6 with manual job fetching and completion, so that a job can be acknowledged while its lock is held",
    module: "queues/bullmq#bullmq-manual",
    needsPackage: "bullmq@6.9.14",
    ack: ["inside", "after"],
    options: bullmqOptions,
  },
];
