// Finds two requests to one route that write the same rows in different orders, such as transfers from A to B and from
// B to A. Only such a pair can deadlock.
import { analyzeDataAccess } from "../../service/data/access.ts";
import { NO_CATALOG } from "../../service/data/outcome.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { formatNumberedRequestName, type HttpExchange, isFailed, type RecordedRequest } from "./distinct.ts";

/**
 * To find two requests that lock rows in opposite orders, each request is compared with at most this many earlier ones
 * to the same route.
 */
const MAX_CANDIDATES_PER_ROUTE = 8;
/**
 * Two requests can deadlock if they list the same row ids in opposite orders. Several such pairs are tested, because
 * what looks like an id may be just a quantity.
 */
const MAX_PAIRS_PER_ROUTE = 3;
const MAX_VALUES = 10_000;

export class DeadlockPairs {
  private readonly candidates = new Map<string, { exchange: HttpExchange; values: string[] }[]>();
  private readonly pairs: [HttpExchange, HttpExchange][] = [];

  /**
   * Records a finished request. The order of its rows is guessed from its statements' values, and only selects which
   * requests race.
   */
  note(exchange: HttpExchange, writes: readonly ProxiedCommand[]): void {
    const { route, body } = exchange;
    const pairCount = this.pairs.filter(([first]) => first.route === route).length;
    if (!body || isFailed(exchange) || pairCount >= MAX_PAIRS_PER_ROUTE) return;
    const values = listWrittenValues(writes);
    const candidates = this.candidates.getOrInsertComputed(route, () => []);
    const rival = candidates.findLast((earlier) => areReordered(earlier.values, values));
    if (rival) this.pairs.push([rival.exchange, exchange]);
    if (mayWriteSeveralRows(writes)) candidates.push({ exchange, values });
    if (candidates.length > MAX_CANDIDATES_PER_ROUTE) candidates.shift();
  }

  /**
   * Lists the request pairs to test for deadlocks, for the routes in `tested`. A request that is also tested alone
   * keeps the name that it has there.
   */
  listPairs(tested: readonly RecordedRequest[]): [RecordedRequest, RecordedRequest][] {
    const name = (exchange: HttpExchange): RecordedRequest =>
      tested.find(({ body }) => body === exchange.body) ?? {
        ...exchange,
        name: formatNumberedRequestName(exchange),
        fields: tested.find(({ route }) => route === exchange.route)?.fields ?? [],
        rows: [],
      };
    return this.pairs
      .filter(([first]) => tested.some(({ route }) => route === first.route))
      .map(([first, second]) => [name(first), name(second)]);
  }
}

/**
 * The distinct words and numbers in the statements and their parameters, in order. Placeholders such as `$1` stay
 * distinct from numbers.
 */
function listWrittenValues(writes: readonly ProxiedCommand[]): string[] {
  const text = writes.flatMap(({ sql, listValues }) => [...listValues(), sql]).join(" ");
  return [...new Set(text.split(/[\s,'"(){}[\]=:]+/, MAX_VALUES).filter(Boolean))];
}

function areReordered(values: readonly string[], others: readonly string[]): boolean {
  const [own, theirs] = [new Set(values), new Set(others)];
  return String(values.filter((value) => theirs.has(value))) !== String(others.filter((value) => own.has(value)));
}

/** Whether several rows of one table were written. A function or a WITH clause may write any number. */
function mayWriteSeveralRows(writes: readonly ProxiedCommand[]): boolean {
  const byTable = Map.groupBy(writes, (command) => String(analyzeDataAccess(command, NO_CATALOG).writes));
  const countRows = ({ sql = "", rowCount = 0 }: ProxiedCommand) =>
    /^\s*(SELECT|WITH|CALL)\b/i.test(sql) ? Number.POSITIVE_INFINITY : rowCount;
  return [...byTable.values()].some((same) => same.reduce((sum, command) => sum + countRows(command), 0) > 1);
}
