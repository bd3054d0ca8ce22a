import type { Finding } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { duration } from "../core/words.ts";
import { isInterruption, reachesWorker } from "../history/fault-windows.ts";
import { capital } from "../results/causes.ts";
import { type CopyFault, classOfFault, type Explained, evidenceOf, targets, whatHappened } from "./cause-words.ts";
import { copyOf, lockName, partsOf, type SeenHold } from "./locks.ts";
import { hasFinished, takeOf } from "./taken-back.ts";

/** The output of the program and its Redis commands are read separately. So an effect can be seen this much later than the release after it, in ns. */
export const READ_LATE_NS = 500e6;

/** A lock that both copies held when they did the same job. */
interface SharedLock {
  held: SeenHold;
  /** The later hold. */
  taken: SeenHold;
  /** The key of the lock. If several locks fit and none is named after the job, the pattern of the key. */
  name: string;
  isCertain: boolean;
}

export function sharedLock(
  effects: readonly [HistoryEvent, HistoryEvent],
  moves: readonly HistoryEvent[],
  holds: readonly SeenHold[],
): SharedLock | undefined {
  const pairs = new Map<string, readonly [SeenHold, SeenHold]>();
  for (const [key, ofKey] of groupBy(holds, (hold) => hold.key)) {
    const [one, other] = effects.map((effect) => holdsDuring(effect, ofKey, takeOf(effect, moves)));
    const found = one?.flatMap((a) =>
      (other ?? []).flatMap((b) =>
        a === b ? [] : [[a, b].sort((x, y) => x.grant.atNs - y.grant.atNs) as [SeenHold, SeenHold]],
      ),
    );
    // A lock worked correctly if its holder released it, or had finished the job.
    const pair = found?.find(
      ([held, taken]) =>
        removedBetween({ held, taken }) || (!held.release && !hasFinished(held, moves, taken.grant.atNs)),
    );
    if (pair) pairs.set(key, pair);
  }
  // A copy that does several jobs at once has several locks.
  const ofJob = [...pairs.keys()].find((key) => partsOf(key).includes(`${effects[0].job}`));
  const certain = ofJob ?? (pairs.size === 1 ? [...pairs.keys()][0] : undefined);
  const [held, taken] = (certain === undefined ? [...pairs.values()][0] : pairs.get(certain)) ?? [];
  if (!held || !taken) return undefined;
  return { held, taken, name: certain ?? lockName(held.key), isCertain: certain !== undefined };
}

/** Finds a lock that the first copy released before the second got it. This lock worked, but the job was done twice. */
export function laterLock(
  effects: readonly [HistoryEvent, HistoryEvent],
  moves: readonly HistoryEvent[],
  holds: readonly SeenHold[],
): { held: SeenHold; taken: SeenHold } | undefined {
  for (const ofKey of groupBy(holds, (hold) => hold.key).values()) {
    const [[held] = [], [taken] = []] = effects.map((effect) => holdsDuring(effect, ofKey, takeOf(effect, moves)));
    const release = held?.release;
    const isOwn = release !== undefined && release.worker === held?.worker;
    if (held && taken && isOwn && release.atNs <= taken.grant.atNs) return { held, taken };
  }
  return undefined;
}

/** The holds in which the copy may have had this effect. Those that began closest to when it got the job come first. */
function holdsDuring(effect: HistoryEvent, holds: readonly SeenHold[], take: HistoryEvent | undefined): SeenHold[] {
  const gotNs = take?.atNs ?? effect.atNs;
  return holds
    .filter(
      (hold) =>
        (effect.worker === 0 || copyOf(hold) === copyOf(effect)) &&
        hold.grant.atNs <= effect.atNs + READ_LATE_NS &&
        (hold.release === undefined ||
          hold.release.worker !== hold.worker ||
          hold.release.atNs >= effect.atNs - READ_LATE_NS),
    )
    .sort((a, b) => Math.abs(a.grant.atNs - gotNs) - Math.abs(b.grant.atNs - gotNs));
}

/** The first hold between `held` and `taken` whose lock another copy deleted. */
export function removedBetween({ held, taken }: Pick<SharedLock, "held" | "taken">): SeenHold | undefined {
  for (let hold: SeenHold | undefined = held; hold && hold !== taken; hold = hold.next) {
    if (hold.release && hold.release.worker !== hold.worker) return hold;
  }
  return undefined;
}

export function explainByLock(
  job: string,
  effects: readonly [HistoryEvent, HistoryEvent],
  shared: SharedLock,
  windows: readonly CopyFault[],
): Explained {
  const { held, taken, name } = shared;
  const holder = `worker ${held.worker}`;
  const isSame = copyOf(held) === copyOf(taken);
  const taker = `${isSame ? "the same " : ""}worker ${taken.worker}${held.worker === taken.worker && !isSame ? ", started again," : ""}`;
  const lock = `lock ${name}${leaseOf(held)}`;
  const removed = removedBetween(shared);
  if (removed?.release) {
    return {
      class: "lock removed by another",
      message: `Worker ${removed.release.worker} deleted the ${lock} of worker ${removed.worker}. So ${taker} got it, and did job ${job} too.`,
      evidence: evidenceOf(effects, [held, removed, taken], []),
      clarity: 7,
    };
  }
  const during = windows.filter(
    (window) => isInterruption(window) && window.startNs < taken.grant.atNs && window.endNs >= held.grant.atNs,
  );
  const ofHolder = during.find((window) => window.effects.worker !== undefined && targets(window, held));
  const ofRedis = during.find(({ effects }) => effects.server !== undefined);
  const ofLink = during.find((window) => window.effects.link !== undefined && reachesWorker(window, held.worker));
  const window = ofHolder ?? ofRedis ?? ofLink;
  const evidence = evidenceOf(effects, shared.isCertain ? [held, taken] : [], window ? [window] : []);
  if (!window) {
    return {
      class: "lock too short",
      message: `The ${lock} of ${holder} ran out while the job went on, and ${taker} did job ${job} again.`,
      evidence,
      clarity: 2,
    };
  }
  const isGone = window.effects.worker === "killed" || window.effects.worker === "told to end";
  return {
    class: classOfFault(window),
    message: isGone
      ? `${capital(whatHappened(window))} after it had done job ${job} and before Redis knew of it. ${capital(taker)} did it again.`
      : `${capital(whatHappened(window))}. The ${lock} of ${holder} ran out, and ${taker} did job ${job} too.`,
    evidence,
    clarity: window.effects.worker === "stopped" ? 5 : 3,
  };
}

/** A finding for copies that deleted a lock after they had lost it, if this caused no duplicate in this run. */
export function stolenFinding(holds: readonly SeenHold[], explained: readonly (Explained | string)[]): Finding[] {
  const stolen = holds.filter(({ isStolen }) => isStolen);
  const [one] = stolen;
  const isReported = explained.some((each) => typeof each !== "string" && each.class === "lock removed by another");
  if (!one?.release || isReported) return [];
  return [
    {
      check: "locks",
      class: "lock deleted",
      arm: "app",
      count: stolen.length,
      message: `Worker ${one.release.worker} deleted the lock ${one.key}${leaseOf(one)} of worker ${one.worker}. In this run, no job was done twice for it.`,
      evidence: evidenceOf([], [one], []),
    },
  ];
}

function leaseOf({ grant }: SeenHold): string {
  const leaseMs = Number(grant.detail?.leaseMs);
  return Number.isFinite(leaseMs) ? ` (${duration(leaseMs * 1e6)})` : "";
}
