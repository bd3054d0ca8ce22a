import type { Check, Evidence } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { duration } from "../../core/words.ts";
import { type FaultWindow, workerPauses } from "../../history/fault-windows.ts";
import { capabilitiesOf, indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { effectsByJob } from "./effects.ts";
import { type Case, endsAfter, excerpt, findingsOf, withEnd, worker } from "./findings.ts";
import { renewalOf, storedKeysOf } from "./hold-commands.ts";
import { type Hold, holdsOf, type LeasePromise, promiseOf } from "./holds.ts";
import { ttlOf } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { carriedOutNs } from "./trace-times.ts";

interface LateEffect {
  index: RoundIndex;
  class: "after a lost signal" | "after a long stop" | "after the promise";
  hold: Hold;
  effect: HistoryEvent;
  /** How late, ns. */
  byNs: number;
  /** The lost signal, the end of the stop, or what the promise was read from. */
  because: HistoryEvent;
  promise: LeasePromise;
}

export const lateEffects: Check = {
  name: "late effects",
  summary: "A worker writes only while its lock is surely held",
  classes: {
    "after a lost signal": {
      title: "A worker wrote although it had been told that its lock was lost",
      why: "The lock reported the loss, and the job went on.",
      fix: "Pass the lost signal on to the work, and check it again right before each write.",
    },
    "after a long stop": {
      title: "A worker wrote after a pause that was longer than its lease",
      why: "The whole worker stood still, as in a long garbage collection or on an overloaded machine. The lease ended meanwhile, and the worker could not notice.",
      fix: "Renewal does not help, because it stands still too. Let the resource refuse late writes by a fencing token.",
      followsFrom: ["exclusion: expired hold"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
    "after the promise": {
      title: "A worker wrote after its lease had expired",
      why: "The job took longer than the lease, and the lease was not renewed in time.",
      fix: "Renew the lock while the job runs, or take a longer TTL. A fencing token that the resource checks stops the writes that are still late.",
      followsFrom: ["exclusion: expired hold", "validity: dead grant"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
  },
  check(run) {
    const late = lockRounds(run).flatMap((armRound) => lateEffectsOf(indexRound(armRound), run.plan));
    return findingsOf(lateEffects.name, late.map(describe), "effect");
  },
};

function lateEffectsOf(index: RoundIndex, plan: LockPlan): LateEffect[] {
  const holds = new Map(holdsOf(index).map((hold) => [hold.execution.id, hold]));
  const late: LateEffect[] = [];
  for (const effects of effectsByJob(index).values()) {
    for (const { execution } of effects) {
      const hold = holds.get(execution);
      for (const { invoke } of hold?.execution.effects ?? []) {
        const found = invoke && judge(index, hold!, invoke, plan);
        if (found) late.push(found);
      }
    }
  }
  return late;
}

function judge(index: RoundIndex, hold: Hold, effect: HistoryEvent, { ttlMs }: LockPlan): LateEffect | undefined {
  const { atNs } = effect;
  const { lease } = capabilitiesOf(index);
  const renewsByItself = renewalOf(index) === "auto";
  const promise = promiseOf(hold, { ttlMs, renewsByItself, atNs });
  const lost = hold.execution.lost.find((signal) => signal.atNs >= hold.startNs && signal.atNs < atNs);
  if (lost)
    return { index, hold, effect, promise, class: "after a lost signal", byNs: atNs - lost.atNs, because: lost };
  const stop = lease === "ttl" ? longStop(index, hold, atNs, ttlMs) : undefined;
  if (stop) {
    const because = stop.healed ?? stop.injected ?? hold.acquire.end;
    return {
      index,
      hold,
      effect,
      promise,
      class: "after a long stop",
      byNs: atNs - hold.startNs - ttlMs * 1e6,
      because,
    };
  }
  if (promise.endNs + waitedNs(index, hold) > atNs) return undefined;
  // Only a step of the worker's clock lets a promise end before the call of acquire. The lease itself still runs.
  if (promise.endNs < (hold.acquire.invoke?.atNs ?? 0)) return undefined;
  if (promise.basis === "ttl" && (isStillStored(index, hold, effect, ttlMs) || mayRenew(index, hold))) return undefined;
  return {
    index,
    hold,
    effect,
    promise,
    class: "after the promise",
    byNs: atNs - promise.endNs,
    because: promise.from,
  };
}

/** True if the lock may renew unseen: it declares nothing about its leases, and the trace does not have its key. */
const mayRenew = (index: RoundIndex, hold: Hold): boolean =>
  capabilitiesOf(index).choosesTtl && storedKeysOf(index)(hold).length === 0;

/** The longest time that a wrapper such as `withLock` can have waited for the lock, ns. Its lease begins after the wait. */
function waitedNs(index: RoundIndex, { acquire: { invoke, end } }: Hold): number {
  return capabilitiesOf(index).tellsLoss ? 0 : end.atNs - (invoke ?? end).atNs;
}

/**
 * Does the trace show that a majority of the servers still had the key? A slow server takes the command later, and so it keeps the
 * key for longer than a TTL from the call.
 */
function isStillStored(index: RoundIndex, { key, acquire }: Hold, { atNs }: HistoryEvent, ttlMs: number): boolean {
  const { storedKeys, nodes } = serverKeys(index);
  const doneNs = carriedOutNs(index);
  const standing = storedKeys.filter((stored) => {
    if (stored.token !== acquire.end.token || stored.key !== key || doneNs(stored.set) > atNs) return false;
    const from = [stored.set, ...stored.extensions].filter((event) => doneNs(event) <= atNs).at(-1)!;
    const ended = stored.end && stored.end.how !== "expired" && stored.end.event.atNs <= atNs;
    return !ended && atNs < from.atNs + (ttlOf(from) ?? stored.ttlMs ?? ttlMs) * 1e6;
  });
  return standing.length > Math.max(capabilitiesOf(index).nodes, nodes.size) / 2;
}

/** The fault that stopped this worker for longer than the TTL, after the grant and before the effect. */
function longStop(index: RoundIndex, hold: Hold, atNs: number, ttlMs: number): FaultWindow | undefined {
  return workerPauses(index, hold.execution.worker).find(
    (window) => Math.min(window.endNs, atNs) - Math.max(window.startNs, hold.startNs) - hold.errorNs > ttlMs * 1e6,
  );
}

function describe(late: LateEffect): Case {
  const { index, class: kind, hold, effect, byNs } = late;
  const past = {
    "after a lost signal": `${duration(byNs)} after it had been told that its lock was lost`,
    "after a long stop": "after a stop that was longer than the TTL",
    "after the promise": `${duration(byNs)} after its lease had expired`,
  }[kind];
  return {
    index,
    class: kind,
    weight: byNs,
    message: `${worker(effect)} did the work of ${effect.job ?? hold.execution.id} ${past}.`,
    evidence: () => evidenceOf(late),
  };
}

function evidenceOf({ class: kind, hold, effect, because, promise }: LateEffect): Evidence[] {
  const notes = {
    "after a lost signal": "it is told that the lock is lost",
    "after a long stop": "its stop ends, longer than the TTL",
    "after the promise": endsAfter("the lease", promise.endNs - because.atNs),
  };
  const events = excerpt(
    [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
    [because, notes[kind]],
    [effect, "it does its work anyway"],
  );
  return kind === "after the promise" ? withEnd(events, hold.acquire.end, "promiseEndsAtNs", promise.endNs) : events;
}
