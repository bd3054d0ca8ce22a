import type { BestCaseCost } from "./lock-schema.ts";

/** Whether a best-case cost has too few passes for its machine's noise. Its median is then overstated as well as its tail. */
export const isStillNoisy = ({ p50Ms, noiseMs = 0 }: Pick<BestCaseCost, "p50Ms" | "noiseMs">): boolean =>
  noiseMs > p50Ms;
