// Keeps the last successful request before a rejection at the same URL. Booking the last seat runs the same statements as booking the first, but only it
// can overbook.
import { hasErrorInBody } from "../outcome.ts";
import { type HttpExchange, isFailed, isRead, type RecordedRequest } from "./distinct.ts";

/** How many successes that preceded a rejection are kept per route. One is too few, because a rejection may be due to bad input and not a used-up resource. */
export const MAX_PER_ROUTE = 5;
/** Limits memory use: the latest successful request is kept for each URL. */
export const MAX_TRACKED_URLS = 1_000;
export const MAX_BODY_BYTES = 50_000;

const mayWrite = ({ writes, wroteElsewhere, mayHideWrites }: HttpExchange): boolean =>
  writes.length > 0 || wroteElsewhere || mayHideWrites;

/** Whether a request ran a SELECT of the last success but wrote nothing. HTML forms reject input this way, with status 200 or 302. */
const readsButSkipsWrite = (exchange: HttpExchange, last: HttpExchange | undefined): boolean =>
  !mayWrite(exchange) &&
  exchange.statements.some((kind) => kind.startsWith("SELECT") && last?.statements.includes(kind));

export class LastSuccesses {
  private readonly byAddress = new Map<string, HttpExchange>();
  private readonly beforeRefusals: HttpExchange[] = [];

  /** Records a finished request. @param answer the response body, if it is short */
  note(exchange: HttpExchange, answer?: unknown): void {
    const { method, url, body, status } = exchange;
    if (isRead(method)) return;
    const address = `${method} ${url}`;
    const last = this.byAddress.get(address);
    const isRefusal =
      isFailed(exchange) || hasErrorInBody({ status, body: answer }) || readsButSkipsWrite(exchange, last);
    // Ignore read-only calls to the same URL, as in JSON-RPC.
    if (!isRefusal && !mayWrite(exchange)) return;
    this.byAddress.delete(address);
    if (isRefusal) {
      if (last && this.beforeRefusals.filter(({ route }) => route === last.route).length < MAX_PER_ROUTE)
        this.beforeRefusals.push(last);
    } else if (body && body.length <= MAX_BODY_BYTES) {
      this.byAddress.set(address, exchange);
      if (this.byAddress.size > MAX_TRACKED_URLS) this.byAddress.delete(this.byAddress.keys().next().value!);
    }
  }

  /** The successful requests that preceded a rejection and are not in `distinct`. Each is assumed to change the same fields as its route's first request. */
  listAdditional(distinct: readonly RecordedRequest[]): RecordedRequest[] {
    const listed: RecordedRequest[] = [];
    for (const exchange of this.beforeRefusals) {
      const isOfRoute = ({ route }: HttpExchange) => route === exchange.route;
      const twins = distinct.filter((request) => isOfRoute(request) && !request.isVariant);
      if (!twins[0] || twins.some(({ body }) => body === exchange.body)) continue;
      const name = `${exchange.route} (before refusal ${listed.filter(isOfRoute).length + 1})`;
      listed.push({ ...exchange, name, fields: twins[0].fields, rows: [] });
    }
    return listed;
  }
}
