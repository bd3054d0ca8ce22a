import type { Socket } from "node:net";
import { UnavailableError } from "../core/errors.ts";
import { SUPERUSER, socketIn } from "./address.ts";
import { CpuMeter } from "./cpu-meter.ts";
import type { EndOfReplyTest } from "./pending-answers.ts";
import {
  encode,
  encodeStartup,
  Framer,
  isFatal,
  isReady,
  type Row,
  readField,
  readTexts,
  readType,
  readValues,
} from "./protocol.ts";
import { real } from "./real.ts";

/**
 * A statement's timeout in real time. It is below the 30 s after which the watchdog ends an idle simulation process.
 */
export const STATEMENT_TIMEOUT_MS = 25_000;

/** The CPU time of all PostgreSQL backends that this process has used. */
export const backendCpu = new CpuMeter();

/** Thrown if PostgreSQL refuses a login. */
export class LoginError extends UnavailableError {
  /** The server's ErrorResponse message. */
  readonly reply: Buffer;

  constructor(reply: Buffer) {
    super(`PostgreSQL refused a connection. ${readField(reply, "M")}`);
    this.reply = reply;
  }
}

/** A real connection to PostgreSQL, and the backend process that serves it. */
export class Backend {
  pid = 0;
  readonly database: string;
  /** Backends with the same pool key are interchangeable after DISCARD ALL. */
  poolKey = "";
  /** The ParameterStatus values that the server reports at login, such as its version. */
  readonly parameters = new Map<string, string>();
  /** The messages of the current reply that have arrived so far. */
  inbox: Buffer[] = [];
  isClosed = false;
  private readonly socket: Socket;
  private isLast: EndOfReplyTest | undefined;
  private wake = () => {};

  private constructor(folder: string, database: string) {
    const framer = new Framer("server");
    this.database = database;
    this.socket = real.connect(socketIn(folder));
    this.socket.on("data", (chunk: Buffer) => {
      for (const message of framer.push(chunk)) {
        this.inbox.push(message);
        if (this.isLast?.(message)) this.isLast = undefined;
      }
      if (!this.isLast) this.wake();
    });
    this.socket.on("error", () => {});
    this.socket.on("close", () => {
      this.isClosed = true;
      this.wake();
    });
  }

  /**
   * Connects through the Unix socket in `folder`, and logs in.
   * @param startup additional startup parameters. The default `user` is the superuser
   * @throws LoginError
   */
  static async open(
    folder: string,
    database: string,
    startup: Readonly<Record<string, string>> = {},
  ): Promise<Backend> {
    const backend = new Backend(folder, database);
    const request = encodeStartup(Object.entries({ user: SUPERUSER, database, ...startup }));
    for (const message of await backend.ask(request, (reply) => isReady(reply) || isFatal(reply))) {
      if (isFatal(message)) {
        await backend.close();
        throw new LoginError(message);
      }
      if (readType(message) === "K") backend.pid = message.readInt32BE(5);
      if (readType(message) === "S") backend.parameters.set(...(readTexts(message) as [string, string]));
    }
    backendCpu.add(backend.pid);
    return backend;
  }

  /** True if a reply is still to come. */
  get isBusy(): boolean {
    return this.isLast !== undefined && !this.isClosed;
  }

  signal(name: NodeJS.Signals): void {
    if (!this.isClosed) real.kill(this.pid, name);
  }

  send(bytes: Buffer, isLast: EndOfReplyTest | undefined): void {
    this.isLast = isLast;
    this.socket.write(bytes);
  }

  /** Waits for the complete reply. Resolves with undefined if it takes longer than `withinMs` of real time. */
  async reply(withinMs: number): Promise<Buffer[] | undefined> {
    if (this.isBusy) {
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        timer = real.setTimeout(resolve, withinMs);
      });
      real.clearTimeout(timer);
    }
    if (this.isClosed) throw new UnavailableError(`PostgreSQL closed a connection. ${findError(this.inbox) ?? ""}`);
    if (this.isLast) return undefined;
    const { inbox } = this;
    this.inbox = [];
    return inbox;
  }

  async ask(bytes: Buffer, isLast: EndOfReplyTest, withinMs = STATEMENT_TIMEOUT_MS): Promise<Buffer[]> {
    this.send(bytes, isLast);
    const reply = await this.reply(withinMs);
    if (!reply) throw new UnavailableError(`PostgreSQL has not answered for ${withinMs / 1_000} s.`);
    return reply;
  }

  /** Sends each SQL text as a separate query, in one round trip, and returns all their rows. */
  async query(...texts: string[]): Promise<Row[]> {
    let left = texts.length;
    const bytes = Buffer.concat(texts.map((text) => encode("Q", text)));
    const reply = await this.ask(bytes, (message) => isReady(message) && --left === 0);
    const error = findError(reply);
    if (error) throw new UnavailableError(`PostgreSQL refused "${texts[0]!.trim().slice(0, 60)}": ${error}`);
    return reply.filter((message) => readType(message) === "D").map((message) => readValues(message));
  }

  /**
   * Closes the connection, and waits for the server to close its end, which it does after rolling back and releasing
   * its locks.
   */
  async close(): Promise<void> {
    backendCpu.remove(this.pid);
    if (this.isClosed) return;
    const closed = new Promise((resolve) => this.socket.once("close", resolve));
    if (this.isBusy) {
      this.signal("SIGTERM");
      this.signal("SIGCONT");
    } else this.socket.end();
    await closed;
  }
}

export function findError(reply: readonly Buffer[]): string | undefined {
  const error = reply.find((message) => readType(message) === "E");
  return error && readField(error, "M");
}
