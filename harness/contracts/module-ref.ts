/** Where the code of a lock, queue, job or CRDT is. The process that runs it loads it from there. */
export interface ModuleRef {
  /** Its name in plans, results and reports, such as `set-nx`. */
  name: string;
  /**
   * The absolute path of the module. It can be a `.ts`, `.mts`, `.js`, `.mjs` or `.cjs` file. If a built-in module has
   * several workloads, the name follows: `/dist/workloads/locks/set-nx.js#set-nx-fenced`.
   */
  path: string;
}

/** A module with its options: `bullmq(stalledIntervalMs=500)`. */
export type ConfiguredModule = ModuleRef & { options?: Readonly<Record<string, string | number | boolean>> };

/** The languages for whose locks Holdfast has a bridge. */
export const BRIDGED_LANGUAGES = [
  { name: "python", ending: ".py", interpreter: "python3" },
  { name: "ruby", ending: ".rb", interpreter: "ruby" },
  { name: "php", ending: ".php", interpreter: "php" },
] as const;

export type BridgedLanguage = (typeof BRIDGED_LANGUAGES)[number];

/**
 * True: the lock runs in a process of another language. With the option `bridge`, its file is a program that speaks to
 * the worker itself.
 */
export function isBridged({ path, options }: { path: string; options?: Readonly<Record<string, unknown>> }): boolean {
  if (BRIDGED_LANGUAGES.some(({ ending }) => path.endsWith(ending))) return true;
  return options?.bridge === true && !/\.[cm]?[jt]sx?(#.*)?$/.test(path);
}

/**
 * An npm package that a workload needs, with the version for which it was written. Any version of the same major works.
 */
export interface NeededPackage {
  name: string;
  version: string;
  /** The oldest major version that also works, if the workload uses nothing that has changed since. */
  oldestMajor?: number;
  /** Another name under which npm may install it, beside another version of the same package. */
  alias?: string;
}

/** One entry of a registry. `harness list`, `--help`, the plan and the documentation use it. */
export interface RegistryEntry {
  name: string;
  /** One sentence, without a full stop at the end. */
  summary: string;
  /**
   * The path of the module below `workloads`, without its ending: `locks/redlock`. If its default export has several
   * workloads, the name follows: `locks/set-nx#set-nx-fenced`.
   */
  module: string;
  /** The npm package that the user must install: `redlock@5.0.0-beta.2`. */
  needsPackage?: string;
}

/** Why a lock is in the registry. */
export type LockFamily =
  /** No lock at all: shows what happens without one. */
  | "control"
  /** Written in this repository, and correct within the limits that it states. */
  | "own"
  /** A library from npm, as it is published. */
  | "npm"
  /** Broken on purpose: shows that the checks find its mistake. */
  | "broken";

/** A lock's entry. */
export interface LockRegistryEntry extends RegistryEntry {
  family: LockFamily;
  /** For a broken lock: the wrong assumption of its author, one sentence without a full stop at the end. */
  wrongThought?: string;
  /**
   * For a broken lock: the scenario that shows the mistake, and the check that must find it. `and` has other checks
   * that find it. `isHarmless`: the mistake violates no property, so a warning is enough.
   */
  caughtBy?: { scenario: string; check: string; and?: readonly string[]; isHarmless?: boolean };
  /**
   * For a sound lock: the scenarios that it cannot survive, each with the reason. In all others, no check may find
   * anything.
   */
  soundBut?: Readonly<Record<string, string>>;
  /** For the lock of a queue: the name of this queue. The lock works with no other. */
  queue?: string;
}

/** A queue's entry. */
export interface QueueRegistryEntry extends RegistryEntry {
  /** When a worker can acknowledge a job of this queue: before or after it releases the lock. */
  ack: readonly ("inside" | "after")[];
  /** The names of its options. */
  options: readonly string[];
}
