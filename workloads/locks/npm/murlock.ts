import type {
  AcquireOutcome,
  ChangedDefault,
  LockCapabilities,
  LockModule,
} from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { acquireError, onlyNode, readRetries, updateError } from "../support.ts";
import { atMost, createRoutine, endAll, endRoutine, nodeRedisOptions, type RoutineHold } from "./libraries.ts";
import { npmPackages } from "./registry.ts";

interface AsyncStorage {
  runWithNewContext<Value>(run: () => Value): Value;
  get(key: string): unknown;
}

interface MurLockService {
  /** murlock's private Redis client, which is the only way to disconnect from an unresponsive server. */
  readonly redisClient?: { isOpen: boolean; disconnect(): Promise<void> };
  onModuleInit(): Promise<void>;
  onApplicationShutdown(): Promise<void>;
  runWithLock<Value>(key: string, ttlMs: number, operation: () => Promise<Value>): Promise<Value>;
}

const capabilities: LockCapabilities = {
  renewal: "none",
  fencing: "none",
  nodes: 1,
  client: "redis 4",
  sentinel: false,
  cluster: false,
  commandTimeout: "none",
};

const changedDefaults: readonly ChangedDefault[] = [
  { option: "maxAttempts", libraryDefault: null, used: 1, why: "each acquire makes a single attempt" },
  { option: "wait", libraryDefault: null, used: 0, why: "the library waits even after its last attempt" },
  { option: "logLevel", libraryDefault: null, used: "error", why: "with `none` it logs everything" },
];

/** How long `createLock` waits for Redis to connect. After that, murlock keeps retrying in the background. */
const CONNECT_LIMIT_MS = 2_000;
const CLOSE_LIMIT_MS = 1_000;

/**
 * The adapter for murlock 4.4.0. It constructs and initializes the service as NestJS would, without an application, and
 * holds locks through `runWithLock`. murlock uses its own node-redis 4 client, which has no command timeout.
 */
const murlock: LockModule = {
  capabilities,
  changedDefaults,
  packages: [npmPackages.murlock],
  async createLock(context) {
    const maxAttempts = readRetries("murlock", context) + 1;
    const node = onlyNode(context, "murlock");
    const { service, storage } = makeService({
      maxAttempts,
      wait: 0,
      logLevel: "error",
      redisOptions: nodeRedisOptions(node),
    });
    await atMost(CONNECT_LIMIT_MS, service.onModuleInit());
    const nameOf = (key: string) => `${context.keyPrefix}lock:${key}`;
    const holds = new Map<string, RoutineHold>();

    function acquire(key: string, ttlMs: number): Promise<AcquireOutcome> {
      return new Promise((resolve) => {
        let isGranted = false;
        const ended: Promise<unknown> = storage.runWithNewContext(() =>
          service.runWithLock(nameOf(key), ttlMs, () => {
            isGranted = true;
            const token = String(storage.get("clientId"));
            const { routine, end } = createRoutine();
            holds.set(token, { end, ended });
            resolve({ outcome: "granted", token });
            return routine;
          }),
        );
        ended.catch((error: Error) => {
          if (!isGranted) resolve(refusal(error, nameOf(key)));
        });
      });
    }

    return {
      capabilities,
      acquire,
      async release(key, token, { error: thrown } = {}) {
        const hold = holds.get(token);
        if (!hold) return { outcome: "not-owner" };
        holds.delete(token);
        try {
          await endRoutine(hold, thrown);
          return { outcome: "released" };
        } catch (error) {
          const why = reason(error as Error, `Failed to release lock for key ${nameOf(key)}`);
          return why === "" ? { outcome: "not-owner" } : updateError(new Error(why));
        }
      },
      redisKeys: (key) => [{ node: 1, db: node.db, key: nameOf(key) }],
      async close() {
        await endAll(holds);
        await atMost(CLOSE_LIMIT_MS, service.onApplicationShutdown());
        if (service.redisClient?.isOpen) await service.redisClient.disconnect().catch(() => {});
      },
    };
  },
};

export default murlock;

/** Builds the service by hand. The library does not export its storage classes, because NestJS injects them. */
function makeService(options: object): { service: MurLockService; storage: AsyncStorage } {
  const wanted = npmPackages.murlock;
  const { MurLockService } = loadPackage<{
    MurLockService: new (options: object, storage: AsyncStorage) => MurLockService;
  }>(wanted);
  const { AsyncStorageService } = loadPackage<{ AsyncStorageService: new (manager: object) => AsyncStorage }>({
    ...wanted,
    file: "/dist/als/als.service.js",
  });
  const { AsyncStorageManager } = loadPackage<{ AsyncStorageManager: new () => object }>({
    ...wanted,
    file: "/dist/als/als-manager.js",
  });
  const storage = new AsyncStorageService(new AsyncStorageManager());
  return { service: new MurLockService(options, storage), storage };
}

function refusal(error: Error, name: string): AcquireOutcome {
  const why = reason(error, `Failed to acquire lock for key ${name}`);
  if (why.startsWith("Failed to obtain lock")) return { outcome: "refused" };
  return acquireError(new Error(reason(new Error(why), `Unexpected error when trying to obtain lock for key ${name}`)));
}

/** Returns an error's message without the prefix `sentence`, which murlock adds once or twice. */
function reason({ message }: Error, sentence: string): string {
  let left = message;
  while (left.startsWith(sentence)) left = left.slice(sentence.length).replace(/^: /, "");
  return left;
}
