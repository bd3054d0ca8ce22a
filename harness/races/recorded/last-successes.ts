// Keeps the last successful request before a rejection at the same URL. For example, all seat bookings run the same
// SQL, but only racing for the last seat can overbook.
import { hasErrorInBody } from "../../service/data/outcome.ts";
import { type HttpExchange, isFailed, isReadMethod, type RecordedRequest } from "./distinct.ts";

/**
 * The last successful request before a rejection may have used up a resource, so it is tested for races. Several are
 * kept, as some rejections are just bad input.
 */
export const MAX_KEPT_REQUESTS_PER_ROUTE = 5;
/** The maximum number of URLs whose latest successful request is kept in memory. Beyond that, the oldest is evicted. */
export const MAX_TRACKED_URLS = 1_000;
export const MAX_BODY_BYTES = 50_000;

const mayWrite = ({ writes, wroteElsewhere, mayHideWrites }: HttpExchange): boolean =>
  writes.length > 0 || wroteElsewhere || mayHideWrites;

/**
 * Detects a rejection that has status 200 or 302, as with HTML forms: the request ran the same SELECT as the last
 * successful one, but wrote nothing.
 */
const readsButSkipsWrite = (exchange: HttpExchange, last: HttpExchange | undefined): boolean =>
  !mayWrite(exchange) &&
  exchange.statements.some((kind) => kind.startsWith("SELECT") && last?.statements.includes(kind));

export class LastSuccessTracker {
  private readonly byAddress = new Map<string, HttpExchange>();
  private readonly beforeRefusals: HttpExchange[] = [];

  /**
   * Records a finished request. `answer` is its parsed response body, which may report an error despite a 200 status.
   */
  note(exchange: HttpExchange, answer?: unknown): void {
    const { method, url, body, status } = exchange;
    if (isReadMethod(method)) return;
    const address = `${method} ${url}`;
    const last = this.byAddress.get(address);
    const isRefusal =
      isFailed(exchange) || hasErrorInBody({ status, body: answer }) || readsButSkipsWrite(exchange, last);
    // A successful POST that wrote nothing, such as a JSON-RPC query, must not replace the last successful write that
    // is remembered for this URL.
    if (!isRefusal && !mayWrite(exchange)) return;
    this.byAddress.delete(address);
    if (isRefusal) {
      if (last && this.beforeRefusals.filter(({ route }) => route === last.route).length < MAX_KEPT_REQUESTS_PER_ROUTE)
        this.beforeRefusals.push(last);
    } else if (body && body.length <= MAX_BODY_BYTES) {
      this.byAddress.set(address, exchange);
      if (this.byAddress.size > MAX_TRACKED_URLS) this.byAddress.delete(this.byAddress.keys().next().value!);
    }
  }

  /**
   * Lists the last successes before a rejection that deduplication dropped from `distinct`. Each is assumed to change
   * the same fields as its route's first request.
   */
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
