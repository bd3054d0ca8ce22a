import { exists, hasFlag } from "@ioredis/commands";
import { findKeys, isScript, keyPattern } from "../../redis/commands.ts";

export interface Command {
  name: string;
  args: readonly string[];
  keys: readonly string[];
  /** The arguments that may be a job or a part of it. */
  values: readonly string[];
  does: "reads" | "moves" | "removes";
  /** For SQL only: a short form of the statement without its values. */
  kind?: string;
}

/** What a worker asked Redis, and what it got. */
export interface Request {
  /** When Redis replied, in ns since the start of the run. */
  atNs: number;
  /** 0: another client, such as the producer. */
  worker: number;
  incarnation: number;
  /** One command, or all commands of a transaction. Only those with keys. */
  commands: readonly Command[];
  texts: readonly string[];
  /** The reply, if it is a number, null or an error. */
  value?: number | "null" | "error" | undefined;
}

const REMOVING = /^(DEL|UNLINK|LREM|ZREM|SREM|HDEL|XACK|XDEL|LTRIM|ZREMRANGEBYSCORE|GETDEL)$/;
/** Commands that count as reads, although Redis does not list them as such. */
const NEUTRAL = /^(P?EXPIRE(AT)?|PERSIST|XINFO|WATCH)$/;
/** The index of the first argument that may be a job. In other commands, any argument but a number may be a job. */
const FIRST_VALUE: readonly (readonly [RegExp, number])[] = [
  [/^([LR]PUSH|SADD|[SZ]REM|HDEL|HM?GET|HSET(NX)?|HINCRBY|SISMEMBER|LPOS)$/, 1],
  [/^(LREM|SMOVE|ZADD|ZINCRBY)$/, 2],
];

/** Commands that wait in Redis until there is a job. */
export const isBlocking = ({ name }: Command): boolean => /^(B[LRZ].*(POP|MOVE)|XREAD)/.test(name);

/** Reads the commands of a request, except those without keys. A script may use keys that it does not declare. */
export const readCommands = (requests: readonly (readonly string[])[], worker: number): Command[] =>
  requests.map((words) => readCommand(words, worker)).filter(({ name, keys }) => keys.length > 0 || isScript(name));

function readCommand([word = "", ...args]: readonly string[], worker: number): Command {
  const name = word.toUpperCase();
  // A producer may publish jobs to all workers. A worker may publish what it has done, which is ignored.
  if (name === "PUBLISH") {
    const isJob = worker === 0 && args[0] !== "__sentinel__:hello";
    return { name, args, keys: args.slice(0, isJob ? 1 : 0), values: args.slice(1), does: "moves" };
  }
  const keys = findKeys(name, args);
  const from = isScript(name) ? 2 + keys.length : FIRST_VALUE.find(([names]) => names.test(name))?.[1];
  const values = args.filter((arg, index) => (from === undefined ? !/^[\d.]*$/.test(arg) : index >= from));
  const reads = NEUTRAL.test(name) || (exists(name.toLowerCase()) && hasFlag(name.toLowerCase(), "readonly"));
  return { name, args, keys, values, does: reads ? "reads" : REMOVING.test(name) ? "removes" : "moves" };
}

export const onlyReads = ({ commands }: Pick<Request, "commands">): boolean =>
  commands.every(({ does }) => does === "reads");

/** The kind of a request: the names of its commands, and the patterns of their keys. EVAL and EVALSHA are the same. */
export const kindOf = ({ commands }: Pick<Request, "commands">): string =>
  commands
    .map(({ name, keys, kind }) => kind ?? [isScript(name) ? "EVAL" : name, ...keys.map(keyPattern)].join(" "))
    .join("; ");

/** The words of a text: `{"invoice":7}` has `invoice` and `7`. */
export const wordsOf = (text: string): string[] => text.split(/[^\p{L}\p{N}_-]+/u);
