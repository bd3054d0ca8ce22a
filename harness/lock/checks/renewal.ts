import type { Check } from "../../contracts/check.ts";
import { type CommandDetail, commandText, type HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { groupBy, oncePerObject } from "../../core/collections.ts";
import { duration } from "../../core/words.ts";
import {
  brokenAssumptionsBetween,
  type FaultWindow,
  faultWindows,
  intersects,
  machineDelayMs,
  type Span,
} from "../../history/fault-windows.ts";
import {
  capabilitiesOf,
  type Execution,
  indexRound,
  lockRounds,
  loopDelayMs,
  type RoundIndex,
  SAMPLE_EVERY_NS,
} from "../../history/round-index.ts";
import { type Case, excerpt, findingsOf, worker } from "./findings.ts";
import { renewalCommandsOf, renewalOf, storedKeysOf, storedKeysOfToken } from "./hold-commands.ts";
import { type Hold, holdsOf } from "./holds.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { ttlOf } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { carriedOutNs, isTimeKnown } from "./trace-times.ts";

/** A lock that renews itself keeps its key while the servers answer, and no renewal takes time away. */
export const renewal: Check = {
  name: "renewal",
  needsTrace: true,
  suspicions: true,
  summary: "A lock that renews itself keeps its key while the servers answer, and no renewal makes a lease shorter",
  classes: {
    "ran out": {
      title: "The lock renewed its key too late, or stopped renewing it",
      why: "The key expired while its worker held the lock, although Redis answered all the time.",
      fix: "Renew after a third of the TTL, so that a second try is possible, and go on until the release. Give each hold a timer of its own, so that another call for the same key cannot stop it.",
      timed: true,
    },
    "given up": {
      suspicion: false,
      title: "The lock stopped renewing its key, and aborted a job although nothing had gone wrong",
      why: "Redis answered all the time, but the lock sent no further renewal. Before the lease ended, it told the job that the lock was lost.",
      fix: "Renew until the release. Give each hold a timer of its own, so that the end of one job does not stop the renewals of another.",
      timed: true,
    },
    "shortened lease": {
      suspicion: false,
      title: "A renewal made the lease shorter",
      why: "After the renewal the key had less time than before, or less than had been asked for.",
      fix: "Give the key its whole TTL at each renewal, in milliseconds (PEXPIRE).",
    },
    "growing lease": {
      title: "Each renewal makes the lease longer than the one before",
      why: "The renewal adds its time to what was left. If the holder dies, nobody gets the lock until all of it is over.",
      fix: "Set the TTL anew at each renewal (PEXPIRE with the TTL), and add nothing to it.",
    },
    "wrong unit": {
      suspicion: false,
      title: "A renewal made the lease a thousand times as long",
      why: "The renewal gives milliseconds to a command that takes seconds. If the holder dies, nobody gets the lock until this time is over.",
      fix: "Renew with PEXPIRE, which takes milliseconds. EXPIRE and EX take seconds.",
    },
    "taken again": {
      title: "A renewal took a lock again that had expired",
      why: "The key was gone, and the extension wrote it anew. Another worker may have held the lock in between, and its holder does not learn of it.",
      fix: "Extend the key only if it still has the token (compare and PEXPIRE in one Lua script). Otherwise answer that the worker is not the owner.",
    },
  },
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => {
      const index = indexRound(armRound);
      return holdsOf(index).flatMap((hold) => {
        const own = storedKeysOf(index)(hold);
        if (own.length === 0) return [];
        return [
          ...shortened(index, hold, own, run.plan),
          ...own.flatMap((stored) => growing(index, hold, stored)),
          ...own.flatMap((stored) => wrongUnit(index, hold, stored)).slice(0, 1),
          ...ranOut(index, hold, own),
          ...givenUp(index, hold, own),
          ...takenAgain(index, hold),
        ];
      });
    });
    return findingsOf(renewal.name, cases, "hold");
  },
};

/** Smaller differences are no finding, ms: times at a server are not known exactly, and a library may round. */
const CLOSE_MS = 50;
/** A library may shorten the lease by this part, because clocks do not run equally fast. */
const MARGIN_PART = 0.05;

function shortened(index: RoundIndex, hold: Hold, storedKeys: readonly StoredKey[], { ttlMs }: LockPlan): Case[] {
  const atNs = carriedOutNs(index);
  const isWithin = (event: HistoryEvent) =>
    isTimeKnown(index)(event) && atNs(event) > hold.startNs && atNs(event) < hold.endNs - CLOSE_MS * 1e6;
  const askedMs = isAskedByHolder(index, hold.execution) ? ttlMs * (1 - MARGIN_PART) : 0;
  return storedKeys.flatMap((stored): Case[] => {
    const events = [stored.set, ...stored.extensions, ...(stored.end?.how === "deleted" ? [stored.end.event] : [])];
    for (const [position, event] of events.entries()) {
      const before = events[position - 1];
      if (!before || !isWithin(event) || isByAnother(index)(event)) continue;
      const [givenMs, earlierMs] = [ttlOf(event), ttlOf(before)];
      if (givenMs === undefined || earlierMs === undefined) continue;
      const sinceMs = Math.max((atNs(event) - atNs(before)) / 1e6, serverMsOf(event) - serverMsOf(before));
      const leftMs = Math.max(earlierMs - sinceMs, askedMs);
      if (givenMs < leftMs - CLOSE_MS)
        return [describeShortened(index, hold, { stored, before, event, givenMs, leftMs })];
    }
    return [];
  });
}

/** A lease grows if this many renewals in a row each give more time, and the TTL grows by the factor `GROWTH_FACTOR`. */
const GROWING_RENEWALS = 3;
const GROWTH_FACTOR = 2;

function growing(index: RoundIndex, hold: Hold, { set, extensions, node }: StoredKey): Case[] {
  const given = [set, ...extensions].map((event) => ({ event, ttlMs: ttlOf(event) ?? 0 }));
  const grows = (position: number) => given[position]!.ttlMs > given[position - 1]!.ttlMs + CLOSE_MS;
  for (let last = GROWING_RENEWALS; last < given.length; last++) {
    const first = given[last - GROWING_RENEWALS]!;
    const { event, ttlMs } = given[last]!;
    if (ttlMs < GROWTH_FACTOR * first.ttlMs || !grows(last) || !grows(last - 1) || !grows(last - 2)) continue;
    const [firstTtl, lastTtl] = [first.ttlMs, ttlMs].map((ms) => duration(ms * 1e6));
    return [
      {
        index,
        class: "growing lease",
        weight: ttlMs,
        message: `The renewals by ${worker(hold.execution)} gave ${hold.key} more time each: from ${firstTtl} to ${lastTtl} on node ${node}.`,
        evidence: () =>
          excerpt(
            [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
            [first.event, `the key has ${firstTtl} from here`],
            [event, `the renewal gives it ${lastTtl}`],
            [hold.endEvent, "its holder ends its hold"],
          ),
      },
    ];
  }
  return [];
}

function wrongUnit(index: RoundIndex, hold: Hold, { set, extensions, node }: StoredKey): Case[] {
  const firstMs = ttlOf(set);
  const event = extensions.find(
    (one) => firstMs && ttlOf(one) === 1_000 * firstMs && carriedOutNs(index)(one) < hold.endNs - CLOSE_MS * 1e6,
  );
  if (!firstMs || !event) return [];
  const [first, given] = [firstMs, 1_000 * firstMs].map((ms) => duration(ms * 1e6));
  return [
    {
      index,
      class: "wrong unit",
      weight: 0,
      message: `The lease of ${worker(hold.execution)} on ${hold.key} was ${first}. On node ${node}, ${commandText(commandOf(event))} made it ${given}.`,
      evidence: () =>
        excerpt(
          [set, `the key has ${first} from here`],
          [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
          [event, `the renewal gives it ${given}`],
        ),
    },
  ];
}

/** An extension that succeeded, and that wrote the key although it had expired, on most of the servers. */
function takenAgain(index: RoundIndex, { key, acquire, execution }: Hold): Case[] {
  if (execution.extends.length === 0) return [];
  const atNs = carriedOutNs(index);
  const byNode = [...groupBy(storedKeysOfToken(index)(key, acquire.end.token), ({ node }) => String(node)).values()];
  for (const { invoke, end } of execution.extends) {
    if (!invoke || end?.phase !== "ok") continue;
    const isWithin = ({ set }: StoredKey) =>
      isTimeKnown(index)(set) && atNs(set) >= invoke.atNs && atNs(set) <= end.atNs;
    const taken = byNode.flatMap((own) => {
      const expired = own.find(
        (stored, position) => stored.end?.how === "expired" && own.slice(position + 1).some(isWithin),
      );
      return expired ? [{ expired, anew: own.findLast(isWithin)! }] : [];
    });
    if (taken.length <= capabilitiesOf(index).nodes / 2) continue;
    const { expired, anew } = taken[0]!;
    return [
      {
        index,
        class: "taken again",
        weight: atNs(anew.set) - atNs(expired.set),
        message: `The lease of ${worker(execution)} on ${key} had expired. Its extension wrote the key anew, and was told to have succeeded.`,
        evidence: () =>
          excerpt(
            [acquire.end, `${worker(execution)} is granted ${key}`],
            [expired.extensions.at(-1) ?? expired.set, "the key has its last TTL from here"],
            [invoke, `${worker(execution)} extends its lock`],
            [anew.set, "the key is written anew"],
            [end, "the extension is said to have succeeded"],
          ),
      },
    ];
  }
  return [];
}

/** Did another worker send the command? The check `ownership` judges such commands. */
const isByAnother = oncePerObject((index: RoundIndex) => {
  const others = serverKeys(index).interferences.filter(({ token }) => token !== "the owner's");
  const events = new Set(others.map(({ event }) => event));
  return (event: HistoryEvent) => events.has(event);
});

/** Did the worker extend the lock by hand? Then it asked for the whole TTL, unless the lock returned another end. */
function isAskedByHolder(index: RoundIndex, { extends: extensions }: Execution): boolean {
  return (
    capabilitiesOf(index).renewal === "manual" &&
    extensions.length > 0 &&
    extensions.every(({ end }) => end?.validUntilMs === undefined)
  );
}

const commandOf = ({ detail }: HistoryEvent) => detail as unknown as CommandDetail;
const serverMsOf = (event: HistoryEvent): number => commandOf(event).serverMs;

function describeShortened(
  index: RoundIndex,
  hold: Hold,
  found: { stored: StoredKey; before: HistoryEvent; event: HistoryEvent; givenMs: number; leftMs: number },
): Case {
  const { stored, before, event, givenMs, leftMs } = found;
  const left = duration(leftMs * 1e6);
  const given = givenMs > 0 ? `only ${duration(givenMs * 1e6)}` : "none, which deletes it";
  return {
    index,
    class: "shortened lease",
    weight: leftMs - givenMs,
    message: `A renewal by ${worker(hold.execution)} shortened its lease on ${hold.key}: on node ${stored.node}, ${commandText(commandOf(event))} gave the key ${given}, where it ought to have had ${left} or more.`,
    evidence: () =>
      excerpt(
        [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
        [before, `the key has ${duration((ttlOf(before) ?? 0) * 1e6)} from here`],
        [event, `the renewal leaves it ${givenMs > 0 ? duration(givenMs * 1e6) : "nothing"}`],
        [hold.endEvent, "its holder ends its hold"],
      ),
  };
}

/**
 * A renewal comes at the last moment if the rest of the lease is below both limits: this part of the TTL, and this many
 * ms.
 */
const LAST_MOMENT_PART = 0.1;
const LAST_MOMENT_MS = 100;

function ranOut(index: RoundIndex, hold: Hold, storedKeys: readonly StoredKey[]): Case[] {
  const { lease, nodes } = capabilitiesOf(index);
  if (renewalOf(index) !== "auto" || lease !== "ttl") return [];
  const atNs = carriedOutNs(index);
  // Until when each node had the key, by the last TTL that it was given. The median node decides for the majority.
  const given = storedKeys
    .flatMap((stored) => {
      const from = [stored.set, ...stored.extensions].findLast((event) => atNs(event) <= hold.endNs);
      const ttlMs = from && ttlOf(from);
      return ttlMs === undefined ? [] : [{ stored, from: from!, ttlMs, untilNs: atNs(from!) + ttlMs * 1e6 }];
    })
    .sort((a, b) => b.untilNs - a.untilNs);
  const last = given[Math.floor(Math.max(nodes, serverKeys(index).nodes.size) / 2)];
  if (!last) return [];
  const { from, ttlMs, untilNs, stored } = last;
  const tookIt =
    stored.end &&
    stored.end.how !== "expired" &&
    (stored.end.how !== "deleted" || isByAnother(index)(stored.end.event));
  if (tookIt || isByAnother(index)(from)) return [];
  const isLost = hold.endedBy === "lost";
  if (!isLost && hold.endNs - untilNs <= CLOSE_MS * 1e6) return [];
  const renewals = renewalCommandsOf(index)(hold).filter(({ event }) => event.atNs > from.atNs);
  const isNever = !isLost && renewals.length === 0 && hold.endNs - untilNs > (ttlMs * 1e6) / 2;
  // A disturbance before the last renewal can excuse a late renewal. It does not excuse that no further renewal was
  // sent.
  const span = {
    startNs: isNever ? atNs(from) : atNs(from) - ttlMs * 1e6,
    endNs: Math.max(untilNs, isLost ? hold.endNs : untilNs),
  };
  if (!isTimeKnown(index)(from) || isDisturbed(index, hold, span, ttlMs)) return [];
  const next = renewals.find(({ node }) => node === stored.node)?.event;
  const minNs = shortestIntervalNs(index);
  const reserveMs = ttlMs - minNs / 1e6;
  const isLastMoment = reserveMs < Math.min(LAST_MOMENT_MS, ttlMs * LAST_MOMENT_PART);
  if (!isNever && !(next && isLastMoment)) return [];
  const node = `node ${stored.node}`;
  const how = isLost
    ? `${worker(hold.execution)} lost its lock on ${hold.key}`
    : `The key of ${hold.key} ran out while ${worker(hold.execution)} held it`;
  const why =
    next && isLastMoment
      ? `the key had ${duration(ttlMs * 1e6)}, and no renewal of this lock comes sooner than ${duration(minNs)} after the last; this one, ${commandText(commandOf(next))}, came after ${duration(atNs(next) - atNs(from))}. Renew earlier, such as every third of the TTL`
      : `the key had ${duration(ttlMs * 1e6)} from ${commandText(commandOf(from))} on, and no renewal came for ${duration(hold.endNs - atNs(from))}`;
  return [
    {
      index,
      class: "ran out",
      weight: hold.endNs - untilNs,
      message: `${how}, though ${node} answered all the time: ${why}.`,
      evidence: () =>
        excerpt(
          [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
          [from, `the key has ${duration(ttlMs * 1e6)} from here`],
          [next, "only now comes a renewal"],
          [hold.endEvent, isLost ? "its holder is told that the lock is lost" : "its holder ends its hold"],
        ),
    },
  ];
}

/** A renewal is due at the latest after this part of the TTL. */
const DUE_PART = 0.75;

/** The lock reported a loss, and then deleted keys that it had not renewed for long. A late renewal would have come before the deletion. */
function givenUp(index: RoundIndex, hold: Hold, storedKeys: readonly StoredKey[]): Case[] {
  if (hold.endedBy !== "lost" || renewalOf(index) !== "auto") return [];
  const atNs = carriedOutNs(index);
  const lastTtlOf = ({ set, extensions }: StoredKey) => extensions.at(-1) ?? set;
  const isNeglected = (stored: StoredKey) => {
    const { end, ttlMs } = stored;
    const from = lastTtlOf(stored);
    if (ttlMs === null || end?.how !== "deleted" || isByAnother(index)(end.event)) return false;
    const isOverdue = isTimeKnown(index)(from) && hold.endNs - atNs(from) > DUE_PART * ttlMs * 1e6;
    const span = { startNs: atNs(from) - ttlMs * 1e6, endNs: hold.endNs };
    return isOverdue && atNs(end.event) >= hold.endNs && !isDisturbed(index, hold, span, ttlMs);
  };
  if (!storedKeys.every(isNeglected)) return [];
  const [stored] = storedKeys as [StoredKey];
  const from = lastTtlOf(stored);
  const silentNs = hold.endNs - atNs(from);
  return [
    {
      index,
      class: "given up",
      weight: silentNs,
      message: `${worker(hold.execution)} was told that it had lost ${hold.key}. The lock had sent no renewal for ${duration(silentNs)}, though node ${stored.node} answered all the time.`,
      evidence: () =>
        excerpt(
          [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
          [from, "the key gets its TTL for the last time"],
          [hold.endEvent, "the job is aborted"],
        ),
    },
  ];
}

/** The shortest time between two renewals in this round, ns. It is about the interval at which the lock renews. */
const shortestIntervalNs = oncePerObject((index: RoundIndex): number => {
  const atNs = carriedOutNs(index);
  const sets = groupBy(serverKeys(index).storedKeys, ({ token, node }) => `${node} ${token}`);
  let least = Number.POSITIVE_INFINITY;
  for (const hold of holdsOf(index)) {
    for (const [node, own] of groupBy(renewalCommandsOf(index)(hold), (command) => String(command.node))) {
      const set = sets.get(`${node} ${hold.acquire.end.token}`)?.[0]?.set;
      const times = [...(set ? [set] : []), ...own.map(({ event }) => event)].map(atNs);
      for (const [position, time] of times.entries()) {
        if (position > 0) least = Math.min(least, time - times[position - 1]!);
      }
    }
  }
  return least;
});

/**
 * The worker's longest wait for a processor, ms, if this wait explains why it acted late. Within that time after the end
 * of the lease, it must have sent a renewal, told its job of the loss, or died.
 */
export function lateByMachineMs(index: RoundIndex, hold: Hold): number | undefined {
  const atNs = carriedOutNs(index);
  const { execution } = hold;
  for (const { set, extensions, ttlMs, node } of storedKeysOf(index)(hold)) {
    const fromNs = atNs(extensions.findLast((event) => atNs(event) <= hold.endNs) ?? set);
    const endNs = fromNs + (ttlMs ?? Number.POSITIVE_INFINITY) * 1e6;
    const next = renewalCommandsOf(index)(hold).find((command) => command.node === node && atNs(command.event) > endNs);
    const hasGivenUp = (hold.endedBy === "lost" || hold.endedBy === "death") && hold.endNs > endNs;
    if (!next && !hasGivenUp) continue;
    const actedNs = next ? atNs(next.event) : hold.endNs;
    const waits = samplesOf(index, execution).filter(
      (sample) => sample.atNs >= fromNs && sample.atNs <= actedNs + SAMPLE_EVERY_NS,
    );
    const longestMs = Math.max(0, ...waits.map((sample) => machineDelayMs(index, sample)));
    if (actedNs - endNs <= longestMs * 1e6) return longestMs;
  }
  return undefined;
}

/** Any lock must be able to renew in time if its event loop is blocked for less than this, ms. */
const SMALL_DELAY_MS = 50;

/** Did a fault, a gap in the trace or a blocked event loop disturb the renewals? If it is not known, the answer is yes. */
function isDisturbed(index: RoundIndex, { execution }: Hold, { startNs, endNs }: Span, ttlMs: number): boolean {
  // A fault without an effect only makes something a little slower.
  const disturbs = ({ effects }: FaultWindow) => Object.values(effects).some(Boolean);
  if (faultWindows(index).some((window) => intersects(window, startNs, endNs) && disturbs(window))) return true;
  if (brokenAssumptionsBetween(index, startNs, endNs).length > 0) return true;
  if (serverKeys(index).gaps.some((gap) => gap.startNs <= endNs && gap.endNs >= startNs)) return true;
  const blockedMs = maxBlockedMs(index, execution, { startNs, endNs });
  return blockedMs === undefined || blockedMs > Math.max(SMALL_DELAY_MS, ttlMs * LAST_MOMENT_PART);
}

/** The samples of the process in which the job ran. */
const samplesOf = ({ samples }: RoundIndex, { worker: number, incarnation }: Execution): HistoryEvent[] =>
  samples.filter((sample) => sample.worker === number && (sample.incarnation ?? 1) === incarnation);

/** The longest time for which the worker's event loop was blocked, ms. Undefined: there are no samples for the whole time. */
function maxBlockedMs(index: RoundIndex, execution: Execution, { startNs, endNs }: Span): number | undefined {
  // The worker of a simulation takes no samples, since it never waits for a processor.
  const { ready } = index.incarnations.get(`${execution.worker}.${execution.incarnation}`) ?? {};
  if (ready?.detail?.simulated === true) return 0;
  const own = samplesOf(index, execution);
  const from = own.findIndex(({ atNs }) => atNs >= startNs);
  const to = own.findIndex(({ atNs }) => atNs >= endNs);
  if (from < 0 || to < 0) return undefined;
  const delaysMs = own.slice(from, to + 1).map(loopDelayMs);
  return delaysMs.includes(undefined) ? undefined : Math.max(...delaysMs.map(Number));
}
