import { encodeReply, Push, type Reply, RequestParser } from "../../redis/resp.ts";
import type { Wait } from "./commands/command.ts";

/** The state that the server keeps for one connection. */
export class Client {
  readonly id: number;
  /** The name under which this client's commands are reported to `onCommand`. */
  readonly name: string;
  /** The name from `CLIENT SETNAME`. */
  givenName = "";
  readonly parser = new RequestParser();
  readonly inbox: string[][] = [];
  readonly closed: () => void;
  readonly #reply: (bytes: Buffer) => void;
  #out = "";
  /** The authenticated user, or undefined before login. */
  user: string | undefined;
  db = 0;
  protocol: 2 | 3 = 2;
  wait: Wait | undefined;
  cancelTimeout: (() => void) | undefined;
  transaction: (readonly string[])[] | undefined;
  /** Whether a command was rejected while being queued after MULTI, which makes EXEC fail. */
  isAborted = false;
  /** For each watched key (`db:key`): whether it existed at the time of WATCH. */
  readonly watched = new Map<string, boolean>();
  /** Whether a key that this client has WATCHed has changed since. */
  isDirty = false;
  readonly channels = new Set<string>();
  readonly patterns = new Set<string>();
  readonly shardChannels = new Set<string>();
  /** Exempts this client from the server's injected error states (`troubles`), such as out of memory. */
  isSpared = false;
  /** Whether the server acts as a read-only replica towards this client. */
  isDemoted = false;
  /** Whether the client has sent MONITOR, and so receives a line for every command. */
  isMonitor = false;
  /** The number of upcoming commands whose replies are suppressed by CLIENT REPLY. */
  silentFor = 0;
  /** The name of the client's most recent command. */
  lastCommand = "NULL";

  constructor(id: number, name: string, reply: (bytes: Buffer) => void, closed: () => void) {
    this.id = id;
    this.name = name;
    this.#reply = reply;
    this.closed = closed;
  }

  get isSubscribed(): boolean {
    return this.channels.size + this.patterns.size + this.shardChannels.size > 0;
  }

  send(reply: Reply): void {
    if (this.silentFor === 0 || reply instanceof Push) this.#out += encodeReply(reply, this.protocol);
  }

  flush(): void {
    if (this.#out === "") return;
    const bytes = Buffer.from(this.#out, "latin1");
    this.#out = "";
    this.#reply(bytes);
  }
}
