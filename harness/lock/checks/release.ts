import { formatCountWithNoun, formatMilliseconds, formatNanoseconds } from "../../core/words.ts";
import { faultAffectsNode, faultWindows, makesServerUnreachable, totalOverlapNs } from "../../history/fault-windows.ts";
import { type AppliedKeyChange, findLastKeyChange, type KeyLifetime } from "../../history/keys.ts";
import { isDirectClientCommand, listNonKeyArguments } from "../../history/trace-events.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  countTracedAcquisitions,
  explainUntracedKeys,
  formatCommand,
  type LockPropertyChecker,
  provenCause,
  workerName,
} from "./checker.ts";
import { onlyReordered } from "./held-replies.ts";
import type { LockHold } from "./holds.ts";
import { diagnoseIneffectiveRelease, findJobError, listReleaseCommands } from "./ineffective-release.ts";
import { detectKeyLeftByAcquire } from "./left-by-acquire.ts";
import { LONG_LEASE_FACTOR, type LockRound, lockNameOf } from "./round.ts";
import { type AcquireSpan, acquiresDuring } from "./trace.ts";
import {
  annotateBlockedAcquire,
  expiryGraceNs,
  findBlockedAcquire,
  findOrphanedKeyPeriod,
  isKeyKeptByRelease,
} from "./unheld-keys.ts";
import { hasRelativeTtl } from "./valid-grant.ts";

export const releaseChecker: LockPropertyChecker = {
  property: "release",
  classes: {
    "orphan lock: no TTL": {
      title: "A key without a TTL stayed in Redis",
      why: "Nobody holds this lock any more, and its key never expires.",
      fix: "Write the key and its TTL with one command: SET key token NX PX ttl.",
    },
    "orphan lock: renewed after a failed release": {
      title: "The lock kept renewing its key after the job had ended",
      why: "The release did not delete the key, and the renewals did not stop, so the key cannot expire.",
      fix: "Stop renewing the key before you release it, whether or not the release succeeds. A renewal that is in flight must not schedule another.",
    },
    "orphan lock: kept alive": {
      title: "A key without a holder stayed in Redis for longer than its lease",
      why: "The leftover key blocks all other workers.",
      followsFrom: ["validity: long lease", "renewal: wrong unit", "renewal: growing lease", "ownership: extended"],
      timed: true,
    },
    "liveness: left by a release": {
      title: "The lock was released, but its key stayed in Redis",
      why: "The leftover key blocks all other workers until it expires.",
      followsFrom: ["orphan lock: renewed after a failed release", "orphan lock: no TTL"],
      timed: true,
    },
    "validity: long lease": {
      title: "The lock set a TTL that is at least 100 times too long",
      why: "If the holder dies, nobody gets the lock until the key expires.",
      fix: "Give Redis the requested TTL, in the right unit: PX takes milliseconds, EX takes seconds.",
    },
    "renewal: wrong unit": {
      title: "A renewal made the lease a thousand times as long",
      why: "If the holder dies, nobody gets the lock until the oversized TTL expires.",
      fix: "Renew with the TTL in the right unit: PEXPIRE takes milliseconds, EXPIRE takes seconds.",
    },
    "renewal: growing lease": {
      title: "Each renewal makes the lease longer than the one before",
      why: "If the holder dies, nobody gets the lock until the accumulated TTL expires.",
      fix: "Give the key the same TTL at each renewal.",
      suspicion: true,
    },
    "hygiene: renewal after release": {
      title: "The lock sent commands for its key after the release",
      why: "Part of the lock, such as a renewal timer, kept running after the release.",
      suspicion: true,
      timed: true,
    },
    "liveness: left by a refusal": {
      title: "An acquire wrote its key to Redis, but did not report success",
      why: "The leftover key blocks all other workers until it expires.",
      suspicion: true,
      timed: true,
    },
    "orphan lock: left after a refusal": {
      title: "A refused acquire left its keys on some of the servers",
      why: "Until the leftover keys expire, other workers may be unable to lock a majority of the servers.",
      fix: "When acquire fails, delete its keys on every server, including those that did not answer.",
      suspicion: true,
    },
    "orphan lock: taken after giving up": {
      title: "The lock wrote its key after acquire had given up",
      why: "The acquire call had returned without the lock, but one of its attempts was still pending. The key blocks all other workers until it expires.",
      fix: "Cancel pending attempts when acquire returns. If a late attempt still writes the key, delete the key.",
      suspicion: true,
      timed: true,
    },
  },
  claim: "lock: keys",
  tested: countTracedAcquisitions,
  whyNotTested: explainUntracedKeys,
  cases: (round) => [
    ...blockingEntries(round).flatMap(
      (entry) =>
        orphan(round, entry) ??
        leftByRelease(round, entry) ??
        writtenAgain(round, entry) ??
        detectKeyLeftByAcquire(round, entry) ??
        [],
    ),
    ...round.entries.flatMap((entry) => (entry.written.isChecked ? [] : (detectKeyLeftByAcquire(round, entry) ?? []))),
    ...round.holds.flatMap((hold) => [...(longLease(round, hold) ?? []), ...(commandsAfterRelease(round, hold) ?? [])]),
  ],
};

/**
 * The Redis entries that can block an acquire: holders' keys, and similar keys from unsuccessful acquires. Other keys
 * may be mere metadata.
 */
function blockingEntries(round: LockRound): KeyLifetime[] {
  const ofHolds = round.holds.flatMap((hold) => round.keysOf(hold));
  const shapeOf = (entry: KeyLifetime) =>
    `${entry.physicalKey.replace(lockNameOf(entry), "")} ${entry.written.event.detail.command}`;
  const shapes = new Set(ofHolds.map(shapeOf));
  const isLikeHolds = (entry: KeyLifetime) =>
    (entry.type !== "set" || (shapes.size === 0 && entry.written.event.detail.command === "SADD")) &&
    entry.written.isChecked &&
    (shapes.size === 0 || shapes.has(shapeOf(entry)));
  return [...ofHolds, ...round.entries.filter((entry) => !round.holderOf(entry) && isLikeHolds(entry))];
}

/** The longest time for which a server had a key that nobody held, ns. */
export const longestOrphanedKeyNs = (round: LockRound): number =>
  blockingEntries(round).reduce((longest, entry) => {
    const { startNs, endNs } = findOrphanedKeyPeriod(round, entry);
    return Math.max(longest, endNs - startNs);
  }, 0);

/** Detects a key that stayed in Redis for more than one lease after its holder was gone. */
function orphan(round: LockRound, entry: KeyLifetime): Anomaly | undefined {
  const name = lockNameOf(entry);
  const hold = round.holderOf(entry);
  const unheld = findOrphanedKeyPeriod(round, entry);
  const leaseNs = round.ttlMs * 1e6;
  if (unheld.endNs - unheld.startNs <= leaseNs + expiryGraceNs(round) || isKeyKeptByRelease(round, entry))
    return undefined;
  const isStall = (fault: ReturnType<typeof faultWindows>[number]) =>
    (makesServerUnreachable(fault) && faultAffectsNode(fault, entry.node)) ||
    (fault.effects.link !== undefined && !fault.effects.hitsOneCommand) ||
    fault.effects.worker === "stopped" ||
    fault.effects.worker === "blocked";
  const renewals = entry.changes.filter(
    (change) => change.setsTtl && change.atNs > unheld.startNs && change.worker === entry.written.worker,
  );
  // After a reconnect, a client resends a renewal that was in flight when the job ended. That starts one more lease.
  const isCutOff = round
    .faultsDuring({ startNs: unheld.startNs, endNs: unheld.startNs }, entry.written.worker)
    .some(({ effects }) => effects.link ?? effects.server);
  const resentNs = (isCutOff && renewals[0]?.atNs) || 0;
  const stalledNs = totalOverlapNs(unheld, faultWindows(round.index).filter(isStall));
  const overdue = {
    startNs: Math.max(unheld.startNs + stalledNs, resentNs) + leaseNs + expiryGraceNs(round),
    endNs: unheld.endNs,
  };
  if (overdue.endNs <= overdue.startNs) return undefined;
  const blocked = findBlockedAcquire(round, name, overdue);
  const last = findLastKeyChange(entry);
  const stood = `On node ${entry.node}, the key for ${name} remained for ${formatNanoseconds(unheld.endNs - unheld.startNs)} although nobody held the lock`;
  const found = {
    atNs: overdue.startNs,
    executions: [hold, blocked].flatMap((one) => one?.execution ?? []),
    weight: unheld.endNs - unheld.startNs,
    blockedNs: unheld.endNs - unheld.startNs,
    notes: (): AnnotatedEvent[] => [
      [entry.written.event, "the key is written"],
      [hold?.endEvent, `${hold && workerName(hold.execution)} ends its hold (${hold?.endedBy})`],
      [hold?.execution.releases.at(-1)?.end, "the key stays"],
      [
        last === entry.written ? undefined : last.event,
        last.ttlMs === null ? "this leaves the key without a TTL" : "this is the last command that sets the key's TTL",
      ],
      ...annotateBlockedAcquire(blocked),
    ],
  };
  if (last.ttlMs === null) {
    // A key without a TTL need not block forever: the lock may store the lease elsewhere, and take the key over once
    // that lease ends.
    const isNamedFree =
      entry.type !== "string" ||
      entry.end !== undefined ||
      entry.written.event.detail.client === "lua" ||
      /\d{13}/.test(entry.value);
    if (!blocked && isNamedFree) return undefined;
    return {
      ...found,
      tag: "orphan lock: no TTL",
      isHarmless: !blocked,
      ...(entry.written.ttlMs !== null && {
        diagnosis: () =>
          provenCause(
            `${last.event.detail.command} removed the key's TTL.`,
            "Give the key a TTL whenever you change it.",
          ),
      }),
      message: () => `${stood}. It has no TTL after ${formatCommand(last.event)}.`,
    };
  }
  const message = () => `${stood}. Its lease is ${formatMilliseconds(round.ttlMs)}.`;
  const isRenewed =
    hold &&
    renewals.length > 1 &&
    renewals.at(-1)!.atNs - unheld.startNs > leaseNs &&
    !mayHaveAsked(round, entry, renewals.at(-1)!);
  if (!isRenewed) return { ...found, tag: "orphan lock: kept alive", isHarmless: !blocked, message };
  const renewed = () =>
    `${message()} After its job had ended, ${workerName(hold.execution)} renewed the key ${formatCountWithNoun(renewals.length, "time")}.`;
  const skipsRelease = findJobError(hold) !== undefined && listReleaseCommands(round, hold).length === 0;
  const afterThrow = () =>
    provenCause(
      "The job had thrown an error, and the lock sent no release.",
      "Stop the renewal and release the lock in a `finally` block, so that both happen even if the job throws.",
    );
  return {
    ...found,
    tag: "orphan lock: renewed after a failed release",
    message: renewed,
    ...(skipsRelease && { diagnosis: afterThrow }),
  };
}

/** True if the change may come from the same worker's later acquire, which reenters the lock with the same value. */
const mayHaveAsked = (round: LockRound, entry: KeyLifetime, { atNs, worker: sender }: AppliedKeyChange): boolean =>
  acquiresDuring(round.index)({ startNs: atNs - round.errorNs, endNs: atNs }).some(
    ({ name, execution }) => name === lockNameOf(entry) && execution.worker === sender,
  );

/** Detects a release that left its key in Redis until expiry, although no fault was active. */
function leftByRelease(round: LockRound, entry: KeyLifetime): Anomaly | undefined {
  const hold = round.holderOf(entry);
  const { invoke, end } = hold?.execution.releases[0] ?? {};
  if (!hold || !invoke || !end || entry.end?.how !== "expired" || entry !== round.decidingKeyOf(hold)) return undefined;
  const left = { startNs: findOrphanedKeyPeriod(round, entry).startNs, endNs: entry.endNs };
  const isLong = left.endNs - Math.max(left.startNs, end.atNs) > Math.min(round.ttlMs * 1e6, 2e9) / 2;
  const hasFaultSince = (sinceNs: number): boolean =>
    faultWindows(round.index).some(
      (fault) => fault.startNs <= entry.endNs && fault.endNs >= sinceNs && !onlyReordered(round, fault),
    );
  // A release that sends no command may have an offline client. If it throws, any earlier fault can explain that. If it
  // does not, the lock may have caught the error, so a fault since the key was written still can.
  const mayBeRedisError = (): boolean =>
    listReleaseCommands(round, hold).length > 0
      ? end.error !== undefined
      : hasFaultSince(end.error === undefined ? entry.startNs : 0);
  if (!isLong || mayBeRedisError() || hasFaultSince(hold.startNs) || isKeyKeptByRelease(round, entry)) return undefined;
  const blocked = findBlockedAcquire(round, hold.key, { ...left, startNs: Math.max(left.startNs, end.atNs) });
  return {
    tag: "liveness: left by a release",
    atNs: end.atNs,
    executions: [hold, blocked].flatMap((one) => one?.execution ?? []),
    isHarmless: !blocked,
    blockedNs: entry.endNs - end.atNs,
    diagnosis: () => diagnoseIneffectiveRelease(round, hold, entry),
    message: () =>
      `The key for ${hold.key} remained on node ${entry.node} for ${formatNanoseconds(entry.endNs - end.atNs)} after ${workerName(hold.execution)} had released it.`,
    notes: () => [
      [entry.written.event, "the key is written"],
      [findJobError(hold), "the job throws"],
      [end, `the release ${end.error === undefined ? "returns" : "throws"}, and the key stays`],
      ...annotateBlockedAcquire(blocked),
    ],
  };
}

/**
 * Detects a key that its former holder recreated after the release had reached the server, and that stayed until it
 * expired.
 */
function writtenAgain(round: LockRound, entry: KeyLifetime): Anomaly | undefined {
  const { written, node, value, startNs } = entry;
  if (round.holderOf(entry) || entry.end?.how !== "expired" || entry.type !== "string") return undefined;
  const isOwn = ({ execution }: LockHold | AcquireSpan) => execution.worker === written.worker;
  const hold = round
    .holdsNamed(lockNameOf(entry))
    .findLast((one) => isOwn(one) && one.endNs < startNs && round.keysOf(one).some((key) => key.value === value));
  if (hold?.endedBy !== "release") return undefined;
  const since = { startNs: hold.endNs, endNs: startNs };
  const sent = round
    .commandsOn(hold.key, since)
    .filter((event) => isDirectClientCommand(event) && event.detail.node === node);
  const before = sent.find((event) => event !== written.event && listNonKeyArguments(event.detail).includes(value));
  if (!before || acquiresDuring(round.index)(since).some(isOwn) || written.event.detail.client === "lua")
    return undefined;
  return {
    tag: "hygiene: renewal after release",
    atNs: startNs,
    executions: [hold.execution],
    blockedNs: entry.endNs - startNs,
    message: () =>
      `After ${workerName(hold.execution)} had released ${hold.key}, ${formatCommand(written.event)} wrote its key on node ${node}. The key stayed until it expired.`,
    notes: () => [
      [hold.endEvent, `${workerName(hold.execution)} releases the lock`],
      [written.event, "this writes the key again"],
      [entry.end?.event, "only now is the key gone"],
    ],
  };
}

/** The factor by which a TTL grows if milliseconds are passed as seconds. */
const MISTAKEN_UNIT = 1_000;

/**
 * Detects an overlong lease by comparing a holder's TTLs with the requested TTL and with each other. A lock that
 * chooses its own TTL is reported only for confusing time units.
 */
function longLease(round: LockRound, hold: LockHold): [Anomaly] | undefined {
  const key = round.decidingKeyOf(hold);
  if (!key) return undefined;
  const given = [key.written, ...key.changes].filter(
    (change) =>
      change.setsTtl &&
      change.ttlMs !== null &&
      hasRelativeTtl(change) &&
      change.atNs < hold.endNs &&
      change.worker === key.written.worker,
  );
  const ttls = given.map(({ ttlMs }) => ttlMs!);
  const askedMs = round.plan.ttlMs;
  const isChosen = round.renewal === "auto" || round.capabilities.choosesTtl;
  const found = (tag: string, at: number, what: string): [Anomaly] => [
    {
      tag,
      atNs: given[at]!.atNs,
      executions: [hold.execution],
      message: () =>
        `${formatCommand(given[at]!.event)} gave ${hold.key} a lease of ${formatMilliseconds(ttls[at]!)} on node ${key.node}. ${what}.`,
      notes: () => [
        [hold.acquire.invoke, `${workerName(hold.execution)} asks for ${formatMilliseconds(askedMs)}`],
        [given[at]!.event, `the key is given ${formatMilliseconds(ttls[at]!)}`],
      ],
    },
  ];
  const [firstMs = 0] = ttls;
  if (isChosen ? firstMs === askedMs * MISTAKEN_UNIT : firstMs >= askedMs * LONG_LEASE_FACTOR)
    return found("validity: long lease", 0, `The worker had asked for ${formatMilliseconds(askedMs)}`);
  const wrong = ttls.indexOf(firstMs * MISTAKEN_UNIT);
  if (wrong > 0) return found("renewal: wrong unit", wrong, `Its first lease was ${formatMilliseconds(firstMs)}`);
  const grown = ttls.findIndex(
    (ttlMs, at) =>
      at >= 3 && ttlMs >= 2 * ttls[at - 3]! && [0, 1, 2].every((back) => ttls[at - back]! > ttls[at - back - 1]!),
  );
  return grown < 0
    ? undefined
    : found("renewal: growing lease", grown, `Its first lease was ${formatMilliseconds(firstMs)}`);
}

/** A command that was on its way when release returned arrives within this time, ns. */
const UNDER_WAY_NS = 50e6;

/** Detects commands that a former holder sent for a key after releasing it, without a new acquire. */
function commandsAfterRelease(round: LockRound, hold: LockHold): [Anomaly] | undefined {
  const { key, execution } = hold;
  const returned = execution.releases.find(({ end }) => end?.phase === "ok")?.end;
  const deletedNs = round.decidingKeyOf(hold)?.end?.by?.atNs;
  if (round.renewal === "none" || !returned || deletedNs === undefined || deletedNs > returned.atNs + round.errorNs)
    return undefined;
  const calls = acquiresDuring(round.index)({ startNs: hold.startNs, endNs: returned.atNs + round.ttlMs * 1e6 });
  const others = [...calls, ...round.holdsNamed(key).filter(({ endNs }) => endNs > hold.endNs)].filter(
    (other) =>
      other.execution !== execution &&
      other.execution.worker === execution.worker &&
      other.execution.key === key &&
      other.execution.last.atNs >= hold.endNs,
  );
  const startNs =
    Math.max(
      ...[returned, ...execution.extends.map(({ end }) => end)].map((end) => end?.atNs ?? Number.POSITIVE_INFINITY),
    ) +
    UNDER_WAY_NS +
    round.errorNs;
  const endNs = Math.min(returned.atNs + round.ttlMs * 1e6, ...others.map((other) => other.startNs));
  const late = round
    .commandsOn(key, { startNs, endNs })
    .find((event) => isDirectClientCommand(event) && event.detail.worker === execution.worker);
  if (!late || round.faultsDuring({ startNs: hold.endNs, endNs: round.timeOf(late) }, execution.worker).length > 0)
    return undefined;
  return [
    {
      tag: "hygiene: renewal after release",
      atNs: round.timeOf(late),
      executions: [execution],
      message: () =>
        `${workerName(execution)} sent ${formatCommand(late)} ${formatNanoseconds(round.timeOf(late) - returned.atNs)} after its release had returned.`,
      notes: () => [
        [hold.acquire.end, `${workerName(execution)} is granted ${key}`],
        [returned, "its release has returned"],
        [late, "the lock still sends commands for the key"],
      ],
    },
  ];
}
