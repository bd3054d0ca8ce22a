import { randomUUID } from "node:crypto";
import { Cluster, Redis, type RedisOptions, ReplyError } from "ioredis";
import {
  ioredisOptions,
  type LockContext,
  type LockNode,
  type ReleaseOutcome,
} from "../../harness/contracts/lock-adapter.ts";

// Shared helpers for the built-in locks: Redis clients, error classification and option parsing.

/** Lua scripts for ioredis, keyed by the method names that they get on the client. */
export type Scripts<Names extends string> = Readonly<Record<Names, { lua: string; numberOfKeys: number }>>;

/** Methods that ioredis adds to a client for its scripts: keys first, then arguments. */
export type WithScripts<Names extends string> = Redis &
  Record<Names, (...args: (string | number)[]) => Promise<unknown>>;

/**
 * Returns the Redis node of a single-server lock.
 * @throws Error if the context has no node
 */
export function onlyNode({ nodes }: Pick<LockContext, "nodes">, lock: string): LockNode {
  const [node] = nodes;
  if (!node) throw new Error(`${lock} needs a Redis node, but was given none`);
  return node;
}

/** Connects a single-server lock's ioredis client, and defines its Lua scripts as methods. */
export function connectSingle<Names extends string>(
  context: LockContext,
  lock: string,
  scripts: Scripts<Names>,
): { client: WithScripts<Names>; db: number } {
  const node = onlyNode(context, lock);
  const client = connectNode(node, context, { scripts }) as WithScripts<Names>;
  return { client, db: node.db };
}

const SLOTS_REFRESH_MS = 1_000;

/**
 * Connects an ioredis client. Unless the context overrides them, ioredis's defaults apply: commands are resent after a
 * reconnect, and never time out. Connection errors reach the caller as failed commands. The client also watches for
 * failovers, because by default it would wait for a vanished primary until TCP gives up.
 */
export function connectNode(
  node: LockNode,
  { commandTimeoutMs }: Pick<LockContext, "commandTimeoutMs">,
  options: Omit<RedisOptions, "replyMapping"> = {},
): Redis {
  const redisOptions = { ...ioredisOptions(node, { commandTimeoutMs }), ...options };
  // The cast is safe, because ioredis's `Cluster` has the same command methods as `Redis`.
  const client = node.cluster
    ? (new Cluster(node.cluster.nodes, {
        redisOptions,
        scripts: options.scripts,
        slotsRefreshInterval: SLOTS_REFRESH_MS,
      } as never) as unknown as Redis)
    : new Redis(node.sentinel ? { failoverDetector: true, ...redisOptions } : redisOptions);
  client.on("error", () => {});
  return client;
}

/** Deletes the key only if its value is the caller's token. Source: redis.io, "Distributed Locks with Redis". */
export const RELEASE_IF_OWNER = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`;

/** Renews the key only if its value is the caller's token. ARGV: token, TTL in ms. */
export const EXTEND_IF_OWNER = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("pexpire", KEYS[1], ARGV[2]) else return 0 end`;

/** Releases a lock with the client's compare-and-delete script, and classifies the result. */
export async function releaseIfOwner(
  client: WithScripts<"releaseIfOwner">,
  physicalKey: string,
  token: string,
): Promise<ReleaseOutcome> {
  try {
    const deleted = await client.releaseIfOwner(physicalKey, token);
    return { outcome: deleted === 1 ? "released" : "not-owner" };
  } catch (error) {
    return updateError(error);
  }
}

/** A unique token with 122 random bits. This is fast, because Node buffers the random data. */
export const newToken = (): string => randomUUID();

/** Finds the code of a server error, such as `READONLY`, also after a prefix that a library added. */
const SERVER_ERROR = /(?:^|: )[A-Z]{3,}[A-Z0-9_]* /;

/**
 * Whether the server itself refused the command. After any other error, such as a lost connection or a timeout, the
 * command may have been executed. Some libraries keep only the message, so it is searched for an error code.
 */
export function isServerRefusal(error: unknown): boolean {
  if (error instanceof ReplyError) return true;
  if (!(error instanceof Error)) return false;
  return SERVER_ERROR.test(error.message) || (error.cause !== undefined && isServerRefusal(error.cause));
}

/** The outcome of an acquire that threw: `failed` if the lock is certainly not held, otherwise `indeterminate`. */
export function acquireError(error: unknown): { outcome: "failed" | "indeterminate"; error: unknown } {
  return { outcome: isServerRefusal(error) ? "failed" : "indeterminate", error };
}

/**
 * The outcome of a release or extend that threw: `failed` if Redis rejected the command, or `unknown` if it may have
 * run.
 */
export function updateError(error: unknown): { outcome: "failed" | "unknown"; error: unknown } {
  return { outcome: isServerRefusal(error) ? "failed" : "unknown", error };
}

/** The values that an option of a lock accepts. These are not zod schemas, which would add 8 MB to every worker. */
interface OptionKind<Value> {
  expected: string;
  /** Returns undefined if the value is not of this kind. */
  read(given: unknown): Value | undefined;
}

const wholeNumberFrom = (lowest: number): OptionKind<number> => ({
  expected: `a whole number of at least ${lowest}`,
  read: (given) => (Number.isSafeInteger(Number(given)) && Number(given) >= lowest ? Number(given) : undefined),
});

export const milliseconds = wholeNumberFrom(1);
export const count = wholeNumberFrom(0);
export const text: OptionKind<string> = {
  expected: "a string",
  read: (given) => (typeof given === "string" ? given : undefined),
};

/**
 * Validates the options of a lock. Every option is optional.
 * @throws Error that names the lock, the option and what it must be
 */
export function readOptions<Values>(
  lock: string,
  kinds: { [Name in keyof Values]: OptionKind<Values[Name]> },
  options: Readonly<Record<string, unknown>>,
): Partial<Values> {
  const values: Partial<Values> = {};
  const problems: string[] = [];
  for (const [key, given] of Object.entries(options)) {
    const name = key as keyof Values;
    if (!Object.hasOwn(kinds, name)) problems.push(`Unrecognized key: "${key}"`);
    else if (given !== undefined) {
      const value = kinds[name].read(given);
      if (value === undefined) problems.push(`${key}: expected ${kinds[name].expected}`);
      else values[name] = value;
    }
  }
  if (problems.length === 0) return values;
  const message = `options of ${lock}: ${problems.join("; ")}. It understands ${Object.keys(kinds).join(", ") || "none"}.`;
  throw Object.assign(new Error(message), { code: "BAD_OPTIONS" });
}

/**
 * Returns how often a library should retry an acquire: the `retries` option if set, else `libraryDefault` if the lock
 * may wait, else 0.
 */
export function readRetries(lock: string, { options, mayWait }: LockContext, libraryDefault = 0): number {
  const { retries } = readOptions(lock, { retries: count }, options);
  return retries ?? (mayWait ? libraryDefault : 0);
}
