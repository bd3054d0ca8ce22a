// Names the route of each request, without knowing the framework, and keeps one request of each kind.
import { remembered } from "../../core/remembered.ts";
import { blankSecrets, cut } from "../../core/secrets.ts";
import type { RouteRow } from "../../results/simulation-schema.ts";
import { parseBody } from "../outcome.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { Footprint } from "./changes.ts";

/** A request that has ended, with the data as it was just before. */
export interface Exchange {
  route: string;
  method: string;
  url: string;
  headers: [string, string][];
  /** Undefined: it is too large, or was not read whole. */
  body: Buffer | undefined;
  /** 0: it got no answer. */
  status: number;
  checkpoint: Checkpoint;
  /** The kinds of the writing statements and outside calls that came while it ran. */
  writes: string[];
  /** The kinds of all its commands, reads included. Of a command to Redis, that is only its name. */
  statements: string[];
  /** It is the nth request of its route, and the nth of all that the tests sent. */
  place: { inRoute: number; inTests: number };
  /** True: it used a function or a view, which may write though no statement says so. */
  mayHideWrites: boolean;
  /** True: it wrote to Redis, or called an outside service. */
  wroteElsewhere: boolean;
  /** The keys in Redis that it read and then wrote, as subjects of an access. */
  rewrittenKeys: string[];
}

export interface RecordedRequest extends Exchange, Footprint {
  /** Its route, with a number if it is not the first of that route. */
  name: string;
  /** True: only its statements tell it from an earlier request of its route, which has changed the same fields. */
  isVariant?: boolean;
}

export const LIMITS = { requests: 500, overlapped: 2_000, bodyBytes: 10e6, allBodiesBytes: 200e6, variants: 12 };
/** So many overlapped requests of one route and status are sent again. A further one needs a new kind of statement. */
const MAX_OVERLAPPED_PER_KIND = 3;
/** A guess: three digits or 21 characters make an id. A wrong guess merges two routes, and then only their statements tell them apart. */
const LOOKS_LIKE_ID = /^\d+$|\d.*\d.*\d|^[^-_]{21,}$|^.{41,}$|[@%]/;

export const isRead = (method: string): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);
export const isRefused = ({ status }: Exchange): boolean => status === 0 || status >= 400;

export class DistinctRequests {
  readonly kept: RecordedRequest[] = [];
  /** The requests that ran beside others, so that their own changes are not yet known. */
  readonly overlapped: Exchange[] = [];
  readonly leftOut = new Map<string, RouteRow>();
  /** For each reading route that used a server, the fields that it has changed. */
  readonly reads = new Map<string, string[]>();
  /** The kinds of commands that came while no request was under way. They tell no two requests apart. */
  readonly background = new Set<string>();
  /** These variants are kept whatever their statements, because a search or a counterexample has them already. */
  private readonly wanted: readonly string[];
  private readonly refused = new Set<string>();
  private readonly writeSignatures = new Set<string>();
  /** For each route and result, the statements of the requests that were looked at. */
  private readonly shapes = new Map<string, string[][]>();
  /** The paths that end in a value. A longer route may have that value, and not use it. */
  private readonly valuePaths = new Set<string>();
  private readonly bodies = new Set<Buffer>();
  private keptBytes = 0;

  constructor(wanted: readonly string[] = []) {
    this.wanted = wanted;
  }

  /**
   * Example: `POST /repos/ann/issues/7?x=1`, whose statements had the value `ann`. Returns `POST /repos/{}/issues/{}`.
   * @param isValue true for a part of the path that the service has sent to its database
   */
  nameRoute(method: string, url: string, isValue?: (part: string) => boolean): string {
    const parts = url.split("?", 1)[0]!.split("/").slice(1);
    let route = "";
    for (const [index, part] of parts.entries()) {
      const path = `${route}/${part}`;
      const isKnown = LOOKS_LIKE_ID.test(part) || this.valuePaths.has(path);
      // The first part names a resource, also if a column has the same word as its value.
      const isUsed = !isKnown && index > 0 && part !== "" && isValue?.(part);
      if (isUsed && index === parts.length - 1) this.valuePaths.add(path);
      route = isKnown || isUsed ? `${route}/{}` : path;
    }
    return `${method} ${route}`;
  }

  /** True: an earlier request of its route has sent the same statements, reads included. */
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

  /** Takes a request that ran alone. */
  add(exchange: Exchange, footprint: Footprint): void {
    const { route, method, status, writes, statements } = exchange;
    const hasChanged = footprint.fields.length > 0;
    const hasNewWrites = !this.writeSignatures.has(toWriteSignature(exchange));
    if (isRead(method)) this.reads.set(route, footprint.fields);
    else if (isRefused(exchange)) this.refused.add(route);
    // The same statements may change something for a later request.
    if (hasChanged || writes.length === 0) this.writeSignatures.add(toWriteSignature(exchange));
    if (hasChanged || (writes.length === 0 && !exchange.mayHideWrites))
      remembered(this.shapes, toRouteOutcomeKey(exchange), (): string[][] => []).push(statements);
    if (status === 0 || (!hasChanged && (isRefused(exchange) || isRead(method)))) return;
    const ofRoute = this.kept.filter((other) => other.route === route);
    // Stored findings have these numbers, so a variant takes none of them.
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
        `A run keeps ${LIMITS.variants} requests of a route that differ only in their statements. Split the tests.`,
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
      this.leaveOut(route, `Its body was not read whole, or has more than ${LIMITS.bodyBytes / 1e6} MB.`);
      return false;
    }
    const bytes = this.keptBytes + (this.bodies.has(body) ? 0 : body.length);
    if (used >= most || bytes > LIMITS.allBodiesBytes) {
      const limit = `${most} requests, with ${LIMITS.allBodiesBytes / 1e6} MB in all`;
      this.leaveOut(route, `A run keeps ${limit}. Split the tests.`);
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

/** Says which request a name with a number stands for. Undefined: its name is its route. */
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
