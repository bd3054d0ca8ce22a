// Carries the rest of a streamed response, such as server-sent events, as the frames of a connection. Its chunks
// therefore arrive in order, and a lost chunk breaks the response at both ends.
import { BodyStream } from "./body-stream.ts";
import { ABNORMAL_CLOSE, type Connection, type Frame, type HttpRequest } from "./runtime.ts";

const END_OF_BODY = { type: "close", code: 1000, reason: "" } as const satisfies Frame;

export class StreamedResponse implements Connection {
  readonly client: number;
  readonly streamOf: HttpRequest;
  readonly atClient: BodyStream;
  private readonly atServer: BodyStream;
  private readonly send: (from: number, frame: Frame) => void;

  /**
   * @param send puts a frame on the simulated network, from the device with index `from` to the other end of this
   * response's connection
   */
  constructor(client: number, request: HttpRequest, atServer: BodyStream, send: (from: number, frame: Frame) => void) {
    this.client = client;
    this.streamOf = request;
    this.atServer = atServer;
    this.send = send;
    this.atClient = new BodyStream(() => send(client, ABNORMAL_CLOSE));
  }

  /** Starts forwarding the server's body chunks to the client. Call it after the response's headers have been sent. */
  start(): void {
    this.atServer.pipeTo({
      write: (data) => this.send(0, { type: "message", data }),
      end: (isComplete) => this.send(0, isComplete ? END_OF_BODY : ABNORMAL_CLOSE),
    });
  }

  receiveFrame(receiver: number, frame: Frame): void {
    if (receiver === 0) this.atServer.cancel();
    else if (frame.type === "message") this.atClient.write(Buffer.from(frame.data));
    else this.atClient.end(frame === END_OF_BODY);
  }
}
