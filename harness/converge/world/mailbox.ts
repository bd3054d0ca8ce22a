/**
 * Stores all messages of a schedule, whether in flight, delivered or lost. To avoid allocations, each message property
 * is an array indexed by message number, and all schedules reuse the arrays.
 */
export class Mailbox {
  count = 0;
  readonly payload: unknown[] = [];
  /** The sender's `version()` when it exported each message, if the CRDT has versions. */
  readonly version: unknown[] = [];
  from: Int32Array;
  /** The sender's `Region.session` for each message, to recognize messages sent before it lost data. */
  fromSession: Int32Array;
  to: Int32Array;
  /** Each message's last hop: its original sender, or the region that forwarded it. */
  via: Int32Array;
  encoding: Int32Array;
  /** Each message's per-sender sequence number. A forwarded copy keeps the original's. */
  sequence: Int32Array;
  /** How many times each message has been delivered. */
  arrivals: Int32Array;
  /** For each message, how many other messages its receiver had received before this one was first delivered. */
  firstArrivalAfter: Int32Array;
  /** For each forwarded message, the number of its original. -1 for all other messages. */
  copyOf: Int32Array;
  /**
   * A hash of each payload when it was sent, to detect later mutation. Set only in schedules that run the slow checks.
   */
  fingerprint: Float64Array;
  /**
   * Bit sets of operations for each message. `carried`: those that it certainly contains. `needs`: those that it
   * depends on. `knowledge`: all that its sender may have had, which a delta is allowed to include too.
   */
  carried: Int32Array;
  needs: Int32Array;
  knowledge: Int32Array;
  /**
   * The numbers of the undelivered messages (`inFlight`), and of the delivered or lost ones (`past`), each in order.
   */
  inFlight: Int32Array;
  inFlightCount = 0;
  past: Int32Array;
  pastCount = 0;
  words = 1;

  constructor(capacity: number, maxWords: number) {
    this.from = new Int32Array(capacity);
    this.fromSession = new Int32Array(capacity);
    this.to = new Int32Array(capacity);
    this.via = new Int32Array(capacity);
    this.encoding = new Int32Array(capacity);
    this.sequence = new Int32Array(capacity);
    this.arrivals = new Int32Array(capacity);
    this.firstArrivalAfter = new Int32Array(capacity);
    this.copyOf = new Int32Array(capacity);
    this.fingerprint = new Float64Array(capacity);
    this.carried = new Int32Array(capacity * maxWords);
    this.needs = new Int32Array(capacity * maxWords);
    this.knowledge = new Int32Array(capacity * maxWords);
    this.inFlight = new Int32Array(capacity);
    this.past = new Int32Array(capacity);
  }

  begin(words: number): void {
    this.words = words;
    this.count = 0;
    this.inFlightCount = 0;
    this.pastCount = 0;
  }

  /**
   * Adds an in-flight message, and returns its number. The caller must fill in its `carried`, `needs` and `knowledge`
   * bit sets.
   */
  post(from: number, fromSession: number, to: number, encoding: number, sequence: number, payload: unknown): number {
    if (this.count === this.from.length) this.grow();
    const message = this.count++;
    this.payload[message] = payload;
    this.version[message] = undefined;
    this.from[message] = from;
    this.fromSession[message] = fromSession;
    this.to[message] = to;
    this.via[message] = from;
    this.encoding[message] = encoding;
    this.sequence[message] = sequence;
    this.arrivals[message] = 0;
    this.firstArrivalAfter[message] = 0;
    this.copyOf[message] = -1;
    this.inFlight[this.inFlightCount++] = message;
    return message;
  }

  /**
   * Doubles the size of all per-message arrays. They must be able to grow, because the final sync sends an
   * unpredictable number of messages.
   */
  private grow(): void {
    for (const [name, column] of Object.entries(this)) {
      if (!(column instanceof Int32Array || column instanceof Float64Array)) continue;
      const larger = new (column instanceof Int32Array ? Int32Array : Float64Array)(2 * column.length);
      larger.set(column);
      Object.assign(this, { [name]: larger });
    }
  }

  /** Adds a copy of a message, which its receiver forwards to another region. */
  copy(original: number, via: number, to: number, payload: unknown): number {
    const { words } = this;
    const message = this.post(
      this.from[original]!,
      this.fromSession[original]!,
      to,
      this.encoding[original]!,
      this.sequence[original]!,
      payload,
    );
    this.version[message] = this.version[original];
    this.copyOf[message] = original;
    this.via[message] = via;
    for (let word = 0; word < words; word++) {
      this.carried[message * words + word] = this.carried[original * words + word]!;
      this.needs[message * words + word] = this.needs[original * words + word]!;
      this.knowledge[message * words + word] = this.knowledge[original * words + word]!;
    }
    return message;
  }

  /** Undoes the delivery of a rejected message, by putting it back in flight in its original order. */
  putBack(message: number): void {
    const place = this.past.lastIndexOf(message, this.pastCount - 1);
    this.past.copyWithin(place, place + 1, this.pastCount--);
    this.arrivals[message]!--;
    this.inFlight[this.inFlightCount++] = message;
    this.inFlight.subarray(0, this.inFlightCount).sort();
  }

  /** Removes the message at this index of `inFlight`, because it has arrived or is lost. */
  takeOut(place: number): void {
    const message = this.inFlight[place]!;
    this.inFlightCount--;
    for (let at = place; at < this.inFlightCount; at++) this.inFlight[at] = this.inFlight[at + 1]!;
    this.past[this.pastCount++] = message;
  }
}
