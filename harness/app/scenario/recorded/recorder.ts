// Keeps each distinct request of the user's tests that wrote something, with the data as it was just before.
import type { IncomingMessage, ServerResponse } from "node:http";
import { learnFields, learnHeaders } from "../../../core/seen-secrets.ts";
import { withinTime } from "../../../core/waiting.ts";
import type { RouteRow } from "../../../results/simulation-schema.ts";
import { NO_CATALOG, parseBody } from "../outcome.ts";
import { readAccess } from "../search/access.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { Deployment } from "../warm/deployment.ts";
import type { WarmCommand } from "../warm/traffic.ts";
import { type Footprint, readFootprint } from "./changes.ts";
import { nameOperation, nameRoute } from "./route.ts";

export interface RecordedRequest extends Footprint {
  name: string;
  method: string;
  url: string;
  headers: [string, string][];
  body: Buffer;
  status: number;
  checkpoint: Checkpoint;
  /** True: it wrote to Redis, or called an outside service. */
  wroteElsewhere: boolean;
}

export const LIMITS = { requests: 500, bodyBytes: 10e6, allBodiesBytes: 200e6 };
/** Requests pass one at a time, so that each statement has one request. One that rests this long, as a long poll does, lets the next pass. */
const TURN_MS = 250;
/** The next request waits this long at most for the work that a new route does after its answer. */
const AFTER_ANSWER_MS = 100;
/** `fetch` sets these itself, or refuses them. */
const OF_THE_CONNECTION =
  /^(host|connection|keep-alive|content-length|transfer-encoding|accept-encoding|upgrade|http2-settings|expect)$/;

export const isRead = (method: string): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);

export class Recorder {
  readonly requests: RecordedRequest[] = [];
  readonly unrecorded = new Map<string, RouteRow>();
  /** For each reading route that used a server, the fields that it has changed. */
  readonly reads = new Map<string, string[]>();
  seen = 0;
  private readonly deployment: Deployment;
  private readonly shapes = new Set<string>();
  private readonly knownReads = new Set<string>();
  private keptBytes = 0;
  private lastTurn: Promise<unknown> = Promise.resolve();
  private error: unknown;

  constructor(deployment: Deployment) {
    this.deployment = deployment;
  }

  /** Resolves when the request may go on to the service. */
  admit(request: IncomingMessage, response: ServerResponse): Promise<void> | undefined {
    this.seen += 1;
    learnHeaders(listHeaders(request));
    if (this.knownReads.has(nameRoute(request.method!, request.url!))) return undefined;
    const ended = new Promise<boolean>((resolve) => response.once("close", () => resolve(true)));
    return new Promise((go) => {
      this.lastTurn = this.lastTurn
        .then(() => this.watch(request, response, ended, go))
        .catch((error: unknown) => {
          this.error ??= error;
          go();
        });
    });
  }

  async finish(): Promise<void> {
    await this.lastTurn;
    if (this.error !== undefined) throw this.error;
  }

  private async watch(
    request: IncomingMessage,
    response: ServerResponse,
    ended: Promise<boolean>,
    go: () => void,
  ): Promise<void> {
    const { data, traffic, processes } = this.deployment;
    const { method = "", url = "" } = request;
    const readBody = copyBody(request);
    const checkpoint = await data.makeCheckpoint();
    processes.forget();
    traffic.begin([], []);
    traffic.isOpen = true;
    const { commands } = traffic.log;
    go();
    for (let restedMs = 0; !(await withinTime(TURN_MS, ended, () => false)); ) {
      if (await processes.rests()) restedMs += TURN_MS;
      if (restedMs < (isRead(method) ? TURN_MS : LONGEST_WRITE_REST_MS)) continue;
      if (isRead(method)) this.knownReads.add(nameRoute(method, url));
      else
        this.leaveOut(
          nameRoute(method, url),
          `It had not ended after ${LONGEST_WRITE_REST_MS / 1_000} s in which the service rested.`,
        );
      return;
    }
    const status = response.headersSent ? response.statusCode : 0;
    const isRefused = status === 0 || status >= 400;
    const body = readBody();
    learnFields(new URLSearchParams(url.split("?")[1]));
    learnFields(parseBody(String(body), request.headers["content-type"]));
    const operation = body && nameOperation(body);
    const route = nameRoute(method, url, makeValueTest(commands)) + (operation ? ` ${operation}` : "");
    const listWrites = () => commands.filter((command) => readAccess(command, NO_CATALOG).writes.length > 0);
    const kinds = new Set(
      listWrites()
        .filter(({ words }) => !words)
        .map(({ plainKind }) => plainKind),
    );
    const shape = JSON.stringify([route, isRefused, ...[...kinds].sort()]);
    if (isRead(method) && !isRefused) this.knownReads.add(nameRoute(method, url));
    if (this.shapes.has(shape) || (isRead(method) && commands.length === 0)) return;
    await processes.awaitRest(AFTER_ANSWER_MS);
    const footprint = readFootprint(await data.readChanges(), Date.now());
    const hasChanged = footprint.fields.length > 0;
    if (isRead(method)) this.reads.set(route, footprint.fields);
    // The same statements may change something for a later request.
    if (hasChanged || kinds.size === 0) this.shapes.add(shape);
    const twins = this.requests.filter(({ name }) => name === route || name.startsWith(`${route} (`));
    // Background work adds statements to some requests, so those that change the same fields are one.
    const isRepeated = twins.some(
      (twin) => !hasChanged || (twin.status === status && String(twin.fields) === String(footprint.fields)),
    );
    if (isRepeated || status === 0 || (!hasChanged && (isRefused || isRead(method)))) return;
    if (!body)
      return this.leaveOut(route, `Its body was not read whole, or has more than ${LIMITS.bodyBytes / 1e6} MB.`);
    if (this.requests.length >= LIMITS.requests || this.keptBytes + body.length > LIMITS.allBodiesBytes)
      return this.leaveOut(
        route,
        `A run keeps ${LIMITS.requests} requests, with ${LIMITS.allBodiesBytes / 1e6} MB in all. Split the tests.`,
      );
    this.keptBytes += body.length;
    this.requests.push({
      ...{ method, url, body, status, checkpoint, ...footprint },
      name: twins.length === 0 ? route : `${route} (${twins.length + 1})`,
      headers: listHeaders(request),
      wroteElsewhere: listWrites().some(({ sql }) => sql === undefined),
    });
  }

  private leaveOut(route: string, detail: string): void {
    this.unrecorded.set(route, { route, grade: "left out", detail });
  }
}

/** A writing request may sleep on its way, as for a slow provider. */
const LONGEST_WRITE_REST_MS = 3_000;

const listHeaders = ({ headers }: IncomingMessage): [string, string][] =>
  Object.entries(headers).flatMap(([name, value]) => (OF_THE_CONNECTION.test(name) ? [] : [[name, String(value)]]));

/** Copies a body as it passes. The returned function gives undefined if the body is too large or incomplete. */
function copyBody(request: IncomingMessage): () => Buffer | undefined {
  const chunks: Buffer[] = [];
  let bytes = 0;
  request.pause().on("data", (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes <= LIMITS.bodyBytes) chunks.push(chunk);
  });
  return () => (request.readableEnded && bytes <= LIMITS.bodyBytes ? Buffer.concat(chunks) : undefined);
}

function makeValueTest(commands: readonly WarmCommand[]): (part: string) => boolean {
  const statements = commands.filter(({ sql }) => sql !== undefined);
  const values = new Set(statements.flatMap(({ listValues }) => listValues().map((value) => value?.toLowerCase())));
  return (part) => values.has(part.toLowerCase()) || statements.some(({ sql }) => sql!.includes(`'${part}'`));
}
