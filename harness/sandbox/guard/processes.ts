// Passes the guard on to child processes and threads. Without namespaces, it also refuses the code that the guard
// cannot cover.

import { ChildProcess } from "node:child_process";
import { join } from "node:path";
import workerThreads, { type WorkerOptions } from "node:worker_threads";
import { loadBuiltinQuietly } from "../../core/quiet-builtin.ts";
import { tryOr } from "../../core/try-or.ts";
import { SANDBOX_FILES, type SandboxSettings } from "../current.ts";
import { findUnguardedProgram } from "./programs.ts";
import { isOwnCall, listCallers, realFs, recordRefusal } from "./report.ts";

/** Node's internal form of the arguments of `spawn`, `exec`, `fork` and their synchronous variants. */
interface SpawnOptions {
  file: string;
  args: string[];
  cwd?: string;
  envPairs: string[];
}

/** Native modules that only compute. */
const COMPUTES_ONLY =
  /\/node_modules\/(@(msgpackr-extract|node-rs|rollup|rolldown|swc|oxc-\w+)\/|(msgpackr-extract|bcrypt|argon2|bufferutil|utf-8-validate|fsevents|lightningcss[\w-]*)\/)/;
const NODE_OPTIONS = "NODE_OPTIONS=";

/** The value of NODE_OPTIONS that preloads the guard. It comes first, because the user's own preloads may connect. */
export function addGuardOption(folder: string, others = ""): string {
  const option = `--require ${JSON.stringify(join(folder, SANDBOX_FILES.guard))}`;
  return `${option} ${others.replace(option, "")}`.trim();
}

export function guardProcesses(settings: SandboxSettings): void {
  const { folder, files } = settings;
  // Hide the guard from the program, and from a simulation, which would load it again for each simulated process.
  const others = process.env.NODE_OPTIONS?.replace(addGuardOption(folder), "").trim();
  if (others) process.env.NODE_OPTIONS = others;
  else delete process.env.NODE_OPTIONS;

  function confine(options: SpawnOptions): SpawnOptions {
    const read = (prefix: string) => options.envPairs.find((pair) => pair.startsWith(prefix))?.slice(prefix.length);
    const envPairs = [
      ...options.envPairs.filter((pair) => !pair.startsWith(NODE_OPTIONS)),
      NODE_OPTIONS + addGuardOption(folder, read(NODE_OPTIONS)),
    ];
    const callers = files === "guarded" ? listCallers() : undefined;
    if (!callers || isOwnCall(callers, settings)) return { ...options, envPairs };
    const place = { cwd: options.cwd || process.cwd(), path: read("PATH=") };
    const target = findUnguardedProgram([options.file, ...options.args.slice(1)], place, settings);
    if (target === undefined) return { ...options, envPairs };
    // A process that fails reports the refusal through every API, with or without a callback.
    const message = recordRefusal({ action: "start", target }, callers, settings);
    return { ...options, file: "/bin/sh", args: ["sh", "-c", 'echo "$0" >&2; exit 69', message], envPairs };
  }

  // The synchronous functions share no public entry point, so their binding is wrapped.
  for (const owner of [ChildProcess.prototype, Reflect.get(process, "binding")("spawn_sync")]) {
    const { spawn } = owner;
    owner.spawn = function (this: unknown, options: SpawnOptions) {
      const started = spawn.call(this, confine(options));
      if (this instanceof ChildProcess) noteProcess(this.pid, settings);
      return started;
    };
  }
  if (files !== "guarded") return;
  guardSignals(settings);
  guardNativeCode(settings);

  const { execve } = process;
  if (execve)
    process.execve = (file, args = [], env = process.env) => {
      const envPairs = Object.entries(env).map(([name, value]) => `${name}=${value}`);
      const confined = confine({ file, args: [...args], envPairs });
      return execve(
        confined.file,
        confined.args,
        Object.fromEntries(confined.envPairs.map((pair) => pair.split(/=(.*)/s))),
      );
    };

  // A thread with its own environment or flags reads NODE_OPTIONS again, instead of inheriting the preloads.
  workerThreads.Worker = new Proxy(workerThreads.Worker, {
    construct(Worker, [file, options = {}]: [string, WorkerOptions?], subclass) {
      if (!options.env && !options.execArgv) return Reflect.construct(Worker, [file, options], subclass);
      const given = options.env ?? process.env;
      const own =
        typeof given === "symbol"
          ? { execArgv: ["--require", join(folder, SANDBOX_FILES.guard), ...(options.execArgv ?? [])] }
          : { env: { ...given, NODE_OPTIONS: addGuardOption(folder, given.NODE_OPTIONS) } };
      return Reflect.construct(Worker, [file, { ...options, ...own }], subclass);
    },
  });
}

/** Refuses addons and the libraries of `node:ffi`, which can make any system call. */
function guardNativeCode(settings: SandboxSettings): void {
  function refuse(target: string): never {
    const message = recordRefusal({ action: "load", target }, listCallers(), settings);
    throw Object.assign(new Error(message), { code: "ERR_DLOPEN_DISABLED" });
  }
  const { dlopen } = process;
  process.dlopen = (module, target, ...flags) =>
    COMPUTES_ONLY.test(target) ? dlopen(module, target, ...flags) : refuse(target);

  // Not an arrow function, because `DynamicLibrary` is called with `new`.
  function refuseLibrary(path: string | null): never {
    return refuse(path ?? process.execPath);
  }
  Object.assign(loadBuiltinQuietly("ffi") ?? {}, { dlopen: refuseLibrary, DynamicLibrary: refuseLibrary });
}

const fileOfProcess = (pid: number, { folder }: SandboxSettings): string =>
  join(folder, SANDBOX_FILES.processes, String(pid));

function noteProcess(pid: number | undefined, settings: SandboxSettings): void {
  if (pid && settings.files === "guarded")
    tryOr(() => realFs.writeFileSync(fileOfProcess(pid, settings), ""), undefined);
}

/**
 * Hides all but the run's processes. A program that finds its pid file would otherwise stop the user's running copy.
 */
function guardSignals(settings: SandboxSettings): void {
  noteProcess(process.pid, settings);
  const { kill } = process;
  process.kill = (pid, signal) => {
    const isOfRun = Number(pid) === 0 || realFs.existsSync(fileOfProcess(Math.abs(pid), settings));
    if (isOfRun || isOwnCall(listCallers(), settings)) return kill.call(process, pid, signal);
    throw Object.assign(new Error("kill ESRCH"), { code: "ESRCH", syscall: "kill" });
  };
}
