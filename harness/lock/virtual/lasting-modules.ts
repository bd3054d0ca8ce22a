import { statSync } from "node:fs";
import { basename, join } from "node:path";
import { withRealFileSystem } from "../../core/disk.ts";
import { listFolder } from "../../core/env-files.ts";
import { tryReadJsonFile } from "../../core/text-file.ts";
import { listImports, readSource } from "../call/imports.ts";

/**
 * A package with more JavaScript than this is cached across simulated processes, because evaluating it takes longer
 * than running a schedule.
 */
const LARGE_BYTES = 100_000;
/** A package with more dependencies than this counts as slow to load, even if it has little code of its own. */
const MANY_DEPENDENCIES = 20;
const PACKAGE_FOLDER = /^.*\/node_modules\/(@[^/]+\/)?[^/]+/;
const OF_LOCKS = /redis|valkey|redlock|mutex|semaphore|\block/i;

const byFolder = new Map<string, boolean>();
const byFile = new Map<string, boolean>();

/** True: the file is slow to evaluate and holds no state of a lock, so the processes of one worker may share it. */
export const isCachedAcrossProcesses = (file: string): boolean =>
  byFile.getOrInsertComputed(file, () => {
    const folder = PACKAGE_FOLDER.exec(file)?.[0];
    if (folder === undefined) return validatesSettings(file);
    return byFolder.getOrInsertComputed(folder, () =>
      withRealFileSystem(() => !concernsLocks(folder) && isLarge(folder)),
    );
  });

const SETTINGS_FILE = /\b(env|environment|config|settings)\b[^/]*(\/[^/]+)?$/;
const VALIDATOR = /^(zod|joi|yup|valibot|envalid|convict|class-validator|@t3-oss)\b/;
/** Matches code that gives each process a different value, such as a random id, the time or the PID. */
const OF_ONE_PROCESS = /(random\w*|nanoid|(?<!\.)uuid\w*|v4|Date\.now)\(|process\.pid/;

/**
 * True if the file validates an application's settings, and can be shared between processes. Rebuilding its schema can
 * take three quarters of a search's time.
 */
function validatesSettings(file: string): boolean {
  if (!SETTINGS_FILE.test(file) || OF_LOCKS.test(basename(file)) || OF_ONE_PROCESS.test(readSource(file))) return false;
  const imports = [...listImports(file).values()];
  return (
    imports.some(({ specifier, from }) => from === file && VALIDATOR.test(specifier)) &&
    !imports.some(({ specifier }) => OF_LOCKS.test(specifier))
  );
}

function concernsLocks(folder: string): boolean {
  const { name, keywords, dependencies, peerDependencies } = Object(tryReadJsonFile(join(folder, "package.json")));
  const clients = Object.keys({ ...dependencies, ...peerDependencies }).filter((other) => !other.includes("/"));
  return OF_LOCKS.test([name, keywords, clients].join());
}

function isLarge(root: string): boolean {
  const { dependencies = {} } = Object(tryReadJsonFile(join(root, "package.json")));
  if (Object.keys(dependencies).length > MANY_DEPENDENCIES) return true;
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
