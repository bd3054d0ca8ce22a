import { exists, getKeyIndexes, hasFlag } from "@ioredis/commands";
import { tryOr } from "../core/try-or.ts";

// Finds the keys and the TTL among a Redis command's arguments. `history/key-changes.ts` models what commands do to
// keys. Command names are in upper case, and `args` excludes the name.

const SCRIPTS = new Set(["EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO"]);

export const isScript = (command: string): boolean => SCRIPTS.has(command);

const isFlagged = (command: string, flag: string): boolean =>
  exists(command.toLowerCase()) && hasFlag(command.toLowerCase(), flag);

export const isReadOnly = (command: string): boolean => isFlagged(command, "readonly");

/**
 * The subcommands that write. They are listed here because ioredis's command table has flags only for whole commands.
 */
const WRITING_SUBCOMMAND = /^(XGROUP (?!HELP)|FUNCTION (LOAD|DELETE|FLUSH|RESTORE)$)/i;

/** Whether a replica refuses the command. False for scripts, whose writes are known only when they run. */
export const isWrite = (command: string, subcommand = ""): boolean =>
  isFlagged(command, "write") || WRITING_SUBCOMMAND.test(`${command} ${subcommand}`);

/** Whether a command writes, or is too new for ioredis's table to tell, like one from a module. */
export const mayWrite = (command: string, subcommand = ""): boolean =>
  isWrite(command, subcommand) || !exists(command.toLowerCase());

/** The argument that marks Holdfast's own latency PINGs, so that they are not mistaken for the user's commands. */
export const REFERENCE_WORD = "holdfast-reference";

/** A fast path for the commands that locks send most. Their only key is their first argument. */
const ON_FIRST = new Set(["SET", "GET", "PEXPIRE", "DELEX", "DELIFEQ"]);

/**
 * Returns a command's key arguments. For an unknown command, such as one from a module, the first argument is assumed
 * to be the key.
 */
export function findKeys<Word extends string | Buffer>(command: string, args: readonly Word[]): Word[] {
  if (isScript(command)) return args.slice(2, 2 + Math.max(0, Number(String(args[1]))));
  if (ON_FIRST.has(command)) return args.slice(0, 1);
  const name = command.toLowerCase();
  if (!exists(name)) return name === "sentinel" ? [] : args.slice(0, 1);
  // Malformed arguments have no keys. Redis will reject the command.
  return tryOr(() => getKeyIndexes(name, [...args]).flatMap((index) => args[index] ?? []), []);
}

export interface Expiry {
  ms: number;
  /** Whether `ms` is a time since the epoch, as with PXAT, rather than a TTL. */
  isAbsolute: boolean;
}

/** The options of SET and similar commands that give an expiry. */
const UNITS = new Map<string, Expiry>([
  ["EX", { ms: 1_000, isAbsolute: false }],
  ["PX", { ms: 1, isAbsolute: false }],
  ["EXAT", { ms: 1_000, isAbsolute: true }],
  ["PXAT", { ms: 1, isAbsolute: true }],
]);

/** The commands whose second argument is an expiry, with its unit. */
const UNIT_BY_COMMAND = new Map([
  ["SETEX", "EX"],
  ["PSETEX", "PX"],
  ["EXPIRE", "EX"],
  ["PEXPIRE", "PX"],
  ["EXPIREAT", "EXAT"],
  ["PEXPIREAT", "PXAT"],
  ["HEXPIRE", "EX"],
  ["HPEXPIRE", "PX"],
  ["HEXPIREAT", "EXAT"],
  ["HPEXPIREAT", "PXAT"],
]);

/** The commands that take an expiry as an option, with the position of their first option. */
const FIRST_OPTION_AT = new Map([
  ["SET", 2],
  ["GETEX", 1],
  ["HSETEX", 1],
  ["HGETEX", 1],
]);

export const isExpiryOption = (option: string): boolean => UNITS.has(option);

/**
 * Returns the expiry that a command sets. Returns undefined if the command sets none, or if Redis would reject the
 * value.
 */
export function readExpiry(command: string, args: readonly string[]): Expiry | undefined {
  const optionsAt = command === "MSETEX" ? 1 + 2 * Number(args[0]) : FIRST_OPTION_AT.get(command);
  if (optionsAt === undefined) {
    const unit = UNIT_BY_COMMAND.get(command);
    return unit === undefined ? undefined : parseExpiry(command, unit, args[1]);
  }
  for (let at = optionsAt; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (isExpiryOption(option)) return parseExpiry(command, option, args[at + 1]);
    if (option === "FIELDS") break;
    // Skip the value that follows a condition such as IFEQ.
    if (option.startsWith("IF")) at++;
  }
  return undefined;
}

function parseExpiry(command: string, unit: string, text = ""): Expiry | undefined {
  // Only the EXPIRE commands accept a value of 0 or less, which deletes the key.
  if (!/^-?\d+$/.test(text) || (Number(text) <= 0 && !command.includes("EXPIRE"))) return undefined;
  const { ms, isAbsolute } = UNITS.get(unit)!;
  return { ms: Number(text) * ms, isAbsolute };
}

/**
 * The TTL that a command asks for, as `readExpiry` finds it.
 * @param serverMs when the command runs, by the server's clock
 */
export function readTtlMs(command: string, args: readonly string[], serverMs: number): number | undefined {
  const expiry = readExpiry(command, args);
  return expiry && expiry.ms - (expiry.isAbsolute ? serverMs : 0);
}

/** Generalizes a key to a pattern, by replacing each segment that contains a digit with `*`. */
export function keyPattern(key: string): string {
  return key
    .split(/([:/.{}|]+)/)
    .map((part) => (/\d/.test(part) ? "*" : part))
    .join("");
}
