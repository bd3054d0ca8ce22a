// A request that takes the last seat sends the same statements as the one that takes the first, but only it can overbook.
// The tests show such a request: the next one to its address is refused.
import { hasErrorInBody } from "../outcome.ts";
import { type Exchange, isRead, isRefused, type RecordedRequest } from "./distinct.ts";

/** Tests may also be refused for bad input, so several such requests of a route are kept. */
export const MAX_PER_ROUTE = 5;
/** Each address that may still be refused keeps its request in memory. */
export const MAX_ADDRESSES = 1_000;
export const MAX_BODY_BYTES = 50_000;

const mayWrite = ({ writes, wroteElsewhere, mayHideWrites }: Exchange): boolean =>
  writes.length > 0 || wroteElsewhere || mayHideWrites;

/** True: it has begun as the last success did, and then wrote nothing. That is how a form refuses, with a page or a redirect. */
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
    // A read at the same address, as in JSON-RPC, changes nothing for the next write.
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

  /** Those that are not among the distinct requests. Each changes the same fields as the first of its route. */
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
