import { Duplex } from "node:stream";

/** One end of an in-memory connection, with the members of a socket that HTTP frameworks use. */
export class MemorySocket extends Duplex {
  peer!: MemorySocket;
  readonly remoteAddress = "127.0.0.1";
  private idleTimer: NodeJS.Timeout | undefined;

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.idleTimer?.refresh();
    process.nextTick(() => this.peer.push(chunk));
    done();
  }

  override _final(done: () => void): void {
    this.setTimeout(0);
    process.nextTick(() => this.peer.push(null));
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this._final(() => done(error));
  }

  /** Simulates a socket's idle timeout, because a server may use `response.setTimeout()` to end a long poll. */
  setTimeout(ms: number, onTimeout?: () => void): this {
    clearTimeout(this.idleTimer);
    this.idleTimer = ms > 0 ? setTimeout(() => this.emit("timeout"), ms) : undefined;
    if (onTimeout) this.once("timeout", onTimeout);
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }
}
