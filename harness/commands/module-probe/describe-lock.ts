import type { LockContext, LockModule } from "../../contracts/lock-adapter.ts";
import { shellLiteral } from "../../core/config/option.ts";
import { messageOf } from "../../core/errors.ts";
import { requireExportedFunction } from "../../core/load-module.ts";
import { awaitWithIdleTimeout, TIMED_OUT } from "../../core/waiting.ts";
import { createLockAdapterFromCallOption, readCallOption } from "../../lock/call/call.ts";
import { type ModuleExports, projectImporterFor } from "../../lock/call/project.ts";
import { capabilitiesOfLock, findCapabilityError, SAMPLE_LOCK_NAME } from "../../lock/worker/verify-lock.ts";

export interface LockDescription extends Omit<LockModule, "createLock"> {
  /** The error message, if the lock module is unusable. */
  refusal?: string;
  /** True: the module has loaded, and the right `--call` may make it usable. */
  needsCall?: boolean;
  /** True: Holdfast creates the `redis` client that the `--call` expression uses. */
  isClientSupplied?: boolean;
}

export function describeLock(module: Record<string, unknown>, path: string): LockDescription {
  try {
    requireExportedFunction(module, "createLock", path);
  } catch (error) {
    const advice =
      "Say how to call your lock, as in --call 'withLock(name, ttlMs, work)', " +
      "or write a small adapter: a file that exports `defineLock({ using })` (docs/guides/your-lock.md).";
    return { refusal: `--lock: ${messageOf(error)}. ${advice}`, needsCall: true };
  }
  const { capabilities, changedDefaults, packages = [] } = module as Partial<LockModule>;
  if (capabilities !== undefined && typeof capabilities?.nodes !== "number") {
    return {
      refusal: `--lock ${path}: its \`capabilities\` must have renewal, fencing, nodes and client. See the type LockCapabilities.`,
    };
  }
  const flaw = capabilities === undefined ? undefined : findCapabilityError(capabilities);
  if (flaw !== undefined) return { refusal: `--lock: the \`capabilities\` of ${path} say ${flaw}.` };
  return { capabilities, changedDefaults, packages };
}

/** The probe's timeout for a `--call` expression's setup, and for its first acquire. A timeout is not an error. */
const CALL_LIMIT_MS = 500;

/**
 * Tries the `--call` expression against the Redis stub on `port`. A setup error or a TypeError means that the
 * expression does not match the module, which a run would misreport as a lock defect.
 * @param onSetUp receives the description before the acquire, which may exit the process
 */
export async function probeLockCallExpression(
  module: Record<string, unknown>,
  path: string,
  options: LockContext["options"],
  port: number,
  onSetUp: (description: LockDescription) => Promise<unknown>,
): Promise<LockDescription> {
  const call = readCallOption(options)!;
  const project = projectImporterFor(path);
  let isClientSupplied = false;
  function importClientLibrary(): Promise<ModuleExports> {
    isClientSupplied = true;
    return project.importClientLibrary();
  }
  try {
    const { createLock, capabilities } = createLockAdapterFromCallOption(module, call, path, {
      ...project,
      importClientLibrary,
    });
    const context = { nodes: [{ host: "127.0.0.1", port, db: 0 }], keyPrefix: "holdfast-probe:", clock: Date, options };
    const lock = await awaitWithIdleTimeout(CALL_LIMIT_MS, Promise.resolve(createLock(context)));
    if (lock === TIMED_OUT)
      return {
        capabilities: { ...capabilities!, renewal: options.renews === true ? "auto" : "none" },
        isClientSupplied,
      };
    await onSetUp({ capabilities: capabilitiesOfLock(lock), isClientSupplied });
    const grant = await awaitWithIdleTimeout(
      CALL_LIMIT_MS,
      lock.acquire(SAMPLE_LOCK_NAME, 60_000, { signal: new AbortController().signal }),
    );
    if (grant !== TIMED_OUT && "error" in grant && isMisuse(grant.error)) throw grant.error;
    return { capabilities: capabilitiesOfLock(lock), isClientSupplied };
  } catch (error) {
    return { refusal: `--call ${shellLiteral(call)}: ${messageOf(error).replace(/(?<![.?])$/, ".")}`, needsCall: true };
  }
}

/**
 * Whether an error indicates a wrong or missing argument, or a Redis client that the application normally connects at
 * startup.
 */
const isMisuse = (error: unknown): boolean =>
  error instanceof TypeError ||
  /The client is closed|not (been )?initiali[sz]ed|value is not an integer/i.test(messageOf(error));

/** Many applications check their settings on import, and leave it to their framework to read `.env`. */
export function appendEnvFileHint(message: string): string {
  if (!/\benv(ironment)?\b/i.test(message) || message.includes("Cannot find module")) return message;
  return `${message.replace(/\.$/, "")}. If it needs environment variables, export them first: set -a; . ./.env`;
}
