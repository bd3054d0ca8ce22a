// Redirects the tested application's file writes to memory. Each simulated device has its own file system, and user code outside
// devices shares one.
import { resolve, sep } from "node:path";
import { compileCacheFolder } from "../../core/load-module.ts";
import { confinement } from "../../simulation/node/confinement.ts";
import { useSynchronousFilePromises, useSynchronousVariants } from "../../simulation/node/escapes.ts";
import {
  callInOverlay,
  type FileSpace,
  isAboutRealDescriptor,
  listPathArguments,
  simulateFiles,
  useFileSpace,
} from "../../simulation/virtual/files.ts";
import { isGuardedCode } from "./guarded-code.ts";
import { runningReplica } from "./time.ts";

let sharedFiles: FileSpace | undefined;
/**
 * Folders in which code outside devices may write real files: the compile cache, and folders from `mkdtemp`. They hold no existing
 * user data, and native databases need a real folder.
 */
const realFolders = new Set<string>();

const isInRealFolder = (path: string | undefined): boolean =>
  path !== undefined && [...realFolders].some((folder) => `${path}${sep}`.startsWith(`${folder}${sep}`));

/** Redirects file writes to memory, and discards the previous application's files. Call it before loading each application. */
export function installFileGuard(): void {
  const isInstalled = sharedFiles !== undefined;
  sharedFiles = { overlay: undefined, changed: new Set() };
  const cache = compileCacheFolder();
  if (cache) realFolders.add(cache);
  if (isInstalled) return;
  confinement.isHarness = () => !isGuardedCode();
  confinement.giveUp = (error) => runningReplica()?.time.fail(error);
  useSynchronousVariants(isGuardedCode);
  useSynchronousFilePromises(isGuardedCode);
  simulateFiles(routeFileCall, isInRealFolder);
}

/** Returns the first path whose write was redirected to memory outside a device, such as while the user's module loaded. */
export const findFileInMemory = (): string | undefined => [...(sharedFiles?.changed ?? [])][0];

function routeFileCall(name: string, args: unknown[], real: (...args: unknown[]) => unknown): unknown {
  const sandbox = runningReplica()?.sandbox;
  // Loggers such as pino bypass `console`, and write to the descriptor of stdout or stderr.
  if (name === "write" && sandbox?.printsLogs === false && (args[0] === 1 || args[0] === 2))
    return Buffer.byteLength(args[1] as string);
  const deviceFiles = sandbox?.disk.files;
  if (!deviceFiles && name === "mkdtemp") {
    const folder = real(...args);
    realFolders.add(resolve(String(folder)));
    return folder;
  }
  if (!deviceFiles && staysOnDisk(name, args)) return real(...args);
  useFileSpace(deviceFiles ?? sharedFiles!);
  return callInOverlay(name, args, real);
}

function staysOnDisk(name: string, args: unknown[]): boolean {
  // Never create real symbolic links, because a write through one could escape the temporary folder.
  if (name === "symlink") return false;
  const paths = listPathArguments(name, args);
  const changed = name === "copyFile" || name === "cp" ? paths.slice(1) : paths;
  return isAboutRealDescriptor(name, args) || changed.every(isInRealFolder);
}
