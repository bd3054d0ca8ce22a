import { globMatcher } from "../../../redis/glob.ts";
import { NotSimulatedError } from "../gaps.ts";
import { type Call, fail, failSyntax, parseInteger, parseOptions, parseSigned } from "./command.ts";

/** Picks `count` distinct random items. A negative count allows duplicates, as in SRANDMEMBER. */
export function sample<Item>({ server }: Call, items: readonly Item[], count: number): Item[] {
  if (items.length === 0) return [];
  if (count < -1e7) throw new NotSimulatedError("a reply of more than ten million random members");
  if (count < 0) return Array.from({ length: -count }, () => items[server.random(items.length)]!);
  const rest = [...items];
  return Array.from({ length: Math.min(count, items.length) }, () => {
    const place = server.random(rest.length);
    const item = rest[place]!;
    rest[place] = rest.at(-1)!;
    rest.pop();
    return item;
  });
}

/** Parses `[count [WITHVALUES]]` for HRANDFIELD and similar commands. */
export function parseSample(args: readonly string[], option: string): { count: number | undefined; isPaired: boolean } {
  const count = args[2] === undefined ? undefined : parseSigned(args[2]);
  const isPaired = args.length > 3;
  if (isPaired && (args.length > 4 || args[3]!.toUpperCase() !== option)) failSyntax();
  if (isPaired && Math.abs(count!) >= 2 ** 62) fail("value is out of range");
  return { count, isPaired };
}

/** Redis returns a collection up to this size in one page. */
export const SMALL_COLLECTION = 128;
/**
 * Caps the pages of a SCAN, because each page iterates over all names. Large collections then return more than COUNT
 * per page, which Redis allows.
 */
const MAX_PAGES = 64;

export function parseCursor(text: string): number {
  return /^\d*$/.test(text) && BigInt(text) < 2n ** 64n ? Number(BigInt(text) % 2n ** 32n) : fail("invalid cursor");
}

/**
 * Returns one page of SCAN, HSCAN, SSCAN or ZSCAN. The cursor is a position in the names' hash space, so a name that
 * exists throughout the scan is returned exactly once. As in Redis, a page can be empty before the end.
 * @param from the index of the cursor in `args`
 * @param lengths the command's extra options, with their numbers of values
 */
export function scanPage<Name extends string>(
  args: readonly string[],
  from: number,
  { names, isWhole }: { names: readonly string[]; isWhole: boolean },
  lengths: Record<Name, number>,
) {
  const start = parseCursor(args[from]!);
  const options = parseOptions(args, from + 1, { MATCH: 1, COUNT: 1, ...lengths });
  const count = options.COUNT ? parseInteger(options.COUNT[0]) : 10;
  if (count < 1) failSyntax();
  const end = isWhole ? 2 ** 32 : start + Math.ceil(2 ** 32 * Math.max(count / names.length, 1 / MAX_PAGES));
  const matches = globMatcher(options.MATCH?.[0] ?? "*");
  const page = names.filter((name) => {
    const position = hashOf(name);
    return position >= start && position < end && matches(name);
  });
  return { cursor: end >= 2 ** 32 ? "0" : String(end), page, options };
}

/** Hashes a name with FNV-1a, plus a final mixing step that spreads similar names apart. */
function hashOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) >>> 0;
}
