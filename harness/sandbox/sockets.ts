// Finds the machine's Unix sockets. A network namespace does not isolate those that have a path, so the sandbox hides
// each one.
import { accessSync, constants, readFileSync, realpathSync, statSync } from "node:fs";
import { join } from "node:path";
import { listFolder, readLoadedVariables } from "../core/env-files.ts";
import { decodePercents } from "../core/secret-shapes.ts";
import { tryOr } from "../core/try-or.ts";
import { listMounts, OF_KERNEL } from "./layout.ts";

/** The sockets through which the C library looks up users. PostgreSQL does not start without its user's name. */
const LOOKS_UP_USERS = /\/(sss\/pipes\/nss$|systemd\/userdb\/|nslcd\/)/;

/** The paths that were bound in any network namespace with a visible process. */
function listBoundPaths(): string[] {
  const tables = listFolder("/proc")
    .filter(({ name }) => /^\d+$/.test(name))
    .map(({ name }) => `/proc/${name}/net/unix`);
  // The processes of one namespace share the table's inode.
  const distinct = new Map(tables.map((table) => [tryOr(() => statSync(table).ino, 0), table]));
  return [...distinct.values()].flatMap(
    (table) => tryOr(() => readFileSync(table, "utf8"), "").match(/(?<= )\/.*$/gm) ?? [],
  );
}

/**
 * Another container's socket has another path here. It arrives through a volume, and the user's variables name it or
 * its folder.
 */
function listLikelyPlaces(cwd: string): string[] {
  const variables = Object.entries({ ...tryOr(() => readLoadedVariables(cwd), {}), ...process.env });
  const named = variables
    .filter(([name]) => !/^(\w+_)?(MAN)?PATH$/.test(name) || /SOCK/.test(name))
    .flatMap(([, value = ""]) => decodePercents(value).match(/\/[\w./@+-]+/g) ?? []);
  const volumes = listMounts().flatMap(({ path }) => (OF_KERNEL.test(path) ? [] : path));
  return [...listFolder("/run").map(({ name }) => join("/run", name)), ...volumes, ...named];
}

/** The real paths of the sockets to which this user could connect. */
export function listSockets(cwd: string): string[] {
  const listInside = (folder: string) =>
    listFolder(folder).flatMap((entry) => (entry.isSocket() ? join(folder, entry.name) : []));
  const candidates = [
    ...listBoundPaths(),
    ...[...new Set(listLikelyPlaces(cwd))].flatMap((path) => [path, ...listInside(path)]),
  ];
  const isOpen = (path: string) => statSync(path).isSocket() && accessSync(path, constants.W_OK) === undefined;
  const paths = [...new Set(candidates)].flatMap((path) => tryOr(() => (isOpen(path) ? [realpathSync(path)] : []), []));
  return [...new Set(paths)].filter((path) => !LOOKS_UP_USERS.test(path));
}
