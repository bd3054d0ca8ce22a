import type { CommandDetail, HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import { oncePerObject } from "../../core/collections.ts";

/** What a command does to its key, if the key is in the state that the command asks for. */
export type KeyChange =
  | {
      kind: "write";
      onlyIf: "absent" | "present" | "any";
      /** Only where the key has this value. */
      ifValue?: string | undefined;
      value: string;
      ttlMs: number | null;
      keepsTtl: boolean;
      /** Set if the lease is a part of the value, and Redis keeps the key for longer. `ttlMs` is then the time until its end. */
      leaseEndMs?: number;
    }
  | { kind: "delete"; ifValue?: string }
  /** `onlyFirst`: it gives a TTL only to a key that has none. */
  | { kind: "expire"; ttlMs: number | null; onlyFirst?: boolean }
  | { kind: "flush" }
  /** The key stays as it is. */
  | { kind: "none" };

/** Commands that do not change a string. Scripts are among them: the trace lists the commands that a script calls. */
const WITHOUT_CHANGE = new Set(
  (
    "GET MGET GETRANGE STRLEN EXISTS TTL PTTL EXPIRETIME PEXPIRETIME TYPE TOUCH WATCH UNWATCH MULTI EXEC DISCARD " +
    "EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO"
  ).split(" "),
);

/** A text that is shorter than this may be the same as another one by chance, or a part of it. */
export const MIN_TOKEN_LENGTH = 8;

/** The arguments among which a token can be. A script is no token, and neither is the number of its keys. */
export const valuesOf = ({ command, args }: { command: string; args: readonly string[] }): readonly string[] =>
  /^(EVAL|FCALL)/.test(command) ? args.slice(2) : args;

/**
 * What a command of the trace does. It knows the commands by which a lock can use a string. For other commands it returns
 * undefined: what they do to the key is not known.
 */
export const keyChangeOf = oncePerObject(({ command, args, serverMs }: SentCommand): KeyChange | undefined => {
  const change = readChange(command, args, serverMs);
  if (change?.kind !== "write" || change.keepsTtl) return change;
  const leaseEndMs = endInValue(change, serverMs);
  return leaseEndMs === undefined ? change : { ...change, ttlMs: leaseEndMs - serverMs, leaseEndMs };
});

type SentCommand = Pick<CommandDetail, "command" | "args" | "serverMs">;

/**
 * A time in the value counts as the end of the lease only if it comes this many times sooner than the key's expiry. A
 * later time may be a copy of the expiry itself.
 */
const SOONER = 10;
const DAY_MS = 86_400_000;

/** The time in the value at which the lease ends, ms since the epoch. */
function endInValue({ value, ttlMs }: { value: string; ttlMs: number | null }, serverMs: number): number | undefined {
  const times = (value.match(/(?<!\d)\d{13}(?!\d)/g) ?? []).map(Number);
  return times.find((ms) => ms > serverMs && ms - serverMs < (ttlMs ?? DAY_MS) / SOONER);
}

function readChange(command: string, args: readonly string[], serverMs: number): KeyChange | undefined {
  const [, second = "", third = ""] = args;
  if (WITHOUT_CHANGE.has(command)) return { kind: "none" };
  switch (command) {
    case "SET":
      return readSet(second, args.slice(2), serverMs);
    case "SETNX":
      return { kind: "write", onlyIf: "absent", value: second, ttlMs: null, keepsTtl: false };
    case "GETSET":
      return { kind: "write", onlyIf: "any", value: second, ttlMs: null, keepsTtl: false };
    case "PSETEX":
      return { kind: "write", onlyIf: "any", value: third, ttlMs: Number(second), keepsTtl: false };
    case "SETEX":
      return { kind: "write", onlyIf: "any", value: third, ttlMs: Number(second) * 1000, keepsTtl: false };
    case "DEL":
    case "UNLINK":
    case "GETDEL":
      return { kind: "delete" };
    case "DELIFEQ":
      return { kind: "delete", ifValue: second };
    case "DELEX":
      if (args.length === 1) return { kind: "delete" };
      return second.toUpperCase() === "IFEQ" ? { kind: "delete", ifValue: third } : undefined;
    case "GETEX":
      return readGetEx(second.toUpperCase(), Number(third), serverMs);
    case "PEXPIRE":
      return expiry(Number(second), third);
    case "EXPIRE":
      return expiry(Number(second) * 1000, third);
    case "PEXPIREAT":
      return expiry(Number(second) - serverMs, third);
    case "EXPIREAT":
      return expiry(Number(second) * 1000 - serverMs, third);
    case "PERSIST":
      return { kind: "expire", ttlMs: null };
    case "FLUSHALL":
    case "FLUSHDB":
      return { kind: "flush" };
    default:
      return undefined;
  }
}

/** Commands that read a hash, a list or a set. */
const OTHER_READS =
  /^(H(GET|MGET|GETALL|EXISTS|LEN|KEYS|VALS|STRLEN|PTTL|TTL)|Z(SCORE|MSCORE|CARD|COUNT|RANGE.*|REV.*|RANK)|L(LEN|RANGE|INDEX|POS)|S(CARD|MEMBERS|ISMEMBER|MISMEMBER)|XLEN|XRANGE)$/;

/** Does the command change its key? */
export function isChange({ detail }: Pick<HistoryEvent, "detail">): boolean {
  if (detail?.kind !== "command" || detail.client === "fault") return false;
  const sent = detail as CommandDetail;
  const change = keyChangeOf(sent);
  return change ? change.kind !== "none" : !OTHER_READS.test(sent.command);
}

/** Does the command change a hash, a list or a set? */
export function isCollectionChange(event: HistoryEvent): boolean {
  return isChange(event) && keyChangeOf(event.detail as CommandDetail) === undefined;
}

const expiry = (ttlMs: number, option: string): KeyChange =>
  option.toUpperCase() === "NX" ? { kind: "expire", ttlMs, onlyFirst: true } : { kind: "expire", ttlMs };

/** Does the command only ask for a free key, as SET NX does? */
export function isTry({ detail }: HistoryEvent): boolean {
  return writeOf(detail as TraceDetail | undefined)?.onlyIf === "absent";
}

/** The write that a line of the trace asks for, if any. */
export function writeOf(detail: TraceDetail | undefined): Extract<KeyChange, { kind: "write" }> | undefined {
  if (detail?.kind !== "command") return undefined;
  const change = keyChangeOf(detail);
  return change?.kind === "write" ? change : undefined;
}

/** The TTL that a recorded command gives a key, ms. Redis deletes the key if it is 0 or less. Undefined: the command gives none. */
export function ttlOf({ detail }: HistoryEvent): number | undefined {
  const change = keyChangeOf(detail as CommandDetail);
  if (change?.kind === "write" && change.keepsTtl) return undefined;
  return change?.kind === "write" || change?.kind === "expire" ? (change.ttlMs ?? undefined) : undefined;
}

/** Redis writes nothing if the expiry is not a whole number above 0. */
function isRefused(options: readonly string[]): boolean {
  return options.some(
    (option, position) => /^(PX|EX)(AT)?$/i.test(option) && !/^0*[1-9]\d*$/.test(options[position + 1] ?? ""),
  );
}

function readGetEx(option: string, number: number, serverMs: number): KeyChange {
  const ttlMs = { PX: number, EX: number * 1000, PXAT: number - serverMs, EXAT: number * 1000 - serverMs }[option];
  if (ttlMs !== undefined) return { kind: "expire", ttlMs };
  return option === "PERSIST" ? { kind: "expire", ttlMs: null } : { kind: "none" };
}

function readSet(value: string, options: readonly string[], serverMs: number): KeyChange | undefined {
  if (isRefused(options)) return { kind: "none" };
  let ifValue: string | undefined;
  let onlyIf: "absent" | "present" | "any" = "any";
  let ttlMs: number | null = null;
  let keepsTtl = false;
  for (const [position, option] of options.entries()) {
    const number = Number(options[position + 1]);
    switch (option.toUpperCase()) {
      case "NX":
        onlyIf = "absent";
        break;
      case "XX":
        onlyIf = "present";
        break;
      case "PX":
        ttlMs = number;
        break;
      case "EX":
        ttlMs = number * 1000;
        break;
      case "PXAT":
        ttlMs = number - serverMs;
        break;
      case "EXAT":
        ttlMs = number * 1000 - serverMs;
        break;
      case "KEEPTTL":
        keepsTtl = true;
        break;
      case "IFEQ":
        ifValue = options[position + 1];
        break;
      case "IFNE":
      case "IFDEQ":
      case "IFDNE":
        return undefined;
    }
  }
  return { kind: "write", onlyIf, value, ttlMs, keepsTtl, ifValue };
}
