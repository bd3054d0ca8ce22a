import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { parseEnv } from "node:util";
import { replace } from "../node/escapes.ts";
import { isTransportWriting } from "../scene/transports.ts";
import { currentSimulation } from "../time/current-simulation.ts";
import { separateGlobal } from "./own-globals.ts";
import { asMessage, Program } from "./program.ts";

/** The program whose code runs now. */
export function currentProgram(): Program | undefined {
  const { current } = currentSimulation().time;
  return current instanceof Program ? current : undefined;
}

const LISTENING = "on once off addListener prependListener prependOnceListener removeListener removeAllListeners".split(
  " ",
);

/** Ends the thread itself. Within a program, `process.reallyExit` ends only that program. */
export const trueExit = (process as unknown as { reallyExit(code: number): never }).reallyExit.bind(process);

/** Node emits these for the thread, whichever program ran last. */
const EMITTED_BY_NODE =
  /^(uncaughtException(Monitor)?|unhandledRejection|rejectionHandled|multipleResolves|(before)?exit|(internal)?message|disconnect|(new|remove)Listener)$/i;

/** Gives each program its own `process`: environment, arguments, signals, exit, output and messages. */
export function separateProcesses(): void {
  // With the zone of the host, one seed would have several verdicts.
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
    // The code after `process.exit` must not run.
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
  // Loggers such as pino write to the descriptor.
  replace(fs, "writeSync", ([descriptor, text], real) => {
    const program = currentProgram();
    if (!program || (descriptor !== 1 && descriptor !== 2)) return real();
    print(program, text);
    return Buffer.byteLength(text as string);
  });
  // TypeORM's decorators would collect the classes of all processes and all schedules there.
  separateGlobal("typeormMetadataArgsStorage");
  // Sentry keeps its client there, and OpenTelemetry takes only the first provider that registers.
  separateGlobal("__SENTRY__");
  separateGlobal(Symbol.for("opentelemetry.js.api.1"));
  // Node warns only once in a thread, so only the first schedule would print it.
  process.removeAllListeners("warning");
  syncBuiltinESMExports();
}

function calledBack(args: readonly unknown[]): true {
  const done = args.at(-1);
  if (typeof done === "function") process.nextTick(done);
  return true;
}
