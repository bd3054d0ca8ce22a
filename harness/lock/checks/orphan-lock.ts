import type { Check } from "../../contracts/check.ts";
import { type CommandDetail, commandText, type HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { greatest, groupBy } from "../../core/collections.ts";
import { count, duration } from "../../core/words.ts";
import {
  coveredNs,
  faultWindows,
  intersects,
  isInterruption,
  makesServerUnreachable,
  reachesNode,
  type Span,
  serverClockStep,
} from "../../history/fault-windows.ts";
import {
  capabilitiesOf,
  type Execution,
  indexRound,
  lockRounds,
  type RecordedCall,
  type RoundIndex,
} from "../../history/round-index.ts";
import { type Case, commandOf, excerpt, findingsOf, worker } from "./findings.ts";
import { isOfRival, storedKeysOf } from "./hold-commands.ts";
import { type Hold, holdsOf } from "./holds.ts";
import { carries } from "./key-replay/commands.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { serverKeys } from "./server-keys.ts";
import { refusedWriterOf } from "./taken-times.ts";
import { carriedOutNs, isTimeKnown, worstLatenessNs } from "./trace-times.ts";
import { valueOwners } from "./value-owners.ts";

export const orphanLock: Check = {
  name: "orphan lock",
  needsTrace: true,
  suspicions: true,
  summary: "A key that nobody holds any more is gone within its TTL",
  classes: {
    "no TTL": {
      title: "A key without a TTL stayed in Redis",
      why: "Nobody holds this lock any more, and its key never expires. Nobody can take the lock until someone deletes the key.",
      fix: "Write the key and its TTL with one command: SET key token NX PX ttl. A later SET without PX removes the TTL.",
    },
    "taken after giving up": {
      title: "The lock took the key after it had given up",
      why: "The call of acquire had returned without the lock, but its tries went on. Nobody knows that the key is theirs, and it keeps everybody out until it expires.",
      fix: "Stop the tries when acquire returns. If a late answer says that the key was taken, delete the key.",
    },
    "left after a refusal": {
      title: "A refused acquire left its keys on some of the servers",
      why: "Without a majority the lock is refused, but the keys that it has written stay. Until they expire, others may not get a majority either.",
      fix: "When acquire fails, delete its keys on every server, also on those that did not answer.",
    },
    "renewed after a failed release": {
      title: "After a release that failed, the lock went on renewing its key, so nobody could get it",
      why: "The release did not delete the key, and the renewal timer was not stopped. The key does not expire while this process lives.",
      fix: "Stop the renewal timer before you send the release. If the release throws, the lines after it do not run.",
      followsFrom: ["hygiene: renewal after release"],
    },
    "kept alive": {
      title: "A key that nobody held stayed for longer than its TTL",
      why: "Its TTL was longer than the worker had asked for, or a renewal did not stop when its worker gave up the lock. The key keeps everybody out.",
      fix: "Give the key the TTL that was asked for. Stop the renewal at the release, after an error and when the lock is lost.",
      followsFrom: ["hygiene: renewal after release"],
    },
  },
  timed: true,
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => {
      const index = indexRound(armRound);
      return [...casesIn(index, run.plan), ...takenAfterGivingUp(index, run.plan), ...leftAfterRefusals(index)];
    });
    return findingsOf(orphanLock.name, cases, "key");
  },
};

/** A key may be there for this long after its TTL, ns: Redis expires keys a little late, and the trace has delays. */
const MARGIN_NS = 1e9;

function casesIn(index: RoundIndex, { ttlMs }: LockPlan): Case[] {
  const holds = groupBy(holdsOf(index), ({ key }) => key);
  const lastOfNode = lastEvents(index);
  // The polls of a node may be received as late as its commands.
  const marginNs = (node: number) => MARGIN_NS + worstLatenessNs(index)(node);
  return serverKeys(index).storedKeys.flatMap((stored): Case[] => {
    const lifetime = untilClockStep(index, stored, lifetimeOf(stored, lastOfNode));
    const gap = longestWithoutHolder(lifetime, holds.get(stored.key) ?? []);
    const stopped = faultWindows(index).filter(
      (window) => makesServerUnreachable(window) && reachesNode(window, stored.node),
    );
    const overNs = gap.endNs - gap.startNs - coveredNs(gap, stopped) - ttlMs * 1e6 - marginNs(stored.node);
    return overNs > 0 ? [renewedAfterRelease(index, stored, gap) ?? describe(index, stored, gap)] : [];
  });
}

/** After a step of the server's clock, nobody can say when the TTL of the key should be over. The next TTL that it is given counts again. */
function untilClockStep(
  index: RoundIndex,
  { node, set, extensions, ttlMs }: StoredKey,
  { startNs, endNs }: Span,
): Span {
  const givenNs = (extensions.at(-1) ?? set).atNs;
  const step = ttlMs === null ? undefined : serverClockStep(index, node, { startNs: givenNs, endNs });
  return { startNs, endNs: step ? Math.min(endNs, Math.max(step.startNs, givenNs)) : endNs };
}

/** The longest time for which a server had a key that nobody held, ns. It is a finding only if the TTL was over. */
export function longestOrphanNs(index: RoundIndex): number {
  const holds = groupBy(holdsOf(index), ({ key }) => key);
  const lastOfNode = lastEvents(index);
  return serverKeys(index).storedKeys.reduce((longest, stored) => {
    const gap = longestWithoutHolder(lifetimeOf(stored, lastOfNode), holds.get(stored.key) ?? []);
    return Math.max(longest, gap.endNs - gap.startNs);
  }, 0);
}

function lastEvents(index: RoundIndex): ReadonlyMap<number, HistoryEvent> {
  const lastOfNode = new Map<number, HistoryEvent>();
  for (const event of index.trace) if (typeof event.detail?.node === "number") lastOfNode.set(event.detail.node, event);
  return lastOfNode;
}

function lifetimeOf(stored: StoredKey, lastOfNode: ReadonlyMap<number, HistoryEvent>): Span {
  return { startNs: stored.set.atNs, endNs: existedUntilNs(stored, lastOfNode.get(stored.node)) };
}

/** Until when the key was on the server, as far as the trace shows. Without a TTL and an end: until the end of the trace. */
function existedUntilNs({ end, ttlMs, lastSeen }: StoredKey, lastOfNode: HistoryEvent | undefined): number {
  if (end && end.how !== "expired" && end.how !== "server died") return end.event.atNs;
  return ttlMs === null && !end ? (lastOfNode ?? lastSeen).atNs : lastSeen.atNs;
}

function longestWithoutHolder({ startNs, endNs }: Span, holds: readonly Hold[]): Span {
  let longest = { startNs, endNs: startNs };
  let reached = startNs;
  for (const hold of holds) {
    const until = Math.min(hold.startNs - hold.errorNs, endNs);
    if (until - reached > longest.endNs - longest.startNs) longest = { startNs: reached, endNs: until };
    reached = Math.max(reached, hold.endNs + hold.errorNs);
  }
  if (endNs - reached > longest.endNs - longest.startNs) longest = { startNs: reached, endNs };
  return longest;
}

/** Undefined: the holder did not renew the key for a whole TTL after its release. A few late renewals may have been held up by a fault. */
function renewedAfterRelease(index: RoundIndex, stored: StoredKey, gap: Span): Case | undefined {
  const hold = holdsOf(index).find((one) => one.key === stored.key && storedKeysOf(index)(one).includes(stored));
  const returned = hold?.execution.releases.at(-1)?.end;
  if (!hold || !returned || stored.ttlMs === null) return undefined;
  const atNs = carriedOutNs(index);
  const renewals = stored.extensions.filter(
    (event) =>
      atNs(event) > Math.max(returned.atNs, gap.startNs) &&
      !isOfRival(index, event, hold, carries(event.detail as CommandDetail, stored)),
  );
  const [first, last] = [renewals[0], renewals.at(-1)];
  if (!first || !last || atNs(last) - atNs(first) < stored.ttlMs * 1e6) return undefined;
  return {
    index,
    class: "renewed after a failed release",
    weight: gap.endNs - gap.startNs,
    message: `The release of ${stored.key} by ${worker(hold.execution)} left the key on node ${stored.node}. After it, the lock renewed the key ${count(renewals.length, "time")}. So the key stood for ${duration(gap.endNs - gap.startNs)} although nobody held the lock.`,
    evidence: () =>
      excerpt(
        [hold.acquire.end, `${worker(hold.execution)} is granted ${stored.key}`],
        [returned, "its release is over, and the key stays"],
        [first, "the lock renews the key anyway"],
        [last, "it still does"],
      ),
  };
}

function describe(index: RoundIndex, stored: StoredKey, gap: Span): Case {
  const endless = stored.ttlMs === null;
  const renewal = stored.extensions.at(-1);
  const noTtl = `, and it has no TTL${renewal ? ` after ${commandOf(renewal)}` : ""}`;
  return {
    index,
    class: endless ? "no TTL" : "kept alive",
    weight: gap.endNs - gap.startNs,
    message: `On node ${stored.node} the key of ${stored.key} stood for ${duration(gap.endNs - gap.startNs)} although nobody held the lock${endless ? noTtl : `: the last TTL that it was given is ${duration(stored.ttlMs! * 1e6)}`}.`,
    evidence: () =>
      excerpt(
        [stored.set, `the key is written${endless && !renewal ? " without a TTL" : ""}`],
        [renewal, endless ? "this leaves it without a TTL" : "its TTL is renewed for the last time"],
        [stored.lastSeen, "it is still there"],
        [stored.end?.event, stored.end ? `it is ${stored.end.how}` : ""],
      ),
  };
}

/** When an acquire returns, its commands may still be on their way. They are carried out within this time, ns. */
const UNDER_WAY_NS = 100e6;

/**
 * Finds keys that were taken after their acquire had already failed. Nobody has such a lock, and nobody else gets it. It is no
 * finding if the lock deletes the key at once. On a lock with several nodes, some of them may always be late.
 */
function takenAfterGivingUp(index: RoundIndex, { ttlMs }: LockPlan): Case[] {
  const { nodes, decides } = capabilitiesOf(index);
  if (nodes > 1 || !decides) return [];
  const atNs = carriedOutNs(index);
  const granted = new Set(holdsOf(index).map(({ acquire }) => acquire.end.token));
  const executions = groupBy(index.executions.values(), ({ key }) => key ?? "");
  return serverKeys(index).storedKeys.flatMap((stored): Case[] => {
    const takenNs = atNs(stored.set);
    if (granted.has(stored.token) || stored.set.detail?.client === "fault" || !isTimeKnown(index)(stored.set))
      return [];
    const ofKey = executions.get(stored.key) ?? [];
    // A release may write a marker into the key.
    const isDuring = ({ invoke, end }: RecordedCall) =>
      invoke !== undefined && invoke.atNs <= takenNs && (!end || end.atNs >= takenNs);
    if (ofKey.some(({ releases }) => releases.some(isDuring))) return [];
    const acquires = ofKey.flatMap((execution) =>
      execution.acquires
        .filter(({ invoke, end }) => (invoke ?? end)!.atNs <= stored.set.atNs)
        .map(({ invoke, end }) => ({ execution, invoke, end })),
    );
    // An acquire that has not returned, or has no known answer, may have taken the key.
    if (acquires.some(({ end }) => !end || end.phase === "info" || end.atNs > takenNs - UNDER_WAY_NS)) return [];
    const last = greatest([undefined, ...acquires], (acquire) => acquire?.end?.atNs ?? 0);
    const gaveUp = acquires.filter(({ end }) => end?.phase === "fail");
    if (!last?.end || gaveUp.length === 0) return [];
    const sinceNs = last.end.atNs + UNDER_WAY_NS;
    const tries = index.trace.filter(
      (event) =>
        event.key === stored.key &&
        isOfClient(event) &&
        event.atNs <= stored.set.atNs &&
        atNs(event) > sinceNs &&
        !argsOf(event).some((arg) => granted.has(arg)),
    );
    // A fault may have delayed a single command that the lock treated as failed.
    if (tries.length < 2 && gaveUp.every(({ end }) => end?.outcome !== "refused")) return [];
    const from = gaveUp[0]!.invoke?.atNs ?? 0;
    if (faultWindows(index).some((window) => isInterruption(window) && intersects(window, from, takenNs))) return [];
    const { end } = stored;
    if (end?.how === "deleted" && atNs(end.event) - takenNs < (ttlMs * 1e6) / 2) return [];
    return [
      describeTaken(index, stored, { execution: gaveUp.at(-1)!.execution, gaveUp: gaveUp.at(-1)!.end!, takenNs }),
    ];
  });
}

const argsOf = ({ detail }: HistoryEvent) => (detail?.args ?? []) as readonly string[];
const isOfClient = ({ detail }: HistoryEvent): boolean =>
  detail?.kind === "command" && detail.client !== "lua" && detail.client !== "fault";

function describeTaken(
  index: RoundIndex,
  stored: StoredKey,
  { execution, gaveUp, takenNs }: { execution: Execution; gaveUp: HistoryEvent; takenNs: number },
): Case {
  const laterNs = takenNs - gaveUp.atNs;
  const command = commandText(stored.set.detail as unknown as CommandDetail);
  return {
    index,
    class: "taken after giving up",
    weight: laterNs,
    message: `The key of ${stored.key} was taken by ${command} although nobody asked for it any more: the last acquire, by ${worker(execution)}, had come back ${gaveUp.outcome} ${duration(laterNs)} before. The lock went on after it had given up, and the key keeps everybody out until its TTL is over.`,
    evidence: () =>
      excerpt(
        [gaveUp, `its acquire comes back: ${gaveUp.outcome}`],
        [stored.set, "the key is taken anyway"],
        [stored.lastSeen, "it is still there, and nobody knows that it holds it"],
      ),
  };
}

/** If fewer keys than this were left, a fault may have kept the deletions from the servers. */
const ENOUGH_LEFT = 3;

/**
 * Finds a lock on several servers that does not delete its keys after a refused acquire. It is a finding only if the lock never
 * deletes them, since a fault may keep single deletions from a server.
 */
function leftAfterRefusals(index: RoundIndex): Case[] {
  const { nodes, decides } = capabilitiesOf(index);
  if (nodes === 1 || !decides || !valueOwners(index).writesTokens) return [];
  const granted = new Set(holdsOf(index).map(({ acquire }) => acquire.end.token));
  const written = serverKeys(index).storedKeys.filter(
    ({ token, set }) => !granted.has(token) && set.detail?.client !== "fault" && isTimeKnown(index)(set),
  );
  if (written.some(({ end }) => end?.how === "deleted")) return [];
  const left = written.flatMap((stored) => {
    const refused = stored.end?.how === "expired" && refusedWriterOf(index, stored);
    // If the lease was over before the acquire returned, there was nothing to delete.
    const overNs = stored.set.atNs + (stored.ttlMs ?? Number.POSITIVE_INFINITY) * 1e6;
    return refused && refused.atNs < overNs ? [{ stored, refused }] : [];
  });
  if (left.length < ENOUGH_LEFT) return [];
  return left.map(({ stored, refused }) => ({
    index,
    class: "left after a refusal",
    weight: stored.ttlMs ?? 0,
    message: `${worker(refused)} was refused ${stored.key}, and its key stayed on node ${stored.node} until its TTL was over.`,
    evidence: () =>
      excerpt(
        [stored.set, "the key is written"],
        [refused, "the acquire is refused"],
        [stored.end?.event, "only now is the key gone"],
      ),
  }));
}
