import { open, stat } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import { StringDecoder } from "node:string_decoder";
import { readIdempotencyKey } from "../core/idempotency.ts";
import { type Database, followList, listLines, listRows } from "./effect-lists.ts";
import { serve } from "./http.ts";
import type { EffectSource, RequestIdentity } from "./plan.ts";
import { plainLine } from "./program.ts";
import type { OutsideEffect } from "./providers/stubs.ts";
import { quotable, type Shell } from "./shell.ts";

/** Something that a job did to the outside world, such as sending a mail. */
export interface SeenEffect extends Partial<Omit<OutsideEffect, "identity">> {
  /** What identifies the job, such as the number of the invoice. */
  identity: string;
  /** The line or the request that shows it. */
  text: string;
  /** The key by which the receiver recognises a repetition. */
  key?: string | undefined;
  /** When a stub received the call, by the moved clock. */
  atMs?: number;
  /** True if the same call came again with the same key. That repeat is not listed. */
  wasRepeated?: boolean;
  /** True if the provider answered with an error, because it knew the key. */
  wasRejected?: boolean;
}

/** Finds the effects of all workers. */
export interface EffectObserver {
  /** A worker has written a line. */
  read(worker: number, line: string): void;
  /** The address for the requests of a worker. Undefined if effects are not requests. */
  urlOf(worker: number): string | undefined;
  /** The receiver of requests carries them out, but answers only when the returned function is called. */
  hang(): () => void;
  /** Until the returned function is called, a file is read only by `caughtUp`. So hours of virtual time cost little. */
  pausePolling(): () => void;
  /** Resolves when all effects that happened before now are known. Rejects if they cannot be read. */
  caughtUp(): Promise<void>;
  /**
   * Runs a producer that adds the same `jobs` every time, and may first delete their earlier effects. If it did, a job
   * that is still listed afterwards has had its effect again between two readings.
   */
  watchRerun<End>(produce: () => Promise<End>, jobs: ReadonlySet<string>): Promise<End>;
  close(): Promise<void>;
}

/** `worker` is 0 if it is not known which worker had the effect, as in a file or a database. */
type OnEffect = (effect: SeenEffect, worker: number) => void;

const unused: EffectObserver = {
  read() {},
  urlOf: () => undefined,
  hang: () => () => {},
  pausePolling: () => () => {},
  async caughtUp() {},
  watchRerun: (produce) => produce(),
  async close() {},
};

interface EffectObserverOptions {
  workers: number;
  onEffect: OnEffect;
  /** Runs the command of `--effect-command`. */
  shell?: Shell;
  /** Answers the query of `--effect-sql`. */
  database?: Database | undefined;
}

export async function watchEffects(
  source: EffectSource | undefined,
  { workers, shell, database, onEffect }: EffectObserverOptions,
): Promise<EffectObserver> {
  // The stubs report calls themselves.
  if (source === undefined || source.in === "calls") return unused;
  if (source.in === "requests") return { ...unused, ...(await startReceiver(source.identity, workers, onEffect)) };
  const pattern = new RegExp(source.pattern);
  const read = (worker: number, line: string) => {
    const identity = jobIn(line, pattern);
    // A part of a string keeps the whole chunk of output in memory. A copy does not.
    if (identity !== undefined) onEffect(structuredClone({ identity, text: quotable(line.trim()) }), worker);
  };
  if (source.in === "output") return { ...unused, read };
  if (source.in === "file") return { ...unused, ...(await followFile(source.path, (line) => read(0, line))) };
  const list = source.in === "sql" ? listRows(source.query, database!) : listLines(source.command, shell!);
  const { watchClearing, ...followed } = await followList(list, (line) => read(0, line));
  return {
    ...unused,
    ...followed,
    async watchRerun(produce, jobs) {
      const listSurvivors = await watchClearing();
      const end = await produce();
      for (const line of await listSurvivors()) if (jobs.has(jobIn(line, pattern) ?? "")) read(0, line);
      return end;
    },
  };
}

/**
 * The job that a line names: the first group of the pattern, or else its whole match. A logger may have put the message
 * in quotes, as in JSON and logfmt. Then the pattern is applied to the message, so that the name does not run on into
 * the next field.
 */
export function jobIn(line: string, pattern: RegExp): string | undefined {
  const nameIn = (text: string) => {
    const match = pattern.exec(text);
    return match ? (match[1] ?? match[0]) : undefined;
  };
  const match = pattern.exec(line);
  if (match && (match[1] === undefined || !/["\\]/.test(match[1]))) return match[1] ?? match[0];
  if (!match && !line.startsWith("{") && !line.includes('="')) return undefined;
  for (const [quoted] of line.matchAll(/"(?:[^"\\]|\\.)*"/g)) {
    const name = nameIn(plainLine(unquoted(quoted)).trimEnd());
    if (name !== undefined) return name;
  }
  return match?.[1];
}

function unquoted(quoted: string): string {
  try {
    return quoted.includes("\\") ? JSON.parse(quoted) : quoted.slice(1, -1);
  } catch {
    return quoted.slice(1, -1);
  }
}

const POLL_INTERVAL_MS = 20;
const READ_BYTES = 1 << 16;

/** Reads the lines that are added to a file from now on. The file need not exist yet. */
async function followFile(
  path: string,
  onLine: (line: string) => void,
): Promise<Pick<EffectObserver, "caughtUp" | "pausePolling" | "close">> {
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
  let paused: Promise<void> | undefined;

  async function readOn(): Promise<void> {
    const size = await sizeOf();
    // The file was emptied, so reading begins at its start again.
    if (size < position) position = 0;
    if (size === position) return;
    await using file = await open(path);
    const buffer = Buffer.alloc(READ_BYTES);
    for (;;) {
      const { bytesRead } = await file.read(buffer, 0, READ_BYTES, position);
      if (bytesRead === 0) break;
      position += bytesRead;
      const lines = (rest + decoder.write(buffer.subarray(0, bytesRead))).split(/\r*\n/);
      rest = lines.pop() ?? "";
      for (const line of lines) onLine(plainLine(line));
    }
  }

  // A reading that is in progress may have looked too early, so another one follows it.
  let lastReading = Promise.resolve();
  const caughtUp = () => {
    lastReading = lastReading.then(readOn);
    return lastReading;
  };
  const following = (async () => {
    while (!isOver) {
      await caughtUp();
      await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
      if (paused) await paused;
    }
    await caughtUp();
  })();
  following.catch(() => {});
  return {
    caughtUp,
    pausePolling() {
      const { promise, resolve: wake } = Promise.withResolvers<void>();
      paused = promise;
      return wake;
    },
    async close() {
      isOver = true;
      await following;
    },
  };
}

const MAX_BODY = 1 << 20;
/** A connection that the receiver closes may have a request on its way, which would look like a lost job. */
const NO_TIMEOUTS = { keepAliveTimeout: 0, headersTimeout: 0, requestTimeout: 0 };

/** Web servers for the requests of the program, one for each worker. They accept every request. */
async function startReceiver(
  identity: RequestIdentity,
  workers: number,
  onEffect: OnEffect,
): Promise<Pick<EffectObserver, "urlOf" | "hang" | "close">> {
  let hanging: Promise<void> | undefined;
  async function receive(request: IncomingMessage, worker: number): Promise<void> {
    const body = await readBody(request);
    const { method = "", url = "/", headers } = request;
    // These methods only read, so they are no effects.
    const found = /^(GET|HEAD|OPTIONS)$/.test(method) ? undefined : identityOf(identity, { url, headers, body });
    const key = readIdempotencyKey(headers);
    if (found !== undefined) onEffect({ identity: found, text: quotable(`${method} ${url} ${body}`), key }, worker);
    await hanging;
  }
  const servers = await Promise.all(
    Array.from({ length: workers + 1 }, (_, worker) =>
      serve(
        createServer(NO_TIMEOUTS, (request, response) => {
          receive(request, worker).then(
            () => response.writeHead(200, { "content-type": "application/json" }).end("{}"),
            () => response.destroy(),
          );
        }),
      ),
    ),
  );
  return {
    urlOf: (worker) => servers[worker]?.url,
    hang() {
      const { promise, resolve: answer } = Promise.withResolvers<void>();
      hanging = promise;
      return answer;
    },
    close: async () => void (await Promise.all(servers.map((server) => server.close()))),
  };
}

async function readBody(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length <= MAX_BODY) chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString("utf8");
}

interface ReceivedRequest {
  url: string;
  headers: IncomingMessage["headers"];
  body: string;
}

/** Undefined if the request does not have the header or the field. Then it is not an effect. */
function identityOf(identity: RequestIdentity, { url, headers, body }: ReceivedRequest): string | undefined {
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
