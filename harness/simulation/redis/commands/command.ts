import { hasFlag } from "@ioredis/commands";
import type { Keyspace } from "../keyspace.ts";
import { ErrorReply, type Reply } from "../resp.ts";

/** The arguments of a command, and the state that it may read and change. */
export interface Call {
  /** The command's name comes first, as it was sent. */
  args: readonly string[];
  db: Keyspace;
  /** The server's clock when the command began, whole ms. It stands still while a command or script runs. */
  nowMs: number;
}

export interface Command {
  /** How many arguments, with the name; -2: two or more. */
  arity: number;
  run(call: Call): Reply | Wait;
}

/** The result of a blocking command that has to wait. */
export class Wait {
  /** The keys that the command waits for. Empty: it waits for another condition, see `RedisModel.retryWaits`. */
  readonly keys: readonly string[];
  /** 0: for ever. */
  readonly timeoutMs: number;
  /** Called after each change of one of the keys. Undefined: the command goes on waiting. */
  readonly retry: (nowMs: number) => Reply | undefined;
  /** The reply when the time is over. */
  otherwise: Reply;

  constructor(options: Pick<Wait, "keys" | "timeoutMs" | "retry" | "otherwise">) {
    this.keys = options.keys;
    this.timeoutMs = options.timeoutMs;
    this.retry = options.retry;
    this.otherwise = options.otherwise;
  }
}

/** The name of a command in lower case. Only for XGROUP, it includes the subcommand: `xgroup create`. */
export function fullNameOf(words: readonly string[]): string {
  const name = (words[0] ?? "").toLowerCase();
  return name === "xgroup" ? `xgroup ${(words[1] ?? "").toLowerCase()}` : name;
}

/** `write`: the command may change data. `denyoom`: it may need more memory, and is refused when there is none. */
export function commandHasFlag(fullName: string, flag: "write" | "denyoom"): boolean {
  // The list of commands has no flags of subcommands.
  if (fullName.startsWith("xgroup ")) return flag === "write" || !/destroy|delconsumer/.test(fullName);
  // The list is of Redis 8. Redis 7 lets a client subscribe without free memory.
  if (fullName.endsWith("subscribe")) return false;
  return hasFlag(fullName, flag);
}

export const READ_ONLY = "READONLY You can't write against a read only replica.";

const GREATEST = 2n ** 63n - 1n;
const LOWEST = -(2n ** 63n);

export const syntaxError = () => new ErrorReply("ERR syntax error");
const notAnInteger = () => new ErrorReply("ERR value is not an integer or out of range");

/**
 * A whole number of 64 bits, exactly as Redis reads one: no plus sign, no zero in front, no spaces.
 * @throws ErrorReply as Redis answers it
 */
export function parseBigInteger(text: string | undefined): bigint {
  if (text === undefined) throw syntaxError();
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) throw notAnInteger();
  const value = BigInt(text);
  if (value > GREATEST || value < LOWEST) throw notAnInteger();
  return value;
}

/** Like `parseBigInteger`, but returns a number. Above 2^53, the last digits are lost. */
export const parseInteger = (text: string | undefined): number => Number(parseBigInteger(text));

export function parsePositiveCount(text: string): number {
  const isPositive = /^(0|[1-9]\d{0,18})$/.test(text);
  if (!isPositive) throw new ErrorReply("ERR value is out of range, must be positive");
  return Number(text);
}

const FLOAT = /^[+-]?(inf(inity)?|(\d+\.?\d*|\.\d+)(e[+-]?\d+)?)$/i;

/** Parses a floating-point number as the C library does. Undefined: the text is not a number. */
export function parseFloatOf(text: string): number | undefined {
  if (!FLOAT.test(text)) return undefined;
  if (/inf/i.test(text)) return text.startsWith("-") ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  return Number(text);
}

/** Converts a range of Redis, in which -1 is the last element, to the arguments of `slice`. */
export function sliceOf(length: number, start: number, stop: number): [from: number, to: number] {
  const from = Math.max(0, start < 0 ? length + start : start);
  const last = stop < 0 ? length + stop : Math.min(stop, length - 1);
  return from > last ? [0, 0] : [from, last + 1];
}
