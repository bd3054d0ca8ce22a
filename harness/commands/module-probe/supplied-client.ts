// Checks that the `redis` client supplied to `--call` matches the application's library. Libraries take different
// arguments for the same command, so the wrong client can hide a bug.
import { existsSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { globSync } from "tinyglobby";
import { findClientLibrary, REDIS_LIBRARIES, readImports, readSource } from "../../lock/call/imports.ts";
import type { InjectedRedisClient } from "../../lock/matrix/cells.ts";
import { findPackageVersion, packageNameOf } from "../../simulation/scene/workspace-sources.ts";
import { warning } from "../../verdict/warnings.ts";

/** Packages whose clients take the same arguments as those of another package. */
const SAME_API: Readonly<Record<string, string>> = {
  "@redis/client": "redis",
  iovalkey: "ioredis",
  "@vercel/kv": "@upstash/redis",
};
const apiOf = (library: string): string => SAME_API[library] ?? library;

const NOT_THE_APPLICATION = [
  "**/{node_modules,dist,build,test,tests,__tests__,harness-results}/**",
  "**/*.{test,spec,d}.*",
];
const MAX_FILES = 5_000;

export function describeSuppliedClient(file: string): InjectedRedisClient {
  const { specifier, from } = findClientLibrary(file);
  const name = [specifier, findPackageVersion(specifier, from)].join(" ").trim();
  const other = findClientOf(
    REDIS_LIBRARIES.filter((library) => apiOf(library) !== apiOf(specifier)),
    file,
  );
  if (!other) return { name };
  const text =
    `Holdfast passed the lock a client of ${name}, but ${relative(process.cwd(), other.path)} creates a client of the package "${other.library}". ` +
    "These libraries take different arguments. If your application passes that client to the lock, test a module that does the same.";
  return { name, warning: warning("lock: another client in the project", text) };
}

/** The first source file in the lock's package that creates a client of one of these libraries. */
function findClientOf(libraries: readonly string[], file: string): { path: string; library: string } | undefined {
  const cwd = findPackageRoot(dirname(file));
  if (cwd === undefined) return undefined;
  const paths = globSync("**/*.{js,cjs,mjs,ts,cts,mts}", {
    cwd,
    absolute: true,
    ignore: NOT_THE_APPLICATION,
    followSymbolicLinks: false,
  });
  for (const path of paths.sort().slice(0, MAX_FILES)) {
    const source = readSource(path);
    if (!libraries.some((library) => source.includes(library))) continue;
    const imported = readImports(source).find(
      ({ local, specifier }) => libraries.includes(packageNameOf(specifier)) && createsClient(source, local),
    );
    if (imported) return { path, library: packageNameOf(imported.specifier) };
  }
  return undefined;
}

const createsClient = (source: string, imported: string): boolean =>
  [`${imported}(`, `new ${imported}.`, `${imported}.createC`, `${imported}.fromEnv(`].some((code) =>
    source.includes(code),
  );

function findPackageRoot(folder: string): string | undefined {
  if (existsSync(join(folder, "package.json"))) return folder;
  return dirname(folder) === folder ? undefined : findPackageRoot(dirname(folder));
}
