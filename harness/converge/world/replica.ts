import type {
  AsyncCrdtAdapter,
  AsyncReplica,
  Awaitable,
  CrdtAdapter,
  Loss,
  Replica,
  ReplicaContext,
} from "../../contracts/crdt-adapter.ts";
import { UsageError } from "../../core/errors.ts";
import type { Application } from "../replicas/application.ts";
import { show } from "../values.ts";

/** The names of a replica's read-only methods that take no arguments. */
export const READERS = ["value", "state", "version", "stamp", "tombstones"] as const;

type Reader = (typeof READERS)[number] | "rights";

/**
 * A replica in the form that the simulation needs: its read-only methods are synchronous, and all others may return
 * promises.
 */
export interface PreparedReplica extends Omit<AsyncReplica, Reader | "fork">, Pick<Replica, Reader> {
  fork?(context: ReplicaContext): Awaitable<PreparedReplica>;
  /** Refreshes the cached results of async read-only methods. Absent if they are all synchronous. */
  readAgain?(): Promise<void>;
}

/** An adapter with its defaults filled in. */
export type LoadedAdapter = AsyncCrdtAdapter &
  Pick<CrdtAdapter, "style" | "encodings"> & {
    /** Set if this adapter wraps a `defineReplicas` application instead of a CRDT. */
    application?: Application;
    /** The names that the user gave to the regions. */
    regionNames?: readonly string[];
  };

/** An adapter whose replicas can be read synchronously. `prepareAdapter` converts async adapters to this form. */
export interface PreparedAdapter extends Omit<LoadedAdapter, "create" | "load"> {
  create(context: ReplicaContext): Awaitable<PreparedReplica>;
  load(saved: unknown, context: ReplicaContext, lost: Loss | undefined): Awaitable<PreparedReplica>;
  /** A replica created in advance, to detect which optional methods it implements. Needed if `create` is async. */
  sample?: AsyncReplica;
}

/**
 * Returns a copy of an adapter with some properties overridden. Methods stay bound to the original, because it may be a
 * class instance.
 */
export function withOverrides<Adapter extends object, Changes>(
  adapter: Adapter,
  changes: Changes,
): Omit<Adapter, keyof Changes> & Changes {
  const copy: Record<string, unknown> = {};
  for (let level = adapter; level !== null && level !== Object.prototype; level = Object.getPrototypeOf(level)) {
    for (const name of Object.getOwnPropertyNames(level)) {
      const value: unknown = adapter[name as keyof Adapter];
      copy[name] = typeof value === "function" ? value.bind(adapter) : value;
    }
  }
  // Inherit from the adapter, because it may be a Proxy with properties that cannot be enumerated.
  return Object.create(adapter, Object.getOwnPropertyDescriptors({ ...copy, ...changes }));
}

const REQUIRED_METHODS = ["apply", "export", "receive", "value", "save"] as const;
const OPTIONAL_METHODS = ["state", "fork", "version", "collect", "tombstones", "stamp", "rights", "forward"] as const;

/**
 * Validates the object that an adapter's `create()` returned.
 * @throws UsageError if a replica method is missing or not a function
 */
export function checkReplica(replica: unknown): AsyncReplica {
  const refuse = (message: string) => new UsageError(message, { code: "BAD_ADAPTER" });
  if (typeof replica !== "object" || replica === null) {
    throw refuse(`create() must return a replica, but it returned ${show(replica)}`);
  }
  const functions = replica as Partial<Replica>;
  const missing = REQUIRED_METHODS.filter((name) => typeof functions[name] !== "function");
  if (missing.length > 0) throw refuse(`the replica that create() returned has no function ${missing.join(", ")}`);
  const wrong = OPTIONAL_METHODS.find((name) => !["undefined", "function"].includes(typeof functions[name]));
  if (wrong === undefined) return replica as AsyncReplica;
  throw refuse(
    `a replica's \`${wrong}\` must be a function, but it is ${show(functions[wrong])}. If you use this name for your own data, rename the property`,
  );
}

/** Thrown if a read-only method such as `value()` was synchronous on a new replica, but later returns a promise. */
export class AsyncAdapterError extends UsageError {
  constructor(what: string, adapter: string) {
    super(
      `${adapter}: ${what}() returned a promise, but was synchronous on a new replica. Declare it async, so that it always returns a promise.`,
      { code: "ASYNC_ADAPTER" },
    );
  }
}

/**
 * Asserts that a replica's read-only method returned synchronously, and returns its result.
 * @throws AsyncAdapterError if it is a promise
 */
export function assertSynchronous<Answer>(answer: Answer, what: Reader, { name }: { name: string }): Answer {
  if (answer instanceof Promise) {
    // Suppress the abandoned promise's rejection, which would otherwise crash the process.
    answer.catch(() => {});
    throw new AsyncAdapterError(what, name);
  }
  return answer;
}
