import { once } from "node:events";
import {
  createServer,
  request as httpRequest,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { sleepUnlessAborted } from "../core/waiting.ts";
import type { Work } from "./plan.ts";

/** What became of a request that the balancer passed on. */
export interface Answer {
  /** 0: no worker accepted the connection. */
  worker: number;
  /** `POST /orders/7`. */
  request: string;
  /** 0: there was no answer. The connection broke, or the client gave up. */
  status: number;
  tookMs: number;
}

export interface LocalServer {
  url: string;
  close(): Promise<void>;
}

/** Listens at a free port of the loopback address. */
export async function serve(server: Server): Promise<LocalServer> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async close() {
      const closed = new Promise((resolve) => server.close(resolve));
      server.closeAllConnections();
      await closed;
    },
  };
}

/** Undefined: nothing listens at this port. A service that listens at `localhost` may have either address. */
export async function connectTo(port: number): Promise<Socket | undefined> {
  for (const host of ["127.0.0.1", "::1"]) {
    const socket = connect({ host, port, noDelay: true }).on("error", () => {});
    if (await once(socket, "connect").catch(() => false)) return socket;
  }
  return undefined;
}

interface BalancerOptions {
  /** The port of each worker, from worker 1 on. */
  ports: readonly number[];
  /** False: the worker is told to end. As in a deployment, it gets no new requests. */
  takesRequests(worker: number): boolean;
  onAnswer(answer: Answer): void;
}

/** One address for all workers. It takes them in turn, skips those that do not listen, and never sends a request twice. */
export function startBalancer({ ports, takesRequests, onAnswer }: BalancerOptions): Promise<LocalServer> {
  let turn = 0;
  async function pick(): Promise<{ worker: number; socket: Socket } | undefined> {
    const first = turn++;
    for (const [tries] of ports.entries()) {
      const index = (first + tries) % ports.length;
      const socket = takesRequests(index + 1) ? await connectTo(ports[index] ?? 0) : undefined;
      if (socket) return { worker: index + 1, socket };
    }
    return undefined;
  }

  async function pass(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method, url: path, headers } = request;
    const startedMs = performance.now();
    const { worker = 0, socket } = (await pick()) ?? {};
    let isReported = false;
    const report = (status: number) => {
      if (!isReported)
        onAnswer({ worker, request: `${method} ${path}`, status, tookMs: performance.now() - startedMs });
      isReported = true;
    };
    const fail = () => {
      report(0);
      if (response.headersSent) response.destroy();
      else response.writeHead(502).end();
    };
    if (!socket || request.socket.destroyed) {
      socket?.destroy();
      return fail();
    }
    const upstream = httpRequest({ method, path, headers, createConnection: () => socket }, (answer) => {
      const { statusCode = 502 } = answer;
      report(statusCode);
      response.writeHead(statusCode, answer.headers);
      answer.on("error", fail).pipe(response);
    }).on("error", fail);
    response.once("close", () => {
      report(0);
      upstream.destroy();
      socket.destroy();
    });
    request.on("error", () => {}).pipe(upstream);
  }
  return serve(
    createServer(
      { requestTimeout: 0 },
      (request, response) => void pass(request, response).catch(() => response.destroy()),
    ),
  );
}

const TRIES = 4;
const FIRST_BACKOFF_MS = 200;

interface SendOptions {
  url: string;
  timeoutMs: number;
  signal: AbortSignal;
}

/**
 * Sends the request of one job as a usual client does: again, with the same Idempotency-Key, after a timeout, a broken connection or a
 * status of 500 or more. Resolves with the last status. 0: there was no answer.
 */
export async function sendRequest(
  { method, path, headers, data }: Extract<Work, { from: "requests" }>,
  id: string,
  { url, timeoutMs, signal }: SendOptions,
): Promise<number> {
  const fill = (text: string) => text.replaceAll("{id}", id);
  const body = /^(GET|HEAD|DELETE|OPTIONS)$/.test(method) ? undefined : fill(data);
  const allHeaders = {
    "idempotency-key": id,
    ...(body === undefined ? {} : { "content-type": "application/json" }),
    ...Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), fill(value)])),
  };
  for (let tries = 1; ; tries++) {
    const status = await new Promise<number>((resolve) => {
      const options = { method, headers: allHeaders, agent: false, timeout: timeoutMs, signal };
      const request = httpRequest(url + fill(path), options, (answer) => {
        answer.on("error", () => {}).resume();
        resolve(answer.statusCode ?? 0);
      });
      request.on("timeout", () => request.destroy()).on("error", () => resolve(0));
      request.end(body);
    });
    if ((status > 0 && status < 500) || tries === TRIES || signal.aborted) return status;
    await sleepUnlessAborted(FIRST_BACKOFF_MS * 2 ** (tries - 1), signal);
  }
}
