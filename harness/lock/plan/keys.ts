// The keys of the jobs: one for each job, a few that are equally likely, or a few popular ones among many.
import { integerParser } from "../../core/config/option.ts";
import { parseNumber, UnitError } from "../../core/config/units.ts";
import type { RandomStream } from "../../core/random-stream.ts";

/** The key of rank r is chosen in proportion to 1 / r^exponent. */
interface ZipfKeys {
  count: number;
  exponent: number;
}

/** A parsed `--keys` value. */
export type KeysOption = "per-job" | number | ZipfKeys;

/** Drawing Zipf keys needs a table with one number for each key. */
const MAX_ZIPF_KEYS = 1_000_000;
const MAX_EXPONENT = 10;

/** Parses `per-job`, `8`, `zipf(1000)` or `zipf(1000, exponent=1.2)`. Throws `UnitError`. */
export function parseKeys(text: string): KeysOption {
  if (text.trim() === "per-job") return "per-job";
  if (!/^\s*[a-z]/i.test(text)) return integerParser().parse(text);
  const [, count, written = "1"] = /^\s*zipf\s*\(([^,]+)(?:,\s*exponent\s*=(.+))?\)\s*$/i.exec(text) ?? [];
  if (count === undefined)
    throw new UnitError(`"${text}" is not valid; write per-job, 8, zipf(1000) or zipf(1000, exponent=1.2).`);
  const exponent = parseNumber(written);
  if (exponent <= 0 || exponent > MAX_EXPONENT)
    throw new UnitError(`"${text}": the exponent must be greater than 0, and at most ${MAX_EXPONENT}.`);
  return { count: integerParser({ max: MAX_ZIPF_KEYS }).parse(count), exponent };
}

export const isZipf = (keys: KeysOption): keys is ZipfKeys => typeof keys === "object";

export const countKeys = (keys: KeysOption): number | "per-job" => (isZipf(keys) ? keys.count : keys);

export const formatKeys = (keys: KeysOption): string =>
  isZipf(keys) ? `zipf(${keys.count}, exponent=${keys.exponent})` : String(keys);

/** How many jobs can hold a lock at the same time before the most popular key is always busy. */
export function countParallelKeys(keys: KeysOption): number {
  if (keys === "per-job") return Number.POSITIVE_INFINITY;
  return isZipf(keys) ? cumulativeWeights(keys).at(-1)! : keys;
}

function cumulativeWeights({ count, exponent }: ZipfKeys): Float64Array {
  const weights = new Float64Array(count);
  for (let index = 0; index < count; index += 1) weights[index] = (weights[index - 1] ?? 0) + (index + 1) ** -exponent;
  return weights;
}

/** Returns a function that draws the number of a shared key, from 1. Of Zipf keys, 1 is the most popular. */
export function createKeyDrawer(keys: number | ZipfKeys, random: RandomStream): () => number {
  if (!isZipf(keys)) return () => random.whole(1, keys);
  const weights = cumulativeWeights(keys);
  return () => {
    const drawn = random.float() * weights.at(-1)!;
    let [low, high] = [0, weights.length - 1];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (weights[middle]! > drawn) high = middle;
      else low = middle + 1;
    }
    return low + 1;
  };
}
