// Reads from a project's source with which retries its producer adds a BullMQ job. `harness app` does that at every
// run, so that a gate notices when they change.

import { existsSync } from "node:fs";
import { join, relative } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { isFullyKnown } from "./constants.ts";
import { readPackages } from "./project.ts";
import { readQueues } from "./queues.ts";

export interface ProducerOptions {
  jobOptions: Record<string, unknown>;
  /** The producer's file, relative to the project. */
  producerFile: string;
}

/**
 * Returns undefined unless the source has producers of this job, and shows the same retries for all of them.
 * @param jobName undefined if the user gave none. Any job that the worker does not add itself may then be meant
 */
export function findProducerOptions(
  cwd: string,
  queue: string,
  jobName: string | undefined,
): ProducerOptions | undefined {
  // Another folder, such as the home folder, may contain many unrelated projects.
  if (!["package.json", "../package.json", "../../package.json"].some((file) => existsSync(join(cwd, file))))
    return undefined;
  return selectProducerOptions(readQueues(readPackages(cwd)), cwd, queue, jobName);
}

/** Like `findProducerOptions`, for sources that have been read. Only those below `cwd` count. */
export function selectProducerOptions(
  { workers, producers }: ReturnType<typeof readQueues>,
  cwd: string,
  queue: string,
  jobName: string | undefined,
): ProducerOptions | undefined {
  const ofQueue = producers.filter((one) => one.queue === queue && !relative(cwd, one.file.path).startsWith(".."));
  const named = ofQueue.filter((one) => one.jobName === (jobName ?? queue));
  const possible = ofQueue.filter((one) =>
    jobName === undefined ? !workers.some(({ file }) => file === one.file) : one.jobName === undefined,
  );
  const [first, ...others] = (named.length > 0 ? named : possible).map(({ file, options }) => ({
    jobOptions: { attempts: options.attempts, ...("backoff" in options && { backoff: options.backoff }) },
    producerFile: relative(cwd, file.path),
  }));
  if (!first || !isFullyKnown(first.jobOptions)) return undefined;
  return others.every(({ jobOptions }) => isDeepStrictEqual(jobOptions, first.jobOptions)) ? first : undefined;
}
