export interface ScoredMember {
  member: string;
  score: number;
}

/**
 * Binary search: returns the index of the first item for which `isBefore` is false. All items for which it is true must
 * come first.
 */
export function partitionPoint<Item>(items: readonly Item[], isBefore: (item: Item) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isBefore(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Members in the order of their scores, and of their bytes where scores are equal. */
export class SortedSet {
  readonly #scores: Map<string, number>;
  readonly #order: ScoredMember[];

  constructor(members: readonly ScoredMember[] = []) {
    this.#scores = new Map(members.map(({ member, score }) => [member, score]));
    this.#order = members.toSorted((a, b) => (isLower(a, b.member, b.score) ? -1 : 1));
  }

  get size(): number {
    return this.#order.length;
  }

  /** All members from the lowest to the highest. Not to be changed. */
  get members(): readonly ScoredMember[] {
    return this.#order;
  }

  score(member: string): number | undefined {
    return this.#scores.get(member);
  }

  put(member: string, score: number): void {
    this.delete(member);
    this.#scores.set(member, score);
    this.#order.splice(this.rank(member)!, 0, { member, score });
  }

  delete(member: string): boolean {
    const rank = this.rank(member);
    if (rank !== undefined) this.take(rank, rank + 1);
    return rank !== undefined;
  }

  /** Removes and returns the members with ranks from `from` up to, but excluding, `to`. */
  take(from: number, to: number): ScoredMember[] {
    const taken = this.#order.splice(from, to - from);
    for (const { member } of taken) this.#scores.delete(member);
    return taken;
  }

  /** Returns a member's zero-based rank, or undefined if it is not in the set. */
  rank(member: string): number | undefined {
    const score = this.#scores.get(member);
    return score === undefined ? undefined : partitionPoint(this.#order, (there) => isLower(there, member, score));
  }

  clone(): SortedSet {
    return new SortedSet(this.#order);
  }
}

const isLower = (one: ScoredMember, member: string, score: number) =>
  one.score < score || (one.score === score && one.member < member);
