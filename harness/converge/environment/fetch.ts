// Implements `fetch` for simulated devices. Every request goes to the user's simulated server, whatever its host.
import { STATUS_CODES } from "node:http";
import type { BodyStream } from "../replicas/body-stream.ts";
import { findHeader, type HttpRequest, type HttpResponse, NetworkError, type Uplink } from "../replicas/runtime.ts";
import type { Disk } from "./disk.ts";
import type { GlobalScope } from "./global-scope.ts";

export interface HttpClient {
  readonly uplink: Uplink;
  readonly disk: Disk;
  readonly scope: GlobalScope;
  readonly isBrowser: boolean;
}

type RequestInput = ConstructorParameters<typeof Request>[0];

const { Request: NodeRequest, fetch: nodeFetch } = globalThis;
const NO_BODY = new Uint8Array();
const STATUSES_WITHOUT_BODY = [204, 205, 304];
const REDIRECT_STATUSES = [301, 302, 303, 307, 308];
const MAX_REDIRECTS = 20;
/** The Fetch standard's limit for the body of a request that may outlive its page. */
const MAX_KEEPALIVE_BYTES = 65_536;
export const PAGE_URL = "http://localhost/";
export const USER_AGENT = "Holdfast";

export const resolveUrl = ({ scope }: HttpClient, url: unknown): URL =>
  new URL(String(url), Object(scope.global.location).href ?? PAGE_URL);

/** Returns a `Request` class that accepts a relative URL, as a browser's does. */
export const createRequestClass = (client: HttpClient): typeof Request =>
  new Proxy(NodeRequest, {
    construct: (_, [input, init], newTarget) =>
      Reflect.construct(
        NodeRequest,
        [input instanceof NodeRequest ? input : resolveUrl(client, input), init],
        newTarget,
      ),
  });

export function withCookies({ disk }: HttpClient, request: HttpRequest): HttpRequest {
  const cookies = disk.readCookies(request.url);
  return cookies ? { ...request, headers: [...request.headers, ["cookie", cookies]] } : request;
}

export async function fetchFromServer(client: HttpClient, input: RequestInput, init?: RequestInit): Promise<Response> {
  const target = input instanceof NodeRequest ? input : resolveUrl(client, input);
  if (/^(data|blob):/.test(String(target))) return await nodeFetch(target);
  const signal = init?.signal ?? (input instanceof NodeRequest ? input.signal : undefined);
  // Pass a string body on directly. Reading it from the `Request` would need a slow stream, and an `await` that drops
  // the caller's line from the stack trace.
  const text = typeof init?.body === "string" ? init.body : undefined;
  const given = new NodeRequest(target, { ...init, signal: null, ...(text !== undefined && { body: null }) });
  if (text !== undefined && isRead(given)) throw new TypeError("Request with GET/HEAD method cannot have body.");
  if (text !== undefined && !given.headers.has("content-type"))
    given.headers.set("content-type", "text/plain;charset=UTF-8");
  const body = text === undefined && given.body ? new Uint8Array(await given.arrayBuffer()) : Buffer.from(text ?? "");
  if (client.isBrowser && given.keepalive && body.length > MAX_KEEPALIVE_BYTES)
    throw failFetch(client, "the body is too large for keepalive");
  let request: HttpRequest = { method: given.method, url: given.url, headers: [...given.headers], body };
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const received = await exchange(client, request, given, signal);
    const { status } = received;
    const location = REDIRECT_STATUSES.includes(status) ? findHeader(received, "location") : undefined;
    if (location === undefined || given.redirect === "manual") {
      const response = toWebResponse(client, request, received, signal);
      return Object.defineProperties(response, { url: { value: request.url }, redirected: { value: redirects > 0 } });
    }
    received.rest?.cancel();
    if (given.redirect === "error") throw failFetch(client, "the request was redirected");
    const becomesGet = status === 303 || (status < 303 && request.method === "POST");
    request = {
      ...request,
      url: new URL(location, request.url).href,
      ...(becomesGet && { method: "GET", body: NO_BODY }),
    };
  }
  throw new TypeError("fetch was redirected too often");
}

const isRead = ({ method }: { method: string }): boolean => method === "GET" || method === "HEAD";

/**
 * Creates the error for a failed `fetch`. It has Chrome's or Node's exact message, because applications match on that
 * text.
 */
const failFetch = ({ isBrowser }: HttpClient, reason: string): TypeError =>
  new TypeError(isBrowser ? "Failed to fetch" : "fetch failed", { cause: new NetworkError(reason) });

/**
 * Adds the request headers that a browser or Node would set automatically, such as `Host`, `User-Agent` and `Origin`.
 */
function withDefaultHeaders(client: HttpClient, request: HttpRequest): HttpRequest {
  const { host, origin } = new URL(request.url);
  const headers = new Map([
    ["host", host],
    ["accept", "*/*"],
    ["user-agent", client.isBrowser ? USER_AGENT : "node"],
  ]);
  if (client.isBrowser) {
    const page = resolveUrl(client, "");
    headers.set("referer", origin === page.origin ? page.href : `${page.origin}/`);
    if (!isRead(request) || origin !== page.origin) headers.set("origin", page.origin);
  }
  for (const [name, value] of request.headers) headers.set(name, value);
  return { ...request, headers: [...headers] };
}

/** Sends one HTTP request. On a simulated browser, it also applies the device's cookies and HTTP cache. */
async function exchange(
  client: HttpClient,
  bare: HttpRequest,
  { cache: cacheMode, credentials }: Request,
  signal: AbortSignal | undefined,
): Promise<HttpResponse> {
  signal?.throwIfAborted();
  const { uplink, disk, isBrowser } = client;
  const usesCookies = isBrowser && credentials !== "omit";
  const request = withDefaultHeaders(client, usesCookies ? withCookies(client, bare) : bare);
  const cache = isBrowser && uplink.hasHttpCache ? disk.httpCache : undefined;
  const cached = cache?.find(request, cacheMode);
  if (cached) {
    uplink.noteCacheHit(request, cached);
    // Delay a cache hit by one timer. Otherwise a polling loop would spin forever without advancing virtual time.
    await new Promise((resolve) => setTimeout(resolve));
    signal?.throwIfAborted();
    return cached;
  }
  try {
    const response = await uplink.request(request, signal);
    for (const [name, value] of response.headers)
      if (name === "set-cookie" && usesCookies) disk.storeCookie(value, request.url);
    cache?.update(request, response, cacheMode);
    return response;
  } catch (error) {
    throw error instanceof NetworkError ? failFetch(client, error.message) : error;
  }
}

function toWebResponse(
  client: HttpClient,
  { method }: HttpRequest,
  { status, headers, body, rest }: HttpResponse,
  signal: AbortSignal | undefined,
): Response {
  const init = { status, statusText: STATUS_CODES[status] ?? "", headers };
  if (STATUSES_WITHOUT_BODY.includes(status) || method === "HEAD") return new Response(null, init);
  return new Response(rest ? toReadableStream(client, body, rest, signal) : body, init);
}

function toReadableStream(
  client: HttpClient,
  first: Uint8Array,
  rest: BodyStream,
  signal: AbortSignal | undefined,
): ReadableStream<Uint8Array> {
  const start = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
    const write = (chunk: Uint8Array): void => {
      if (chunk.length > 0) controller.enqueue(new Uint8Array(chunk));
    };
    const abort = (): void => {
      client.uplink.noteDisconnect();
      rest.cancel();
      controller.error(signal!.reason);
    };
    const end = (isComplete: boolean): void => {
      signal?.removeEventListener("abort", abort);
      if (isComplete) controller.close();
      else
        controller.error(
          new TypeError(client.isBrowser ? "network error" : "terminated", {
            cause: new NetworkError("the response broke off"),
          }),
        );
    };
    signal?.addEventListener("abort", abort);
    write(first);
    rest.pipeTo({ write, end });
    if (signal?.aborted) abort();
  };
  return new ReadableStream({ start, cancel: () => rest.cancel() });
}

/** `navigator.sendBeacon`. Like every request of a device, a beacon stays in flight when its page closes. */
export function sendBeacon(client: HttpClient, url: string, body: RequestInit["body"] = null): boolean {
  const size = Object(body).byteLength ?? (body instanceof Blob ? body.size : Buffer.byteLength(String(body)));
  if (size > MAX_KEEPALIVE_BYTES) return false;
  fetchFromServer(client, url, { method: "POST", body, keepalive: true }).catch(() => {});
  return true;
}
