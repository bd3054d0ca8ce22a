import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { parseEnv } from "node:util";
import { replace } from "../node/escapes.ts";
import { isTransportWriting } from "../scene/transports.ts";
import { currentSimulation } from "../time/current-simulation.ts";
import { separateGlobal } from "./own-globals.ts";
import { asMessage, Program } from "./program.ts";

/** Returns the simulated program that is currently running, or undefined in Holdfast's own code. */
export function currentProgram(): Program | undefined {
  const { current } = currentSimulation().time;
  return current instanceof Program ? current : undefined;
}

const LISTENING = "on once off addListener prependListener prependOnceListener removeListener removeAllListeners".split(
  " ",
);

/**
 * The original `process.reallyExit`, which exits the real process. The patched one ends only the current simulated
 * program.
 */
export const trueExit = (process as unknown as { reallyExit(code: number): never }).reallyExit.bind(process);

/**
 * The `process` events that Node emits for the real process. They do not belong to whichever simulated program ran
 * last.
 */
const EMITTED_BY_NODE =
  /^(uncaughtException(Monitor)?|unhandledRejection|rejectionHandled|multipleResolves|(before)?exit|(internal)?message|disconnect|(new|remove)Listener)$/i;

/** Gives each program its own `process`: environment, arguments, signals, exit, output and messages. */
export function separateProcesses(): void {
  // Ignore the host's time zone, so that a seed gives the same verdict on every machine.
  delete process.env.TZ;
  for (const name of ["env", "argv"] as const) {
    const ofThread = name === "env" ? { ...process.env } : process.argv;
    Object.defineProperty(process, name, {
      get: () => currentProgram()?.[name] ?? ofThread,
      set: (value) => Object.assign(currentProgram() ?? {}, { [name]: value }),
    });
  }
  const route = (owner: object, name: string, inProgram: (program: Program, args: never[]) => unknown) =>
    replace(owner, name, (args, real) => {
      const program = currentProgram();
      return program ? inProgram(program, args as never[]) : real();
    });
  const listen = (name: string) => (program: Program, args: never[]) =>
    Reflect.apply(Reflect.get(program.listeners, name), program.listeners, args);
  for (const name of LISTENING) route(process, name, (...args) => listen(name)(...args) && process);
  for (const name of ["listeners", "rawListeners", "listenerCount", "eventNames"]) route(process, name, listen(name));
  replace(process, "emit", (args, real) => {
    const program = EMITTED_BY_NODE.test(String(args[0])) ? undefined : currentProgram();
    return program ? listen("emit")(program, args as never[]) : real();
  });
  route(process, "loadEnvFile", ({ env }, [path = ".env"]: string[]) => {
    for (const [name, value] of Object.entries(parseEnv(fs.readFileSync(path, "utf8")))) env[name] ??= value;
  });
  route(process, "exit", (program, [code]) => {
    program.exit(code === undefined ? undefined : Number(code));
    // Throw, so that the code after the `process.exit` call does not run.
    throw new Error("process.exit was called");
  });
  route(process, "abort", (program) => {
    program.finish({ signal: "SIGABRT" });
    throw new Error("process.abort was called");
  });
  route(process, "reallyExit", (program, [code]) => {
    program.finish({ code });
    throw new Error("process.reallyExit was called");
  });
  replace(process, "kill", ([pid, signal = "SIGTERM"], refused) => {
    const program = currentProgram();
    if (!program || pid !== program.pid) return refused();
    if (signal !== 0) program.signal(signal as NodeJS.Signals);
    return true;
  });
  route(process, "send", (program, [data, ...rest]) => {
    if (program.state !== "ended") program.events.sent(asMessage(data));
    return calledBack(rest);
  });
  route(process, "disconnect", (program) => void program.listeners.removeAllListeners("message"));
  replace(process, "cwd", (_, real) => currentProgram()?.cwd ?? real());
  const print = (program: Program, text: unknown) => {
    if (program.state !== "ended" || isTransportWriting())
      program.events.printed(typeof text === "string" ? text : Buffer.from(text as Buffer).toString());
  };
  for (const stream of [process.stdout, process.stderr]) {
    route(stream, "write", (program, [text, ...rest]) => {
      print(program, text);
      return calledBack(rest);
    });
  }
  // Capture direct writes to file descriptors 1 and 2, which loggers such as pino use instead of `process.stdout`.
  replace(fs, "writeSync", ([descriptor, text], real) => {
    const program = currentProgram();
    if (!program || (descriptor !== 1 && descriptor !== 2)) return real();
    print(program, text);
    return Buffer.byteLength(text as string);
  });
  // TypeORM's decorators register entities in this global, which would otherwise accumulate across processes and
  // schedules.
  separateGlobal("typeormMetadataArgsStorage");
  // Each process needs its own copy of these globals: Sentry stores its client in one, and OpenTelemetry accepts only
  // one provider.
  separateGlobal("__SENTRY__");
  separateGlobal(Symbol.for("opentelemetry.js.api.1"));
  // Suppress Node's warnings. Each is emitted once per thread, so the first schedule's output would differ from the
  // rest.
  process.removeAllListeners("warning");
  syncBuiltinESMExports();
}

function calledBack(args: readonly unknown[]): true {
  const done = args.at(-1);
  if (typeof done === "function") process.nextTick(done);
  return true;
}
