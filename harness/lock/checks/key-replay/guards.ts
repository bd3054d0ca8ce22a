import type { CommandDetail } from "../../../contracts/history.ts";
import type { StoredKey } from "./known-keys.ts";

/** Commands by which a script learns the value of a key. */
const READS = new Set(["GET", "GETEX", "MGET"]);

/** What a running script has done so far. */
interface Script {
  /** The names of the keys whose value it has read. */
  read: string[];
  /** The names of the keys for which it has called EXISTS. */
  tested: string[];
  written: StoredKey[];
}

/**
 * Follows scripts and transactions. A command is guarded if its sender has looked at the key before, and nobody could change the key in
 * between. Redis has two ways for this: a script that reads the key first, and WATCH with MULTI.
 */
export class Guards {
  /** By node. A server runs one script at a time, and the trace shows its commands with the client "lua". */
  private readonly scripts = new Map<number, Script>();
  /** The names of the keys that each client watches. */
  private readonly watched = new Map<string, readonly string[]>();
  /** The clients that have sent MULTI, and not yet EXEC. */
  private readonly inTransaction = new Set<string>();

  /** Call this for each command, before any question about it. */
  follow({ client, node, command, args, physicalKey }: CommandDetail): void {
    if (client === "lua") {
      const script = this.scripts.get(node) ?? { read: [], tested: [], written: [] };
      this.scripts.set(node, script);
      if (READS.has(command)) script.read.push(physicalKey);
      if (command === "EXISTS") script.tested.push(physicalKey);
    } else {
      this.scripts.delete(node);
    }
    if (command === "WATCH") this.watched.set(client, [...(this.watched.get(client) ?? []), ...args]);
    if (command === "MULTI") this.inTransaction.add(client);
    if (command === "EXEC" || command === "DISCARD" || command === "UNWATCH") {
      this.watched.delete(client);
      this.inTransaction.delete(client);
    }
  }

  noteWrite(stored: StoredKey): void {
    this.scripts.get(stored.node)?.written.push(stored);
  }

  isGuarded(command: CommandDetail): boolean {
    return command.client === "lua" ? this.scriptHasRead(command) : this.isWatched(command);
  }

  /** Is the command part of a transaction that is carried out only if the key has not changed? */
  isWatched({ client, physicalKey }: CommandDetail): boolean {
    return this.inTransaction.has(client) && this.watched.get(client)?.includes(physicalKey) === true;
  }

  scriptHasRead({ node, physicalKey }: CommandDetail): boolean {
    return this.scripts.get(node)?.read.includes(physicalKey) === true;
  }

  scriptHasTested({ node, physicalKey }: CommandDetail): boolean {
    return this.scripts.get(node)?.tested.includes(physicalKey) === true;
  }

  scriptHasWritten(stored: StoredKey): boolean {
    return this.scripts.get(stored.node)?.written.includes(stored) === true;
  }
}
