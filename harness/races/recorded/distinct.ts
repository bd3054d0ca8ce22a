// Deduplicates the requests recorded from the user's tests: one is kept for each combination of route, result and SQL
// statements.
import { redactAndTruncate, redactSecrets } from "../../core/secrets.ts";
import type { HttpRouteOutcome } from "../../results/simulation-schema.ts";
import type { Checkpoint } from "../../service/data/data.ts";
import { parseBody } from "../../service/data/outcome.ts";
import type { RequestChanges } from "./changes.ts";
import { LOOKS_LIKE_ID } from "./route-names.ts";

/**
 * A request recorded from the user's tests, with its response status and a database checkpoint from which it can be
 * replayed.
 */
export interface HttpExchange {
  route: string;
  method: string;
  url: string;
  headers: [string, string][];
  /** The request body, or undefined if it was too large or incomplete. */
  body: Buffer | undefined;
  /** The HTTP status, or 0 if there was no response. */
  status: number;
  checkpoint: Checkpoint;
  /** The SQL writes and external calls that the service sent during the request, with their values stripped. */
  writes: string[];
  /**
   * All database commands and external calls that the request caused, with their values stripped. Redis commands are
   * reduced to their name.
   */
  statements: string[];
  /**
   * The request's 1-based position among the requests to the same route, and among all requests that the user's tests
   * sent.
   */
  place: { inRoute: number; inTests: number };
  /** True if the request used an SQL function or view, which may write without a visible write statement. */
  mayHideWrites: boolean;
  /** True if the request wrote to Redis, or called an external service. */
  wroteElsewhere: boolean;
  /**
   * The Redis keys that the request first read and then wrote, which makes them candidates for a race. Each has the
   * form `key:NAME`.
   */
  rewrittenKeys: string[];
  /** Whether the request read a table or key without a lock, and then wrote it. */
  hasUnguardedWrite: boolean;
}

export interface RecordedRequest extends HttpExchange, RequestChanges {
  /** The request's route, plus a number if it is not the first request of that route. */
  name: string;
  /**
   * True if an earlier request to the same route changed the same columns, so that this one differs only in the SQL
   * that it used.
   */
  isVariant?: boolean;
}

export const SIZE_LIMITS = { requests: 500, overlapped: 2_000, bodyBytes: 10e6, allBodiesBytes: 200e6, variants: 12 };
/**
 * Requests that the tests sent concurrently must be replayed alone to see what each changes. This caps them per route
 * and status, unless one has a new statement.
 */
const MAX_CONCURRENT_SAMPLES_PER_ROUTE = 3;

export const isReadMethod = (method: string): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);
export const isFailed = ({ status }: HttpExchange): boolean => status === 0 || status >= 400;

export class DistinctRequests {
  readonly kept: RecordedRequest[] = [];
  /**
   * The requests that the user's tests sent concurrently with others. They are replayed alone later, to find out which
   * data each one changes.
   */
  readonly overlapped: HttpExchange[] = [];
  readonly leftOut = new Map<string, HttpRouteOutcome>();
  /** For each GET route that queried Redis or PostgreSQL, the fields that it changed. */
  readonly reads = new Map<string, string[]>();
  /**
   * Database commands seen while no request was in flight, such as polls. They are ignored when two requests are
   * checked for being duplicates.
   */
  readonly background = new Set<string>();
  /**
   * The names of requests that must survive deduplication, because an earlier recording or a stored failure refers to
   * them.
   */
  private readonly wanted: readonly string[];
  private readonly refused = new Set<string>();
  private readonly writeSignatures = new Set<string>();
  /**
   * For deduplication: the lists of statements that requests have sent so far, keyed by route and by whether the
   * request failed.
   */
  private readonly shapes = new Map<string, string[][]>();

  private readonly bodies = new Set<Buffer>();
  private keptBytes = 0;

  constructor(wanted: readonly string[] = []) {
    this.wanted = wanted;
  }

  /** True if an earlier request of its route has sent the same statements, reads included. */
  isKnown(exchange: HttpExchange): boolean {
    return (
      this.writeSignatures.has(toWriteSignature(exchange)) &&
      !this.wanted.includes(formatNumberedRequestName(exchange)) &&
      (this.shapes.get(toRouteOutcomeKey(exchange)) ?? []).some((statements) =>
        this.areSame(statements, exchange.statements),
      )
    );
  }

  private areSame(statements: readonly string[], others: readonly string[]): boolean {
    const describe = (kinds: readonly string[]) => String(kinds.filter((kind) => !this.background.has(kind)));
    return describe(statements) === describe(others);
  }

  /**
   * Adds a request that ran with no other in flight, unless it duplicates an earlier one. `footprint` is the data that
   * it changed.
   */
  add(exchange: HttpExchange, footprint: RequestChanges): void {
    const { route, method, status, writes, statements } = exchange;
    const hasChanged = footprint.fields.length > 0;
    const hasNewWrites = !this.writeSignatures.has(toWriteSignature(exchange));
    if (isReadMethod(method)) this.reads.set(route, footprint.fields);
    else if (isFailed(exchange)) this.refused.add(route);
    // Mark these write statements as seen only if they changed data. Otherwise a later request in which they do would
    // be dropped as a duplicate.
    if (hasChanged || writes.length === 0) this.writeSignatures.add(toWriteSignature(exchange));
    if (hasChanged || (writes.length === 0 && !exchange.mayHideWrites))
      this.shapes.getOrInsertComputed(toRouteOutcomeKey(exchange), (): string[][] => []).push(statements);
    if (status === 0 || (!hasChanged && (isFailed(exchange) || isReadMethod(method)))) return;
    const ofRoute = this.kept.filter((other) => other.route === route);
    // Names such as "POST /orders (2)" are stored in users' files. To keep them stable, do not count requests that
    // differ from another only in their SQL.
    const numbered = ofRoute.filter(({ isVariant }) => !isVariant);
    const isLike = (twin: RecordedRequest) =>
      !hasChanged || (twin.status === status && String(twin.fields) === String(footprint.fields));
    if (numbered.length === 0 || (hasNewWrites && !numbered.some(isLike))) {
      const name = numbered.length === 0 ? route : `${route} (${numbered.length + 1})`;
      return void this.keep({ ...exchange, ...footprint, name });
    }
    const name = formatNumberedRequestName(exchange);
    const isNew = !ofRoute.some((twin) => isLike(twin) && this.areSame(twin.statements, statements));
    if (!this.wanted.includes(name) && !(isNew && (hasChanged || exchange.wroteElsewhere))) return;
    if (ofRoute.length - numbered.length < SIZE_LIMITS.variants)
      this.keep({ ...exchange, ...footprint, name, isVariant: true });
    else
      this.leaveOut(
        `${route} (further requests)`,
        `Holdfast tests at most ${SIZE_LIMITS.variants} variants of a route. Split the tests over several runs.`,
      );
  }

  private keep(request: RecordedRequest): void {
    if (this.reserveCapacity(request, this.kept.length, SIZE_LIMITS.requests)) this.kept.push(request);
  }

  /**
   * Lists the deduplicated requests. This also drops those that only seemed distinct because a background query ran
   * during them.
   */
  listDistinct(): RecordedRequest[] {
    const repeats = (request: RecordedRequest, earlier: RecordedRequest) =>
      toRouteOutcomeKey(earlier) === toRouteOutcomeKey(request) &&
      String(earlier.fields) === String(request.fields) &&
      this.areSame(earlier.statements, request.statements);
    return this.kept.filter(
      (request, index) =>
        !request.isVariant ||
        this.wanted.includes(request.name) ||
        !this.kept.slice(0, index).some((earlier) => repeats(request, earlier)),
    );
  }

  addOverlapped(exchange: HttpExchange): void {
    const { route, status, statements, body } = exchange;
    if (status === 0 || (!body && isFailed(exchange))) return;
    const twins = this.overlapped.filter((other) => other.route === route && other.status === status);
    const hasNewKind = statements.some((kind) => !twins.some((twin) => twin.statements.includes(kind)));
    if (twins.length >= MAX_CONCURRENT_SAMPLES_PER_ROUTE && !hasNewKind) return;
    if (this.reserveCapacity(exchange, this.overlapped.length, SIZE_LIMITS.overlapped)) this.overlapped.push(exchange);
  }

  /** The non-GET routes for which every recorded request got an error. */
  listRefused(): string[] {
    return [...this.refused].filter((route) => !this.leftOut.has(route) && !this.hasKept(route));
  }

  hasKept(route: string): boolean {
    return this.kept.some((request) => request.route === route);
  }

  leaveOut(route: string, detail: string): void {
    this.leftOut.set(route, { route: redactSecrets(route), grade: "left out", detail });
  }

  /**
   * Reserves memory for a recorded request. If a size or count limit is exceeded, marks the route as not tested and
   * returns false.
   */
  private reserveCapacity({ route, body }: HttpExchange, used: number, most: number): boolean {
    if (!body) {
      this.leaveOut(route, `The request body was incomplete or larger than ${SIZE_LIMITS.bodyBytes / 1e6} MB.`);
      return false;
    }
    const bytes = this.keptBytes + (this.bodies.has(body) ? 0 : body.length);
    if (used >= most || bytes > SIZE_LIMITS.allBodiesBytes) {
      const limit = `${most} requests, with ${SIZE_LIMITS.allBodiesBytes / 1e6} MB in all`;
      this.leaveOut(route, `Holdfast records at most ${limit}. Split the tests over several runs.`);
      return false;
    }
    this.bodies.add(body);
    this.keptBytes = bytes;
    return true;
  }
}

const toRouteOutcomeKey = (exchange: HttpExchange): string => `${exchange.route} ${isFailed(exchange)}`;
const toWriteSignature = (exchange: HttpExchange): string =>
  JSON.stringify([toRouteOutcomeKey(exchange), ...exchange.writes]);
export const formatNumberedRequestName = ({ route, place }: HttpExchange): string =>
  `${route} (request ${place.inRoute})`;

/**
 * Describes which test request is behind a numbered name such as `POST /orders (2)`. Returns undefined for unnumbered
 * names.
 */
export function describeOriginalTestRequest({
  name,
  route,
  method,
  url,
  body,
  place,
  fields,
}: RecordedRequest): string | undefined {
  if (name === route) return undefined;
  // Mask ids in the path, because they may be secret tokens.
  const path = url
    .split("?", 1)[0]!
    .replace(/[^/]+/g, (part) => (LOOKS_LIKE_ID.test(part) && !/^\d{1,9}$/.test(part) ? "{}" : part));
  const { method: procedure } = Object(body?.[0] === "{".charCodeAt(0) && parseBody(body.toString()));
  const call = typeof procedure === "string" ? ` with the method ${redactAndTruncate(procedure, 40)}` : "";
  const changes = fields.length > 0 ? `, which changes ${redactAndTruncate(fields.join(", "), 100)}` : "";
  const reason = name.includes(" (before refusal ")
    ? " It was the last such request to succeed before the service rejected one."
    : "";
  return redactSecrets(`It is request ${place.inTests} of the tests: ${method} ${path}${call}${changes}.${reason}`);
}

/** Reads a GraphQL request's operation name, which tells such requests apart, since they all share one route. */
export function readGraphQlOperation(body: Buffer): string | undefined {
  if (body[0] !== "{".charCodeAt(0)) return undefined;
  const { query } = Object(parseBody(body.toString()));
  return typeof query === "string" ? /^[^{]{0,2000}\{\s*(?:\w+\s*:\s*)?(\w+)/.exec(query)?.[1] : undefined;
}
