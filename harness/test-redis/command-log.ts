import { type CrossSlot, crossSlot, keysOf } from "../redis/cluster-slots.ts";
import type { SentCommand } from "./types.ts";

/** A test under load must not fill the memory. Beyond this size the older half of the log is dropped. */
const MAX_BYTES = 64 * 1024 * 1024;
/** About what an entry takes beside its words. */
const ENTRY_BYTES = 200;

interface Entry {
  client: string;
  node: string;
  words: readonly string[];
}

/** The commands that clients have sent, and those of them that a cluster would refuse. */
export class CommandLog {
  /** The first of each command. */
  readonly crossSlots = new Map<string, CrossSlot>();
  #entries: Entry[] = [];
  #bytes = 0;
  readonly #onCrossSlot: (found: CrossSlot) => void;

  constructor(onCrossSlot: (found: CrossSlot) => void) {
    this.#onCrossSlot = onCrossSlot;
  }

  /** Returns the function that takes the requests of one connection. */
  recorderFor(client: string, node: string): (words: readonly string[]) => void {
    let transaction: (readonly string[])[] | undefined;
    return (words) => {
      this.#add({ client, node, words });
      const name = words[0]?.toUpperCase();
      if (name === "MULTI") transaction = [];
      transaction?.push(words);
      if (!transaction || name === "EXEC") this.#noteCrossSlot(crossSlot(transaction ?? [words]));
      if (name === "EXEC" || name === "DISCARD" || name === "RESET") transaction = undefined;
    };
  }

  commands(): SentCommand[] {
    return this.#entries.map(({ client, node, words }) => {
      const [name = "", ...args] = words;
      return { client, node, name: name.toUpperCase(), args, keys: keysOf(words) };
    });
  }

  clear(): void {
    this.#entries = [];
    this.#bytes = 0;
    this.crossSlots.clear();
  }

  #add(entry: Entry): void {
    this.#entries.push(entry);
    this.#bytes += bytesOf(entry);
    if (this.#bytes <= MAX_BYTES) return;
    const dropped = this.#entries.splice(0, Math.ceil(this.#entries.length / 2));
    for (const each of dropped) this.#bytes -= bytesOf(each);
  }

  #noteCrossSlot(found: CrossSlot | undefined): void {
    if (!found || this.crossSlots.has(found.command)) return;
    this.crossSlots.set(found.command, found);
    this.#onCrossSlot(found);
  }
}

const bytesOf = ({ words }: Entry): number => words.reduce((sum, word) => sum + word.length, ENTRY_BYTES);
