/** The running processes in which this worker's lock in another language runs. */
export const bridgePids = new Set<number>();
