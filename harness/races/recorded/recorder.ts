// Records the requests of the user's tests and what each one changes, without serializing concurrent requests.
//
// A request passes `RequestGate`, which takes a checkpoint. When it has ended, `CommandAnalysis` describes it from its
// part of the `CommandLog`. If it is of a new kind, its changes are read and it joins `DistinctRequests`. The changes
// of overlapping requests cannot be told apart, so `repeatOverlapped` sends those again after the tests.

import type { IncomingMessage, ServerResponse } from "node:http";
import { registerBodySecrets, registerHeaderSecrets } from "../../core/seen-secrets.ts";
import { parseBody } from "../../service/data/outcome.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { summariseChanges } from "./changes.ts";
import { CommandAnalysis } from "./command-analysis.ts";
import { CommandLog } from "./command-log.ts";
import { DistinctRequests, type HttpExchange, isFailed, isReadMethod, type RecordedRequest } from "./distinct.ts";
import { awaitResponse, LONG_POLL_THRESHOLD_MS, observeExchange, sendAgain } from "./exchange-io.ts";
import { listHeaders } from "./headers.ts";
import { LastSuccessTracker } from "./last-successes.ts";
import { DeadlockPairs } from "./opposite-orders.ts";
import { RequestGate } from "./request-gate.ts";
import type { RouteNames } from "./route-names.ts";

/**
 * After recording a new kind of request, wait up to this long for its background writes before the next test request is
 * let through.
 */
const WAIT_AFTER_RESPONSE_MS = 100;
const MAX_404_SAMPLES = 8;
const LONG_POLL_REASON = `The response was still incomplete after the service had been idle for ${LONG_POLL_THRESHOLD_MS.write / 1_000} s, as with a long poll.`;

export interface RecorderHooks {
  beforeRequest(): Promise<void>;
  /**
   * Called after a request has been recorded, so that the caller can stop the user's tests once it has the requests it
   * needs.
   */
  onAdded(): void;
}

/** A request of the tests that has ended, or that was given up as a long poll. */
interface ForwardedRequest {
  exchange: HttpExchange;
  commands: ProxiedCommand[];
  responseBody: Buffer | undefined;
  hasEnded: boolean;
  isOverlapped: boolean;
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
  private readonly analysis: CommandAnalysis;
  private readonly log: CommandLog;
  private readonly gate: RequestGate;
  /** The routes whose reads are no longer recorded, because one has been. */
  private readonly knownReads = new Set<string>();
  private readonly countByRoute = new Map<string, number>();
  /**
   * Each request's write statements, including those sent after its response. The map is keyed by the request's body
   * buffer, which is unique to the request.
   */
  private readonly lateWrites = new WeakMap<Buffer, string[]>();
  private readonly recordings = new Set<Promise<void>>();
  /** The first error of the recording. It must not block the tests' requests, so only `finish` throws it. */
  private error: unknown;

  /**
   * @param wanted the names of requests that must be kept even if they look like duplicates, because an earlier run
   * refers to them
   */
  constructor(deployment: Deployment, wanted: readonly string[], routes: RouteNames, hooks: RecorderHooks) {
    this.deployment = deployment;
    this.routes = routes;
    this.hooks = hooks;
    this.requests = new DistinctRequests(wanted);
    this.analysis = new CommandAnalysis(routes);
    this.log = new CommandLog(deployment, this.analysis, this.requests.background);
    this.gate = new RequestGate({
      data: deployment.data,
      analysis: this.analysis,
      log: this.log,
      beforeRequest: () => hooks.beforeRequest(),
    });
  }

  /** Starts recording a request, and resolves when it may be forwarded to the service. */
  admit(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.requestCount += 1;
    registerHeaderSecrets(listHeaders(request));
    const { method = "", url = "" } = request;
    if (this.knownReads.has(this.routes.name(method, url))) {
      response.once("close", () => this.gate.leaveUnrecorded());
      return this.gate.enterUnrecorded().catch((error: unknown) => {
        this.error ??= error;
      });
    }
    const admitted = Promise.withResolvers<void>();
    const recording = this.record(request, response, admitted.resolve)
      .catch((error: unknown) => {
        this.error ??= error;
        admitted.resolve();
      })
      .finally(() => this.recordings.delete(recording));
    this.recordings.add(recording);
    return admitted.promise;
  }

  /** Runs `step` after the previous request's changes have been read, and before the next checkpoint. */
  enqueue<Result>(step: () => Promise<Result>): Promise<Result> {
    return this.gate.enqueue(step);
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
    return [...this.log.writesByKind.values()].filter(({ plainKind }) => !own.has(plainKind));
  }

  async finish(): Promise<void> {
    await Promise.all(this.recordings);
    this.log.end();
    if (this.error !== undefined) throw this.error;
  }

  /**
   * Replays one at a time the requests that the tests sent concurrently, to learn what each one changes. This resets
   * the data, so call it after recording.
   */
  async repeatOverlapped(): Promise<void> {
    const { requests, deployment } = this;
    /** The status of each route that succeeded in the tests, but failed alone. 0 means that it never answered. */
    const failures = new Map<string, number>();
    for (const first of requests.overlapped.toSorted((a, b) => a.checkpoint.number - b.checkpoint.number)) {
      if (requests.isKnown(first) || failures.get(first.route) === 0) continue;
      await deployment.testbed.reset(first.checkpoint);
      const commands = this.log.begin();
      const status = await sendAgain(deployment, first);
      const again = this.analysis.describe({ ...first, status }, commands);
      await deployment.processes.waitUntilIdle();
      if (isFailed(again) && !isFailed(first)) failures.set(first.route, status);
      else if (this.isNew(again, commands)) await this.add(again);
    }
    for (const [route, status] of failures) {
      const [method = ""] = route.split(" ", 1);
      if (isReadMethod(method) || requests.hasKept(route)) continue;
      requests.leaveOut(
        route,
        `The request succeeded during the tests, where it overlapped with others. Sent alone, it got ${status || "no answer"}.`,
      );
    }
  }

  /** Follows a request until it has ended. `forward` lets it through to the service. */
  private async record(request: IncomingMessage, response: ServerResponse, forward: () => void): Promise<void> {
    const { method = "", url = "" } = request;
    const inTests = this.requestCount;
    const observed = observeExchange(request, response);
    const { tracked, checkpoint } = await this.gate.enter(method);
    forward();
    const hasEnded = await awaitResponse(this.deployment, method, observed.closed);
    this.gate.leave(tracked, hasEnded);

    const body = observed.readRequestBody();
    registerBodySecrets(new URLSearchParams(url.split("?")[1]));
    registerBodySecrets(parseBody(String(body), request.headers["content-type"]));
    const commands = tracked.logs.flat();
    const status = response.headersSent ? response.statusCode : 0;
    const headers = listHeaders(request);
    const described = this.analysis.describe({ method, url, headers, body, status, checkpoint }, commands);
    const inRoute = (this.countByRoute.get(described.route) ?? 0) + 1;
    this.countByRoute.set(described.route, inRoute);
    const forwarded: ForwardedRequest = {
      exchange: { ...described, place: { inRoute, inTests } },
      commands,
      responseBody: observed.readResponseBody(),
      hasEnded,
      isOverlapped: tracked.isOverlapped,
    };
    this.noteRoute(forwarded, inRoute === 1);
    if (hasEnded) await this.keepIfNew(forwarded);
  }

  /** Notes what a request shows about its route, whether or not the request is kept. */
  private noteRoute({ exchange, hasEnded }: ForwardedRequest, isFirstOfRoute: boolean): void {
    const { method, url, route, status, writes } = exchange;
    if (isReadMethod(method)) {
      // After a failed read, keep recording the route, because a later read may succeed.
      if (!hasEnded || !isFailed(exchange)) this.knownReads.add(this.routes.name(method, url));
    } else {
      this.writingStatuses.add(status);
      if (!hasEnded) this.requests.leaveOut(route, LONG_POLL_REASON);
    }
    const isUnknownRoute = hasEnded && status === 404 && isFirstOfRoute && writes.length === 0;
    if (isUnknownRoute && this.notFound.length < MAX_404_SAMPLES) this.notFound.push(exchange);
  }

  private async keepIfNew({ exchange, commands, responseBody, isOverlapped }: ForwardedRequest): Promise<void> {
    this.lastSuccesses.note(exchange, parseBody(String(responseBody ?? "")));
    if (!isOverlapped) {
      const writes = commands.filter((command) => this.analysis.mayWrite(command));
      this.oppositeOrders.note(exchange, writes);
    }
    if (!this.isNew(exchange, commands)) this.hooks.onAdded();
    else if (isOverlapped) this.requests.addOverlapped(exchange);
    else await this.gate.enqueue(() => this.add(exchange));
  }

  private isNew(exchange: HttpExchange, commands: readonly ProxiedCommand[]): boolean {
    return !this.requests.isKnown(exchange) && (commands.length > 0 || !isReadMethod(exchange.method));
  }

  /** Records a request that has just run without overlapping another, together with the data that it changed. */
  private async add(exchange: HttpExchange): Promise<void> {
    const { processes, data } = this.deployment;
    await processes.waitUntilIdle(WAIT_AFTER_RESPONSE_MS);
    const { wroteElsewhere, rewrittenKeys, writes } = this.analysis.describe(exchange, this.log.commands);
    if (exchange.body) this.lateWrites.set(exchange.body, writes);
    const footprint = summariseChanges(await data.readChanges(), Date.now());
    this.requests.add({ ...exchange, wroteElsewhere, rewrittenKeys }, footprint);
    this.hooks.onAdded();
  }
}
