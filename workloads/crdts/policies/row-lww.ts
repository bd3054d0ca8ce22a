import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { changeRow, emptyRow, type PlainRow, ROW_FIELDS, showRow } from "./row.ts";

export interface StampedRow {
  readonly row: PlainRow;
  /** The wall clock time of the row's last write, in ms, or -1 if it was never written. */
  readonly updatedAt: number;
  /** The region that made the last write. It breaks ties between equal `updatedAt` times. */
  readonly region: string;
}

/** Returns the row with the later `updatedAt`. The region's name breaks ties. */
export function laterRow(a: StampedRow, b: StampedRow): StampedRow {
  if (a.updatedAt === b.updatedAt) return a.region >= b.region ? a : b;
  return a.updatedAt > b.updatedAt ? a : b;
}

/**
 * Last-writer-wins per row: replicas send whole rows, and the greater `updatedAt` wins. If two regions edit different
 * fields, one edit is lost. A region whose clock runs ahead wins over a region that wrote later. This is the default
 * policy of BDR and pgactive (`last_update_wins`), and of DynamoDB global tables.
 */
const rowLwwType: PureType<StampedRow> = {
  name: "row-lww",
  fields: ROW_FIELDS,
  initial: ({ id }) => ({ row: emptyRow(), updatedAt: -1, region: id }),
  apply: ({ row }, operation, { id, clock }) => ({
    row: changeRow(row, operation),
    updatedAt: clock.now(),
    region: id,
  }),
  message: (state) => state,
  receive: laterRow,
  show: ({ row }) => showRow(row),
};

export const createAdapter = () => pureAdapter(rowLwwType);
