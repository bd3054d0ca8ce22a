/**
 * The ground truth: which operations each replica knows, directly or through other replicas. Each operation is one bit in a mask. The masks
 * are updated step by step, and all schedules use the same arrays.
 *
 * For one region, an operation can be:
 * - received: it has surely arrived, but may still wait for its causes.
 * - known: it has surely been applied. The value of the region must follow from the known operations.
 * - possible: it may have arrived. The sender of a message may have had it, and a message can carry more than it must.
 * - open: received or possible, but not known. A value is right with or without it.
 * - dominated: a known operation has removed its effect, as a later write does.
 * - live: known, and not dominated.
 *
 * An operation saw what its region knew when it was made. These are its causes. A region is closed if it knows the causes of all known
 * operations. It is certain if it also knows all possible operations. An operation is unsure if its region was not certain, so it may have
 * seen more.
 */
export class Truth {
  words = 1;
  count = 0;
  readonly regions: number;
  private readonly maxWords: number;

  /** By operation. */
  readonly region: Int32Array;
  /** `ReplicaContext.number` of the replica that did it. A region that has lost everything comes back as another replica. */
  readonly author: Int32Array;
  readonly cell: Int32Array;
  /** Deltas of counters. */
  readonly amount: Float64Array;
  /** The clock's stamp at the operation, -1 where there is none. */
  readonly stampL: Float64Array;
  readonly stampC: Float64Array;
  /** For each operation: the operations that its region knew before, and those whose effect it removes. */
  readonly deps: Int32Array;
  readonly dominates: Int32Array;

  /** Masks by cell: writes, adds, inserts, increments; and removes, resets, erasures. */
  readonly effects: Int32Array;
  readonly removals: Int32Array;

  /**
   * For each region: the operations that it shows, those whose effect is removed, and those that it received (some may wait for causes).
   */
  readonly known: Int32Array;
  readonly dominated: Int32Array;
  readonly received: Int32Array;
  /** For each client: the operations that its server had when it sent the messages that have arrived. */
  private readonly returned: Int32Array;
  /** For each region: operations that may have come with a message, or may not. */
  readonly possible: Int32Array;
  /** The unsure operations: their region lacked causes, or may have known further operations. */
  readonly unsure: Int32Array;
  /** For each operation in `unsure`: what it may have seen besides `deps`. */
  private readonly maySee: Int32Array;
  /** By region, and by region and field: grows whenever something is learnt. */
  readonly learnt: Int32Array;
  readonly learntOf: Int32Array;
  /** For each region: the value of `learnt` when the region was last found to be closed. */
  private readonly closedAt: Int32Array;
  readonly fields: number;
  private cellFields: Int32Array = new Int32Array(0);
  /** By region and cell: sum of the known deltas. */
  readonly sums: Float64Array;
  /** The number of cells in the largest pool, plus one for the adapter's own operations. */
  readonly cells: number;

  /** All arrays that must be 0 at the start of a schedule, in one block of memory. */
  private readonly blank: Int32Array;

  /**
   * @param cells the number of cells in the largest pool, plus one for the adapter's own operations
   * @param fields the number of fields, plus one for these operations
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
    // One row more than there are regions, for `suppose`.
    const rows = regions + 1;
    this.sums = new Float64Array(rows * cells);
    const sizes = [cells * words, cells * words, ...new Array(5).fill(rows * words), words, rows, rows * fields, rows];
    this.blank = new Int32Array(sizes.reduce((sum, size) => sum + size, 0));
    let at = 0;
    const next = (size: number) => {
      at += size;
      return this.blank.subarray(at - size, at);
    };
    this.effects = next(cells * words);
    this.removals = next(cells * words);
    this.known = next(rows * words);
    this.dominated = next(rows * words);
    this.received = next(rows * words);
    this.returned = next(rows * words);
    this.possible = next(rows * words);
    this.unsure = next(words);
    this.learnt = next(rows);
    this.learntOf = next(rows * fields);
    this.closedAt = next(rows);
  }

  /**
   * @param operations the schedule has at most this many
   * @param cellFields the field of each cell of the pool
   */
  begin(operations: number, cellFields: Int32Array): void {
    const words = Math.max(1, (operations + 31) >>> 5);
    if (words > this.maxWords)
      throw new RangeError(`${operations} operations exceed the reference model's capacity of ${this.maxWords * 32}`);
    this.words = words;
    this.count = 0;
    this.cellFields = cellFields;
    this.blank.fill(0);
    this.sums.fill(0);
  }

  /** Notes an operation that `region` accepted, without yet making it known to anybody. Returns its number. */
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

  /** Adds the operation to the `effects` of its cell. */
  noteEffect(operation: number, cell: number): void {
    this.effects[cell * this.words + (operation >>> 5)]! |= 1 << (operation & 31);
  }

  /** Adds the operation to the `removals` of its cell. */
  noteRemoval(operation: number, cell: number): void {
    this.removals[cell * this.words + (operation >>> 5)]! |= 1 << (operation & 31);
  }

  /** Notes that the operation dominates all operations in `masks[cell]` that it saw. */
  noteDominatesSeen(operation: number, masks: Int32Array, cell: number): void {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      this.dominates[operation * words + word]! |= this.deps[operation * words + word]! & masks[cell * words + word]!;
    }
  }

  /** Notes that the operation removes the effect of `other`. */
  noteDominates(operation: number, other: number): void {
    this.dominates[operation * this.words + (other >>> 5)]! |= 1 << (other & 31);
  }

  learnOne(region: number, operation: number): void {
    const wasClosed = this.closedAt[region] === this.learnt[region];
    const word = operation >>> 5;
    const bit = 1 << (operation & 31);
    this.received[region * this.words + word]! |= bit;
    this.learnWord(region, word, bit);
    // An own operation depends only on what the region knows.
    if (wasClosed && this.region[operation] === region) this.closedAt[region] = this.learnt[region]!;
  }

  /** Adds the operations of the mask at `masks[offset]` to those that the region knows. */
  learn(region: number, masks: Int32Array, offset: number): void {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      const mask = masks[offset + word]!;
      this.received[region * words + word]! |= mask;
      const fresh = mask & ~this.known[region * words + word]!;
      if (fresh !== 0) this.learnWord(region, word, fresh);
    }
  }

  /** Like `learn`, but operations wait until their causes are there. */
  learnBuffered(region: number, masks: Int32Array, offset: number): void {
    const { words } = this;
    for (let word = 0; word < words; word++) this.received[region * words + word]! |= masks[offset + word]!;
    this.release(region);
  }

  private release(region: number): void {
    const { words, known, received } = this;
    for (let again = true; again; ) {
      again = false;
      for (let word = 0; word < words; word++) {
        let waiting = received[region * words + word]! & ~known[region * words + word]!;
        while (waiting !== 0) {
          const bit = waiting & -waiting;
          waiting ^= bit;
          const operation = word * 32 + 31 - Math.clz32(bit);
          if (!this.covers(region, this.deps, operation * words)) continue;
          // An unsure operation may have more causes, and may still wait for them.
          if (this.isUnsureOperation(operation) && !this.covers(region, this.maySee, operation * words)) continue;
          this.learnWord(region, word, bit);
          again = true;
        }
      }
    }
  }

  private learnWord(region: number, word: number, fresh: number): void {
    const { words, dominated } = this;
    this.learnt[region]!++;
    this.known[region * words + word]! |= fresh;
    let left = fresh;
    while (left !== 0) {
      const bit = left & -left;
      left ^= bit;
      const operation = word * 32 + 31 - Math.clz32(bit);
      const cell = this.cell[operation]!;
      this.sums[region * this.cells + cell]! += this.amount[operation]!;
      this.learntOf[region * this.fields + this.cellFields[cell]!]!++;
      for (let other = 0; other < words; other++) {
        dominated[region * words + other]! |= this.dominates[operation * words + other]!;
      }
    }
  }

  /** Whether the region knows all of the mask at `masks[offset]`. */
  covers(region: number, masks: Int32Array, offset: number): boolean {
    const { words, known } = this;
    for (let word = 0; word < words; word++) {
      if ((masks[offset + word]! & ~known[region * words + word]!) !== 0) return false;
    }
    return true;
  }

  /** Whether the region knows the causes of everything that it knows. */
  isClosed(region: number): boolean {
    if (this.closedAt[region] === this.learnt[region]) return true;
    if (!this.hasAllCauses(region)) return false;
    this.closedAt[region] = this.learnt[region]!;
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

  /** Whether all regions know the same operations. */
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

  /** Whether operation `later` saw operation `earlier`. */
  saw(later: number, earlier: number): boolean {
    return (this.deps[later * this.words + (earlier >>> 5)]! & (1 << (earlier & 31))) !== 0;
  }

  /** Sum of all known deltas of a counter. */
  sum(region: number, cell: number): number {
    return this.sums[region * this.cells + cell]!;
  }

  /** Sum of the known deltas of a counter that can be reset: those that no known reset saw. */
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

  /** One word of the mask: the known operations of a cell whose effect is not removed. */
  liveWord(region: number, cell: number, word: number): number {
    const { words } = this;
    const at = region * words + word;
    return this.effects[cell * words + word]! & this.known[at]! & ~this.dominated[at]!;
  }

  /** One word of the mask: the known removals of a cell that no later operation replaced. */
  liveRemovalWord(region: number, cell: number, word: number): number {
    const { words } = this;
    const at = region * words + word;
    return this.removals[cell * words + word]! & this.known[at]! & ~this.dominated[at]!;
  }

  /** The region has lost everything. */
  forget(region: number): void {
    const { words } = this;
    this.learnt[region]!++;
    for (let field = 0; field < this.fields; field++) this.learntOf[region * this.fields + field]!++;
    for (let at = region * words; at < (region + 1) * words; at++) {
      this.known[at] = 0;
      this.received[at] = 0;
      this.dominated[at] = 0;
      this.possible[at] = 0;
    }
    this.sums.fill(0, region * this.cells, (region + 1) * this.cells);
  }

  /**
   * A snapshot of what a region knows, for `restore`.
   * @param pending include operations that wait for their causes
   */
  knowledgeOf(region: number, pending: boolean): Knowledge {
    const { words, known, received, possible } = this;
    // Plain arrays: making a typed one takes as long as a whole event.
    const of = (masks: Int32Array) => {
      const mask: number[] = [];
      for (let word = 0; word < words; word++) mask.push(masks[region * words + word]!);
      return mask;
    };
    return { known: of(known), received: of(pending ? received : known), possible: of(possible) };
  }

  /** Resets the region to a snapshot. Returns whether it has forgotten a known operation. */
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

  /** Drops the operations that wait for their causes. Returns whether there were any. */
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
   * The region surely keeps only the operations whose causes it has. It may also keep the others. Returns whether there are any others.
   */
  keepOnlyClosed(region: number): boolean {
    if (this.isClosed(region)) return false;
    this.keepOnly(region, this.closedPart(region));
    return true;
  }

  /** The region surely knows these operations. It may also know the others that it knew. */
  private keepOnly(region: number, kept: Int32Array): void {
    const { words } = this;
    const before = kept.map((_, word) => this.mayKnowWord(region, word));
    this.forget(region);
    this.learn(region, kept, 0);
    for (let word = 0; word < words; word++) this.possible[region * words + word] = before[word]!;
  }

  /**
   * A client takes a message of its server.
   * @param sure its own operations, and those that the message surely has
   * @param knowledge at `offset`: what the server had when it sent the message
   * @param mayForget the server may have lost some operations, and the client may follow it. The client then surely knows only what is
   * `sure`. False: it keeps what it knew, also if an older message comes after a newer one
   */
  learnFromServer(client: number, sure: Int32Array, knowledge: Int32Array, offset: number, mayForget: boolean): void {
    const { words, returned } = this;
    for (let word = 0; word < words; word++) returned[client * words + word]! |= knowledge[offset + word]!;
    if (!mayForget || this.coveredBy(sure, client)) this.learn(client, sure, 0);
    else this.keepOnly(client, sure);
  }

  /** Whether this operation removed the effect of any other operation. */
  dominatesAny(operation: number): boolean {
    for (let word = 0; word < this.words; word++) if (this.dominates[operation * this.words + word] !== 0) return true;
    return false;
  }

  /** One word of the mask: the operations that the server has, as far as this client knows from messages. */
  returnedWord(client: number, word: number): number {
    return this.returned[client * this.words + word]!;
  }

  /** The known operations whose causes are all known too. */
  closedPart(region: number): Int32Array {
    const { words } = this;
    const kept = this.known.slice(region * words, (region + 1) * words);
    for (let again = true; again; ) {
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

  /** One word of the mask: all operations that the region knows, or may know. */
  mayKnowWord(region: number, word: number): number {
    const at = region * this.words + word;
    return this.known[at]! | this.possible[at]!;
  }

  /** Whether the region knows all its possible operations, and their causes. */
  isCertain(region: number): boolean {
    return this.covers(region, this.possible, region * this.words) && this.isClosed(region);
  }

  /** Whether an operation may have come to the region, shown or not. */
  mayHave(region: number, operation: number): boolean {
    const at = region * this.words + (operation >>> 5);
    return ((this.known[at]! | this.received[at]! | this.possible[at]!) & (1 << (operation & 31))) !== 0;
  }

  /** Whether the region may have an operation on this cell that satisfies `isTrue`. */
  mayKnow(region: number, cell: number, isTrue: (operation: number) => boolean): boolean {
    for (let operation = 0; operation < this.count; operation++) {
      if (this.mayHave(region, operation) && this.cell[operation] === cell && isTrue(operation)) return true;
    }
    return false;
  }

  /** Whether the operation dominates an operation that satisfies `isTrue`. */
  hasDominated(operation: number, isTrue: (other: number) => boolean): boolean {
    for (let other = 0; other < operation; other++) {
      const word = this.dominates[operation * this.words + (other >>> 5)]!;
      if ((word & (1 << (other & 31))) !== 0 && isTrue(other)) return true;
    }
    return false;
  }

  /** Whether any later operation dominates this operation, even if no region knows the later operation any more. */
  isEverDominated(operation: number): boolean {
    const bit = 1 << (operation & 31);
    for (let later = operation + 1; later < this.count; later++) {
      if ((this.dominates[later * this.words + (operation >>> 5)]! & bit) !== 0) return true;
    }
    return false;
  }

  /** Whether several replicas made operations on this cell. It does not matter which regions know them. */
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

  /** Marks the operation as unsure. It may have seen the possible operations of its region, and the causes of the known operations. */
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

  /** The operations on these cells that are open for the region. */
  openOperations(region: number, cells: readonly { readonly index: number }[]): number[] {
    return this.operationsOn(cells, (operation) => !this.knows(region, operation) && this.mayHave(region, operation));
  }

  /** The operations on these cells whose effect is in doubt: the region may have an unsure operation that saw them. */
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
   * Makes a hypothetical copy of a region that also knows `known`, and in which `withoutEffect` are dominated. Returns its region number,
   * which is valid until the next call.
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

  /** Whether the region knows an unsure operation on this cell. */
  isUnsure(region: number, cell: number): boolean {
    const { words } = this;
    for (let word = 0; word < words; word++) {
      const known = this.known[region * words + word]! & this.unsure[word]!;
      if ((known & (this.effects[cell * words + word]! | this.removals[cell * words + word]!)) !== 0) return true;
    }
    return false;
  }
}

/** What one region knows: masks of operations, see `Truth`. */
export interface Knowledge {
  readonly known: readonly number[];
  readonly received: readonly number[];
  readonly possible: readonly number[];
}

/** Remembers the order of list items. Two items must never change their order. */
export class ListOrder {
  private words = 1;
  /** By operation: the operations that were seen to stand before it. */
  private readonly before: Int32Array;

  constructor(maxOperations: number) {
    const words = Math.max(1, Math.ceil(maxOperations / 32));
    this.before = new Int32Array(words * 32 * words);
  }

  begin(words: number, operations: number): void {
    this.words = words;
    this.before.fill(0, 0, operations * words);
  }

  /** Notes the order of these inserts. If two of them had the opposite order before, returns them in that earlier order. */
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
