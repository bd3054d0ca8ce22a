// Each test file's recorded cost. `npm run test:costs` renews the records of the files that it runs.
import { readFileSync } from "node:fs";
import { tierOf } from "../tags.ts";

export const COSTS_FILE = "test/costs.json";

/**
 * The seconds on the clock, and the processor seconds with those of child processes. The first is null if the file has
 * been measured only on an overloaded machine.
 */
export type Cost = [wallS: number | null, processorS: number];

/** What a file without a record is assumed to take. Quick files have a record only if they take longer. */
export const ASSUMED_WALL_S = { quick: 1, gate: 10, long: 60 };

export function readCosts(): Record<string, Cost> {
  return JSON.parse(readFileSync(COSTS_FILE, "utf8"));
}

export function expectedWallS(file: string, costs: Record<string, Cost>): number {
  return costs[file]?.[0] ?? costs[file]?.[1] ?? ASSUMED_WALL_S[tierOf(file)];
}
