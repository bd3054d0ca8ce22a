import type { Settings } from "@sesamecare-oss/redlock";
import type { Redis } from "ioredis";
import type {
  AcquireOutcome,
  ChangedDefault,
  Lock,
  LockCapabilities,
  LockContext,
  LockModule,
} from "../../../harness/contracts/lock-adapter.ts";
import type { NeededPackage } from "../../../harness/contracts/module-ref.ts";
import { loadPackage } from "../../load-package.ts";
import { readRetries } from "../support.ts";
import {
  connectIoredisNodes,
  failureOf,
  type Grant,
  type IoredisNodes,
  type NodeTape,
  notGranted,
  usingLock,
} from "./libraries.ts";
import { npmPackages } from "./registry.ts";

/** The handle of an acquired lock in the redlock package and its forks. */
export interface Redlock5Lock {
  value: string;
  /** When the lock expires, in ms since the epoch. */
  expiration: number;
}

/** The part of redlock 5's API that the adapters call. @sesamecare-oss/redlock has the same methods. */
interface Redlock5 {
  acquire(resources: string[], durationMs: number, settings?: Redlock5Settings): Promise<Redlock5Lock>;
  extend(lock: Redlock5Lock, durationMs: number): Promise<Redlock5Lock>;
  release(lock: Redlock5Lock): Promise<unknown>;
  using<Value>(
    resources: string[],
    durationMs: number,
    settings: Redlock5Settings,
    routine: (signal: AbortSignal & { error?: Error }) => Promise<Value>,
  ): Promise<Value>;
}

type Redlock5Settings = Partial<Settings>;

type Redlock5Class = new (clients: readonly Redis[], settings?: Redlock5Settings) => Redlock5;

/**
 * By default, redlock 5 renews a lock this long before it expires. The TTL must exceed that threshold by
 * `ROOM_ABOVE_THRESHOLD_MS`.
 */
const EXTENSION_THRESHOLD_MS = 500;
const ROOM_ABOVE_THRESHOLD_MS = 100;

/** The default `retryCount` of redlock 4, redlock 5 and @sesamecare-oss/redlock. */
export const RETRY_COUNT = 10;

const oneAttempt: ChangedDefault = {
  option: "retryCount",
  libraryDefault: RETRY_COUNT,
  unlessWaiting: true,
  used: 0,
  why: "each acquire makes a single attempt; releases and extensions keep the default",
};

export const manualCapabilities: LockCapabilities = {
  renewal: "manual",
  fencing: "none",
  nodes: 5,
  client: "ioredis 6",
};

const usingCapabilities: LockCapabilities = { ...manualCapabilities, renewal: "auto" };
const usingChanges: readonly ChangedDefault[] = [
  oneAttempt,
  {
    option: "automaticExtensionThreshold",
    libraryDefault: EXTENSION_THRESHOLD_MS,
    used: "half the TTL if that is less than 600 ms",
    why: "the library refuses a TTL below the threshold plus 100 ms",
  },
];

/** The lock adapters for redlock 5 and its fork @sesamecare-oss/redlock. */
export default {
  "redlock-5": manual("redlock-5", npmPackages.redlock5, makeRedlock5),
  "redlock-5-using": using("redlock-5-using", npmPackages.redlock5, makeRedlock5),
  "sesamecare-redlock": manual("sesamecare-redlock", npmPackages.sesamecareRedlock, makeSesamecareRedlock),
  /**
   * Unlike redlock 5, @sesamecare-oss/redlock applies the acquire's retry settings to renewals too. So each renewal
   * makes one attempt, and is repeated while the lease lasts.
   */
  "sesamecare-redlock-using": using("sesamecare-redlock-using", npmPackages.sesamecareRedlock, makeSesamecareRedlock),
};

/** Loads a Redlock package, and returns a factory that takes one Redis client per node. */
type LoadRedlock = (context: LockContext) => (clients: readonly Redis[]) => Redlock5;

/** Defines a Redlock adapter with manual renewal: the caller invokes acquire, extend and release. */
function manual(name: string, library: NeededPackage, load: LoadRedlock): LockModule {
  return {
    capabilities: manualCapabilities,
    changedDefaults: [oneAttempt],
    packages: [library],
    createLock: (context) => createManual({ context, name, make: load(context) }),
  };
}

/** Defines a Redlock adapter based on `using()`, which renews automatically and aborts a signal if that fails. */
function using(name: string, library: NeededPackage, load: LoadRedlock): LockModule {
  return {
    capabilities: usingCapabilities,
    changedDefaults: usingChanges,
    packages: [library],
    createLock: (context) => createUsing({ context, name, make: load(context) }),
  };
}

interface Made {
  context: LockContext;
  /** The lock's name in Holdfast's registry, for error messages. */
  name: string;
  make: (clients: readonly Redis[]) => Redlock5;
}

function createManual({ context, name, make }: Made): Lock {
  const retryCount = readRetries(name, context, RETRY_COUNT);
  const nodes = connectIoredisNodes(context, name);
  return manualRedlock(nodes, make(nodes.clients), { retryCount }, refusal);
}

/**
 * Adapts redlock 5's manual API: acquire, extend and release. The redlock 4 adapter reuses this by renaming its
 * methods.
 */
export function manualRedlock(
  nodes: IoredisNodes,
  redlock: Omit<Redlock5, "using">,
  settings: Redlock5Settings,
  outcomeOf: typeof refusal,
): Lock {
  const holds = new Map<string, Redlock5Lock>();
  return {
    capabilities: manualCapabilities,
    async acquire(key, ttlMs) {
      const tape = nodes.log.tape();
      try {
        const hold = await tape.record(() => redlock.acquire([nodes.keyOf(key)], ttlMs, settings));
        holds.set(hold.value, hold);
        return grantOf(hold);
      } catch (error) {
        return outcomeOf(error, nodes, tape);
      }
    },
    async extend(_key, token, ttlMs) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      const tape = nodes.log.tape();
      try {
        const extended = await tape.record(() => redlock.extend(hold, ttlMs));
        holds.set(token, extended);
        return { outcome: "extended", validUntil: extended.expiration };
      } catch (error) {
        return failureOf(tape, error);
      }
    },
    async release(_key, token) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      holds.delete(token);
      const tape = nodes.log.tape();
      try {
        await tape.record(() => redlock.release(hold));
        return { outcome: "released" };
      } catch (error) {
        return failureOf(tape, error);
      }
    },
    redisKeys: (key) => nodes.everywhere(nodes.keyOf(key)),
    close: nodes.close,
  };
}

/** Adapts redlock's `using()`, which renews automatically and aborts a signal if that fails. */
function createUsing({ context, name, make }: Made): Lock {
  const retryCount = readRetries(name, context, RETRY_COUNT);
  const nodes = connectIoredisNodes(context, name);
  const redlock = make(nodes.clients);
  return usingLock<Redlock5Lock, Redlock5>({
    capabilities: usingCapabilities,
    tape: nodes.log.tape,
    lockFor: () => redlock,
    using: (lock, routine, key, ttlMs) =>
      lock.using([nodes.keyOf(key)], ttlMs, { retryCount, ...threshold(ttlMs) }, routine),
    grantOf,
    notGranted: (error, tape) => refusal(error, nodes, tape),
    released: (ended, tape) =>
      ended.then(
        () => ({ outcome: "released" }),
        (error: unknown) => failureOf(tape, error),
      ),
    redisKeys: (key) => nodes.everywhere(nodes.keyOf(key)),
    close: nodes.close,
  });
}

const grantOf = ({ value, expiration }: Redlock5Lock): Grant => ({
  outcome: "granted",
  token: value,
  validUntil: expiration,
});

function threshold(ttlMs: number): Redlock5Settings {
  if (ttlMs >= EXTENSION_THRESHOLD_MS + ROOM_ABOVE_THRESHOLD_MS) return {};
  return { automaticExtensionThreshold: Math.min(Math.floor(ttlMs / 2), ttlMs - ROOM_ABOVE_THRESHOLD_MS) };
}

/**
 * Classifies an error from redlock's acquire. An `ExecutionError` means that the nodes reached no quorum. Any other
 * error is a misuse of the API, thrown before any node was contacted.
 */
function refusal(error: unknown, { clients }: IoredisNodes, tape: NodeTape): AcquireOutcome {
  if (!(error instanceof Error) || error.name !== "ExecutionError") return { outcome: "failed", error };
  return notGranted(error, { nodes: clients.length, nodeErrors: tape.errors() });
}

function makeRedlock5(): (clients: readonly Redis[]) => Redlock5 {
  const { default: Redlock } = loadPackage<{ default: Redlock5Class }>(npmPackages.redlock5);
  return (clients) => new Redlock(clients);
}

/**
 * Loads @sesamecare-oss/redlock, and passes it the Redis database number, which its scripts SELECT (default: 0).
 * @throws Error for a database above 15, which the library would silently replace with 0
 */
function makeSesamecareRedlock({ nodes }: LockContext): (clients: readonly Redis[]) => Redlock5 {
  const { Redlock } = loadPackage<{ Redlock: Redlock5Class }>(npmPackages.sesamecareRedlock);
  const db = nodes[0]?.db ?? 0;
  if (db > 15) throw new Error(`@sesamecare-oss/redlock takes databases 0 to 15, and would use 0 instead of ${db}`);
  return (clients) => new Redlock(clients, { db });
}
