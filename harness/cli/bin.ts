#!/usr/bin/env node
// Everything but the overview is imported on demand, so that `harness --help` answers quickly.
import type { StorageError } from "../core/storage-error.ts";
import { asksForOverview, formatOverview } from "./overview.ts";

/** Writes to stdout and stderr. If a reader goes away (`| head`), what is written afterwards is dropped. */
class Streams {
  #stdoutGone = false;
  #stderrGone = false;
  #failure: unknown;
  readonly #write = process.stdout.write.bind(process.stdout);

  constructor() {
    process.stdout.on("error", (error: NodeJS.ErrnoException) => {
      this.#stdoutGone = true;
      if (error.code !== "EPIPE" && error.code !== "ERR_STREAM_DESTROYED") this.#failure = error;
    });
    process.stderr.on("error", () => {
      this.#stderrGone = true;
    });
  }

  /** Filters all text that is written to stderr. A user's modules print there too, and may print a password. */
  redactStderr(redact: (text: string) => string): void {
    const { write } = process.stderr;
    process.stderr.write = ((chunk: Uint8Array | string, ...rest: []): boolean =>
      write.call(process.stderr, typeof chunk === "string" ? redact(chunk) : chunk, ...rest)) as typeof write;
  }

  readonly stdout = (text: string): void => {
    if (!this.#stdoutGone) this.#write(text);
  };

  /** Waits until stdout is flushed. Returns the write error, such as a full disk. A closed pipe is not an error. */
  async stdoutFailure(): Promise<StorageError | undefined> {
    await new Promise<void>((resolve) => this.#write("", () => resolve()));
    // The stream reports an error only after it has called back the writer.
    await new Promise((resolve) => setImmediate(resolve));
    if (this.#failure === undefined) return undefined;
    const { storageErrorOf } = await import("../core/storage-error.ts");
    return storageErrorOf(this.#failure, "Standard output", "another place for it") as StorageError;
  }

  /**
   * Reserves stdout for the command's data. Output of a user's module, from any thread, goes to stderr instead. Returns
   * a function that undoes this.
   */
  keepStdout(): () => void {
    const { write } = process.stdout;
    process.stdout.write = ((chunk: Uint8Array | string, ...rest: unknown[]): boolean => {
      if (!this.#stderrGone) process.stderr.write(chunk);
      const callback = rest.find((argument): argument is () => void => typeof argument === "function");
      if (callback) process.nextTick(callback);
      // After false, the writer would wait for a "drain" event that never comes.
      return true;
    }) as typeof write;
    return () => {
      process.stdout.write = write;
    };
  }

  readonly stderr = (text: string): void => {
    if (!this.#stderrGone) process.stderr.write(text);
  };
}

async function run(streams: Streams): Promise<number> {
  if (asksForOverview(process.argv.slice(2))) {
    streams.stdout(formatOverview());
    return 0;
  }
  const [{ redactSecrets }, { runCommandLine }, { endWithNpm }] = await Promise.all([
    import("../core/secrets.ts"),
    import("./command-line.ts"),
    import("./signals.ts"),
  ]);
  endWithNpm();
  streams.redactStderr(redactSecrets);
  const releaseStdout = streams.keepStdout();
  return await runCommandLine(streams).finally(releaseStdout);
}

const streams = new Streams();
const code = await run(streams);
const failure = await streams.stdoutFailure();
if (failure) streams.stderr(`${failure.message}\n`);
// Ends the process even if a timer or a socket is still open. The callback comes after everything was written.
process.stdout.write("", () => process.exit(failure?.exitCode ?? code));
