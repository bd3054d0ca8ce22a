import type { Check, CheckedRun } from "../../contracts/check.ts";
import type { CommandDetail, HistoryEvent } from "../../contracts/history.ts";
import { count, duration } from "../../core/words.ts";
import { indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { type Case, excerpt, findingsOf } from "./findings.ts";
import { type Hold, holdsOf } from "./holds.ts";
import type { Interference } from "./key-replay/commands.ts";
import { keyIdOf, type StoredKey } from "./key-replay/known-keys.ts";
import { isTry, keyChangeOf } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { senderOfCommand } from "./trace-senders.ts";
import { COMMAND_TIME_ERROR_NS, carriedOutNs } from "./trace-times.ts";

/** Only a command with the owner's token may delete, extend or replace a key. */
export const ownership: Check = {
  name: "ownership",
  needsTrace: true,
  summary: "A key is deleted, extended or replaced only with the token of its owner",
  classes: {
    deleted: {
      suspicion: true,
      title: "A worker deleted a lock that may belong to another worker",
      why: "The check of the owner and the deletion must be one step. If the check is missing, or is a separate command, the key can belong to another worker by then.",
      fix: "Compare the token and delete the key in one Lua script.",
    },
    extended: {
      suspicion: true,
      title: "A worker extended a lock that may belong to another worker",
      why: "The check of the owner and the extension must be one step. If the check is missing, or is a separate command, the key can belong to another worker by then.",
      fix: "Compare the token and extend the key in one Lua script.",
    },
    replaced: {
      suspicion: true,
      title: "A key was overwritten while another worker held it",
      why: "The command wrote a new value without asking whose key it was. Two workers then believe that they hold the lock.",
      fix: "Take the key with SET NX, and renew it with a Lua script that compares the token first.",
    },
    unguarded: {
      suspicion: true,
      title: "A worker changed its lock without checking that it was still its own",
      why: "Nothing happened this time. After its lease has ended, the same command changes the key of the next holder.",
      fix: "Compare the token and change the key in one Lua script.",
    },
  },
  lesser: ["unguarded"],
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => casesIn(indexRound(armRound), run));
    return findingsOf(ownership.name, cases, "command");
  },
  doubts(run) {
    return lockRounds(run).flatMap((armRound): string[] => {
      const { doubts } = serverKeys(indexRound(armRound));
      const [first] = doubts;
      if (!first) return [];
      const { command, node } = first.detail as CommandDetail;
      const more = doubts.length > 1 ? `, and ${count(doubts.length - 1, "more such command")}` : "";
      return [
        `Whether ${armRound.arm} took away another's lock is not known: on node ${node} the key of ${first.key} was changed by ${command} with another token than its last known owner's, at a time when the order of the trace does not tell whether that owner still had it${more}.`,
      ];
    });
  },
};

function casesIn(index: RoundIndex, { plan: { ttlMs }, askedTtlMs = ttlMs }: CheckedRun): Case[] {
  const { interferences, storedKeys, takenKeyIds } = serverKeys(index);
  const isTaken = ({ set }: StoredKey) => takenKeyIds.has(keyIdOf(set.detail as CommandDetail));
  const taken = new Set(storedKeys.filter(isTaken).map(({ key }) => key));
  return interferences
    .filter(({ stored }) => isTaken(stored) || !taken.has(stored.key))
    .filter((interference) => wasStillHeld(index, interference, Math.min(ttlMs, askedTtlMs)))
    .map((interference) => describe(index, interference));
}

/**
 * True if the key still stood for a hold. A key may outlive its hold: some locks write a marker that the lock is free,
 * or keep the end of the lease in another key.
 */
function wasStillHeld(index: RoundIndex, { stored, event, sender }: Interference, ttlMs: number): boolean {
  const atNs = carriedOutNs(index);
  // The times of the trace are not exact, so the owner's own deletion may seem to come after its release returned.
  const changedNs = atNs(event) - (sender === "owner" ? COMMAND_TIME_ERROR_NS : 0);
  const renewedNs = atNs(stored.extensions.findLast((one) => one !== event) ?? stored.set);
  if (changedNs > renewedNs + ttlMs * 1e6) return false;
  const own = holdsOf(index).filter(({ key, acquire }) => key === stored.key && acquire.end.token === stored.token);
  const returnedNs = ({ execution, startNs, endNs }: Hold) =>
    execution.releases.find(({ end }) => (end?.atNs ?? 0) >= startNs)?.end?.atNs ?? endNs;
  return own.length === 0 || own.some((hold) => returnedNs(hold) - hold.errorNs >= changedNs);
}

function describe(index: RoundIndex, { stored, kind, event, token, sender }: Interference): Case {
  const command = String(event.detail?.command);
  const [owner, other] = [stored.set, event].map((one) => senderOfCommand(index, one));
  const isAnothers = owner !== undefined && other !== undefined && owner !== other;
  const having = {
    none: "without any token",
    "another's": "with the token of another",
    "the owner's": "without checking whose key it was",
  }[token];
  return {
    index,
    class: token !== "another's" && sender === "owner" ? "unguarded" : kind,
    // A change of another worker's key is worse than a change of a key whose owner is not known.
    weight: token === "another's" ? 2 : sender === "another" ? 1 : 0,
    message: isAnothers
      ? `Worker ${other} ${kind} the lock ${stored.key} of worker ${owner} on node ${stored.node}, by ${command} ${having}.`
      : `On node ${stored.node} the key of ${stored.key} was ${kind} ${having}, by ${command}, ${whose(token, sender)}.`,
    evidence: () =>
      excerpt(
        ...outdatedLook(index, stored, event),
        [grantOf(index, stored), "it holds the lock from here"],
        [stored.set, "the owner's token is written"],
        [stored.extensions.filter(({ atNs }) => atNs < event.atNs).at(-1), "its TTL is renewed"],
        [event, `${command} ${having}`],
      ),
  };
}

/** The GET by which the sender of a command had looked at an earlier key, and what happened between the two. */
function outdatedLook(index: RoundIndex, stored: StoredKey, sent: HistoryEvent): [HistoryEvent | undefined, string][] {
  const { node, client, command, physicalKey } = sent.detail as CommandDetail;
  const own = index.trace
    .slice(0, index.trace.indexOf(sent))
    .filter(({ detail }) => detail?.node === node && detail.client === client);
  // After a pause, a renewal timer may fire between the GET and the command.
  const isLateRenewal = ({ atNs, detail }: HistoryEvent) =>
    atNs > stored.set.atNs && keyChangeOf(detail as CommandDetail)?.kind === "expire";
  const onKey = own.filter(
    (event) => event.detail?.physicalKey === physicalKey && !isTry(event) && !isLateRenewal(event),
  );
  const [before, read] = [onKey.at(-2), onKey.at(-1)];
  if (client === "lua" || read?.detail?.command !== "GET" || read.atNs >= stored.set.atNs) return [];
  const { end } =
    serverKeys(index).storedKeys.findLast(
      (one) => one.node === node && one.key === stored.key && one.set.atNs < read.atNs,
    ) ?? {};
  const watch = before?.detail?.command === "WATCH" ? before : undefined;
  const unwatch =
    watch &&
    own.slice(own.indexOf(watch)).find(({ detail }) => /^(EXEC|DISCARD|UNWATCH)$/.test(String(detail?.command)));
  return [
    [watch, "the key is watched"],
    [read, `the owner is checked ${duration(sent.atNs - read.atNs)} before the ${command}`],
    [unwatch, "this ends every WATCH of the connection, also those of other jobs"],
    [
      end?.how === "expired" && end.event.atNs > read.atNs ? end.event : undefined,
      "the key that was checked has expired",
    ],
  ];
}

/** The call that got the lock for which the key was written. */
function grantOf(index: RoundIndex, { key, token }: Interference["stored"]): HistoryEvent | undefined {
  return [...index.executions.values()]
    .flatMap(({ acquires }) => acquires)
    .find(({ end }) => end?.phase === "ok" && end.token === token && end.key === key)?.end;
}

function whose(token: Interference["token"], sender: Interference["sender"]): string {
  if (token === "another's") return "while another token owned it";
  const anybody = "which meets whoever holds it";
  if (sender === "another") return `${anybody}: here it came from another connection than its owner's`;
  return sender === "owner" ? `${anybody}: here it was the sender's own` : anybody;
}
