// Tests often build the application without the path prefix that its entry point adds. This finds that prefix by experiment.
import type { Exchange } from "./distinct.ts";

const MAX_CANDIDATES = 300;
const UNKNOWN_PATH = "/holdfast-no-such-route";

/**
 * The candidate under which the service knows the most of these requests. Undefined if it knows none.
 * @param send resolves with the status of a request, or with 0 if it got no response
 */
export async function findPathPrefix(
  notFound: readonly Exchange[],
  candidates: readonly string[],
  send: (request: Exchange) => Promise<number>,
): Promise<string | undefined> {
  async function isKnown(request: Exchange, prefix: string): Promise<boolean> {
    const status = await send({ ...request, url: prefix + request.url });
    // A login check or a route parameter answers every path in the same way, which proves nothing.
    return status !== 404 && status !== 0 && status !== (await send({ ...request, url: prefix + UNKNOWN_PATH }));
  }
  let best: { prefix: string; known: number } | undefined;
  for (const prefix of candidates.slice(0, MAX_CANDIDATES)) {
    let known = 0;
    for (const request of notFound) if (await isKnown(request, prefix)) known += 1;
    if (known > (best?.known ?? 0)) best = { prefix, known };
    if (known === notFound.length) break;
  }
  return best?.prefix;
}

/** Links that the service returned have the prefix already. */
export const addPrefix = (url: string, prefix = ""): string => (url.startsWith(`${prefix}/`) ? url : prefix + url);
