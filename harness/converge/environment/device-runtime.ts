// The runtime of one simulated client or server. It owns the device's globals, modules and sockets, and its copy of the
// user's `defineReplicas` definition. A restart creates a new runtime, which inherits only the disk.
import dns from "node:dns";
import { EventEmitter } from "node:events";
import type http from "node:http";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import type { ReplicasDefinition } from "../../contracts/replicas.ts";
import { replace } from "../../simulation/node/escapes.ts";
import { useSynchronousNativeWork } from "../../simulation/node/native-work.ts";
import type { Connection, Frame, HttpRequest, HttpResponse, ReplicaRuntime, Uplink } from "../replicas/runtime.ts";
import { runningReplica } from "../replicas/time.ts";
import { createBroadcastChannel, MessageChannel, MessagePort } from "./channels.ts";
import { type Role, SETUP_GLOBAL, type SETUP_MEMBERS } from "./definition-source.ts";
import { DeviceModules } from "./device-modules.ts";
import { Disk } from "./disk.ts";
import { createEventSourceClass } from "./event-source.ts";
import { BrowserEventTarget } from "./events.ts";
import { createRequestClass, fetchFromServer } from "./fetch.ts";
import { type GlobalScope, GlobalsTemplate } from "./global-scope.ts";
import { PAGE_GLOBALS, unloadPage } from "./page.ts";
import type { Project } from "./project.ts";
import { WebServer } from "./web-server.ts";
import { createWebSocketClass, SocketEnd } from "./web-socket.ts";
import { createXmlHttpRequestClass } from "./xml-http-request.ts";

export type Setup = Pick<ReplicasDefinition, (typeof SETUP_MEMBERS)[number]>;

const { console: threadConsole, process: threadProcess } = globalThis;
/** What a production build of Vite has in `import.meta.env`. */
const VITE_ENV = { BASE_URL: "/", MODE: "production", PROD: true };

export const runningRuntime = (): DeviceRuntime | undefined => runningReplica()?.runtime as DeviceRuntime | undefined;

export class DeviceRuntime implements ReplicaRuntime {
  readonly project: Project;
  readonly uplink: Uplink;
  readonly disk: Disk;
  readonly scope: GlobalScope;
  readonly isBrowser: boolean;
  readonly sockets = new Map<Connection, SocketEnd>();
  readonly server = new WebServer();
  isOnline = true;
  /** The device's copy of the definition, once `load` has finished. */
  definition!: ReplicasDefinition;
  /**
   * Validates the `mocks`, `globals`, `env` and `scripts` options before they are applied. Set on only one device,
   * because all share these options.
   */
  checkSetup: ((setup: Setup) => void) | undefined;
  private readonly role: Role;
  private readonly modules: DeviceModules;
  private windowEvents: EventTarget | undefined;

  constructor(project: Project, role: Role, uplink: Uplink, previous?: DeviceRuntime) {
    this.project = project;
    this.role = role;
    this.uplink = uplink;
    previous?.disk.recoverAfterRestart();
    this.disk = previous?.disk ?? new Disk();
    this.isBrowser = project.hasBrowserGlobals(role);
    this.scope = findTemplate(
      this.isBrowser ? BROWSER_GLOBALS : this.isDevice ? COMMON_GLOBALS : NO_GLOBALS,
    ).createScope(this);
    this.modules = new DeviceModules(project, role, this);
  }

  get printsLogs(): boolean {
    return this.project.printsLogs || !this.isDevice;
  }

  get isDevice(): boolean {
    return this.project.declaration !== undefined;
  }

  get events(): EventTarget {
    this.windowEvents ??= new BrowserEventTarget(this.scope.global);
    return this.windowEvents;
  }

  /** Evaluates the definition's file, and returns the argument of `defineReplicas`. */
  async load(): Promise<unknown> {
    const exports = Object(await this.modules.loadDefinitionFile());
    return (exports.default ?? exports).definedReplicas;
  }

  /**
   * Applies the definition's `mocks`, `globals`, `env` and `scripts` to this device. The rewritten definition file
   * calls it before its imports.
   */
  setUp(setup: Setup): void {
    this.checkSetup?.(setup);
    const { mocks = {}, globals = {}, env, scripts = [] } = setup;
    const { global } = this.scope;
    this.modules.mocks = mocks;
    if (env) Object.assign(process.env, env);
    for (const [name, value] of Object.entries(globals)) {
      const isExtension =
        Object(value).constructor === Object && typeof global[name] === "object" && name in PAGE_GLOBALS;
      if (isExtension) Object.defineProperties(global[name], Object.getOwnPropertyDescriptors(value));
      else global[name] = value;
    }
    if (this.role === "client") for (const script of scripts) this.modules.runScript(script);
  }

  serve(request: HttpRequest): Promise<HttpResponse> {
    return this.server.serve(request);
  }

  receiveFrame(connection: Connection, frame: Frame): void {
    if (frame.type === "open") this.server.accept(new SocketEnd(this, connection), frame.request);
    else this.sockets.get(connection)?.receiveFrame(frame);
  }

  setOnline(isOnline: boolean): void {
    this.isOnline = isOnline;
    if (this.isBrowser) this.events.dispatchEvent(new Event(isOnline ? "online" : "offline"));
  }

  unload(): void {
    if (this.isBrowser) unloadPage(this);
  }
}

/** Creates a device's `process` object, with its own environment variables and event listeners. */
function createProcess({ project, isBrowser }: DeviceRuntime): object {
  const own = {
    ...new EventEmitter(),
    env: { ...(isBrowser && VITE_ENV), ...project.env },
    exit(code: unknown): never {
      throw new Error(`process.exit(${code ?? ""}) was called`);
    },
  };
  return Object.setPrototypeOf(own, threadProcess);
}

/**
 * Creates a device's `console`, which notes every error that is logged. Sync code often catches and logs the error that
 * reveals a missing global.
 */
function createConsole({ project, uplink }: DeviceRuntime): object {
  const wrap =
    (print: (...args: unknown[]) => void) =>
    (...args: unknown[]): void => {
      for (const value of args) if (value instanceof Error) uplink.noteCaughtError(value);
      if (project.printsLogs) print(...args);
    };
  const methods = Object.entries(threadConsole).filter(([name]) => name !== "Console" && name !== "createTask");
  return { Console: threadConsole.Console, ...Object.fromEntries(methods.map(([name, print]) => [name, wrap(print)])) };
}

type GlobalFactories = Readonly<Record<string, (runtime: DeviceRuntime) => unknown>>;

const NO_GLOBALS: GlobalFactories = {};
const COMMON_GLOBALS: GlobalFactories = {
  [SETUP_GLOBAL]: (runtime) => runtime.setUp.bind(runtime),
  process: createProcess,
  console: createConsole,
  fetch: (runtime) => fetchFromServer.bind(undefined, runtime),
  WebSocket: (runtime) => createWebSocketClass(runtime, "standard"),
  EventSource: createEventSourceClass,
  BroadcastChannel: createBroadcastChannel,
  MessageChannel: () => MessageChannel,
  MessagePort: () => MessagePort,
};
const BROWSER_GLOBALS = {
  ...COMMON_GLOBALS,
  ...PAGE_GLOBALS,
  Request: createRequestClass,
  XMLHttpRequest: createXmlHttpRequestClass,
};

const templates = new Map<GlobalFactories, GlobalsTemplate<DeviceRuntime>>();

function findTemplate(globals: GlobalFactories): GlobalsTemplate<DeviceRuntime> {
  if (templates.size === 0) confineDevices();
  return templates.getOrInsertComputed(globals, () => new GlobalsTemplate(globals));
}

/**
 * Patches Node so that a device's `listen()` opens no real port, and zlib and WebAssembly work runs synchronously,
 * because virtual time cannot wait for the thread pool.
 */
function confineDevices(): void {
  useSynchronousNativeWork();
  const { listen } = net.Server.prototype;
  net.Server.prototype.listen = function (this: net.Server, ...args: unknown[]) {
    const runtime = runningRuntime();
    if (!runtime?.isDevice) return Reflect.apply(listen, this, args);
    runtime.server.listen(this as http.Server, args);
    return this;
  };
  // Answer DNS lookups of `localhost` in the simulation, because Fastify makes one before it listens. Lookups of all
  // other names stay blocked.
  replace(dns, "lookup", (args, guarded) => {
    if (args[0] !== "localhost" || !runningRuntime()?.isDevice) return guarded();
    const found = Object(args[1]).all ? [[{ address: "127.0.0.1", family: 4 }]] : ["127.0.0.1", 4];
    return process.nextTick(args.at(-1) as () => void, null, ...found);
  });
  syncBuiltinESMExports();
}
