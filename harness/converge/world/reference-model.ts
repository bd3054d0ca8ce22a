/**
 * The reference model: tracks which operations each replica has received, directly or through others, so that the
 * checks can compute its expected value. A set of operations is a bit set of `words` 32-bit words. All schedules reuse
 * the same arrays.
 *
 * For one region, an operation can be:
 * - received: certainly delivered, but perhaps buffered until its causal predecessors arrive.
 * - known: certainly applied. The region's value must reflect it.
 * - possible: perhaps delivered, because a message may carry more of its sender's operations than required.
 * - open: received or possible, but not known. The value is correct with or without it.
 * - dominated: superseded by a known operation, such as a later write.
 * - live: known, and not dominated.
 *
 * An operation's causes (causal predecessors) are the operations that its region knew when performing it. A region is
 * closed if it knows the causes of all its known operations, and certain if it also knows all its possible ones. An
 * operation is unsure if its region was not certain, so that it may have further causes.
 */
export class ReferenceModel {
  words = 1;
  count = 0;
  readonly regions: number;
  private readonly maxWords: number;

  /** The index of the region that performed each operation. */
  readonly region: Int32Array;
  /**
   * The number of the replica that performed each operation. Unlike the region's index, it changes after total data
   * loss.
   */
  readonly author: Int32Array;
  readonly cell: Int32Array;
  /** The amount by which each operation changes its counter. */
  readonly amount: Float64Array;
  /** Each operation's hybrid logical clock timestamp: its time (-1 if it has none) and its counter. */
  readonly stampL: Float64Array;
  readonly stampC: Float64Array;
  /**
   * Bit sets per operation: its causal predecessors (`deps`), and the operations that it overwrites or removes
   * (`dominates`).
   */
  readonly deps: Int32Array;
  readonly dominates: Int32Array;

  /**
   * Bit sets of the operations on each register, counter, list or set element. `effects` has writes, adds, inserts and
   * increments, and `removals` has removes, resets and erases.
   */
  readonly effects: Int32Array;
  readonly removals: Int32Array;

  /**
   * Bit sets of operations per region: applied (`known`), overwritten or removed (`dominated`), and delivered but
   * perhaps still buffered (`received`).
   */
  readonly known: Int32Array;
  readonly dominated: Int32Array;
  readonly received: Int32Array;
  /**
   * A bit set per client of the operations that the server has confirmed. A delivered response confirms all operations
   * that the server had when it responded.
   */
  private readonly confirmed: Int32Array;
  /**
   * For each region, a bit set of the operations that it may have received. A message can carry more operations than it
   * must.
   */
  readonly possible: Int32Array;
  /**
   * A bit set of the operations whose causal predecessors are not exactly known, because their region had gaps or
   * uncertain deliveries.
   */
  readonly unsure: Int32Array;
  /**
   * For each operation in `unsure`, a bit set of its possible causal predecessors beyond the certain ones in `deps`.
   */
  private readonly maySee: Int32Array;
  /**
   * Change counters per region, and per region and field. They grow whenever the applied operations change, so that
   * unchanged data need not be rechecked.
   */
  readonly changeCount: Int32Array;
  readonly fieldChangeCount: Int32Array;
  /** Caches `isClosed`: each region's change counter when it last had all causal predecessors of its operations. */
  private readonly closedAt: Int32Array;
  readonly fields: number;
  private cellFields: Int32Array = new Int32Array(0);
  /** The sum of the increments that each region has applied to each counter. */
  readonly sums: Float64Array;
  /**
   * How many registers, counters, lists and set elements the model can track, including one slot for the adapter's
   * custom operations.
   */
  readonly cells: number;

  /**
   * The backing memory of the bit sets and counters that start at zero, so that one `fill` resets them for a new
   * schedule.
   */
  private readonly zeroedMemory: Int32Array;

  /**
   * @param cells the most registers, counters, lists and set elements in a schedule, plus one slot for custom
   * operations
   * @param fields the number of fields, plus one slot for custom operations
   */
  constructor(regions: number, maxOperations: number, cells: number, fields: number) {
    const words = Math.max(1, Math.ceil(maxOperations / 32));
    const operations = words * 32;
    this.regions = regions;
    this.maxWords = words;
    this.cells = cells;
    this.fields = fields;
    this.region = new Int32Array(operations);
    this.author = new Int32Array(operations);
    this.cell = new Int32Array(operations);
    this.amount = new Float64Array(operations);
    this.stampL = new Float64Array(operations);
    this.stampC = new Float64Array(operations);
    this.deps = new Int32Array(operations * words);
    this.dominates = new Int32Array(operations * words);
    this.maySee = new Int32Array(operations * words);
    // Allocate one extra row as scratch space for the hypothetical region that `suppose` builds.
    const rows = regions + 1;
    this.sums = new Float64Array(rows * cells);
    const sizes = [cells * words, cells * words, ...new Array(5).fill(rows * words), words, rows, rows * fields, rows];
    this.zeroedMemory = new Int32Array(sizes.reduce((sum, size) => sum + size, 0));
    let at = 0;
    const next = (size: number) => {
      at += size;
      return this.zeroedMemory.subarray(at - size, at);
    };
    this.effects = next(cells * words);
    this.removals = next(cells * words);
    this.known = next(rows * words);
    this.dominated = next(rows * words);
    this.received = next(rows * words);
    this.confirmed = next(rows * words);
    this.possible = next(rows * words);
    this.unsure = next(words);
    this.changeCount = next(rows);
    this.fieldChangeCount = next(rows * fields);
    this.closedAt = next(rows);
  }

  /**
   * Resets the model for a new schedule.
   * @param operations an upper bound on the schedule's operations
   * @param cellFields maps each cell's index to its field's index
   */
  begin(operations: number, cellFields: Int32Array): void {
    const words = Math.max(1, (operations + 31) >>> 5);
    if (words > this.maxWords)
      throw new RangeError(`${operations} operations exceed the reference model's capacity of ${this.maxWords * 32}`);
    this.words = words;
    this.count = 0;
    this.cellFields = cellFields;
    this.zeroedMemory.fill(0);
    this.sums.fill(0);
  }

  /**
   * Registers a new operation of `region` with its causal predecessors, and returns its index. The caller must still
   * mark it as applied.
   */
  add(region: number, cell: number, amount: number): number {
    const { words } = this;
    const operation = this.count++;
    this.region[operation] = region;
    this.cell[operation] = cell;
    this.amount[operation] = amount;
    this.stampL[operation] = -1;
    this.stampC[operation] = 0;
    for (let word = 0; word < words; word++) {
      this.deps[operation * words + word] = this.known[region * words + word]!;
      this.dominates[operation * words + word] = 0;
    }
    return operation;
  }

  /** Marks an operation as one that adds data: a write, add, insert or increment. */
  noteEffect(operation: number, cell: number): void {
    this.effects[cell * this.words + (operation >>> 5)]! |= 1 << (operation & 31);
  }

  /** Marks an operation as one that removes data: a remove, reset or erase. */
  noteRemoval(operation: number, cell: number): void {
    this.removals[cell * this.words + (operation >>> 5)]! |= 1 << (operation & 31);
  }

  /**
   * Records that an operation supersedes earlier operations on `cell`, as a write supersedes the writes that it has
   * seen. It supersedes those of its causal predecessors that are in the cell's bit set in `masks`.
   */
  noteDominatesSeen(operation: number, masks: Int32Array, cell: number): void {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      this.dominates[operation * words + word]! |= this.deps[operation * words + word]! & masks[cell * words + word]!;
    }
  }

  /** Records that `operation` supersedes `other`, by overwriting or removing what `other` wrote. */
  noteDominates(operation: number, other: number): void {
    this.dominates[operation * this.words + (other >>> 5)]! |= 1 << (other & 31);
  }

  learnOne(region: number, operation: number): void {
    const wasClosed = this.closedAt[region] === this.changeCount[region];
    const word = operation >>> 5;
    const bit = 1 << (operation & 31);
    this.received[region * this.words + word]! |= bit;
    this.learnWord(region, word, bit);
    // A local operation depends only on operations that the region already has, so the cached `isClosed` result stays
    // valid.
    if (wasClosed && this.region[operation] === region) this.closedAt[region] = this.changeCount[region]!;
  }

  /** Marks the operations in the bit set at `masks[offset]` as received and applied by the region. */
  learn(region: number, masks: Int32Array, offset: number): void {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      const mask = masks[offset + word]!;
      this.received[region * words + word]! |= mask;
      const fresh = mask & ~this.known[region * words + word]!;
      if (fresh !== 0) this.learnWord(region, word, fresh);
    }
  }

  /** Marks the operations in a bit set as received, but applies each only once its causal predecessors are applied. */
  learnBuffered(region: number, masks: Int32Array, offset: number): void {
    const { words } = this;
    for (let word = 0; word < words; word++) this.received[region * words + word]! |= masks[offset + word]!;
    this.release(region);
  }

  private release(region: number): void {
    const { words, known, received } = this;
    for (let again = true; again;) {
      again = false;
      for (let word = 0; word < words; word++) {
        let waiting = received[region * words + word]! & ~known[region * words + word]!;
        while (waiting !== 0) {
          const bit = waiting & -waiting;
          waiting ^= bit;
          const operation = word * 32 + 31 - Math.clz32(bit);
          if (!this.covers(region, this.deps, operation * words)) continue;
          // If the operation's causal predecessors are uncertain, it may stay buffered until all possible ones have
          // arrived.
          if (this.isUnsureOperation(operation) && !this.covers(region, this.maySee, operation * words)) continue;
          this.learnWord(region, word, bit);
          again = true;
        }
      }
    }
  }

  private learnWord(region: number, word: number, fresh: number): void {
    const { words, dominated } = this;
    this.changeCount[region]!++;
    this.known[region * words + word]! |= fresh;
    let left = fresh;
    while (left !== 0) {
      const bit = left & -left;
      left ^= bit;
      const operation = word * 32 + 31 - Math.clz32(bit);
      const cell = this.cell[operation]!;
      this.sums[region * this.cells + cell]! += this.amount[operation]!;
      this.fieldChangeCount[region * this.fields + this.cellFields[cell]!]!++;
      for (let other = 0; other < words; other++) {
        dominated[region * words + other]! |= this.dominates[operation * words + other]!;
      }
    }
  }

  /** Whether the region has applied every operation in the bit set at `masks[offset]`. */
  covers(region: number, masks: Int32Array, offset: number): boolean {
    const { words, known } = this;
    for (let word = 0; word < words; word++) {
      if ((masks[offset + word]! & ~known[region * words + word]!) !== 0) return false;
    }
    return true;
  }

  /**
   * Whether the region's operations are causally closed: it has every causal predecessor of each operation that it has
   * applied.
   */
  isClosed(region: number): boolean {
    if (this.closedAt[region] === this.changeCount[region]) return true;
    if (!this.hasAllCauses(region)) return false;
    this.closedAt[region] = this.changeCount[region]!;
    return true;
  }

  private hasAllCauses(region: number): boolean {
    const { words, known } = this;
    for (let word = 0; word < words; word++) {
      let left = known[region * words + word]!;
      while (left !== 0) {
        const bit = left & -left;
        left ^= bit;
        if (!this.covers(region, this.deps, (word * 32 + 31 - Math.clz32(bit)) * words)) return false;
      }
    }
    return true;
  }

  /** Whether all regions have applied exactly the same set of operations. */
  isKnownAlike(): boolean {
    const { words, known, regions } = this;
    for (let at = words; at < regions * words; at++) if (known[at] !== known[at - words]) return false;
    return true;
  }

  knows(region: number, operation: number): boolean {
    return (this.known[region * this.words + (operation >>> 5)]! & (1 << (operation & 31))) !== 0;
  }

  isDominated(region: number, operation: number): boolean {
    return (this.dominated[region * this.words + (operation >>> 5)]! & (1 << (operation & 31))) !== 0;
  }

  /** Whether operation `earlier` is a causal predecessor of operation `later`. */
  saw(later: number, earlier: number): boolean {
    return (this.deps[later * this.words + (earlier >>> 5)]! & (1 << (earlier & 31))) !== 0;
  }

  /** Returns the sum of the increments that a region has applied to a counter. */
  sum(region: number, cell: number): number {
    return this.sums[region * this.cells + cell]!;
  }

  /**
   * Returns the sum of a region's increments to a resettable counter, excluding those that an applied reset has
   * cancelled.
   */
  sumAfterResets(region: number, cell: number): number {
    const { words } = this;
    let sum = 0;
    for (let word = 0; word < words; word++) {
      let left = this.liveWord(region, cell, word);
      while (left !== 0) {
        const bit = left & -left;
        left ^= bit;
        sum += this.amount[word * 32 + 31 - Math.clz32(bit)]!;
      }
    }
    return sum;
  }

  /**
   * Returns one 32-bit word of a bit set: the writes to `cell` that the region has applied, and that are not
   * overwritten or removed.
   */
  liveWord(region: number, cell: number, word: number): number {
    const { words } = this;
    const at = region * words + word;
    return this.effects[cell * words + word]! & this.known[at]! & ~this.dominated[at]!;
  }

  /**
   * Returns one 32-bit word of a bit set: the removals on `cell` that the region has applied, and that no later
   * operation has superseded.
   */
  liveRemovalWord(region: number, cell: number, word: number): number {
    const { words } = this;
    const at = region * words + word;
    return this.removals[cell * words + word]! & this.known[at]! & ~this.dominated[at]!;
  }

  /** Clears all operations of a region, after it has lost its data. */
  forget(region: number): void {
    const { words } = this;
    this.changeCount[region]!++;
    for (let field = 0; field < this.fields; field++) this.fieldChangeCount[region * this.fields + field]!++;
    for (let at = region * words; at < (region + 1) * words; at++) {
      this.known[at] = 0;
      this.received[at] = 0;
      this.dominated[at] = 0;
      this.possible[at] = 0;
    }
    this.sums.fill(0, region * this.cells, (region + 1) * this.cells);
  }

  /**
   * Takes a snapshot of a region's operations, for `restore`.
   * @param pending whether to include buffered operations that await their causal predecessors
   */
  knowledgeOf(region: number, pending: boolean): Knowledge {
    const { words, known, received, possible } = this;
    // Copy into plain arrays, because allocating a typed array takes as long as simulating a whole event.
    const of = (masks: Int32Array) => {
      const mask: number[] = [];
      for (let word = 0; word < words; word++) mask.push(masks[region * words + word]!);
      return mask;
    };
    return { known: of(known), received: of(pending ? received : known), possible: of(possible) };
  }

  /**
   * Resets a region's operations to a snapshot from `knowledgeOf`. Returns true if the region thereby loses an
   * operation that it had applied.
   */
  restore(region: number, { known, received, possible }: Knowledge): boolean {
    const { words } = this;
    const forgot = !this.coveredBy(known, region);
    this.forget(region);
    for (let word = 0; word < words; word++) {
      if (known[word] !== 0) this.learnWord(region, word, known[word]!);
      this.received[region * words + word] = received[word]!;
      this.possible[region * words + word] = possible[word]!;
    }
    return forgot;
  }

  private coveredBy(mask: ArrayLike<number>, region: number): boolean {
    const { words, known } = this;
    for (let word = 0; word < words; word++) if ((known[region * words + word]! & ~mask[word]!) !== 0) return false;
    return true;
  }

  /** Drops a region's buffered operations, which were received but not yet applied. Returns whether there were any. */
  forgetPending(region: number): boolean {
    const { words } = this;
    let lost = false;
    for (let word = 0; word < words; word++) {
      const at = region * words + word;
      if (this.received[at] !== this.known[at]) lost = true;
      this.received[at] = this.known[at]!;
    }
    return lost;
  }

  /**
   * Downgrades the region's operations that lack a causal predecessor from applied to possibly received, since a
   * restart may drop them. Returns whether there were any.
   */
  keepOnlyClosed(region: number): boolean {
    if (this.isClosed(region)) return false;
    this.keepOnly(region, this.closedPart(region));
    return true;
  }

  /**
   * Keeps only the operations in `kept` as certainly applied, and downgrades the region's others to possibly received.
   */
  private keepOnly(region: number, kept: Int32Array): void {
    const { words } = this;
    const before = kept.map((_, word) => this.mayKnowWord(region, word));
    this.forget(region);
    this.learn(region, kept, 0);
    for (let word = 0; word < words; word++) this.possible[region * words + word] = before[word]!;
  }

  /**
   * Updates a client's operations when it receives a server response.
   * @param sure the client's own operations, and those that the response certainly contains
   * @param knowledge at `offset`, the operations that the server had when it responded
   * @param mayForget true if the client may adopt an older server state, so that only `sure` remains certain. Otherwise
   * it keeps all its operations, even if responses are reordered
   */
  learnFromServer(client: number, sure: Int32Array, knowledge: Int32Array, offset: number, mayForget: boolean): void {
    const { words, confirmed: returned } = this;
    for (let word = 0; word < words; word++) returned[client * words + word]! |= knowledge[offset + word]!;
    if (!mayForget || this.coveredBy(sure, client)) this.learn(client, sure, 0);
    else this.keepOnly(client, sure);
  }

  /** Whether this operation removed the effect of any other operation. */
  dominatesAny(operation: number): boolean {
    for (let word = 0; word < this.words; word++) if (this.dominates[operation * this.words + word] !== 0) return true;
    return false;
  }

  /** Returns one 32-bit word of a bit set: the operations that the server's responses have confirmed to this client. */
  confirmedWord(client: number, word: number): number {
    return this.confirmed[client * this.words + word]!;
  }

  /** Returns the largest causally closed subset of the operations that a region has applied, as a bit set. */
  closedPart(region: number): Int32Array {
    const { words } = this;
    const kept = this.known.slice(region * words, (region + 1) * words);
    for (let again = true; again;) {
      again = false;
      for (let operation = 0; operation < this.count; operation++) {
        const word = operation >>> 5;
        const bit = 1 << (operation & 31);
        if ((kept[word]! & bit) === 0 || this.covered(kept, operation)) continue;
        kept[word]! &= ~bit;
        again = true;
      }
    }
    return kept;
  }

  private covered(mask: Int32Array, operation: number): boolean {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      if ((this.deps[operation * words + word]! & ~mask[word]!) !== 0) return false;
    }
    return true;
  }

  /** Returns one 32-bit word of a bit set: the operations that the region has applied, or may have received. */
  mayKnowWord(region: number, word: number): number {
    const at = region * this.words + word;
    return this.known[at]! | this.possible[at]!;
  }

  /**
   * Whether the region's expected value is fully determined: no delivery is uncertain, and no causal predecessor is
   * missing.
   */
  isCertain(region: number): boolean {
    return this.covers(region, this.possible, region * this.words) && this.isClosed(region);
  }

  /** Whether the region may have received an operation, regardless of whether it has applied it. */
  mayHave(region: number, operation: number): boolean {
    const at = region * this.words + (operation >>> 5);
    return ((this.known[at]! | this.received[at]! | this.possible[at]!) & (1 << (operation & 31))) !== 0;
  }

  /**
   * Whether the region may have received an operation that satisfies `isTrue` on `cell` (a register, counter, list or
   * set element).
   */
  mayKnow(region: number, cell: number, isTrue: (operation: number) => boolean): boolean {
    for (let operation = 0; operation < this.count; operation++) {
      if (this.mayHave(region, operation) && this.cell[operation] === cell && isTrue(operation)) return true;
    }
    return false;
  }

  /** Whether `operation` overwrites or removes any earlier operation that satisfies `isTrue`. */
  hasDominated(operation: number, isTrue: (other: number) => boolean): boolean {
    for (let other = 0; other < operation; other++) {
      const word = this.dominates[operation * this.words + (other >>> 5)]!;
      if ((word & (1 << (other & 31))) !== 0 && isTrue(other)) return true;
    }
    return false;
  }

  /**
   * Whether any later operation overwrote or removed this one, even if all regions have since lost the later operation.
   */
  isEverDominated(operation: number): boolean {
    const bit = 1 << (operation & 31);
    for (let later = operation + 1; later < this.count; later++) {
      if ((this.dominates[later * this.words + (operation >>> 5)]! & bit) !== 0) return true;
    }
    return false;
  }

  /**
   * Whether more than one replica has operated on this register, counter, list or set element, regardless of what has
   * been synced.
   */
  hasSeveralAuthors(cell: number): boolean {
    let first = -1;
    for (let operation = 0; operation < this.count; operation++) {
      if (this.cell[operation] !== cell) continue;
      if (first >= 0 && this.author[operation] !== this.author[first]) return true;
      first = operation;
    }
    return false;
  }

  isRemoval(operation: number, cell: number): boolean {
    return (this.removals[cell * this.words + (operation >>> 5)]! & (1 << (operation & 31))) !== 0;
  }

  /**
   * Marks an operation's causal predecessors as uncertain. They may include anything that its region possibly received,
   * and the predecessors of what it has applied.
   */
  noteUnsure(region: number, operation: number): void {
    const { words } = this;
    this.unsure[operation >>> 5]! |= 1 << (operation & 31);
    for (let word = 0; word < words; word++) {
      this.maySee[operation * words + word] = this.possible[region * words + word]!;
    }
    for (let cause = 0; cause < operation; cause++) {
      if (!this.knows(region, cause)) continue;
      for (let word = 0; word < words; word++) {
        this.maySee[operation * words + word]! |= this.deps[cause * words + word]!;
      }
    }
  }

  private isUnsureOperation(operation: number): boolean {
    return (this.unsure[operation >>> 5]! & (1 << (operation & 31))) !== 0;
  }

  /** Lists the operations on `cells` that the region may have received, but has not certainly applied. */
  openOperations(region: number, cells: readonly { readonly index: number }[]): number[] {
    return this.operationsOn(cells, (operation) => !this.knows(region, operation) && this.mayHave(region, operation));
  }

  /**
   * Lists the operations on `cells` that may or may not be superseded, because it is uncertain whether a later
   * operation had seen them.
   */
  openEffects(region: number, cells: readonly { readonly index: number }[]): number[] {
    const { words, maySee } = this;
    const seen = new Int32Array(words);
    for (const later of this.operationsOn(
      cells,
      (each) => this.isUnsureOperation(each) && this.mayHave(region, each),
    )) {
      for (let word = 0; word < words; word++) seen[word]! |= maySee[later * words + word]!;
    }
    const isSeen = (operation: number) => (seen[operation >>> 5]! & (1 << (operation & 31))) !== 0;
    return this.operationsOn(
      cells,
      (each) => isSeen(each) && this.mayHave(region, each) && !this.isDominated(region, each),
    );
  }

  private operationsOn(cells: readonly { readonly index: number }[], isTrue: (operation: number) => boolean): number[] {
    const found: number[] = [];
    for (let operation = 0; operation < this.count; operation++) {
      if (isTrue(operation) && cells.some(({ index }) => index === this.cell[operation])) found.push(operation);
    }
    return found;
  }

  /**
   * Builds a hypothetical copy of a region that has also applied the operations `known`, and in which `withoutEffect`
   * are superseded. Returns its region index, which is valid until the next call.
   */
  suppose(region: number, known: readonly number[], withoutEffect: readonly number[]): number {
    const { words, cells, regions: supposed } = this;
    for (const masks of [this.known, this.received, this.dominated, this.possible]) {
      masks.copyWithin(supposed * words, region * words, (region + 1) * words);
    }
    this.sums.copyWithin(supposed * cells, region * cells, (region + 1) * cells);
    for (const operation of known) this.learnOne(supposed, operation);
    for (const operation of withoutEffect) {
      this.dominated[supposed * words + (operation >>> 5)]! |= 1 << (operation & 31);
    }
    return supposed;
  }

  /** Whether the region has applied an operation on `cell` whose causal predecessors are uncertain. */
  isUnsure(region: number, cell: number): boolean {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      const known = this.known[region * words + word]! & this.unsure[word]!;
      if ((known & (this.effects[cell * words + word]! | this.removals[cell * words + word]!)) !== 0) return true;
    }
    return false;
  }
}

/**
 * A snapshot of one region's operations as bit sets: applied (`known`), delivered (`received`), and perhaps delivered
 * (`possible`).
 */
export interface Knowledge {
  readonly known: readonly number[];
  readonly received: readonly number[];
  readonly possible: readonly number[];
}

/** Records the relative order in which replicas have shown list items, to detect two items that swap places. */
export class ListOrder {
  private words = 1;
  /** For each inserted list item, a bit set of the items that any replica has shown before it. */
  private readonly before: Int32Array;

  constructor(maxOperations: number) {
    const words = Math.max(1, Math.ceil(maxOperations / 32));
    this.before = new Int32Array(words * 32 * words);
  }

  begin(words: number, operations: number): void {
    this.words = words;
    this.before.fill(0, 0, operations * words);
  }

  /**
   * Records the order in which a replica shows these inserted list items. Returns a pair that was previously seen in
   * the opposite order, if any, in that earlier order.
   */
  note(inserts: readonly number[]): readonly [number, number] | undefined {
    const { words, before } = this;
    for (let later = 1; later < inserts.length; later++) {
      const item = inserts[later]!;
      for (let earlier = 0; earlier < later; earlier++) {
        const other = inserts[earlier]!;
        if ((before[other * words + (item >>> 5)]! & (1 << (item & 31))) !== 0) return [item, other];
        before[item * words + (other >>> 5)]! |= 1 << (other & 31);
      }
    }
    return undefined;
  }
}
