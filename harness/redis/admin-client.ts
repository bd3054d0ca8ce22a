import { Redis, type RedisOptions } from "ioredis";
import { awaitWithTimeout } from "../core/waiting.ts";

/**
 * A client by which the harness controls a server. It reconnects until it is closed. A command fails after about 1.5 s
 * without a connection, or 10 s without an answer. Errors of the connection are not printed.
 */
export function adminClient(options: Omit<RedisOptions, "replyMapping">): Redis {
  const client = new Redis({
    connectTimeout: 5_000,
    // How long it waits for the server to close the connection. A stopped server never does.
    disconnectTimeout: 100,
    commandTimeout: 10_000,
    maxRetriesPerRequest: 20,
    // Asks a server that is loading again soon, and ignores its own estimate of the time that it needs.
    maxLoadingRetryTime: 50,
    retryStrategy: (times) => Math.min(10 * times, 100),
    ...options,
  });
  // Without a listener, ioredis writes every failed attempt to connect to standard error.
  client.on("error", () => {});
  return client;
}

/** Does the server answer within the time? */
export async function answers(client: Redis, withinMs: number): Promise<boolean> {
  const pong = client.ping().then(
    () => true,
    () => false,
  );
  return awaitWithTimeout(withinMs, pong, () => false);
}

export async function roleOf(admin: Redis): Promise<"master" | "slave" | string> {
  return field(await admin.info("replication"), "role") ?? "unknown";
}

export function field(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.*?)\\r?$`, "m").exec(info)?.[1];
}

/** A flat reply of names and values, or the map that it is under RESP3. */
export function pairs(reply: readonly string[] | Record<string, string>): Record<string, string> {
  if (!Array.isArray(reply)) return reply as Record<string, string>;
  const found: Record<string, string> = {};
  for (let index = 0; index + 1 < reply.length; index += 2) found[reply[index] as string] = reply[index + 1] as string;
  return found;
}
