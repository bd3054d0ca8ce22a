/** The BullMQ package, which the user installs. The command loads it only for agents, and passes it in. */
export type Bullmq = typeof import("bullmq");

/** The prefix of all Redis keys of agents and their campaigns. */
export const AGENTS_PREFIX = "holdfast";
