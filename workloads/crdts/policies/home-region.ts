import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { emptyMap, mapGet, mapWith, mergeMaps, type SortedMap } from "../types/sorted-map.ts";
import { changeRow, emptyRow, type PlainRow, ROW_FIELDS, showRow } from "./row.ts";

/**
 * A row that only one region, its home region, may write. There are no conflicts to merge: the greater version is the
 * later one. The cost is that a write from another region needs a round trip, and that nobody can write while the home
 * region is unreachable.
 */
interface HomeRow {
  readonly home: string;
  readonly value: PlainRow;
  /** The number of writes to the row, starting at 1 for its creation. */
  readonly version: number;
}

type HomeRows = SortedMap<HomeRow>;

/** The home-region policy: each key is a row with one home region, and all other regions refuse writes to that row. */
const homeRegionType: PureType<HomeRows> = {
  name: "home-region",
  fields: ROW_FIELDS,
  initial: () => emptyMap(),
  apply(rows, operation, { id, regions }) {
    const { key } = operation;
    const { home, value, version } = mapGet(rows, key) ?? {
      home: homeOfKey(key, regions),
      value: emptyRow(),
      version: 1,
    };
    if (home !== id) return "NOT_HOME";
    return mapWith(rows, key, { home, value: changeRow(value, operation), version: version + 1 });
  },
  message: (rows) => rows,
  receive: (ours, theirs) => mergeMaps(ours, theirs, (one, other) => (one.version >= other.version ? one : other)),
  show: (rows) =>
    showRow({
      fields: joined(rows, ({ fields }) => fields),
      counters: joined(rows, ({ counters }) => counters),
      sets: joined(rows, ({ sets }) => sets),
    }),
};

export const createAdapter = () => ({
  ...pureAdapter(homeRegionType),
  writesWaitFor:
    "the home region: a write from another region costs a round trip, and fails while the home region is unreachable",
});

function joined<Value>(rows: HomeRows, part: (row: PlainRow) => SortedMap<Value>): SortedMap<Value> {
  return rows.values.reduce((all, { value }) => mergeMaps(all, part(value), (one) => one), emptyMap<Value>());
}

/** Thrown when a region other than a row's home region tries to write it. The row is unchanged. */
export class NotHomeError extends Error {
  readonly code = "NOT_HOME";
  readonly home: string;

  constructor(region: string, home: string) {
    super(`${region} is not this row's home region: send the write to ${home}.`);
    this.name = "NotHomeError";
    this.home = home;
  }
}

/**
 * Returns a key's home region. An FNV-1a hash spreads the keys over the regions, and gives the same result in every
 * region.
 * @param regions a non-empty list, in the same order in every region
 */
export function homeOfKey(key: string, regions: readonly string[]): string {
  let hash = 0x811c9dc5;
  for (let index = 0; index < key.length; index += 1) {
    hash = Math.imul(hash ^ key.charCodeAt(index), 0x01000193);
  }
  const home = regions[(hash >>> 0) % regions.length];
  if (home === undefined) throw new TypeError("At least one region is needed to assign a key's home region.");
  return home;
}
