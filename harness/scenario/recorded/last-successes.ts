// Keeps the last successful request before a rejection at the same URL. Booking the last seat runs the same statements as booking the first, but only it
// can overbook.
import { hasErrorInBody } from "../outcome.ts";
import { type Exchange, isRead, isRefused, type RecordedRequest } from "./distinct.ts";

/** Several candidates are kept per route, because a rejection may be due to bad input instead of an exhausted resource. */
export const MAX_PER_ROUTE = 5;
/** Limits memory use: the latest successful request is kept for each URL. */
export const MAX_ADDRESSES = 1_000;
export const MAX_BODY_BYTES = 50_000;

const mayWrite = ({ writes, wroteElsewhere, mayHideWrites }: Exchange): boolean =>
  writes.length > 0 || wroteElsewhere || mayHideWrites;

/** Whether a request ran a SELECT of the last success but wrote nothing. HTML forms reject input this way, with status 200 or 302. */
const stopsEarly = (exchange: Exchange, last: Exchange | undefined): boolean =>
  !mayWrite(exchange) &&
  exchange.statements.some((kind) => kind.startsWith("SELECT") && last?.statements.includes(kind));

export class LastSuccesses {
  private readonly byAddress = new Map<string, Exchange>();
  private readonly beforeRefusals: Exchange[] = [];

  /** Takes each request that has ended. @param answer the body of its answer, if that is short */
  note(exchange: Exchange, answer?: unknown): void {
    const { method, url, body, status } = exchange;
    if (isRead(method)) return;
    const address = `${method} ${url}`;
    const last = this.byAddress.get(address);
    const isRefusal = isRefused(exchange) || hasErrorInBody({ status, body: answer }) || stopsEarly(exchange, last);
    // Ignore read-only calls to the same URL, as in JSON-RPC.
    if (!isRefusal && !mayWrite(exchange)) return;
    this.byAddress.delete(address);
    if (isRefusal) {
      if (last && this.beforeRefusals.filter(({ route }) => route === last.route).length < MAX_PER_ROUTE)
        this.beforeRefusals.push(last);
    } else if (body && body.length <= MAX_BODY_BYTES) {
      this.byAddress.set(address, exchange);
      if (this.byAddress.size > MAX_ADDRESSES) this.byAddress.delete(this.byAddress.keys().next().value!);
    }
  }

  /** The last successes that are not already in `distinct`. Each is assumed to change the same fields as its route's first request. */
  listAdditional(distinct: readonly RecordedRequest[]): RecordedRequest[] {
    const listed: RecordedRequest[] = [];
    for (const exchange of this.beforeRefusals) {
      const isOfRoute = ({ route }: Exchange) => route === exchange.route;
      const twins = distinct.filter((request) => isOfRoute(request) && !request.isVariant);
      if (!twins[0] || twins.some(({ body }) => body === exchange.body)) continue;
      const name = `${exchange.route} (before refusal ${listed.filter(isOfRoute).length + 1})`;
      listed.push({ ...exchange, name, fields: twins[0].fields, rows: [] });
    }
    return listed;
  }
}
