// Records the requests of the user's tests and what each one changes, without serializing concurrent requests.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Readable } from "node:stream";
import { registerBodySecrets, registerHeaderSecrets } from "../../core/seen-secrets.ts";
import { awaitWithTimeout } from "../../core/waiting.ts";
import { analyzeDataAccess, listReadThenWrittenKeys, writesRows } from "../../service/data/access.ts";
import type { Checkpoint } from "../../service/data/data.ts";
import { NO_CATALOG, parseBody } from "../../service/data/outcome.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { RESPONSE_TIMEOUT_MS } from "../../service/scenario/testbed.ts";
import { listUnlockedReadModifyWrites } from "../search/likely-races.ts";
import { summariseChanges } from "./changes.ts";
import {
  DistinctRequests,
  type HttpExchange,
  isFailed,
  isReadMethod,
  type RecordedRequest,
  readGraphQlOperation,
  SIZE_LIMITS,
} from "./distinct.ts";
import { listHeaders } from "./headers.ts";
import { LastSuccessTracker, MAX_BODY_BYTES } from "./last-successes.ts";
import { DeadlockPairs } from "./opposite-orders.ts";
import type { RouteNames } from "./route-names.ts";

interface InFlightRequest {
  method: string;
  /** True if another request ran at the same time, so that database changes cannot be attributed to this request. */
  isOverlapped: boolean;
  /**
   * The database commands sent during this request. There are several lists, because each concurrent request that
   * arrives starts a new log.
   */
  logs: ProxiedCommand[][];
}

/** The fields of a recorded request that are derived from its database commands. */
type CommandSummary = Pick<
  HttpExchange,
  "route" | "writes" | "statements" | "mayHideWrites" | "wroteElsewhere" | "rewrittenKeys" | "hasUnguardedWrite"
>;

/**
 * An open request counts as a long poll or stream once the service is idle this long. Write requests get longer, since
 * they may wait for a slow external API.
 */
const LONG_POLL_THRESHOLD_MS = { read: 250, write: 3_000 };
/**
 * After recording a new kind of request, wait up to this long for its background writes before the next test request is
 * let through.
 */
const WAIT_AFTER_RESPONSE_MS = 100;
const MAX_404_SAMPLES = 8;

export interface RecorderHooks {
  beforeRequest(): Promise<void>;
  /**
   * Called after a request has been recorded, so that the caller can stop the user's tests once it has the requests it
   * needs.
   */
  onAdded(): void;
}

export class Recorder {
  readonly requests: DistinctRequests;
  requestCount = 0;
  /**
   * The HTTP statuses of all requests other than GET, HEAD and OPTIONS, used to explain why a recording is unusable.
   */
  readonly writingStatuses = new Set<number>();
  /**
   * Sample requests that got 404 and wrote nothing, one per route. They are retried with path prefixes such as `/api`.
   */
  readonly notFound: HttpExchange[] = [];
  readonly oppositeOrders = new DeadlockPairs();
  private readonly lastSuccesses = new LastSuccessTracker();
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
  /**
   * Each request's write statements, including those sent after its response. The map is keyed by the request's body
   * buffer, which is unique to the request.
   */
  private readonly lateWrites = new WeakMap<Buffer, string[]>();
  /**
   * The position in the command log at which the last in-flight request ended. Later commands are the service's
   * background traffic.
   */
  private idleFromIndex: number | undefined;
  private readonly inFlight = new Set<InFlightRequest>();
  private readonly recordings = new Set<Promise<void>>();
  /**
   * The tail of a promise queue. The queue ensures that one request's database changes are read before the next
   * request's checkpoint clears them.
   */
  private lastStep: Promise<unknown> = Promise.resolve();
  private nextCheckpoint: Promise<Checkpoint> | undefined;
  private error: unknown;

  /**
   * @param wanted the names of requests that must be kept even if they look like duplicates, because an earlier run
   * refers to them
   */
  constructor(deployment: Deployment, wanted: readonly string[], routes: RouteNames, hooks: RecorderHooks) {
    this.routes = routes;
    this.requests = new DistinctRequests(wanted);
    this.deployment = deployment;
    this.hooks = hooks;
  }

  /** Starts recording a request, and resolves when it may be forwarded to the service. */
  admit(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.requestCount += 1;
    registerHeaderSecrets(listHeaders(request));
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

  /**
   * Lets a GET for an already recorded route through. A GET may still write, so it first waits until the previous
   * request's database changes have been read.
   */
  private async passUnrecorded(response: ServerResponse): Promise<void> {
    this.unrecordedInFlight += 1;
    response.once("close", () => this.unrecordedInFlight--);
    await this.enqueue(this.hooks.beforeRequest).catch((error: unknown) => (this.error ??= error));
    this.noteBackground();
  }

  listChosen(): RecordedRequest[] {
    const distinct = this.requests.listDistinct();
    return [...distinct, ...this.lastSuccesses.listAdditional(distinct)];
  }

  /**
   * Lists the write statements that ran during the user's tests but belong to none of the `tested` requests, so that
   * the report can name the gap.
   */
  listUntestedWrites(tested: readonly RecordedRequest[]): ProxiedCommand[] {
    const own = new Set(tested.flatMap(({ writes, body }) => [...writes, ...(this.lateWrites.get(body!) ?? [])]));
    return [...this.writes.values()].filter(({ plainKind }) => !own.has(plainKind));
  }

  async finish(): Promise<void> {
    await Promise.all(this.recordings);
    this.endLog();
    if (this.error !== undefined) throw this.error;
  }

  /**
   * Replays one at a time the requests that the tests sent concurrently, to learn what each one changes. This resets
   * the data, so call it after recording.
   */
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
      if (!isReadMethod(route.split(" ", 1)[0]!) && !requests.hasKept(route))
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
      isOverlapped: [...inFlight].some((other) => !isReadMethod(other.method)),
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
    registerBodySecrets(new URLSearchParams(url.split("?")[1]));
    registerBodySecrets(parseBody(String(body), request.headers["content-type"]));
    const status = response.headersSent ? response.statusCode : 0;
    if (!isReadMethod(method)) this.writingStatuses.add(status);
    const sent = this.describe({ method, url, headers: listHeaders(request), body, status, checkpoint }, commands);
    const inRoute = (this.countByRoute.get(sent.route) ?? 0) + 1;
    this.countByRoute.set(sent.route, inRoute);
    const exchange = { ...sent, place: { inRoute, inTests } };
    if (isReadMethod(method) && !(hasEnded && isFailed(exchange))) this.knownReads.add(this.routes.name(method, url));
    if (!hasEnded && !isReadMethod(method))
      requests.leaveOut(
        exchange.route,
        `The response was still incomplete after the service had been idle for ${LONG_POLL_THRESHOLD_MS.write / 1_000} s, as with a long poll.`,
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

  /**
   * Queues a recording step, so that it runs after the previous request's changes have been read and before the next
   * checkpoint.
   */
  enqueue<Result>(step: () => Promise<Result>): Promise<Result> {
    const result = this.lastStep.then(step);
    this.lastStep = result.catch(() => {});
    return result;
  }

  /**
   * Takes a database checkpoint before a request is forwarded. Requests that arrive meanwhile share the checkpoint, so
   * that they stay concurrent.
   */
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
      this.requests.background.add(normalizeCommand(command));
    this.idleFromIndex = undefined;
  }

  /** Waits for the response. Resolves with false if the service stays idle for too long without sending it. */
  private async awaitEnd(method: string, end: Promise<unknown>): Promise<boolean> {
    const { read, write } = LONG_POLL_THRESHOLD_MS;
    const ended = end.then(() => true);
    for (let idleForMs = 0; !(await awaitWithTimeout(read, ended, () => false));) {
      if (await this.deployment.processes.isIdle()) idleForMs += read;
      if (idleForMs >= (isReadMethod(method) ? read : write)) return await awaitWithTimeout(0, ended, () => false);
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
    const status = awaitWithTimeout(RESPONSE_TIMEOUT_MS, send(), () => 0).catch(() => 0);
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
      statements: [...new Set(commands.map(normalizeCommand))].sort(),
      mayHideWrites: commands.some((command) => this.mayWrite(command)),
      wroteElsewhere: writes.some(({ sql }) => sql === undefined),
      rewrittenKeys: listReadThenWrittenKeys(commands),
      hasUnguardedWrite: writes.length > 0 && listUnlockedReadModifyWrites(commands, this.catalog).length > 0,
    };
  }

  private isWrite(command: ProxiedCommand): boolean {
    const read = () => analyzeDataAccess(command, NO_CATALOG).writes.length > 0;
    return command.sql === undefined ? read() : this.isWriteByKind.getOrInsertComputed(command.plainKind, read);
  }

  private mayWrite(command: ProxiedCommand): boolean {
    const read = () => writesRows(analyzeDataAccess(command, this.catalog));
    return command.sql !== undefined && this.mayWriteByKind.getOrInsertComputed(command.plainKind, read);
  }

  private isNew(exchange: HttpExchange, commands: readonly ProxiedCommand[]): boolean {
    return !this.requests.isKnown(exchange) && (commands.length > 0 || !isReadMethod(exchange.method));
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
  method,
  headers,
  redirect: "manual",
  body: body?.length && !isReadMethod(method) ? body : null,
});

/**
 * Normalizes a command for comparing requests. Redis keys are dropped, because they may contain user names that make
 * every request look distinct.
 */
const normalizeCommand = ({ words, plainKind }: ProxiedCommand): string =>
  words && !plainKind.startsWith("EVAL ") ? plainKind.split(" ", 1)[0]! : plainKind;

/**
 * Buffers a body while it is piped elsewhere. The returned function gives the bytes, or undefined if the body is too
 * large or incomplete.
 */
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
