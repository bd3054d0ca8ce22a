import { exists, hasFlag } from "@ioredis/commands";
import { ErrorReply, NULL_ARRAY, type Reply } from "../../../redis/resp.ts";
import { type Keyspace, typeOf } from "../keyspace.ts";

/** The arguments of a command, and the state that it may read and change. */
export interface Call {
  /** The command's name, exactly as the client sent it, followed by its arguments. */
  args: readonly string[];
  /** The first argument, which is the key of most commands. */
  key: string;
  db: Keyspace;
  /**
   * The server's time when the command began, in whole ms. As in Redis, it does not advance during a command or script.
   */
  nowMs: number;
  server: {
    /** Returns a pseudo-random integer below `limit`. The sequence is fixed, so that simulations are reproducible. */
    random(limit: number): number;
    /** Returns a configuration value, as CONFIG GET would. */
    setting(name: string): string;
  };
}

/** A row of the command table. A subcommand has a row of its own, such as `xgroup create`. */
export interface Command {
  /** The number of arguments, including the command name. A negative arity is a minimum: -2 means two or more. */
  arity: number;
  run(call: Call): Reply | Wait;
}

/** The result of a blocking command that has to wait. */
export class Wait {
  /**
   * The keys that the command is blocked on. Empty if it waits for another condition, as WAIT does. See
   * `RedisModel.retryWaits`.
   */
  readonly keys: readonly string[];
  /** How long the command blocks. 0 means forever. */
  readonly timeoutMs: number;
  /** Called after each change to one of the keys. Returns undefined if the command must keep waiting. */
  readonly retry: (nowMs: number, key: string) => Reply | undefined;
  /** The reply when the blocking command times out. */
  otherwise: Reply;
  /** The reply inside MULTI, where commands never block. Defaults to the timeout reply. */
  inTransaction?: Reply | undefined;

  constructor(options: Pick<Wait, "keys" | "timeoutMs" | "retry" | "otherwise" | "inTransaction">) {
    this.keys = options.keys;
    this.timeoutMs = options.timeoutMs;
    this.retry = options.retry;
    this.otherwise = options.otherwise;
    this.inTransaction = options.inTransaction;
  }
}

/** Tries `take` on each key in order, and returns the first reply, or undefined if all keys are empty. */
export function takeFirst(keys: readonly string[], take: (key: string) => Reply | undefined): Reply | undefined {
  for (const key of keys) {
    const reply = take(key);
    if (reply !== undefined) return reply;
  }
  return undefined;
}

/**
 * Implements a blocking pop: takes from the first non-empty key, or blocks until one of the keys holds a value of
 * `type`.
 */
export function takeOrWait(
  db: Keyspace,
  {
    type,
    keys,
    timeout,
    inTransaction,
  }: { type: string; keys: readonly string[]; timeout: string; inTransaction?: Reply },
  take: (key: string) => Reply | undefined,
): Reply | Wait {
  const seconds = parseFloatOf(timeout);
  if (seconds === undefined) fail("timeout is not a float or out of range");
  if (seconds < 0) fail("timeout is negative");
  if (seconds * 1000 >= 2 ** 63) fail("timeout is out of range");
  const retry = (_: number, key: string) => (typeOf(db.get(key)) === type ? take(key) : undefined);
  const timeoutMs = Math.ceil(seconds * 1000);
  return takeFirst(keys, take) ?? new Wait({ keys, timeoutMs, retry, otherwise: NULL_ARRAY, inTransaction });
}

/** The flags of subcommands and Valkey commands, which are missing from ioredis's command table. */
const OTHER_FLAGS = {
  write: /^(xgroup |function (load|restore|delete|flush)|delifeq)/,
  denyoom: /^(xgroup create|function (load|restore))/,
  noscript: /^(client|config|function|script) /,
  loading: /^(client|command|config|pubsub) /,
};

/**
 * Whether a Redis command has a flag:
 * - `write`: it may change data.
 * - `denyoom`: it may need more memory, and is refused when there is none.
 * - `noscript`: scripts may not call it.
 * - `loading`: it is allowed while the server loads its data.
 * @param fullName the command's name in lower case, with any subcommand
 */
export function commandHasFlag(fullName: string, flag: keyof typeof OTHER_FLAGS): boolean {
  // ioredis's command table describes Redis 8. Redis 7, which is simulated here, allows subscribing when out of memory.
  if (flag === "denyoom" && fullName.endsWith("subscribe")) return false;
  return exists(fullName) ? hasFlag(fullName, flag) : OTHER_FLAGS[flag].test(fullName);
}

/** Ends the command with an error of the kind ERR. */
export function fail(message: string): never {
  throw new ErrorReply(`ERR ${message}`);
}

export function failSyntax(): never {
  fail("syntax error");
}

export function failArity(args: readonly string[]): never {
  fail(`wrong number of arguments for '${args[0]!.toLowerCase()}' command`);
}

/**
 * Parses the options from `args[from]` on, in any order and letter case. If an option is repeated, the last one wins.
 * @param lengths the name of each option, and how many values follow it
 */
export function parseOptions<Name extends string>(
  args: readonly string[],
  from: number,
  lengths: Readonly<Record<Name, number>>,
  refuse: (option: string) => never = failSyntax,
): Partial<Record<Name, readonly string[]>> {
  const options: Partial<Record<Name, readonly string[]>> = {};
  for (let at = from; at < args.length; at++) {
    const name = args[at]!.toUpperCase() as Name;
    const length: number | undefined = lengths[name];
    if (length === undefined || at + length >= args.length) refuse(args[at]!);
    options[name] = args.slice(at + 1, at + 1 + length);
    at += length;
  }
  return options;
}

/** Matches `text` case-insensitively against `choices`, and throws a syntax error if none matches. */
export function parseChoice<Word extends string>(text: string | undefined, ...choices: Word[]): Word {
  return choices.find((choice) => choice === text?.toUpperCase()) ?? failSyntax();
}

const NOT_AN_INTEGER = "value is not an integer or out of range";

/** Parses a 64-bit integer as strictly as Redis does: no plus sign, no leading zero and no spaces. */
export function parseBigInteger(text: string | undefined, error = NOT_AN_INTEGER): bigint {
  if (text === undefined) failSyntax();
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) fail(error);
  const value = BigInt(text);
  return value === BigInt.asIntN(64, value) ? value : fail(error);
}

/** Like `parseBigInteger`, but returns a number. Above 2^53, the last digits are lost. */
export const parseInteger = (text: string | undefined, error?: string): number =>
  text !== undefined && /^[1-9]\d{0,14}$/.test(text) ? Number(text) : Number(parseBigInteger(text, error));

export function parseAtLeast(lowest: number, text: string | undefined, error: string): number {
  const value = parseInteger(text, error);
  return value < lowest ? fail(error) : value;
}

export const parseCount = (text: string): number => parseAtLeast(0, text, "value is out of range, must be positive");

/** Parses an integer whose sign selects a direction or mode. Redis negates such values, so it rejects -2^63. */
export function parseSigned(text: string | undefined): number {
  if (text === "-9223372036854775808")
    fail("value is out of range, value must between -9223372036854775807 and 9223372036854775807");
  return parseInteger(text);
}

/** Parses a floating-point number as the C library does. Returns undefined if the text is not a number. */
export function parseFloatOf(text: string): number | undefined {
  if (/^[+-]?inf(inity)?$/i.test(text))
    return text.startsWith("-") ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  const value = /^([+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|0x[\da-f]+)$/i.test(text) ? Number(text) : Number.NaN;
  return Number.isFinite(value) ? value : undefined;
}

/** Parses `numkeys key… LEFT|RIGHT [COUNT count]` for LMPOP and similar commands, starting at `args[from]`. */
export function parseMultiPop<End extends string>(args: readonly string[], from: number, ...ends: End[]) {
  const next = from + 1 + parseAtLeast(1, args[from], "numkeys should be greater than 0");
  const end = parseChoice(args[next], ...ends);
  const { COUNT } = parseOptions(args.slice(0, next + 3), next + 1, { COUNT: 1 });
  const count = COUNT ? parseAtLeast(1, COUNT[0], "count should be greater than 0") : 1;
  if (args.length > next + 3) failSyntax();
  return { keys: args.slice(from + 1, next), end, count };
}

/** Converts an inclusive Redis index range, in which -1 is the last element, to the arguments of `slice`. */
export function sliceOf(length: number, start: number, stop: number): [from: number, to: number] {
  const from = Math.max(0, start < 0 ? length + start : start);
  const last = stop < 0 ? length + stop : Math.min(stop, length - 1);
  return from > last ? [0, 0] : [from, last + 1];
}

/** Groups a flat list of alternating names and values into pairs. */
export const pairsOf = (flat: readonly string[]): [string, string][] =>
  Array.from({ length: flat.length >> 1 }, (_, at) => [flat[2 * at]!, flat[2 * at + 1]!]);
