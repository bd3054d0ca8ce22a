import { open, stat } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { StringDecoder } from "node:string_decoder";
import type { EffectSource, RequestIdentity } from "./plan.ts";

/** Something that a job did to the outside world, such as sending a mail. */
export interface SeenEffect {
  /** What identifies the job, such as the number of the invoice. */
  identity: string;
  /** The line or the request that shows it. */
  text: string;
  /** The key by which the receiver recognises a repetition. */
  key?: string | undefined;
  /** True: a repetition that the receiver recognises, so that it does no harm. */
  harmless?: boolean | undefined;
}

/** Finds the effects of all copies. */
export interface EffectWatch {
  /** A copy has written a line. */
  read(worker: number, line: string): void;
  /** The address for the requests of a copy. Undefined: effects are not requests. */
  urlOf(worker: number): string | undefined;
  close(): Promise<void>;
}

/** @param onEffect `worker` is 0 if it is not known which copy had the effect, because all copies write to one file */
export async function watchEffects(
  source: EffectSource,
  workers: number,
  onEffect: (effect: SeenEffect, worker: number) => void,
): Promise<EffectWatch> {
  const unused = { read: () => {}, urlOf: () => undefined };
  if (source.in === "requests") {
    const keys = new Set<string>();
    const servers = await Promise.all(
      Array.from({ length: workers }, (_, index) =>
        startEffectServer(source.identity, keys, (effect) => onEffect(effect, index + 1)),
      ),
    );
    return {
      ...unused,
      urlOf: (worker) => servers[worker - 1]?.url,
      close: async () => void (await Promise.all(servers.map((server) => server.close()))),
    };
  }
  const readLine = effectReader(effectPattern(source.pattern));
  const read = (worker: number, line: string) => {
    const effect = readLine(line);
    if (effect) onEffect(effect, worker);
  };
  if (source.in === "output") return { ...unused, read, close: async () => {} };
  return { ...unused, close: await followFile(source.path, (line) => read(0, line)) };
}

/** @throws SyntaxError */
export const effectPattern = (pattern: string): RegExp => new RegExp(pattern);

const LONGEST_TEXT = 300;

/** Finds effects in lines. The first group of the pattern identifies the job. If there is no group, the whole match does. */
function effectReader(pattern: RegExp): (line: string) => SeenEffect | undefined {
  return (line) => {
    const match = pattern.exec(line);
    return match ? { identity: match[1] ?? match[0], text: line.trim().slice(0, LONGEST_TEXT) } : undefined;
  };
}

const LOOK_EVERY_MS = 20;
const READ_BYTES = 1 << 16;

/** Reads the lines that are added to a file from now on. The file need not exist yet. Returns a function that stops this. */
async function followFile(path: string, onLine: (line: string) => void): Promise<() => Promise<void>> {
  const sizeOf = () =>
    stat(path).then(
      ({ size }) => size,
      () => 0,
    );
  let position = await sizeOf();
  // A read may end in the middle of a character.
  const decoder = new StringDecoder();
  let rest = "";
  let isOver = false;

  async function readOn(): Promise<void> {
    const size = await sizeOf();
    // The file was emptied, so reading begins at its start again.
    if (size < position) position = 0;
    if (size === position) return;
    const file = await open(path);
    try {
      const buffer = Buffer.alloc(READ_BYTES);
      for (;;) {
        const { bytesRead } = await file.read(buffer, 0, READ_BYTES, position);
        if (bytesRead === 0) break;
        position += bytesRead;
        const lines = (rest + decoder.write(buffer.subarray(0, bytesRead))).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) onLine(line);
      }
    } finally {
      await file.close();
    }
  }

  const reading = (async () => {
    while (!isOver) {
      await readOn();
      await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS));
    }
    await readOn();
  })();
  reading.catch(() => {});
  return async () => {
    isOver = true;
    await reading;
  };
}

const LONGEST_BODY = 1 << 20;

interface EffectServer {
  url: string;
  close(): Promise<void>;
}

/**
 * A web server for the requests of the program. It accepts every request. Two requests with the same Idempotency-Key are one effect, because
 * a receiver that knows this header ignores the second.
 */
async function startEffectServer(
  identity: RequestIdentity,
  knownKeys: Set<string>,
  onEffect: (effect: SeenEffect) => void,
): Promise<EffectServer> {
  const server = createServer((request, response) => {
    void readBody(request).then(
      (body) => {
        const { method = "", url = "/", headers } = request;
        // These methods only read, so they are no effects.
        const isEffect = method !== "GET" && method !== "HEAD" && method !== "OPTIONS";
        const found = isEffect ? identityOf(identity, { url, headers, body }) : undefined;
        const key = headers["idempotency-key"];
        const harmless = typeof key === "string" && knownKeys.has(key);
        if (typeof key === "string") knownKeys.add(key);
        if (found !== undefined) {
          onEffect({
            identity: found,
            text: `${method} ${url} ${body}`.trim().slice(0, LONGEST_TEXT),
            key: typeof key === "string" ? key : undefined,
            harmless: harmless || undefined,
          });
        }
        response.writeHead(200, { "content-type": "application/json" });
        response.end("{}");
      },
      () => response.destroy(),
    );
  });
  await listen(server);
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async close() {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

function listen(server: Server): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen(0, "127.0.0.1", resolve);
  });
}

async function readBody(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length <= LONGEST_BODY) chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString("utf8");
}

interface ReceivedRequest {
  url: string;
  headers: IncomingMessage["headers"];
  body: string;
}

/** Undefined: the request does not have the header or the field. Then it is not an effect. */
export function identityOf(identity: RequestIdentity, { url, headers, body }: ReceivedRequest): string | undefined {
  if (identity.in === "path") return url;
  if (identity.in === "header") return headers[identity.name.toLowerCase()]?.toString();
  const value = fieldOf(body, identity.name);
  return value === undefined || value === null
    ? undefined
    : String(typeof value === "object" ? JSON.stringify(value) : value);
}

/** A field of a JSON document or of a form. `invoice.id` is the field `id` of the field `invoice`. */
function fieldOf(body: string, name: string): unknown {
  try {
    let value: unknown = JSON.parse(body);
    for (const part of name.split(".")) value = (value as Record<string, unknown> | null | undefined)?.[part];
    return value;
  } catch {
    return new URLSearchParams(body).get(name);
  }
}
