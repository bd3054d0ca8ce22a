// Names the route of each request, without knowing the framework, and keeps one request of each kind.
import { blankSecrets } from "../../core/secrets.ts";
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
  /** True: it wrote to Redis, or called an outside service. */
  wroteElsewhere: boolean;
}

export interface RecordedRequest extends Exchange, Footprint {
  /** Its route, with a number if it is not the first of that route. */
  name: string;
}

export const LIMITS = { requests: 500, overlapped: 2_000, bodyBytes: 10e6, allBodiesBytes: 200e6 };
/** So many overlapped requests of one route and status are sent again. A further one needs a new kind of write. */
const OVERLAPPED_OF_A_KIND = 3;
/** A version such as `v1` has a digit, too. */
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
  private readonly refused = new Set<string>();
  private readonly shapes = new Set<string>();
  /** The paths that end in a value. A longer route may have that value, and not use it. */
  private readonly valuePaths = new Set<string>();
  private readonly bodies = new Set<Buffer>();
  private keptBytes = 0;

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

  /** True: an earlier request of its route has sent the same writes. */
  isKnown(exchange: Exchange): boolean {
    return this.shapes.has(nameShape(exchange));
  }

  /** Takes a request that ran alone. */
  add(exchange: Exchange, footprint: Footprint): void {
    const { route, method, status, writes } = exchange;
    const hasChanged = footprint.fields.length > 0;
    if (isRead(method)) this.reads.set(route, footprint.fields);
    else if (isRefused(exchange)) this.refused.add(route);
    // The same statements may change something for a later request.
    if (hasChanged || writes.length === 0) this.shapes.add(nameShape(exchange));
    const twins = this.kept.filter((other) => other.route === route);
    // Background work adds statements to some requests, so those that change the same fields are one.
    const isRepeated = twins.some(
      (twin) => !hasChanged || (twin.status === status && String(twin.fields) === String(footprint.fields)),
    );
    if (isRepeated || status === 0 || (!hasChanged && (isRefused(exchange) || isRead(method)))) return;
    if (this.takeRoom(exchange, this.kept.length, LIMITS.requests))
      this.kept.push({
        ...exchange,
        ...footprint,
        name: twins.length === 0 ? route : `${route} (${twins.length + 1})`,
      });
  }

  addOverlapped(exchange: Exchange): void {
    const { route, status, writes, body } = exchange;
    if (status === 0 || (!body && isRefused(exchange))) return;
    const twins = this.overlapped.filter((other) => other.route === route && other.status === status);
    const hasNewWrite = writes.some((kind) => !twins.some((twin) => twin.writes.includes(kind)));
    if (twins.length >= OVERLAPPED_OF_A_KIND && !hasNewWrite) return;
    if (this.takeRoom(exchange, this.overlapped.length, LIMITS.overlapped)) this.overlapped.push(exchange);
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
  private takeRoom({ route, body }: Exchange, used: number, most: number): boolean {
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

const nameShape = (exchange: Exchange): string =>
  JSON.stringify([exchange.route, isRefused(exchange), ...exchange.writes]);

/** The operation of a GraphQL request, since all of them have one route. */
export function nameOperation(body: Buffer): string | undefined {
  if (body[0] !== "{".charCodeAt(0)) return undefined;
  const { query } = Object(parseBody(body.toString()));
  return typeof query === "string" ? /^[^{]{0,2000}\{\s*(?:\w+\s*:\s*)?(\w+)/.exec(query)?.[1] : undefined;
}
