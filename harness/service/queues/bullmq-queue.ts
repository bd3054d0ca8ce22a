import { once } from "node:events";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { Cluster, Redis } from "ioredis";
import { messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { clientOptions } from "../../redis/topologies/external.ts";
import type { RunningTopology } from "../../redis/topologies/topology.ts";
import type { Work } from "../plan.ts";

/** The part of BullMQ that is used here. */
interface Bullmq {
  Queue: new (
    name: string,
    options: { connection: object; prefix?: string },
  ) => {
    add(name: string, data: unknown, options?: object): Promise<unknown>;
    on(event: "error", listener: () => void): void;
  };
}

interface Ioredis {
  default: typeof Redis;
  Cluster: typeof Cluster;
}

export interface QueueAccess {
  cwd: string;
  jobOptions: object | undefined;
  /** The Redis databases that the workers' variables name. */
  databases: readonly number[];
  /** Evaluates a file of a package. Default: Node does. */
  require?(file: string): unknown;
  connect(ioredis: Ioredis): Redis | Cluster;
}

const RETRY_MS = 200;
const WORKER_CONNECTS_WITHIN_MS = 10_000;
export const SENDS_ONCE = { maxRetriesPerRequest: 0, autoResendUnfulfilledCommands: false };

export function connectToServers(
  ioredis: Ioredis,
  { topology, node }: { topology: RunningTopology; node: RedisNodeHandle },
): Redis | Cluster {
  const { sentinelGroup: group, cluster, nodes } = topology;
  const sentinels = group && {
    name: group.primaryName,
    sentinels: group.sentinels.map(({ host, port }) => ({ host, port })),
    // The run's own client must leave a primary that hangs.
    failoverDetector: true,
  };
  const addresses = nodes.map(({ address }) => address);
  return cluster
    ? new ioredis.Cluster(addresses, { redisOptions: SENDS_ONCE })
    : new ioredis.default({
        ...(sentinels ?? clientOptions(node.direct)),
        ...SENDS_ONCE,
        retryStrategy: () => RETRY_MS,
      });
}

/**
 * Opens a queue with the same BullMQ package as the program, so that both write jobs in the same way. The run itself
 * must never add a job twice. So it sends a job again only if Redis has refused it. If the reply is lost, `add`
 * resolves with false.
 * @throws UnavailableError if the package is not there
 */
export function openQueue(
  { queue: name, jobName = name, prefix }: Extract<Work, { from: "bullmq" }>,
  access: QueueAccess,
  isFaultFree: () => boolean,
  signal: AbortSignal,
) {
  const { Queue, ioredis } = loadBullmq(access);
  const connection = access.connect(ioredis);
  connection.on("error", () => {});
  const queue = new Queue(name, { connection, ...(prefix && { prefix }) });
  queue.on("error", () => {});
  const givenUp = new Promise<never>((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  givenUp.catch(() => {});
  let needsSelect = access.databases.some((database) => database > 0);
  return {
    /** Waits for the first connection. Without this, `add` notices it only at its next retry. */
    async awaitConnection(): Promise<void> {
      if (connection.status !== "ready") await once(connection, "ready", { signal }).catch(() => {});
    },
    async add(data: unknown): Promise<boolean> {
      while (!signal.aborted) {
        try {
          if (connection.status === "ready" && needsSelect) {
            await connection.select(
              (await findWorkersDatabase(connection, name, prefix ?? "bull", signal)) ?? access.databases[0] ?? 0,
            );
            needsSelect = false;
          }
          if (connection.status === "ready")
            return Boolean(await Promise.race([queue.add(jobName, data, access.jobOptions), givenUp]));
        } catch (error) {
          if (isFaultFree() && !signal.aborted)
            throw new UsageError(`--bullmq ${name}: a job cannot be added: ${messageOf(error)}`, {
              code: "START_FAILED",
            });
          // Redis has refused the job, so a retry cannot add it twice. After any other error, the job may exist.
          if ((error as Error).name !== "ReplyError") return false;
        }
        await sleepUnlessAborted(RETRY_MS, signal);
      }
      return false;
    },
    close: () => connection.disconnect(),
  };
}

/**
 * Finds the database in which a worker waits for this queue. BullMQ names that connection by the prefix and the queue's
 * name in Base64.
 */
async function findWorkersDatabase(
  connection: Redis | Cluster,
  queue: string,
  prefix: string,
  signal: AbortSignal,
): Promise<number | undefined> {
  const wanted = `${prefix}:${Buffer.from(queue).toString("base64")}:`;
  for (let waitedMs = 0; waitedMs < WORKER_CONNECTS_WITHIN_MS && !signal.aborted; waitedMs += RETRY_MS) {
    const clients = String(await connection.client("LIST")).matchAll(/ name=(\S+).*? db=(\d+)/g);
    const worker = [...clients].find(([, name]) => `${name}:`.startsWith(wanted));
    if (worker) return Number(worker[2]);
    await sleepUnlessAborted(RETRY_MS, signal);
  }
  return undefined;
}

/** BullMQ, and the version of ioredis that it uses. */
function loadBullmq({
  cwd,
  require: evaluate = createRequire(import.meta.url),
}: QueueAccess): Bullmq & { ioredis: Ioredis } {
  try {
    const file = createRequire(join(cwd, "package.json")).resolve("bullmq");
    const { resolve } = createRequire(file);
    const hasIoredis = resolve.paths("ioredis")?.some((folder) => existsSync(join(folder, "ioredis")));
    const { Queue } = evaluate(file) as Bullmq;
    return { Queue, ioredis: hasIoredis ? (evaluate(resolve("ioredis")) as Ioredis) : { default: Redis, Cluster } };
  } catch (error) {
    throw new UnavailableError(
      `--bullmq needs your project's bullmq package, but it cannot be loaded from ${cwd}: ${messageOf(error).split("\n")[0]}. ` +
        "Install it there, start the run in your program's folder, or add the jobs with --start.",
      { code: "MISSING_PACKAGE", cause: error },
    );
  }
}
