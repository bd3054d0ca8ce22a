// Decides whether a command runs the user's code, and what its options let that code reach.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { z } from "zod";
import {
  flagText,
  type OptionTable,
  type OptionValues,
  type ResolvedOptions,
  splitList,
} from "../../core/config/option.ts";
import { listFoldersAbove } from "../../core/env-files.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { normalizeHostPort } from "../../core/host-names.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { tryReadJsonFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { PLAN_FILE } from "../../results/store.ts";
import { kindOfPlan } from "../../results/stored-document.ts";
import { currentSandbox } from "../../sandbox/current.ts";
import { isWithin } from "../../sandbox/guard/files.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { listNamedServers } from "../../sandbox/servers/own-servers.ts";
import { baseFolderOfOption, resolveOptionPath } from "../config/config-file.ts";
import type { CommandRequestContext } from "../request.ts";
import { isBuiltInSimulation } from "../simulation/find.ts";
import { findRunFolder } from "../stored-run.ts";
import { parseWorkloadText } from "../workload-text.ts";
import type { SandboxedWork } from "./run.ts";

/** A command with its resolved options. */
export interface CommandCall {
  name: string;
  options: ResolvedOptions<OptionTable>;
  positionals: readonly string[];
  context: Pick<CommandRequestContext, "cwd" | "file">;
  /** The options of `harness app` in a stored plan or counterexample, by their keys. */
  storedApp?: Readonly<Record<string, unknown>> | undefined;
}

/** The options that concern the sandbox, in whichever command has them. */
type KnownValues = OptionValues<typeof sandboxOptions> &
  Partial<Record<"out" | "effectFile" | "emitTest" | "journal" | "runtime" | "resume", string>> &
  Partial<Record<"dryRun" | "write" | "inspect" | "break", boolean>> & {
    redis?: RedisNodeAddress | readonly RedisNodeAddress[];
    agents?: RedisNodeAddress;
    toxiproxy?: URL;
    remoteWorkers?: number;
    metricsPort?: object;
  };

function namesUserFile({ options: { texts, origins }, context }: CommandCall): boolean {
  const isFile = (key: string, text: string) => {
    const { place, isFile } = parseWorkloadText(text);
    return isFile && existsSync(resolve(baseFolderOfOption(origins[key], context), place));
  };
  // A text that cannot be read may name a file too. Its error comes later.
  return ["lock", "job", "queue", "check", "crdt"].some((key) =>
    texts[key]?.flatMap(splitList).some((text) => tryOr(() => isFile(key, text), true)),
  );
}

const checkedPlanSchema = z.object({ checks: z.array(z.string()).default([]), locks: z.array(z.string()).default([]) });

/**
 * `harness check` loads the checks of a lock plan, and the locks of a matrix. If the plan cannot be read, the command
 * says why.
 */
function rechecksUserCode({ options, positionals: [named], context: { cwd } }: CommandCall): boolean {
  return tryOr(() => {
    const folder = findRunFolder(named, { cwd, out: options.values.out as string });
    const plan = tryReadJsonFile(join(folder, PLAN_FILE));
    const { checks, locks } = checkedPlanSchema.parse(plan);
    // For a run without a history, the command takes another one.
    const hasHistory = ["lock", "matrix", "app"].includes(String(kindOfPlan(plan)));
    return !hasHistory || checks.length > 0 || locks.some((text) => parseWorkloadText(text).isFile);
  }, true);
}

const always = (): boolean => true;

/**
 * The commands that run in a sandbox as a whole, each with the condition under which it loads the user's code. `scan`,
 * `init` and `accept` open a sandbox for one step, and `compare --run` starts the commands in this table.
 */
const RUNS_USER_CODE: Readonly<Record<string, (call: CommandCall) => boolean | Promise<boolean>>> = {
  lock: namesUserFile,
  matrix: namesUserFile,
  converge: namesUserFile,
  explore: (call) =>
    namesUserFile(call) || call.storedApp !== undefined || !call.positionals.every(isBuiltInSimulation),
  app: always,
  replay: async ({ positionals: [named], context }) =>
    (await import("../replay/request.ts")).replaysUserCode(named, context.cwd),
  check: (call) => namesUserFile(call) || rechecksUserCode(call),
  worker: always,
  agent: always,
};

/**
 * Plans the sandbox of a command. Undefined if the command runs in this process.
 * @throws UsageError if a sandbox option would have no effect
 */
export async function planCommandSandbox(call: CommandCall): Promise<SandboxedWork | undefined> {
  const runsUserCode = await RUNS_USER_CODE[call.name]?.(call);
  if (runsUserCode === undefined) return undefined;
  if (!runsUserCode) {
    refuseTyped(call, Object.keys(sandboxOptions), "this run has none of your own code, so it has no sandbox");
    return undefined;
  }
  const { cwd } = call.context;
  const storedApp =
    call.name === "replay"
      ? (await import("../replay/request.ts")).findStoredApp(call.positionals[0], cwd)
      : call.storedApp;
  return planSandbox({ ...call, storedApp });
}

function refuseTyped({ options: { origins } }: CommandCall, keys: readonly string[], reason: string): void {
  const key = keys.find((one) => /^(flag|code)$/.test(origins[one]?.kind ?? "")) as
    | keyof typeof sandboxOptions
    | undefined;
  if (key) throw invalidOptionsError(`${flagText(key, sandboxOptions[key])} has no effect: ${reason}. Remove it.`);
}

/** Plans a sandbox for the user's code. Undefined with `--no-sandbox`, or if this process already runs in one. */
export function planSandbox(call: CommandCall): SandboxedWork | undefined {
  const { name, options, positionals, context, storedApp } = call;
  const { cwd } = context;
  const values = options.values as KnownValues;
  if (!values.sandbox) refuseTyped(call, ["allowWrite"], "with --no-sandbox, all files can be changed");
  if (!values.sandbox || currentSandbox()) return undefined;
  const app = storedApp ?? (name === "app" ? { ...options.texts, command: positionals } : {});
  const stored = (key: string): string[] => [app[key] ?? []].flat().map(String);
  const pathOf = (key: "out" | "effectFile" | "emitTest" | "journal") =>
    values[key] === undefined ? [] : [resolveOptionPath(values[key], options.origins[key], context)];
  const network =
    options.origins.network?.kind === "default" && stored("network")[0] === "host" ? "host" : values.network;
  if (network === "host") refuseTyped(call, ["allowPort"], "with --network host, all ports can be reached");
  const ports = [...values.allowPort, ...sandboxOptions.allowPort.read(storedApp && stored("allowPort"))];
  const servers = [values.redis ?? [], values.agents ?? []].flat();
  // In a private network, these addresses lead to the run's own servers.
  const ownPorts = ["6379", ...stored("listen"), ...(stored("postgres").length > 0 ? ["5432"] : [])];
  const named = listNamedServers({
    commands: ["command", "role", "start", "check", "effectCommand", "postgres", "tests"].flatMap(stored),
    given: Object.fromEntries(stored("env").map((pair) => pair.split(/=(.*)/s, 2))),
  }).filter((endpoint) => !ownPorts.includes(endpoint.replace("localhost:", "")));
  const allowWrite = values.allowWrite.map((path) => resolveOptionPath(path, options.origins.allowWrite, context));
  const missing = allowWrite.find((path) => !existsSync(path));
  if (missing) throw invalidOptionsError(`--allow-write ${missing}: there is no such folder. Create it first.`);
  const [outFolder] = name === "check" || name === "accept" ? [] : pathOf("out");
  return {
    network,
    allowed: [
      ...ports.map((port) =>
        typeof port === "number" ? `localhost:${port}` : resolveOptionPath(port, options.origins.allowPort, context),
      ),
      ...servers.map(({ path, host, port }) => path ?? normalizeHostPort(host, port)),
      ...(values.toxiproxy ? [normalizeHostPort(values.toxiproxy.hostname, Number(values.toxiproxy.port || 80))] : []),
      ...named,
    ],
    // `app` refuses a port of its own servers, so starting a server there would not help.
    requiredPorts: (values.dryRun ? [] : ports)
      .filter((port) => typeof port === "number")
      .filter((port) => name !== "app" || !ownPorts.includes(String(port))),
    writable: [...allowWrite, ...listReopenedRuns(call)],
    protected: listProjectFolders(cwd).filter((folder) => !allowWrite.some((path) => isWithin(folder, path))),
    followsProject: name === "agent",
    outFolder,
    isDryRun: values.dryRun === true,
    scratchFiles: storedApp ? stored("effectFile").map((path) => resolve(cwd, path)) : pathOf("effectFile"),
    outputFiles: pathOf("emitTest"),
    journal: pathOf("journal")[0],
    sharesNetworkFor: findNetworkNeed(name, values),
  };
}

/** The earlier run that `check --write` or `matrix --resume` changes. */
function listReopenedRuns({ options: { values, origins }, positionals, context }: CommandCall): string[] {
  const { write, resume, out } = values as KnownValues;
  if (write) return [findRunFolder(positionals[0], { cwd: context.cwd, out: out! })];
  return resume === undefined ? [] : [findRunFolder(resume, { cwd: baseFolderOfOption(origins.resume, context) })];
}

/** The sandbox of a step that has no options. */
export const planDefaultSandbox = (folder: string): SandboxedWork => ({
  network: "private",
  allowed: [],
  requiredPorts: [],
  protected: listProjectFolders(folder),
  writable: [],
  scratchFiles: [],
  outputFiles: [],
});

/** A package may write to its workspace's root too. */
const listProjectFolders = (cwd: string): string[] => [resolve(cwd), ...listFoldersAbove(resolve(cwd)).slice(-1)];

/** The option with which Holdfast itself talks to other programs on ports that are not known in advance. */
function findNetworkNeed(
  name: string,
  { toxiproxy, remoteWorkers, runtime, ...values }: KnownValues,
): string | undefined {
  if (name === "worker") return "harness worker";
  if (toxiproxy) return "--toxiproxy";
  if (remoteWorkers) return "--remote-workers";
  if (values.metricsPort) return "--metrics-port";
  if (runtime === "docker") return "--runtime docker";
  return values.inspect || values.break ? "A debugger" : undefined;
}
