// Shared by the lock worker and `harness compare`. It is not in the list of figures, so that a worker need not load
// that list.

import type { BestCaseCost } from "./lock-schema.ts";

/** Whether the noise that a best-case cost's passes left exceeds its median. The median itself may then be too high. */
export const isStillNoisy = ({ p50Ms, noiseMs = 0 }: Pick<BestCaseCost, "p50Ms" | "noiseMs">): boolean =>
  noiseMs > p50Ms;
