import { Redis, type RedisOptions } from "ioredis";
import { awaitWithTimeout } from "../core/waiting.ts";

/**
 * Creates the client with which Holdfast controls a Redis server. It reconnects silently until it is closed. A command
 * fails after about 1.5 s without a connection, or 10 s without a reply.
 */
export function adminClient(options: Omit<RedisOptions, "replyMapping">): Redis {
  const client = new Redis({
    connectTimeout: 5_000,
    // Do not wait long for the server to close the connection, because a paused server never does.
    disconnectTimeout: 100,
    commandTimeout: 10_000,
    maxRetriesPerRequest: 20,
    // Poll a server that is loading its data frequently, instead of trusting its own time estimate.
    maxLoadingRetryTime: 50,
    retryStrategy: (times) => Math.min(10 * times, 100),
    ...options,
  });
  // Without a listener, ioredis writes every failed attempt to connect to standard error.
  client.on("error", () => {});
  return client;
}

/** Creates a client that sends its commands even while the server is loading its data. */
export function loadingClient(server: Pick<RedisOptions, "host" | "port" | "password">): Redis {
  const client = new Redis({ ...server, enableReadyCheck: false, retryStrategy: () => 20, maxRetriesPerRequest: null });
  client.on("error", () => {});
  return client;
}

/** Whether the server answers a PING within `withinMs`. */
export async function respondsToPing(client: Redis, withinMs: number): Promise<boolean> {
  const pong = client.ping().then(
    () => true,
    () => false,
  );
  return awaitWithTimeout(withinMs, pong, () => false);
}

/** Converts a RESP2 list of alternating names and values to an object. A RESP3 map is returned unchanged. */
export function pairsToObject(reply: readonly string[] | Record<string, string>): Record<string, string> {
  if (!Array.isArray(reply)) return reply as Record<string, string>;
  const found: Record<string, string> = {};
  for (let index = 0; index + 1 < reply.length; index += 2) found[reply[index] as string] = reply[index + 1] as string;
  return found;
}
