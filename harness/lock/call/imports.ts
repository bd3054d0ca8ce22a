// Reads what a lock's file imports. It reads the source text, because the types that a constructor needs are gone after
// translation.
import { realpathSync } from "node:fs";
import { dirname, isAbsolute, join } from "node:path";
import { fileURLToPath } from "node:url";
import { withRealFileSystem } from "../../core/disk.ts";
import { readModuleSource, tryReadJsonFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import type { Loader } from "../../simulation/scene/loader.ts";
import { resolveFile } from "../../simulation/scene/resolve.ts";
import { findPackageFolder, IN_PACKAGE, packageNameOf } from "../../simulation/scene/workspace-sources.ts";
import { REDIS_REST_LIBRARIES } from "./rest/address.ts";

export type ModuleExports = Record<string, unknown>;

/** Imports values from the project that contains a lock's file, within one process. */
export interface ProjectImporter {
  /**
   * Loads a value that the lock's file or its local dependencies import. Undefined if there is no such import, or if
   * Holdfast supplies the value.
   */
  importName(name: string): Promise<unknown>;
  /** The exports of the project's Redis library. */
  importClientLibrary(): Promise<ModuleExports>;
}

/** Where a name comes from: the file `from` gets it with `import { exported } from "specifier"`. */
export interface ImportBinding {
  specifier: string;
  from: string;
  /** The exported name, or `*` for the whole module. */
  exported: string;
  /** True: the lock's file itself imports the name. */
  isDirect?: boolean;
}

const IMPORT =
  /\b(?:import|export|const|let|var)\s+(?:type\s+)?((?:[\w$]+\s*,\s*)?(?:\{[^{}]*\}|\*(?:\s*as\s+[\w$]+)?|[\w$]+))\s*(?:from\s*|=\s*require\()["']([^"'\n]+)["']/g;
const EXPORT = /^export\s+(?:async\s+)?(?:function|class|const|let)\s+([\w$]+)|^(?:module\.)?exports\.([\w$]+)/gm;
/** How many levels of imports to follow: the lock's file, an index file, and the service behind it. */
const DEPTH = 3;

export const readSource = (file: string): string =>
  withRealFileSystem(() => tryOr(() => readModuleSource(file).replaceAll("\r\n", "\n"), ""));

/** Resolves an import to a file in the user's project. Undefined for Node's built-in modules and installed packages. */
export function resolveProjectFile({ specifier, from }: Omit<ImportBinding, "exported">): string | undefined {
  const file = tryOr(() => resolveFile(specifier, from), "");
  return isAbsolute(file) && !IN_PACKAGE.test(file) ? file : undefined;
}

/** The pairs of a local and an exported name in a clause such as `Redis, { type A, b as c }`. */
function readClause(clause: string): [local: string, exported: string][] {
  const [whole = "", named = ""] = clause.replace(/\/\/.*|\btype\s+/g, "").split(/[{}]/);
  const split = (list: string) =>
    list.split(",").flatMap((item) => (item.trim() ? [item.trim().split(/\s+as\s+|\s*:\s*/)] : []));
  return [
    ...split(whole).map(([first, alias]): [string, string] => (alias ? [alias, "*"] : [first!, "default"])),
    ...split(named).map(([first, alias]): [string, string] => [alias ?? first!, first!]),
  ];
}

function listExports(source: string): string[] {
  const listed = /^(?:module\.exports\s*=|export)\s*\{([^{}]*)\}/m.exec(source)?.[1]?.match(/[\w$]+/g) ?? [];
  return [...listed, ...[...source.matchAll(EXPORT)].map(([, declared, assigned]) => (declared ?? assigned)!)];
}

/** The names that a source text imports, each with the specifier of its module. */
export const readImports = (source: string): { local: string; specifier: string }[] =>
  [...source.matchAll(IMPORT)].flatMap(([, clause = "", specifier = ""]) =>
    readClause(clause).map(([local]) => ({ local, specifier })),
  );

/** Every module that a source text names, even in an import that binds no name or in a dynamic import. */
export const listSpecifiers = (source: string): string[] =>
  [...source.matchAll(/\b(?:from|import|(?:import|require)\s*\()\s*["']([^"'\n]+)["']/g)].map(([, name]) => name!);

interface ScannedImports {
  byName: ReadonlyMap<string, ImportBinding>;
  /** Every import, including those that another import or export of the same name hides in `byName`. */
  all: readonly ImportBinding[];
}

const importsByFile = new Map<string, ScannedImports>();

/**
 * Lists a file's imports, plus the imports and exports of the project files that it imports. If names clash, the
 * shallowest import wins.
 */
export const listImports = (file: string): ReadonlyMap<string, ImportBinding> => scanImports(file).byName;

function scanImports(file: string): ScannedImports {
  return importsByFile.getOrInsertComputed(file, () => {
    const bindings = new Map<string, ImportBinding>();
    const all: ImportBinding[] = [];
    const depths = new Map([[toRealPath(file), 1]]);
    for (const [from, depth] of depths) {
      const imports = [...readSource(from).matchAll(IMPORT)];
      for (const [, clause = "", specifier = ""] of imports)
        for (const [local, exported] of readClause(clause)) {
          const binding = { specifier, from, exported, isDirect: depth === 1 };
          all.push(binding);
          bindings.getOrInsertComputed(local, () => binding);
        }
      for (const [, , specifier = ""] of depth < DEPTH ? imports : []) {
        const own = resolveProjectFile({ specifier, from });
        if (own === undefined || depths.has(own)) continue;
        depths.set(own, depth + 1);
        for (const exported of listExports(readSource(own)))
          bindings.getOrInsertComputed(exported, () => ({ specifier, from, exported }));
      }
    }
    return { byName: bindings, all };
  });
}

/**
 * True if this `--call` variable is the Redis client that Holdfast creates. That is `redis`, unless the lock's file
 * imports a `redis` from its own project.
 */
export function isInjectedRedisClient(name: string, file: string): boolean {
  if (name !== "redis") return false;
  const binding = listImports(file).get(name);
  return !binding?.isDirect || withRealFileSystem(() => resolveProjectFile(binding)) === undefined;
}

/**
 * The clients whose native code connects to Redis. Node does not see those connections, so they cannot be redirected.
 */
const NATIVE_CLIENTS = ["@valkey/valkey-glide"];

/**
 * The native Redis client that a lock's file imports, directly or through files of its project, if it imports no other
 * client.
 */
export function findNativeClient(file: string): string | undefined {
  const packages = scanImports(file).all.map(({ specifier }) => packageNameOf(specifier));
  return packages.some((name) => REDIS_LIBRARIES.includes(name))
    ? undefined
    : packages.find((name) => NATIVE_CLIENTS.includes(name));
}

const toRealPath = (file: string): string => withRealFileSystem(() => tryOr(() => realpathSync(file), file));

export const REDIS_LIBRARIES = ["ioredis", "redis", "@redis/client", "iovalkey", ...REDIS_REST_LIBRARIES];
/** Matches source code written for node-redis, the only client that takes SET options such as `{ NX: true }`. */
const OF_NODE_REDIS = /\bNX: true|\bcondition: ["']NX/;
const librariesByFile = new Map<string, Omit<ImportBinding, "exported">>();

function listDependencies(folder: string): string[] {
  const path = join(folder, "package.json");
  const { dependencies, peerDependencies, devDependencies } = Object(tryReadJsonFile(path));
  const names = Object.keys({ ...dependencies, ...peerDependencies, ...devDependencies });
  return dirname(folder) === folder ? names : [...names, ...listDependencies(dirname(folder))];
}

/**
 * Finds the Redis library to use: the one that the file imports, else a dependency of its project, else Holdfast's own
 * ioredis.
 */
export const findClientLibrary = (file: string): Omit<ImportBinding, "exported"> =>
  librariesByFile.getOrInsertComputed(file, () => withRealFileSystem(() => chooseLibrary(toRealPath(file))));

function chooseLibrary(from: string): Omit<ImportBinding, "exported"> {
  const imported = scanImports(from).all.map((one) => ({ ...one, specifier: packageNameOf(one.specifier) }));
  const names = [...(OF_NODE_REDIS.test(readSource(from)) ? ["redis"] : []), ...listDependencies(dirname(from))];
  const installed = (specifiers: string[]): Omit<ImportBinding, "exported">[] =>
    specifiers.map((specifier) => ({ specifier, from }));
  // Rank REST clients last, because an application often has one only for its rate limiter.
  const isRest = ({ specifier }: { specifier: string }): number => Number(REDIS_REST_LIBRARIES.includes(specifier));
  const library = [imported.filter(({ isDirect }) => isDirect), imported, installed(names), installed(REDIS_LIBRARIES)]
    .flatMap((candidates) => candidates.toSorted((a, b) => isRest(a) - isRest(b)))
    .find((one) => REDIS_LIBRARIES.includes(one.specifier) && findPackageFolder(one.specifier, one.from));
  return library ?? { specifier: "ioredis", from: fileURLToPath(import.meta.url) };
}

export function createProjectImporter(file: string, loader: Loader): ProjectImporter {
  return {
    async importName(name) {
      const binding = listImports(file).get(name);
      if (!binding || isInjectedRedisClient(name, file)) return undefined;
      const module = (await loader.importFrom(binding.specifier, binding.from)) as ModuleExports;
      return binding.exported === "*" ? module : module[binding.exported];
    },
    async importClientLibrary() {
      const { specifier, from } = findClientLibrary(file);
      return loader.require(specifier, from) as ModuleExports;
    },
  };
}
