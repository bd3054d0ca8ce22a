import type { CommandDetail } from "../contracts/history.ts";
import { isExpiryOption, isScript, readTtlMs } from "../redis/commands.ts";

/** The effect of a Redis command on its key, provided that the command's condition (such as NX) is met. */
export type KeyChange =
  | KeyWrite
  /** Deletes the key. With `ifValue`, only if it is a string with that value. */
  | { kind: "delete"; ifValue?: string | undefined }
  /** Removes the named fields or members, or those whose score lies in a range. */
  | { kind: "remove"; fits(member: string, value: string): boolean; isByName: boolean }
  /**
   * Sets the TTL, or removes it if null. `onlyIf` is EXPIRE's NX, XX, GT or LT. With `fields`, only those hash fields
   * expire.
   */
  | { kind: "expire"; ttlMs: number | null; onlyIf?: string | undefined; fields?: readonly string[] }
  | { kind: "rename"; from: string; to: string; onlyIf: "absent" | "any" }
  /**
   * `count` covers INCR and similar commands. A `none` command neither reads nor changes the key, and an `unknown` one
   * may do anything.
   */
  | { kind: "read" | "count" | "flush" | "none" | "unknown" };

export interface KeyWrite {
  kind: "write";
  type: "string" | "hash" | "set";
  /** The members written. A string key is modeled as one member named "". A sorted set member's value is its score. */
  members: readonly (readonly [member: string, value: string])[];
  onlyIf: "absent" | "present" | "any";
  ifValue?: string | undefined;
  /** Undefined: the key keeps its TTL. */
  ttlMs: number | null | undefined;
}

const READS =
  /^(M?GET|GETRANGE|STRLEN|EXISTS|P?TTL|P?EXPIRETIME|TYPE|DIGEST|H(M?GET|GETALL|EXISTS|LEN|KEYS|VALS|STRLEN|P?TTL|SCAN)|Z(M?SCORE|CARD|COUNT|RANGE|RANGEBY.*|REV.*|RANK|SCAN)|L(LEN|RANGE|INDEX|POS)|S(CARD|MEMBERS|M?ISMEMBER|SCAN)|X(LEN|RANGE|REVRANGE|PENDING))$/;
const WITHOUT_CHANGE = /^(TOUCH|WATCH|UNWATCH|MULTI|EXEC|DISCARD)$/;
/** The effect of an invalid command: Redis returns an error and changes nothing. */
const REFUSED: KeyChange = { kind: "none" };

/** Determines how a traced Redis command changes its key, which is its first argument. */
export function keyChangeOf({
  command,
  args,
  serverMs,
}: Pick<CommandDetail, "command" | "args" | "serverMs">): KeyChange {
  const [first = "", second = "", third = ""] = args;
  const ttlMs = readTtlMs(command, args, serverMs);
  switch (command) {
    case "SET":
      return readSet(second, args.slice(2), ttlMs);
    case "SETNX":
      return writeString(second, null, "absent");
    case "GETSET":
      return writeString(second, null);
    case "PSETEX":
    case "SETEX":
      return ttlMs === undefined ? REFUSED : writeString(third, ttlMs);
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
      if (second.toUpperCase() === "PERSIST") return { kind: "expire", ttlMs: null };
      return ttlMs === undefined ? REFUSED : { kind: "expire", ttlMs };
    case "PERSIST":
      return { kind: "expire", ttlMs: null };
    case "PEXPIRE":
    case "EXPIRE":
    case "PEXPIREAT":
    case "EXPIREAT":
      return ttlMs === undefined ? REFUSED : { kind: "expire", ttlMs, onlyIf: third.toUpperCase() };
    case "HPEXPIRE":
    case "HEXPIRE":
    case "HPEXPIREAT":
    case "HEXPIREAT":
      return ttlMs === undefined
        ? REFUSED
        : { kind: "expire", ttlMs, onlyIf: third.toUpperCase(), fields: splitAtFields(args).fields };
    case "HSETEX":
      return readHSetEx(args, ttlMs);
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
      // EVAL and EXEC count as no-ops, because the commands that they run are traced separately.
      if (isScript(command) || WITHOUT_CHANGE.test(command)) return { kind: "none" };
      return { kind: READS.test(command) ? "read" : "unknown" };
  }
}

const writeString = (value: string, ttlMs: KeyWrite["ttlMs"], onlyIf: KeyWrite["onlyIf"] = "any"): KeyWrite => ({
  kind: "write",
  type: "string",
  members: [["", value]],
  onlyIf,
  ttlMs,
});

const writeMembers = (
  type: KeyWrite["type"],
  members: KeyWrite["members"],
  onlyIf: KeyWrite["onlyIf"] = "any",
): KeyWrite => ({
  kind: "write",
  type,
  members,
  onlyIf,
  ttlMs: undefined,
});

const pairs = (words: readonly string[]): [string, string][] =>
  words.flatMap((word, at) => (at % 2 === 0 ? [[word, words[at + 1] ?? ""] as [string, string]] : []));

function readSet(value: string, options: readonly string[], ttlMs: number | undefined): KeyChange {
  const write = writeString(value, ttlMs ?? null);
  for (let at = 0; at < options.length; at++) {
    const option = options[at]!.toUpperCase();
    if (option === "NX" || option === "XX") write.onlyIf = option === "NX" ? "absent" : "present";
    else if (option === "KEEPTTL") write.ttlMs = undefined;
    else if (option === "IFEQ") [write.onlyIf, write.ifValue] = ["present", options[++at]];
    else if (isExpiryOption(option)) {
      if (ttlMs === undefined) return REFUSED;
      at++;
    } else if (option !== "GET") return { kind: "unknown" };
  }
  return write;
}

/** Splits `key option... FIELDS count field...`. */
function splitAtFields([, ...words]: readonly string[]): { options: string[]; fields: string[] } {
  const capitals = words.map((word) => word.toUpperCase());
  const at = capitals.indexOf("FIELDS");
  return { options: capitals.slice(0, at), fields: words.slice(at + 2) };
}

function readHSetEx(args: readonly string[], ttlMs: number | undefined): KeyChange {
  const { options, fields } = splitAtFields(args);
  // Model HSETEX only for a single field without NX or XX. With several fields its condition covers all of them
  // together, and Valkey's NX and XX apply to the whole key.
  if (fields.length !== 2 || options.includes("NX") || options.includes("XX")) return { kind: "unknown" };
  const onlyIf = options.includes("FNX") ? "absent" : options.includes("FXX") ? "present" : "any";
  return {
    ...writeMembers("hash", pairs(fields), onlyIf),
    ttlMs: options.includes("KEEPTTL") ? undefined : (ttlMs ?? null),
  };
}

/** The fields of a hash that get a TTL of their own. Undefined: the command sets no such TTL. */
export function fieldsWithTtl(change: KeyChange): readonly string[] | undefined {
  if (change.kind === "expire") return change.fields;
  const setsTtl = change.kind === "write" && change.type === "hash" && change.ttlMs !== undefined;
  return setsTtl ? change.members.map(([field]) => field) : undefined;
}

function readZAdd(words: readonly string[]): KeyChange {
  const options = words.filter((word) => /^(NX|XX|GT|LT|CH|INCR)$/i.test(word)).map((word) => word.toUpperCase());
  if (options.some((option) => ["GT", "LT", "INCR"].includes(option))) return { kind: "unknown" };
  const members = pairs(words.slice(options.length)).map(([score, member]) => [member, score] as const);
  return writeMembers("set", members, options.includes("NX") ? "absent" : options.includes("XX") ? "present" : "any");
}

/**
 * Whether a score is within a Redis score range. A bound is a number, `-inf` or `+inf`, and a leading `(` makes it
 * exclusive.
 */
function isWithin(score: number, from: string, to: string): boolean {
  const [low, high] = [from, to].map((bound) => Number(bound.replace("(", "").replace(/inf/i, "Infinity")));
  return (from.startsWith("(") ? score > low! : score >= low!) && (to.startsWith("(") ? score < high! : score <= high!);
}
