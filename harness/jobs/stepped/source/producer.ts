// Enqueues one job, by running the user's `--start` command or by adding it to the `--bullmq` queue.

import { UsageError } from "../../../core/errors.ts";
import { listRedisDatabases } from "../../../core/own-servers/addresses.ts";
import { listKeyCopies } from "../../../redis/key-copies.ts";
import { measureSlowdown } from "../../../service/clock.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { fillIds } from "../../../service/http.ts";
import { makeUuid, STAYS_AFTER_MS } from "../../../service/load.ts";
import { REDELIVERED_ID } from "../../../service/plan.ts";
import { listBullQueues } from "../../../service/queues/bull-keys.ts";
import { openQueue, type QueueAccess, SENDS_ONCE } from "../../../service/queues/bullmq-queue.ts";
import { chooseJobOptions } from "../../../service/queues/job-options.ts";
import { quotedLines, runCommand } from "../../../service/shell.ts";

const ADD_TIMEOUT_MS = 60_000;

/** Enqueues one job with the given id. @throws UsageError if the user's producer command fails */
export async function addJob(deployment: Deployment, number = REDELIVERED_ID): Promise<void> {
  const { plan, cwd, supervisor, onLine } = deployment.options;
  const { work, seed } = plan;
  const env = await deployment.makeTestEnvironment();
  const id = String(number);
  if (work.from === "bullmq") {
    const { port, host } = deployment.redis;
    const connect: QueueAccess["connect"] = (ioredis) => new ioredis.default(port, host, SENDS_ONCE);
    const served = listBullQueues(await listKeyCopies(deployment.data.redis)).find(({ name }) => name === work.queue);
    const queue = openQueue(
      { ...work, prefix: work.prefix ?? served?.prefix },
      { cwd, jobOptions: chooseJobOptions(plan), databases: served ? [served.db] : listRedisDatabases(env), connect },
      () => true,
      AbortSignal.any([deployment.signal, AbortSignal.timeout(ADD_TIMEOUT_MS)]),
    );
    await queue.add(JSON.parse(fillIds(work.data, { id, uuid: makeUuid(seed, id) }))).finally(queue.close);
  } else if ("command" in work) {
    // Many producer scripts never close their queue connection and so never exit. Stop them after a timeout.
    const signal = AbortSignal.any([
      deployment.signal,
      AbortSignal.timeout(Math.ceil(STAYS_AFTER_MS * measureSlowdown())),
    ]);
    const command = work.command.replaceAll("{id}", id);
    const { failure, wasEnded, lastLines } = await runCommand(
      command,
      { supervisor, cwd, env },
      { signal, onLine: (line) => onLine?.("start", line) },
    );
    if (failure !== undefined && !wasEnded)
      throw new UsageError(`--start ${command} ${failure}.${quotedLines(lastLines)}`, { code: "START_FAILED" });
  }
}
