/**
 * Compares two clocks with the help of a third: both sides ask the same server for its time (Cristian 1989). The server
 * reads its clock between the request and the reply. So each offset has a guaranteed error bound.
 */

/** One request for the server's time. All times are ns. Each clock has its own origin. */
export interface RoundTrip {
  /** The send time on the client's clock. */
  sentNs: number;
  receivedNs: number;
  /** The time that the server reported, in ns, rounded down to its clock's resolution. */
  serverNs: number;
}

export interface ClockAlignment {
  /** The offset to add to a remote timestamp to convert it to the local clock. */
  offsetNs: number;
  /** The greatest possible error of the offset, in ns. */
  boundNs: number;
}

/** Redis returns its time in whole microseconds. */
const SERVER_RESOLUTION_NS = 1_000;
/**
 * How much faster one clock can run than another. NTP changes the speed by up to 500 ppm, and a bad crystal by 100 ppm,
 * on both sides.
 */
export const MAX_CLOCK_DRIFT = 1_200e-6;

interface Range {
  lowNs: number;
  highNs: number;
}

/** The bounds on the server's clock offset from the client, from one round trip. */
function offsetOf({ sentNs, receivedNs, serverNs }: RoundTrip): Range {
  return { lowNs: serverNs - receivedNs, highNs: serverNs + SERVER_RESOLUTION_NS - sentNs };
}

const roundTripNs = ({ sentNs, receivedNs }: RoundTrip): number => receivedNs - sentNs;

/** Picks the fastest round trip to the time server, which bounds the clock offset most tightly. */
export function fastestRoundTrip(trips: readonly RoundTrip[]): RoundTrip | undefined {
  let best: RoundTrip | undefined;
  for (const trip of trips) if (!best || roundTripNs(trip) < roundTripNs(best)) best = trip;
  return best;
}

/**
 * Bounds the offset between the local and a remote clock, from one round trip of each to the same server. The bounds
 * widen with the time between the two round trips.
 */
function difference(other: RoundTrip, own: RoundTrip): Range {
  const [there, here] = [offsetOf(other), offsetOf(own)];
  const driftNs = MAX_CLOCK_DRIFT * Math.abs(other.serverNs - own.serverNs);
  return { lowNs: there.lowNs - here.highNs - driftNs, highNs: there.highNs - here.lowNs + driftNs };
}

/**
 * Estimates the offset between two machines' clocks from their recent round trips to one server. Undefined if either
 * machine has none.
 * @param within the maximum age of a usable round trip, in ns on the server's clock
 */
export function alignClocks(
  other: readonly RoundTrip[],
  own: readonly RoundTrip[],
  within = 2e9,
): ClockAlignment | undefined {
  const latest = Math.max(other.at(-1)?.serverNs ?? 0, own.at(-1)?.serverNs ?? 0);
  const recent = (trips: readonly RoundTrip[]) =>
    fastestRoundTrip(trips.filter(({ serverNs }) => serverNs > latest - within));
  const [there, here] = [recent(other), recent(own)];
  if (!there || !here) return undefined;
  const { lowNs, highNs } = difference(there, here);
  const offsetNs = Math.round((lowNs + highNs) / 2);
  return { offsetNs, boundNs: Math.ceil((highNs - lowNs) / 2) };
}

/** Round trips further than this from the period of interest are ignored, because the clocks may have drifted. */
const NEIGHBOURHOOD_NS = 5e9;

/**
 * The greatest possible error when one offset converts all times between two moments. Each round trip gives a range for
 * the difference of the clocks. This difference changes slowly, so a short round trip also narrows the ranges of its
 * neighbours. If the server's clock jumps, the bound grows.
 */
export function clockErrorBoundNs(
  other: readonly RoundTrip[],
  own: readonly RoundTrip[],
  { offsetNs, boundNs }: ClockAlignment,
  { fromNs, toNs }: { fromNs: number; toNs: number },
): number {
  const isNear = ({ sentNs }: RoundTrip, zeroNs: number) =>
    sentNs + zeroNs > fromNs - NEIGHBOURHOOD_NS && sentNs + zeroNs < toNs + NEIGHBOURHOOD_NS;
  const ownNear = own.filter((trip) => isNear(trip, 0));
  const otherNear = other.filter((trip) => isNear(trip, offsetNs));
  const known = narrowed(otherNear.flatMap((trip) => differenceAt(trip, ownNear)));
  const first = Math.max(
    0,
    known.findLastIndex(({ atNs }) => atNs + offsetNs < fromNs),
  );
  const after = known.findIndex(({ atNs }) => atNs + offsetNs > toNs);
  const concerned = known.slice(first, after < 0 ? undefined : after + 1);
  let worstNs = concerned.length === 0 ? boundNs : 0;
  let widestGapNs = 0;
  let before = fromNs - offsetNs;
  for (const { atNs, lowNs, highNs } of concerned) {
    widestGapNs = Math.max(widestGapNs, atNs - before);
    before = atNs;
    worstNs = Math.max(worstNs, Math.abs(lowNs - offsetNs), Math.abs(highNs - offsetNs));
  }
  widestGapNs = Math.max(widestGapNs, toNs - offsetNs - before);
  return Math.ceil(worstNs + MAX_CLOCK_DRIFT * widestGapNs);
}

/** The bounds on the offset between two clocks, at time `atNs` on the remote clock. */
interface KnownDifference extends Range {
  atNs: number;
}

/**
 * Bounds the clock offset at one remote round trip, using the local round trips before and after it. The result covers
 * both estimates, because only one is valid if the server's clock jumped in between.
 */
function differenceAt(trip: RoundTrip, own: readonly RoundTrip[]): KnownDifference[] {
  const ranges = neighbours(own, trip.serverNs).map((neighbour) => difference(trip, neighbour));
  if (ranges.length === 0) return [];
  const slackNs = MAX_CLOCK_DRIFT * roundTripNs(trip);
  return [
    {
      atNs: (trip.sentNs + trip.receivedNs) / 2,
      lowNs: Math.min(...ranges.map(({ lowNs }) => lowNs)) - slackNs,
      highNs: Math.max(...ranges.map(({ highNs }) => highNs)) + slackNs,
    },
  ];
}

/** Tightens each clock offset interval by intersecting it with its neighbours, widened by the maximum drift. */
function narrowed(differences: readonly KnownDifference[]): KnownDifference[] {
  const sweep = (list: readonly KnownDifference[]) => {
    const out: KnownDifference[] = [];
    for (const one of list) {
      const last = out.at(-1);
      const driftNs = last ? MAX_CLOCK_DRIFT * Math.abs(one.atNs - last.atNs) : 0;
      const lowNs = Math.max(one.lowNs, last ? last.lowNs - driftNs : one.lowNs);
      const highNs = Math.min(one.highNs, last ? last.highNs + driftNs : one.highNs);
      // Disjoint intervals mean that a clock jumped, so keep the original interval.
      out.push(lowNs <= highNs ? { ...one, lowNs, highNs } : one);
    }
    return out;
  };
  return sweep(sweep(differences).reverse()).reverse();
}

/** The last round trip before a time of the server, and the first after it. */
function neighbours(trips: readonly RoundTrip[], serverNs: number): RoundTrip[] {
  const after = trips.findIndex((trip) => trip.serverNs >= serverNs);
  if (after < 0) return trips.slice(-1);
  return trips.slice(Math.max(0, after - 1), after + 1);
}
