import { sum } from "./sums.ts";

/**
 * Jain's fairness index, (Σx)² / (n Σx²): 1 if all amounts are equal, 1/n if only one is nonzero, and null if all are
 * zero. Example: [10, 10, 0, 0] gives 0.5.
 */
export function jainIndex(amounts: readonly number[]): number | null {
  const squares = sum(amounts, (amount) => amount ** 2);
  return squares === 0 ? null : sum(amounts, (amount) => amount) ** 2 / (amounts.length * squares);
}
