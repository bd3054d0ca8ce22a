import { uniformFloat64 } from "pure-rand/distribution/uniformFloat64";
import { uniformInt } from "pure-rand/distribution/uniformInt";
import { xoroshiro128plus } from "pure-rand/generator/xoroshiro128plus";

/** Pseudo-random numbers that depend only on a seed and a purpose. */
export interface RandomStream {
  /** Returns a random number x with 0 <= x < 1. */
  float(): number;
  /** Returns a random integer from `least` to `most`, inclusive. */
  whole(least: number, most: number): number;
  /** Picks an item uniformly. Throws if the list is empty. */
  pick<Item>(items: readonly Item[]): Item;
}

/**
 * Creates an independent random stream for each purpose and round, so that changing a plan's faults does not change its
 * job arrival times.
 */
export function randomStream(seed: number, ...purpose: readonly (string | number)[]): RandomStream {
  const generator = xoroshiro128plus(mix(seed, purpose.join("/")));
  return {
    float: () => uniformFloat64(generator),
    whole: (least, most) => uniformInt(generator, least, most),
    pick(items) {
      if (items.length === 0) throw new RangeError("Nothing to pick from");
      return items[uniformInt(generator, 0, items.length - 1)] as (typeof items)[number];
    },
  };
}

/**
 * The hash FNV-1a of the text, then the finalizer of MurmurHash3. So neighbouring seeds give very different numbers.
 */
function mix(seed: number, text: string): number {
  let hash = 0x811c9dc5 ^ seed;
  for (let index = 0; index < text.length; index += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

/**
 * Random numbers for schedules: sfc32 (Chris Doty-Humphrey, PractRand). The seed and the index have 53 bits each. So
 * any schedule of a campaign can be made without the earlier schedules. For speed, the generator allocates nothing.
 */
export class Random {
  private a = 0;
  private b = 0;
  private c = 0;
  private counter = 1;

  seed(seed: number, index: number): this {
    this.a = seed | 0;
    this.b = index | 0;
    this.c = Math.floor(seed / 2 ** 32) | 0;
    this.counter = Math.floor(index / 2 ** 32) | 0;
    for (let round = 0; round < 12; round++) this.next();
    return this;
  }

  /** 32 random bits, as a signed integer. */
  next(): number {
    const t = (this.a + this.b + this.counter) | 0;
    this.counter = (this.counter + 1) | 0;
    this.a = this.b ^ (this.b >>> 9);
    this.b = (this.c + (this.c << 3)) | 0;
    this.c = (((this.c << 21) | (this.c >>> 11)) + t) | 0;
    return t;
  }

  /** Returns a random integer n with 0 <= n < limit. Use it only for small limits. */
  below(limit: number): number {
    return (this.next() >>> 0) % limit;
  }

  /** Returns a random number x with 0 <= x < 1, with 32 bits of precision. */
  fraction(): number {
    return (this.next() >>> 0) / 2 ** 32;
  }
}
