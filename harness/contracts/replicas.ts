import type { Awaitable, NetworkNeeds } from "./crdt-adapter.ts";

// biome-ignore lint/suspicious/noExplicitAny: Messages, states and saves have the application's own types, which `unknown` would make it cast.
type Data = any;

/** Chooses the arguments of an action. A counterexample records each choice, and shows it in the step. */
export interface Picker {
  /** One of the items. If there is none, the action is skipped. */
  <Item>(items: Iterable<Item>): Item;
  /** A text that no other action of the schedule gets: `v1`, `v2`, ... */
  fresh(): string;
  /** A whole number from `least` to `most`, both included. If there is none, the action is skipped. */
  int(least: number, most: number): number;
}

/** The argument of `create`, `load` and `server`. */
export interface AppContext {
  /** The id of the replica, such as `cai`. The server is `server`. */
  readonly id: string;
  /** The ids of all replicas at the start, including this one and the server. A late joiner is not among them. */
  readonly regions: readonly string[];
  /** A name for its database. It stays the same after a restart, and no other replica or schedule has it. */
  readonly storageName: string;
  /**
   * The methods of the server. Each call is a request, and gives a promise that rejects if the request or its answer is
   * lost.
   */
  readonly api: Data;
  /**
   * Sends a copy of the message to the replica with the id `to`, or to all others. A client sends only to its server.
   */
  send(message: unknown, to?: string | null): void;
}

/** An action of a schedule, as `checkAtRest` gets it. */
export interface PastAction {
  /** The id of the replica. */
  readonly replica: string;
  /** Its name in `actions`. */
  readonly action: string;
  /** What each call of `pick` returned. */
  readonly picks: readonly Data[];
  /** True: the action returned. False: it was rejected, as after a lost request, and may or may not have its effect. */
  readonly acknowledged: boolean;
  /** What an acknowledged action returned. */
  readonly result: Data;
  /** Why it was rejected. */
  readonly error?: unknown;
}

/**
 * An application whose replicas sync. It needs one way to sync: a library, `state` and `merge`, `receive`, or `server`.
 */
export interface ReplicasDefinition<App = Data, View = Data> {
  /**
   * Makes each replica and the server a device, with its own globals and its own storage.
   * `fetch` and `WebSocket` then reach `server`. Write the value as a literal, because it is read before the file runs.
   */
  environment?: "browser" | "node";
  /**
   * Replaces imports on each device, by a file's path or by the exports themselves. `"@/*": "./src/*"` defines an
   * alias.
   */
  mocks?: Readonly<Record<string, string | object>>;
  /** Adds globals to each device. A plain object extends a browser's object of that name, such as `navigator`. */
  globals?: Readonly<Record<string, unknown>>;
  /** Adds variables to each device's `process.env` and `import.meta.env`. */
  env?: Readonly<Record<string, string | number | boolean>>;
  /** Files that each replica runs first, as `<script>` tags do: their top-level declarations become globals. */
  scripts?: readonly string[];
  /** Whether devices restart. Default: if they keep their data in storage. */
  restarts?: boolean;

  /**
   * True: this file and its imports load only once, so all replicas share their variables. That is right only if no
   * module keeps a replica's state. By default, each replica loads its own copy.
   */
  sharesModules?: boolean;

  /**
   * Starts a replica. Its result is the `app` of the other functions. With `environment`, it is optional, and also runs
   * after a restart.
   */
  create(context: AppContext): Awaitable<App>;
  /** What a user can do, by name. */
  actions: Readonly<Record<string, (app: App, pick: Picker) => unknown>>;
  /**
   * The actions that are meant to change no view, such as a compaction. Any other action without an effect prevents a
   * pass.
   */
  invisibleActions?: readonly string[];
  /** What a user sees, as plain data. At rest, it must be the same at all replicas. */
  view(app: App): Awaitable<View>;
  /** Throws, or returns false, if a user must never see this view. `app` is the replica that shows it. */
  check?(view: View, app: App): unknown;
  /**
   * Throws, or returns false, if the view on which all agree at the end is wrong for these actions. They are in the
   * order in which they began.
   */
  checkAtRest?(view: View, history: readonly PastAction[]): unknown;
  /**
   * Whether an action that is lost beside a concurrent one fails the run: always, never, or for the named actions. By
   * default it does, unless the two actions conflict, as an edit and a removal do.
   */
  losesNoUpdate?: boolean | readonly string[];

  /** Returns the `Y.Doc`. */
  yjs?(app: App): unknown;
  /**
   * Returns a `DocHandle`, or the document in a property of the application. Holdfast replaces that property after a
   * merge.
   */
  automerge?(app: App): unknown;
  /** Returns the `LoroDoc`. */
  loro?(app: App): unknown;

  /** The whole state, of which another replica gets a copy. */
  state?(app: App): unknown;
  /** Merges the state of another replica into `app`. Its result is not used. */
  merge?(app: App, state: Data): unknown;

  /** Takes a message that the replica or server with the id `from` gave to `send`. */
  receive?(app: App, message: Data, from: string): unknown;

  /**
   * Makes the server, whose methods the clients call through `api`. With `environment`, it may return
   * `{ fetch(request), websocket(socket, request) }` or a Node listener such as an Express app, or call `listen`.
   */
  server?(context: AppContext): unknown;
  /** Catches up with the server, or with the replica that has the id `peer`. */
  sync?(app: App, peer: string): unknown;

  /** What survives a restart. Without `environment`, a replica restarts only if it has `save` and `load`. */
  save?(app: App): unknown;
  load?(saved: Data, context: AppContext): Awaitable<App>;
  /** What survives a restart of the server. Without `saveServer` and `loadServer`, it does not restart. */
  saveServer?(server: Data): unknown;
  loadServer?(saved: Data, context: AppContext): unknown;
  /** Makes the server from an older save. Without it, the server is never restored from a backup. */
  restoreServer?(backup: Data, context: AppContext): unknown;
  /** Cleans up before a restart, and at the end of a schedule. A server may have a method `close` for this. */
  close?(app: App): unknown;

  /** What the transport guarantees. By default, a message of `send` is lost only if there is a `sync`. */
  network?: NetworkNeeds & {
    /** True: a request may reach the server twice, as when a proxy retries it. */
    readonly repeatsRequests?: boolean;
    /**
     * True: the transport delivers a message again after `receive` or `merge` has thrown, as a queue with
     * acknowledgements does.
     */
    readonly retriesRejected?: boolean;
  };
  /** The longest time that a replica may stay offline. 0: long absences are not tested. Default: no limit. */
  maxOfflineMs?: number;
  /** The most changes that a replica makes before it syncs. 0: a backlog is not tested. Default: 1,100. */
  maxBacklog?: number;
  /** How far the wall clocks may differ or step back. 0: they are right. Default: no limit. */
  maxClockSkewMs?: number;
  /** True: a sync may take back what the only writer saw, as when the server refuses a change. */
  syncChangesView?: boolean;
}

/** A definition with `environment`, which needs no `create`. */
export interface DevicesDefinition<App = Data, View = Data> extends Omit<ReplicasDefinition<App, View>, "create"> {
  environment: "browser" | "node";
  create?(context: AppContext): Awaitable<App>;
}

type Options = Readonly<Record<string, Data>>;

/** The default export of a file for `harness converge --crdt`. */
export interface ReplicasModule<App = Data, View = Data> {
  readonly definedReplicas:
    | ReplicasDefinition<App, View>
    | ((options: Options) => Awaitable<ReplicasDefinition<App, View>>);
}

/**
 * Describes an application for `harness converge`. A function gets the options in `--crdt './file.mjs(mode=x)'`.
 * @example
 * export default defineReplicas({
 *   environment: "browser",
 *   server: () => ({ fetch: handleRequest }),
 *   sync: () => syncNow(),
 *   actions: { add: (_, pick) => addNote(pick.fresh()) },
 *   view: () => listNotes(),
 * });
 */
export function defineReplicas<App, View>(
  definition:
    | ReplicasModule<App, View>["definedReplicas"]
    | DevicesDefinition<App, View>
    | ((options: Options) => Awaitable<DevicesDefinition<App, View>>),
): ReplicasModule<App, View> {
  return { definedReplicas: definition as ReplicasModule<App, View>["definedReplicas"] };
}
