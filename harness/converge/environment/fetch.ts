// A device's `fetch`. Every address leads to the definition's server.
import { STATUS_CODES } from "node:http";
import { type HttpRequest, type HttpResponse, NetworkError, type Uplink } from "../replicas/sandbox.ts";
import type { Disk } from "./disk.ts";
import type { GlobalScope } from "./global-scope.ts";
import { PAGE_URL } from "./page.ts";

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
  // A text body is sent without an `await`, which keeps the caller's line on the stack, and avoids a slow stream.
  const text = typeof init?.body === "string" ? init.body : undefined;
  const given = new NodeRequest(target, { ...init, signal: null, ...(text !== undefined && { body: null }) });
  if (text !== undefined && !given.headers.has("content-type"))
    given.headers.set("content-type", "text/plain;charset=UTF-8");
  const body = text === undefined && given.body ? new Uint8Array(await given.arrayBuffer()) : Buffer.from(text ?? "");
  let request: HttpRequest = { method: given.method, url: given.url, headers: [...given.headers], body };
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const { status, headers, body: content } = await exchange(client, request, signal);
    const location = headers.find(([name]) => name === "location")?.[1];
    if (location === undefined || !REDIRECT_STATUSES.includes(status) || given.redirect === "manual") {
      const hasBody = !STATUSES_WITHOUT_BODY.includes(status) && request.method !== "HEAD";
      const response = new Response(hasBody ? content : null, {
        status,
        statusText: STATUS_CODES[status] ?? "",
        headers,
      });
      return Object.defineProperties(response, { url: { value: request.url }, redirected: { value: redirects > 0 } });
    }
    const becomesGet = status === 303 || (status < 303 && request.method === "POST");
    request = {
      ...request,
      url: new URL(location, request.url).href,
      ...(becomesGet && { method: "GET", body: NO_BODY }),
    };
  }
  throw new TypeError("fetch was redirected too often");
}

/** Sends one request, with a browser's cookies. */
async function exchange(
  client: HttpClient,
  request: HttpRequest,
  signal: AbortSignal | undefined,
): Promise<HttpResponse> {
  signal?.throwIfAborted();
  try {
    const response = await client.uplink.request(withCookies(client, request), signal);
    for (const [name, value] of response.headers)
      if (name === "set-cookie" && client.isBrowser) client.disk.storeCookie(value, request.url);
    return response;
  } catch (cause) {
    // Applications recognize a network failure by the messages of Chrome and Node.
    if (cause instanceof NetworkError)
      throw new TypeError(client.isBrowser ? "Failed to fetch" : "fetch failed", { cause });
    throw cause;
  }
}
