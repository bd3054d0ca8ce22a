import { DEFAULT_KEYS, type Field } from "../../../harness/contracts/crdt-fields.ts";
import {
  DOCUMENT_MERGES,
  type Document,
  type DocumentMessage,
  DocumentReplica,
  type DocumentReplicaClass,
  type DocumentSaved,
  documentAdapter,
  mergeDocuments,
} from "../types/document.ts";
import { driftMs, initialHlc, joinHlc, type Timestamp, tickHlc } from "../types/hlc.ts";
import type { Register } from "../types/lww-register.ts";
import { mergeMaps } from "../types/sorted-map.ts";
import { brokenCrdts } from "./broken-crdts.ts";

export const crdts = brokenCrdts(
  {
    /** Remove the adapter's `hlc` declaration, so that only this CRDT's values are checked, and not its clock. */
    "wall-clock-lww": (broken) => {
      const { hlc: _, ...adapter } = documentAdapter({ ...broken, fields: WRITES_ONLY, replica: WallClockLww });
      return adapter;
    },

    "tie-keeps-local": (broken) => documentAdapter({ ...broken, replica: TieKeepsLocal }),

    "tie-takes-remote": (broken) => documentAdapter({ ...broken, replica: TieTakesRemote }),

    "ignores-counter": (broken) => documentAdapter({ ...broken, fields: WRITES_ONLY, replica: IgnoresCounter }),

    "stamps-as-strings": (broken) => documentAdapter({ ...broken, fields: WRITES_ONLY, replica: StampsAsStrings }),

    "hlc-without-counter": (broken) => documentAdapter({ ...broken, replica: HlcWithoutCounter }),

    "hlc-never-receives": (broken) => documentAdapter({ ...broken, replica: HlcNeverReceives }),

    "receive-ignores-remote": (broken) => documentAdapter({ ...broken, replica: ReceiveIgnoresRemote }),

    "receive-resets-counter": (broken) => documentAdapter({ ...broken, replica: ReceiveResetsCounter }),

    "receive-ignores-wall-clock": (broken) => documentAdapter({ ...broken, replica: ReceiveIgnoresWallClock }),

    "drift-by-absolute-value": (broken) => documentAdapter({ ...broken, replica: DriftByAbsoluteValue }),

    "drift-refused-too-late": (broken) => documentAdapter({ ...broken, replica: DriftRefusedTooLate }),

    "counter-overflow": (broken, { bits = 2 }) => documentAdapter({ ...broken, replica: overflowing(Number(bits)) }),

    "clock-not-saved": (broken) => documentAdapter({ ...broken, replica: ClockNotSaved }),
  },
  { "counter-overflow": { bits: "Number of bits in the logical counter, 2 by default" } },
);

/**
 * Creates a replica class that resolves field conflicts with the deliberately faulty `choose`, and is otherwise
 * correct.
 */
function fieldsBy(choose: (ours: Register, theirs: Register) => Register): DocumentReplicaClass {
  const merges = {
    ...DOCUMENT_MERGES,
    fields: (a: Document["fields"], b: Document["fields"]) => mergeMaps(a, b, choose),
  };
  return class extends DocumentReplica {
    protected override merge(theirs: Document): Document {
      return mergeDocuments(this.document, theirs, merges);
    }
  };
}

/** A schema without deletions, so that a timestamp bug always shows up as the wrong write winning. */
const WRITES_ONLY: readonly Field[] = [
  { name: "fields", type: "map", keys: DEFAULT_KEYS, conflict: "lww", deletable: false },
];

class WallClockLww extends DocumentReplica {
  protected override tick(): Timestamp {
    this.clock = { l: this.context.clock.now(), c: 0, node: this.context.id };
    return this.clock;
  }
  protected override refuses(): boolean {
    return false;
  }
  protected override join(): Timestamp {
    return this.clock;
  }
}

const TieKeepsLocal = fieldsBy((ours, theirs) => {
  const [a, b] = [ours.timestamp, theirs.timestamp];
  return b.l > a.l || (b.l === a.l && b.c > a.c) ? theirs : ours;
});

const TieTakesRemote = fieldsBy((ours, theirs) => {
  const [a, b] = [ours.timestamp, theirs.timestamp];
  return a.l > b.l || (a.l === b.l && a.c > b.c) ? ours : theirs;
});

const IgnoresCounter = fieldsBy((ours, theirs) => {
  const [a, b] = [ours.timestamp, theirs.timestamp];
  return a.l > b.l || (a.l === b.l && a.node >= b.node) ? ours : theirs;
});

const asText = ({ l, c, node }: { l: number; c: number; node: string }) => `${l}:${c}:${node}`;

const StampsAsStrings = fieldsBy((ours, theirs) =>
  asText(ours.timestamp) >= asText(theirs.timestamp) ? ours : theirs,
);

class HlcWithoutCounter extends DocumentReplica {
  protected override tick(): Timestamp {
    this.clock = { ...this.clock, l: Math.max(this.clock.l, this.context.clock.now()) };
    return this.clock;
  }
}

class HlcNeverReceives extends DocumentReplica {
  protected override join(): Timestamp {
    return this.clock;
  }
}

class ReceiveIgnoresRemote extends DocumentReplica {
  protected override join(_remote: Timestamp, wallMs: number): Timestamp {
    return tickHlc(this.clock, wallMs);
  }
}

class ReceiveResetsCounter extends DocumentReplica {
  protected override join(remote: Timestamp, wallMs: number): Timestamp {
    return { l: Math.max(this.clock.l, remote.l, wallMs), c: 0, node: this.context.id };
  }
}

class ReceiveIgnoresWallClock extends DocumentReplica {
  protected override join(remote: Timestamp): Timestamp {
    return joinHlc(this.clock, remote, 0);
  }
}

class DriftByAbsoluteValue extends DocumentReplica {
  protected override refuses(remote: Timestamp, wallMs: number): boolean {
    return Math.abs(driftMs(remote, wallMs)) > this.maxDriftMs;
  }
}

class DriftRefusedTooLate extends DocumentReplica {
  override receive({ stamp, document }: DocumentMessage): string | undefined {
    const wallMs = this.context.clock.now();
    this.clock = this.join(stamp, wallMs);
    if (this.refuses(stamp, wallMs)) return "CLOCK_DRIFT";
    this.document = this.merge(document);
    return undefined;
  }
}

/**
 * Creates a replica class whose hybrid logical clock's counter wraps around.
 * @param bits the counter's width. Real clocks use 16 bits, but fewer overflow within a short test
 */
function overflowing(bits: number): DocumentReplicaClass {
  const mask = 2 ** bits - 1;
  return class extends DocumentReplica {
    protected override tick(): Timestamp {
      const { l, c, node } = super.tick();
      this.clock = { l, c: c & mask, node };
      return this.clock;
    }
    protected override join(remote: Timestamp, wallMs: number): Timestamp {
      const { l, c, node } = super.join(remote, wallMs);
      return { l, c: c & mask, node };
    }
  };
}

class ClockNotSaved extends DocumentReplica {
  override save(): DocumentSaved {
    return { ...super.save(), stamp: initialHlc(this.context.id) };
  }
}
