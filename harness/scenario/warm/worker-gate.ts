// Holds back the database commands of chosen workers, so that Holdfast decides which worker takes a job, and when.

interface PausedCommand {
  sender: string;
  connection: object;
  pass(): void;
}

export class WorkerGate {
  /** The processes that have had a command held since this set was last cleared. */
  readonly delayed = new Set<string>();
  onHold: (() => void) | undefined;
  private closed = new Set<string>();
  private held: PausedCommand[] = [];

  /** Forwards the command immediately, unless its process is paused. */
  admit(command: PausedCommand): void {
    if (!this.closed.has(command.sender)) return void command.pass();
    this.held.push(command);
    this.delayed.add(command.sender);
    this.onHold?.();
  }

  /** Resets `delayed` to the processes whose commands are still held. */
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
