// Defines the alphabet of the exhaustive search: the finite set of events with which a schedule can be extended.

import { type KeyPool, POOL_COUNT } from "../schedule/key-pool.ts";
import { CLOCK_STEPS_MS, type EventKind, KIND } from "../schedule/schedule.ts";
import { THROUGH_CODEC } from "../world/events.ts";
import type { PreparedAdapter } from "../world/replica.ts";

/**
 * The network's state after a schedule's last event. The exhaustive search uses it to list the events that can come
 * next.
 */
export interface NetworkSnapshot {
  readonly inFlight: readonly number[];
  readonly past: readonly number[];
  readonly from: readonly number[];
  readonly to: readonly number[];
  readonly arrivals: readonly number[];
  /** The total number of messages sent so far. */
  readonly count: number;
  /** The partitioned links as pairs of region indexes, in the order in which a `heal` event indexes them. */
  readonly cuts: readonly (readonly [number, number])[];
}

/** A possible next event of a schedule, with the regions and the message that it touches. */
export interface CandidateEvent {
  readonly event: readonly [number, number, number, number];
  /**
   * Encodes the event's kind and variant, but not its regions or message, so that events can be compared after renaming
   * regions.
   */
  readonly action: number;
  /** The index of the region in which the event happens. */
  readonly region: number;
  /** The index of a second region that the event involves, such as a message's receiver, or -1. */
  readonly mentions: number;
  /** The number of the message that the event delivers, forwards or drops, or -1. */
  readonly message: number;
  /**
   * True if the event affects other regions immediately, as a partition does, so that it cannot be reordered with their
   * events.
   */
  readonly isGlobal: boolean;
}

/**
 * Which events the exhaustive search combines.
 * - `standard`: one key and element per field, increments by 1, clock jumps in both directions within and beyond the
 *   drift limit, the
 * first message encoding with and without serialization, restarts, garbage collection, deliveries, duplicates and
 * forwarding.
 * - `full`: also a second key and element, decrements, deletions, every encoding, message loss, total data loss and
 *   partitions.
 */
export type AlphabetSize = "standard" | "full";

const CLOCK_STEPS: readonly number[] = [1_000, -1_000, 120_000, -120_000].map((step) => CLOCK_STEPS_MS.indexOf(step));

/**
 * Selects the subset of keys (key pool) that an exhaustive search uses: the smallest in `standard` mode, and the
 * largest one without edge-case keys in `full` mode.
 */
export function poolOf(poolNumber: (number: number) => KeyPool, size: AlphabetSize): number {
  if (size === "standard") return 0;
  let best = 0;
  // Consider only every fourth pool, because those avoid edge-case keys and elements (see `isOrdinary` in key-pool.ts).
  for (let number = 1; number < POOL_COUNT / 2; number += 4) {
    if (poolNumber(number).cells.length > poolNumber(best).cells.length) best = number;
  }
  return best;
}

export interface Alphabet {
  size: AlphabetSize;
  regions: number;
  can: ReadonlySet<EventKind>;
  /** True if the CRDT's operations access state shared between regions, so that their order across regions matters. */
  coordinates: boolean;
}

/** Lists the events that are possible in every state, because they depend on no existing message or partition. */
export function listUnconditionalEvents(
  adapter: PreparedAdapter,
  pool: KeyPool,
  { size, regions, can, coordinates }: Alphabet,
): CandidateEvent[] {
  const candidates: CandidateEvent[] = [];
  const full = size === "full";
  const put = (region: number, event: CandidateEvent["event"], variant = 0, mentions = -1, isGlobal = false) =>
    candidates.push({ event, action: event[0] * 0x10000 + variant, region, mentions, message: -1, isGlobal });
  const encodings = full ? adapter.encodings : adapter.encodings.slice(0, 1);
  for (let region = 0; region < regions; region++) {
    for (const [template, { choice, to, variant }] of operations(pool, region, regions, full)) {
      put(region, [KIND.operation, region, template, choice], template * 0x100 + variant, to, coordinates);
    }
    for (const step of CLOCK_STEPS) put(region, [KIND.clock, region, step, 0], step);
    for (const [encoding, { kind }] of encodings.entries()) {
      const peers = kind === "operations" ? 1 : regions - 1;
      for (let peer = 0; peer < peers; peer++) {
        const to = kind === "operations" ? -1 : (region + 1 + peer) % regions;
        put(region, [KIND.send, region, peer, encoding], encoding, to);
        if (adapter.codec === undefined) continue;
        put(region, [KIND.send, region, throughCodec(peer, peers), encoding], encoding + 0x100, to);
      }
    }
    put(region, [KIND.restart, region, 0, 0]);
    if (can.has("collect")) put(region, [KIND.collect, region, 0, 0]);
    if (full && can.has("amnesia")) put(region, [KIND.amnesia, region, 0, 0], 0, -1, true);
    if (!full || !can.has("cut")) continue;
    for (let other = region + 1; other < regions; other++) {
      put(region, [KIND.cut, region, other - region - 1, 0], 0, other, true);
    }
  }
  return candidates;
}

/**
 * Encodes the argument byte of a send event that addresses `peer` and round-trips the message through the adapter's
 * codec. The byte modulo `peers` selects the receiver, and its top three bits request the round trip.
 */
function throughCodec(peer: number, peers: number): number {
  const first = THROUGH_CODEC << 5;
  return first + ((peer - (first % peers) + peers) % peers);
}

/**
 * Yields each distinct operation once, with its simplest argument. Increments may also use -1, and transfers target
 * every peer.
 */
function* operations(pool: KeyPool, region: number, regions: number, full: boolean) {
  const seen = new Set<string>();
  for (const [template, { kind, cell, own }] of pool.templates.entries()) {
    const key = `${kind}/${cell?.index}/${own?.name}`;
    if (seen.has(key) || (kind === "delete" && !full)) continue;
    seen.add(key);
    if (kind === "transfer") {
      for (let peer = 0; peer < regions - 1; peer++) {
        yield [template, { choice: peer * 4, to: (region + 1 + peer) % regions, variant: 0 }] as const;
      }
    } else if (kind === "own") {
      for (let argument = 0; argument < (own!.arguments?.length ?? 1); argument++) {
        yield [template, { choice: argument, to: -1, variant: argument }] as const;
      }
    } else {
      yield [template, { choice: 0, to: -1, variant: 0 }] as const;
      const field = cell?.group.field;
      const canDecrease = kind === "increment" && field?.type === "counter" && field.decrements !== false;
      if (full && canDecrease) yield [template, { choice: 1, to: -1, variant: 1 }] as const;
    }
  }
}

/** The events that deliver, repeat, forward or lose an existing message, and the events that heal a link. */
export function listNetworkEvents(snapshot: NetworkSnapshot, { size, regions, can }: Alphabet): CandidateEvent[] {
  const candidates: CandidateEvent[] = [];
  const put = (event: CandidateEvent["event"], message: number, region: number, mentions = -1, isGlobal = false) =>
    candidates.push({ event, action: event[0] * 0x10000, region, mentions, message, isGlobal });
  snapshot.inFlight.forEach((message, place) => {
    put([KIND.deliver, place, 0, 0], message, snapshot.to[message]!);
    if (size === "full" && can.has("lose")) put([KIND.lose, place, 0, 0], message, snapshot.to[message]!);
  });
  snapshot.past.forEach((message, place) => {
    const via = snapshot.to[message]!;
    if (can.has("again")) put([KIND.again, place, 0, 0], message, via);
    if (!can.has("forward") || snapshot.arrivals[message] === 0) return;
    for (let peer = 0; peer < regions - 1; peer++) {
      const to = (via + 1 + peer) % regions;
      if (to !== snapshot.from[message]) put([KIND.forward, place, peer, 0], message, via, to);
    }
  });
  snapshot.cuts.forEach(([one, other], nth) => {
    put([KIND.heal, nth, 0, 0], -1, one, other, true);
  });
  return candidates;
}
