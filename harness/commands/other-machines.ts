import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { relative, resolve } from "node:path";
import { crdtRegistry } from "../../workloads/crdts/registry.ts";
import { loadPackage } from "../../workloads/load-package.ts";
import { bullmqPackage } from "../../workloads/queues/bullmq.ts";
import type { Bullmq } from "../agents/bullmq.ts";
import { agentsUnavailable } from "../agents/campaign.ts";
import type { ModuleRef } from "../contracts/module-ref.ts";
import type { CrdtRef } from "../converge/plan.ts";
import { messageOf, UnavailableError } from "../core/errors.ts";
import { resolveDistFile } from "../core/folders.ts";
import { printableAddress, type RedisNodeAddress } from "../core/redis-url.ts";
import type { WorkerAssignment } from "../lock/messages.ts";
import type { ModuleFingerprint } from "../lock/remote/wire.ts";
import { adminClient } from "../redis/admin-client.ts";
import { clientOptions } from "../redis/topologies/external.ts";
import { findWorkload } from "./workloads.ts";

/** The user's own modules that a remote host needs, by their local path. */
export function listModulesForRemoteHost(
  { arm, plan }: WorkerAssignment,
  cwd: string,
): Record<string, ModuleFingerprint> {
  const own = [arm.lock, plan.queue, plan.job].filter(({ path }) => !path.startsWith(resolveDistFile("workloads")));
  return Object.fromEntries(own.map(({ path }) => [path, { file: relative(cwd, path), sha256: sha256OfFile(path) }]));
}

/**
 * Resolves a remote worker's lock, queue or job module on this host: a built-in one, or a file at the same relative
 * path.
 * @throws UnavailableError if the file is missing or its contents differ
 */
export function resolveModuleOnRemoteHost(
  kind: "lock" | "queue" | "job",
  { name }: ModuleRef,
  sent: ModuleFingerprint | undefined,
  cwd: string,
): ModuleRef {
  if (!sent) return findWorkload(kind, name, cwd).ref;
  const path = resolve(cwd, sent.file);
  const problem = !existsSync(path)
    ? "is missing on this machine"
    : sha256OfFile(path) !== sent.sha256
      ? "has different contents on this machine"
      : undefined;
  if (problem === undefined) return { name, path };
  throw new UnavailableError(
    `The run's ${kind} module ${sent.file} ${problem} (${path}): start harness worker in a checkout of the same files.`,
    { code: "OTHER_MODULE" },
  );
}

export const sha256OfFile = (path: string): string => createHash("sha256").update(readFileSync(path)).digest("hex");

/** The hashes of the user's own modules, by the name on the command line. */
export function moduleHashes(crdts: readonly CrdtRef[]): Record<string, string> {
  const own = crdts.filter(({ name, argument }) => !isBuiltIn(argument ?? name));
  return Object.fromEntries(own.map((crdt) => [crdt.argument ?? crdt.name, sha256OfFile(crdt.path)]));
}

/**
 * Resolves the CRDT module that a remote agent is asked to test. The module is built in, or a file at the same relative
 * path.
 * @throws UsageError if the file is missing
 * @throws UnavailableError if the file has other content
 */
export function findCrdtOnRemoteAgent(ref: CrdtRef, sha256: string | undefined, cwd: string): CrdtRef {
  const argument = ref.argument ?? ref.name;
  const { path } = findWorkload("crdt", argument, cwd).ref;
  if (sha256 !== undefined && sha256OfFile(path) !== sha256) {
    throw new UnavailableError(
      `${path} differs from the file that the run tests: give every agent the same checkout.`,
      { code: "OTHER_MODULE" },
    );
  }
  return { ...ref, path };
}

const isBuiltIn = (argument: string): boolean =>
  crdtRegistry.some(({ name }) => name === argument || argument.startsWith(`${name}(`));

interface AgentsQueue {
  bullmq: Bullmq;
  /** The ioredis options for connecting to the Redis that hosts the agents' queue. */
  connection: object;
}

/**
 * Loads BullMQ, and checks that the Redis of the queue answers.
 * @throws UnavailableError when the package is not installed or the server does not answer
 */
export async function openRemoteAgentQueue(address: RedisNodeAddress): Promise<AgentsQueue> {
  const options = clientOptions(address);
  const bullmq = loadBullmq();
  await tryServer(options, printableAddress(address));
  return { bullmq, connection: { ...options, maxRetriesPerRequest: null } };
}

function loadBullmq(): Bullmq {
  try {
    return loadPackage<Bullmq>(bullmqPackage);
  } catch (error) {
    throw new UnavailableError(`Agents distribute their work through BullMQ, but ${messageOf(error)}`, {
      code: "MISSING_PACKAGE",
      cause: error,
    });
  }
}

async function tryServer(options: ReturnType<typeof clientOptions>, address: string): Promise<void> {
  const client = adminClient({ ...options, lazyConnect: true, retryStrategy: () => null });
  // Capture the "error" event, because the rejection from connect() omits the cause.
  let cause: unknown;
  client.on("error", (error) => {
    cause ??= error;
  });
  try {
    await client.connect();
    await client.ping();
  } catch (error) {
    throw agentsUnavailable(address, cause ?? error);
  } finally {
    client.disconnect();
  }
}
