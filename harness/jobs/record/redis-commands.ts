import { exists, hasFlag } from "@ioredis/commands";
import { findKeys, isScript, keyPattern } from "../../redis/commands.ts";

export interface Command {
  name: string;
  args: readonly string[];
  keys: readonly string[];
  /** The command's arguments that may contain a job's payload or id. */
  values: readonly string[];
  does: "reads" | "moves" | "removes";
  /** For SQL only: a short form of the statement without its values. */
  kind?: string;
}

/** A command or transaction that a client sent to Redis, with its reply. */
export interface Request {
  /** When Redis replied, in ns since the start of the run. */
  atNs: number;
  /** The worker that sent the request, or 0 for another client, such as the producer. */
  worker: number;
  incarnation: number;
  /** The request's command, or all commands of its transaction. Commands without keys are omitted. */
  commands: readonly Command[];
  texts: readonly string[];
  /** The reply, if it is a number, null or an error. */
  value?: number | "null" | "error" | undefined;
}

const DELETE_COMMAND = /^(DEL|UNLINK|LREM|ZREM|SREM|HDEL|XACK|XDEL|LTRIM|ZREMRANGEBYSCORE|GETDEL)$/;
/** Commands that count as reads, although Redis does not list them as such. */
const READ_LIKE_COMMAND = /^(P?EXPIRE(AT)?|PERSIST|XINFO|WATCH)$/;
/**
 * For each group of commands, the index of the first argument that may contain a job. In other commands, any
 * non-numeric argument may.
 */
const PAYLOAD_ARG_INDEX_BY_COMMAND: readonly (readonly [RegExp, number])[] = [
  [/^([LR]PUSH|SADD|[SZ]REM|HDEL|HM?GET|HSET(NX)?|HINCRBY|SISMEMBER|LPOS)$/, 1],
  [/^(LREM|SMOVE|ZADD|ZINCRBY)$/, 2],
];

export const isBlocking = ({ name }: Command): boolean => /^(B[LRZ].*(POP|MOVE)|XREAD)/.test(name);

/**
 * Parses a request's commands, and drops those without keys. Scripts are kept, because they may use undeclared keys.
 */
export const readCommands = (requests: readonly (readonly string[])[], worker: number): Command[] =>
  requests.map((words) => readCommand(words, worker)).filter(({ name, keys }) => keys.length > 0 || isScript(name));

function readCommand([word = "", ...args]: readonly string[], worker: number): Command {
  const name = word.toUpperCase();
  // Treat PUBLISH as enqueuing a job only if the producer sent it. Workers publish status updates, which are ignored.
  if (name === "PUBLISH") {
    const isJob = worker === 0 && args[0] !== "__sentinel__:hello";
    return { name, args, keys: args.slice(0, isJob ? 1 : 0), values: args.slice(1), does: "moves" };
  }
  const keys = findKeys(name, args);
  const from = isScript(name) ? 2 + keys.length : PAYLOAD_ARG_INDEX_BY_COMMAND.find(([names]) => names.test(name))?.[1];
  const values = args.filter((arg, index) => (from === undefined ? !/^[\d.]*$/.test(arg) : index >= from));
  const reads = READ_LIKE_COMMAND.test(name) || (exists(name.toLowerCase()) && hasFlag(name.toLowerCase(), "readonly"));
  return { name, args, keys, values, does: reads ? "reads" : DELETE_COMMAND.test(name) ? "removes" : "moves" };
}

export const onlyReads = ({ commands }: Pick<Request, "commands">): boolean =>
  commands.every(({ does }) => does === "reads");

/**
 * Normalizes a request to its command names and key patterns, such as `SET lock:*`, so that similar requests compare
 * equal. EVALSHA becomes EVAL.
 */
export const kindOf = ({ commands }: Pick<Request, "commands">): string =>
  commands
    .map(({ name, keys, kind }) => kind ?? [isScript(name) ? "EVAL" : name, ...keys.map(keyPattern)].join(" "))
    .join("; ");

/** Splits a text into words: `{"invoice":7}` gives `invoice` and `7`. */
export const wordsOf = (text: string): string[] => text.split(/[^\p{L}\p{N}_-]+/u);
