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
  /** A name for its database. It stays the same after a restart, and no other replica or schedule has it. */
  readonly storageName: string;
  /** The methods of the server. Each call is a request, and gives a promise that rejects if the request or its answer is lost. */
  readonly api: Data;
  /** Sends a copy of the message to the replica with the id `to`, or to all others. A client sends only to its server. */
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

/** An application whose replicas sync. It needs one way to sync: a library, `state` and `merge`, `receive`, or `server`. */
export interface ReplicasDefinition<App = Data, View = Data> {
  create(context: AppContext): Awaitable<App>;
  /** What a user can do, by name. */
  actions: Readonly<Record<string, (app: App, pick: Picker) => unknown>>;
  /** What a user sees, as plain data. At rest, it must be the same at all replicas. */
  view(app: App): Awaitable<View>;
  /** Throws, or returns false, if a user must never see this view. `app` is the replica that shows it. */
  check?(view: View, app: App): unknown;
  /** Throws, or returns false, if the view on which all agree at the end is wrong for these actions. They are in the order in which they began. */
  checkAtRest?(view: View, history: readonly PastAction[]): unknown;
  /** True, or names of actions: it is a violation if such an action leaves no trace beside a concurrent one. Otherwise that is a limit. */
  losesNoUpdate?: boolean | readonly string[];

  /** Returns the `Y.Doc`. */
  yjs?(app: App): unknown;
  /** Returns a `DocHandle`, or the document in a property of the application. Holdfast replaces that property after a merge. */
  automerge?(app: App): unknown;
  /** Returns the `LoroDoc`. */
  loro?(app: App): unknown;

  /** The whole state, of which another replica gets a copy. */
  state?(app: App): unknown;
  /** Merges the state of another replica into `app`. Its result is not used. */
  merge?(app: App, state: Data): unknown;

  /** Takes a message that the replica or server with the id `from` gave to `send`. */
  receive?(app: App, message: Data, from: string): unknown;

  /** Makes the server, whose methods the clients call through `api`. */
  server?(context: AppContext): unknown;
  /** Catches up with the server, or with the replica that has the id `peer`. */
  sync?(app: App, peer: string): unknown;

  /** What survives a restart. Without `save` and `load`, no replica restarts. */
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
    /** True: the transport delivers a message again after `receive` or `merge` has thrown, as a queue with acknowledgements does. */
    readonly retriesRejected?: boolean;
  };
  /** The longest time that a replica may stay offline. 0: long absences are not tested. Default: no limit. */
  maxOfflineMs?: number;
  /** How far the wall clocks may differ or step back. 0: they are right. Default: no limit. */
  maxClockSkewMs?: number;
  /** True: a sync may take back what the only writer saw, as when the server refuses a change. */
  syncChangesView?: boolean;
}

type Options = Readonly<Record<string, Data>>;

/** The default export of a file for `harness converge --crdt`. */
export interface ReplicasModule<App = Data, View = Data> {
  readonly definedReplicas:
    | ReplicasDefinition<App, View>
    | ((options: Options) => Awaitable<ReplicasDefinition<App, View>>);
}

/** Describes an application for `harness converge`. A function gets the options in `--crdt './file.mjs(mode=x)'`. */
export function defineReplicas<App, View>(
  definition: ReplicasModule<App, View>["definedReplicas"],
): ReplicasModule<App, View> {
  return { definedReplicas: definition };
}
