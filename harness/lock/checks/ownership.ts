import type { Diagnosis } from "../../contracts/check.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { AppliedKeyChange, KeyLifetime } from "../../history/keys.ts";
import type { JobExecution } from "../../history/round-index.ts";
import {
  type CommandEvent,
  isDirectClientCommand,
  listNonKeyArguments,
  mayBeToken,
} from "../../history/trace-events.ts";
import { MISSING_SITUATIONS } from "../../verdict/needs.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  countTracedAcquisitions,
  formatCommand,
  type LockPropertyChecker,
  observation,
  provenCause,
  workerName,
} from "./checker.ts";
import type { LockHold } from "./holds.ts";
import { diagnoseRace, findRacedAcquire } from "./raced-acquire.ts";
import { LONG_LEASE_FACTOR, type LockRound, lockNameOf } from "./round.ts";
import { findCausingClockFault } from "./takeover.ts";
import { acquiresDuring } from "./trace.ts";

export const ownershipChecker: LockPropertyChecker = {
  property: "ownership",
  classes: {
    "ownership: replaced": {
      title: "A worker overwrote the lock of another worker",
      why: "The key belonged to another holder, whose lease had not expired.",
      followsFrom: ["exclusion: worker's clock"],
    },
    "ownership: deleted": {
      title: "A worker deleted the lock of another worker",
      why: "The key belonged to another holder, whose lease had not expired.",
      followsFrom: ["exclusion: worker's clock"],
    },
    "ownership: extended": {
      title: "A worker extended the lock of another worker",
      why: "The key belonged to another holder, whose lease had not expired.",
    },
    "ownership: unguarded": {
      title: "A worker changed its lock without atomically checking that it still owned it",
      why: "If the worker's lease has already expired, its unchecked command changes the next holder's key.",
      fix: "Compare the token and change the key in one step: a Lua script, or a command with IFEQ.",
      suspicion: true,
    },
    "hygiene: token used again": {
      title: "Two holders of a lock had the same token",
      why: "A late release or renewal by the first holder also matches the second holder's key.",
      fix: "Generate a new random token for each acquire, such as a random UUID.",
      followsFrom: ["exclusion: same holder"],
      suspicion: true,
    },
  },
  claim: "lock: ownership",
  tested(round) {
    const traced = countTracedAcquisitions(round);
    if (typeof traced === "string") return traced;
    const contested = round.holds.filter((hold) => hasContestedRelease(round, hold)).length;
    return contested === 0 ? MISSING_SITUATIONS.ownership : { ...traced, "contested releases": contested };
  },
  cases: (round) => [
    ...round.holds.flatMap((hold) => round.entriesOf(hold).flatMap((entry) => changesOf(round, hold, entry))),
    ...tokensUsedAgain(round),
  ],
};

/**
 * Whether another holder's key was in Redis throughout a release. A mere overlap does not count, because the next
 * holder often takes a freed key before the release's reply arrives.
 */
function hasContestedRelease(round: LockRound, hold: LockHold): boolean {
  const [{ invoke, end } = {}] = hold.execution.releases;
  if (!invoke || !end) return false;
  const coversRelease = ({ startNs, endNs }: KeyLifetime): boolean => startNs < invoke.atNs && end.atNs < endNs;
  const mayHaveRival = round.capabilities.holders > 1 || round.entriesOf(hold).some(({ endNs }) => endNs < invoke.atNs);
  return (
    mayHaveRival &&
    round.holdsNamed(hold.key).some((rival) => rival !== hold && round.entriesOf(rival).some(coversRelease))
  );
}

type Verb = "deleted" | "extended" | "replaced";

/** One Redis command that changed a holder's key. */
interface HeldKeyChange {
  hold: LockHold;
  entry: KeyLifetime;
  change: AppliedKeyChange;
  verb: Verb;
}

function changesOf(round: LockRound, hold: LockHold, entry: KeyLifetime): Anomaly[] {
  const { how, by } = entry.end ?? {};
  const touches: HeldKeyChange[] = [
    ...entry.changes.flatMap((change, at): HeldKeyChange[] => {
      // A racing acquire that overwrites the key with the same value looks like an extension in the trace.
      if (findRacedAcquire(round, entry, change)) return [{ hold, entry, change, verb: "replaced" }];
      // Adding a TTL to a key that has none cannot lengthen a lease, so any worker may do it.
      const hadTtl = (entry.changes[at - 1] ?? entry.written).ttlMs !== null;
      return change.setsTtl && hadTtl ? [{ hold, entry, change, verb: "extended" }] : [];
    }),
    ...(by ? [{ hold, entry, change: by, verb: how as Verb }] : []),
  ];
  return touches.flatMap((touch) => {
    const { change } = touch;
    if (change.event.detail.client === "fault") return [];
    const thief = findRacedAcquire(round, entry, change)?.execution ?? thiefOf(round, touch);
    if (thief) return isTheft(round, touch) ? [theft(round, touch, thief)] : [];
    const isShared = entry.type === "set" || round.capabilities.holders > 1;
    // Changes before the grant belong to the acquire, whose script may write the key and then set its TTL.
    const isOfAcquire = change.atNs <= hold.startNs + round.errorNs && touch.verb !== "deleted";
    const isOwn = (change.worker ?? hold.execution.worker) === hold.execution.worker;
    return change.isChecked || isShared || isOfAcquire || !isOwn ? [] : [unguarded(touch)];
  });
}

/**
 * Identifies who changed a holder's key: another worker, or another job in the same worker. Undefined if it was the
 * holder, or is unknown.
 */
function thiefOf(
  round: LockRound,
  { hold, entry, change, verb }: HeldKeyChange,
): Pick<JobExecution, "worker"> | JobExecution | undefined {
  const { worker: sender, atNs } = change;
  if (sender === undefined) return undefined;
  const candidates = [
    ...acquiresDuring(round.index)({ startNs: atNs, endNs: atNs }).map(({ execution }) => execution),
    ...round.holdsNamed(hold.key).flatMap(({ execution, startNs }) => (startNs <= atNs ? [execution] : [])),
  ].filter((execution) => execution.worker === sender && execution.key === hold.key && execution !== hold.execution);
  const isReleasing = ({ releases }: JobExecution) =>
    releases.some(({ invoke, end }) => invoke && invoke.atNs <= atNs && (end?.atNs ?? atNs) + round.errorNs >= atNs);
  const releasing = candidates.find(isReleasing);
  if (sender !== hold.execution.worker) return releasing ?? candidates.at(-1) ?? { worker: sender };
  // An earlier job's leftover renewal timer is recognized by the token that it writes.
  const hasValue = ({ value }: KeyLifetime) => value !== entry.value && change.event.detail.args.includes(value);
  if (verb === "replaced" && entry.type === "string" && !change.isChecked)
    return round
      .holdsNamed(hold.key)
      .find((other) => candidates.includes(other.execution) && round.keysOf(other).some(hasValue))?.execution;
  return verb === "deleted" && atNs < hold.endNs ? releasing : undefined;
}

/**
 * True if the change violates ownership: the holder's lease was still valid, and the entry was not shared with other
 * holders.
 */
function isTheft(round: LockRound, { hold, entry, change, verb }: HeldKeyChange): boolean {
  if (change.atNs + 1e6 >= round.reliableUntilNs(hold, entry, change.atNs)) return false;
  // A semaphore's holders share their key's TTL, and a string key's value too, so changing these does not violate
  // ownership.
  if (round.capabilities.holders > 1 && (verb === "extended" || entry.type === "string")) return false;
  // A very long TTL is only for garbage collection, with the real lease stored in the value. Any worker may refresh
  // such a TTL.
  const isLease = (change.ttlMs ?? 0) < LONG_LEASE_FACTOR * round.plan.ttlMs || !change.isChecked;
  if (verb === "extended")
    return isLease && entry.type !== "set" && entry === round.entriesOf(hold).find(({ node }) => node === entry.node);
  // A holder may have several fields in a hash. It loses the lock only when the last one is removed.
  const siblings = round
    .entriesOf(hold)
    .filter(({ node, physicalKey }) => node === entry.node && physicalKey === entry.physicalKey);
  const isLast = (other: KeyLifetime) =>
    other.endNs < entry.endNs || (other.endNs === entry.endNs && siblings.indexOf(other) >= siblings.indexOf(entry));
  return siblings.every(isLast);
}

function theft(round: LockRound, touch: HeldKeyChange, thief: Pick<JobExecution, "worker"> | JobExecution): Anomaly {
  const { hold, entry, change, verb } = touch;
  const { execution, key } = hold;
  const isOtherJob = thief.worker === execution.worker && "id" in thief;
  const [who, whose] = isOtherJob
    ? [
        `In worker ${thief.worker}, ${verb === "deleted" ? "the release" : "a command"} of job ${thief.job}`,
        thief.job === execution.job ? "the next delivery" : `job ${execution.job}`,
      ]
    : [`Worker ${thief.worker}`, workerName(execution)];
  const read = () => separateRead(round, touch);
  const own =
    "id" in thief
      ? round
          .holdsNamed(key)
          .find(
            (other) => other.execution === thief && round.keysOf(other).some(({ startNs }) => startNs <= change.atNs),
          )
      : undefined;
  const ownKey = own && round.keysOf(own).find(({ node }) => node === entry.node);
  return {
    tag: `ownership: ${verb}`,
    atNs: change.atNs,
    executions: "id" in thief ? [execution, thief] : [execution],
    message: () =>
      `${who} ${verb === "replaced" ? "overwrote" : verb} ${whose}'s key for ${key} on node ${entry.node}, with ${formatCommand(change.event)}.`,
    diagnosis: () => diagnose(round, touch, { read: read(), ownKey }),
    notes: (): AnnotatedEvent[] => [
      [ownKey?.written.event, `the key of worker ${thief.worker}`],
      [
        read(),
        `worker ${thief.worker} reads the key, ${formatNanoseconds(change.atNs - round.timeOf(read() ?? change.event))} before it changes it`,
      ],
      [ownKey?.end?.how === "expired" ? ownKey.end.event : undefined, "its own key has expired"],
      [entry.written.event, `this writes ${whose}'s key`],
      [hold.acquire.end, `${whose} holds the lock from here`],
      [change.event, `the key of ${whose} is ${verb}`],
    ],
  };
}

/**
 * Finds the read of a non-atomic check-then-write: the sender's previous command on the key, if it was a read outside a
 * script.
 */
function separateRead(round: LockRound, { hold, entry, change }: HeldKeyChange): CommandEvent | undefined {
  const own = round
    .commandsOn(hold.key, { startNs: 0, endNs: change.atNs })
    .filter(isDirectClientCommand)
    .filter(
      ({ detail }) =>
        detail.worker === change.worker && detail.node === entry.node && detail.physicalKey === entry.physicalKey,
    );
  const kindOf = ({ detail }: CommandEvent) => keyChangeOf(detail).kind;
  // Also consider the sender's last command before the other holder took the key, because after a pause, unrelated
  // commands can come between its read and its write.
  const before = own.filter((event) => event !== change.event && round.timeOf(event) < entry.startNs).at(-1);
  const last = own.filter((event) => event !== change.event).at(-1);
  return [before, last].find((event) => event && kindOf(event) === "read");
}

function diagnose(
  round: LockRound,
  { entry, change, verb }: HeldKeyChange,
  { read, ownKey }: { read: CommandEvent | undefined; ownKey: KeyLifetime | undefined },
): Diagnosis | undefined {
  const { command, client } = change.event.detail;
  const act = { deleted: "delete", extended: "extend", replaced: "write" }[verb];
  const race = findRacedAcquire(round, entry, change);
  if (race) return diagnoseRace(race, change);
  if (findCausingClockFault(round, entry, change.event)) {
    const cause = "The lock stores its expiry as a wall-clock timestamp, and the two workers' clocks differed.";
    return provenCause(cause, "Let Redis expire the key (SET with PX), or take the time from Redis (TIME).");
  }
  if (verb === "extended" && !change.isChecked && isSecondStep(round, entry, change))
    return provenCause(
      `The lock creates its key without a TTL, and sends ${command} as a separate command.`,
      "Write the key and its TTL with one command: SET key token NX PX ttl.",
    );
  if (
    verb === "extended" &&
    /EXPIRE/.test(command) &&
    !change.isChecked &&
    isSentByRefusedAcquire(round, entry, change)
  )
    return provenCause(
      `An acquire sends ${command} even if it did not get the key.`,
      "Write the key and its TTL with one command: SET key token NX PX ttl.",
    );
  if (!change.isChecked && read && client !== "lua") {
    const isBefore = round.timeOf(read) < entry.startNs;
    const cause = `The lock reads the key with ${read.detail.command}, and sends ${command} as a separate command.`;
    const fix = `Compare the token and ${act} the key in one step: a Lua script, or a command with IFEQ.`;
    if (isBefore) return provenCause(`${cause} Another holder took the key between the two commands.`, fix);
    // The sender could see that the key was taken, so this is no race.
    return observation(
      `The lock read the other holder's key with ${read.detail.command}, and then sent ${command} although that holder was alive and its lease had not ended.`,
    );
  }
  if (!change.isChecked) {
    const fix =
      verb === "replaced"
        ? "Take the key with SET NX, and renew it in a Lua script that compares the token first."
        : `Compare the token and ${act} the key in one Lua script.`;
    const isValueShared = entry.type === "string" && ownKey !== entry && ownKey?.value === entry.value;
    const shared = isValueShared
      ? " Both holders also wrote the same value to it, so the key needs a random token."
      : "";
    return provenCause(`${command} does not check who owns the key.${shared}`, fix);
  }
  const token = [entry.value, entry.member].find(
    (text) => text !== "" && listNonKeyArguments(change.event.detail).includes(text),
  );
  if (token === undefined) return undefined;
  if (entry.type === "hash" && token === entry.member && mayBeToken(entry.value) && ownKey?.value !== entry.value)
    return provenCause(
      `${command} names the field ${token}, and does not check which token it holds.`,
      `Compare the field's value and ${act} it in one Lua script.`,
    );
  if (ownKey && [ownKey.value, ownKey.member].includes(token))
    return provenCause(
      `Both holders had the same token, ${token}, so the ownership check passed for the wrong holder.`,
      "Generate a new random token for each acquire, such as a random UUID.",
    );
  // The sender's own key had another token, and the one that it sent belongs to a job of the same process.
  const isOfSameProcess = ownKey !== undefined && entry.written.worker === change.worker;
  return observation(
    "The ownership check passed because the lock sent the other holder's token.",
    isOfSameProcess ? "Keep each acquire's token in a local variable, not in an object that jobs share." : undefined,
  );
}

/** True if the command's sender was acquiring a lock, and had never written this key. */
function isSentByRefusedAcquire(
  round: LockRound,
  entry: KeyLifetime,
  { atNs, worker: sender, event }: AppliedKeyChange,
): boolean {
  const isAcquiring = acquiresDuring(round.index)({ startNs: atNs, endNs: atNs }).some(
    ({ execution }) => execution.worker === sender,
  );
  const hasWritten = round
    .entriesNamed(lockNameOf(entry))
    .some(({ written }) => written.worker === sender && written.atNs <= atNs);
  return isDirectClientCommand(event) && isAcquiring && !hasWritten;
}

/** True if an acquire sent the command, after it had written the key without a TTL. */
function isSecondStep(
  round: LockRound,
  entry: KeyLifetime,
  { atNs, worker: sender, event }: AppliedKeyChange,
): boolean {
  const lackTtl = round
    .entriesNamed(lockNameOf(entry))
    .filter(({ written }) => written.worker === sender && written.ttlMs === null && written.atNs <= atNs);
  return (
    isDirectClientCommand(event) &&
    acquiresDuring(round.index)({ startNs: atNs, endNs: atNs }).some(
      ({ execution, startNs }) => execution.worker === sender && lackTtl.some((own) => own.startNs >= startNs),
    )
  );
}

function unguarded({ hold, entry, change, verb }: HeldKeyChange): Anomaly {
  return {
    tag: "ownership: unguarded",
    beganWith: `ownership: ${verb}`,
    atNs: change.atNs,
    executions: [hold.execution],
    message: () =>
      `The key for ${hold.key} on node ${entry.node} was ${verb} by ${formatCommand(change.event)}, which does not check who owns the key. This time the sender still owned the key.`,
    notes: () => [
      [entry.written.event, "the key is written"],
      [hold.acquire.end, `${workerName(hold.execution)} holds the lock from here`],
      [change.event, "this command affects whoever holds the lock"],
    ],
  };
}

/**
 * Finds owner tokens that two holders of one lock shared. Different locks may share a token, as may jobs that one
 * process serializes itself.
 */
function tokensUsedAgain(round: LockRound): Anomaly[] {
  if (!round.capabilities.decides) return [];
  const tokens = round.holds.flatMap((hold) => {
    const { token } = hold.acquire.end;
    // Check that the value is still the one that acquire wrote, because a release may overwrite the token with a
    // marker.
    const isToken = ({ type, end, value, written }: KeyLifetime) =>
      type === "string" && end?.by?.isChecked && written.event.detail.args.includes(value);
    const key = round.keysOf(hold).find(isToken);
    return [
      ...(token === undefined ? [] : [{ hold, token, isInRedis: false }]),
      ...(key && key.value !== token ? [{ hold, token: key.value, isInRedis: true }] : []),
    ];
  });
  return [...Map.groupBy(tokens, ({ hold, token }) => `${hold.key}\n${token}`).values()].flatMap(
    ([first, ...others]): Anomaly[] => {
      const { hold, token, isInRedis } = first!;
      const second = others.find((other) => !isInRedis || other.hold.execution.worker !== hold.execution.worker)?.hold;
      if (!second) return [];
      const release = round.decidingKeyOf(hold)?.end?.by;
      return [
        {
          tag: "hygiene: token used again",
          atNs: second.startNs,
          executions: [hold.execution, second.execution],
          message: () =>
            `Two acquisitions of ${hold.key}, by ${workerName(hold.execution)} and by ${workerName(second.execution)}, had the same token, ${token}.`,
          notes: () => [
            [hold.acquire.end, "a hold is granted"],
            [release?.event, "if this command arrived late, it would match the next holder's key"],
            [second.acquire.end, "another acquisition has the same token"],
            [second.endEvent, "it ends"],
          ],
        },
      ];
    },
  );
}
