import { maxBy, memoizePerObject } from "../../core/collections.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import { type CommandEvent, isCommandEvent } from "../../history/trace-events.ts";
import { MISSING_SITUATIONS } from "../../verdict/needs.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  formatCommand,
  type LockPropertyChecker,
  provenCause,
  workerName,
} from "./checker.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";

const COUNT_WITH_THE_KEY =
  "Increment the token in the same step that takes the key: one Lua script with SET NX and INCR. Give the token counter no TTL.";

export const fencingChecker: LockPropertyChecker = {
  property: "fencing",
  classes: {
    "fencing: worker's clock": {
      title: "The fencing tokens come from the workers' clocks, and do not always increase",
      why: "Each worker uses its wall-clock time as the token. The clocks differ, so a later holder can get a lower token, or the same one.",
      fix: `Do not use a timestamp as a fencing token. ${COUNT_WITH_THE_KEY}`,
    },
    "fencing: counter expires": {
      title: "The fencing token counter has a TTL",
      why: "When the counter expires, the tokens restart at 1, so the protected resource refuses every new holder.",
      fix: "Keep the counter in a key of its own, without a TTL.",
      despiteLostWrites: true,
    },
    "fencing: token not unique": {
      title: "Two holders got the same fencing token",
      why: "The protected resource cannot tell the old holder from the new one, so it accepts late writes.",
      followsFrom: ["fencing: counter expires", "fencing: token went backwards"],
    },
    "fencing: token went backwards": {
      title: "A later holder got a lower fencing token",
      why: "The protected resource refuses the new holder's writes and accepts the old holder's.",
      followsFrom: ["fencing: counter expires", "fencing: worker's clock"],
    },
    "fencing: token out of order": {
      title: "The fencing tokens were not issued in the order in which the lock was acquired",
      why: "In Redis, the lock passed from a worker with a higher fencing token to a worker with a lower one.",
      followsFrom: ["fencing: counter expires", "fencing: worker's clock", "fencing: token went backwards"],
    },
    "fencing: owner refused": {
      title: "A write by the lock's current holder was rejected",
      why: "An earlier holder, whose lease had ended, had a higher fencing token.",
      followsFrom: ["fencing: token went backwards", "fencing: token out of order"],
    },
    "fencing: late write accepted": {
      title: "A late write was accepted",
      why: "A newer holder already had a higher fencing token, and the resource did not check tokens in this run (--fencing off).",
      fix: "Make the protected resource store the highest token that it has seen, and reject writes with lower tokens.",
      followsFrom: ["exclusion"],
    },
  },
  claim: "lock: fencing",
  tested(round) {
    if (!round.capabilities.hasTokens || round.capabilities.holders > 1) return "the lock has no tokens";
    const tokens = fencedHolds(round).length;
    // A token can be wrong only in comparison with another token of the same key.
    const keys = new Set(round.holds.map(({ key }) => key));
    return tokens === round.holds.length && tokens === keys.size ? MISSING_SITUATIONS.fencing : { tokens };
  },
  cases(round) {
    const fenced = fencedHolds(round);
    if (fenced.length === 0) return [];
    const byName = [...Map.groupBy(fenced, ({ hold }) => hold.key).values()];
    const broken = byName.flatMap((holds) => [...notUnique(holds), ...backwards(holds), ...outOfOrder(round, holds)]);
    const writes = byName.flatMap((holds) => holds.flatMap((one) => judgeWrite(round, one, holds) ?? []));
    const isOfClocks = broken.length > 0 && areFromClocks(fenced.map(({ hold, fence }) => ({ ...hold, fence })));
    return [
      ...expiringCounter(round, fenced),
      ...broken.map((one) => (isOfClocks ? { ...one, tag: "fencing: worker's clock", diagnosis: undefined } : one)),
      ...writes,
    ];
  },
};

interface FencedHold {
  hold: LockHold;
  fence: number;
}

const fencedHolds = ({ holds }: LockRound): FencedHold[] =>
  holds.flatMap((hold) =>
    hold.acquire.end.fencingToken === undefined ? [] : { hold, fence: hold.acquire.end.fencingToken },
  );

const granted = ({ hold, fence }: FencedHold): AnnotatedEvent => [
  hold.acquire.end,
  `${workerName(hold.execution)} is granted ${hold.key} with token ${fence}`,
];
const calledNs = ({ acquire, startNs, errorNs }: LockHold) => (acquire.invoke?.atNs ?? startNs) - errorNs;

const anomalyOf = (
  kind: string,
  pair: readonly [FencedHold, FencedHold],
  message: string,
  ...notes: AnnotatedEvent[]
): Anomaly => ({
  tag: `fencing: ${kind}`,
  atNs: Math.max(...pair.map(({ hold }) => hold.startNs)),
  executions: pair.map(({ hold }) => hold.execution),
  message: () => message,
  notes: () => [...[...new Set(pair)].map(granted), ...notes],
});

function notUnique(holds: readonly FencedHold[]): Anomaly[] {
  return [...Map.groupBy(holds, ({ fence }) => String(fence)).values()].flatMap(([first, second]) =>
    first && second
      ? anomalyOf(
          "token not unique",
          [first, second],
          `Two grants of ${first.hold.key} carried the fencing token ${first.fence}.`,
        )
      : [],
  );
}

/** A grant must have a higher token than every grant that had returned before its acquire was called. */
function backwards(holds: readonly FencedHold[]): Anomaly[] {
  const returnedNs = ({ hold }: FencedHold) => hold.startNs + hold.errorNs;
  const byReturn = holds.toSorted((a, b) => returnedNs(a) - returnedNs(b));
  let [returned, highest]: [number, FencedHold?] = [0];
  return holds
    .toSorted((a, b) => calledNs(a.hold) - calledNs(b.hold))
    .flatMap((one) => {
      for (; returned < byReturn.length && returnedNs(byReturn[returned]!) < calledNs(one.hold); returned += 1)
        if (!highest || byReturn[returned]!.fence > highest.fence) highest = byReturn[returned]!;
      if (!highest || highest.fence <= one.fence) return [];
      const message = `${one.hold.key} was granted with token ${one.fence} after it had been granted with ${highest.fence}.`;
      return anomalyOf("token went backwards", [highest, one], message, [
        one.hold.acquire.invoke,
        "the next acquire begins only now",
      ]);
    });
}

/** Checks that fencing tokens increase in the order in which holders took the key on each server. */
function outOfOrder(round: LockRound, holds: readonly FencedHold[]): Anomaly[] {
  if (round.capabilities.holders > 1) return [];
  const taken = holds
    .flatMap((one) => round.keysOf(one.hold).map((key) => ({ ...one, key })))
    .sort((a, b) => a.key.startNs - b.key.startNs);
  return [...Map.groupBy(taken, ({ key }) => String(key.node)).values()].flatMap((onNode) =>
    onNode.slice(1).flatMap((one, at): Anomaly[] => {
      const former = onNode[at]!;
      if (one.fence >= former.fence) return [];
      const message = `In Redis, ${one.hold.key} passed from the holder of fencing token ${former.fence} to the holder of token ${one.fence}.`;
      const notes = [former, one].map(
        ({ key, fence }): AnnotatedEvent => [key.written.event, `the key belongs to the holder of token ${fence}`],
      );
      const counted = countsOf(round, former.hold).find((event) => round.timeOf(event) > one.key.startNs);
      const diagnosis = () =>
        counted &&
        provenCause(
          `${formatCommand(counted)} creates the fencing token in a separate step. Another worker had taken the lock before that command ran.`,
          COUNT_WITH_THE_KEY,
        );
      return [
        {
          ...anomalyOf("token out of order", [former, one], message, ...notes, [
            counted,
            "the first holder increments the token, too late",
          ]),
          diagnosis,
        },
      ];
    }),
  );
}

/** The INCR commands by which a hold's acquire may have generated its fencing token. */
function countsOf(round: LockRound, hold: LockHold): CommandEvent[] {
  return (
    countsByWorker(round)
      .get(String(hold.execution.worker))
      ?.filter(
        (event) => round.timeOf(event) >= calledNs(hold) && round.timeOf(event) <= hold.startNs + round.errorNs,
      ) ?? []
  );
}

const countsByWorker = memoizePerObject(({ trace }: LockRound) =>
  Map.groupBy(
    trace.filter(isCommandEvent).filter(({ detail }) => /^H?INCR(BY)?$/.test(detail.command)),
    ({ detail }) => String(detail.worker),
  ),
);

/**
 * Fencing tokens from this size on are assumed to come from a counter that starts at the current time, which may safely
 * expire.
 */
const LARGEST_COUNT = 1e9;

/**
 * Detects a fencing counter with a TTL. If every key that the first acquire incremented gets a TTL, the counter must be
 * among them.
 */
function expiringCounter(round: LockRound, [first]: readonly FencedHold[]): Anomaly[] {
  const counts = first && first.fence < LARGEST_COUNT ? countsOf(round, first.hold) : [];
  const expiries = counts.map((count) => {
    const all = round.trace
      .filter(isCommandEvent)
      .filter(({ detail }) => detail.physicalKey === count.detail.physicalKey && keyChangeOf(detail).kind === "expire");
    // Check the counter's TTL at the grant too. A release may remove that TTL, but a holder that crashes never
    // releases.
    const atGrant = all.findLast((event) => round.timeOf(event) <= first!.hold.startNs + round.errorNs);
    return [atGrant, all.at(-1)].find(
      (event) => event && event.detail.command !== "PERSIST" && event.detail.client !== "fault",
    );
  });
  const [expiry] = expiries;
  if (!first || !expiry || expiries.includes(undefined)) return [];
  const message = `${formatCommand(counts[0]!)} increments the fencing token counter, and ${formatCommand(expiry)} gives that counter a TTL.`;
  const found = anomalyOf(
    "counter expires",
    [first, first],
    message,
    [counts[0], "the token is counted"],
    [expiry, "the counter gets a TTL"],
  );
  return [{ ...found, executions: fencedHolds(round).map(({ hold }) => hold.execution) }];
}

/**
 * Detects a write that was fenced off during a valid lease or, with `--fencing off`, an accepted write with a stale
 * token.
 */
function judgeWrite(round: LockRound, one: FencedHold, holds: readonly FencedHold[]): Anomaly | undefined {
  const { hold, fence } = one;
  const { invoke: write, end } = hold.execution.effects.at(-1) ?? {};
  if (!write || !end) return undefined;
  const atNs = write.atNs - hold.errorNs;
  const writes = `The write by ${workerName(hold.execution)} to ${hold.key} with token ${fence}`;
  if (end.outcome !== "fenced") {
    const newer =
      round.plan.fencing === "off" &&
      holds.find((other) => other.fence > fence && other.hold.startNs + other.hold.errorNs < atNs);
    const message = newer && `${writes} was accepted although token ${newer.fence} had been granted.`;
    return newer
      ? anomalyOf(
          "late write accepted",
          [one, newer],
          message || "",
          [write, "the holder of the lower token writes"],
          [end, "the write is accepted"],
        )
      : undefined;
  }
  const leaseEndNs = (of: LockHold) =>
    Math.min(
      of.endNs,
      round.renewal === "auto" ? (round.decidingKeyOf(of)?.endNs ?? of.endNs) : round.promiseOf(of, atNs).endNs,
    );
  const isEarlier = (other: FencedHold) =>
    other.fence > fence && leaseEndNs(other.hold) + other.hold.errorNs <= hold.startNs;
  const earlier = leaseEndNs(hold) > atNs && holds.find(isEarlier);
  if (!earlier) return undefined;
  const message = `${writes} was rejected although its lease was valid: an earlier holder had the higher token ${earlier.fence}.`;
  return anomalyOf(
    "owner refused",
    [earlier, one],
    message,
    [write, "it writes, inside its lease"],
    [end, "and is refused"],
  );
}

/** Timestamp tokens whose clock offsets differ by less than this may still come from a single clock. */
const CLOCKS_APART_MS = 500;

/**
 * True if each fencing token equals its worker's wall clock during the acquire, in s, ms or µs. False if a single clock
 * explains all tokens, because that clock could be Redis's.
 */
function areFromClocks(holds: readonly (LockHold & { fence: number })[]): boolean {
  return [1_000, 1, 0.001].some((unitMs) => {
    // Assuming that each token is a timestamp taken during its acquire, bound the offset between its clock and the
    // run's clock.
    const ranges = holds.map(({ fence, acquire: { end, invoke = end } }) => ({
      leastMs: fence * unitMs - end.atNs / 1e6,
      mostMs: (fence + 1) * unitMs - invoke.atNs / 1e6,
      ownMs: (end.wallMs ?? Number.NaN) - end.atNs / 1e6,
    }));
    const fitsOwn = ranges.every(
      ({ leastMs, mostMs, ownMs }) => ownMs >= leastMs - 1 && ownMs <= mostMs + CLOCKS_APART_MS,
    );
    const apartMs = maxBy(ranges, ({ leastMs }) => leastMs).leastMs - maxBy(ranges, ({ mostMs }) => -mostMs).mostMs;
    return fitsOwn && apartMs >= CLOCKS_APART_MS;
  });
}
