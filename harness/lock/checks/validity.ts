import type { Check } from "../../contracts/check.ts";
import type { CommandDetail, HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { groupBy, oncePerObject } from "../../core/collections.ts";
import { duration } from "../../core/words.ts";
import { type FaultWindow, faultWindows, serverClockStep, workerPauses } from "../../history/fault-windows.ts";
import { capabilitiesOf, indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { type Case, excerpt, findingsOf, worker } from "./findings.ts";
import { renewalOf, storedKeysOf, triesFor } from "./hold-commands.ts";
import { type Hold, holdsOf, promiseOf } from "./holds.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { keyChangeOf, ttlOf } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { LONG_LEASE_FACTOR } from "./taken-times.ts";
import { senderOfCommand } from "./trace-senders.ts";
import { COMMAND_TIME_ERROR_NS, carriedOutNs, isTimeKnown } from "./trace-times.ts";
import { isSameToken, valueOwners } from "./value-owners.ts";

/** When acquire returns, the servers still have the key. */
export const validity: Check = {
  name: "validity",
  needsTrace: true,
  suspicions: true,
  summary: "When acquire returns a lock, its key is on a majority of the servers and its lease still runs",
  classes: {
    "no key": {
      title: "The lock was granted, but its key was on no server",
      why: "The lock took an error or a refusal from Redis for a success. The next worker that asks is granted the same lock.",
      fix: "Check what Redis answers to the SET. Without an OK, the lock is not granted.",
    },
    "no majority": {
      title: "The lock was granted, but its key was on too few servers",
      why: "A lock on several servers is safe only if more than half of them have its key. Otherwise two workers can each have some of the servers.",
      fix: "Count the servers that said OK, and grant the lock only with a majority, such as 3 of 5.",
    },
    "another's key": {
      title: "The lock was granted while another worker's key was in Redis",
      why: "The lock took a refusal from Redis for a success, or did not check whose key it was.",
      fix: "Take the key with SET NX, and grant the lock only if Redis answers OK.",
    },
    "dead grant": {
      title: "The lock was granted after its lease had already ended",
      why: "It took longer than the TTL until acquire returned, and the lock did not subtract this time from the lease.",
      fix: "Measure with a monotonic clock how long acquire takes. Refuse the lock if too little of its lease is left, such as less than half of it.",
      harmlessWhenFenced: true,
    },
    "short lease": {
      suspicion: false,
      title: "Redis got a shorter lease than the worker had asked for",
      why: "The worker relies on the time that it asked for, and the key expires before that.",
      fix: "Give Redis the whole TTL in the right unit (PX takes milliseconds, EX takes seconds), or tell the worker when the lease really ends.",
    },
    "long promise": {
      title: "The lock promised more time than it had in Redis",
      why: "The lock said until when the worker holds it, and the key expires before that. The worker goes on while the next one gets the lock.",
      fix: "Count the lease from before the command that wrote the key, with the same TTL that Redis got.",
    },
    "long lease": {
      suspicion: false,
      title: "Redis got a lease that is a hundred times too long, or longer still",
      why: "A unit was mistaken. If the holder dies, nobody gets the lock until the key expires, and that takes hours instead of seconds.",
      fix: "Give Redis the TTL in the right unit: PX takes milliseconds, EX takes seconds.",
    },
  },
  gravest: ["no key", "no majority", "another's key", "long lease"],
  timed: true,
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => {
      const index = indexRound(armRound);
      const dead = deadGrants(index, run.plan).filter(({ excusedBy }) => !excusedBy);
      return [
        ...keylessGrants(index),
        ...dead.map((each) => describeDeadGrant(index, each)),
        ...leasesNotAsAsked(index, run.askedTtlMs ?? run.plan.ttlMs),
        ...promisesTooLong(index, run.plan),
      ];
    });
    return findingsOf(validity.name, cases, "grant");
  },
};

/** A hold whose lease was over at the servers when acquire returned. */
interface DeadGrant {
  hold: Hold;
  /** The nodes on which the lease was over, the command from which it counts, and for how long it was over, ns. */
  dead: readonly { stored: StoredKey; from: HistoryEvent; byNs: number }[];
  /** The fault that stopped the worker after the last reply had reached it. No lock can notice that. */
  excusedBy: FaultWindow | undefined;
}

/** All dead grants. The result counts the excused ones, which are no findings. */
export function deadGrants(index: RoundIndex, { ttlMs }: Pick<LockPlan, "ttlMs">): DeadGrant[] {
  const { nodes, gaps } = serverKeys(index);
  if (nodes.size === 0) return [];
  const known = capabilitiesOf(index).nodes;
  const total = Math.max(known, nodes.size);
  // This many nodes may lack the key, and the others are still a majority.
  const mayLack = total - (Math.floor(total / 2) + 1);
  return holdsOf(index).flatMap((hold): DeadGrant[] => {
    const own = storedKeysOf(index)(hold);
    // Without a SET in the trace nothing is known: the trace began late, or the lock has no such key.
    if (own.length === 0) return [];
    const calledNs = hold.acquire.invoke?.atNs ?? 0;
    if (gaps.some(({ startNs, endNs }) => startNs <= hold.startNs && endNs >= calledNs)) return [];
    const dead = own.flatMap((stored) => endedLeaseOn(index, stored, hold, ttlMs));
    // A node whose trace shows no SET never had the key.
    const unset = [...nodes].filter((node) => !own.some((stored) => stored.node === node)).length;
    if (dead.length === 0 || dead.length + unset <= mayLack) return [];
    const excusedBy = stopAfterReplies(index, hold, own);
    return [{ hold, dead, excusedBy }];
  });
}

function endedLeaseOn(
  index: RoundIndex,
  stored: StoredKey,
  { startNs, errorNs }: Hold,
  ttlMs: number,
): DeadGrant["dead"] {
  // In favour of the lock: the lease counts from the last command before the grant, and from its receipt.
  const atNs = carriedOutNs(index);
  const from = [stored.set, ...stored.extensions].filter((event) => atNs(event) <= startNs + errorNs).at(-1);
  if (!from) return [];
  const byNs = startNs - errorNs - (from.atNs + (ttlOf(from) ?? stored.ttlMs ?? ttlMs) * 1e6);
  if (byNs <= 0) return [];
  const moved = serverClockStep(index, stored.node, { startNs: from.atNs, endNs: startNs });
  return moved ? [] : [{ stored, from, byNs }];
}

/**
 * The fault that stopped the worker between the last reply and the return of acquire. A stop does not count if another
 * fault held replies back when it began.
 */
function stopAfterReplies(index: RoundIndex, hold: Hold, storedKeys: readonly StoredKey[]): FaultWindow | undefined {
  const repliedNs = lastReplyNs(index, hold) ?? Math.max(...storedKeys.map(({ set }) => set.atNs));
  const windows = faultWindows(index);
  return workerPauses(index, hold.execution.worker).find(
    (stop) =>
      stop.startNs >= repliedNs &&
      stop.startNs <= hold.startNs &&
      !windows.some((held) => held.effects.holdsReplies && held.startNs <= stop.startNs && held.endNs > stop.startNs),
  );
}

/** When the proxy passed on the last reply to this acquire, ns. Undefined: the trace has no such reply. */
function lastReplyNs(index: RoundIndex, { key, execution, acquire, startNs }: Hold): number | undefined {
  const calledNs = acquire.invoke?.atNs ?? 0;
  return index.trace.findLast(
    (event) =>
      event.detail?.kind === "reply" &&
      event.key === key &&
      event.detail.worker === execution.worker &&
      event.atNs >= calledNs &&
      event.atNs <= startNs,
  )?.atNs;
}

function describeDeadGrant(index: RoundIndex, { hold, dead }: DeadGrant): Case {
  const least = Math.min(...dead.map(({ byNs }) => byNs));
  const nodes = dead.length === 1 ? `node ${dead[0]!.stored.node}` : `${dead.length} nodes`;
  return {
    index,
    class: "dead grant",
    weight: least,
    message: `${worker(hold.execution)} was granted ${hold.key} when its lease on ${nodes} had been over for ${duration(least)} or more.`,
    evidence: () =>
      excerpt(
        [hold.acquire.invoke, `${worker(hold.execution)} asks for ${hold.key}`],
        ...dead.map(({ stored, from }) => [from, `the lease on node ${stored.node} counts from here`] as const),
        [hold.acquire.end, "the grant returns, later than that + TTL"],
      ),
  };
}

/** When sentinels start a failover by themselves, the harness may hear of it this much later than the workers, ns. */
const FAILOVER_NOTICE_LAG_NS = 2e9;

/**
 * Finds grants whose key is not on a majority of the servers. The next worker that asks is granted the lock too. This happens
 * if a lock grants although Redis failed, if it counts too few nodes as a majority, or if it ignores what Redis answered.
 */
function keylessGrants(index: RoundIndex): Case[] {
  const { decides, nodes: needed } = capabilitiesOf(index);
  const declared = declaredKeys(index);
  if (!decides || declared.size === 0) return [];
  const total = Math.max(needed, declared.size);
  const quorum = Math.floor(total / 2) + 1;
  // After a failover another server has the keys, and that one is not traced.
  const failover = faultWindows(index).find(({ effects }) => effects.takesKeys === "failover");
  const movedNs =
    failover && failover.startNs - (failover.injected?.detail?.action === "observed" ? FAILOVER_NOTICE_LAG_NS : 0);
  return holdsOf(index).flatMap((hold): Case[] => {
    if (movedNs !== undefined && hold.startNs >= movedNs) return [];
    const states = [...declared.values()].map((keys) => keyStateOn(index, hold, keys));
    const without = states.flatMap((each) => ("reason" in each ? [each] : []));
    if (total - without.length >= quorum) return [];
    const own = states.filter(({ kind }) => kind === "own").length;
    const isAnothers = own === 0 && without.some(({ kind }) => kind === "another's");
    const what = isAnothers
      ? "while another held it at the server"
      : own === 0
        ? "and its key was on no server"
        : `and its key was on ${own} of ${total} servers only`;
    return [
      {
        index,
        class: isAnothers ? "another's key" : own === 0 ? "no key" : "no majority",
        weight: without.length,
        message: `${worker(hold.execution)} was granted ${hold.key}, ${what}: ${without[0]!.reason}.`,
        evidence: () =>
          excerpt(
            [hold.acquire.invoke, `${worker(hold.execution)} asks for ${hold.key}`],
            ...without.flatMap(({ events }) => events),
            [hold.acquire.end, "and it is granted"],
          ),
      },
    ];
  });
}

type Declared = Extract<TraceDetail, { kind: "watching" }>;

/** The Redis keys that the lock names in `redisKeys`, and that the trace watches, by node. */
function declaredKeys(index: RoundIndex): Map<string, Declared[]> {
  const declared = index.trace.flatMap(({ detail }) =>
    detail?.kind === "watching" ? [detail as unknown as Declared] : [],
  );
  return groupBy(declared, ({ node }) => String(node));
}

const commandsOnNode = oncePerObject((index: RoundIndex): ReadonlyMap<string, HistoryEvent[]> => {
  const commands = index.trace.filter(({ detail }) => detail?.kind === "command" && detail.client !== "fault");
  return groupBy(commands, ({ key, detail }) => `${detail?.node} ${key}`);
});

const storedOnNode = oncePerObject(
  (index: RoundIndex): ReadonlyMap<string, StoredKey[]> =>
    groupBy(serverKeys(index).storedKeys, ({ node, key }) => `${node} ${key}`),
);

/** What a node had under the key of a grant when acquire returned. */
type KeyState =
  /** The key with the token of the grant; or the trace does not show the key. */
  | { kind: "own" | "unknown" }
  /** No key, or the key with the token of another holder. */
  | { kind: "missing" | "another's"; reason: string; events: readonly (readonly [HistoryEvent, string])[] };

function keyStateOn(index: RoundIndex, hold: Hold, declared: readonly Declared[]): KeyState {
  const { key, acquire, startNs, errorNs } = hold;
  const { node } = declared[0]!;
  const { token = "" } = acquire.end;
  const { gaps } = serverKeys(index);
  if (!acquire.invoke) return { kind: "unknown" };
  const calledNs = acquire.invoke.atNs - errorNs;
  const returnedNs = startNs + errorNs;
  if (gaps.some((gap) => gap.node === node && gap.startNs <= returnedNs && gap.endNs >= calledNs)) {
    return { kind: "unknown" };
  }
  const doneNs = carriedOutNs(index);
  const byReturn = (event: HistoryEvent) => !isTimeKnown(index)(event) || doneNs(event) <= returnedNs + MARGIN_NS;
  const during = (event: HistoryEvent) => byReturn(event) && !(doneNs(event) < calledNs && isTimeKnown(index)(event));
  const commands = commandsOnNode(index).get(`${node} ${key}`) ?? [];
  if (commands.some((event) => during(event) && !isUnderstood(event.detail as unknown as CommandDetail))) {
    return { kind: "unknown" };
  }

  const isDeclared = ({ set }: StoredKey) => declared.some(({ db }) => db === (set.detail?.db ?? 0));
  const storedKeys = (storedOnNode(index).get(`${node} ${key}`) ?? []).filter(isDeclared);
  if (storedKeys.some((stored) => stored.token === token && byReturn(stored.set))) return { kind: "own" };
  // If the lock writes no tokens, a key that was written during the call may be that of this grant.
  if (!valueOwners(index).writesTokens && storedKeys.some(({ set }) => during(set))) return { kind: "unknown" };

  const anothers = storedKeys.find(
    (stored) => stored.token !== token && wasThereThroughout(index, stored, calledNs, returnedNs),
  );
  // A lock may keep its key after a release, and grant it again within the same process.
  const isKept = (stored: StoredKey) =>
    byReturn(stored.set) && !(stored.end && doneNs(stored.end.event) < calledNs) && isOfWorker(index, stored, hold);
  if (storedKeys.some(isKept)) return { kind: "unknown" };
  if (!anothers && triesFor(index)(hold).some((each) => each.node === node)) return { kind: "unknown" };
  const sent = commands.findLast((event) => during(event) && isWriteFor(event, token)) ?? lateWrite(commands, token);
  return { kind: anothers ? "another's" : "missing", ...describeState(index, hold, { declared, sent, anothers }) };
}

/** In favour of the lock, this check allows twice the error that the time of a command has, ns. */
const MARGIN_NS = 2 * COMMAND_TIME_ERROR_NS;

/** Locks in hashes, sorted sets and lists are not judged here: what their commands mean depends on the lock. */
const isUnderstood = (command: CommandDetail) => keyChangeOf(command) !== undefined;

const WRITES = new Set(["SET", "SETNX", "GETSET", "SETEX", "PSETEX"]);

function isWriteFor({ detail }: HistoryEvent, token: string): boolean {
  const { command, args, scriptArgs = [] } = detail as unknown as CommandDetail;
  return WRITES.has(command) && [...args, ...scriptArgs].some((text) => isSameToken(text, token));
}

const lateWrite = (commands: readonly HistoryEvent[], token: string) =>
  commands.find((event) => isWriteFor(event, token));

/** Was the key on the server from before the call of acquire until after its return? */
function wasThereThroughout(index: RoundIndex, stored: StoredKey, calledNs: number, returnedNs: number): boolean {
  const doneNs = carriedOutNs(index);
  const { set, extensions, end, doubtful } = stored;
  const last = [set, ...extensions].filter((event) => doneNs(event) <= calledNs).at(-1);
  const isKnown = isTimeKnown(index)(set) && !doubtful;
  if (!last || !isKnown || (end && end.event.atNs <= returnedNs + MARGIN_NS)) return false;
  const ttlMs = ttlOf(last) ?? stored.ttlMs;
  return ttlMs === null || doneNs(last) + ttlMs * 1e6 > returnedNs + MARGIN_NS;
}

function isOfWorker(index: RoundIndex, { token, key, set }: StoredKey, { execution }: Hold): boolean {
  // Where values have no tokens, the connection shows whose key it is.
  if (!valueOwners(index).writesTokens && senderOfCommand(index, set) === execution.worker) return true;
  return holdsOf(index).some(
    (other) =>
      other.key === key &&
      other.acquire.end.token === token &&
      other.execution.worker === execution.worker &&
      other.execution.incarnation === execution.incarnation,
  );
}

function describeState(
  index: RoundIndex,
  { key, startNs }: Hold,
  {
    declared,
    sent,
    anothers,
  }: { declared: readonly Declared[]; sent: HistoryEvent | undefined; anothers: StoredKey | undefined },
): Pick<Extract<KeyState, { reason: string }>, "reason" | "events"> {
  const { node, db, before, after } = declared[0]!;
  const events: [HistoryEvent, string][] = anothers
    ? [[anothers.set, `another's token is written on node ${node}`]]
    : [];
  const had = anothers ? `node ${node} had the key with another token, and ` : "";
  if (!sent) return { reason: `${had}node ${node} got no command that writes ${before}${key}${after}`, events };
  const { command, args, db: sentTo = 0 } = sent.detail as unknown as CommandDetail;
  const text = [command, ...args].map((word) => (word.length > 48 ? `${word.slice(0, 47)}…` : word)).join(" ");
  const lateNs = carriedOutNs(index)(sent) - startNs;
  const became = declared.every((each) => each.db !== sentTo)
    ? `wrote to database ${sentTo}, and the lock declares database ${db}`
    : lateNs > MARGIN_NS
      ? `was carried out ${duration(lateNs)} after the grant had returned`
      : "wrote nothing";
  events.push([sent, `${command} ${became}`]);
  return { reason: `${had}"${text}" on node ${node} ${became}`, events };
}

/** A lease may be shorter than asked by this part of the TTL and by this many ms: rounding, or a margin of the library. */
const MARGIN_PART = 0.05;
const MARGIN_MS = 50;

/** Some libraries count the lease from the reply and not from the request. This much difference is no finding, ms. */
const REPLY_MS = 250;

/** The same number in seconds, where milliseconds were asked for. */
const MISTAKEN_UNIT = 1_000;

/**
 * Finds grants whose key got another TTL than the worker had asked for. A lock that renews itself may choose any TTL,
 * and so may a wrapper such as `withLock`. Such a lock is blamed only for a mistaken unit. A lock that returns the end
 * of its lease (`validUntil`) may choose a shorter one.
 */
function leasesNotAsAsked(index: RoundIndex, ttlMs: number): Case[] {
  const choosesTtl = renewalOf(index) === "auto" || capabilitiesOf(index).choosesTtl;
  const isLong = (givenMs: number) =>
    choosesTtl ? givenMs === ttlMs * MISTAKEN_UNIT : givenMs >= ttlMs * LONG_LEASE_FACTOR;
  const { nodes } = serverKeys(index);
  const atNs = carriedOutNs(index);
  const quorum = Math.max(capabilitiesOf(index).nodes, nodes.size) / 2;
  return holdsOf(index).flatMap((hold): Case[] => {
    const own = storedKeysOf(index)(hold);
    const leases = own.flatMap(({ set, extensions }) => {
      const given = [set, ...extensions].filter((event) => atNs(event) <= hold.startNs).at(-1);
      const givenMs = given && relativeTtlMs(given);
      return givenMs === undefined ? [] : [{ given: given!, givenMs }];
    });
    const long = leases.filter(({ givenMs }) => isLong(givenMs));
    if (long.length > quorum) return [describeLease(index, hold, { class: "long lease", ...long[0]! }, ttlMs)];
    if (choosesTtl) return [];
    if (promiseOf(hold, { ttlMs, renewsByItself: false, atNs: hold.startNs }).basis !== "ttl") return [];
    const short = leases.filter(({ givenMs }) => givenMs < ttlMs * (1 - MARGIN_PART) - MARGIN_MS);
    return short.length > quorum ? [describeLease(index, hold, { class: "short lease", ...short[0]! }, ttlMs)] : [];
  });
}

/**
 * Finds grants whose promised end (`validUntil`) comes after the key has expired on a majority of the servers. For example, the lock rounded the
 * TTL down, or it counted from its last try although an earlier one had written the key.
 */
function promisesTooLong(index: RoundIndex, { ttlMs }: LockPlan): Case[] {
  const { nodes } = serverKeys(index);
  const atNs = carriedOutNs(index);
  const quorum = Math.max(capabilitiesOf(index).nodes, nodes.size) / 2;
  const steps = faultWindows(index).filter(({ effects }) => effects.clock !== undefined);
  return holdsOf(index).flatMap((hold): Case[] => {
    const { endNs, basis, from } = promiseOf(hold, { ttlMs, renewsByItself: false, atNs: hold.startNs });
    if (basis !== "validUntil" || steps.some(({ startNs }) => startNs <= hold.startNs)) return [];
    const short = storedKeysOf(index)(hold).flatMap(({ set, extensions }) => {
      const given = [set, ...extensions].filter((event) => atNs(event) <= hold.startNs).at(-1);
      const givenMs = given && relativeTtlMs(given);
      if (givenMs === undefined || !isTimeKnown(index)(given!)) return [];
      const tooLongNs = endNs - (atNs(given!) + givenMs * 1e6);
      return tooLongNs > (givenMs * MARGIN_PART + REPLY_MS) * 1e6 ? [{ given: given!, tooLongNs }] : [];
    });
    if (short.length <= quorum) return [];
    const { given, tooLongNs } = short.reduce((least, each) => (each.tooLongNs < least.tooLongNs ? each : least));
    return [
      {
        index,
        class: "long promise",
        weight: tooLongNs,
        message: `${worker(hold.execution)} was promised ${hold.key} for ${duration(tooLongNs)} longer than Redis keeps the key.`,
        evidence: () =>
          excerpt(
            [hold.acquire.invoke, `${worker(hold.execution)} asks for ${hold.key}`],
            [given, `the key is given ${duration((relativeTtlMs(given) ?? 0) * 1e6)}`],
            [from, `the lock promises ${duration(endNs - from.atNs)} from here`],
          ),
      },
    ];
  });
}

/** The TTL that a command gives as a length. Undefined for a time of day (PXAT): it depends on the client's clock. */
function relativeTtlMs({ detail }: HistoryEvent): number | undefined {
  const { command, args } = detail as CommandDetail;
  if (command.endsWith("AT") || args.some((arg) => /^(px|ex)at$/i.test(arg))) return undefined;
  const change = keyChangeOf(detail as CommandDetail);
  return change?.kind === "write" || change?.kind === "expire" ? (change.ttlMs ?? undefined) : undefined;
}

function describeLease(
  index: RoundIndex,
  hold: Hold,
  { class: kind, given, givenMs }: { class: "short lease" | "long lease"; given: HistoryEvent; givenMs: number },
  ttlMs: number,
): Case {
  const { node } = given.detail as unknown as TraceDetail;
  const [asked, got] = [duration(ttlMs * 1e6), duration(givenMs * 1e6)];
  const consequence =
    kind === "short lease" ? "and believes to have it" : "and if it dies, nobody gets the lock before the rest is over";
  return {
    index,
    class: kind,
    weight: Math.abs(ttlMs - givenMs) * 1e6,
    message: `Node ${node} was given ${got} for ${hold.key}; ${worker(hold.execution)} had asked for ${asked}, ${consequence}.${mistakenUnit(givenMs / ttlMs)}`,
    evidence: () =>
      excerpt(
        [hold.acquire.invoke, `${worker(hold.execution)} asks for ${hold.key} for ${asked}`],
        [given, `the key is given ${got}`],
        [hold.acquire.end, kind === "short lease" ? "and no other time is named" : "and the lock is granted"],
      ),
  };
}

function mistakenUnit(factor: number): string {
  if (factor === MISTAKEN_UNIT) return " That is a thousand times as much: were milliseconds given as seconds?";
  return factor <= 1 / 900 ? " That is a thousandth: were seconds given as milliseconds?" : "";
}
