// An asynchronous `XMLHttpRequest` on top of a device's `fetch`, for axios, jQuery and older applications.
import { tryParseJson } from "../../core/try-or.ts";
import { refuseRun } from "../replicas/network-guard.ts";
import { fetchFromServer, type HttpClient } from "./fetch.ts";
import { BrowserEventTarget } from "./page.ts";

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
    this.readyState = STATES.OPENED;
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

  abort(): void {
    this.#controller.abort("abort");
  }

  send(body: RequestInit["body"] = null): void {
    const { signal } = this.#controller;
    const { url, method, headers } = this.#request;
    const timer = this.timeout > 0 ? setTimeout(() => this.#controller.abort("timeout"), this.timeout) : undefined;
    const end = (outcome: string) => {
      clearTimeout(timer);
      this.readyState = STATES.DONE;
      for (const type of ["readystatechange", outcome, "loadend"]) this.dispatchEvent(new Event(type));
    };
    fetchFromServer(this.#client, url, { method, headers, signal, body: /^(GET|HEAD)$/i.test(method) ? null : body })
      .then((response) => this.#read(response))
      .then(
        () => end("load"),
        () => end(signal.reason ?? "error"),
      );
  }

  async #read(response: Response): Promise<void> {
    const bytes = await response.arrayBuffer();
    this.status = response.status;
    this.statusText = response.statusText;
    this.responseURL = response.url;
    this.#responseHeaders = response.headers;
    this.responseText = Buffer.from(bytes).toString();
    if (this.responseType === "json") this.response = tryParseJson(this.responseText) ?? null;
    else if (this.responseType === "blob") this.response = new Blob([bytes]);
    else this.response = this.responseType === "arraybuffer" ? bytes : this.responseText;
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
