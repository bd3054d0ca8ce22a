import {
  asksForEncryption,
  asksForPassword,
  Framer,
  isFatal,
  isReady,
  OPENING,
  readTexts,
  readType,
} from "./protocol.ts";

/** What a client sends before it waits: all up to a Query, Sync, Flush, the end of a COPY, or Terminate. */
export interface Batch {
  messages: Buffer[];
  /** The letter of its last message. */
  type: string;
  /** The last statement that it carries out, and the Bind with its values. */
  sql?: string | undefined;
  bind?: Buffer | undefined;
}

const LAST_OF_A_BATCH = `${OPENING}QSHcfXp`;

/** Cuts the bytes of a client into batches. */
export class Batcher {
  private readonly framer = new Framer("client");
  private readonly prepared = new Map<string, string>();
  private batch: Batch = { messages: [], type: "" };
  private bound: string | undefined;

  push(chunk: Buffer): Batch[] {
    const batches: Batch[] = [];
    for (const message of this.framer.push(chunk)) {
      const { batch } = this;
      const type = readType(message);
      batch.messages.push(message);
      batch.type = type;
      if (type === "P") this.prepared.set(...(readTexts(message) as [string, string]));
      if (type === "B") [this.bound, batch.bind] = [this.prepared.get(readTexts(message)[1]!), message];
      if (type === "E") batch.sql = this.bound;
      if (type === "Q") batch.sql = readTexts(message)[0];
      if (!LAST_OF_A_BATCH.includes(type)) continue;
      this.batch = { messages: [], type: "" };
      batches.push(batch);
    }
    return batches;
  }
}

/** Is asked about each message of a reply in turn. */
export type IsLast = (message: Buffer) => boolean;

/** The messages that end the answer to a Parse, Bind, Close, Describe or Execute. */
const ENDS_AN_ANSWER = "123TnCIs";

/**
 * Finds the end of the reply to a batch. Undefined: it gets none.
 * @param skips true: after an error, the server passes over all until Sync
 */
export function watchForEnd({ messages, type }: Batch, skips: boolean): IsLast | undefined {
  if (type === "X") return undefined;
  if (type === OPENING) return (message) => isReady(message) || asksForPassword(message);
  if (type !== "H") return (message) => isReady(message) || readType(message) === "G";
  // A Flush has no reply of its own. So the answers to the messages before it are counted.
  let left = skips ? 0 : messages.length - 1;
  if (left === 0) return undefined;
  return (message) => readType(message) === "E" || (ENDS_AN_ANSWER.includes(readType(message)) && --left === 0);
}

/** Cuts the bytes of a server into the replies to the batches that it got. */
export class ReplyCutter {
  private readonly framer = new Framer("server");
  private readonly open: { batch: Batch; answered(reply: Buffer[]): void }[] = [];
  private readonly unasked: (message: Buffer) => void;
  private reply: Buffer[] = [];
  private isLast: IsLast | undefined;
  private skips = false;

  /** @param unasked gets notifications, and the error with which the server ends an idle connection */
  constructor(unasked: (message: Buffer) => void) {
    this.unasked = unasked;
  }

  expect(batch: Batch, answered: (reply: Buffer[]) => void): void {
    this.open.push({ batch, answered });
    this.watchNext();
  }

  push(bytes: Buffer): void {
    const first = this.open[0]?.batch.messages[0];
    const isOneByte = first !== undefined && asksForEncryption(first);
    if (isOneByte) {
      this.reply.push(bytes.subarray(0, 1));
      this.finish();
    }
    for (const message of this.framer.push(isOneByte ? bytes.subarray(1) : bytes)) {
      const type = readType(message);
      if (type === "E" || type === "Z") this.skips = type === "E";
      if (!this.isLast || type === "A") this.unasked(message);
      else {
        this.reply.push(message);
        if (this.isLast(message) || isFatal(message)) this.finish();
      }
    }
  }

  private finish(): void {
    const { reply } = this;
    [this.reply, this.isLast] = [[], undefined];
    this.open.shift()!.answered(reply);
    this.watchNext();
  }

  private watchNext(): void {
    if (this.isLast || this.open.length === 0) return;
    this.isLast = watchForEnd(this.open[0]!.batch, this.skips);
    if (!this.isLast) this.finish();
  }
}
