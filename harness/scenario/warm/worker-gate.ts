// Holds back the database commands of chosen workers, so that Holdfast decides which worker takes a job, and when.

/** A command that waits at the gate. */
interface Held {
  sender: string;
  connection: object;
  pass(): void;
}

export class WorkerGate {
  /** The processes that have had a command held since this set was last cleared. */
  readonly delayed = new Set<string>();
  onHold: (() => void) | undefined;
  private closed = new Set<string>();
  private held: Held[] = [];

  /** Passes the command at once, unless the gate is closed for its process. */
  admit(command: Held): void {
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

  /** @param senders default: all */
  open(senders: readonly string[] = [...this.closed]): void {
    for (const sender of senders) this.closed.delete(sender);
    for (const { pass } of this.remove(({ sender }) => senders.includes(sender))) pass();
  }

  /** Returns the function that passes the oldest command of these processes. Undefined if none waits. */
  findNext(senders: readonly string[]): (() => void) | undefined {
    const next = this.held.find(({ sender }) => senders.includes(sender));
    return next && (() => this.remove((other) => other === next)[0]?.pass());
  }

  /** Forgets the commands of a connection that its client has given up. Returns true if it had any. */
  drop(connection: object): boolean {
    return this.remove((other) => other.connection === connection).length > 0;
  }

  private remove(isChosen: (command: Held) => boolean): Held[] {
    const chosen = this.held.filter(isChosen);
    this.held = this.held.filter((command) => !isChosen(command));
    return chosen;
  }
}
