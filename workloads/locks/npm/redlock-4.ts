import type { Redis } from "ioredis";
import type { ChangedDefault, LockModule } from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { readRetries } from "../support.ts";
import { connectIoredisNodes, notGranted, singleAttemptSetting } from "./libraries.ts";
import { manualCapabilities, manualRedlock, RETRY_COUNT, type Redlock5Lock } from "./redlock-5.ts";
import { npmPackages } from "./registry.ts";

type Redlock4 = new (
  clients: readonly Redis[],
  settings: { retryCount: number },
) => {
  lock(resource: string, ttlMs: number): PromiseLike<Redlock5Lock>;
  extend(lock: Redlock5Lock, ttlMs: number): PromiseLike<Redlock5Lock>;
  unlock(lock: Redlock5Lock): PromiseLike<void>;
};

const changedDefaults: readonly ChangedDefault[] = [singleAttemptSetting("retryCount", RETRY_COUNT, 0)];

/**
 * The adapter for redlock 4.2.0. `retryCount` must be set for the whole instance, because the library ignores a
 * per-call value of 0. The library waits for every node, so an unresponsive node blocks each operation until its Redis
 * client gives up.
 */
const redlock4: LockModule = {
  capabilities: manualCapabilities,
  changedDefaults,
  packages: [npmPackages.redlock4],
  createLock(context) {
    const retryCount = readRetries("redlock-4", context, RETRY_COUNT);
    const Redlock = loadPackage<Redlock4>(npmPackages.redlock4);
    const nodes = connectIoredisNodes(context, "redlock-4");
    const redlock = new Redlock(nodes.clients, { retryCount });
    const renamed: Parameters<typeof manualRedlock>[1] = {
      acquire: async ([resource], ttlMs) => redlock.lock(resource!, ttlMs),
      extend: async (hold, ttlMs) => redlock.extend(hold, ttlMs),
      release: async (hold) => redlock.unlock(hold),
    };
    return manualRedlock(nodes, renamed, {}, (error, { clients }, tape) =>
      notGranted(error, { nodes: clients.length, nodeErrors: tape.errors() }),
    );
  },
};

export default redlock4;
