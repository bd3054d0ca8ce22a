// Enqueues one job, by running the user's `--start` command or by adding it to the `--bullmq` queue.

import { setTimeout as sleep } from "node:timers/promises";
import { UsageError } from "../../../core/errors.ts";
import { listKeyCopies } from "../../../redis/key-copies.ts";
import { listRedisDatabases } from "../../../sandbox/servers/addresses.ts";
import { measureSlowdown } from "../../../service/clock.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { fillIds } from "../../../service/http.ts";
import { fillCommand, makeJobUuid, STAYS_AFTER_MS } from "../../../service/load.ts";
import { REDELIVERED_ID } from "../../../service/plan.ts";
import { listBullQueues } from "../../../service/queues/bull-keys.ts";
import { openQueue, type QueueAccess, SENDS_ONCE } from "../../../service/queues/bullmq-queue.ts";
import { chooseJobOptions } from "../../../service/queues/job-options.ts";
import { PRODUCER } from "../../../service/scenario/trial.ts";
import { quotedLines, runCommand } from "../../../service/shell.ts";

const ADD_TIMEOUT_MS = 60_000;

/** A producer that is known never to exit has finished once it has sent no command for this long. */
const LINGERING_PRODUCER_IDLE_MS = 700;
const POLL_INTERVAL_MS = 50;

const lingeringProducers = new WeakSet<Deployment>();

/**
 * Resolves when the producer has been silent for too long. Many scripts never close their queue connection, and so
 * never exit.
 */
async function awaitSilence(deployment: Deployment, signal: AbortSignal): Promise<void> {
  const { traffic } = deployment;
  const countSent = () => traffic.log.commands.filter(({ sender }) => sender === PRODUCER).length;
  const before = countSent();
  const findLimitMs = () =>
    measureSlowdown() *
    (lingeringProducers.has(deployment) && countSent() > before ? LINGERING_PRODUCER_IDLE_MS : STAYS_AFTER_MS);
  for (let [silentMs, sent] = [0, before]; silentMs < findLimitMs(); sent = countSent()) {
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
    silentMs = countSent() > sent || traffic.hasPausedCommand ? 0 : silentMs + POLL_INTERVAL_MS;
  }
  lingeringProducers.add(deployment);
}

/**
 * Enqueues one job with the given id.
 * @param isRecorded whether the commands of `--start` are recorded, so that they can be paused
 * @returns what to tell the user if Holdfast had to end `--start`, which may not have added its job by then
 * @throws UsageError if the user's producer command fails
 */
export async function addJob(
  deployment: Deployment,
  number = REDELIVERED_ID,
  isRecorded = false,
): Promise<string | undefined> {
  const { plan, cwd, supervisor, onLine } = deployment.options;
  const { work } = plan;
  const env = await ("command" in work
    ? deployment.makeProducerEnvironment(isRecorded)
    : deployment.makeTestEnvironment());
  const id = String(number);
  if (work.from === "bullmq") {
    const { port, host, password } = deployment.redis;
    const connect: QueueAccess["connect"] = (ioredis) => new ioredis.default(port, host, { ...SENDS_ONCE, password });
    const served = listBullQueues(await listKeyCopies(deployment.data.redis)).find(({ name }) => name === work.queue);
    const queue = openQueue(
      { ...work, prefix: work.prefix ?? served?.prefix },
      {
        cwd,
        jobOptions: chooseJobOptions(plan, "stepped"),
        databases: served ? [served.db] : listRedisDatabases(env),
        connect,
      },
      () => true,
      AbortSignal.any([deployment.signal, AbortSignal.timeout(ADD_TIMEOUT_MS)]),
    );
    const data: unknown = JSON.parse(fillIds(work.data, { id, uuid: makeJobUuid(id) }));
    await queue
      .awaitConnection()
      .then(() => queue.add(data))
      .finally(queue.close);
  } else if ("command" in work) {
    const stop = new AbortController();
    const signal = AbortSignal.any([deployment.signal, stop.signal]);
    awaitSilence(deployment, signal).then(
      () => stop.abort(),
      () => {},
    );
    const command = fillCommand(work.command, id);
    const startMs = performance.now();
    const { failure, wasEnded, lastLines } = await runCommand(
      command,
      { supervisor, cwd, env },
      { signal, onLine: (line) => onLine?.("start", line) },
    );
    stop.abort();
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    if (wasEnded)
      return `Holdfast ended --start ${command} after ${seconds} s, because it had not exited. Make it add its job sooner, and then exit.${quotedLines(lastLines)}`;
    if (failure !== undefined)
      throw new UsageError(`--start ${command} ${failure}.${quotedLines(lastLines)}`, { code: "START_FAILED" });
  }
  return undefined;
}
