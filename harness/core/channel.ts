import type { ChildProcess } from "node:child_process";
import type { MessagePort, Worker } from "node:worker_threads";
import { HarnessError, messageOf, UnavailableError, UsageError } from "./errors.ts";

/** Carries messages to another process or thread and back, in order. */
export interface RpcPort {
  /**
   * Sends a message to the other process or thread. Throws if it cannot be serialized. A message to a closed port is
   * dropped.
   */
  send(message: unknown): void;
  onMessage(listener: (message: unknown) => void): void;
  /** Calls the listener with the reason when the other side cannot be reached any more. */
  onClose(listener: (reason: Error) => void): void;
}

/** An object whose members are all functions. */
export type RpcMethods<Offered> = { [Name in keyof Offered]: (...args: never[]) => unknown };

type Message =
  /** A remote call. If `id` is absent, the caller expects no reply. */
  | { type: "call"; id?: number; name: string; args: unknown[] }
  | { type: "result"; id: number; value: unknown }
  | { type: "error"; id: number; error: SentError };

interface SentError {
  name: string;
  message: string;
  stack: string;
  code: string | undefined;
  exitCode: number | undefined;
}

/**
 * Typed calls between two processes or threads. Each side offers functions to the other and calls those of the other.
 *
 * ```ts
 * // The parent calls `listen` and offers `progress`:
 * const channel = new Channel<ChildFunctions, ParentFunctions>(childProcessPort(child, "The server"), { progress });
 * const port = await channel.call("listen", "127.0.0.1");
 * // The child offers `listen` and calls `progress`:
 * const channel = new Channel<ParentFunctions, ChildFunctions>(parentProcessPort(), { listen });
 * channel.notify("progress", 0.5);
 * ```
 */
export class RpcChannel<Theirs extends RpcMethods<Theirs>, Ours extends RpcMethods<Ours> = Record<never, never>> {
  private readonly port: RpcPort;
  private readonly ours: Ours;
  private readonly waiting = new Map<number, { resolve(value: never): void; reject(error: Error): void }>();
  private lastId = 0;
  private closedBy: Error | undefined;

  constructor(port: RpcPort, ours: Ours) {
    this.port = port;
    this.ours = ours;
    port.onMessage((message) => this.receive(message as Message));
    port.onClose((reason) => this.close(reason));
  }

  /**
   * Calls a function in the other process or thread. Rejects with the error that it threw, which keeps its message,
   * stack and code.
   */
  call<Name extends keyof Theirs & string>(
    name: Name,
    ...args: Parameters<Theirs[Name]>
  ): Promise<Awaited<ReturnType<Theirs[Name]>>> {
    if (this.closedBy) return Promise.reject(this.closedBy);
    const id = ++this.lastId;
    return new Promise((resolve, reject) => {
      this.waiting.set(id, { resolve, reject });
      this.port.send({ type: "call", id, name, args } satisfies Message);
    });
  }

  /** Calls a function in the other process or thread, without waiting for a reply. */
  notify<Name extends keyof Theirs & string>(name: Name, ...args: Parameters<Theirs[Name]>): void {
    if (!this.closedBy) this.port.send({ type: "call", name, args } satisfies Message);
  }

  /** Rejects all pending and future calls with `reason`. Closing again has no effect. */
  close(reason: Error): void {
    if (this.closedBy) return;
    this.closedBy = reason;
    for (const { reject } of this.waiting.values()) reject(reason);
    this.waiting.clear();
  }

  private receive(message: Message): void {
    if (message.type === "call") {
      void this.answer(message);
      return;
    }
    const call = this.waiting.get(message.id);
    this.waiting.delete(message.id);
    if (message.type === "result") call?.resolve(message.value as never);
    else call?.reject(receivedError(message.error));
  }

  private async answer({ id, name, args }: Extract<Message, { type: "call" }>): Promise<void> {
    const run = () => (this.ours as Record<string, (...args: never[]) => unknown>)[name]!(...(args as never[]));
    // A notification has no caller to receive an error, so an exception stays uncaught and ends the process.
    if (id === undefined) return void (await run());
    try {
      this.port.send({ type: "result", id, value: await run() } satisfies Message);
    } catch (error) {
      this.port.send({ type: "error", id, error: sentError(error) } satisfies Message);
    }
  }
}

/** The port to a child process with an IPC channel. `name` names the process in errors. */
export function childProcessRpcPort(child: ChildProcess, name: string): RpcPort {
  return {
    send: (message) => child.send(message as object, () => {}),
    onMessage: (listener) => child.on("message", listener),
    onClose(listener) {
      child.on("error", (error) => listener(new Error(`${name}: ${error.message}`, { cause: error })));
      child.on("exit", (code, signal) => listener(new Error(`${name} ended (${signal ?? `code ${code}`})`)));
    },
  };
}

export function parentProcessRpcPort(): RpcPort {
  return {
    send: (message) => process.send?.(message, undefined, undefined, () => {}),
    onMessage: (listener) => process.on("message", listener),
    onClose: (listener) => process.on("disconnect", () => listener(new Error("The parent process is gone"))),
  };
}

/** The port to a worker thread, or from a worker thread to its parent. */
export function workerThreadRpcPort(thread: Worker | MessagePort): RpcPort {
  // Worker and MessagePort both have `on`, but signal their end with different events: "exit" and "close".
  const events = thread as Pick<Worker, "on">;
  return {
    send: (message) => thread.postMessage(message, []),
    onMessage: (listener) => events.on("message", listener),
    onClose(listener) {
      events.on("error", listener);
      events.on("exit", (code) => listener(new Error(`The thread ended (code ${code})`)));
      events.on("close", () => listener(new Error("The other thread closed its message port")));
    },
  };
}

function sentError(thrown: unknown): SentError {
  const { name, stack = "", code, exitCode } = (thrown instanceof Error ? thrown : new Error()) as HarnessError;
  return { name, message: messageOf(thrown), stack, code, exitCode };
}

function receivedError({ message, code, exitCode, ...rest }: SentError): Error {
  if (code === undefined || exitCode === undefined) return Object.assign(new Error(message), { code }, rest);
  const Kind: typeof HarnessError = exitCode === 64 ? UsageError : exitCode === 69 ? UnavailableError : HarnessError;
  return Object.assign(new Kind(message, { code, exitCode }), rest);
}
