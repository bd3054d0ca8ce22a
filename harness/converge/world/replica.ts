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

/** The functions without arguments that only read a replica. */
export const READERS = ["value", "state", "version", "stamp", "tombstones"] as const;

type Reader = (typeof READERS)[number] | "rights";

/** A replica as the world runs it: its readers answer synchronously, and all other functions may return promises. */
export interface PreparedReplica extends Omit<AsyncReplica, Reader | "fork">, Pick<Replica, Reader> {
  fork?(context: ReplicaContext): Awaitable<PreparedReplica>;
  /** Only for replicas with asynchronous readers: asks them again. */
  readAgain?(): Promise<void>;
}

/** An adapter with its defaults filled in. */
export type LoadedAdapter = AsyncCrdtAdapter &
  Pick<CrdtAdapter, "style" | "encodings"> & {
    /** Only for a file of `defineReplicas`. */
    application?: Application;
    /** The names that the user gave to the regions. */
    regionNames?: readonly string[];
  };

/** An adapter as the world runs it. Every synchronous adapter is one, and `prepareAdapter` makes one of the others. */
export interface PreparedAdapter extends Omit<LoadedAdapter, "create" | "load"> {
  create(context: ReplicaContext): Awaitable<PreparedReplica>;
  load(saved: unknown, context: ReplicaContext, lost: Loss | undefined): Awaitable<PreparedReplica>;
  /** If `create` is asynchronous: a replica that shows which optional functions there are. */
  sample?: AsyncReplica;
}

/** A copy of an adapter with other properties. The adapter may be an object of a class, so its functions keep their `this`. */
export function withChanges<Adapter extends object, Changes>(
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
  // A proxy may have properties that it does not list.
  return Object.create(adapter, Object.getOwnPropertyDescriptors({ ...copy, ...changes }));
}

const NEEDED = ["apply", "export", "receive", "value", "save"] as const;
const OPTIONAL = ["state", "fork", "version", "collect", "tombstones", "stamp", "rights", "forward"] as const;

/** @throws UsageError if this is no replica */
export function checkReplica(replica: unknown): AsyncReplica {
  const refuse = (message: string) => new UsageError(message, { code: "BAD_ADAPTER" });
  if (typeof replica !== "object" || replica === null) {
    throw refuse(`create() must return a replica, but it returned ${show(replica)}`);
  }
  const functions = replica as Partial<Replica>;
  const missing = NEEDED.filter((name) => typeof functions[name] !== "function");
  if (missing.length > 0) throw refuse(`the replica that create() returned has no function ${missing.join(", ")}`);
  const wrong = OPTIONAL.find((name) => !["undefined", "function"].includes(typeof functions[name]));
  if (wrong === undefined) return replica as AsyncReplica;
  throw refuse(
    `a replica's \`${wrong}\` must be a function, but it is ${show(functions[wrong])}. If you use this name for your own data, rename the property`,
  );
}

/** A reader answered synchronously for a new replica, and with a promise later. */
export class AsyncAdapterError extends UsageError {
  constructor(what: string, adapter: string) {
    super(
      `${adapter}: ${what}() returned a promise, but was synchronous on a new replica. Declare it async, so that it always returns a promise.`,
      { code: "ASYNC_ADAPTER" },
    );
  }
}

/** Returns the answer of a reader. @throws AsyncAdapterError if it is a promise */
export function refusePromise<Answer>(answer: Answer, what: Reader, { name }: { name: string }): Answer {
  if (answer instanceof Promise) {
    // The run ends here: a later rejection must not end the process.
    answer.catch(() => {});
    throw new AsyncAdapterError(what, name);
  }
  return answer;
}
