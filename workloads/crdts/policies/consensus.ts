import type { CrdtAdapter, Replica, ReplicaContext } from "../../../harness/contracts/crdt-adapter.ts";
import type { Operation } from "../../../harness/contracts/crdt-fields.ts";
import { decodeState, encodeState } from "../types/codec.ts";
import { changeRow, emptyRow, type PlainRow, ROW_FIELDS, showRow } from "./row.ts";

/** A row at a position in the total order of all writes. */
interface CommittedRow {
  readonly row: PlainRow;
  /** The write's position in the consensus log that all regions share. */
  readonly position: number;
}

/** The state agreed by a majority of regions: the latest committed row, and the region that wrote it. */
interface Quorum {
  latest: CommittedRow;
  writer: number;
  /** The indexes of the regions that lost their disks. Their replacements may propose writes, but cannot vote. */
  readonly lost: Set<number>;
}

/**
 * Models consensus replication, as in Spanner and CockroachDB: all writes are totally ordered, so there are no
 * conflicts. Paxos and Raft need a round trip to a majority per write. Here the reachable regions vote instantly, and a
 * region without a majority rejects writes. Other regions see a write once a message delivers it.
 * Source: L. Lamport: The Part-Time Parliament (ACM TOCS, 1998).
 */
class ConsensusReplica implements Replica<CommittedRow, CommittedRow, number> {
  private readonly context: ReplicaContext<CommittedRow>;
  private current: CommittedRow;

  constructor(context: ReplicaContext<CommittedRow>, current: CommittedRow) {
    this.context = context;
    this.current = current;
  }

  apply(operation: Operation): string | undefined {
    const quorum = quorumOf(this.context);
    if (!this.hasMajority(quorum)) return "NO_QUORUM";
    if (this.current.position < quorum.latest.position) {
      if (quorum.lost.has(quorum.writer)) return "NO_QUORUM";
      this.context.learned(quorum.writer);
      this.current = quorum.latest;
    }
    this.current = { row: changeRow(this.current.row, operation), position: this.current.position + 1 };
    quorum.latest = this.current;
    quorum.writer = this.context.index;
    return undefined;
  }

  export(): CommittedRow {
    return this.current;
  }

  receive(message: CommittedRow): string | undefined {
    if (message.position > this.current.position) this.current = message;
    return undefined;
  }

  value(): unknown {
    return showRow(this.current.row);
  }

  save(): CommittedRow {
    return this.current;
  }

  state(): CommittedRow {
    return this.current;
  }

  version(): number {
    return this.current.position;
  }

  private hasMajority({ lost }: Quorum): boolean {
    const { regions, index } = this.context;
    const votes = regions.filter((_, place) => !lost.has(place) && (place === index || this.context.reaches(place)));
    return votes.length > regions.length / 2;
  }
}

export function createAdapter(): CrdtAdapter<CommittedRow, CommittedRow, number> {
  return {
    name: "consensus",
    writesWaitFor: "a majority: every write costs a round trip, and fails without a majority",
    style: "immutable",
    fields: ROW_FIELDS,
    encodings: [{ name: "state", kind: "full" }],
    codec: { encode: encodeState, decode: (text) => decodeState(text as string) as CommittedRow },
    create(context) {
      if (!context.regions.includes(context.id)) quorumOf(context).lost.add(context.index);
      return new ConsensusReplica(context, { row: emptyRow(), position: 0 });
    },
    load: (saved, context) => new ConsensusReplica(context, saved),
  };
}

function quorumOf({ sharedService }: ReplicaContext<CommittedRow>): Quorum {
  const known = sharedService.get("quorum") as Quorum | undefined;
  if (known !== undefined) return known;
  const fresh: Quorum = { latest: { row: emptyRow(), position: 0 }, writer: 0, lost: new Set() };
  sharedService.set("quorum", fresh);
  return fresh;
}
