import { AsyncLocalStorage } from "node:async_hooks";
import type { Redis } from "ioredis";
import type {
  AcquireOutcome,
  ChangedDefault,
  Lock,
  LockContext,
  LockNode,
  LostListener,
  NodeError,
  PhysicalKey,
  ReleaseOutcome,
} from "../../../harness/contracts/lock-adapter.ts";
import type { NeededPackage } from "../../../harness/contracts/module-ref.ts";
import { loadPackage } from "../../load-package.ts";
import { majorityOf } from "../quorum.ts";
import { connectNode, isServerRefusal } from "../support.ts";

// Shared helpers for the adapters of npm lock libraries.

/** One recorded call from a lock library to a Redis client, with its result. */
export interface NodeCall {
  /** The Redis node's number, starting at 1. */
  node: number;
  method: string;
  args: readonly unknown[];
  result: { reply: unknown } | { error: unknown };
}

/** A recording of the Redis calls that a lock library makes during one acquire, extend or release. */
export interface NodeTape {
  calls: NodeCall[];
  /** Returns the first recorded error of each Redis node, in node order. */
  errors(): NodeError[];
  /** Runs a lock operation and records its Redis calls, including replies that arrive after it has returned. */
  record<Value>(operation: () => Promise<Value>): Promise<Value>;
}

/**
 * Classifies a failed extend or release: `unknown` if any node had an error, because the call may have taken effect,
 * and otherwise `not-owner`.
 */
export function failureOf(
  tape: NodeTape,
  error?: unknown,
): { outcome: "unknown"; error: unknown } | { outcome: "not-owner" } {
  const [first] = tape.errors();
  return first ? { outcome: "unknown", error: error ?? first.error } : { outcome: "not-owner" };
}

export interface NodeLog {
  /** Spies on an async method of a node's Redis client, without changing its behaviour. */
  watch(node: number, client: object, method: string): void;
  tape(): NodeTape;
}

/**
 * Collects the current lock operation's Redis calls. All locks share one `AsyncLocalStorage`, because each instance
 * slows every promise.
 */
const current = new AsyncLocalStorage<NodeCall[]>();

/**
 * Creates a log of each Redis node's replies to a lock library. Many libraries hide these replies: they report "no
 * quorum" without a reason, or do not say whether a release deleted the key. Async context attributes each Redis call
 * to its lock operation.
 */
export function createNodeLog(): NodeLog {
  return {
    watch(node, client, method) {
      const methods = client as Record<string, (...args: unknown[]) => unknown>;
      const original = methods[method];
      if (!original) throw new Error(`the client has no method ${method}`);
      methods[method] = function watched(this: unknown, ...args: unknown[]) {
        const answer = original.apply(this, args);
        const calls = current.getStore();
        if (calls) {
          Promise.resolve(answer).then(
            (reply) => calls.push({ node, method, args, result: { reply } }),
            (error: unknown) => calls.push({ node, method, args, result: { error } }),
          );
        }
        return answer;
      };
    },
    tape() {
      const calls: NodeCall[] = [];
      return {
        calls,
        errors: () => firstErrors(calls),
        record: (operation) => current.run(calls, operation),
      };
    },
  };
}

/** NOSCRIPT does not count as a failure, because libraries then resend the full script. */
const isUnknownScript = (error: unknown) => error instanceof Error && error.message.startsWith("NOSCRIPT");

function firstErrors(calls: readonly NodeCall[]): NodeError[] {
  const errors = new Map<number, unknown>();
  for (const { node, result } of calls) {
    if ("error" in result && !isUnknownScript(result.error) && !errors.has(node)) errors.set(node, result.error);
  }
  return [...errors].map(([node, error]) => ({ node, error })).sort((a, b) => a.node - b.node);
}

/** A lock library's ioredis clients, one per node, with default settings and recorded calls. */
export interface IoredisNodes {
  clients: Redis[];
  log: NodeLog;
  /** Returns the prefixed resource name to pass to the library for a lock key. */
  keyOf(key: string): string;
  /** Lists a Redis key once per node, for locks that store it on every node. */
  everywhere(physical: string): PhysicalKey[];
  close(): Promise<void>;
}

export function connectIoredisNodes(context: LockContext, lock: string): IoredisNodes {
  if (context.nodes.length === 0) throw new Error(`${lock} needs at least one Redis node, but was given none`);
  const log = createNodeLog();
  const clients = context.nodes.map((node, index) => {
    const client = connectNode(node, context);
    log.watch(index + 1, client, "sendCommand");
    return client;
  });
  return {
    clients,
    log,
    keyOf: (key) => `${context.keyPrefix}lock:${key}`,
    everywhere: (physical) => context.nodes.map(({ db }, index) => ({ node: index + 1, db, key: physical })),
    async close() {
      for (const client of clients) client.disconnect();
    },
  };
}

/**
 * Classifies an unsuccessful acquire by its nodes' errors. `indeterminate`: a majority did not answer, and may have set
 * the key. `failed`: too many nodes had errors to reach a majority. `refused`: anything else.
 */
export function notGranted(
  error: unknown,
  { nodes, nodeErrors }: { nodes: number; nodeErrors: readonly NodeError[] },
): AcquireOutcome {
  const silent = nodeErrors.filter((one) => !isServerRefusal(one.error)).length;
  if (silent >= majorityOf(nodes)) return { outcome: "indeterminate", error, nodeErrors };
  if (nodes - nodeErrors.length < majorityOf(nodes)) return { outcome: "failed", error, nodeErrors };
  return { outcome: "refused" };
}

/** The part of a node-redis client that the adapters themselves need. */
export interface NodeRedisClient {
  readonly isOpen: boolean;
  connect(): Promise<unknown>;
  destroy(): void;
  duplicate(...args: unknown[]): NodeRedisClient;
  on(event: string, listener: (...args: unknown[]) => void): unknown;
}

interface NodeRedis {
  createClient(
    options: ReturnType<typeof nodeRedisOptions> & { commandOptions?: { timeout: number } },
  ): NodeRedisClient;
}

/** The options with which node-redis 4 and later reach a node. */
export const nodeRedisOptions = ({
  host,
  port,
  tls,
  tlsServerName,
  tlsSkipsVerification,
  db,
  username,
  password,
}: LockNode) => ({
  socket: {
    host,
    port,
    ...(tls ? { tls } : {}),
    ...(tlsServerName ? { servername: tlsServerName } : {}),
    ...(tlsSkipsVerification ? { rejectUnauthorized: false } : {}),
  },
  database: db,
  username,
  password,
});

/**
 * How long `createLock` waits for a Redis server to connect. After that, the client keeps retrying in the background.
 */
const CONNECT_LIMIT_MS = 2_000;

/**
 * Connects a node-redis client with default settings. Its command timeout applies only until a command is written, so
 * it waits forever for an unresponsive server.
 */
export async function connectNodeRedis(
  library: NeededPackage,
  node: LockNode,
  { commandTimeoutMs }: LockContext,
): Promise<NodeRedisClient> {
  const { createClient } = loadPackage<NodeRedis>(library);
  const client = createClient({
    ...nodeRedisOptions(node),
    ...(commandTimeoutMs === undefined ? {} : { commandOptions: { timeout: commandTimeoutMs } }),
  });
  client.on("error", () => {});
  await atMost(CONNECT_LIMIT_MS, client.connect());
  return client;
}

/** A held lock of a callback-style library, which releases the lock when the callback finishes. */
export interface RoutineHold {
  /** Finishes the library's callback, rejecting it with `thrown` if the job failed. */
  end(thrown?: unknown): void;
  /** Settles when the library has released the lock. */
  ended: Promise<unknown>;
}

/** Creates the promise that keeps a callback-style library's lock held until `end` is called. */
export function createRoutine(): { routine: Promise<void>; end: RoutineHold["end"] } {
  let end: RoutineHold["end"] = () => {};
  const routine = new Promise<void>((resolve, reject) => {
    end = (thrown) => (thrown === undefined ? resolve() : reject(thrown));
  });
  return { routine, end };
}

/**
 * Releases a callback-style lock by finishing its callback, with the job's error if any. A library that rethrows that
 * error has still released successfully.
 * @throws any other error from the library
 */
export async function endRoutine({ end, ended }: RoutineHold, thrown?: unknown): Promise<void> {
  end(thrown);
  try {
    await ended;
  } catch (error) {
    const isOfJob = thrown !== undefined && (error === thrown || textOf(error).includes(textOf(thrown)));
    if (!isOfJob) throw error;
  }
}

const textOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** How long closing a lock adapter waits for the library to release the locks that are still held. */
const CLOSE_LIMIT_MS = 1_000;

/** Releases all callback-style locks that are still held, waiting at most `CLOSE_LIMIT_MS`. */
export async function endAll(holds: ReadonlyMap<string, RoutineHold>): Promise<void> {
  const all = [...holds.values()];
  for (const hold of all) hold.end();
  await atMost(CLOSE_LIMIT_MS, Promise.allSettled(all.map(({ ended }) => ended)));
}

export type Grant = Extract<AcquireOutcome, { outcome: "granted" }>;

/**
 * A library whose `using` runs a routine, renews the lock meanwhile, and aborts the routine's signal when that fails.
 */
interface UsingLibrary<Handle, Locker> extends Pick<Lock, "capabilities" | "redisKeys" | "close"> {
  tape(): NodeTape;
  /** Returns the library's lock object for a key, on which `acquire` and `using` are called. */
  lockFor(key: string, ttlMs: number): Locker;
  using(
    locker: Locker,
    routine: (signal: AbortSignal & { error?: Error }) => Promise<void>,
    key: string,
    ttlMs: number,
  ): Promise<unknown>;
  grantOf(handle: Handle): Grant;
  notGranted(error: unknown, tape: NodeTape): AcquireOutcome;
  /**
   * Determines the outcome of the library's release.
   * @param tape the Redis calls made since the callback finished
   */
  released(ended: Promise<void>, tape: NodeTape): Promise<ReleaseOutcome>;
}

export function usingLock<Handle, Locker extends { acquire(...args: never[]): Promise<Handle> }>(
  library: UsingLibrary<Handle, Locker>,
): Lock {
  const holds = new Map<string, RoutineHold & { tape: NodeTape }>();
  let lostListener: LostListener = () => {};
  return {
    capabilities: library.capabilities,
    acquire(key, ttlMs) {
      const locker = library.lockFor(key, ttlMs);
      const tape = library.tape();
      // The library's `using` does not pass the lock's token to its callback, so capture it from the `acquire` that
      // `using` calls.
      let handle: Handle | undefined;
      const observed = Object.assign(Object.create(locker) as Locker, {
        acquire: async (...args: never[]) => {
          handle = await locker.acquire(...args);
          return handle;
        },
      });
      return new Promise((resolve) => {
        const hold = (signal: AbortSignal & { error?: Error }) => {
          const grant = library.grantOf(handle as Handle);
          const { token } = grant;
          signal.addEventListener("abort", () => {
            lostListener({ key, token, reason: signal.error?.message ?? "the library aborted its signal" });
          });
          const { routine, end } = createRoutine();
          holds.set(token, { end, ended, tape });
          resolve(grant);
          return routine;
        };
        const ended: Promise<unknown> = tape.record(() => library.using(observed, hold, key, ttlMs));
        ended.catch((error: unknown) => {
          if (!handle) resolve(library.notGranted(error, tape));
        });
      });
    },
    async release(_key, token, { error } = {}) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      holds.delete(token);
      hold.tape.calls.length = 0;
      return await library.released(endRoutine(hold, error), hold.tape);
    },
    onLost(listener) {
      lostListener = listener;
    },
    redisKeys: library.redisKeys,
    async close() {
      await endAll(holds);
      await library.close();
    },
  };
}

/** Waits for a promise for at most `limitMs`. If it rejects after that, the error is ignored. */
export async function atMost(limitMs: number, promise: Promise<unknown>): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, limitMs);
  });
  await Promise.race([promise.catch(() => {}), limit]);
  clearTimeout(timer);
}

/** Declares that a library's retry option is changed to `used`, so that each acquire makes one attempt. */
export function singleAttemptSetting(option: string, libraryDefault: number | string, used: number): ChangedDefault {
  return { option, libraryDefault, used, why: "each acquire makes a single attempt", unlessWaiting: true };
}
