import { statSync } from "node:fs";
import { join } from "node:path";
import { onDisk } from "../../core/disk.ts";
import { listFolder } from "../../core/env-files.ts";
import { remembered } from "../../core/remembered.ts";
import { peekJson } from "../../core/text-file.ts";

/** With more JavaScript than this, evaluating a package for each process takes longer than playing a schedule. */
const LARGE_BYTES = 100_000;
const PACKAGE_FOLDER = /^.*\/node_modules\/(@[^/]+\/)?[^/]+/;
const OF_LOCKS = /redis|valkey|redlock|mutex|semaphore|\block/i;

const byFolder = new Map<string, boolean>();

/** True: the file belongs to a large package that has nothing to do with Redis or locks, such as a logger. */
export function isInLargePackage(file: string): boolean {
  const folder = PACKAGE_FOLDER.exec(file)?.[0];
  if (folder === undefined) return false;
  return remembered(byFolder, folder, () => onDisk(() => !concernsLocks(folder) && isLarge(folder)));
}

function concernsLocks(folder: string): boolean {
  const { name, keywords, dependencies, peerDependencies } = Object(peekJson(join(folder, "package.json")));
  const clients = Object.keys({ ...dependencies, ...peerDependencies }).filter((other) => !other.includes("/"));
  return OF_LOCKS.test([name, keywords, clients].join());
}

function isLarge(root: string): boolean {
  let bytes = 0;
  const folders = [root];
  for (const folder of folders) {
    for (const entry of listFolder(folder)) {
      const path = join(folder, entry.name);
      if (entry.isDirectory()) folders.push(path);
      else if (entry.isFile() && /\.[cm]?js$/.test(path)) bytes += statSync(path).size;
      if (bytes > LARGE_BYTES) return true;
    }
  }
  return false;
}
