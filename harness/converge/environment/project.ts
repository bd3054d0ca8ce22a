// What all devices of one definition have in common: how their imports resolve, and how their files are rewritten.
import { isBuiltin } from "node:module";
import { dirname, relative } from "node:path";
import { withRealFileSystem } from "../../core/disk.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { tryOr } from "../../core/try-or.ts";
import { type Rewrite, SLOW_TO_LOAD } from "../../simulation/scene/loader.ts";
import { resolveFile } from "../../simulation/scene/resolve.ts";
import { IN_PACKAGE, packageNameOf } from "../../simulation/scene/workspace-sources.ts";
import { outsideReplicas } from "../replicas/time.ts";
import { resolveForBrowser } from "./browser-resolve.ts";
import { type DefinitionSource, listTopLevelNames, type Role } from "./definition-source.ts";

/**
 * Packages that are loaded once for all devices, in addition to SLOW_TO_LOAD. They are slow to evaluate, and safe to
 * share because their state lives in instances.
 */
const SHARED_PACKAGES =
  /[/\\]node_modules[/\\](yjs|@automerge[/\\]automerge|loro-crdt|sql\.js|better-sqlite3|pg-mem|happy-dom|jsdom|linkedom|hono|body-parser)[/\\](?!.*node_modules)/;
/**
 * Packages that SLOW_TO_LOAD lists, but that each device must still load separately. They have module-level state, such
 * as an id counter, a task queue or a registry.
 */
const STATEFUL_PACKAGES =
  /[/\\]node_modules[/\\](lodash|rxjs|zod|luxon|date-fns|bson|mongodb|typeorm|core-js-pure)[/\\](?!.*node_modules)/;
/** Files that a bundler turns into a URL or a style sheet. */
const ASSET = /\.(css|s[ac]ss|less|svg|png|jpe?g|gif|webp|avif|ico|woff2?|mp3|wav)(\?.*)?$|\?url$/;

/**
 * The result of resolving an import: a file or Node built-in module, an entry of the `mocks` option, or an empty
 * module.
 */
export type ImportTarget = { file: string } | { mock: string } | "empty";
export type Mocks = Readonly<Record<string, unknown>>;

/**
 * The source file that declares the `environment` option: either the user's definition file, or a file that it imports.
 */
export interface Declaration {
  file: string;
  source: DefinitionSource;
}

export class Project {
  readonly path: string;
  /** Where the `environment` option is declared. Undefined if the definition has none. */
  readonly declaration: Declaration | undefined;
  /** Whether the devices' `console` prints. A search would repeat the same lines thousands of times. */
  printsLogs: boolean;
  readonly env: Readonly<Record<string, unknown>> = { ...process.env };
  /**
   * True once the application has queried the DOM, which devices lack, and got null. Used to explain later exceptions.
   */
  hasQueriedDom = false;
  private readonly browserRoles: readonly Role[];
  private readonly rewrites: Readonly<Record<Role, Rewrite>>;
  private readonly targets = new Map<string, ImportTarget>();

  constructor(path: string, declaration: Declaration | undefined, printsLogs: boolean) {
    this.path = path;
    this.declaration = declaration;
    this.printsLogs = printsLogs;
    const isShared = declaration?.file !== path || declaration.source.sharesClientCode;
    this.browserRoles = this.isBrowser ? (isShared ? ["client", "server"] : ["client"]) : [];
    this.rewrites = {
      client: (_, isAsync) => declaration!.source.rewrite("client", isAsync),
      server: (_, isAsync) => declaration!.source.rewrite("server", isAsync),
    };
  }

  get isBrowser(): boolean {
    return this.declaration?.source.environment === "browser";
  }

  /** The file to which the paths in `mocks` and `scripts` are relative. */
  get setupFile(): string {
    return this.declaration?.file ?? this.path;
  }

  hasBrowserGlobals(role: Role): boolean {
    return this.browserRoles.includes(role);
  }

  findRewrite(file: string, role: Role): Rewrite | undefined {
    return file === this.declaration?.file ? this.rewrites[role] : undefined;
  }

  isShared(file: string): boolean {
    if (!IN_PACKAGE.test(file)) return file.startsWith(LIBRARY_FOLDER);
    return SHARED_PACKAGES.test(file) || (SLOW_TO_LOAD.test(file) && !STATEFUL_PACKAGES.test(file));
  }

  /**
   * Resolves an import to a file, a mock or an empty module. The result is cached, because all devices mock the same
   * modules.
   * @param mocks undefined until the device has evaluated its `mocks` option
   */
  resolve(name: string, from: string, way: "import" | "require", role: Role, mocks: Mocks | undefined): ImportTarget {
    return this.targets.getOrInsertComputed(`${role} ${way} ${!mocks} ${from} ${name}`, () =>
      outsideReplicas(() => withRealFileSystem(() => this.findTarget(name, from, way, role, mocks ?? {}))),
    );
  }

  private findTarget(name: string, from: string, way: "import" | "require", role: Role, mocks: Mocks): ImportTarget {
    const locate = (specifier: string, importer: string): string | undefined => {
      const aliased = applyAliases(specifier, mocks);
      if (isBuiltin(specifier)) return specifier.replace(/^(node:)?/, "node:");
      return tryOr(() => resolveFile(aliased ?? specifier, aliased ? this.setupFile : importer, way), undefined);
    };
    const file = locate(name, from);
    const isMatch = (key: string): boolean => {
      const mocked = locate(key, this.setupFile);
      return mocked === undefined || !key.startsWith(".")
        ? key === name || (!!file && mocked === file)
        : mocked === file;
    };
    const key = Object.keys(mocks).find(isMatch);
    const mock = key === undefined ? undefined : mocks[key];
    if (key !== undefined && typeof mock !== "string") return { mock: key };
    const replacement = typeof mock === "string" ? resolveFile(mock, this.setupFile, way) : undefined;
    // Do not redirect a mock's own import of the module that it replaces.
    if (replacement !== undefined && replacement !== from) return { file: replacement };

    if (ASSET.test(name) || (this.isBrowser && name === "fake-indexeddb/auto")) return "empty";
    if (REPLACED_PACKAGES.includes(name) && this.declaration) return { file: name };
    const isBundled =
      this.isBrowser && role === "client" && !applyAliases(name, mocks) && !(file && this.isShared(file));
    const chosen = isBundled ? tryOr(() => resolveForBrowser(name, from, way), file) : file;
    if (chosen === undefined) throw this.describeMissing(name, from, way);
    return chosen === false ? "empty" : { file: chosen };
  }

  private describeMissing(name: string, from: string, way: "import" | "require"): Error {
    const alias = /^(@|~|\$lib|src)\//.exec(name)?.[0];
    const install = /^[./]|:/.test(name) ? "Replace it" : `Run \`npm install ${packageNameOf(name)}\`, or replace it`;
    const advice = alias
      ? `No tsconfig.json maps this alias. Add it: mocks: { "${alias}*": "./src/*" }`
      : `${install}: mocks: { "${name}": "./in-memory.js" }. For a path alias, write mocks: { "PREFIX/*": "./src/*" }`;
    const error = new UsageError(
      `Cannot find module '${name}', which ${relative(process.cwd(), from)} imports. ${advice}`,
    );
    return Object.assign(error, { code: way === "import" ? "ERR_MODULE_NOT_FOUND" : "MODULE_NOT_FOUND" });
  }
}

export const packageNameOfFile = (file: string): string =>
  packageNameOf(file.split(/node_modules[/\\]/).at(-1)!) || file;

const LIBRARY_FOLDER = dirname(resolveDistFile("harness"));

/** Packages that Holdfast replaces with simulated versions on every device, whether or not they are installed. */
export const REPLACED_PACKAGES: readonly string[] = ["ws", "node-fetch", "cross-fetch", "server-only"];

/**
 * Rewrites an import path by the first matching wildcard alias in the `mocks` option, such as `"@/*": "./src/*"`.
 * Returns undefined if none matches.
 */
function applyAliases(name: string, mocks: Mocks): string | undefined {
  const key = Object.keys(mocks).find((each) => each.endsWith("*") && name.startsWith(each.slice(0, -1)));
  return key && String(mocks[key]).replace("*", () => name.slice(key.length - 1));
}

/** Runs a file as a `<script>` tag does: its top-level declarations become globals, and it sees no module system. */
export const asClassicScript: Rewrite = (code) => {
  const accessors = listTopLevelNames(code).map(
    (name) => `${name}: { configurable: true, get: () => ${name}, set: ($value) => { ${name} = $value; } }`,
  );
  const expose = `Object.defineProperties(globalThis, { ${accessors} });`;
  // `var App = App || {}` must see the value that an earlier script gave to the global.
  const inherited = [...new Set(Array.from(code.matchAll(/^var\s+([\w$]+)/gm), ([, name]) => name))];
  const values = inherited.map((name) => `globalThis.${name}`);
  return `var module, exports, require; (function (${inherited}) { ${expose}${code}\n}).call(globalThis, ${values});`;
};
