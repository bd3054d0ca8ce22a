import type { Socket } from "node:net";
import { encodeRequest } from "../../../redis/encode-request.ts";
import type { ActiveFault, CommandAction, Direction, LinkFault, ReplyAction, Shaper } from "../network-fault.ts";
import {
  Command,
  type CommandKind,
  commandKind,
  type KnownScripts,
  renamedRequest,
  requestArguments,
} from "../resp/command.ts";
import { Frame, type Framer, ReplyFramer, RequestFramer } from "../resp/framers.ts";
import { type DelayLine, type FaultDelay, WriteQueue } from "./delay-line.ts";
import type { PendingReplies, ReplyFault, Words } from "./pending-replies.ts";
import { resetSocket } from "./reset-socket.ts";

interface FlowOwner {
  /** Who opened the connection, such as `client:2`. */
  readonly source: string;
  readonly shared: { delayLine: DelayLine; scripts: KnownScripts };
  readonly pendingReplies: PendingReplies;
  readonly commandFaults: readonly { fault: ActiveFault; effect: LinkFault }[];
  requestsPassed(): void;
  repliesPassed(): void;
  report(requests: readonly Words[], answer: ReplySummary): void;
  flowChanged(): void;
  loseFrom(direction: Direction, fault: ActiveFault): void;
  reset(): void;
}

/**
 * One direction of a connection, from the socket that is read (`source`) to the one that is written (`sink`):
 *
 * ```
 * source ─▶ framer ─▶ faults on commands ─▶ shapers ─▶ write queue ─▶ sink
 * ```
 *
 * The framer splits the bytes into frames, which are requests or replies. Normally, bytes are forwarded as they arrive.
 * While a fault inspects commands, only complete frames are forwarded.
 */
export abstract class Flow {
  readonly framer: Framer;
  readonly queue: WriteQueue;
  /** How long a fault delays forwarding the end of the stream (FIN). */
  closeDelayMs = 0;
  /** Whether the socket that is being read has ended its stream (FIN). */
  hasEnded = false;
  protected readonly connection: FlowOwner;
  private readonly source: Socket;
  private readonly sink: Socket;
  private isTransparent = true;
  private passesWholeFrames = false;
  /** Set while a frame has been partly forwarded, so its remainder must be forwarded unchanged. */
  private isPassingFrame = false;
  private shapers: readonly Shaper[] = [];
  private heldBy: FaultDelay | undefined;
  /** The chunk that is being split into frames. `chunkDone` counts its bytes that have been forwarded or dropped. */
  private chunk: Buffer = noBytes;
  private chunkDone = 0;
  private nowMs = 0;
  private isSourcePaused = false;

  constructor(
    source: Socket,
    sink: Socket,
    connection: FlowOwner,
    FramerClass: new (onFrame: (frame: Frame) => void) => Framer,
  ) {
    this.source = source;
    this.sink = sink;
    this.connection = connection;
    this.framer = new FramerClass((frame) => this.frameEnded(frame));
    const onChange = () => {
      this.updateMode();
      this.resumeSource();
      connection.flowChanged();
    };
    this.queue = new WriteQueue((bytes) => this.write(bytes), onChange, connection.shared.delayLine);
    sink.on("drain", () => this.resumeSource());
  }

  /** Handles a chunk read from the source socket, and forwards it directly if no fault applies. */
  receive(chunk: Buffer): void {
    if (this.isTransparent) {
      this.framer.scan(chunk);
      this.write(chunk);
      return;
    }
    this.nowMs = performance.now();
    if (this.passesWholeFrames && !this.framer.hasGivenUp) this.passFrames(chunk);
    else {
      this.framer.scan(chunk);
      this.shape(chunk);
    }
    if (this.queue.size > maxWaitingBytes) this.pauseSource();
  }

  /** Whether `receive` forwards a chunk synchronously, instead of queueing it. */
  get writesAtOnce(): boolean {
    return this.isTransparent;
  }

  /** Whether the last chunk's buffer is still in use, by an incomplete frame or a pending write. */
  get needsLastChunk(): boolean {
    return this.framer.isMidFrame || this.sink.writableLength > 0;
  }

  /** Handles the source socket's end of stream, by ending the sink once all queued bytes have been written. */
  end(): void {
    this.hasEnded = true;
    this.nowMs = performance.now();
    if (this.passesWholeFrames && !this.isPassingFrame && this.framer.isMidFrame) this.passEarlier(this.framer.frame);
    this.queue.after(() => this.sink.end(), this.closeDelayMs > 0 ? this.nowMs + this.closeDelayMs : 0);
    this.updateMode();
  }

  /** Handles a reset of the source socket: drops the queued bytes, and queues a reset of the sink. */
  reset(): void {
    this.hasEnded = true;
    this.queue.clear();
    this.queue.after(() => resetSocket(this.sink));
    this.updateMode();
  }

  setShapers(shapers: readonly Shaper[]): void {
    this.shapers = shapers;
    this.updateMode();
  }

  /**
   * Switches between forwarding only complete RESP frames, starting with the next one, and forwarding bytes as they
   * arrive.
   */
  setPassesWholeFrames(passesWholeFrames: boolean): void {
    if (passesWholeFrames === this.passesWholeFrames) return;
    this.nowMs = performance.now();
    this.passesWholeFrames = passesWholeFrames;
    this.framer.keepsWholeFrames = passesWholeFrames;
    if (passesWholeFrames) this.isPassingFrame = this.framer.isMidFrame;
    else {
      if (!this.isPassingFrame && this.framer.isMidFrame) this.passEarlier(this.framer.frame);
      this.isPassingFrame = false;
    }
    this.updateMode();
  }

  /**
   * Recomputes whether the fast path applies, in which chunks are forwarded untouched. Call it after any change to
   * faults or the queue.
   */
  updateMode(): void {
    this.isTransparent = !this.passesWholeFrames && this.shapers.length === 0 && this.queue.isOpen;
  }

  /** Inserts proxy-generated bytes, such as an error reply, into the stream between two chunks. */
  insert(bytes: Buffer): void {
    this.nowMs = performance.now();
    this.shape(bytes);
    this.updateMode();
  }

  /** Whether a frame has been only partly forwarded. No bytes may be inserted until the rest has followed. */
  get isInsideFrame(): boolean {
    return this.framer.isMidFrame && (this.isPassingFrame || !this.passesWholeFrames);
  }

  /** Tracks a frame that is forwarded without applying faults, to keep requests and replies matched. */
  protected abstract note(frame: Frame): void;
  /** Applies the faults to a frame. Returns true if the frame is to be passed on as it is. */
  protected abstract applyFaults(frame: Frame): boolean;
  protected afterFrame(_frame: Frame): void {}

  /** Forwards the bytes before `frame`, and skips the frame itself, so that the caller can forward a replacement. */
  protected replaceFrame(frame: Frame): void {
    this.passChunkUpTo(frame.start);
    this.chunkDone = frame.end;
  }

  protected passFrame(frame: Frame): void {
    this.passEarlier(frame);
    this.shape(frame.chunk.subarray(frame.start, frame.end));
  }

  /**
   * Forwards `edited` instead of `frame`. If the two are identical, does nothing and returns true, so that the frame is
   * forwarded normally.
   */
  protected passAs(frame: Frame, edited: Frame): boolean {
    if (edited === frame) return true;
    this.replaceFrame(frame);
    this.passFrame(edited);
    return false;
  }

  /** Forwards a frame after `ms`, or when the fault ends if that is earlier. */
  protected passFrameHeld(frame: Frame, fault: ActiveFault, ms: number): void {
    this.heldBy = { fault, untilMs: this.nowMs + ms };
    this.passFrame(frame);
    this.heldBy = undefined;
  }

  /** Writes proxy-generated bytes at the stream's current position. */
  protected passOwn(bytes: Buffer): void {
    this.shape(bytes);
  }

  /** Writes proxy-generated bytes directly after `frame`. */
  protected passOwnAfter(frame: Frame, bytes: Buffer): void {
    this.passChunkUpTo(frame.end);
    this.shape(bytes);
  }

  private frameEnded(frame: Frame): void {
    if (!this.passesWholeFrames || this.isPassingFrame) {
      this.isPassingFrame = false;
      this.note(frame);
    } else if (this.applyFaults(frame)) {
      this.passEarlier(frame);
    }
    if (this.passesWholeFrames) this.afterFrame(frame);
  }

  private passFrames(chunk: Buffer): void {
    this.chunk = chunk;
    this.chunkDone = 0;
    this.framer.scan(chunk);
    const { frame, hasGivenUp, isMidFrame } = this.framer;
    if (hasGivenUp) {
      if (!this.isPassingFrame && frame.start <= this.chunkDone) this.passEarlier(frame);
      this.passChunkUpTo(chunk.length);
    } else {
      this.passChunkUpTo(isMidFrame && !this.isPassingFrame ? frame.start : chunk.length);
    }
    this.chunk = noBytes;
  }

  private passChunkUpTo(end: number): void {
    if (end > this.chunkDone) this.shape(this.chunk.subarray(this.chunkDone, end));
    this.chunkDone = end;
  }

  /** Forwards the parts of a frame that arrived in earlier chunks. */
  private passEarlier(frame: Frame): void {
    for (const part of frame.earlierParts) this.shape(part);
  }

  private shape(bytes: Buffer): void {
    this.shapeFrom(0, bytes, this.nowMs);
  }

  private shapeFrom(index: number, bytes: Buffer, dueMs: number): void {
    const shaper = this.shapers[index];
    if (shaper) shaper(bytes, dueMs, (piece, pieceDueMs) => this.shapeFrom(index + 1, piece, pieceDueMs));
    else this.queue.add(bytes, this.nowMs, dueMs, this.heldBy);
  }

  private write(bytes: Buffer): void {
    if (this.sink.destroyed || this.sink.writableEnded) return;
    if (!this.sink.write(bytes)) this.pauseSource();
  }

  private pauseSource(): void {
    this.isSourcePaused = true;
    this.source.pause();
  }

  private resumeSource(): void {
    if (!this.isSourcePaused || this.queue.size > maxWaitingBytes / 2) return;
    if (this.sink.writableNeedDrain) return;
    this.isSourcePaused = false;
    this.source.resume();
  }
}

const noBytes = Buffer.alloc(0);
/**
 * The proxy stops reading a socket once this many bytes are queued, so that the sender sees backpressure, as on a real
 * network.
 */
const maxWaitingBytes = 8 * 1024 * 1024;

/** What a fault does to a request, as opposed to its reply. */
interface RequestFault {
  fault: ActiveFault;
  action: Exclude<CommandAction, ReplyAction>;
}

/**
 * The client-to-server direction of a proxied connection. It applies command faults, and records which replies to
 * expect.
 */
export class RequestFlow extends Flow {
  /** Faults on the replies to commands of a transaction. They apply to the reply of its EXEC. */
  private transactionFaults: ReplyFault[] = [];

  constructor(client: Socket, node: Socket, connection: FlowOwner) {
    super(client, node, connection, RequestFramer);
  }

  override receive(chunk: Buffer): void {
    super.receive(chunk);
    this.connection.requestsPassed();
  }

  protected note(frame: Frame): void {
    this.expectReply(commandKind(frame), frame);
  }

  protected applyFaults(frame: Frame): boolean {
    const kind = commandKind(frame);
    const { onRequest, onReply } = this.faultsOn(kind, frame);
    const replyFaults = this.replyFaultsNow(kind, onReply);
    const { pendingReplies } = this.connection;
    const sent = asSent(frame, onReply);
    switch (onRequest?.action.kind) {
      case "lose-request":
        this.replaceFrame(frame);
        this.connection.loseFrom("requests", onRequest.fault);
        return false;
      case "answer":
        this.replaceFrame(frame);
        this.answer(kind, onRequest.action.bytes, onRequest.fault);
        if (pendingReplies.keepsRequests) this.reportRefusal(frame, onRequest.action.bytes);
        // The proxy answered this command itself, so Redis will never reply. Fire any fault trigger that was waiting
        // for that reply.
        for (const { fault, action } of replyFaults ?? [])
          if (action.kind === "delay-reply" && !fault.isOver) action.onArrival?.();
        return false;
      case "delay-request":
        this.expectReply(kind, frame, replyFaults);
        this.replaceFrame(frame);
        this.passFrameHeld(sent, onRequest.fault, onRequest.action.ms);
        return false;
      case "duplicate":
        this.expectReply(kind, frame, replyFaults);
        // Do not duplicate commands such as SUBSCRIBE or MULTI, which change the connection's state, or any in a
        // transaction, which would add a result to EXEC.
        if (!repeatable.has(kind) || pendingReplies.inTransaction) return this.passAs(frame, sent);
        this.replaceFrame(frame);
        this.passFrame(sent);
        this.passFrame(sent);
        this.expectReply(kind, frame, [{ fault: onRequest.fault, action: { kind: "drop-reply" } }]);
        return false;
      default:
        this.expectReply(kind, frame, replyFaults);
        return this.passAs(frame, sent);
    }
  }

  /**
   * Collects the faults that apply to a request and to its reply. Only the first matching fault acts on the request.
   */
  private faultsOn(kind: CommandKind, frame: Frame): { onRequest: RequestFault | undefined; onReply: ReplyFault[] } {
    let onRequest: RequestFault | undefined;
    const onReply: ReplyFault[] = [];
    if (kind === "ignored") return { onRequest, onReply };
    const command = new Command(frame.bytes, this.connection.shared.scripts);
    for (const { effect, fault } of this.connection.commandFaults) {
      const action = effect.command?.(command);
      if (!action) continue;
      fault.noteAffectedCommand(this.connection.source);
      if (isReplyAction(action)) onReply.push({ fault, action });
      else onRequest ??= { fault, action };
    }
    return { onRequest, onReply };
  }

  /** Returns the faults to apply to this command's reply. Inside MULTI they are deferred to the reply of EXEC. */
  private replyFaultsNow(kind: CommandKind, faults: ReplyFault[]): readonly ReplyFault[] | undefined {
    let now = faults;
    if (kind === "exec") now = [...this.transactionFaults, ...faults];
    if (kind === "exec" || kind === "discard" || kind === "reset") this.transactionFaults = [];
    else if (this.connection.pendingReplies.inTransaction) {
      this.transactionFaults.push(...faults);
      now = [];
    }
    return now.length > 0 ? now : undefined;
  }

  private expectReply(kind: CommandKind, frame: Frame, faults?: readonly ReplyFault[]): void {
    if (kind === "script") this.connection.shared.scripts.observe(requestArguments(frame.bytes));
    this.connection.pendingReplies.expect(kind, frame, faults);
    if (kind === "replication") this.framer.giveUp();
  }

  /**
   * Reports a proxy-generated error reply as if the server had sent it, because the client cannot tell the difference.
   */
  private reportRefusal(request: Frame, reply: Buffer): void {
    const answer = readAnswer(reply);
    if (answer.value === "error") this.connection.report([requestArguments(request.bytes).map(String)], answer);
  }

  /**
   * Replies to a request without forwarding it. Inside MULTI, the server would then commit the other commands alone. So
   * the proxy sends an unknown command instead, which aborts the transaction as a real rejection would. An EXEC is
   * replaced by DISCARD.
   */
  private answer(kind: CommandKind, bytes: Buffer, fault: ActiveFault): void {
    const { pendingReplies } = this.connection;
    if (!pendingReplies.inTransaction) {
      pendingReplies.insertAnswer(bytes);
      return;
    }
    const isLast = kind === "exec" || kind === "discard";
    this.passOwn(encodeRequest([isLast ? "DISCARD" : "HOLDFAST-REFUSED-COMMAND"]));
    pendingReplies.expectReplaced(fault, bytes);
    if (isLast) pendingReplies.endTransaction();
  }
}

const repeatable: ReadonlySet<CommandKind> = new Set(["plain", "blocking", "script"]);

const frameOf = (bytes: Buffer): Frame => Object.assign(new Frame(), { chunk: bytes, end: bytes.length });

/** Returns the request to forward to the server, renamed if an `edit-reply` fault has a `sentAs` command. */
function asSent(frame: Frame, faults: readonly ReplyFault[]): Frame {
  for (const { action } of faults) {
    if (action.kind === "edit-reply" && action.sentAs) return frameOf(renamedRequest(frame.bytes, action.sentAs));
  }
  return frame;
}

/** Returns the reply to forward to the client, after applying all `edit-reply` faults. */
function asReceived(frame: Frame, faults: readonly ReplyFault[] = []): Frame {
  let received = frame;
  for (const { action } of faults) if (action.kind === "edit-reply") received = frameOf(action.edit(received.bytes));
  return received;
}

const isReplyAction = (action: CommandAction): action is ReplyAction => replyActions.has(action.kind);
const replyActions: ReadonlySet<string> = new Set<ReplyAction["kind"]>([
  "drop-reply",
  "replace-reply",
  "edit-reply",
  "lose-reply",
  "reset-at-reply",
  "delay-reply",
]);

/**
 * The server-to-client direction of a proxied connection. It matches each reply to its command, and applies the faults
 * on that reply.
 */
export class ReplyFlow extends Flow {
  constructor(node: Socket, client: Socket, connection: FlowOwner) {
    super(node, client, connection, ReplyFramer);
  }

  override receive(chunk: Buffer): void {
    if (!this.framer.isMidFrame) this.checkFraming();
    super.receive(chunk);
    this.connection.repliesPassed();
  }

  /** Sends the pending proxy-generated replies, unless a server reply is only partly forwarded. */
  insertAnswers(): void {
    while (!this.isInsideFrame) {
      const bytes = this.connection.pendingReplies.takeAnswer();
      if (!bytes) return;
      this.insert(bytes);
    }
  }

  protected note(frame: Frame): void {
    this.match(frame);
  }

  protected applyFaults(frame: Frame): boolean {
    const reply = this.match(frame);
    return reply?.faults === undefined || this.applyAll(reply.faults, frame);
  }

  protected override afterFrame(frame: Frame): void {
    const { pendingReplies } = this.connection;
    for (let bytes = pendingReplies.takeAnswer(); bytes; bytes = pendingReplies.takeAnswer()) {
      this.passOwnAfter(frame, bytes);
    }
  }

  private match(frame: Frame): ReturnType<PendingReplies["match"]> {
    const reply = this.connection.pendingReplies.match(frame);
    if (reply?.requests) this.connection.report(reply.requests, readAnswer(asReceived(frame, reply.faults).bytes));
    this.checkFraming();
    return reply;
  }

  private applyAll(faults: readonly ReplyFault[], frame: Frame): boolean {
    for (const { fault, action } of faults) {
      if (action.kind === "delay-reply" && !fault.isOver) action.onArrival?.();
    }
    let longest: { fault: ReplyFault["fault"]; ms: number } | undefined;
    for (const { fault, action } of faults) {
      // Drop or replace the reply to a command that the proxy itself sent, even if the fault has ended, because the
      // client did not ask for it.
      if (action.kind === "drop-reply") {
        this.replaceFrame(frame);
        return false;
      }
      if (action.kind === "replace-reply") {
        this.replaceFrame(frame);
        this.passOwn(action.bytes);
        return false;
      }
      if (fault.isOver || action.kind === "edit-reply") continue;
      if (action.kind === "delay-reply") {
        if (action.ms >= (longest?.ms ?? 0)) longest = { fault, ms: action.ms };
        continue;
      }
      this.replaceFrame(frame);
      if (action.kind === "lose-reply") this.connection.loseFrom("replies", fault);
      else this.queue.after(() => this.connection.reset());
      return false;
    }
    const received = asReceived(frame, faults);
    if (!longest) return this.passAs(frame, received);
    this.replaceFrame(frame);
    this.passFrameHeld(received, longest.fault, longest.ms);
    return false;
  }

  /** Stops parsing replies once they cannot be matched to commands, as on a replication stream. */
  private checkFraming(): void {
    const { pendingReplies } = this.connection;
    if (pendingReplies.next?.kind === "replication" || pendingReplies.isLost) this.framer.giveUp();
  }
}

/** A summary of a Redis reply, which the proxy reports to its parent process. */
export interface ReplySummary {
  /** When the reply came, monotonic, ns. */
  atNs: bigint;
  /** The first `MAX_TEXTS` strings in the reply, including those of nested arrays. Long strings are cut. */
  texts: readonly string[];
  /** The value of an integer reply, "error" for an error, or "null" for a null or empty array. Otherwise undefined. */
  value?: number | "null" | "error" | undefined;
  /** The text of an error. */
  error?: string | undefined;
}

const LONGEST_TEXT = 1_000;
const MAX_TEXTS = 200;

/** Reads a reply, RESP2 or RESP3. */
export function readAnswer(frame: Buffer): ReplySummary {
  const texts: string[] = [];
  let at = 0;
  while (at < frame.length && texts.length < MAX_TEXTS) {
    const lineEnd = frame.indexOf("\r\n", at);
    if (lineEnd < 0) break;
    const type = String.fromCharCode(frame[at] ?? 0);
    const length = "$=!".includes(type) ? Number(frame.toString("latin1", at + 1, lineEnd)) : -1;
    at = lineEnd + 2;
    if (length < 0) continue;
    texts.push(frame.toString("utf8", at, at + Math.min(length, LONGEST_TEXT)));
    at += length + 2;
  }
  const value = kindOf(frame);
  const error = value === "error" ? (texts[0] ?? frame.toString("utf8", 1, LONGEST_TEXT).trimEnd()) : undefined;
  return { atNs: process.hrtime.bigint(), texts, value, error };
}

function kindOf(frame: Buffer): ReplySummary["value"] {
  const line = frame.toString("latin1", 0, Math.min(frame.length, 24));
  if (/^[-!]/.test(line)) return "error";
  if (/^(_|[$*]-1|[*%~]0)\r/.test(line)) return "null";
  return line.startsWith(":") ? Number.parseInt(line.slice(1), 10) : undefined;
}
