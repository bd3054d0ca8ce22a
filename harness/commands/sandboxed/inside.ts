// The first process of a sandbox. It does a command's work, and leaves the terminal, the reporters and downloads to the
// process outside.
import { existsSync, readFileSync } from "node:fs";
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import { HarnessError } from "../../core/errors.ts";
import { exportRegisteredSecrets, importRegisteredSecrets, redactSecrets } from "../../core/secrets.ts";
import { findSystemResourceError } from "../../core/storage-error.ts";
import { type OutsideTask, outside } from "../../sandbox/current.ts";
import { handOverPorts } from "../../sandbox/forwarded-ports.ts";
import type { CommandIo } from "../io.ts";
import type { InsideApi, OutsideApi, SandboxOrder } from "./messages.ts";

/** Call this in an entry point that `runInSandbox` starts. */
export function serveInSandbox<Task>(work: (task: Task, io: CommandIo) => Promise<unknown>): void {
  const stop = new AbortController();
  const port = parentProcessRpcPort();
  const channel = new RpcChannel<OutsideApi, InsideApi>(port, { run, abort });
  // The run's supervisor kills any children that remain.
  port.onClose(() => process.exit());
  const crashed = new Promise<never>((_, reject) => process.on("uncaughtException", reject));

  // The output of the user's modules goes to stderr, without secrets, as it does outside.
  const write = process.stderr.write.bind(process.stderr);
  for (const stream of [process.stdout, process.stderr])
    stream.on("error", () => {}).write = ((chunk: Uint8Array | string, ...rest: []) =>
      write(typeof chunk === "string" ? redactSecrets(chunk) : chunk, ...rest) || true) as typeof write;

  // The channel keeps this process alive only while it awaits an answer, so that a promise that never settles is
  // noticed.
  let awaited = 0;
  outside.call = async <Value>(task: OutsideTask, ...args: unknown[]) => {
    if (++awaited === 1) process.channel?.ref();
    return (await channel.call("perform", task, args, exportRegisteredSecrets()).finally(() => {
      if (--awaited === 0) process.channel?.unref();
    })) as Value;
  };

  function abort(reason: string): void {
    stop.abort(new Error(reason));
    // A module that is still loading is ended by a signal's listener.
    const signal = /SIG(INT|TERM)/.exec(reason)?.[0] as NodeJS.Signals | undefined;
    if (signal) process.emit(signal, signal);
  }

  async function run({ task, io: facts, secrets, forwarded, outputFiles }: SandboxOrder): Promise<unknown> {
    importRegisteredSecrets(secrets);
    await handOverPorts(forwarded);
    process.channel?.unref();
    const pass = (to: "stderr" | "note" | "announce") => (text: string) => channel.notify(to, redactSecrets(text));
    const io: CommandIo = {
      ...facts,
      environment: process.env,
      signal: stop.signal,
      stdout: (text) => channel.notify("stdout", text),
      stderr: pass("stderr"),
      setRunFolder: (folder) => channel.notify("setRunFolder", folder),
      progress: {
        note: pass("note"),
        announce: pass("announce"),
        update: (state) => channel.notify("update", state),
        end: () => channel.notify("end"),
      },
    };
    const missing = outputFiles.filter((path) => !existsSync(path));
    try {
      return await Promise.race([work(task as Task, io), crashed]);
    } catch (error) {
      throw error instanceof HarnessError ? error : (findSystemResourceError(error) ?? error);
    } finally {
      process.channel?.ref();
      for (const path of missing) if (existsSync(path)) channel.notify("keepFile", path, readFileSync(path, "utf8"));
    }
  }
}
