// The simulated network for an application's messages, requests and responses. It stores them in `World.mail`.

import { tryParseJson } from "../../core/try-or.ts";
import { show } from "../values.ts";
import { canArrive } from "../world/messages.ts";
import { REGION_IDS } from "../world/region.ts";
import type { World } from "../world/world.ts";
import { listWrittenValues, WRITTEN_VALUE } from "./copy.ts";
import type { Connection, Frame, HttpRequest, HttpResponse } from "./runtime.ts";
import type { MessageId } from "./steps.ts";
import type { StreamedResponse } from "./streamed-response.ts";

/** A client's call to a server method through the `api` proxy, or its HTTP request. */
export interface ApiRequest {
  /** The property path of the server method: `["notes", "push"]` for `api.notes.push()`. */
  path: readonly string[];
  /** Resolves or rejects the client's promise. Undefined once it is settled, or the client has restarted. */
  settle: ((isError: boolean, result: unknown) => void) | undefined;
  /** The number of the message that carries the request. */
  message?: number;
  hasArrived?: boolean;
  isAborted?: boolean;
  /** True if the server threw, or responded with an error status. */
  wasRejected?: boolean;
  http?: HttpRequest;
  /** Set once the server has begun to stream its response. */
  stream?: StreamedResponse;
  /**
   * The file and line that made the request. Recorded only when a failure is rerun for the report, because stack traces
   * are slow.
   */
  place?: string | undefined;
}

export interface MessagePayload {
  kind: "state" | "message" | "request" | "answer" | "error" | "frame";
  body: unknown;
  request?: ApiRequest | undefined;
  /** For a WebSocket frame or a response chunk: its connection, and the source file and line that sent it. */
  connection?: Connection | undefined;
  place?: string | undefined;
  /** The value that failure reports show in place of `body`, if `body` is binary. */
  shown?: unknown;
}

interface MessageEnvelope extends MessagePayload {
  sentIn: number;
  /** A vector clock for causal delivery: for each sender, the last message that this message may depend on. */
  causes: readonly number[];
}

/** Formats a message body for display. JSON text is parsed first, because its escaped quotes are hard to read. */
function formatBody(body: unknown): string {
  if (typeof body !== "string" || !/^\s*[[{]/.test(body)) return show(body);
  const parsed = tryParseJson(body);
  return parsed === undefined ? show(body) : `JSON ${show(parsed)}`;
}

const MAX_BODY_LENGTH = 160;

/** Decodes a message body as UTF-8. Returns undefined for binary data. */
function decodeText(data: string | Uint8Array): string | undefined {
  const text = Buffer.from(data).toString();
  return /[^\P{Cc}\s]|\uFFFD/u.test(text) ? undefined : text;
}

/** Cuts each UUID to its first group of digits, which is enough to recognize it in a counterexample. */
export const shortenUuids = (text: string): string =>
  text.replaceAll(/\b([\da-f]{8})(-[\da-f]{4}){3}-[\da-f]{12}\b/gi, "$1…");

/**
 * Formats an HTTP body or a WebSocket frame for the report. Long text is truncated around the last test value ("v1",
 * "v2", ...) in it.
 */
function formatBytes(data: string | Uint8Array): string {
  const decoded = decodeText(data);
  if (decoded === undefined) return `${data.length} bytes`;
  const text = shortenUuids(decoded);
  if (text.length <= MAX_BODY_LENGTH) return text && show(tryParseJson(text) ?? text);
  const compact = text.replaceAll(/"(\w+)":/g, " $1: ").replaceAll(/\s+/g, " ");
  const written = [...compact.matchAll(WRITTEN_VALUE)].at(-1)?.index ?? 0;
  const earliest = Math.max(0, written - 0.8 * MAX_BODY_LENGTH);
  const rowStart = compact.indexOf("{", earliest);
  const start = earliest > 0 && rowStart >= 0 && rowStart < written ? rowStart : earliest;
  const end = start + MAX_BODY_LENGTH;
  return `${start > 0 ? "..." : ""}${compact.slice(start, end)}${end < compact.length ? "..." : ""}`;
}

/** Formats a request as `POST /sync`. Credentials in its query are hidden. */
export function describeRequestLine({ method, url }: HttpRequest): string {
  const { pathname, search } = new URL(url);
  return `${method} ${shortenUuids(pathname)}${search.replaceAll(/(?<=(token|api_?key|secret|password|auth|signature)=)[^&]*/gi, "***")}`;
}

export const describeRequest = ({ http, path }: ApiRequest): string =>
  http ? describeRequestLine(http) : `${path.join(".")}()`;

function describeFrame(frame: Frame): string {
  if (frame.type === "message") return formatBytes(frame.data);
  return `WebSocket ${frame.type}${frame.type === "open" ? ` ${new URL(frame.request.url).pathname}` : ""}`;
}

const EMPTY_VECTOR_CLOCK: readonly number[] = [];

export class Network {
  private readonly world: World;
  private readonly causes: number[][] = [];
  private lastPayload: MessagePayload | undefined;
  private firstUnexpiredMessage = 0;

  constructor(world: World) {
    this.world = world;
  }

  post(from: number, to: number, payload: MessagePayload, sentIn: number): number {
    const { kind, body, request, shown, connection, place } = payload;
    const { mail } = this.world;
    const { causal } = this.world.capabilities;
    // A broadcast posts the same payload once per receiver. Advance the sender's vector clock only for the first copy.
    if (causal && payload !== this.lastPayload) this.causesAt(from)[from] = mail.count;
    this.lastPayload = payload;
    const causes = causal ? this.causesAt(from).slice() : EMPTY_VECTOR_CLOCK;
    return mail.post(from, 0, to, 0, 0, {
      kind,
      body,
      request,
      shown,
      connection,
      place,
      sentIn,
      causes,
    } satisfies MessageEnvelope);
  }

  open(message: number): MessageEnvelope {
    return this.world.mail.payload[message] as MessageEnvelope;
  }

  listInFlight(): number[] {
    const { inFlight, inFlightCount } = this.world.mail;
    const messages: number[] = [];
    for (let place = 0; place < inFlightCount; place++) messages.push(inFlight[place]!);
    return messages;
  }

  canArrive(message: number): boolean {
    const { mail } = this.world;
    const { causal } = this.world.capabilities;
    if (!canArrive(this.world, message)) return false;
    const { causes, connection } = this.open(message);
    const isEarlierFrame = (other: number) =>
      other < message &&
      mail.to[other] === mail.to[message] &&
      (this.open(other).connection ?? this.open(other).request?.stream) === connection;
    if (connection && this.listInFlight().some(isEarlierFrame)) return false;
    const isCause = (other: number) =>
      other < message &&
      mail.to[other] === mail.to[message] &&
      this.open(other).causes[mail.from[other]!]! <= (causes[mail.from[other]!] ?? -1);
    return !causal || !this.listInFlight().some(isCause);
  }

  /** Whether the application's `network` options allow the test to deliver this kind of message twice. */
  mayRepeat(kind: MessagePayload["kind"]): boolean {
    if (kind === "request") return this.world.adapter.application!.definition.network?.repeatsRequests === true;
    return (kind === "message" || kind === "state") && this.world.capabilities.survivesDuplicates;
  }

  /**
   * Prevents all messages sent so far from being redelivered after a long offline period, because no real network
   * delays a packet for days.
   */
  expireSentMessages(): void {
    this.firstUnexpiredMessage = this.world.mail.count;
  }

  hasExpired(message: number): boolean {
    return message < this.firstUnexpiredMessage;
  }

  noteArrival(message: number): void {
    const { mail } = this.world;
    const { causal } = this.world.capabilities;
    mail.arrivals[message]!++;
    if (!causal) return;
    const known = this.causesAt(mail.to[message]!);
    for (const [from, last = -1] of this.open(message).causes.entries())
      known[from] = Math.max(known[from] ?? -1, last);
  }

  name(message: number): MessageId {
    const { from, to } = this.world.mail;
    const { sentIn } = this.open(message);
    let nth = 0;
    for (let other = message - 1; other >= 0 && this.open(other).sentIn === sentIn; other--) {
      if (from[other] === from[message] && to[other] === to[message]) nth++;
    }
    return { region: REGION_IDS[from[message]!]!, to: REGION_IDS[to[message]!]!, sentIn, nth };
  }

  /**
   * Finds a recorded message. After shrinking or a code change it may not exist, so the oldest undelivered message on
   * its link is used instead.
   */
  find({ region, to, sentIn, nth }: MessageId): number | undefined {
    const { mail } = this.world;
    const isOnLink = (message: number) =>
      REGION_IDS[mail.from[message]!] === region && REGION_IDS[mail.to[message]!] === to;
    for (let message = 0, left = nth; message < mail.count; message++) {
      if (this.open(message).sentIn === sentIn && isOnLink(message) && left-- === 0) return message;
    }
    return this.listInFlight().find(isOnLink);
  }

  /**
   * Describes the delivery or loss of a message, as a step of a counterexample.
   * @param fate whether the message arrives normally (""), as a duplicate or late, or is lost
   */
  describeStep(message: number, from: string, to: string, fate: "" | " again" | " late" | "lost"): string {
    const { kind, body, request, connection, place = request?.place } = this.open(message);
    const where = place ? ` (${place})` : "";
    const isLost = fate === "lost";
    if (connection?.streamOf) {
      const part = `${(body as Frame).type === "message" ? "a chunk" : "the end"} of ${describeRequestLine(connection.streamOf)}`;
      return isLost
        ? `${part} to ${to} is lost, and the response breaks off${where}`
        : `${to} receives ${part}${where}`;
    }
    if (kind === "frame")
      return isLost
        ? `a frame from ${from} to ${to} is lost, and its socket closes${where}`
        : `${to} receives a frame from ${from}${where}`;
    if (!request?.http) {
      const text = isLost
        ? `m${message} from ${from} to ${to} is lost`
        : `${to} receives m${message} from ${from}${fate}`;
      return kind === "request" ? text + where : text;
    }
    const line = describeRequestLine(request.http);
    if (kind === "request")
      return isLost ? `${from}: ${line} is lost${where}` : `${to} receives ${line} from ${from}${fate}${where}`;
    const response = `${line} → ${(body as HttpResponse).status || "the server hangs up"}`;
    return isLost || !request.settle
      ? `${to} never gets the response ${response}${where}`
      : `${to} receives ${response}${where}`;
  }

  /** Describes a message's content for a counterexample, such as `pull(17)`. */
  describe(message: number): string | undefined {
    const { kind, body, request, shown, connection } = this.open(message);
    if (connection?.streamOf && (body as Frame).type === "close") return undefined;
    if (kind === "frame") return describeFrame(body as Frame);
    if (request?.http) return formatBytes((body as HttpRequest | HttpResponse).body) || undefined;
    const method = request?.path.join(".");
    const { transfer } = this.world.adapter.application!;
    if (kind === "state")
      return transfer!.isOpaque ? `the ${transfer!.displayName} for ${show(shown)}` : `the state ${formatBody(body)}`;
    if (kind === "request") return `${method}(${(body as unknown[]).map(formatBody).join(", ")})`;
    if (kind === "error") return `${method}() threw ${body instanceof Error ? body : show(body)}`;
    return kind === "answer"
      ? `${method}() returned${body === undefined ? "" : ` ${formatBody(body)}`}`
      : formatBody(body);
  }

  /** Returns a message's data, with JSON text parsed. Undefined if it has none. */
  readData(message: number): unknown {
    const { kind, body, request } = this.open(message);
    if (kind !== "frame" && !request?.http) return (typeof body === "string" && tryParseJson(body)) || body;
    const { data = "", body: bytes = data } = Object(body);
    const text = decodeText(bytes);
    return text ? (tryParseJson(text) ?? text) : undefined;
  }

  /** Lists the unique test values ("v1", "v2", ...) that a message carries. Returns undefined if its body is binary. */
  listValues(message: number): string[] | undefined {
    const { kind, body, request } = this.open(message);
    // A response delivers no values if its client has stopped waiting, after a timeout or a restart.
    if (kind === "answer" && !request!.settle) return [];
    if (kind !== "frame" && !request?.http) return listWrittenValues(body);
    const { url, data = "", body: bytes = data } = Object(body);
    const text = decodeText(bytes);
    return text === undefined ? undefined : listWrittenValues([url, text]);
  }

  private causesAt(region: number): number[] {
    this.causes[region] ??= [];
    return this.causes[region];
  }
}
