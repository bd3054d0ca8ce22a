// An asynchronous `XMLHttpRequest` on top of a device's `fetch`, for axios, jQuery and older applications.
import { tryOr, tryParseJson } from "../../core/try-or.ts";
import { refuseRun } from "../replicas/network-guard.ts";
import { BrowserEventTarget, createProgressEvent } from "./events.ts";
import { fetchFromServer, type HttpClient } from "./fetch.ts";

const STATES = { UNSENT: 0, OPENED: 1, HEADERS_RECEIVED: 2, LOADING: 3, DONE: 4 };

class SimulatedXmlHttpRequest extends BrowserEventTarget {
  readyState = STATES.UNSENT;
  status = 0;
  statusText = "";
  response: unknown = null;
  responseText = "";
  responseType = "";
  responseURL = "";
  timeout = 0;
  withCredentials = false;
  onloadend = null;
  readonly upload = new BrowserEventTarget();
  readonly #client: HttpClient;
  #request = { method: "GET", url: "", headers: new Headers() };
  #responseHeaders = new Headers();
  #mimeType: string | undefined;
  #controller = new AbortController();

  constructor(client: HttpClient) {
    super();
    Object.assign(this, STATES);
    this.#client = client;
  }

  open(method: string, url: string, isAsync = true): void {
    if (!isAsync) refuseRun("A synchronous XMLHttpRequest cannot be simulated. Replace the calling module in `mocks`.");
    this.#request = { method, url, headers: new Headers() };
    this.#controller = new AbortController();
    Object.assign(this, { status: 0, response: null, responseText: "" });
    this.#enter(STATES.OPENED);
  }

  setRequestHeader(name: string, value: string): void {
    this.#request.headers.append(name, value);
  }

  getResponseHeader(name: string): string | null {
    return this.#responseHeaders.get(name);
  }

  getAllResponseHeaders(): string {
    return [...this.#responseHeaders].map(([name, value]) => `${name}: ${value}\r\n`).join("");
  }

  overrideMimeType(type: string): void {
    this.#mimeType = type;
  }

  abort(): void {
    this.#controller.abort("abort");
  }

  send(body: RequestInit["body"] = null): void {
    const { signal } = this.#controller;
    const { url, method, headers } = this.#request;
    const timer = this.timeout > 0 ? setTimeout(() => this.#controller.abort("timeout"), this.timeout) : undefined;
    const end = (outcome: string) => {
      clearTimeout(timer);
      if (outcome !== "load") Object.assign(this, { status: 0, statusText: "", response: null, responseText: "" });
      this.#enter(STATES.DONE);
      for (const type of [outcome, "loadend"]) this.dispatchEvent(new Event(type));
    };
    this.dispatchEvent(createProgressEvent("loadstart", 0, 0));
    fetchFromServer(this.#client, url, { method, headers, signal, body: /^(GET|HEAD)$/i.test(method) ? null : body })
      .then((response) => this.#read(response))
      .then(
        () => end("load"),
        () => end(signal.reason ?? "error"),
      );
  }

  #enter(state: number): void {
    this.readyState = state;
    this.dispatchEvent(new Event("readystatechange"));
  }

  async #read(response: Response): Promise<void> {
    this.status = response.status;
    this.statusText = response.statusText;
    this.responseURL = response.url;
    this.#responseHeaders = response.headers;
    this.#enter(STATES.HEADERS_RECEIVED);
    const type = this.#mimeType ?? response.headers.get("content-type") ?? "";
    const decoder = tryOr(() => new TextDecoder(/charset=([\w-]+)/i.exec(type)?.[1]), new TextDecoder());
    const reader = response.body?.getReader();
    let bytes = Buffer.alloc(0);
    for (let next = await reader?.read(); next?.done === false; next = await reader?.read()) {
      bytes = Buffer.concat([bytes, next.value]);
      this.responseText += decoder.decode(next.value, { stream: true });
      this.#enter(STATES.LOADING);
      this.dispatchEvent(createProgressEvent("progress", bytes.length, Number(response.headers.get("content-length"))));
    }
    if (this.responseType === "json") this.response = tryParseJson(this.responseText) ?? null;
    else if (this.responseType === "blob") this.response = new Blob([bytes], { type });
    else this.response = this.responseType === "arraybuffer" ? new Uint8Array(bytes).buffer : this.responseText;
  }
}

export function createXmlHttpRequestClass(client: HttpClient): unknown {
  class XMLHttpRequest extends SimulatedXmlHttpRequest {
    constructor() {
      super(client);
    }
  }
  return Object.assign(XMLHttpRequest, STATES);
}
