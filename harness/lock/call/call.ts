import { randomUUID } from "node:crypto";
import { basename } from "node:path";
import { defineLock, type LockContext, type LockModule } from "../../contracts/lock-adapter.ts";
import { resolveCallVariables } from "./names.ts";
import { type CompiledCallOption, parseCallOption } from "./parse-call.ts";
import { type ModuleExports, type ProjectImporter, projectImporterFor } from "./project.ts";
import { isSuppliedRedisClient } from "./supplied.ts";

/**
 * Reads the `--call` expression from a lock's options. It must contain a parenthesis, because an adapter may have its
 * own option named `call`.
 */
export const readCallOption = ({ call }: Readonly<Record<string, unknown>>): string | undefined =>
  typeof call === "string" && call.includes("(") ? call : undefined;

/** True if the `--call` expression passes no `name` to the lock, so that every job takes the same key. */
export function hasFixedLockKey(options: Readonly<Record<string, unknown>>): boolean {
  const call = readCallOption(options);
  return call !== undefined && !parseCallOption(call).takesName;
}

/**
 * The file suffix of a wrapper module that sets up the user's lock for testing: `locks.holdfast.mts` wraps `locks.ts`.
 * Reports call both `locks`.
 */
export const WRAPPER_FILE_SUFFIX = ".holdfast.mts";

export const ACQUIRE_SUCCESS_FIELDS = ["acquired", "granted", "locked", "ok", "success"];

/** An acquire signals refusal with a falsy value, or with an object such as `{ acquired: false }`. */
function isGrant(result: unknown): boolean {
  if (typeof result !== "object" || result === null) return Boolean(result);
  return !ACQUIRE_SUCCESS_FIELDS.some((flag) => (result as ModuleExports)[flag] === false);
}

/**
 * Builds a lock adapter from a `--call` expression.
 * @throws Error if the expression is invalid, or does not match the module's exports
 */
export function createLockAdapterFromCallOption(
  module: ModuleExports,
  text: string,
  file: string,
  project: ProjectImporter = projectImporterFor(file),
): LockModule {
  const call = parseCallOption(text);
  const loadNames = resolveCallVariables(call.references, module, file, project);
  const plain = defineByCall(call, loadNames, file, "none");
  const renewing = defineByCall(call, loadNames, file, "auto");
  return {
    ...plain,
    createLock: (context) => (context.options?.renews === true ? renewing : plain).createLock(context),
  };
}

/**
 * Explains a `redis` that is not the connected client which the user may expect. Undefined if Holdfast supplied it, or
 * it is unused.
 */
function adviseOnOwnClient(redis: unknown, file: string): string | undefined {
  if (redis === undefined || isSuppliedRedisClient(redis)) return undefined;
  return (
    `In --call, \`redis\` is the value that ${basename(file)} itself imports or exports, and not a client from Holdfast. ` +
    "If the application connects it first, do that in --call too, as in 'client = redis.connect(); new Lock(client).run(name, ttlMs, work)'."
  );
}

function defineByCall(
  call: CompiledCallOption,
  loadNames: (context: LockContext) => Promise<ModuleExports>,
  file: string,
  renewal: "auto" | "none",
): LockModule {
  const { setup, preparation, acquire, release } = call;
  return defineLock({
    // The module gets a single Redis address, so it cannot use Sentinel or Cluster.
    capabilities: { renewal, sentinel: false, cluster: false, ...(call.takesTtl && { keepsTtl: true }) },
    async using(context) {
      const ofWorker = await loadNames(context);
      const setupAdvice = adviseOnOwnClient(ofWorker.redis, file);
      for (const step of setup) ofWorker[step.result] = await step.run(ofWorker, {});

      async function run(name: string, work: (signal?: AbortSignal) => Promise<void>, ttlMs: number): Promise<unknown> {
        const ofJob: ModuleExports = {
          name: context.keyPrefix + name,
          ttlMs,
          ttlSeconds: Math.ceil(ttlMs / 1_000),
          token: call.takesToken ? randomUUID() : undefined,
          // Some locks pass the work callback a token or a handle instead of an abort signal.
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
      // `defineLock` infers from the function's arity whether the lock uses the requested TTL.
      return { run: call.takesTtl ? run : (name, work, ...[ttlMs]) => run(name, work, ttlMs), setupAdvice };
    },
  });
}
