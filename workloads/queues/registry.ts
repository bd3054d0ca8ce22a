import type { QueueRegistryEntry } from "../../harness/contracts/module-ref.ts";

const bullmqOptions = ["lockDurationMs", "stalledIntervalMs", "maxStalledCount"];

/** Every queue that ships. */
export const queueRegistry: readonly QueueRegistryEntry[] = [
  {
    name: "streams",
    summary: "A Redis Stream with a consumer group; messages past the visibility timeout are claimed by others",
    module: "queues/streams",
    ack: ["inside", "after"],
    options: [],
  },
  {
    name: "bullmq",
    summary:
      "BullMQ's Worker class (version 6) with its job locks and stalled jobs; a job is acknowledged when its handler returns",
    module: "queues/bullmq#bullmq",
    needsPackage: "bullmq@6.7.0",
    ack: ["after"],
    options: bullmqOptions,
  },
  {
    name: "bullmq-manual",
    summary: "BullMQ 6 with jobs fetched and completed by hand, which can be acknowledged inside a lock",
    module: "queues/bullmq#bullmq-manual",
    needsPackage: "bullmq@6.7.0",
    ack: ["inside", "after"],
    options: bullmqOptions,
  },
];
