import { once } from "node:events";
import {
  type ClientRequest,
  createServer,
  request as httpRequest,
  type IncomingMessage,
  type RequestOptions,
  type Server,
  type ServerResponse,
} from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { finished, pipeline } from "node:stream";
import { sleepUnlessAborted } from "../core/waiting.ts";
import type { Work } from "./plan.ts";
import { quotable } from "./shell.ts";

/** What became of a request that the balancer passed on. */
export interface Answer {
  /** 0: no worker accepted the connection. */
  worker: number;
  /** `POST /orders/7`. */
  request: string;
  /** 0: there was no answer. The connection broke, or the client gave up. */
  status: number;
  tookMs: number;
  /** The beginning of the body, if the status is 400 or more. */
  body?: string | undefined;
}

const SHOWN_ANSWERS = 5;

/** `POST /orders/7: status 400, "no such customer"`. */
export const describeAnswer = ({ request, status, body }: Omit<Answer, "worker">): string =>
  `${request}: ${status === 0 ? "no answer" : `status ${status}`}${body ? `, "${body}"` : ""}`;

/** The last of these requests with their answers, for messages. */
export const quotedAnswers = (answers: readonly Omit<Answer, "worker">[]): string =>
  answers.length === 0
    ? ""
    : `\nThe last requests:\n${answers
        .slice(-SHOWN_ANSWERS)
        .map((answer) => `  ${describeAnswer(answer)}`)
        .join("\n")}`;

interface LocalServer {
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
export async function connectTo(port: number, hosts = ["127.0.0.1", "::1"]): Promise<Socket | undefined> {
  for (const host of hosts) {
    const socket = connect({ host, port, noDelay: true }).on("error", () => {});
    if (await once(socket, "connect").catch(() => false)) return socket;
  }
  return undefined;
}

interface BalancerOptions {
  workers: number;
  /** Undefined if the worker does not listen, or is told to end. As in a deployment, it then gets no new requests. */
  connect(worker: number): Promise<Socket | undefined> | undefined;
  onAnswer(answer: Answer): void;
  /** A request goes on when this resolves. */
  admit?(request: IncomingMessage, response: ServerResponse): Promise<void> | undefined;
  /** Changes the path of a request before it is forwarded. */
  rewritePath?(path: string): string;
}

export interface Balancer extends LocalServer {
  /**
   * Sends a request of the run itself. It does not go through `url`: on a busy machine, it would wait there until its
   * client has given up. Resolves with the status. 0: there was no answer.
   */
  send(request: RequestOptions, body: string | undefined): Promise<number>;
}

/**
 * One address for all workers. It takes them in turn, skips those that do not listen, and never sends a request twice.
 */
export async function startBalancer({
  workers,
  connect,
  onAnswer,
  admit,
  rewritePath = String,
}: BalancerOptions): Promise<Balancer> {
  let turn = 0;
  async function pick(): Promise<{ worker: number; socket: Socket } | undefined> {
    const first = turn++;
    for (let tries = 0; tries < workers; tries++) {
      const worker = ((first + tries) % workers) + 1;
      const socket = await connect(worker);
      if (socket) return { worker, socket };
    }
    return undefined;
  }

  /**
   * Resolves with the head of a worker's answer, or with undefined if there is none.
   * @param readsBody true: a success whose body never ends is no answer
   */
  async function forward(
    options: RequestOptions,
    write: (request: ClientRequest) => void,
    readsBody = false,
  ): Promise<IncomingMessage | undefined> {
    const { worker = 0, socket } = (await pick()) ?? {};
    const startedMs = performance.now();
    let answer = await new Promise<IncomingMessage | undefined>((resolve) => {
      if (!socket) return resolve(undefined);
      const request = httpRequest({ ...options, createConnection: () => socket }, resolve);
      request.on("error", () => resolve(undefined)).once("close", () => socket.destroy());
      write(request);
    }).catch(() => void socket?.destroy());
    if (readsBody && answer && owesBody(answer)) answer = await readToEnd(answer);
    const tookMs = performance.now() - startedMs;
    const status = answer?.statusCode ?? 0;
    const body = answer && status >= 400 ? await peekAtBody(answer) : undefined;
    onAnswer({ worker, request: `${options.method} ${options.path}`, status, tookMs, body });
    return answer;
  }

  async function pass(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method, url = "/", headers } = request;
    const path = rewritePath(url);
    const gone = new AbortController();
    response.once("close", () => gone.abort());
    if (admit) await admit(request, response);
    const answer = await forward({ method, path, headers, signal: gone.signal }, (upstream) => request.pipe(upstream));
    if (!answer) return void response.writeHead(502).end();
    response.writeHead(answer.statusCode ?? 502, answer.headers);
    // A stream or a long poll may send its head long before its body.
    if (answer.readableLength === 0 && !answer.complete) response.flushHeaders();
    answer.on("error", () => response.destroy()).pipe(response);
  }
  const server = createServer({ requestTimeout: 0 }, (request, response) => {
    pass(
      request.on("error", () => {}),
      response,
    ).catch(() => response.destroy());
  });
  const upgraded = new Set<Socket>();
  // A WebSocket passes as its bytes. Any other upgrade is only an offer, which a server may decline.
  server.on("upgrade", async ({ method, url, headers }: IncomingMessage, client: Socket, head: Buffer) => {
    const isWebSocket = /websocket/i.test(headers.upgrade ?? "");
    const kept = Object.entries(headers).filter(([name]) => isWebSocket || !/^(upgrade|connection)$/.test(name));
    const lines = [`${method} ${url} HTTP/1.1`, ...kept.map((pair) => pair.join(": ")), "\r\n"];
    client.on("error", () => {}).unshift(Buffer.concat([Buffer.from(lines.join("\r\n"), "latin1"), head]));
    if (!isWebSocket) return void server.emit("connection", client);
    upgraded.add(client.on("close", () => upgraded.delete(client)));
    const { socket } = (await pick()) ?? {};
    if (socket) pipeline(client, socket, client, () => socket.destroy());
    else client.destroy();
  });
  const { url, close } = await serve(server);
  return {
    url,
    close() {
      for (const socket of upgraded) socket.destroy();
      return close();
    },
    async send(options, body) {
      const write = (request: ClientRequest) => {
        const timer = setTimeout(() => request.destroy(), options.timeout);
        request.once("close", () => clearTimeout(timer)).end(body);
      };
      const answer = await forward(options, write, true);
      answer?.on("error", () => {}).resume();
      return answer?.statusCode ?? 0;
    },
  };
}

/** A stream of events is not meant to end. */
const owesBody = ({ complete, statusCode = 0, headers }: IncomingMessage): boolean =>
  !complete && statusCode < 400 && !headers["content-type"]?.startsWith("text/event-stream");

/** Undefined if the connection broke before the end, or the client gave up. */
const readToEnd = (answer: IncomingMessage): Promise<IncomingMessage | undefined> =>
  new Promise((resolve) => finished(answer.resume(), (error) => resolve(error ? undefined : answer)));

/** Some servers send the body a moment after the head. */
const BODY_WITHIN_MS = 100;
const MAX_BODY = 200;

/** The first text of a body, on one line. It stays in the stream. */
async function peekAtBody(answer: IncomingMessage): Promise<string | undefined> {
  if (answer.headers["content-encoding"]) return undefined;
  const isUnderWay = () => answer.readableLength === 0 && !answer.complete && !answer.destroyed;
  answer.on("error", () => {});
  for (let waitedMs = 0; isUnderWay() && waitedMs < BODY_WITHIN_MS; waitedMs += 10)
    await new Promise((resolve) => setTimeout(resolve, 10));
  if (answer.readableLength === 0) return undefined;
  const bytes: Buffer = answer.read(answer.readableLength);
  answer.unshift(bytes);
  return quotable(bytes.toString().replace(/\s+/g, " ").trim()).slice(0, MAX_BODY) || undefined;
}

/** What stands for `{id}` and `{uuid}` in the request or the data of one job. */
export interface JobIds {
  id: string;
  uuid: string;
}

export const fillIds = (text: string, { id, uuid }: JobIds): string =>
  text.replaceAll("{id}", id).replaceAll("{uuid}", uuid);

const TRIES = 4;
const FIRST_BACKOFF_MS = 200;

interface SendOptions {
  balancer: Balancer;
  timeoutMs: number;
  tries?: number | undefined;
  signal: AbortSignal;
}

/**
 * Sends the request of one job as a usual client does: again, with the same Idempotency-Key, after a timeout, a broken
 * connection or a status of 500 or more. Resolves with the last status. 0: there was no answer.
 */
export async function sendRequest(
  work: Extract<Work, { from: "requests" }>,
  job: JobIds,
  { balancer, timeoutMs, tries: most = TRIES, signal }: SendOptions,
): Promise<number> {
  const { method } = work;
  const fill = (text: string) => fillIds(text, job);
  const body = /^(GET|HEAD|DELETE|OPTIONS)$/.test(method) ? undefined : fill(work.data);
  const headers = {
    host: new URL(balancer.url).host,
    "idempotency-key": job.uuid,
    ...(body === undefined ? {} : { "content-type": "application/json" }),
    ...Object.fromEntries(Object.entries(work.headers).map(([name, value]) => [name.toLowerCase(), fill(value)])),
  };
  for (let tries = 1; ; tries++) {
    const status = await balancer.send({ method, path: fill(work.path), headers, timeout: timeoutMs, signal }, body);
    if ((status > 0 && status < 500) || tries === most || signal.aborted) return status;
    await sleepUnlessAborted(FIRST_BACKOFF_MS * 2 ** (tries - 1), signal);
  }
}
