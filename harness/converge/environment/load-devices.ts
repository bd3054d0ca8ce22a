// Loads a `defineReplicas` file separately on each simulated device. The search sees a single facade, which forwards
// each call to the running device's copy.

import { realpathSync } from "node:fs";
import { pathToFileURL } from "node:url";
import type { AppContext, ReplicasDefinition } from "../../contracts/replicas.ts";
import { watchOptions } from "../../core/config/unread-options.ts";
import { HarnessError, messageOf } from "../../core/errors.ts";
import { Loader, prepareLoader, translate } from "../../simulation/scene/loader.ts";
import { IN_PACKAGE } from "../../simulation/scene/workspace-sources.ts";
import type { CrdtRef } from "../plan.ts";
import {
  checkDefinition,
  checkSetup,
  createAdapterFromDefinition,
  definitionError,
  refuseUnreadOption,
} from "../replicas/definition.ts";
import { NetworkError, SHARE_MODULES_ADVICE, type Uplink } from "../replicas/runtime.ts";
import { ReplicaProcess, ReplicaVirtualTime, runningReplica } from "../replicas/time.ts";
import { START_MS } from "../schedule/schedule.ts";
import { locateError } from "../world/exception.ts";
import type { LoadedAdapter } from "../world/replica.ts";
import { DefinitionSource, SETUP_MEMBERS } from "./definition-source.ts";
import { PROVIDED_MODULES } from "./device-modules.ts";
import { DeviceRuntime, runningRuntime } from "./device-runtime.ts";
import { adviseOnMissingGlobal, listMissingApis } from "./missing-globals.ts";
import { type Declaration, Project } from "./project.ts";

type Member = (...args: unknown[]) => unknown;

/** The maximum number of timers to fire while waiting for a definition file's top-level `await`. */
const MAX_TIMERS_WHILE_LOADING = 10_000;

/** Returns the first of these files that has a definition with `environment`. */
export async function findDeclaration(files: readonly string[]): Promise<Declaration | undefined> {
  await prepareLoader();
  for (const file of files.map((path) => realpathSync(path))) {
    const source = DefinitionSource.find(translate(file, true).code);
    if (source) return { file, source };
  }
  return undefined;
}

/** Loads a definition file once, so that all replicas share its modules. Supports TypeScript and path aliases. */
export async function loadSharedCopy(file: string): Promise<unknown> {
  await prepareLoader();
  const loader = new Loader({
    isShared: (path) => IN_PACKAGE.test(path),
    // An earlier failed import of the definition file leaves its packages half loaded. `require` rejects such packages,
    // so finish loading them with `import` first. Errors can be ignored here, because the `require` that follows throws
    // them again.
    prepareShared: (path) => import(pathToFileURL(path).href).catch(() => {}),
    outside: (work) => work(),
    provided: PROVIDED_MODULES,
    global: globalThis,
  });
  return await loader.load(file);
}

export interface DeviceOptions {
  /**
   * Where the `environment` option is declared. Undefined if there is none, in which case replicas only get separate
   * module instances.
   */
  declaration: Declaration | undefined;
  printsLogs: boolean;
  /** Receives the argument of `defineReplicas`, and throws if it cannot accept the options in `--crdt-args`. */
  checkOptions?(given: unknown): void;
}

/**
 * Loads a `defineReplicas` file as an adapter whose replicas each run in their own runtime.
 * @throws UsageError if the file cannot be loaded, or its definition is invalid
 */
export async function loadDevices(
  ref: CrdtRef,
  { declaration, printsLogs, checkOptions }: DeviceOptions,
): Promise<LoadedAdapter> {
  await prepareLoader();
  const project = new Project(realpathSync(ref.path), declaration, printsLogs);
  const evaluateFile = async (
    runtime: DeviceRuntime,
    check?: (given: unknown) => void,
  ): Promise<ReplicasDefinition> => {
    const given = await runtime.load();
    if (given === undefined)
      throw definitionError(ref.path, "environment", "Write `export default defineReplicas({ ... })`.");
    check?.(given);
    if (typeof given !== "function") return given as ReplicasDefinition;
    if (!check) return await given(ref.options ?? {});
    const { options, describeUnread } = watchOptions(ref.options ?? {}, ref.path);
    const definition: ReplicasDefinition = await given(options);
    refuseUnreadOption(ref, describeUnread());
    return definition;
  };
  // Without `environment`, the definition's own top-level code sets up the test, for example by building the document
  // from which all replicas start. So it must give the same result on each of them.
  const evaluate: typeof evaluateFile = declaration
    ? evaluateFile
    : (runtime, check) => runningReplica()!.runSetUp(() => evaluateFile(runtime, check));
  const sample = await evaluateOffline(project, (runtime) => evaluate(runtime, checkOptions));
  checkDefinition(sample, ref.path, true);
  const late = SETUP_MEMBERS.find((member) => sample[member] !== undefined);
  if (late)
    throw definitionError(
      ref.path,
      late,
      `\`${late}\` is needed before the imports run. Write it in the same object literal as \`environment\`.`,
    );
  return await createAdapterFromDefinition(forwardToDevices(sample, evaluate), ref, {
    createRuntime: (role, uplink, previous) =>
      new DeviceRuntime(project, role, uplink, previous as DeviceRuntime | undefined),
    hideLogs() {
      project.printsLogs = false;
    },
    listMissingApis,
    adviseOn: (error) => declaration && adviseOnMissingGlobal(error, project),
  });
}

const OFFLINE: Uplink = {
  hasHttpCache: true,
  noteCacheHit() {},
  request: () => Promise.reject(new NetworkError("the server has not started")),
  connect: () => ({ client: 1 }),
  sendFrame() {},
  noteDisconnect() {},
  noteCaughtError() {},
};

/** Evaluates the file on a device without a network, to learn the definition's actions and options. */
async function evaluateOffline(
  project: Project,
  evaluate: (runtime: DeviceRuntime) => Promise<ReplicasDefinition>,
): Promise<ReplicasDefinition> {
  const time = new ReplicaVirtualTime();
  const process = new ReplicaProcess("sample", time, { ms: START_MS }, 0);
  const runtime = new DeviceRuntime(project, "client", OFFLINE);
  runtime.checkSetup = (setup) => checkSetup(setup, project.setupFile);
  process.runtime = runtime;
  // Ignore uncaught errors, which are expected because this sample device has no network. The search reports any that
  // also occur online.
  process.onCrash = () => {};
  let outcome: PromiseSettledResult<ReplicasDefinition> | undefined;
  const start = async (): Promise<void> => {
    [outcome] = await Promise.allSettled([evaluate(runtime)]);
  };
  await time.drive(async () => {
    time.at(0, start, process);
    await time.advanceTo(0);
    for (let left = MAX_TIMERS_WHILE_LOADING; left > 0 && !outcome && time.listTimers().length > 0; left--)
      await time.advanceTo(time.nextTimerNs());
    process.end();
  });
  if (outcome?.status === "fulfilled") return outcome.value;
  const error: unknown = outcome?.reason;
  if (error instanceof HarnessError) throw error;
  if (!project.declaration) {
    const reason = outcome ? messageOf(error).replace(/\.$/, "") : "its top-level code never ends";
    const problem = `The definition cannot be loaded separately for each replica: ${reason}. ${SHARE_MODULES_ADVICE}`;
    throw definitionError(project.path, "defineReplicas", problem, locateError(error));
  }
  const problem =
    outcome === undefined || Object(error).cause instanceof NetworkError
      ? 'Top-level code waits for the server. Load that module in `create`: create: () => import("./app.js")'
      : (adviseOnMissingGlobal(error, project) ?? `The definition could not be loaded: ${messageOf(error)}`);
  throw definitionError(project.path, "environment", problem, locateError(error));
}

function forwardToDevices(
  sample: ReplicasDefinition,
  evaluate: (runtime: DeviceRuntime) => Promise<ReplicasDefinition>,
): ReplicasDefinition {
  const forwardAll = (members: object, findOwner: () => object) => {
    const forward = (name: string, source: unknown): Member =>
      // Make the wrapper's `toString()` return the original source, which reports inspect to decide which `pick()`
      // results to show as arguments.
      Object.assign((...args: unknown[]) => Object(findOwner())[name](...args), { toString: () => String(source) });
    const entries = Object.entries(members);
    return Object.fromEntries(
      entries.map(([name, value]) => [name, typeof value === "function" ? forward(name, value) : value]),
    );
  };
  const startWith =
    (member: "create" | "load" | "server" | "loadServer" | "restoreServer"): Member =>
    async (...args) => {
      const runtime = runningRuntime()!;
      runtime.definition = await evaluate(runtime);
      const app = await (runtime.definition[member] as Member | undefined)?.(...args);
      if (!sample.environment) return app;
      if (member !== "create" && member !== "load") runtime.server.setApp(app);
      return Object(app) === app ? app : {};
    };
  const create = startWith("create");
  const restartsFromStorage = sample.environment !== undefined && !sample.save;
  const starters = (["load", "server", "loadServer", "restoreServer"] as const).filter((member) => sample[member]);
  return {
    ...sample,
    ...forwardAll(sample, () => runningRuntime()!.definition),
    ...Object.fromEntries(starters.map((member) => [member, startWith(member)])),
    ...(restartsFromStorage && { save() {}, load: (_: unknown, context: AppContext) => create(context) }),
    ...(sample.environment && sample.save && { restarts: sample.restarts ?? true }),
    create,
    actions: forwardAll(sample.actions, () => runningRuntime()!.definition.actions),
  };
}
