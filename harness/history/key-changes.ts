import type { CommandDetail } from "../contracts/history.ts";

/** What a command does to its key, if the key is in the state that the command asks for. */
export type KeyChange =
  | Write
  /** `ifValue`: only a string with this value. */
  | { kind: "delete"; ifValue?: string | undefined }
  /** Removes the named fields or members, or those whose score lies in a range. */
  | { kind: "remove"; fits(member: string, value: string): boolean; isByName: boolean }
  /** A TTL of null is none. `onlyIf` is the option of EXPIRE. */
  | { kind: "expire"; ttlMs: number | null; onlyIf?: string | undefined }
  | { kind: "rename"; from: string; to: string; onlyIf: "absent" | "any" }
  /** `count`: INCR and its kin. `none`: the command neither reads nor changes the key. `unknown`: it may do anything. */
  | { kind: "read" | "count" | "flush" | "none" | "unknown" };

export interface Write {
  kind: "write";
  type: "string" | "hash" | "set";
  /** A string has the one member "". The value of a member of a sorted set is its score. */
  members: readonly (readonly [member: string, value: string])[];
  onlyIf: "absent" | "present" | "any";
  ifValue?: string | undefined;
  /** Undefined: the key keeps its TTL. */
  ttlMs: number | null | undefined;
}

const READS =
  /^(M?GET|GETRANGE|STRLEN|EXISTS|P?TTL|P?EXPIRETIME|TYPE|DIGEST|H(M?GET|GETALL|EXISTS|LEN|KEYS|VALS|STRLEN|P?TTL|SCAN)|Z(M?SCORE|CARD|COUNT|RANGE|RANGEBY.*|REV.*|RANK|SCAN)|L(LEN|RANGE|INDEX|POS)|S(CARD|MEMBERS|M?ISMEMBER|SCAN)|X(LEN|RANGE|REVRANGE|PENDING))$/;
/** The trace lists the commands that a script or a transaction runs. */
const WITHOUT_CHANGE = /^((EVAL|EVALSHA|FCALL)(_RO)?|TOUCH|WATCH|UNWATCH|MULTI|EXEC|DISCARD)$/;

/** Reads a command of a trace. Its key is the first argument. */
export function keyChangeOf({
  command,
  args,
  serverMs,
}: Pick<CommandDetail, "command" | "args" | "serverMs">): KeyChange {
  const [first = "", second = "", third = ""] = args;
  switch (command) {
    case "SET":
      return readSet(second, args.slice(2), serverMs);
    case "SETNX":
      return writeString(second, null, "absent");
    case "GETSET":
      return writeString(second, null);
    case "PSETEX":
      return writeString(third, Number(second));
    case "SETEX":
      return writeString(third, Number(second) * 1000);
    case "DEL":
    case "UNLINK":
    case "GETDEL":
      return { kind: "delete" };
    case "DELIFEQ":
      return { kind: "delete", ifValue: second };
    case "DELEX":
      if (args.length === 1) return { kind: "delete" };
      return second.toUpperCase() === "IFEQ" ? { kind: "delete", ifValue: third } : { kind: "unknown" };
    case "GETEX":
      if (args.length === 1) return { kind: "read" };
      return { kind: "expire", ttlMs: ttlMsOf(second.toUpperCase(), third, serverMs) ?? null };
    case "PERSIST":
      return { kind: "expire", ttlMs: null };
    case "PEXPIRE":
    case "EXPIRE":
    case "PEXPIREAT":
    case "EXPIREAT": {
      if (!/^-?\d+$/.test(second)) return { kind: "none" };
      const unit = `${command.startsWith("P") ? "PX" : "EX"}${command.endsWith("AT") ? "AT" : ""}`;
      return { kind: "expire", ttlMs: ttlMsOf(unit, second, serverMs)!, onlyIf: third.toUpperCase() };
    }
    case "HSET":
    case "HMSET":
      return writeMembers("hash", pairs(args.slice(1)));
    case "HSETNX":
      return writeMembers("hash", [[second, third]], "absent");
    case "HINCRBY":
      return writeMembers("hash", [[second, ""]]);
    case "SADD":
      return writeMembers(
        "set",
        args.slice(1).map((member) => [member, ""]),
      );
    case "ZADD":
      return readZAdd(args.slice(1));
    case "HDEL":
    case "SREM":
    case "ZREM":
      return { kind: "remove", fits: (member) => args.includes(member, 1), isByName: true };
    case "ZREMRANGEBYSCORE":
      return { kind: "remove", fits: (_, score) => isWithin(Number(score), second, third), isByName: false };
    case "RENAME":
    case "RENAMENX":
      return { kind: "rename", from: first, to: second, onlyIf: command === "RENAME" ? "any" : "absent" };
    case "INCR":
    case "INCRBY":
    case "DECR":
    case "DECRBY":
      return { kind: "count" };
    case "FLUSHALL":
    case "FLUSHDB":
      return { kind: "flush" };
    default:
      return { kind: READS.test(command) ? "read" : WITHOUT_CHANGE.test(command) ? "none" : "unknown" };
  }
}

const writeString = (value: string, ttlMs: Write["ttlMs"], onlyIf: Write["onlyIf"] = "any"): Write => ({
  kind: "write",
  type: "string",
  members: [["", value]],
  onlyIf,
  ttlMs,
});

const writeMembers = (type: Write["type"], members: Write["members"], onlyIf: Write["onlyIf"] = "any"): Write => ({
  kind: "write",
  type,
  members,
  onlyIf,
  ttlMs: undefined,
});

const pairs = (words: readonly string[]): [string, string][] =>
  words.flatMap((word, at) => (at % 2 === 0 ? [[word, words[at + 1] ?? ""] as [string, string]] : []));

/** Undefined: the word is no unit of an expiry. */
function ttlMsOf(unit: string, text: string, serverMs: number): number | undefined {
  if (!/^[PE]X(AT)?$/.test(unit)) return undefined;
  return Number(text) * (unit.startsWith("E") ? 1000 : 1) - (unit.endsWith("AT") ? serverMs : 0);
}

function readSet(value: string, options: readonly string[], serverMs: number): KeyChange {
  const write = writeString(value, null);
  for (let at = 0; at < options.length; at++) {
    const option = options[at]!.toUpperCase();
    if (option === "NX" || option === "XX") write.onlyIf = option === "NX" ? "absent" : "present";
    else if (option === "KEEPTTL") write.ttlMs = undefined;
    else if (option === "IFEQ") [write.onlyIf, write.ifValue] = ["present", options[++at]];
    else if (option !== "GET") {
      const text = options[++at] ?? "";
      write.ttlMs = ttlMsOf(option, text, serverMs);
      if (write.ttlMs === undefined) return { kind: "unknown" };
      // Redis answers with an error.
      if (!/^0*[1-9]\d*$/.test(text)) return { kind: "none" };
    }
  }
  return write;
}

function readZAdd(words: readonly string[]): KeyChange {
  const options = words.filter((word) => /^(NX|XX|GT|LT|CH|INCR)$/i.test(word)).map((word) => word.toUpperCase());
  if (options.some((option) => ["GT", "LT", "INCR"].includes(option))) return { kind: "unknown" };
  const members = pairs(words.slice(options.length)).map(([score, member]) => [member, score] as const);
  return writeMembers("set", members, options.includes("NX") ? "absent" : options.includes("XX") ? "present" : "any");
}

/** A bound is a number, `-inf` or `+inf`. After `(` it is excluded. */
function isWithin(score: number, from: string, to: string): boolean {
  const [low, high] = [from, to].map((bound) => Number(bound.replace("(", "").replace(/inf/i, "Infinity")));
  return (from.startsWith("(") ? score > low! : score >= low!) && (to.startsWith("(") ? score < high! : score <= high!);
}
