// The body of an HTTP response, which may still be growing.

export interface BodySink {
  write(chunk: Uint8Array): void;
  /**
   * Ends the response body.
   * @param isComplete false if the connection broke before the whole body was sent
   */
  end(isComplete: boolean): void;
}

/**
 * Buffers chunks until a reader is attached. Unlike Node's and the web's streams, it is synchronous, so a chunk is sent
 * in the step that wrote it.
 */
export class BodyStream implements BodySink {
  private readonly chunks: Uint8Array[] = [];
  private readonly onCancel: () => void;
  private sink: BodySink | undefined;
  private state: "open" | "complete" | "broken" = "open";

  /** @param onCancel tells the writer that the reader has gone away */
  constructor(onCancel: () => void) {
    this.onCancel = onCancel;
  }

  get isOpen(): boolean {
    return this.state === "open";
  }

  write(chunk: Uint8Array): void {
    if (!this.isOpen) return;
    if (this.sink) this.sink.write(chunk);
    else this.chunks.push(chunk);
  }

  end(isComplete: boolean): void {
    if (!this.isOpen) return;
    this.state = isComplete ? "complete" : "broken";
    this.sink?.end(isComplete);
  }

  cancel(): void {
    if (!this.isOpen) return;
    this.state = "broken";
    this.onCancel();
  }

  pipeTo(sink: BodySink): void {
    this.sink = sink;
    for (const chunk of this.chunks.splice(0)) sink.write(chunk);
    if (!this.isOpen) sink.end(this.state === "complete");
  }
}
