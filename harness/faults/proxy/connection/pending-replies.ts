import type { ActiveFault, ReplyAction } from "../network-fault.ts";
import { type CommandKind, requestArguments } from "../resp/command.ts";
import type { Frame } from "../resp/framers.ts";

export interface ReplyFault {
  readonly fault: ActiveFault;
  readonly action: ReplyAction;
}

/** A request: the name of a command and its arguments. */
export type Words = readonly string[];

/** A reply that the client has yet to receive: either one that the server owes, or one that the proxy generated. */
interface PendingReply {
  readonly kind: CommandKind | "answer";
  readonly faults?: readonly ReplyFault[] | undefined;
  /** The proxy-generated reply, if `kind` is "answer". */
  readonly bytes?: Buffer;
  /** The command's name, such as `subscribe`, if `kind` is "subscription". */
  readonly name?: string;
  /** The request that this reply answers, or all requests of a transaction. Set only with `keepsRequests`. */
  readonly requests?: readonly Words[] | undefined;
  /** The number of confirmations that a SUBSCRIBE or UNSUBSCRIBE still awaits. 0 means one per current subscription. */
  confirmationsLeft?: number;
}

/**
 * The queue of replies that a connection is waiting for. It matches each reply to its command.
 *
 * Most commands have exactly one reply, with these exceptions:
 * - Pub/sub messages, RESP3 pushes and MONITOR lines answer no command.
 * - CLIENT REPLY OFF and SKIP suppress replies.
 * - SUBSCRIBE is confirmed once per channel.
 */
export class PendingReplies {
  /**
   * The number of pending replies that a fault affects or that the proxy generated. At 0, replies can be forwarded as
   * they arrive.
   */
  special = 0;
  /** Set once the proxy can no longer tell which command a reply belongs to. */
  isLost = false;
  inTransaction = false;

  readonly keepsRequests: boolean;
  private requests: readonly Words[] | undefined;
  private queue: PendingReply[] = [];
  /** Index of the next reply in `queue`. */
  private head = 0;
  private isReplyOff = false;
  private skipsNextReply = false;
  /**
   * Whether the open transaction contains a command such as SUBSCRIBE, so that replies after its EXEC cannot be matched
   * to commands.
   */
  private transactionLosesTrack = false;
  private isResp3 = false;
  private isMonitoring = false;
  private hasSentCommands = false;
  private readonly subscriptions = new Map([
    ["subscribe", new Set<string>()],
    ["psubscribe", new Set<string>()],
    ["ssubscribe", new Set<string>()],
  ]);

  constructor({ keepsRequests = false } = {}) {
    this.keepsRequests = keepsRequests;
  }

  get length(): number {
    return this.queue.length - this.head;
  }

  get next(): PendingReply | undefined {
    return this.queue[this.head];
  }

  /** Records the reply to expect for a request that is being forwarded to the server. */
  expect(kind: CommandKind, frame: Frame, faults?: readonly ReplyFault[]): void {
    if (kind === "ignored") return;
    this.hasSentCommands = true;
    if (this.keepsRequests) {
      const request = requestArguments(frame.bytes).map((word) => word.toString());
      this.requests = [...(this.inTransaction ? (this.requests ?? []) : []), request];
    }
    const isSuppressed = this.takeSuppression();
    if (kind === "plain" || kind === "script") {
      if (!isSuppressed) this.add("plain", faults);
    } else this.expectSpecial(kind, frame, isSuppressed, faults);
  }

  /** Queues a proxy-generated reply for a request that is not forwarded to the server. */
  insertAnswer(bytes: Buffer): void {
    if (this.takeSuppression()) return;
    this.queue.push({ kind: "answer", bytes });
    this.special++;
  }

  /** Records that the proxy sent a substitute request, whose reply must be replaced with `bytes`. */
  expectReplaced(fault: ActiveFault, bytes: Buffer): void {
    if (!this.takeSuppression()) this.add("plain", [{ fault, action: { kind: "replace-reply", bytes } }]);
  }

  /** Clears the MULTI state after the proxy has sent DISCARD. */
  endTransaction(): void {
    this.inTransaction = false;
    this.transactionLosesTrack = false;
  }

  /** Removes the next reply if it comes from the proxy itself, and returns its bytes. */
  takeAnswer(): Buffer | undefined {
    return this.next?.kind === "answer" ? this.takeNext().bytes : undefined;
  }

  /** Matches a frame from the server to the queue. Returns the pending reply that the frame completes, if any. */
  match(frame: Frame): PendingReply | undefined {
    const type = (frame.earlierParts[0] ?? frame.chunk)[frame.earlierParts.length > 0 ? 0 : frame.start] as number;
    const { next } = this;
    if (type === greater) {
      const elements = firstTwoElements(frame.bytes);
      return this.updateSubscriptions(elements) && next?.name === elements[0] ? this.confirm(next) : undefined;
    }
    if (this.isMonitoring && type === plus && isDigit(frame.bytes[1])) return undefined;
    if (
      type === asterisk &&
      !this.isResp3 &&
      (next?.kind === "subscription" || next === undefined || this.isSubscribed)
    ) {
      const elements = firstTwoElements(frame.bytes);
      const [name] = elements;
      if (this.isSubscribed && messages.has(name ?? "")) return undefined;
      if (name !== undefined && (next === undefined || next.name === name) && this.updateSubscriptions(elements)) {
        return this.confirm(next);
      }
    }
    if (next === undefined) {
      // No command is waiting for this reply. That is normal for the error with which Redis refuses or closes a
      // connection. Anything else means that the proxy has lost track of the replies.
      if (type !== minus && this.hasSentCommands) this.isLost = true;
      return undefined;
    }
    this.updateProtocol(next.kind, type);
    return this.takeNext();
  }

  /** Whether CLIENT REPLY suppresses the current request's reply. This consumes a pending CLIENT REPLY SKIP. */
  private takeSuppression(): boolean {
    const isSuppressed = this.skipsNextReply || this.isReplyOff;
    this.skipsNextReply = false;
    return isSuppressed;
  }

  private expectSpecial(kind: CommandKind, frame: Frame, isSuppressed: boolean, faults?: readonly ReplyFault[]): void {
    switch (kind) {
      case "client":
        this.expectClient(frame, isSuppressed, faults);
        return;
      case "subscription":
        this.expectConfirmations(frame, isSuppressed, faults);
        return;
      case "replication":
        this.add(kind);
        return;
      case "reset":
        this.inTransaction = false;
        this.isReplyOff = false;
        this.add(kind, faults);
        return;
      case "multi":
        this.inTransaction = true;
        break;
      case "exec":
        this.inTransaction = false;
        if (this.transactionLosesTrack) {
          this.add("replication");
          return;
        }
        break;
      case "discard":
        this.endTransaction();
        break;
    }
    if (!isSuppressed) this.add(kind, faults);
  }

  private expectClient(frame: Frame, isSuppressed: boolean, faults?: readonly ReplyFault[]): void {
    const words = requestArguments(frame.bytes).map((word) => word.toString("latin1").toLowerCase());
    const mode = words[1] === "reply" && words.length === 3 ? words[2] : undefined;
    if (mode !== "on" && mode !== "off" && mode !== "skip") {
      if (!isSuppressed) this.add("plain", faults);
    } else if (this.inTransaction) {
      this.transactionLosesTrack = true;
      this.add("plain", faults);
    } else if (mode === "skip") {
      this.skipsNextReply = !this.isReplyOff;
    } else {
      this.isReplyOff = mode === "off";
      if (mode === "on") this.add("plain", faults);
    }
  }

  private expectConfirmations(frame: Frame, isSuppressed: boolean, faults?: readonly ReplyFault[]): void {
    if (this.inTransaction) {
      this.transactionLosesTrack = true;
      this.add("plain", faults);
      return;
    }
    // Under CLIENT REPLY OFF or SKIP, Redis still confirms subscriptions, but sends no errors. So a reply may or may
    // not arrive.
    if (isSuppressed) return;
    const words = requestArguments(frame.bytes);
    const name = words[0]?.toString("latin1").toLowerCase() ?? "";
    this.queue.push({ kind: "subscription", name, confirmationsLeft: words.length - 1, faults });
    if (faults) this.special++;
  }

  private add(kind: CommandKind, faults?: readonly ReplyFault[]): void {
    // Ordinary replies share one object, to avoid allocations. Requests inside MULTI are reported with the reply to
    // EXEC, which holds their results.
    const requests = this.inTransaction ? undefined : this.requests;
    this.queue.push(kind === "plain" && !faults && !requests ? plainReply : { kind, faults, requests });
    if (faults) this.special++;
  }

  private takeNext(): PendingReply {
    const taken = this.queue[this.head] as PendingReply;
    this.head++;
    if (taken.faults || taken.kind === "answer") this.special--;
    if (this.head === this.queue.length) {
      this.queue.length = 0;
      this.head = 0;
    } else if (this.head >= 4096) {
      this.queue = this.queue.slice(this.head);
      this.head = 0;
    }
    return taken;
  }

  /**
   * Counts one confirmation of a SUBSCRIBE or UNSUBSCRIBE. Returns the command's pending reply once all have arrived.
   */
  private confirm(next: PendingReply | undefined): PendingReply | undefined {
    if (!next) return undefined;
    if (next.confirmationsLeft === 0) {
      // UNSUBSCRIBE without arguments is confirmed once per channel. Add 1 for the channel that was just removed from
      // the set.
      next.confirmationsLeft = (this.subscriptions.get((next.name ?? "").replace("un", ""))?.size ?? 0) + 1;
    }
    next.confirmationsLeft = (next.confirmationsLeft ?? 1) - 1;
    return next.confirmationsLeft === 0 ? this.takeNext() : undefined;
  }

  /**
   * Updates the subscribed channels from a SUBSCRIBE or UNSUBSCRIBE confirmation. Returns false for any other message.
   */
  private updateSubscriptions([kind = "", channel]: readonly (string | undefined)[]): boolean {
    const channels = this.subscriptions.get(kind.replace("un", ""));
    if (!channels) return false;
    if (channel === undefined) return true;
    if (kind.includes("un")) channels.delete(channel);
    else channels.add(channel);
    return true;
  }

  private get isSubscribed(): boolean {
    for (const channels of this.subscriptions.values()) if (channels.size > 0) return true;
    return false;
  }

  /** HELLO, MONITOR and RESET change what the server sends, but only if they succeed. */
  private updateProtocol(kind: PendingReply["kind"], replyType: number): void {
    if (kind === "hello") {
      if (replyType === percent) this.isResp3 = true;
      else if (replyType === asterisk) this.isResp3 = false;
    } else if (kind === "monitor") {
      if (replyType === plus) this.isMonitoring = true;
    } else if (kind === "reset" && replyType === plus) {
      this.isResp3 = false;
      this.isMonitoring = false;
      for (const channels of this.subscriptions.values()) channels.clear();
    }
  }
}

/** Reads the first two strings of a push or an array. In a pub/sub message, they are its kind and its channel. */
function firstTwoElements(frame: Buffer): [kind: string | undefined, channel: string | undefined] {
  const firstLine = frame.indexOf("\r\n");
  if (firstLine === -1) return [undefined, undefined];
  const kind = stringAt(frame, firstLine + 2);
  return [kind?.text, kind && stringAt(frame, kind.end)?.text];
}

function stringAt(frame: Buffer, at: number): { text: string; end: number } | undefined {
  const lineEnd = frame.indexOf("\r\n", at);
  if (lineEnd === -1) return undefined;
  if (frame[at] === plus) return { text: frame.toString("latin1", at + 1, lineEnd), end: lineEnd + 2 };
  const length = Number(frame.toString("latin1", at + 1, lineEnd));
  if (frame[at] !== dollar || !(length >= 0)) return undefined;
  const start = lineEnd + 2;
  return { text: frame.toString("latin1", start, start + length), end: start + length + 2 };
}

const plainReply: PendingReply = { kind: "plain" };
const messages = new Set(["message", "pmessage", "smessage"]);
const isDigit = (byte: number | undefined) => byte !== undefined && byte >= 0x30 && byte <= 0x39;
const plus = 0x2b;
const minus = 0x2d;
const asterisk = 0x2a;
const dollar = 0x24;
const greater = 0x3e;
const percent = 0x25;
