import { sum } from "./sums.ts";

/**
 * Jain's index of fairness: (Σx)² / (n Σx²). It is 1 if all have as much, and 1/n if one has everything. null: nobody has anything.
 * Example: [10, 10, 0, 0] gives 0.5.
 */
export function jainIndex(amounts: readonly number[]): number | null {
  const squares = sum(amounts, (amount) => amount ** 2);
  return squares === 0 ? null : sum(amounts, (amount) => amount) ** 2 / (amounts.length * squares);
}
