// Upstash's REST API, which Vercel KV shares: https://upstash.com/docs/redis/features/restapi
import { exists } from "@ioredis/commands";
import { tryOr } from "../../../core/try-or.ts";
import { isRedisRestServer } from "./address.ts";

export interface RedisRestCall {
  kind: "command" | "pipeline" | "multi-exec" | "subscription";
  /** The Redis commands, each as its name followed by its arguments. */
  commands: string[][];
}

const isCommand = (value: unknown): value is unknown[] => Array.isArray(value) && typeof value[0] === "string";
const isKnown = ([name]: readonly unknown[]): boolean => exists(String(name).toLowerCase());
const toWords = (command: unknown[]): string[] =>
  command.map((word) => (typeof word === "string" ? word : JSON.stringify(word)));

/** Parses an HTTP request as a Redis REST call. Undefined if the request is for another service. */
export function readRedisRestCall(url: URL, headers: Headers, body: string): RedisRestCall | undefined {
  const path = url.pathname
    .split("/")
    .slice(1)
    .map((part) => tryOr(() => decodeURIComponent(part), part));
  // Require a known host or an Upstash header, because any service may have a path such as /get/1.
  const isForRedis = isRedisRestServer(url) || headers.has("upstash-sync-token");
  if (isForRedis && isKnown(path)) {
    const options = [...url.searchParams].filter(([name]) => name !== "_token").flat();
    const command = [...path, ...[body, ...options].filter((word) => word !== "")];
    return { kind: /^p?subscribe$/i.test(path[0]!) ? "subscription" : "command", commands: [command] };
  }
  const last = path.at(-1);
  const kind = last === "pipeline" || last === "multi-exec" ? last : "command";
  const sent: unknown = tryOr(() => JSON.parse(body), undefined);
  const commands = kind === "command" ? [sent] : sent;
  if (!Array.isArray(commands) || !commands.every(isCommand)) return undefined;
  return isForRedis || commands.some(isKnown) ? { kind, commands: commands.map(toWords) } : undefined;
}

/**
 * Encodes a Redis reply as an HTTP response of Upstash's REST API.
 * @param reply an `Error` for an error reply, or a list of replies for a pipeline or an executed transaction
 */
export function writeRestResponse({ kind }: RedisRestCall, headers: Headers, reply: unknown): Response {
  const encoding = headers.get("upstash-encoding") === "base64" ? "base64" : "utf8";
  function encode(value: unknown): unknown {
    if (Array.isArray(value)) return value.map(encode);
    return Buffer.isBuffer(value) ? value.toString(encoding) : value;
  }
  function describe(value: unknown): object {
    if (value instanceof Error) return { error: value.message };
    // Leave a top-level OK unencoded. The Upstash client does not decode it, although it decodes every string inside an
    // array.
    return { result: Buffer.isBuffer(value) && String(value) === "OK" ? "OK" : encode(value) };
  }
  const body = kind !== "command" && Array.isArray(reply) ? reply.map(describe) : describe(reply);
  return Response.json(body, { status: reply instanceof Error ? 400 : 200 });
}
