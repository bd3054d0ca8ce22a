// The interfaces between the schedule runner and the device runtimes in `../environment/`, which give each replica its
// own modules, globals and storage.

import type { FileSpace } from "../../simulation/virtual/files.ts";
import type { BodyStream } from "./body-stream.ts";

export interface HttpMessage {
  headers: [name: string, value: string][];
  body: Uint8Array;
}

export interface HttpRequest extends HttpMessage {
  method: string;
  url: string;
}

export interface HttpResponse extends HttpMessage {
  status: number;
  /** The part of the body after `body`, if the server had not finished the response when it sent the headers. */
  rest?: BodyStream | undefined;
}

/**
 * Returns a header's value, joining repeated headers with commas.
 * @param name in lower case
 */
export function findHeader({ headers }: Pick<HttpMessage, "headers">, name: string): string | undefined {
  const values = headers.filter(([each]) => each === name).map(([, value]) => value);
  return values.length > 0 ? values.join(", ") : undefined;
}

export type Frame =
  | { type: "open"; request: HttpRequest }
  | { type: "accept"; protocol: string }
  | { type: "message"; data: string | Uint8Array }
  | { type: "ping" | "pong" }
  | { type: "close"; code: number; reason: string };

/**
 * A WebSocket or a streamed response between a replica and the server. Its frames arrive in order, and at most once.
 */
export interface Connection {
  /** The index of the replica that opened this connection. */
  readonly client: number;
  /** The HTTP request whose response this connection streams. Undefined for a WebSocket. */
  readonly streamOf?: HttpRequest;
}

/** A runtime's access to the simulated network. */
export interface Uplink {
  /** False in a control run, in which a browser sends every request to the server. */
  readonly hasHttpCache: boolean;
  /** Rejects with `NetworkError` if the request or its response is lost. */
  request(request: HttpRequest, signal: AbortSignal | undefined): Promise<HttpResponse>;
  noteCacheHit(request: HttpRequest, response: HttpResponse): void;
  connect(): Connection;
  sendFrame(connection: Connection, frame: Frame): void;
  /** Reports that a socket has closed, after which a correct application may throw. */
  noteDisconnect(): void;
  /**
   * Reports an exception that the application has caught and logged, or that the server has turned into a 500 response.
   */
  noteCaughtError(error: unknown): void;
}

/**
 * The modules, globals and storage of a replica or server, from its start until it stops. Call its methods in the
 * replica's process.
 */
export interface ReplicaRuntime {
  /** Passes a request to the server's handler. */
  serve(request: HttpRequest): Promise<HttpResponse>;
  receiveFrame(connection: Connection, frame: Frame): unknown;
  setOnline(isOnline: boolean): void;
  /** Fires the events with which a browser announces that a page closes. */
  unload(): void;
  readonly printsLogs: boolean;
  /**
   * False if the definition has no `environment`. The replica then has its own modules and files, but Node's globals.
   */
  readonly isDevice: boolean;
  /** The storage that survives a restart. */
  readonly disk: { readonly isEmpty: boolean; readonly files: FileSpace; readData(): unknown[] };
}

/** A browser API that the application has used, but that devices do not have. */
export interface MissingApi {
  name: string;
  place: string | undefined;
  advice: string;
}

export interface Environment {
  /**
   * Creates the runtime for a replica or server that starts.
   * @param previous after a restart, the old runtime, whose storage the new one inherits
   */
  createRuntime(role: "client" | "server", uplink: Uplink, previous: ReplicaRuntime | undefined): ReplicaRuntime;
  /** Returns the line to add to the definition, if an exception shows that a global or a module is missing. */
  adviseOn(error: unknown): string | undefined;
  listMissingApis(work: () => Promise<unknown>): Promise<MissingApi[]>;
  /** Silences the devices' `console` from now on. */
  hideLogs(): void;
}

export const SHARE_MODULES_ADVICE =
  "If top-level code must run only once, and no module keeps a replica's state, add `sharesModules: true`.";

/**
 * The error that a client's `api` call throws if its request or response is lost. A failed `fetch` has it as its
 * `cause`.
 */
export class NetworkError extends Error {
  override readonly name = "NetworkError";
  readonly code = "ECONNRESET";
}

export const isNetworkError = (error: unknown): boolean =>
  error instanceof NetworkError || (error instanceof TypeError && error.cause instanceof NetworkError);

/**
 * The close frame that both ends of a WebSocket or stream receive when the connection breaks. RFC 6455 reserves code
 * 1006 for an abnormal closure.
 */
export const ABNORMAL_CLOSE = { type: "close", code: 1006, reason: "" } as const satisfies Frame;

/** The response of a load balancer that cannot reach the server. */
export const GATEWAY_ERROR: HttpResponse = {
  status: 503,
  headers: [["content-type", "text/plain"]],
  body: Buffer.from("Service Unavailable"),
};

/**
 * A placeholder response for a request whose connection the server closed without responding. Its status is 0, like a
 * network error's in the Fetch standard.
 */
export const HANG_UP: HttpResponse = { status: 0, headers: [], body: new Uint8Array() };
