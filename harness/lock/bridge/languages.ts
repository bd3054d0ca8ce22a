import { existsSync } from "node:fs";
import { dirname, extname, join } from "node:path";
import { BRIDGED_LANGUAGES, type BridgedLanguage, type ConfiguredModule } from "../../contracts/module-ref.ts";
import { resolveDistFile } from "../../core/folders.ts";

export const BRIDGE_GUIDE_PATH = "docs/guides/lock-in-another-language.md";

/**
 * The folder with a language's example lock and its bridge, the script through which Holdfast calls a lock in that
 * language.
 */
export const languageBridgeFolder = (name: string): string => resolveDistFile(`workloads/bridges/${name}`);

/** Detects a lock's language from its file extension. Undefined if the file implements the bridge protocol itself. */
export function detectLockLanguage({ path, options }: Omit<ConfiguredModule, "name">): BridgedLanguage | undefined {
  return options?.bridge === true ? undefined : BRIDGED_LANGUAGES.find(({ ending }) => ending === extname(path));
}

/**
 * Builds the command line that runs a lock in another language. A `holdfast-bridge` script next to the lock overrides
 * the bundled one.
 */
export function languageBridgeCommand(lock: Omit<ConfiguredModule, "name">): string[] {
  const language = detectLockLanguage(lock);
  const interpreter = lock.options?.interpreter ?? language?.interpreter;
  const start = interpreter === undefined ? [] : [String(interpreter)];
  if (!language) return [...start, lock.path];
  const file = `holdfast-bridge${language.ending}`;
  const own = join(dirname(lock.path), file);
  return [...start, existsSync(own) ? own : join(languageBridgeFolder(language.name), file), lock.path];
}

/**
 * Finds the no-op lock for the same language. Undefined if the lock is JavaScript, or implements the bridge protocol
 * itself.
 */
export function findNoOpLock<Module extends ConfiguredModule>(lock: Module): Module | undefined {
  const language = detectLockLanguage(lock);
  return language && { ...lock, path: join(languageBridgeFolder("baselines"), `no-lock${language.ending}`) };
}
