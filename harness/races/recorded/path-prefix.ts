// Tests often build the application without the path prefix that its entry point adds. This finds that prefix by
// experiment.
import type { HttpExchange } from "./distinct.ts";

const MAX_PREFIX_CANDIDATES = 300;
const FAKE_ROUTE = "/holdfast-no-such-route";

/**
 * Finds the path prefix with which most of the requests no longer get 404, if there is one.
 * @param send resolves with the status of a request, or with 0 if it got no response
 */
export async function findPathPrefix(
  notFound: readonly HttpExchange[],
  candidates: readonly string[],
  send: (request: HttpExchange) => Promise<number>,
): Promise<string | undefined> {
  async function isKnown(request: HttpExchange, prefix: string): Promise<boolean> {
    const status = await send({ ...request, url: prefix + request.url });
    // A route exists under this prefix only if a made-up path gets a different status. A login check or a catch-all
    // route answers every path alike.
    return status !== 404 && status !== 0 && status !== (await send({ ...request, url: prefix + FAKE_ROUTE }));
  }
  let best: { prefix: string; known: number } | undefined;
  for (const prefix of candidates.slice(0, MAX_PREFIX_CANDIDATES)) {
    let known = 0;
    for (const request of notFound) if (await isKnown(request, prefix)) known += 1;
    if (known > (best?.known ?? 0)) best = { prefix, known };
    if (known === notFound.length) break;
  }
  return best?.prefix;
}

/** Prepends the path prefix, unless the URL already has it, as links returned by the service do. */
export const addPrefix = (url: string, prefix = ""): string => (url.startsWith(`${prefix}/`) ? url : prefix + url);
