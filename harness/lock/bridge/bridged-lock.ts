import { defineLock, type Lock, type LockCapabilities, type LockContext } from "../../contracts/lock-adapter.ts";
import type { ConfiguredModule } from "../../contracts/module-ref.ts";
import { messageOf } from "../../core/errors.ts";
import { type LanguageBridgeMessage, startLanguageBridgeProcess } from "./bridge-process.ts";
import { detectLockLanguage, languageBridgeCommand } from "./languages.ts";

type BridgedModule = Omit<ConfiguredModule, "name">;

/** One acquire-work-release call of a lock in another language, which runs in a subprocess. */
interface BridgedCall {
  name: string;
  /** How long the latest step took in the other process: first the acquire, then the release. */
  tookNs?: number;
  onReport?(report: LanguageBridgeMessage): void;
}

export function describeNonJavaScriptLock(module: BridgedModule): Partial<LockCapabilities> {
  const client = detectLockLanguage(module)?.name ?? "another language";
  // A lock in another language gets a single Redis address, so it cannot use Sentinel or Cluster.
  return { renewal: module.options?.renews === true ? "auto" : "none", client, sentinel: false, cluster: false };
}

/**
 * Creates a proxy for a lock that runs in another language's process. Each result includes the call's duration in that
 * process.
 * @param onFailure is called if the process exits unexpectedly. By default the worker crashes, as it would with an
 * in-process lock
 */
export async function createNonJavaScriptLock(
  module: BridgedModule,
  context: LockContext,
  onFailure: (error: Error) => void = crash,
): Promise<Lock> {
  const calls = new Map<number, BridgedCall>();
  const bridge = await startLanguageBridgeProcess(languageBridgeCommand(module), context.nodes[0]!, {
    onReport: (report) => calls.get(report[1])?.onReport?.(report),
    onFailure,
  });

  /**
   * Has the subprocess acquire its lock, and hold it while `work` runs here.
   * @param numeral the call's id as a string. It is passed in place of the lock name, which two calls may share
   */
  function run(numeral: string, work: () => Promise<void>, ttlMs: number): Promise<void> {
    const number = Number(numeral);
    const call = calls.get(number)!;
    let errorOfJob: unknown;
    const endWork = (error?: unknown) => {
      errorOfJob = error;
      bridge.send(["end", number, error === undefined ? null : messageOf(error)]);
    };
    return new Promise((resolve, reject) => {
      call.onReport = ([step, , tookNs, error]) => {
        call.tookNs = Math.round(tookNs);
        if (step === "work") return void work().then(() => endWork(), endWork);
        calls.delete(number);
        if (error === null) resolve();
        else reject(errorOfJob !== undefined && error === messageOf(errorOfJob) ? errorOfJob : new Error(error));
      };
      bridge.send(["run", number, call.name, ttlMs]);
    });
  }

  const using = () => ({ run, close: bridge.close });
  const lock = await defineLock({ capabilities: describeNonJavaScriptLock(module), using }).createLock(context);
  const holds = new Map<string, BridgedCall>();
  let count = 0;
  return {
    ...lock,
    // Skip the check for leaked timers and sockets, which cannot see into another language's process.
    staysOpen: true,
    async acquire(key, ttlMs, options) {
      const call: BridgedCall = { name: context.keyPrefix + key };
      count += 1;
      calls.set(count, call);
      const answer = await lock.acquire(String(count), ttlMs, options);
      if (answer.outcome === "granted") holds.set(answer.token, call);
      return { ...answer, tookNs: call.tookNs };
    },
    async release(key, token, options) {
      const call = holds.get(token);
      holds.delete(token);
      return { ...(await lock.release(key, token, options)), tookNs: call?.tookNs };
    },
  };
}

function crash(error: Error): never {
  throw error;
}
