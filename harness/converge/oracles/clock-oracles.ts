import type { Stamp } from "../../contracts/crdt-adapter.ts";
import type { Region } from "../world/region.ts";
import { assertSynchronous } from "../world/replica.ts";
import type { World } from "../world/world.ts";
import type { ClockFacts, ClockOracle } from "./oracle.ts";

const NO_STAMP: Stamp = { l: -1, c: 0 };

// The input of the clock checks. One object is reused to avoid allocations, so a check must not keep a reference to it.
const facts: { -readonly [Key in keyof ClockFacts]: ClockFacts[Key] } = {
  act: "operation",
  mustAdvance: false,
  wallMs: 0,
  before: NO_STAMP,
  after: NO_STAMP,
  remote: undefined,
  refusal: undefined,
  maxDriftMs: 0,
};
const before = { l: 0, c: 0 };

/** Runs the clock oracles on the last change of a region's hybrid logical clock. Returns false on a failure. */
export function checkClock(
  world: World,
  region: Region,
  act: ClockFacts["act"],
  mustAdvance: boolean,
  remote: Stamp | undefined,
  refusal: string | undefined,
): boolean {
  const { hlc } = world.adapter;
  const after = region.replica.stamp?.();
  if (hlc === undefined || after === undefined) return true;
  if (
    world.checks.isOverlapping ||
    isCommonValidUpdate(region, act, mustAdvance, remote, refusal, after, hlc.maxDriftMs)
  ) {
    region.stampL = after.l;
    region.stampC = after.c;
    return true;
  }
  assertSynchronous(after, "stamp", world.adapter);
  before.l = region.stampL;
  before.c = region.stampC;
  facts.act = act;
  facts.mustAdvance = mustAdvance;
  facts.wallMs = region.clock.ms;
  facts.before = before;
  facts.after = after;
  facts.remote = remote;
  facts.refusal = refusal;
  facts.maxDriftMs = hlc.maxDriftMs;
  for (let index = 0; index < CLOCK_ORACLES.length; index++) {
    const oracle = CLOCK_ORACLES[index]!;
    const finding = oracle.judge(facts);
    if (finding === undefined) continue;
    world.fail(oracle.name, region.index, finding.expected, finding.actual);
    return false;
  }
  if (refusal === undefined) {
    region.stampL = after.l;
    region.stampC = after.c;
  }
  return true;
}

/**
 * A fast path that accepts the common, correct updates of a hybrid logical clock, so that the full checks rarely run.
 */
function isCommonValidUpdate(
  { stampL, stampC, clock }: Region,
  act: ClockFacts["act"],
  mustAdvance: boolean,
  remote: Stamp | undefined,
  refusal: string | undefined,
  { l, c }: Stamp,
  maxDriftMs: number,
): boolean {
  if (refusal !== undefined) return false;
  const advanced = l > stampL || (l === stampL && c > stampC);
  if (act !== "receive" || remote === undefined) return advanced || (!mustAdvance && l === stampL && c === stampC);
  const aboveRemote = l > remote.l || (l === remote.l && c > remote.c);
  return advanced && aboveRemote && l >= clock.ms && remote.l - clock.ms <= maxDriftMs;
}

/** The error code with which a replica rejects a timestamp that is too far ahead of its wall clock. */
export const CLOCK_DRIFT = "CLOCK_DRIFT";

/**
 * Treats a replica's exception as a CLOCK_DRIFT rejection if the local or received timestamp is more than `maxDriftMs`
 * ahead of the wall clock. Many libraries reject drift by throwing.
 * @throws the original error otherwise
 */
export function toDriftRefusal(error: unknown, world: World, region: Region, remote: Stamp | undefined): string {
  const ownMs = world.capabilities.hasStamps ? region.stampL : world.latestMs;
  const aheadMs = Math.max(ownMs, remote?.l ?? 0) - region.clock.ms;
  if (aheadMs > (world.adapter.hlc?.maxDriftMs ?? Number.POSITIVE_INFINITY)) return CLOCK_DRIFT;
  throw error;
}

const hlcDrift: ClockOracle = {
  name: "HLC-DRIFT",
  title: "its clock drift guard failed",
  tier: "step",
  summary: "A replica accepted a timestamp beyond the allowed clock drift, or refused one within it",
  judge({ act, remote, before, wallMs, maxDriftMs, refusal }) {
    if (act !== "receive" || remote === undefined) return undefined;
    const ahead = remote.l - wallMs;
    if (ahead > maxDriftMs && refusal === undefined) {
      return {
        expected: `${showStamp(remote)} is refused with ${CLOCK_DRIFT}: it is ${ahead} ms ahead of the wall clock, and the limit is ${maxDriftMs} ms`,
        actual: "accepted",
      };
    }
    // A rejection is wrong only if both the received and the local timestamp are within the drift limit, because a
    // replica may check the greater of the two.
    if (Math.max(ahead, before.l - wallMs) <= maxDriftMs && refusal === CLOCK_DRIFT) {
      return {
        expected: `${showStamp(remote)} is accepted: it is ${ahead} ms ahead of the wall clock, and the limit is ${maxDriftMs} ms`,
        actual: `refused with ${CLOCK_DRIFT}`,
      };
    }
    return undefined;
  },
};

const hlcReceive: ClockOracle = {
  name: "HLC-RECEIVE",
  title: "its clock did not advance past a received timestamp",
  tier: "step",
  summary:
    "After receiving a message, the hybrid logical clock did not advance past both the remote timestamp and its own, or is behind the wall clock",
  judge({ act, remote, before, after, wallMs, refusal }) {
    if (act !== "receive" || remote === undefined || refusal !== undefined) return undefined;
    const isAbove = compareStamps(after, remote) > 0 && compareStamps(after, before) > 0;
    if (isAbove && after.l >= wallMs) return undefined;
    return {
      expected: `a timestamp above the remote ${showStamp(remote)} and the local ${showStamp(before)}, not below the wall clock ${wallMs}`,
      actual: showStamp(after),
    };
  },
};

const hlcRegressed: ClockOracle = {
  name: "HLC-REGRESSED",
  title: "its clock went backwards or did not advance",
  tier: "step",
  summary: "A hybrid logical clock went backwards, or did not advance for a new write",
  judge({ act, before, after, mustAdvance, refusal }) {
    if (refusal !== undefined) return undefined;
    const order = compareStamps(after, before);
    const strictly = act === "operation" && mustAdvance;
    if (order > 0 || (order === 0 && !strictly)) return undefined;
    return {
      expected: `${strictly ? "a timestamp above" : "no timestamp below"} ${showStamp(before)}, this clock's previous timestamp`,
      actual: `${showStamp(after)}${act === "load" ? " after the restart" : ""}`,
    };
  },
};

/** Orders hybrid logical clock timestamps by time (`l`), then by counter (`c`). Node ids are ignored. */
const compareStamps = (a: Stamp, b: Stamp): number => (a.l === b.l ? a.c - b.c : a.l - b.l);

const showStamp = ({ l, c }: Stamp): string => `(${l}, ${c})`;

export const CLOCK_ORACLES: readonly ClockOracle[] = [hlcDrift, hlcReceive, hlcRegressed];
