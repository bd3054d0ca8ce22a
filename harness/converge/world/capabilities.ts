import type { AsyncReplica, Encoding } from "../../contracts/crdt-adapter.ts";
import { UsageError } from "../../core/errors.ts";
import type { PreparedAdapter } from "./replica.ts";

/**
 * Undeclared CRDT behaviour that was detected before the search. Counterexamples store it, so that a replay applies the
 * same checks.
 */
export interface Traits {
  /** The server persists writes asynchronously, so a restart may lose unacknowledged ones. */
  writesLate?: true | undefined;
  /** Sync is paginated: one message between a client and the server may carry only some of the missing changes. */
  sendsInParts?: true | undefined;
  /** The adapter is async, and `--overlap` allows concurrent calls on one replica. */
  overlaps?: true | undefined;
  /** The names of the register fields that read as `undefined` while they are unset. */
  undefinedFields?: string[] | undefined;
}

/** What an adapter and its network support. It is derived once, because the runner reads it at every step. */
export class Capabilities {
  readonly encodings: readonly Encoding[];
  /** Indexes of the encodings that carry state, full or delta. */
  readonly stateEncodings: readonly number[];
  readonly sendsState: boolean;
  readonly immutable: boolean;
  /**
   * True if the adapter declares `underGaps: "buffered"`: an operation waits until its causal predecessors have
   * arrived.
   */
  readonly buffered: boolean;
  /**
   * True if the adapter declares `underGaps: "partial"`: a replica's value is unspecified while causal predecessors are
   * missing.
   */
  readonly partial: boolean;
  /** True if a replica may receive an operation before the operations that it causally depends on. */
  readonly hasGaps: boolean;

  readonly survivesLoss: boolean;
  readonly survivesDuplicates: boolean;
  readonly causal: boolean;
  readonly fifo: boolean;
  /**
   * True if faults may make a replica forget received messages. False for FIFO or lossless networks, which would never
   * redeliver them.
   */
  readonly forgivesGaps: boolean;
  /** True if schedules may restore a replica from an old backup, which the CRDT must then recover from. */
  readonly restores: boolean;

  /** The server persists asynchronously, so it may lose a write that it has not acknowledged. */
  readonly writesLate: boolean;
  /** Whether sync is paginated, and whether calls on one replica may run concurrently (see `Traits`). */
  readonly sendsInParts: boolean;
  readonly overlaps: boolean;

  readonly usesVersions: boolean;
  /** True if the CRDT has a hybrid logical clock, and its replicas expose it through `stamp()`. */
  readonly hasStamps: boolean;
  readonly collects: boolean;
  readonly countsTombstones: boolean;
  /** The adapter has bounded counters whose rights can be transferred, and its replicas have `rights`. */
  readonly reportsRights: boolean;
  /** The adapter has custom oracles that run after each step. */
  readonly ownOracles: boolean;

  /** @param sample a replica that shows which optional methods the adapter implements */
  constructor(
    adapter: PreparedAdapter,
    sample: Partial<AsyncReplica>,
    encodingNames: readonly string[] | undefined,
    traits: Traits = {},
  ) {
    const network = adapter.network ?? {};
    const hasServer = adapter.server === true;
    this.encodings = encodingsOf(adapter, encodingNames);
    this.stateEncodings = [...this.encodings.keys()].filter((at) => this.encodings[at]!.kind !== "operations");
    this.sendsState = this.stateEncodings.length > 0;
    this.immutable = adapter.style === "immutable";
    this.buffered = adapter.underGaps === "buffered";
    this.partial = adapter.underGaps === "partial";
    this.writesLate = hasServer && (adapter.writesLate ?? traits.writesLate ?? false);
    this.sendsInParts = hasServer && traits.sendsInParts === true;
    this.overlaps = traits.overlaps === true;
    this.hasGaps = this.partial || hasServer || this.overlaps || this.encodings.some(({ kind }) => kind !== "full");

    this.survivesLoss = network.survivesLoss !== false;
    this.survivesDuplicates = network.survivesDuplicates !== false;
    this.causal = network.order === "causal";
    this.fifo = network.order === "fifo";
    this.forgivesGaps = this.survivesLoss && !this.fifo;
    // Test restores only if the CRDT sends full states or deltas, because operation broadcasts cannot recover what a
    // restore lost.
    this.restores = adapter.survivesOldBackups !== false && this.sendsState && (hasServer || this.forgivesGaps);

    this.usesVersions = sample.version !== undefined;
    this.hasStamps = adapter.hlc !== undefined && sample.stamp !== undefined;
    this.collects = sample.collect !== undefined;
    this.countsTombstones = sample.tombstones !== undefined;
    this.reportsRights =
      sample.rights !== undefined &&
      adapter.fields.some((field) => field.type === "bounded-counter" && field.transfers !== false);
    this.ownOracles = adapter.oracles?.some(({ tier }) => tier === "step") ?? false;
  }
}

/** @throws UsageError if the adapter lacks one of these encodings */
function encodingsOf({ name, encodings }: PreparedAdapter, names: readonly string[] | undefined): readonly Encoding[] {
  return (
    names?.map((wanted) => {
      const encoding = encodings.find((each) => each.name === wanted);
      if (encoding !== undefined) return encoding;
      throw new UsageError(
        `The counterexample can no longer be replayed: ${name} has no encoding "${wanted}". Search again with harness converge.`,
        { code: "STALE_COUNTEREXAMPLE" },
      );
    }) ?? encodings
  );
}
