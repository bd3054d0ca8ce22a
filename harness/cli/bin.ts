#!/usr/bin/env node
import { didYouMean } from "../core/config/nearest.ts";
import { UsageError } from "../core/errors.ts";
import { blankSecrets } from "../core/secrets.ts";
import { type StorageError, storageErrorOf } from "../core/storage-error.ts";
import { commandIndex } from "./commands/index.ts";
import { endWithNpm, signalExitCodes, watchSignals } from "./signals.ts";
import { createProgress, drawsInPlace, usesColour } from "./terminal.ts";

/** Runs the command line and gives the exit code. Never rejects. */
async function main(argv: readonly string[]): Promise<number> {
  const streams = new Streams();
  const code = await runCommand(argv, streams);
  const failure = await streams.stdoutFailure();
  if (failure === undefined) return code;
  streams.stderr(`${failure.message}\n`);
  return failure.exitCode;
}

async function runCommand(argv: readonly string[], streams: Streams): Promise<number> {
  const environment = process.env;
  const cwd = process.cwd();
  const releaseStdout = streams.keepStdout();
  const width = Math.min(process.stdout.columns ?? 100, 120);
  const [name = "", ...rest] = argv;
  let runFolder: string | undefined;
  const report = async (error: unknown): Promise<number> => {
    const { reportError } = await import("./report-error.ts");
    const { text, exitCode } = reportError(error, runFolder);
    streams.stderr(`${text}\n`);
    return exitCode;
  };
  // Errors that nobody caught are reported in the same way. The supervisor cleans up after the run.
  let isEnding = false;
  process.on("uncaughtException", (error) => {
    // Errors that follow the first one add nothing.
    if (isEnding) return;
    isEnding = true;
    void report(error).then((code) => process.exit(code));
  });
  try {
    const information = await informationFor(argv, width);
    if (information !== undefined) {
      streams.stdout(information);
      return 0;
    }
    const command = await entryNamed(name).load();
    const { resolveCommand } = await import("./command-line.ts");
    const input = await resolveCommand(command, rest, { environment, cwd });
    for (const warning of input.warnings) streams.stderr(`${warning}\n`);
    if (input.printed !== undefined) {
      streams.stdout(input.printed);
      return 0;
    }
    const wanted = input.wantsColour;
    const colour = {
      stdout: usesColour({ environment, wanted, isTty: process.stdout.isTTY === true }),
      stderr: usesColour({ environment, wanted, isTty: process.stderr.isTTY === true }),
    };
    const progress = createProgress({
      write: streams.stderr,
      inPlace: drawsInPlace({ environment, isTty: process.stderr.isTTY === true }),
      quiet: input.quiet,
      width: process.stderr.columns ?? 100,
      now: () => performance.now(),
    });
    const watch = watchSignals(process, {
      tell: (text) => (command.untilSignal ? undefined : progress.note(text)),
      exit: (code) => process.exit(code),
    });
    try {
      const code = await command.run(input, {
        stdout: streams.stdout,
        stderr: (text) => {
          progress.end();
          streams.stderr(text);
        },
        progress,
        environment,
        cwd,
        argv,
        colour,
        width,
        signal: watch.signal,
        setRunFolder(folder) {
          runFolder = folder;
        },
      });
      const interruptedBy = watch.interruptedBy();
      return interruptedBy === undefined || command.untilSignal ? code : signalExitCodes[interruptedBy];
    } catch (error) {
      const interruptedBy = watch.interruptedBy();
      // An error that the interruption caused is not reported.
      if (interruptedBy !== undefined && error === watch.signal.reason) return signalExitCodes[interruptedBy];
      throw error;
    } finally {
      progress.end();
      watch.stop();
    }
  } catch (error) {
    return await report(error);
  } finally {
    releaseStdout();
  }
}

/** The help, the version, or the completion of a word. Undefined: the command line asks for none of them. */
async function informationFor([name = "", ...rest]: readonly string[], width: number): Promise<string | undefined> {
  if (name === "" || name === "--help" || name === "-h" || name === "help") {
    const topic = name === "help" ? rest[0] : undefined;
    const { formatStartPage } = await import("./help.ts");
    return topic === undefined ? formatStartPage(width) : await helpOf(topic, width);
  }
  if (name === "--version" || name === "-V") {
    const { version } = await import("./version.ts");
    return `${version()}\n`;
  }
  if (name === "--complete") {
    const { complete } = await import("./help.ts");
    const [current = "", ...words] = rest;
    return (await complete(words, current)).map((word) => `${word}\n`).join("");
  }
  // What follows -- belongs to another program.
  const own = rest.includes("--") ? rest.slice(0, rest.indexOf("--")) : rest;
  return own.includes("--help") || own.includes("-h") ? await helpOf(name, width) : undefined;
}

function entryNamed(name: string): (typeof commandIndex)[number] {
  const entry = commandIndex.find((candidate) => candidate.name === name);
  if (entry) return entry;
  const names = commandIndex.map((candidate) => candidate.name);
  const what = name.startsWith("-")
    ? `The command comes first, and ${name} after it.`
    : `There is no command "${name}".`;
  throw new UsageError(`${what}${didYouMean(name, names)}`, { code: "UNKNOWN_COMMAND" });
}

async function helpOf(name: string, width: number): Promise<string> {
  const { summary, load } = entryNamed(name);
  const [{ formatHelp }, command] = await Promise.all([import("./help.ts"), load()]);
  return formatHelp(command, summary, width);
}

/** Writes to stdout and stderr. If a reader goes away (`| head`), what is written afterwards is dropped. */
class Streams {
  #stdoutGone = false;
  #stderrGone = false;
  #failure: unknown;
  readonly #write = process.stdout.write.bind(process.stdout);

  constructor() {
    const { write } = process.stderr;
    // A user's modules print there too, and may print a password.
    process.stderr.write = ((chunk: Uint8Array | string, ...rest: []): boolean =>
      write.call(process.stderr, typeof chunk === "string" ? blankSecrets(chunk) : chunk, ...rest)) as typeof write;
    process.stdout.on("error", (error: NodeJS.ErrnoException) => {
      this.#stdoutGone = true;
      if (error.code !== "EPIPE" && error.code !== "ERR_STREAM_DESTROYED") this.#failure = error;
    });
    process.stderr.on("error", () => {
      this.#stderrGone = true;
    });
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

endWithNpm();
const code = await main(process.argv.slice(2));
// Ends the process even if a timer or a socket is still open. The callback comes after everything was written.
process.stdout.write("", () => process.exit(code));
