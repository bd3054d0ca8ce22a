// Loads modules for one simulated device, so that each device has its own module-level state.
import { createRequire, isBuiltin } from "node:module";
import { defineReplicas } from "../../contracts/replicas.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { getOrCompute } from "../../core/remembered.ts";
import { Loader, type LoaderHost, type Rewrite } from "../../simulation/scene/loader.ts";
import { resolveFile } from "../../simulation/scene/resolve.ts";
import { packageNameOf } from "../../simulation/scene/workspace-sources.ts";
import { refuseRun } from "../replicas/network-guard.ts";
import { outsideReplicas, runningReplica } from "../replicas/time.ts";
import type { Role } from "./definition-source.ts";
import { asClassicScript, type Mocks, type Project, packageNameOfFile } from "./project.ts";
import { wrapNativeSqlite, wrapSqlJs } from "./sqlite.ts";
import type { SocketOwner } from "./web-socket.ts";
import { createWsPackage } from "./ws-package.ts";

const nodeRequire = createRequire(import.meta.url);

/**
 * What `import "holdfast"` resolves to on a device. Exports other than `defineReplicas` load lazily, because they are
 * slow and rarely needed.
 */
export const PROVIDED_MODULES = {
  holdfast: new Proxy<Record<PropertyKey, unknown>>(
    { defineReplicas, __esModule: true, [Symbol.toStringTag]: "Module" },
    {
      get: (own, name) =>
        name in own || name === "then"
          ? own[name]
          : outsideReplicas(() => nodeRequire(resolveDistFile("harness/api/library.js")))[name],
    },
  ),
};

export class DeviceModules implements LoaderHost {
  readonly provided = PROVIDED_MODULES;
  readonly outside = outsideReplicas;
  readonly global: Record<PropertyKey, unknown>;
  mocks: Mocks | undefined;
  private readonly loader = new Loader(this);
  private readonly project: Project;
  private readonly role: Role;
  private readonly device: SocketOwner;
  private readonly replacements = new Map<string, unknown>();
  private script: string | undefined;

  constructor(project: Project, role: Role, device: SocketOwner) {
    this.project = project;
    this.role = role;
    this.device = device;
    this.global = device.scope.global;
  }

  loadDefinitionFile(): Promise<unknown> {
    return this.loader.load(this.project.path);
  }

  runScript(path: string): void {
    const { setupFile } = this.project;
    this.script = resolveFile(path, setupFile, "require");
    this.loader.require(this.script, setupFile);
  }

  isShared(file: string): boolean {
    return file !== this.script && this.project.isShared(file);
  }

  /**
   * Whether a loaded module stays cached after its simulated device stops. Always false, so even npm packages can
   * safely capture that device's `globalThis`.
   */
  isLasting(): boolean {
    return false;
  }

  /**
   * The modules that the definition imports are the application, so they get the replica's own clock and random
   * numbers.
   */
  beginEvaluation(file: string): (() => void) | undefined {
    return file === this.project.path ? undefined : runningReplica()?.pauseSetUp();
  }

  findRewrite(file: string): Rewrite | undefined {
    return file === this.script ? asClassicScript : this.project.findRewrite(file, this.role);
  }

  redirect(name: string, from: string, way: "import" | "require"): { file: string } | { exports: unknown } | undefined {
    if (Object.hasOwn(this.provided, name)) return undefined;
    const target = this.project.resolve(name, from, way, this.role, this.mocks);
    if (target === "empty") return { exports: {} };
    if ("mock" in target)
      return {
        exports: getOrCompute(this.replacements, `mock ${target.mock}`, () => toModule(this.mocks![target.mock])),
      };
    if (target.file.endsWith(".node")) return this.project.declaration ? { exports: refuseAddon(target.file) } : target;
    const key = isBuiltin(target.file) ? target.file.replace(/^(node:)?/, "node:") : target.file;
    const exports = getOrCompute(this.replacements, key, () => this.createReplacement(key, name));
    return exports === undefined ? target : { exports };
  }

  private createReplacement(file: string, name: string): unknown {
    const { device, global } = this;
    if (name === "better-sqlite3" && this.isShared(file))
      return wrapNativeSqlite(
        outsideReplicas(() => nodeRequire(file)),
        device.disk,
      );
    if (packageNameOf(name) === "sql.js" && file.endsWith(".js"))
      return wrapSqlJs(outsideReplicas(() => nodeRequire(file)));
    switch (file) {
      case "ws":
        return createWsPackage(device);
      case "node-fetch":
      case "cross-fetch":
        return Object.assign(fetch.bind(undefined), { default: fetch, fetch, Headers, Request, Response });
      case "server-only":
        return {};
      case "node:process":
        return global.process;
      case "node:sqlite": {
        const Database = wrapNativeSqlite(nodeRequire(file).DatabaseSync, device.disk);
        return { ...nodeRequire(file), Database, DatabaseSync: Database };
      }
      default:
        return undefined;
    }
  }
}

/**
 * Stubs a native addon, which could otherwise use real files and sockets. Only calling it aborts the run, because
 * packages often import addons that they never use.
 */
function refuseAddon(file: string): object {
  const name = packageNameOfFile(file);
  function refuse(): never {
    return refuseRun(
      `${name} is a native module, which cannot be simulated. Replace it: mocks: { "${name}": "./in-memory.js" }`,
    );
  }
  return new Proxy({}, { get: (_, key) => (key === "then" || key === "__esModule" ? undefined : refuse) });
}

/**
 * Converts a user's mock into module exports. An object with a `default` property becomes an ES module, and anything
 * else acts as `module.exports`.
 */
const toModule = (mock: unknown): unknown =>
  "default" in Object(mock) ? { ...Object(mock), __esModule: true, [Symbol.toStringTag]: "Module" } : mock;
