// `FileReader`, with which older libraries read the Blob of a response or a WebSocket message.
import { tryOr } from "../../core/try-or.ts";
import { BrowserEventTarget, createProgressEvent } from "./events.ts";

const STATES = { EMPTY: 0, LOADING: 1, DONE: 2 };

export class FileReader extends BrowserEventTarget {
  readyState = STATES.EMPTY;
  result: string | ArrayBuffer | null = null;
  error: DOMException | null = null;
  /**
   * Incremented by each read and each abort, so that a pending read can detect that it was aborted, and discard its
   * result.
   */
  #readNumber = 0;

  readAsArrayBuffer(blob: Blob): void {
    this.#read(blob, (bytes) => bytes);
  }

  readAsBinaryString(blob: Blob): void {
    this.#read(blob, (bytes) => Buffer.from(bytes).toString("latin1"));
  }

  readAsDataURL(blob: Blob): void {
    const type = blob.type || "application/octet-stream";
    this.#read(blob, (bytes) => `data:${type};base64,${Buffer.from(bytes).toString("base64")}`);
  }

  readAsText(blob: Blob, encoding?: string): void {
    const decoder = tryOr(() => new TextDecoder(encoding), new TextDecoder());
    this.#read(blob, (bytes) => decoder.decode(bytes));
  }

  abort(): void {
    this.result = null;
    if (this.readyState !== STATES.LOADING) return;
    this.#readNumber++;
    this.error = new DOMException("The read was aborted", "AbortError");
    this.#finish("abort", 0);
  }

  #read(blob: Blob, convert: (bytes: ArrayBuffer) => string | ArrayBuffer): void {
    if (this.readyState === STATES.LOADING) throw new DOMException("The reader is busy", "InvalidStateError");
    const content = blob.arrayBuffer();
    const number = ++this.#readNumber;
    Object.assign(this, { readyState: STATES.LOADING, result: null, error: null });
    setImmediate(async () => {
      const bytes = await content;
      if (number === this.#readNumber) this.dispatchEvent(createProgressEvent("loadstart", 0, blob.size));
      if (number === this.#readNumber) this.dispatchEvent(createProgressEvent("progress", blob.size, blob.size));
      if (number !== this.#readNumber) return;
      this.result = convert(bytes);
      this.#finish("load", blob.size);
    });
  }

  #finish(outcome: "load" | "abort", size: number): void {
    this.readyState = STATES.DONE;
    this.dispatchEvent(createProgressEvent(outcome, size, size));
    // Skip `loadend` if an event listener has already started another read.
    if (this.readyState === STATES.DONE) this.dispatchEvent(createProgressEvent("loadend", size, size));
  }
}
Object.assign(FileReader, STATES);
Object.assign(FileReader.prototype, STATES);
