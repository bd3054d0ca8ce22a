import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { changeRow, emptyRow, type PlainRow, ROW_FIELDS, showRow } from "./row.ts";

export interface StampedRow {
  readonly row: PlainRow;
  /** Wall clock of the last write, in ms; -1 before the first. */
  readonly updatedAt: number;
  /** The region of the last write. It decides a tie. */
  readonly region: string;
}

/** Returns the row with the later `updatedAt`. The region's name breaks ties. */
export function laterRow(a: StampedRow, b: StampedRow): StampedRow {
  if (a.updatedAt === b.updatedAt) return a.region >= b.region ? a : b;
  return a.updatedAt > b.updatedAt ? a : b;
}

/**
 * The simplest replica: it sends whole rows, and the greater `updatedAt` wins. If two regions edit different fields,
 * one edit is lost. A region whose clock runs ahead wins over a region that wrote later.
 * It is the default of BDR and pgactive (`last_update_wins`) and of DynamoDB global tables ("last writer wins").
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
