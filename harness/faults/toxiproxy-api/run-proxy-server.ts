import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { join } from "node:path";
import { messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { packageRoot } from "../../core/folders.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { parseWrittenJson, readTextFile } from "../../core/text-file.ts";
import { startFaultProxy } from "../proxy/fault-proxy.ts";
import { ProxyCollection } from "./proxy-collection.ts";
import { ApiError, badRequest } from "./toxic-types.ts";

interface ProxyServerOptions {
  supervisor?: Supervisor;
  /** The host of the API. Default 127.0.0.1. */
  host?: string;
  /** The port of the API; 0 takes any free port. Default 8474, as Toxiproxy. */
  port?: number;
  seed?: number;
  /** Path of a JSON file with an array of proxies, as for `-config` of Toxiproxy. */
  config?: string | undefined;
  /** Whether proxies may listen on non-loopback addresses, as is needed in a container. */
  anyAddress?: boolean;
}

export interface ProxyServer {
  /** The address of the API: `http://127.0.0.1:8474`. */
  url: string;
  /** The proxies that were created from the `config` file, with their listen addresses. */
  proxies: readonly { name: string; listen: string; upstream: string }[];
  /** Resolves if the proxy's process ends before `close` is called. */
  died: Promise<Error>;
  close(): Promise<void>;
}

/**
 * Starts a standalone fault proxy that is controlled through Toxiproxy 2's HTTP API. Holdfast's own network faults are
 * available as extra toxic types. Throws `UsageError` for a bad configuration, and `UnavailableError` if it cannot
 * listen.
 */
export async function runProxyServer(options: ProxyServerOptions = {}): Promise<ProxyServer> {
  const { supervisor, host = "127.0.0.1", port = 8474, seed = 1, config, anyAddress = false } = options;
  const proxy = await startFaultProxy({ seed, supervisor });
  const died = once(proxy, "died").then(([error]) => error as Error);
  try {
    const collection = new ProxyCollection(proxy, { anyAddress });
    const proxies = config === undefined ? [] : await populate(collection, config);
    const api = toxiproxyApi(collection, apiVersion());
    await listen(api, host, port);
    const bound = api.address() as { port: number };
    return {
      url: `http://${host.includes(":") ? `[${host}]` : host}:${bound.port}`,
      proxies,
      died,
      async close() {
        api.close();
        api.closeAllConnections();
        await proxy.close();
      },
    };
  } catch (error) {
    await proxy.close();
    throw error;
  }
}

async function populate(collection: ProxyCollection, path: string) {
  let json: unknown;
  try {
    json = parseWrittenJson(readTextFile(path));
  } catch (error) {
    throw new UsageError(`The configuration ${path} cannot be read: ${messageOf(error)}`, { cause: error });
  }
  try {
    return await collection.populate(json);
  } catch (error) {
    if (error instanceof ApiError)
      throw new UsageError(`The configuration ${path}: ${error.message}`, { cause: error });
    throw new UnavailableError(`The proxies defined in ${path} cannot be started: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

async function listen(api: Server, host: string, port: number): Promise<void> {
  try {
    api.listen(port, host);
    await once(api, "listening");
  } catch (error) {
    throw new UnavailableError(
      `The API cannot listen on ${host}:${port}: ${messageOf(error)}. Check whether Toxiproxy is already running there, or choose another port.`,
      { cause: error },
    );
  }
}

/** Returns the Toxiproxy API version that clients check, with Holdfast's version as build metadata. */
function apiVersion(): string {
  const { version } = JSON.parse(readFileSync(join(packageRoot(), "package.json"), "utf8")) as { version: string };
  return `2.9.0+holdfast.${version}`;
}

interface Answer {
  status: number;
  body?: unknown;
}

/** The HTTP API of Toxiproxy 2 for a collection of proxies. Requests are served one after the other. */
function toxiproxyApi(proxies: ProxyCollection, version: string): Server {
  let last: Promise<unknown> = Promise.resolve();
  return createServer((request, response) => {
    const answered = last.then(() => answer(request, proxies, version));
    last = answered.catch(() => undefined);
    void answered.then(
      (result) => send(response, result),
      (error: unknown) => sendError(response, error),
    );
  });
}

async function answer(request: IncomingMessage, proxies: ProxyCollection, version: string): Promise<Answer> {
  // Reject browsers, as Toxiproxy does, so that a web page cannot control the proxy.
  if (request.headers["user-agent"]?.startsWith("Mozilla/")) throw new ApiError("User agent not allowed", 403);
  const { pathname } = new URL(request.url ?? "/", "http://localhost");
  const [first, proxy, toxics, toxic] = pathname.split("/").slice(1).map(decodeURIComponent);
  const method = request.method === "PATCH" ? "POST" : request.method;
  const depth = pathname.split("/").length - 1;
  const route = `${method} ${first}${depth > 1 ? "/proxy" : ""}${depth > 2 ? `/${toxics}` : ""}${depth > 3 ? "/toxic" : ""}`;
  switch (route) {
    case "GET version":
      return { status: 200, body: { version } };
    case "POST reset":
      await proxies.reset();
      return { status: 204 };
    case "GET proxies":
      return { status: 200, body: Object.fromEntries(proxies.list().map((each) => [each.name, each])) };
    case "POST proxies":
      return { status: 201, body: await proxies.create(await jsonOf(request)) };
    case "POST populate":
      return { status: 201, body: { proxies: await proxies.populate(await jsonOf(request)) } };
    case "GET proxies/proxy":
      return { status: 200, body: proxies.show(proxy ?? "") };
    case "POST proxies/proxy":
      return { status: 200, body: await proxies.update(proxy ?? "", await jsonOf(request)) };
    case "DELETE proxies/proxy":
      await proxies.remove(proxy ?? "");
      return { status: 204 };
    case "GET proxies/proxy/toxics":
      return { status: 200, body: proxies.listToxics(proxy ?? "") };
    case "POST proxies/proxy/toxics":
      return { status: 200, body: await proxies.createToxic(proxy ?? "", await jsonOf(request)) };
    case "GET proxies/proxy/toxics/toxic":
      return { status: 200, body: proxies.showToxic(proxy ?? "", toxic ?? "") };
    case "POST proxies/proxy/toxics/toxic":
      return { status: 200, body: await proxies.updateToxic(proxy ?? "", toxic ?? "", await jsonOf(request)) };
    case "DELETE proxies/proxy/toxics/toxic":
      await proxies.removeToxic(proxy ?? "", toxic ?? "");
      return { status: 204 };
    default:
      throw new ApiError("404 page not found", 404);
  }
}

async function jsonOf(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    size += chunk.length;
    if (size > maxBytes) throw badRequest(`more than ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  try {
    return JSON.parse(Buffer.concat(chunks).toString());
  } catch (error) {
    throw badRequest(messageOf(error));
  }
}

function send(response: ServerResponse, { status, body }: Answer): void {
  response.statusCode = status;
  if (body === undefined) response.end();
  else {
    response.setHeader("Content-Type", "application/json");
    response.end(`${JSON.stringify(body)}\n`);
  }
}

function sendError(response: ServerResponse, error: unknown): void {
  const status = error instanceof ApiError ? error.status : 500;
  send(response, { status, body: { error: messageOf(error), status } });
}

const maxBytes = 1024 * 1024;
