import { randomUUID } from "node:crypto";
import { defineLock, type LockContext, type LockModule } from "../../contracts/lock-adapter.ts";
import { findNames } from "./names.ts";
import { type Call, parseCall } from "./parse-call.ts";
import { type Exports, type Project, projectOf } from "./project.ts";

/** The call among the options of a lock. An adapter may have an option of its own with this name. */
export const callIn = ({ call }: Readonly<Record<string, unknown>>): string | undefined =>
  typeof call === "string" && call.includes("(") ? call : undefined;

/** True: the call passes no `name`, so every job takes the same lock. */
export function hasFixedKey(options: Readonly<Record<string, unknown>>): boolean {
  const call = callIn(options);
  return call !== undefined && !parseCall(call).takesName;
}

/** The wrapper for `locks.ts` is `locks.holdfast.mts`. Reports call both `locks`. */
export const WRAPPER_ENDING = ".holdfast.mts";

export const GRANT_FLAGS = ["acquired", "granted", "locked", "ok", "success"];

/** An acquire says no with a falsy value, or with an object such as `{ acquired: false }`. */
function isGrant(result: unknown): boolean {
  if (typeof result !== "object" || result === null) return Boolean(result);
  return !GRANT_FLAGS.some((flag) => (result as Exports)[flag] === false);
}

/** Makes the adapter that a call describes. @throws Error if the call is wrong, or does not fit the module */
export function adaptByCall(
  module: Exports,
  text: string,
  file: string,
  project: Project = projectOf(file),
): LockModule {
  const call = parseCall(text);
  const loadNames = findNames(call.references, module, file, project);
  const plain = defineByCall(call, loadNames, "none");
  const renewing = defineByCall(call, loadNames, "auto");
  return {
    ...plain,
    createLock: (context) => (context.options?.renews === true ? renewing : plain).createLock(context),
  };
}

function defineByCall(
  call: Call,
  loadNames: (context: LockContext) => Promise<Exports>,
  renewal: "auto" | "none",
): LockModule {
  const { setup, preparation, acquire, release } = call;
  return defineLock({
    // The module has one address, and knows nothing of the other servers of a run.
    capabilities: { renewal, sentinel: false, cluster: false, ...(call.takesTtl && { keepsTtl: true }) },
    async using(context) {
      const ofWorker = await loadNames(context);
      for (const step of setup) ofWorker[step.result] = await step.run(ofWorker, {});

      async function run(name: string, work: (signal?: AbortSignal) => Promise<void>, ttlMs: number): Promise<unknown> {
        const ofJob: Exports = {
          name: context.keyPrefix + name,
          ttlMs,
          ttlSeconds: Math.ceil(ttlMs / 1_000),
          token: randomUUID(),
          // Some locks hand their work a token or a handle.
          work: (given?: unknown) => work(given instanceof AbortSignal ? given : undefined),
        };
        for (const step of preparation) ofJob[step.result] = await step.run(ofWorker, ofJob);
        const result = await acquire.run(ofWorker, ofJob);
        if (!release || !isGrant(result)) return result;
        ofJob[acquire.result] = result;
        try {
          return await work();
        } finally {
          await release.run(ofWorker, ofJob);
        }
      }
      // The number of parameters says whether the lock promises the TTL.
      return { run: call.takesTtl ? run : (name, work, ...[ttlMs]) => run(name, work, ttlMs) };
    },
  });
}
