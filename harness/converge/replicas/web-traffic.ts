// Carries the HTTP requests and WebSocket frames of devices over the simulated network.

import { locateError } from "../world/exception.ts";
import { placeInFlight } from "../world/messages.ts";
import type { World } from "../world/world.ts";
import type { ApplicationCall, Device } from "./device.ts";
import { type ApiRequest, describeRequestLine, type MessagePayload, type Network } from "./network.ts";
import { refuseRun } from "./network-guard.ts";
import {
  ABNORMAL_CLOSE,
  type Connection,
  type Frame,
  findHeader,
  GATEWAY_ERROR,
  HANG_UP,
  type HttpRequest,
  type HttpResponse,
  NetworkError,
  type Uplink,
} from "./runtime.ts";
import type { StepLog } from "./step-log.ts";
import { StreamedResponse } from "./streamed-response.ts";

interface Cluster {
  readonly world: World;
  readonly network: Network;
  readonly all: readonly Device[];
  readonly stepLog: StepLog | undefined;
  post(from: number, to: number, payload: MessagePayload): void;
  sendRequest(device: Device, request: ApiRequest, body: unknown): Promise<unknown>;
  noteConnectionFault(device: Device): void;
  noteCaughtError(error: unknown): void;
}

export class WebTraffic {
  /** The latest response with an error status, as in `POST /sync → 404`. */
  lastErrorResponse: string | undefined;
  /** True once the server has accepted a WebSocket connection, or an HTTP request other than a GET. */
  hasAcceptedUpload = false;
  private readonly cluster: Cluster;
  private readonly connections = new Set<Connection>();
  private readonly hasHttpCache: boolean;

  constructor(cluster: Cluster, hasHttpCache: boolean) {
    this.hasHttpCache = hasHttpCache;
    this.cluster = cluster;
  }

  createUplink(device: Device): Uplink {
    const { cluster, connections } = this;
    return {
      hasHttpCache: this.hasHttpCache,
      noteCacheHit: (request, response) => this.noteCacheHit(device, request, response),
      request: (request, signal) => this.request(device, request, signal),
      connect: () => {
        const connection = { client: device.index };
        if (this.reachesServer(device, "opens a WebSocket")) connections.add(connection);
        return connection;
      },
      sendFrame: (connection, body) => {
        if (!connections.has(connection)) return;
        if (body.type === "open" && !device.isConnected && cluster.world.capabilities.survivesLoss) {
          // Fail an offline device's connection attempt after a timer. Without that delay, an immediate retry would
          // loop forever.
          connections.delete(connection);
          setTimeout(() => device.process.runtime!.receiveFrame(connection, ABNORMAL_CLOSE));
          return;
        }
        this.hasAcceptedUpload ||= body.type === "accept";
        this.postFrame(device.index, connection, body);
      },
      noteDisconnect: () => cluster.noteConnectionFault(device),
      noteCaughtError: (error) => cluster.noteCaughtError(error),
    };
  }

  /**
   * Sends the server's response, if its client still waits for it.
   * @param request undefined for a duplicate of a request
   */
  respond(client: Device, request: ApiRequest | undefined, response: HttpResponse): void {
    const { rest, ...head } = response;
    if (!request?.settle) {
      rest?.cancel();
      return;
    }
    this.cluster.post(0, client.index, { kind: "answer", body: rest ? head : response, request });
    if (!rest) return;
    request.stream = new StreamedResponse(client.index, request.http!, rest, (from, frame) =>
      this.postFrame(from, request.stream!, frame),
    );
    this.connections.add(request.stream);
    request.stream.start();
  }

  prepareFrame(device: Device, connection: Connection, frame: Frame): ApplicationCall {
    const { process, index } = device;
    if (connection instanceof StreamedResponse) {
      if (frame.type === "close") this.connections.delete(connection);
      if (frame === ABNORMAL_CLOSE && index > 0 && connection.atClient.isOpen) this.cluster.noteConnectionFault(device);
      return { name: "fetch", role: "receive", run: () => connection.receiveFrame(index, frame) };
    }
    return { name: "WebSocket", role: "receive", run: () => process.runtime!.receiveFrame(connection, frame) };
  }

  /** Drops a connection's frames, and closes it at both ends, as TCP does when it gives up. */
  breakConnection(connection: Connection): void {
    const { world, network, all, stepLog } = this.cluster;
    this.connections.delete(connection);
    for (const message of network.listInFlight()) {
      if (network.open(message).connection !== connection) continue;
      stepLog?.noteDroppedFrame(network, message, all[world.mail.from[message]!]!, all[world.mail.to[message]!]!);
      world.mail.takeOut(placeInFlight(world, message));
    }
    for (const device of [all[connection.client]!, all[0]!])
      device.start(this.prepareFrame(device, connection, ABNORMAL_CLOSE));
  }

  /** Breaks all connections of a replica or of the server. */
  disconnect({ index }: Device): void {
    for (const connection of this.connections)
      if (index === 0 || connection.client === index) this.breakConnection(connection);
  }

  private postFrame(from: number, connection: Connection, body: Frame): void {
    if (!this.connections.has(connection)) return;
    const to = from === 0 ? connection.client : 0;
    this.cluster.post(from, to, { kind: "frame", body, connection, place: this.locateCaller() });
  }

  private noteCacheHit({ index, id }: Device, request: HttpRequest, response: HttpResponse): void {
    const header = ["cache-control", "expires", "last-modified"].find((name) => findHeader(response, name))!;
    const text = `${id}: ${describeRequestLine(request)} is answered from the HTTP cache (${header}: ${findHeader(response, header)})`;
    this.cluster.stepLog?.addStep("cache", index, text, { isEvidence: true });
  }

  private async request(device: Device, http: HttpRequest, signal: AbortSignal | undefined): Promise<HttpResponse> {
    if (!this.reachesServer(device, `calls fetch() for ${new URL(http.url).origin}`))
      return await new Promise(() => {});
    if (!device.isConnected && this.cluster.world.capabilities.survivesLoss)
      return await this.failOffline(device, http);
    const request: ApiRequest = { path: [], http, settle: undefined };
    const abort = () => {
      if (request.settle === undefined) return;
      request.isAborted = true;
      this.cluster.stepLog?.addStep("timer", device.index, `${device.id} aborts ${describeRequestLine(http)}`);
      this.cluster.noteConnectionFault(device);
      request.settle(true, signal!.reason);
    };
    signal?.addEventListener("abort", abort);
    const response = (await this.cluster
      .sendRequest(device, request, http)
      .finally(() => signal?.removeEventListener("abort", abort))) as HttpResponse;
    if (response === HANG_UP) {
      request.wasRejected = true;
      this.cluster.noteConnectionFault(device);
      throw new NetworkError("the server closed the connection");
    }
    if (response.status >= 400) {
      request.wasRejected = true;
      device.hadConnectionFault = true;
      this.lastErrorResponse = `${describeRequestLine(http)} → ${response.status}`;
    } else this.hasAcceptedUpload ||= http.method !== "GET";
    return request.stream && response !== GATEWAY_ERROR ? { ...response, rest: request.stream.atClient } : response;
  }

  private async failOffline(device: Device, http: HttpRequest): Promise<never> {
    this.cluster.stepLog?.addOfflineRequest(
      device.index,
      `${device.id}: ${describeRequestLine(http)} fails offline`,
      http,
    );
    // Fail the offline request only after a timer. Otherwise an application that retries immediately would loop
    // forever.
    await new Promise((resolve) => setTimeout(resolve));
    this.cluster.noteConnectionFault(device);
    throw new NetworkError("the device is offline");
  }

  /**
   * Whether a device's network call should be sent. False for client code that runs on the server as an import side
   * effect: its calls stay pending, so that it never acts as a replica.
   */
  private reachesServer(device: Device, what: string): boolean {
    if (!this.cluster.world.hasServer)
      refuseRun(
        `The application ${what}, but the definition has no server. Nothing was sent. Add \`server: () => ({ fetch: (request) => Response.json({}) })\`, or replace the calling module in \`mocks\`.`,
      );
    if (device.index === 0 && device.isBusy)
      refuseRun(
        `The server ${what}, but must not use the real network. Nothing was sent. Replace the calling module: \`mocks: { "MODULE": "./stub.js" }\`.`,
      );
    return device.index > 0;
  }

  /**
   * Returns the application's calling file and line. Stack traces are slow, so they are taken only when a failure is
   * rerun for the report.
   */
  private locateCaller(): string | undefined {
    return this.cluster.stepLog && locateError(new Error());
  }
}
