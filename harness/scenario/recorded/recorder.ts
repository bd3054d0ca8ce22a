// Records the requests of the user's tests and what each one changes, without serializing concurrent requests.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Readable } from "node:stream";
import { remembered } from "../../core/remembered.ts";
import { learnFields, learnHeaders } from "../../core/seen-secrets.ts";
import { withinTime } from "../../core/waiting.ts";
import { NO_CATALOG, parseBody } from "../outcome.ts";
import { RESPONSE_TIMEOUT_MS } from "../play/testbed.ts";
import { listReadThenWrittenKeys, readAccess, writesRows } from "../search/access.ts";
import { listUnguardedWrites } from "../search/likely-races.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { Deployment } from "../warm/deployment.ts";
import type { ProxiedCommand } from "../warm/traffic.ts";
import { summariseChanges } from "./changes.ts";
import {
  DistinctRequests,
  type HttpExchange,
  isFailed,
  isRead,
  type RecordedRequest,
  readGraphQlOperation,
  SIZE_LIMITS,
} from "./distinct.ts";
import { LastSuccesses, MAX_BODY_BYTES } from "./last-successes.ts";
import { OppositeOrders } from "./opposite-orders.ts";
import type { RouteNames } from "./route-names.ts";

interface InFlightRequest {
  method: string;
  /** Whether another request ran concurrently, so that the changes since the checkpoint cannot be attributed to this one. */
  isOverlapped: boolean;
  /** The commands that the service sent during this request, with one list for each checkpoint. */
  logs: ProxiedCommand[][];
}

/** The fields of a recorded request that are derived from its database commands. */
type CommandSummary = Pick<
  HttpExchange,
  "route" | "writes" | "statements" | "mayHideWrites" | "wroteElsewhere" | "rewrittenKeys" | "hasUnguardedWrite"
>;

/** A request that stays idle this long is treated as a long poll or stream. Writes get longer, since they may wait for a slow provider. */
const MAX_IDLE_MS = { read: 250, write: 3_000 };
/** How long to wait for work that a new route does after its response, before the next request is admitted. */
const WAIT_AFTER_RESPONSE_MS = 100;
const MAX_404_SAMPLES = 8;
/** The headers that are dropped from a replayed request, because `fetch` sets them itself or rejects them. */
const CONNECTION_HEADERS =
  /^(host|connection|keep-alive|content-length|transfer-encoding|accept-encoding|upgrade|http2-settings|expect)$/;

export interface RecorderHooks {
  /** Runs before each request is forwarded to the service. */
  beforeRequest(): Promise<void>;
  /** Called whenever a recorded request may have been added to those that will be tested. */
  onAdded(): void;
}

export class Recorder {
  readonly requests: DistinctRequests;
  requestCount = 0;
  /** The statuses of the requests whose method may write. */
  readonly writingStatuses = new Set<number>();
  /** The first requests of different routes that got 404 without causing a write. */
  readonly notFound: HttpExchange[] = [];
  readonly oppositeOrders = new OppositeOrders();
  private readonly lastSuccesses = new LastSuccesses();
  private readonly deployment: Deployment;
  private readonly routes: RouteNames;
  private readonly hooks: RecorderHooks;
  private readonly knownReads = new Set<string>();
  private readonly isWriteByKind = new Map<string, boolean>();
  private readonly mayWriteByKind = new Map<string, boolean>();
  /** The database catalog. It is read at the first request, because tests may create their own tables and functions. */
  private catalog = NO_CATALOG;
  private unrecordedInFlight = 0;
  private readonly countByRoute = new Map<string, number>();
  /** One example of each kind of SQL write and external call that the service sent during the tests. */
  private readonly writes = new Map<string, ProxiedCommand>();
  /** The writes of each request, including those after its response. The body buffer identifies the request. */
  private readonly lateWrites = new WeakMap<Buffer, string[]>();
  /** The index in the command log from which no request was in flight. */
  private idleFromIndex: number | undefined;
  private readonly inFlight = new Set<InFlightRequest>();
  private readonly recordings = new Set<Promise<void>>();
  /** The last queued recording step. Steps run sequentially, so that a request's changes are read before the next checkpoint clears the journal. */
  private lastStep: Promise<unknown> = Promise.resolve();
  private nextCheckpoint: Promise<Checkpoint> | undefined;
  private error: unknown;

  /** @param wanted the names of the requests that an earlier run has chosen */
  constructor(deployment: Deployment, wanted: readonly string[], routes: RouteNames, hooks: RecorderHooks) {
    this.routes = routes;
    this.requests = new DistinctRequests(wanted);
    this.deployment = deployment;
    this.hooks = hooks;
  }

  /** Starts recording a request, and resolves when it may be forwarded to the service. */
  admit(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.requestCount += 1;
    learnHeaders(listHeaders(request));
    if (this.knownReads.has(this.routes.name(request.method!, request.url!))) return this.passUnrecorded(response);
    return new Promise((go) => {
      const recording = this.recordRequest(request, response, go)
        .catch((error: unknown) => {
          this.error ??= error;
          go();
        })
        .finally(() => this.recordings.delete(recording));
      this.recordings.add(recording);
    });
  }

  /** Passes a GET of a known route without recording it. It may still write, so it waits until the previous request's changes have been read. */
  private async passUnrecorded(response: ServerResponse): Promise<void> {
    this.unrecordedInFlight += 1;
    response.once("close", () => this.unrecordedInFlight--);
    await this.enqueue(this.hooks.beforeRequest).catch((error: unknown) => (this.error ??= error));
    this.noteBackground();
  }

  /** The recorded requests that will be tested. */
  listChosen(): RecordedRequest[] {
    const distinct = this.requests.listDistinct();
    return [...distinct, ...this.lastSuccesses.listAdditional(distinct)];
  }

  /** One example of each kind of write that occurred during the user's tests, but that no `tested` request sent. */
  listUntestedWrites(tested: readonly RecordedRequest[]): ProxiedCommand[] {
    const own = new Set(tested.flatMap(({ writes, body }) => [...writes, ...(this.lateWrites.get(body!) ?? [])]));
    return [...this.writes.values()].filter(({ plainKind }) => !own.has(plainKind));
  }

  async finish(): Promise<void> {
    await Promise.all(this.recordings);
    this.endLog();
    if (this.error !== undefined) throw this.error;
  }

  /** Replays each overlapping request alone from its checkpoint, to learn its own changes. Call this after the last checkpoint. */
  async repeatOverlapped(): Promise<void> {
    const { requests } = this;
    const failures = new Map<string, number>();
    for (const first of requests.overlapped.toSorted((a, b) => a.checkpoint.number - b.checkpoint.number)) {
      if (requests.isKnown(first) || failures.get(first.route) === 0) continue;
      await this.deployment.testbed.reset(first.checkpoint);
      const commands = this.beginLog();
      const again = this.describe({ ...first, status: await this.sendAgain(first) }, commands);
      await this.deployment.processes.waitUntilIdle();
      if (isFailed(again) && !isFailed(first)) failures.set(first.route, again.status);
      else if (this.isNew(again, commands)) await this.add(again);
    }
    for (const [route, status] of failures)
      if (!isRead(route.split(" ", 1)[0]!) && !requests.hasKept(route))
        requests.leaveOut(
          route,
          `The request succeeded during the tests, where it overlapped with others. Sent alone, it got ${status || "no answer"}.`,
        );
  }

  private async recordRequest(request: IncomingMessage, response: ServerResponse, go: () => void): Promise<void> {
    const { requests, inFlight } = this;
    const { method = "", url = "" } = request;
    const inTests = this.requestCount;
    const ended = new Promise((resolve) => response.once("close", resolve));
    const readBody = copyBody(request, SIZE_LIMITS.bodyBytes);
    let readAnswer: ReturnType<typeof copyBody> | undefined;
    response.once("pipe", (answer) => (readAnswer = copyBody(answer, MAX_BODY_BYTES)));
    const tracked: InFlightRequest = {
      method,
      isOverlapped: [...inFlight].some((other) => !isRead(other.method)),
      logs: [],
    };
    for (const other of inFlight) other.isOverlapped = true;
    inFlight.add(tracked);
    const checkpoint = await this.makeCheckpoint();
    go();
    const hasEnded = await this.awaitEnd(method, ended);
    inFlight.delete(tracked);
    if (inFlight.size + this.unrecordedInFlight === 0 && hasEnded)
      this.idleFromIndex = this.deployment.traffic.log.commands.length;
    const [body, commands] = [readBody(), tracked.logs.flat()];
    learnFields(new URLSearchParams(url.split("?")[1]));
    learnFields(parseBody(String(body), request.headers["content-type"]));
    const status = response.headersSent ? response.statusCode : 0;
    if (!isRead(method)) this.writingStatuses.add(status);
    const sent = this.describe({ method, url, headers: listHeaders(request), body, status, checkpoint }, commands);
    const inRoute = (this.countByRoute.get(sent.route) ?? 0) + 1;
    this.countByRoute.set(sent.route, inRoute);
    const exchange = { ...sent, place: { inRoute, inTests } };
    if (isRead(method) && !(hasEnded && isFailed(exchange))) this.knownReads.add(this.routes.name(method, url));
    if (!hasEnded && !isRead(method))
      requests.leaveOut(
        exchange.route,
        `The response was still incomplete after the service had been idle for ${MAX_IDLE_MS.write / 1_000} s, as with a long poll.`,
      );
    if (!hasEnded) return;
    if (status === 404 && inRoute === 1 && sent.writes.length === 0 && this.notFound.length < MAX_404_SAMPLES)
      this.notFound.push(exchange);
    this.lastSuccesses.note(exchange, parseBody(String(readAnswer?.() ?? "")));
    if (!tracked.isOverlapped)
      this.oppositeOrders.note(
        exchange,
        commands.filter((command) => this.mayWrite(command)),
      );
    if (!this.isNew(exchange, commands)) return this.hooks.onAdded();
    if (tracked.isOverlapped) requests.addOverlapped(exchange);
    else await this.enqueue(() => this.add(exchange));
  }

  /** Queues a recording step, so that it runs after the previous request's changes have been read and before the next checkpoint. */
  enqueue<Result>(step: () => Promise<Result>): Promise<Result> {
    const result = this.lastStep.then(step);
    this.lastStep = result.catch(() => {});
    return result;
  }

  /** Takes a checkpoint. Requests that arrive while it is queued share it, and so stay concurrent. */
  private makeCheckpoint(): Promise<Checkpoint> {
    this.nextCheckpoint ??= this.enqueue(async () => {
      await this.hooks.beforeRequest();
      this.nextCheckpoint = undefined;
      if (this.catalog === NO_CATALOG) this.catalog = await this.deployment.data.readCatalog();
      const checkpoint = await this.deployment.data.makeCheckpoint();
      const commands = this.beginLog();
      for (const { logs } of this.inFlight) logs.push(commands);
      return checkpoint;
    });
    return this.nextCheckpoint;
  }

  /** Starts a new log of the service's commands, and returns it. */
  private beginLog(): ProxiedCommand[] {
    const { traffic, processes } = this.deployment;
    this.endLog();
    processes.beginSchedule();
    traffic.begin([], []);
    traffic.isRecording = true;
    return traffic.log.commands;
  }

  private endLog(): void {
    this.noteBackground();
    for (const command of this.deployment.traffic.log.commands)
      if (!command.words && !this.writes.has(command.plainKind) && this.isWrite(command))
        this.writes.set(command.plainKind, command);
  }

  private noteBackground(): void {
    const { commands } = this.deployment.traffic.log;
    for (const command of commands.slice(this.idleFromIndex ?? commands.length))
      this.requests.background.add(toCommandKind(command));
    this.idleFromIndex = undefined;
  }

  /** Waits for the response. Resolves with false if the service stays idle for too long without sending it. */
  private async awaitEnd(method: string, end: Promise<unknown>): Promise<boolean> {
    const { read, write } = MAX_IDLE_MS;
    const ended = end.then(() => true);
    for (let idleForMs = 0; !(await withinTime(read, ended, () => false)); ) {
      if (await this.deployment.processes.isIdle()) idleForMs += read;
      if (idleForMs >= (isRead(method) ? read : write)) return await withinTime(0, ended, () => false);
    }
    return true;
  }

  /** Replays a recorded request. Resolves with its status, or with 0 if the response never completes. */
  async sendAgain(exchange: HttpExchange): Promise<number> {
    const giveUp = new AbortController();
    const send = async () => {
      const response = await this.deployment.testbed.send(exchange.url, {
        ...toRequestInit(exchange),
        signal: giveUp.signal,
      });
      await response.body?.pipeTo(new WritableStream());
      return response.status;
    };
    const status = withinTime(RESPONSE_TIMEOUT_MS, send(), () => 0).catch(() => 0);
    await this.awaitEnd(exchange.method, status);
    giveUp.abort();
    return await status;
  }

  private describe<Sent extends Omit<HttpExchange, keyof CommandSummary | "place">>(
    sent: Sent,
    commands: ProxiedCommand[],
  ): Sent & CommandSummary {
    const { method, url, body } = sent;
    const route = this.routes.name(method, url, (part) => sqlContainsValue(commands, part));
    const operation = body && readGraphQlOperation(body);
    const writes = commands.filter((command) => this.isWrite(command));
    return {
      ...sent,
      route: operation ? `${route} ${operation}` : route,
      writes: [...new Set(writes.filter(({ words }) => !words).map(({ plainKind }) => plainKind))].sort(),
      statements: [...new Set(commands.map(toCommandKind))].sort(),
      mayHideWrites: commands.some((command) => this.mayWrite(command)),
      wroteElsewhere: writes.some(({ sql }) => sql === undefined),
      rewrittenKeys: listReadThenWrittenKeys(commands),
      hasUnguardedWrite: writes.length > 0 && listUnguardedWrites(commands, this.catalog).length > 0,
    };
  }

  private isWrite(command: ProxiedCommand): boolean {
    const read = () => readAccess(command, NO_CATALOG).writes.length > 0;
    return command.sql === undefined ? read() : remembered(this.isWriteByKind, command.plainKind, read);
  }

  private mayWrite(command: ProxiedCommand): boolean {
    const read = () => writesRows(readAccess(command, this.catalog));
    return command.sql !== undefined && remembered(this.mayWriteByKind, command.plainKind, read);
  }

  private isNew(exchange: HttpExchange, commands: readonly ProxiedCommand[]): boolean {
    return !this.requests.isKnown(exchange) && (commands.length > 0 || !isRead(exchange.method));
  }

  /** Records a request that has just run without overlapping another, together with the data that it changed. */
  private async add(exchange: HttpExchange): Promise<void> {
    const { processes, data, traffic } = this.deployment;
    await processes.waitUntilIdle(WAIT_AFTER_RESPONSE_MS);
    const { wroteElsewhere, rewrittenKeys, writes } = this.describe(exchange, traffic.log.commands);
    if (exchange.body) this.lateWrites.set(exchange.body, writes);
    const footprint = summariseChanges(await data.readChanges(), Date.now());
    this.requests.add({ ...exchange, wroteElsewhere, rewrittenKeys }, footprint);
    this.hooks.onAdded();
  }
}

export const toRequestInit = ({ method, headers, body }: HttpExchange): RequestInit => ({
  ...{ method, headers, redirect: "manual" },
  body: body?.length && !isRead(method) ? body : null,
});

/** Drops the key from Redis commands. Keys may contain user names, which would make every request look distinct. */
const toCommandKind = ({ words, plainKind }: ProxiedCommand): string =>
  words && !plainKind.startsWith("EVAL ") ? plainKind.split(" ", 1)[0]! : plainKind;

const listHeaders = ({ headers }: IncomingMessage): [string, string][] =>
  Object.entries(headers).flatMap(([name, value]) => (CONNECTION_HEADERS.test(name) ? [] : [[name, String(value)]]));

/** Copies a body as it passes. The returned function gives undefined if the body is too large or incomplete. */
function copyBody(message: Readable, maxBytes: number): () => Buffer | undefined {
  const chunks: Buffer[] = [];
  let bytes = 0;
  message.pause().on("data", (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes <= maxBytes) chunks.push(chunk);
  });
  return () => (message.readableEnded && bytes <= maxBytes ? Buffer.concat(chunks) : undefined);
}

const sqlContainsValue = (commands: readonly ProxiedCommand[], part: string): boolean =>
  commands.some(
    ({ sql, listValues }) =>
      sql !== undefined &&
      (sql.includes(`'${part}'`) || listValues().some((value) => value?.toLowerCase() === part.toLowerCase())),
  );
