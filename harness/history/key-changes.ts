import type { CommandDetail } from "../contracts/history.ts";
import { isExpiryOption, isReadOnly, isScript, mayWrite, readTtlMs } from "../redis/commands.ts";

/** The effect of a Redis command on its key, provided that the command's condition (such as NX) is met. */
export type KeyChange =
  | KeyWrite
  /** Deletes the key. With `ifValue`, only if it is a string with that value, and with `unlessValue`, with another. */
  | { kind: "delete"; ifValue?: string | undefined; unlessValue?: string | undefined }
  /** Removes the fields or members that `select` picks. It gets them in the order of a sorted set. */
  | { kind: "remove"; select<One extends Member>(all: One[]): One[]; isByName: boolean }
  /**
   * Sets the TTL, or removes it if null. `onlyIf` is EXPIRE's NX, XX, GT or LT. With `fields`, only those hash fields
   * expire.
   */
  | { kind: "expire"; ttlMs: number | null; onlyIf?: string | undefined; fields?: readonly string[] }
  /** Moves a key. With `keepsSource`, it copies the key, and with `member`, it moves only that member of a set. */
  | { kind: "rename"; from: string; to: string; onlyIf: "absent" | "any"; keepsSource?: boolean; member?: string }
  /**
   * `count` covers INCR and similar commands. A `none` command neither reads nor changes the key, and an `unknown` one
   * may do anything.
   */
  | { kind: "read" | "count" | "flush" | "none" | "unknown" };

interface Member {
  member: string;
  value: string;
}

export interface KeyWrite {
  kind: "write";
  type: "string" | "hash" | "set";
  /** The members written. A string key is modeled as one member named "". A sorted set member's value is its score. */
  members: readonly (readonly [member: string, value: string])[];
  onlyIf: "absent" | "present" | "any";
  /** Set if `onlyIf` must hold for all members on all of these keys, or else nothing is written. */
  allOrNothing?: readonly string[];
  /** A condition on the whole hash, in addition to the one on its fields. */
  onlyIfKey?: "absent" | "present" | "any";
  ifValue?: string | undefined;
  /** Computes the new value from the present one and the given one. Undefined: the member stays as it is. */
  update?(present: string | undefined, given: string): string | undefined;
  /** Undefined: the key keeps its TTL. */
  ttlMs: number | null | undefined;
}

const WITHOUT_CHANGE = /^(TOUCH|WATCH|UNWATCH|MULTI|EXEC|DISCARD)$/;
/** The effect of an invalid command: Redis returns an error and changes nothing. */
const REFUSED: KeyChange = { kind: "none" };

/** Determines how a traced Redis command changes `physicalKey`, which is its first key by default. */
export function keyChangeOf({
  command,
  args,
  serverMs,
  physicalKey,
}: Pick<CommandDetail, "command" | "args" | "serverMs"> & { physicalKey?: string }): KeyChange {
  const [first = "", second = "", third = ""] = args;
  const ttlMs = readTtlMs(command, args, serverMs);
  switch (command) {
    case "SET":
      return readSet(second, args.slice(2), ttlMs);
    case "SETNX":
      return writeString(second, null, "absent");
    case "MSET":
      return readMSet(args, [], physicalKey);
    case "MSETNX":
      return readMSet(args, ["NX"], physicalKey);
    case "MSETEX": {
      const optionsAt = 1 + 2 * Number(first);
      return readMSet(args.slice(1, optionsAt), args.slice(optionsAt), physicalKey, ttlMs);
    }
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
      if (second.toUpperCase() === "IFNE") return { kind: "delete", unlessValue: third };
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
    case "HPERSIST":
      return { kind: "expire", ttlMs: null, fields: splitAtFields(args).fields };
    case "HGETEX": {
      const { options, fields } = splitAtFields(args);
      if (options.length === 0) return { kind: "read" };
      if (options.includes("PERSIST")) return { kind: "expire", ttlMs: null, fields };
      return ttlMs === undefined ? REFUSED : { kind: "expire", ttlMs, fields };
    }
    case "HSETEX":
      return readHSetEx(args, ttlMs);
    case "HSET":
    case "HMSET":
      return writeMembers("hash", pairs(args.slice(1)));
    case "HSETNX":
      return writeMembers("hash", [[second, third]], "absent");
    case "HINCRBY":
    case "HINCRBYFLOAT":
      return writeMembers("hash", [[second, ""]]);
    case "SADD":
      return writeMembers(
        "set",
        args.slice(1).map((member) => [member, ""]),
      );
    case "ZADD":
      return readZAdd(args.slice(1));
    case "ZINCRBY":
      return readZAdd(["INCR", second, third]);
    case "HDEL":
    case "SREM":
    case "ZREM":
      return removeNamed(args.slice(1));
    case "HGETDEL":
      return removeNamed(splitAtFields(args).fields);
    case "ZREMRANGEBYSCORE":
      return removeRange((all) => all.filter(({ value }) => isWithin(readScore(value), second, third)));
    case "ZREMRANGEBYLEX":
      return removeRange((all) => all.filter(({ member }) => isWithinNames(member, second, third)));
    case "ZREMRANGEBYRANK":
      return removeRange((all) => all.slice(Number(second), Number(third) + 1 || undefined));
    case "ZPOPMIN":
    case "ZPOPMAX":
      return pop(command, second);
    case "ZMPOP":
      // With several keys, only the reply says which one lost a member.
      return first === "1" ? pop(third, args[4]) : { kind: "unknown" };
    case "SMOVE":
      return { kind: "rename", from: first, to: second, onlyIf: "any", member: third };
    case "COPY": {
      const options = args.slice(2).map((option) => option.toUpperCase());
      if (options.includes("DB")) return { kind: "unknown" };
      const onlyIf = options.includes("REPLACE") ? "any" : "absent";
      return { kind: "rename", from: first, to: second, onlyIf, keepsSource: true };
    }
    case "RENAME":
    case "RENAMENX":
      return { kind: "rename", from: first, to: second, onlyIf: command === "RENAME" ? "any" : "absent" };
    case "INCR":
    case "INCRBY":
    case "INCRBYFLOAT":
    case "INCREX":
    case "DECR":
    case "DECRBY":
      return { kind: "count" };
    case "FLUSHALL":
    case "FLUSHDB":
      return { kind: "flush" };
    default:
      // EVAL and EXEC count as no-ops, because the commands that they run are traced separately.
      if (isScript(command) || WITHOUT_CHANGE.test(command)) return { kind: "none" };
      if (isReadOnly(command)) return { kind: "read" };
      return { kind: mayWrite(command, first) ? "unknown" : "none" };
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
    else if (option === "IFNE") {
      const unless = options[++at];
      write.update = (present, given) => (present === unless ? undefined : given);
    } else if (isExpiryOption(option)) {
      if (ttlMs === undefined) return REFUSED;
      at++;
    } else if (option !== "GET") return { kind: "unknown" };
  }
  return write;
}

function readMSet(words: readonly string[], options: readonly string[], key = words[0], ttlMs?: number): KeyChange {
  const values = new Map(pairs(words));
  const change = readSet(values.get(key ?? "") ?? "", options, ttlMs);
  return change.kind === "write" ? { ...change, allOrNothing: [...values.keys()] } : change;
}

/** Splits `key option... FIELDS count field...`. */
function splitAtFields([, ...words]: readonly string[]): { options: string[]; fields: string[] } {
  const capitals = words.map((word) => word.toUpperCase());
  const at = capitals.indexOf("FIELDS");
  return { options: capitals.slice(0, at), fields: words.slice(at + 2) };
}

function readHSetEx(args: readonly string[], ttlMs: number | undefined): KeyChange {
  const { options, fields } = splitAtFields(args);
  const readCondition = (prefix: string) =>
    options.includes(`${prefix}NX`) ? "absent" : options.includes(`${prefix}XX`) ? "present" : "any";
  return {
    ...writeMembers("hash", pairs(fields), readCondition("F")),
    allOrNothing: [],
    onlyIfKey: readCondition(""),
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
  const firstScoreAt = words.findIndex((word) => !/^(NX|XX|GT|LT|CH|INCR)$/i.test(word));
  const options = words.slice(0, firstScoreAt).map((word) => word.toUpperCase());
  const members = pairs(words.slice(firstScoreAt)).map(([score, member]) => [member, score] as const);
  const onlyIf = options.includes("NX") ? "absent" : options.includes("XX") ? "present" : "any";
  return {
    ...writeMembers("set", members, onlyIf),
    update(present, given) {
      if (present === undefined) return given;
      const before = readScore(present);
      const after = readScore(given) + (options.includes("INCR") ? before : 0);
      if ((options.includes("GT") && after <= before) || (options.includes("LT") && after >= before)) return undefined;
      return options.includes("INCR") ? String(after) : given;
    },
  };
}

type Removal = Extract<KeyChange, { kind: "remove" }>;

const removeRange = (select: Removal["select"]): Removal => ({ kind: "remove", select, isByName: false });

const removeNamed = (names: readonly string[]): Removal => ({
  kind: "remove",
  select: (all) => all.filter(({ member }) => names.includes(member)),
  isByName: true,
});

/** @param end a word that ends with MIN or MAX */
const pop = (end: string, count?: string): Removal =>
  removeRange((all) => (/MAX$/i.test(end) ? all.toReversed() : all).slice(0, Number(count || 1)));

const readScore = (text: string): number => Number(text.replace("(", "").replace(/inf$/i, "Infinity"));

/** The order of a sorted set: by score, and then by name. */
export const compareMembers = (a: Member, b: Member): number =>
  readScore(a.value) - readScore(b.value) || (a.member < b.member ? -1 : 1);

/**
 * Whether a score is within a Redis score range. A bound is a number, `-inf` or `+inf`, and a leading `(` makes it
 * exclusive.
 */
function isWithin(score: number, from: string, to: string): boolean {
  const [low, high] = [readScore(from), readScore(to)];
  return (from.startsWith("(") ? score > low : score >= low) && (to.startsWith("(") ? score < high : score <= high);
}

/** Whether a name is within a lexicographic range. A bound is `-`, `+`, `[name` or the exclusive `(name`. */
function isWithinNames(name: string, from: string, to: string): boolean {
  const isAbove = from === "-" || from === `[${name}` || (from !== "+" && name > from.slice(1));
  const isBelow = to === "+" || to === `[${name}` || (to !== "-" && name < to.slice(1));
  return isAbove && isBelow;
}
