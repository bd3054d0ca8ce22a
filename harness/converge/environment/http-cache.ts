// A browser's private HTTP cache (RFC 9111). It only answers from fresh responses. Revalidating a stale one would give
// the application the same content as a new request, so stale responses are dropped.
import { findHeader, type HttpRequest, type HttpResponse } from "../replicas/runtime.ts";

/** Without an explicit lifetime, a response stays fresh for this share of the time since its `Last-Modified`. */
const HEURISTIC_SHARE = 0.1;
const CACHED_STATUSES = [200, 203];
const WRITING_METHODS = ["POST", "PUT", "PATCH", "DELETE"];
/** Conditional and range requests bypass the cache, because the application handles those responses itself. */
const BYPASSING_HEADER = /^(if-|range$)/;

interface CacheEntry {
  request: HttpRequest;
  response: HttpResponse;
  storedAtMs: number;
  lifetimeMs: number;
}

export class HttpCache {
  private readonly entries = new Map<string, CacheEntry>();

  /**
   * Returns the cached response to a GET request, if there is one that is still fresh and satisfies its `Vary` header.
   * @param mode the `cache` option of `fetch`
   */
  find(request: HttpRequest, mode: string): HttpResponse | undefined {
    const entry = this.entries.get(request.url);
    if (!entry || request.method !== "GET" || bypassesCache(request, mode)) return undefined;
    const ageMs = Date.now() - entry.storedAtMs;
    const varied =
      findHeader(entry.response, "vary")
        ?.toLowerCase()
        .split(/\s*,\s*/) ?? [];
    const matches = varied.every(
      (name) => name !== "*" && findHeader(request, name) === findHeader(entry.request, name),
    );
    return matches && ageMs >= 0 && ageMs < entry.lifetimeMs ? entry.response : undefined;
  }

  /**
   * Caches the response to a GET if it is cacheable. A write, such as a PUT, evicts the URL's cached response, unless
   * the server answered it with an error status.
   */
  update(request: HttpRequest, response: HttpResponse, mode: string): void {
    const isGet = request.method === "GET";
    const isAcceptedWrite = WRITING_METHODS.includes(request.method) && response.status < 400;
    if (isGet ? mode === "no-store" : !isAcceptedWrite) return;
    this.entries.delete(request.url);
    const lifetimeMs =
      isGet && !response.rest && CACHED_STATUSES.includes(response.status) ? readLifetimeMs(response) : 0;
    if (lifetimeMs > 0) this.entries.set(request.url, { request, response, storedAtMs: Date.now(), lifetimeMs });
  }
}

function bypassesCache(request: HttpRequest, mode: string): boolean {
  const directives = `${findHeader(request, "cache-control")} ${findHeader(request, "pragma")}`;
  return (
    ["no-store", "no-cache", "reload"].includes(mode) ||
    /no-cache|max-age=0\b/i.test(directives) ||
    request.headers.some(([name]) => BYPASSING_HEADER.test(name))
  );
}

function readLifetimeMs(response: HttpResponse): number {
  const directives = `${findHeader(response, "cache-control")} ${findHeader(response, "pragma")}`;
  if (/no-(store|cache)/i.test(directives)) return 0;
  const maxAgeS = /\bmax-age=(\d+)/i.exec(directives)?.[1];
  if (maxAgeS !== undefined) return 1_000 * (Number(maxAgeS) - Number(findHeader(response, "age") ?? 0));
  const [date, expires, lastModified] = ["date", "expires", "last-modified"].map((name) => findHeader(response, name));
  // Prefer the `Date` header to `Date.now()`. Reading the clock would mark the application as time-dependent, and
  // trigger needless clock faults.
  const msAfterResponse = (time: string): number => Date.parse(time) - (date ? Date.parse(date) : Date.now());
  if (expires !== undefined) return msAfterResponse(expires);
  return lastModified && !/must-revalidate/i.test(directives) ? -HEURISTIC_SHARE * msAfterResponse(lastModified) : 0;
}
