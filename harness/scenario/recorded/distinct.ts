// Keeps one recorded request of each kind: by route, result and statements.
import { remembered } from "../../core/remembered.ts";
import { blankSecrets, cut } from "../../core/secrets.ts";
import type { RouteRow } from "../../results/simulation-schema.ts";
import { parseBody } from "../outcome.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { Footprint } from "./changes.ts";
import { LOOKS_LIKE_ID } from "./route-names.ts";

/** A completed request, with a checkpoint of the data just before it. */
export interface Exchange {
  route: string;
  method: string;
  url: string;
  headers: [string, string][];
  /** Undefined if the body was too large or incomplete. */
  body: Buffer | undefined;
  /** 0: it got no answer. */
  status: number;
  checkpoint: Checkpoint;
  /** The kinds of the writing statements and external calls that came while it ran. */
  writes: string[];
  /** The kinds of all commands that the request caused. Redis commands are reduced to their name. */
  statements: string[];
  /** The request's position among those of its route, and among all requests of the tests. */
  place: { inRoute: number; inTests: number };
  /** True if it used a function or a view, which may write though no statement says so. */
  mayHideWrites: boolean;
  /** True if it wrote to Redis, or called an external service. */
  wroteElsewhere: boolean;
  /** The Redis keys that the request read and then wrote, as `key:` resources. */
  rewrittenKeys: string[];
  /** Whether the request read a table or key without a lock, and then wrote it. */
  hasUnguardedWrite: boolean;
}

export interface RecordedRequest extends Exchange, Footprint {
  /** Its route, with a number if it is not the first of that route. */
  name: string;
  /** Whether an earlier request of the same route changed the same fields, but with different statements. */
  isVariant?: boolean;
}

export const LIMITS = { requests: 500, overlapped: 2_000, bodyBytes: 10e6, allBodiesBytes: 200e6, variants: 12 };
/** How many overlapping requests per route and status are replayed alone. More are kept only if they have a new kind of statement. */
const MAX_OVERLAPPED_PER_KIND = 3;

export const isRead = (method: string): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);
export const isRefused = ({ status }: Exchange): boolean => status === 0 || status >= 400;

export class DistinctRequests {
  readonly kept: RecordedRequest[] = [];
  /** Requests that overlapped with others, so that their changes cannot yet be attributed to them. */
  readonly overlapped: Exchange[] = [];
  readonly leftOut = new Map<string, RouteRow>();
  /** For each reading route that used a server, the fields that it has changed. */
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
  isKnown(exchange: Exchange): boolean {
    return (
      this.writeSignatures.has(toWriteSignature(exchange)) &&
      !this.wanted.includes(nameVariant(exchange)) &&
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
  add(exchange: Exchange, footprint: Footprint): void {
    const { route, method, status, writes, statements } = exchange;
    const hasChanged = footprint.fields.length > 0;
    const hasNewWrites = !this.writeSignatures.has(toWriteSignature(exchange));
    if (isRead(method)) this.reads.set(route, footprint.fields);
    else if (isRefused(exchange)) this.refused.add(route);
    // Writes that changed nothing are not marked as seen, because they may have an effect for a later request.
    if (hasChanged || writes.length === 0) this.writeSignatures.add(toWriteSignature(exchange));
    if (hasChanged || (writes.length === 0 && !exchange.mayHideWrites))
      remembered(this.shapes, toRouteOutcomeKey(exchange), (): string[][] => []).push(statements);
    if (status === 0 || (!hasChanged && (isRefused(exchange) || isRead(method)))) return;
    const ofRoute = this.kept.filter((other) => other.route === route);
    // Variants are numbered separately, so that the request names in stored findings stay valid.
    const numbered = ofRoute.filter(({ isVariant }) => !isVariant);
    const isLike = (twin: RecordedRequest) =>
      !hasChanged || (twin.status === status && String(twin.fields) === String(footprint.fields));
    if (numbered.length === 0 || (hasNewWrites && !numbered.some(isLike))) {
      const name = numbered.length === 0 ? route : `${route} (${numbered.length + 1})`;
      return void this.keep({ ...exchange, ...footprint, name });
    }
    const name = nameVariant(exchange);
    const isNew = !ofRoute.some((twin) => isLike(twin) && this.areSame(twin.statements, statements));
    if (!this.wanted.includes(name) && !(isNew && (hasChanged || exchange.wroteElsewhere))) return;
    if (ofRoute.length - numbered.length < LIMITS.variants)
      this.keep({ ...exchange, ...footprint, name, isVariant: true });
    else
      this.leaveOut(
        `${route} (further requests)`,
        `Holdfast tests at most ${LIMITS.variants} variants of a route. Split the tests over several runs.`,
      );
  }

  private keep(request: RecordedRequest): void {
    if (this.reserveCapacity(request, this.kept.length, LIMITS.requests)) this.kept.push(request);
  }

  /** The kept requests, without the variants whose own statements have turned out to be background work. */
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

  addOverlapped(exchange: Exchange): void {
    const { route, status, statements, body } = exchange;
    if (status === 0 || (!body && isRefused(exchange))) return;
    const twins = this.overlapped.filter((other) => other.route === route && other.status === status);
    const hasNewKind = statements.some((kind) => !twins.some((twin) => twin.statements.includes(kind)));
    if (twins.length >= MAX_OVERLAPPED_PER_KIND && !hasNewKind) return;
    if (this.reserveCapacity(exchange, this.overlapped.length, LIMITS.overlapped)) this.overlapped.push(exchange);
  }

  /** The routes that may write, but got only errors. */
  listRefused(): string[] {
    return [...this.refused].filter((route) => !this.leftOut.has(route) && !this.hasKept(route));
  }

  hasKept(route: string): boolean {
    return this.kept.some((request) => request.route === route);
  }

  leaveOut(route: string, detail: string): void {
    this.leftOut.set(route, { route: blankSecrets(route), grade: "left out", detail });
  }

  /** Returns false, and leaves the route out, if the request is beyond a limit. */
  private reserveCapacity({ route, body }: Exchange, used: number, most: number): boolean {
    if (!body) {
      this.leaveOut(route, `The request body was incomplete or larger than ${LIMITS.bodyBytes / 1e6} MB.`);
      return false;
    }
    const bytes = this.keptBytes + (this.bodies.has(body) ? 0 : body.length);
    if (used >= most || bytes > LIMITS.allBodiesBytes) {
      const limit = `${most} requests, with ${LIMITS.allBodiesBytes / 1e6} MB in all`;
      this.leaveOut(route, `Holdfast records at most ${limit}. Split the tests over several runs.`);
      return false;
    }
    this.bodies.add(body);
    this.keptBytes = bytes;
    return true;
  }
}

const toRouteOutcomeKey = (exchange: Exchange): string => `${exchange.route} ${isRefused(exchange)}`;
const toWriteSignature = (exchange: Exchange): string =>
  JSON.stringify([toRouteOutcomeKey(exchange), ...exchange.writes]);
const nameVariant = ({ route, place }: Exchange): string => `${route} (request ${place.inRoute})`;

/** Describes which test request is behind a numbered name such as `POST /orders (2)`. Returns undefined for unnumbered names. */
export function describeOrigin({ name, route, method, url, body, place, fields }: RecordedRequest): string | undefined {
  if (name === route) return undefined;
  // An id in a path may be a secret.
  const path = url
    .split("?", 1)[0]!
    .replace(/[^/]+/g, (part) => (LOOKS_LIKE_ID.test(part) && !/^\d{1,9}$/.test(part) ? "{}" : part));
  const { method: procedure } = Object(body?.[0] === "{".charCodeAt(0) && parseBody(body.toString()));
  const call = typeof procedure === "string" ? ` with the method ${cut(procedure, 40)}` : "";
  const changes = fields.length > 0 ? `, which changes ${cut(fields.join(", "), 100)}` : "";
  return blankSecrets(`It is request ${place.inTests} of the tests: ${method} ${path}${call}${changes}.`);
}

/** The operation of a GraphQL request, since all of them have one route. */
export function readGraphQlOperation(body: Buffer): string | undefined {
  if (body[0] !== "{".charCodeAt(0)) return undefined;
  const { query } = Object(parseBody(body.toString()));
  return typeof query === "string" ? /^[^{]{0,2000}\{\s*(?:\w+\s*:\s*)?(\w+)/.exec(query)?.[1] : undefined;
}
