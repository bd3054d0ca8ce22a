import type { ReplicasDefinition } from "../../contracts/replicas.ts";
import type { Environment, MissingApi } from "./runtime.ts";

/** How Holdfast copies state between replicas, for applications that send no messages themselves. */
export interface StateTransfer {
  /** The `defineReplicas` option that selected this transfer, such as `yjs`. */
  member: string;
  /** The name that failure reports use for the transferred data, such as `state` or `Yjs update`. */
  displayName: string;
  /**
   * Checks that the user's `yjs`, `automerge` or `loro` function returns a valid document for a new replica, and throws
   * otherwise.
   */
  prepare?(app: unknown): unknown;
  /** Returns the receiver's version, so that the sender can send only the missing changes. */
  version?(app: unknown): unknown;
  /**
   * Returns a replica's state, to be sent to another replica. The result is a deep copy, so that the two replicas never
   * share an object.
   */
  read(app: unknown, since: unknown): unknown;
  merge(app: unknown, state: unknown): unknown;
  /** True if the state is in a library's binary format. Counterexamples then show the sender's view instead. */
  isOpaque: boolean;
  library?: LibraryEncoders;
}

/** How an application would store and send a library's document. The long run counts these bytes. */
export interface LibraryEncoders {
  save(app: unknown): unknown;
  /** The name of the library's function behind `save`, for reports. */
  savedAs: string;
  version(app: unknown): unknown;
  /** Returns only the changes that a receiver with this version lacks. */
  read(app: unknown, since: unknown): unknown;
}

export interface Application {
  path: string;
  definition: ReplicasDefinition;
  actions: readonly string[];
  /** Creates a runtime for each replica. Undefined if the replicas share their modules and globals. */
  environment: Environment | undefined;
  /** The same application with one copy of its modules, for a control run. Only without the `environment` option. */
  withSharedModules?: Application;
  transfer: StateTransfer | undefined;
  /** Whether the network may drop messages that the application sends with `send`. */
  losesMessages: boolean;
  /** True if no such message is dropped, although the definition does not declare a reliable transport. */
  assumesDelivery: boolean;
  /**
   * Facts about the application from a fault-free run before the search, such as whether it uses timers. Undefined
   * during that run.
   */
  profile?: ObservedAppBehavior;
}

export const canRestartReplicas = ({ definition, profile }: Application): boolean =>
  definition.environment ? (definition.restarts ?? profile?.persistsData === true) : definition.save !== undefined;

/** An item takes at least this many bytes of a view. A smaller change may be a counter that has gained a digit. */
export const MIN_ITEM_BYTES = 3;

/** Guesses which action adds an item to the view, and which removes one. Each is undefined if there is none. */
export function findResizingActions({ actions, profile }: Application): {
  add?: string | undefined;
  remove?: string | undefined;
} {
  const find = (sign: 1 | -1) => {
    const changesBy = (bytes: number) => (name: string) => sign * (profile?.viewGrowthBytes[name] ?? 0) >= bytes;
    return actions.find(changesBy(MIN_ITEM_BYTES)) ?? actions.find(changesBy(1));
  };
  return { add: find(1), remove: find(-1) };
}

const SYNC_OPTIONS = ["merge", "receive", "sync", "yjs", "automerge", "loro"] as const;

/** The `defineReplicas` options through which this application's replicas receive each other's changes. */
export const listDefinedSyncOptions = ({ definition }: Application): string[] =>
  SYNC_OPTIONS.filter((member) => definition[member] !== undefined);

export interface ObservedAppBehavior {
  /** True if an application call has returned a promise or started a timer, so that calls can overlap. */
  isAsync: boolean;
  hasTimers: boolean;
  readsClock: boolean;
  /**
   * The data that a new replica receives before any user action has run, such as a server's seed rows. Undefined if
   * replicas start empty.
   */
  initialData: { view: unknown } | undefined;
  /** True if the application's data can change merely because time passes, for example when rows have a TTL. */
  hasExpiringData: boolean;
  /**
   * True if a device saves the effects of its actions to local storage. If it does not, losing unsent changes in a
   * restart is by design.
   */
  persistsData: boolean;
  /**
   * The number of requests, responses and other messages in a typical sync. 0 if Holdfast transfers the state itself.
   */
  messagesPerSync: number;
  /** The actions that changed a view when they ran one at a time. */
  visibleActions: readonly string[];
  /** For each action, how many bytes it added to the view when it last ran. A removal has a negative number. */
  viewGrowthBytes: Readonly<Record<string, number>>;
  /**
   * Browser APIs that the simulation lacks and the application tried to use, but that did not prevent it from syncing.
   */
  missingApis: readonly MissingApi[];
}
