import type { Leak } from "../../results/leak-schema.ts";

/** How much of each thing exists. The heap is in bytes. A thing that cannot be counted is absent. */
export type Levels = Partial<Record<Leak["what"], number>>;

/** How many things of one kind exist now. */
export interface ResourceCount {
  /** The same in each count of these things. */
  id: string;
  resource: Leak["resource"];
  count: number;
  /** Finds out where they come from. */
  describe(): Pick<Leak, "what" | "place" | "command" | "bytes">;
}

/** The most frequent value that is defined. */
export function findMostFrequent<Value>(values: readonly (Value | undefined)[]): Value | undefined {
  const groups = Map.groupBy(
    values.filter((value) => value !== undefined),
    (value) => value,
  );
  return [...groups].sort(([, a], [, b]) => b.length - a.length)[0]?.[0];
}
