// Finds the locks that were held when a failover ended their server, and those among them that it lost.
import type { FaultParameters, PlannedFault } from "../../contracts/fault.ts";
import type { FaultDetail } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { type FaultWindow, faultWindows } from "../../history/fault-windows.ts";
import { type Anomaly, workerName } from "./checker.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";

export const LOST_IN_FAILOVER = "exclusion: lost in a failover";

export const FAILOVER = "redis-failover";
/** Redlock has no replicas. Its counterpart of a failover is the loss of a minority of its servers. */
export const MINORITY_LOSS = "redis-kill";

/** Whether a fault is a failover, or on Redlock's servers, the loss of some of them. */
export const isFailover = ({ name }: Pick<PlannedFault, "name">, { topology }: Pick<LockPlan, "topology">): boolean =>
  name === (topology === "redlock" ? MINORITY_LOSS : FAILOVER);

/** Whether the failover's detection time is Holdfast's short default, and not the user's own. */
export const assumesDetectionTime = (name: string, { detect }: FaultParameters): boolean =>
  name === FAILOVER && detect === undefined;

export const STATE_DETECTION_TIME =
  "State yours, as in `--faults 'failover(detect=15s)'`: it is your down-after-milliseconds or cluster-node-timeout.";

export interface Failover {
  window: FaultWindow;
  /** When the server ended, which is after replication was cut. */
  serverEndedNs: number;
  /** What the servers' keys showed. Absent on Redlock, and in a search. */
  loss: FaultDetail["loss"];
  /** The locks that Redis had granted by then, and that workers had not released. */
  held: LockHold[];
  lost: LockHold[];
}

export const listFailovers = memoizePerObject((round: LockRound): Failover[] =>
  faultWindows(round.index)
    .filter((window) => isFailover(window, round.plan))
    .map((window) => {
      const { loss } = (window.injected?.detail ?? {}) as Partial<FaultDetail>;
      const serverEndedNs = loss?.atNs ?? window.startNs + Number(window.params.lag ?? 0) * 1e6;
      const held = round.holds.filter(({ startNs, endNs }) => startNs <= serverEndedNs && serverEndedNs < endNs);
      const withLostKey = findOwners(loss?.keys ?? [], held, round);
      const lost = held.filter((hold) => withLostKey.includes(hold) || wasToldOfLoss(hold, round));
      const late = round.holds.filter(
        ({ acquire, startNs }) => (acquire.invoke?.atNs ?? startNs) <= serverEndedNs && serverEndedNs < startNs,
      );
      const lostLate = late.filter((hold) => isLateGrantLost(hold, window, round));
      const heldLate = late.filter(
        (hold) => lostLate.includes(hold) || round.entriesOf(hold).some(({ startNs }) => startNs <= serverEndedNs),
      );
      return { window, serverEndedNs, loss, held: [...held, ...heldLate], lost: [...lost, ...lostLate] };
    }),
);

/**
 * Whether the former primary granted a lock whose worker learned of that only after the failure. If a command named the
 * key on the new primary before then, the acquire may have started over there, as it does after a lost reply.
 */
function isLateGrantLost(hold: LockHold, { injected, healed, endNs }: FaultWindow, round: LockRound): boolean {
  const { loss } = (injected?.detail ?? {}) as Partial<FaultDetail>;
  const { keyUses } = (healed?.detail ?? {}) as Partial<FaultDetail>;
  if (!loss || !keyUses || hold.startNs > endNs) return false;
  const traced = round.commandsOn(hold.key, { startNs: 0, endNs }).map(({ detail }) => detail.physicalKey);
  const keys = loss.keys.filter((key) => isNamedAfter(key, hold) || traced.includes(key));
  return keys.length > 0 && !keyUses.some(({ key, atNs }) => keys.includes(key) && atNs <= hold.startNs);
}

export const explainUncountedLosses = (round: LockRound): string[] =>
  listFailovers(round).some(({ loss, held }) => loss?.isUnknown && held.length > 0)
    ? ["A server did not list its keys during the failover, so it is unknown which locks were lost."]
    : [];

/** Whether a Redis key contains a lock's name, and not just the start of a longer name. */
const isNamedAfter = (key: string, { key: name }: LockHold): boolean =>
  key.includes(name) && new RegExp(`${RegExp.escape(name)}(?![0-9])`).test(key);

/** The holds to which lost keys belong. Keys that are not named after any lock are those of the latest grants. */
function findOwners(keys: readonly string[], held: readonly LockHold[], { holds }: LockRound): LockHold[] {
  const hasNames = holds.some((hold) => keys.some((key) => isNamedAfter(key, hold)));
  if (hasNames) return held.filter((hold) => keys.some((key) => isNamedAfter(key, hold)));
  return keys.length === 0 ? [] : held.slice(-keys.length);
}

/** Whether the release found no key, although the lease had not ended. */
function wasToldOfLoss(hold: LockHold, round: LockRound): boolean {
  const { end } = hold.execution.releases[0] ?? {};
  return end?.outcome === "not-owner" && round.promiseOf(hold, end.atNs).endNs > end.atNs;
}

/** A job that ran on without its lock is a violation, whether or not another worker happened to take the lock. */
export function findLocksLostInFailovers(round: LockRound): Anomaly[] {
  return listFailovers(round).flatMap(({ window, serverEndedNs, lost }) =>
    lost.map((hold): Anomaly => {
      const who = workerName(hold.execution);
      return {
        tag: LOST_IN_FAILOVER,
        beganWith: "exclusion: broken assumption",
        atNs: serverEndedNs,
        executions: [hold.execution],
        limit: "lost writes",
        message: () => `The failover lost ${hold.key} while ${who} held it.`,
        notes: () => [
          [window.injected, "failover"],
          [hold.acquire.end, "is not replicated", { keyLostAtNs: Math.round(serverEndedNs) }],
          [hold.endEvent, "the job ends without its lock"],
        ],
      };
    }),
  );
}
