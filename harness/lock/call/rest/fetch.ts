// Answers a lock's REST calls from ordinary Redis connections of its own process, so that every fault and check applies
// to them. As with HTTP/1.1, a connection carries one request at a time and never resends it. Retries are left to the
// client under test, which retries if `fetch` rejects, but not after an error response.

import { Redis } from "ioredis";
import { REDIS_ADDRESS } from "../../../redis/default-address.ts";
import { type RedisRestCall, readRedisRestCall, writeRestResponse } from "./protocol.ts";
import { toRedisScriptCommand } from "./scripts.ts";

/**
 * Patches `fetch` to answer Redis REST calls, and returns a function that restores it. The caller must redirect
 * connections to the run's Redis.
 * @param findProcess returns an object that identifies the current process, or undefined outside the lock's code
 */
export function emulateRedisRestApi(findProcess: () => object | undefined): () => void {
  const original = globalThis.fetch;
  const idleByProcess = new WeakMap<object, Map<string, Redis[]>>();
  const digestsByProcess = new WeakMap<object, Map<string, string>>();
  globalThis.fetch = async (input, init) => {
    const owner = findProcess();
    const request = input instanceof Request ? input : undefined;
    const address = request?.url ?? String(input);
    if (!owner || !URL.canParse(address)) return await original(input, init);
    const url = new URL(address);
    const headers = new Headers(init?.headers ?? request?.headers);
    const body = init?.body ?? (request ? await request.clone().text() : "");
    const call = readRedisRestCall(url, headers, String(body instanceof Uint8Array ? Buffer.from(body) : body));
    if (!call) return await original(input, init);

    const signal = init?.signal ?? request?.signal;
    signal?.throwIfAborted();
    const idle = idleByProcess
      .getOrInsertComputed(owner, () => new Map<string, Redis[]>())
      .getOrInsertComputed(url.host, () => []);
    const redis = takeIdle(idle) ?? connect(url);
    if (call.kind === "subscription") return await asRequest(redis, signal, subscribe(redis, call, signal));
    const digests = digestsByProcess.getOrInsertComputed(owner, () => new Map<string, string>());
    const commands = call.commands.map((command) => toRedisScriptCommand(command, digests));
    const reply = await asRequest(redis, signal, send(redis, { ...call, commands }));
    // Unref the idle Redis connection, because the idle HTTP connection that it emulates would not keep the process
    // alive.
    redis.stream.unref();
    idle.push(redis);
    return writeRestResponse(call, headers, reply);
  };
  return () => {
    globalThis.fetch = original;
  };
}

function takeIdle(idle: Redis[]): Redis | undefined {
  const redis = idle.pop();
  if (redis && redis.status !== "ready") return takeIdle(idle);
  redis?.stream.ref();
  return redis;
}

function connect({ host }: URL): Redis {
  // Each REST host gets a distinct `.invalid` name. It cannot resolve, so a connection that is not redirected reaches
  // no server.
  const address = { host: `${host.replace(/[^\w.]/g, "-")}.invalid`, port: REDIS_ADDRESS.port };
  const withoutHandshake = { protocol: 2, enableReadyCheck: false, disableClientInfo: true } as const;
  return new Redis({ ...address, ...withoutHandshake, retryStrategy: () => null }).on("error", () => {});
}

/** Rejects as `fetch` does: with the reason of an abort, or with a TypeError for a broken connection. */
function asRequest<Reply>(redis: Redis, signal: AbortSignal | undefined, reply: Promise<Reply>): Promise<Reply> {
  return new Promise((resolve, reject) => {
    function abort(): void {
      reject(signal?.reason);
      redis.disconnect();
    }
    signal?.addEventListener("abort", abort);
    reply
      .finally(() => signal?.removeEventListener("abort", abort))
      .then(resolve, (cause: unknown) => reject(new TypeError("fetch failed", { cause })));
  });
}

async function send(redis: Redis, { kind, commands }: RedisRestCall): Promise<unknown> {
  const all = kind === "multi-exec" ? [["MULTI"], ...commands, ["EXEC"]] : commands;
  const replies = await Promise.all(
    all.map(([name = "", ...args]) =>
      // Uppercase the command name to get the raw reply. ioredis reshapes some replies, such as that of `hgetall`,
      // under lowercase names.
      redis.callBuffer(name.toUpperCase(), ...args).catch((error: Error) => {
        if (error.name !== "ReplyError") throw error;
        return error;
      }),
    ),
  );
  return kind === "pipeline" ? replies : replies.at(-1);
}

/** Streams the messages of channels as server-sent events. */
async function subscribe(
  redis: Redis,
  { commands }: RedisRestCall,
  signal: AbortSignal | undefined,
): Promise<Response> {
  const [name = "", ...channels] = commands[0]!;
  const command = name.toLowerCase();
  let events!: ReadableStreamDefaultController<Uint8Array>;
  const close = (): void => redis.removeAllListeners("message").removeAllListeners("pmessage").disconnect();
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      events = controller;
    },
    cancel: close,
  });
  const emit = (...fields: unknown[]): void => events.enqueue(Buffer.from(`data: ${fields.join(",")}\n\n`));
  for (const type of ["message", "pmessage"]) redis.on(type, (...fields: string[]) => emit(type, ...fields));
  redis.once("end", () => events.error(signal?.reason ?? new TypeError("terminated")));
  signal?.addEventListener("abort", close, { once: true });
  for (const channel of channels) emit(command, channel, await redis.call(command, channel));
  return new Response(body, { headers: { "content-type": "text/event-stream" } });
}
