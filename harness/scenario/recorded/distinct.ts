// Keeps one recorded request of each kind: by route, result and statements.
import { remembered } from "../../core/remembered.ts";
import { blankSecrets, cut } from "../../core/secrets.ts";
import type { RouteRow } from "../../results/simulation-schema.ts";
import { parseBody } from "../outcome.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { RequestChanges } from "./changes.ts";
import { LOOKS_LIKE_ID } from "./route-names.ts";

/** A completed request, with a checkpoint of the data just before it. */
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
  /** The kinds of SQL writes and external calls that the service sent during the request. */
  writes: string[];
  /** The kinds of all commands that the request caused. Redis commands are reduced to their name. */
  statements: string[];
  /** The request's position among those of its route, and among all requests of the tests. */
  place: { inRoute: number; inTests: number };
  /** True if the request used an SQL function or view, which may write without a visible write statement. */
  mayHideWrites: boolean;
  /** True if the request wrote to Redis, or called an external service. */
  wroteElsewhere: boolean;
  /** The Redis keys that the request read and then wrote, each prefixed with `key:`. */
  rewrittenKeys: string[];
  /** Whether the request read a table or key without a lock, and then wrote it. */
  hasUnguardedWrite: boolean;
}

export interface RecordedRequest extends HttpExchange, RequestChanges {
  /** The request's route, plus a number if it is not the first request of that route. */
  name: string;
  /** Whether an earlier request of the same route changed the same fields, but with different statements. */
  isVariant?: boolean;
}

export const SIZE_LIMITS = { requests: 500, overlapped: 2_000, bodyBytes: 10e6, allBodiesBytes: 200e6, variants: 12 };
/** How many overlapping requests per route and status are replayed alone. More are kept only if they have a new kind of statement. */
const MAX_CONCURRENT_SAMPLES_PER_ROUTE = 3;

export const isRead = (method: string): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);
export const isFailed = ({ status }: HttpExchange): boolean => status === 0 || status >= 400;

export class DistinctRequests {
  readonly kept: RecordedRequest[] = [];
  /** Requests that overlapped with others, so that their changes cannot yet be attributed to them. */
  readonly overlapped: HttpExchange[] = [];
  readonly leftOut = new Map<string, RouteRow>();
  /** For each GET route that queried Redis or PostgreSQL, the fields that it changed. */
  readonly reads = new Map<string, string[]>();
  /** Kinds of commands seen while no request was in flight. They are ignored when requests are compared. */
  readonly background = new Set<string>();
  /** Names of requests to keep even if they look like duplicates, because an earlier recording or a counterexample refers to them. */
  private readonly wanted: readonly string[];
  private readonly refused = new Set<string>();
  private readonly writeSignatures = new Set<string>();
  /** The statement lists seen so far, by route and by success or failure. */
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
      !this.wanted.includes(nameByPosition(exchange)) &&
      (this.shapes.get(toRouteOutcomeKey(exchange)) ?? []).some((statements) =>
        this.areSame(statements, exchange.statements),
      )
    );
  }

  private areSame(statements: readonly string[], others: readonly string[]): boolean {
    const describe = (kinds: readonly string[]) => String(kinds.filter((kind) => !this.background.has(kind)));
    return describe(statements) === describe(others);
  }

  /** Records a request that overlapped with no other, and keeps it if it differs from the earlier ones. */
  add(exchange: HttpExchange, footprint: RequestChanges): void {
    const { route, method, status, writes, statements } = exchange;
    const hasChanged = footprint.fields.length > 0;
    const hasNewWrites = !this.writeSignatures.has(toWriteSignature(exchange));
    if (isRead(method)) this.reads.set(route, footprint.fields);
    else if (isFailed(exchange)) this.refused.add(route);
    // Writes that changed nothing are not marked as seen, because they may have an effect for a later request.
    if (hasChanged || writes.length === 0) this.writeSignatures.add(toWriteSignature(exchange));
    if (hasChanged || (writes.length === 0 && !exchange.mayHideWrites))
      remembered(this.shapes, toRouteOutcomeKey(exchange), (): string[][] => []).push(statements);
    if (status === 0 || (!hasChanged && (isFailed(exchange) || isRead(method)))) return;
    const ofRoute = this.kept.filter((other) => other.route === route);
    // Requests that differ only in their statements (variants) are numbered separately, so that the request names in stored findings stay valid.
    const numbered = ofRoute.filter(({ isVariant }) => !isVariant);
    const isLike = (twin: RecordedRequest) =>
      !hasChanged || (twin.status === status && String(twin.fields) === String(footprint.fields));
    if (numbered.length === 0 || (hasNewWrites && !numbered.some(isLike))) {
      const name = numbered.length === 0 ? route : `${route} (${numbered.length + 1})`;
      return void this.keep({ ...exchange, ...footprint, name });
    }
    const name = nameByPosition(exchange);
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

  /** The kept requests, except those that differ from an earlier one only by the service's background statements. */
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
    this.leftOut.set(route, { route: blankSecrets(route), grade: "left out", detail });
  }

  /** Reserves memory for a recorded request. If a size or count limit is exceeded, marks the route as not tested and returns false. */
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
export const nameByPosition = ({ route, place }: HttpExchange): string => `${route} (request ${place.inRoute})`;

/** Describes which test request is behind a numbered name such as `POST /orders (2)`. Returns undefined for unnumbered names. */
export function describeOrigin({ name, route, method, url, body, place, fields }: RecordedRequest): string | undefined {
  if (name === route) return undefined;
  // Mask ids in the path, because they may be secret tokens.
  const path = url
    .split("?", 1)[0]!
    .replace(/[^/]+/g, (part) => (LOOKS_LIKE_ID.test(part) && !/^\d{1,9}$/.test(part) ? "{}" : part));
  const { method: procedure } = Object(body?.[0] === "{".charCodeAt(0) && parseBody(body.toString()));
  const call = typeof procedure === "string" ? ` with the method ${cut(procedure, 40)}` : "";
  const changes = fields.length > 0 ? `, which changes ${cut(fields.join(", "), 100)}` : "";
  const reason = name.includes(" (before refusal ") ? " It was the last to succeed before one was rejected." : "";
  return blankSecrets(`It is request ${place.inTests} of the tests: ${method} ${path}${call}${changes}.${reason}`);
}

/** Reads a GraphQL request's operation name, which tells such requests apart, since they all share one route. */
export function readGraphQlOperation(body: Buffer): string | undefined {
  if (body[0] !== "{".charCodeAt(0)) return undefined;
  const { query } = Object(parseBody(body.toString()));
  return typeof query === "string" ? /^[^{]{0,2000}\{\s*(?:\w+\s*:\s*)?(\w+)/.exec(query)?.[1] : undefined;
}
