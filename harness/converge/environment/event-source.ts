// `EventSource` on top of a device's `fetch`, as the HTML standard defines it under "Server-sent events".
import { BrowserEventTarget } from "./events.ts";
import { fetchFromServer, type HttpClient, resolveUrl } from "./fetch.ts";

const STATES = { CONNECTING: 0, OPEN: 1, CLOSED: 2 };
/** Chromium's delay before it reconnects, unless the server sends a `retry` field. */
const DEFAULT_RETRY_MS = 3_000;

class SimulatedEventSource extends BrowserEventTarget {
  readonly url: string;
  readonly withCredentials: boolean;
  readyState = STATES.CONNECTING;
  readonly #client: HttpClient;
  readonly #controller = new AbortController();
  #retryMs = DEFAULT_RETRY_MS;
  #retryTimer: NodeJS.Timeout | undefined;
  #lastEventId = "";

  constructor(client: HttpClient, url: unknown, options?: { withCredentials?: boolean }) {
    super();
    Object.assign(this, STATES);
    this.url = resolveUrl(client, url).href;
    this.withCredentials = options?.withCredentials === true;
    this.#client = client;
    void this.#connect();
  }

  close(): void {
    this.readyState = STATES.CLOSED;
    clearTimeout(this.#retryTimer);
    this.#controller.abort();
  }

  /**
   * Opens the event stream, and reconnects after a network error or the end of the stream. A response that is not an
   * event stream, such as a 503, closes the `EventSource` permanently.
   */
  async #connect(): Promise<void> {
    const wasRefused = await this.#readStream().then(
      (wasAccepted) => !wasAccepted,
      () => false,
    );
    if (this.readyState === STATES.CLOSED) return;
    this.readyState = STATES.CONNECTING;
    if (wasRefused) this.close();
    else this.#retryTimer = setTimeout(() => this.#connect(), this.#retryMs);
    this.dispatchEvent(new Event("error"));
  }

  /**
   * Fetches the URL and dispatches its events until the stream ends. Returns false if the response is not a valid event
   * stream.
   */
  async #readStream(): Promise<boolean> {
    const { signal } = this.#controller;
    const headers = { accept: "text/event-stream", ...(this.#lastEventId && { "last-event-id": this.#lastEventId }) };
    const response = await fetchFromServer(this.#client, this.url, {
      headers,
      signal,
      cache: "no-store",
    } as RequestInit);
    if (response.status !== 200 || !/^text\/event-stream/i.test(response.headers.get("content-type") ?? ""))
      return false;
    signal.throwIfAborted();
    this.readyState = STATES.OPEN;
    this.dispatchEvent(new Event("open"));
    const fields: [name: string, value: string][] = [];
    for await (const line of readLines(response.body!)) {
      signal.throwIfAborted();
      const [, name = "", value = ""] = /^([^:]*):? ?(.*)$/s.exec(line)!;
      if (line === "") this.#dispatchMessage(fields.splice(0));
      else if (name === "retry" && /^\d+$/.test(value)) this.#retryMs = Number(value);
      else fields.push([name, value]);
    }
    return true;
  }

  #dispatchMessage(fields: readonly [string, string][]): void {
    const { event, id: lastEventId = this.#lastEventId } = Object.fromEntries(fields);
    const lines = fields.filter(([name]) => name === "data").map(([, value]) => value);
    this.#lastEventId = lastEventId;
    if (lines.length === 0) return;
    const { origin } = new URL(this.url);
    this.dispatchEvent(new MessageEvent(event || "message", { data: lines.join("\n"), lastEventId, origin }));
  }
}

/** Yields each complete line. A line may end with CR, LF or both, and a chunk may end between the two. */
async function* readLines(body: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let unfinished = "";
  let endedWithCr = false;
  for await (const chunk of body) {
    const text = decoder.decode(chunk, { stream: true });
    const lines = `${unfinished}${endedWithCr ? text.replace(/^\n/, "") : text}`.split(/\r\n|\r|\n/);
    endedWithCr = text.endsWith("\r");
    unfinished = lines.pop()!;
    yield* lines;
  }
}

export function createEventSourceClass(client: HttpClient): unknown {
  class EventSource extends SimulatedEventSource {
    constructor(url: unknown, options?: object) {
      super(client, url, options);
    }
  }
  return Object.assign(EventSource, STATES);
}
