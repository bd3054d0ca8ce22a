// Holds back the database commands of chosen workers, so that Holdfast decides which worker takes a job, and when.

interface PausedCommand {
  sender: string;
  connection: object;
  /** The command with its values stripped, after its sender's role. Absent for a blocking read that is resent. */
  kind?: string;
  /** The number of the packet that carried the command. */
  arrival: number;
  pass(): void;
}

export class WorkerGate {
  /**
   * The processes whose commands Holdfast has delayed in this test run, so that a resulting timeout is not blamed on
   * them.
   */
  readonly delayed = new Set<string>();
  /** Called when a packet of a paused process arrives, with the packet's number. */
  onArrival: ((arrival: number) => void) | undefined;
  lastArrival = 0;
  private closed = new Set<string>();
  private held: PausedCommand[] = [];

  /** Numbers the packets of all connections in the order of their arrival. */
  numberArrival(sender: string): number {
    this.lastArrival += 1;
    if (this.closed.has(sender)) this.onArrival?.(this.lastArrival);
    return this.lastArrival;
  }

  /** Forwards the command immediately, unless its process is paused. */
  admit(command: Omit<PausedCommand, "arrival">, arrival = this.numberArrival(command.sender)): void {
    if (!this.closed.has(command.sender)) return void command.pass();
    this.held.push({ ...command, arrival });
    this.delayed.add(command.sender);
  }

  /** The number of the oldest paused packet, or Infinity if there is none. */
  get oldestArrival(): number {
    return Math.min(...this.held.map(({ arrival }) => arrival));
  }

  /** The kinds of the paused commands, up to the given packet. */
  listKinds(lastArrival = this.lastArrival): string[] {
    return this.held.flatMap(({ arrival, kind = "" }) => (arrival <= lastArrival ? kind : []));
  }

  /** Forwards the paused commands up to the given packet. Their processes stay paused. */
  passUpTo(lastArrival: number): void {
    // Each forwarded command makes way for the next one on its connection.
    while (this.oldestArrival <= lastArrival)
      for (const { pass } of this.remove(({ arrival }) => arrival <= lastArrival)) pass();
  }

  /** Forgets which processes were delayed in the previous test run, except those whose commands are still paused. */
  resetDelayed(): void {
    this.delayed.clear();
    for (const { sender } of this.held) this.delayed.add(sender);
  }

  close(senders: readonly string[]): void {
    this.closed = new Set([...this.closed, ...senders]);
  }

  /** Resumes the given processes (by default all), and forwards their paused commands. */
  open(senders: readonly string[] = [...this.closed]): void {
    for (const sender of senders) this.closed.delete(sender);
    for (const { pass } of this.remove(({ sender }) => senders.includes(sender))) pass();
  }

  /** Returns a function that forwards the oldest paused command of these processes, or undefined if there is none. */
  findNext(senders: readonly string[]): (() => void) | undefined {
    const next = this.held.find(({ sender }) => senders.includes(sender));
    return next && (() => this.remove((other) => other === next)[0]?.pass());
  }

  /** Discards the paused commands of a closed connection. Returns true if it had any. */
  drop(connection: object): boolean {
    return this.remove((other) => other.connection === connection).length > 0;
  }

  private remove(isChosen: (command: PausedCommand) => boolean): PausedCommand[] {
    const chosen = this.held.filter(isChosen);
    this.held = this.held.filter((command) => !isChosen(command));
    return chosen;
  }
}
