// Observes and repeats one HTTP exchange with the service.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Readable } from "node:stream";
import { awaitWithTimeout } from "../../core/waiting.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import { RESPONSE_TIMEOUT_MS } from "../../service/scenario/testbed.ts";
import { type HttpExchange, isReadMethod, SIZE_LIMITS } from "./distinct.ts";
import { MAX_BODY_BYTES } from "./last-successes.ts";

/**
 * An open request counts as a long poll or stream once the service is idle this long. Write requests get longer, since
 * they may wait for a slow external API.
 */
export const LONG_POLL_THRESHOLD_MS = { read: 250, write: 3_000 };

/** A request on its way through the proxy. A body is undefined if it is too large or incomplete. */
export interface ObservedExchange {
  closed: Promise<unknown>;
  readRequestBody(): Buffer | undefined;
  readResponseBody(): Buffer | undefined;
}

/** Call this before the request is forwarded, or the start of its body is missed. */
export function observeExchange(request: IncomingMessage, response: ServerResponse): ObservedExchange {
  const closed = new Promise((resolve) => response.once("close", resolve));
  const readRequestBody = copyBody(request, SIZE_LIMITS.bodyBytes);
  let readResponseBody: ReturnType<typeof copyBody> | undefined;
  response.once("pipe", (answer) => (readResponseBody = copyBody(answer, MAX_BODY_BYTES)));
  return { closed, readRequestBody, readResponseBody: () => readResponseBody?.() };
}

/**
 * Buffers a body while it is piped elsewhere. The returned function gives the bytes, or undefined if the body is too
 * large or incomplete.
 */
function copyBody(message: Readable, maxBytes: number): () => Buffer | undefined {
  const chunks: Buffer[] = [];
  let bytes = 0;
  message.pause().on("data", (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes <= maxBytes) chunks.push(chunk);
  });
  return () => (message.readableEnded && bytes <= maxBytes ? Buffer.concat(chunks) : undefined);
}

/** Waits for a response to end. Resolves with false if the service stays idle for too long without ending it. */
export async function awaitResponse(
  { processes }: Deployment,
  method: string,
  end: Promise<unknown>,
): Promise<boolean> {
  const pollMs = LONG_POLL_THRESHOLD_MS.read;
  const maxIdleMs = LONG_POLL_THRESHOLD_MS[isReadMethod(method) ? "read" : "write"];
  const ended = end.then(() => true);
  const endsWithin = (ms: number) => awaitWithTimeout(ms, ended, () => false);
  let idleMs = 0;
  while (!(await endsWithin(pollMs))) {
    if (await processes.isIdle()) idleMs += pollMs;
    if (idleMs >= maxIdleMs) return await endsWithin(0);
  }
  return true;
}

/** Replays a recorded request. Resolves with its status, or with 0 if the response never completes. */
export async function sendAgain(deployment: Deployment, exchange: HttpExchange): Promise<number> {
  const giveUp = new AbortController();
  async function send(): Promise<number> {
    const response = await deployment.testbed.send(exchange.url, { ...toRequestInit(exchange), signal: giveUp.signal });
    await response.body?.pipeTo(new WritableStream());
    return response.status;
  }
  const status = awaitWithTimeout(RESPONSE_TIMEOUT_MS, send(), () => 0).catch(() => 0);
  await awaitResponse(deployment, exchange.method, status);
  giveUp.abort();
  return await status;
}

export const toRequestInit = ({ method, headers, body }: HttpExchange): RequestInit => ({
  method,
  headers,
  redirect: "manual",
  body: body?.length && !isReadMethod(method) ? body : null,
});
