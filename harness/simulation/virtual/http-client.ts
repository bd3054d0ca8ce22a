import http from "node:http";
import https from "node:https";
import net, { type Socket } from "node:net";
import { findHandle } from "../net/sockets.ts";
import { replace } from "../node/escapes.ts";
import { DISPATCHERS } from "./dispatchers.ts";
import { currentProgram } from "./process-globals.ts";

// Simulated programs use Node's own `fetch` and `node:http`, on simulated sockets. Node has one connection pool per
// thread, so this file gives each simulated process its own.

/** `fetch` times out if the server sends nothing for this long. */
const FETCH_TIMEOUT_MS = 300_000;

let keepsAlive = true;
let wasUsed = false;

/**
 * Resets the HTTP client state for a new run.
 * @param closes disables keep-alive. See `ScheduleRunRequest.closesHttp`
 */
export function resetHttpClients(closes = false): void {
  keepsAlive = !closes;
  wasUsed = false;
}

/** Whether this run has used HTTP with keep-alive, so that it might behave differently with `closesHttp`. */
export const hasKeptHttpAlive = (): boolean => keepsAlive && wasUsed;

export function simulateHttpClients(): void {
  simulateAgents();
  simulateFetch();
}

function asHttp(socket: Socket): Socket {
  wasUsed = true;
  const handle = findHandle(socket);
  if (handle) handle.speaksHttp = keepsAlive;
  return socket;
}

function simulateAgents(): void {
  for (const { Agent } of [http, https])
    replace(Agent.prototype, "createConnection", (_, real) => asHttp(real() as Socket));
  // Give each process its own global agent. Patch `_http_agent` rather than `http`, whose `globalAgent` only forwards
  // to it.
  for (const module of [process.getBuiltinModule("_http_agent") as typeof http, https]) {
    const ofThread = module.globalAgent;
    const { options } = ofThread as unknown as { options: http.AgentOptions };
    const key = Symbol("globalAgent");
    const create = () => new module.Agent(keepsAlive ? options : {});
    Object.defineProperty(module, "globalAgent", {
      get() {
        const program = currentProgram();
        return program ? program.globals.getOrInsertComputed(key, create) : ofThread;
      },
      set: (agent) => currentProgram()?.globals.set(key, agent),
    });
  }
}

type Dispatcher = new (options: object) => object;

function simulateFetch(): void {
  // Disable resource timing, whose buffer is shared by the whole thread and is emptied by a real timer.
  Object.assign(performance, { markResourceTiming() {} });
  // This loads undici, which installs its default dispatcher.
  void Response;
  const key = DISPATCHERS.findLast((one) => Reflect.get(globalThis, one) !== undefined)!;
  const Agent = Reflect.get(globalThis, key).constructor as Dispatcher;
  // Disable undici's header and body timeouts, which share one timer across the thread. Per-socket timers replace them.
  const create = () => new Agent({ connect, headersTimeout: 0, bodyTimeout: 0, pipelining: Number(keepsAlive) });
  replace(globalThis, "fetch", (_, real) => {
    if (Reflect.get(globalThis, key) === undefined) Reflect.set(globalThis, key, create());
    return real();
  });
}

interface Origin {
  protocol: string;
  hostname: string;
  port: string;
}

function connect({ protocol, hostname, port }: Origin, done: (error: Error | null, socket?: Socket) => void): void {
  const socket = asHttp(net.connect({ host: hostname, port: Number(port || (protocol === "https:" ? 443 : 80)) }));
  const handle = findHandle(socket)!;
  handle.isTimeoutOfNode = true;
  socket.destroy = destroyCheaply;
  socket.setTimeout(FETCH_TIMEOUT_MS).on("timeout", () => {
    // Unread data means that the caller is slow rather than the server, so restart the timeout.
    if (socket.readableLength > 0) socket.setTimeout(FETCH_TIMEOUT_MS);
    else socket.destroy(timeoutError(handle.hasAnswer ? "Body" : "Headers"));
  });
  socket.once("error", done).once("connect", () => done(null, socket.off("error", done)));
}

/**
 * A faster `socket.destroy`. undici closes connections with an informational error, and presetting `stack` avoids
 * formatting a trace for each.
 */
function destroyCheaply(this: Socket, error?: NodeJS.ErrnoException): Socket {
  if (error?.code === "UND_ERR_INFO") error.stack = `${error.name}: ${error.message}`;
  return net.Socket.prototype.destroy.call(this, error);
}

const timeoutError = (part: string): Error =>
  Object.assign(new Error(`${part} Timeout Error`), {
    name: `${part}TimeoutError`,
    code: `UND_ERR_${part.toUpperCase()}_TIMEOUT`,
  });
