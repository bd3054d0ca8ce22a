import type { ArmRound } from "../../harness/contracts/check.ts";
import { parseTargets } from "../../harness/contracts/fault.ts";
import type { FaultDetail, HistoryEvent } from "../../harness/contracts/history.ts";
import type { LockCapabilities } from "../../harness/contracts/lock-adapter.ts";
import type { ReachCondition } from "../../harness/contracts/scenario.ts";

// Reach conditions check that the situation that a scenario is meant to test actually occurred in a run. If it did not,
// the run says nothing about the lock. The shared conditions come first, and then the helpers that read the history.

/**
 * Requires that the named fault began while a lock was held. If the fault targets a worker, that worker must be the
 * holder.
 */
export function faultWithinHold(fault: string): ReachCondition {
  return {
    name: `${fault} began while a lock was held`,
    reached: (round) => withinHold(round, fault).length > 0,
  };
}

/** Pairs each occurrence of the named fault with each lock that was held when it began. */
export function withinHold(round: ArmRound, fault: string): { window: FaultWindow; hold: HoldWindow }[] {
  const holds = holdWindowsOf(round);
  return windowsOf(round, fault).flatMap((window) =>
    holds
      .filter(({ worker }) => window.worker === undefined || window.worker === worker)
      .filter(({ startNs, endNs }) => startNs <= window.startNs && window.startNs < endNs)
      .map((hold) => ({ window, hold })),
  );
}

/** Requires that the named fault was active while an acquire was in progress. */
export function faultDuringAcquire(fault: string): ReachCondition {
  return {
    name: `${fault} was active while an acquire waited for its answer`,
    reached(round) {
      const calls = callsOf(round, "acquire");
      return windowsOf(round, fault).some((window) => calls.some((call) => overlap(call, window)));
    },
  };
}

export const faultHitCall = (fault: string, operation: "acquire" | "release"): ReachCondition => ({
  name: `${fault} hit ${operation === "acquire" ? "an acquire" : "a release"}`,
  reached: (round) =>
    windowsOf(round, fault).some((window) => callsOf(round, operation).some((call) => wasHit(call, window))),
});

/**
 * A lock call that outlasts an outage counts as hit only if it overlapped the outage this long. Otherwise it may not
 * have sent anything yet.
 */
const MIN_WAIT_IN_OUTAGE_MS = 500;

/**
 * Whether a fault affected a lock call. For command faults, the proxy records the hits. It cannot see refused
 * connections, so for an outage this checks whether the call ran or waited during that outage.
 */
export function wasHit(call: Window, fault: FaultWindow): boolean {
  if (fault.hits) {
    // A call may wait for an earlier command that the fault holds back, as a release waits for its renewal.
    const hasWaited = Math.min(call.endNs, fault.endNs) - call.startNs >= MIN_WAIT_IN_OUTAGE_MS * 1e6;
    const sinceNs = hasWaited ? fault.startNs : call.startNs;
    return fault.hits.some(
      ({ source, atNs }) => source === `client:${call.worker}` && sinceNs <= atNs && atNs <= call.endNs,
    );
  }
  const waitedUntilNs = Math.min(call.endNs, call.startNs + MIN_WAIT_IN_OUTAGE_MS * 1e6);
  return fault.startNs <= call.startNs && waitedUntilNs <= fault.endNs;
}

export const outlivedTtl: ReachCondition = {
  name: "a lock was held for longer than its TTL",
  reached: (round, { ttlMs }) => holdWindowsOf(round).some((hold) => lengthMs(hold) > ttlMs),
};

export const othersAsked: ReachCondition = {
  name: "another job requested a key while it was held",
  reached(round) {
    const calls = callsOf(round, "acquire");
    return holdWindowsOf(round).some((hold) =>
      calls.some((call) => call.key === hold.key && call.execution !== hold.execution && overlap(call, hold)),
    );
  },
};

/** Requires that a job requested a key while the key's holder was still using it past its TTL. */
export const othersAskedTooLate: ReachCondition = {
  name: "another job requested a key after its holder had outlived the TTL",
  reached(round, { ttlMs }) {
    const calls = callsOf(round, "acquire");
    return holdWindowsOf(round).some((hold) =>
      calls.some(
        (call) =>
          call.key === hold.key &&
          call.execution !== hold.execution &&
          call.endNs > hold.askedNs + ttlMs * 1e6 &&
          call.startNs < hold.endNs,
      ),
    );
  },
};

/**
 * Requires that a held lock was contested after the fault began, since earlier requests do not test the fault. It is
 * also met if the holder was told that it lost the lock.
 */
export const othersAskedAfter = (fault: string): ReachCondition => ({
  name: `another job requested a held key after ${fault} began`,
  reached: (round) => withinHold(round, fault).some(({ window, hold }) => wasContested(round, hold, window.startNs)),
});

export const othersAskedAfterTtl: ReachCondition = {
  name: "another job requested a key that had been held for longer than the TTL",
  reached: (round, { ttlMs }) =>
    holdWindowsOf(round).some((hold) => wasContested(round, hold, hold.askedNs + ttlMs * 1e6)),
};

function wasContested(round: ArmRound, hold: HoldWindow, fromNs: number): boolean {
  if (eventsOf(round, "lost").some(({ atNs }) => atNs === hold.endNs)) return true;
  const rivals = callsOf(round, "acquire").filter(
    ({ key, execution }) => key === hold.key && execution !== hold.execution,
  );
  return fromNs <= hold.endNs && rivals.some((call) => overlap(call, { ...hold, startNs: fromNs }));
}

/**
 * Whether another worker held the same key at `atNs`. That worker must have acquired it after `own` began, and must be
 * alive and within its TTL.
 */
export const isHeldByRival = (holds: readonly HoldWindow[], own: HoldWindow, atNs: number, ttlMs: number): boolean =>
  holds.some(
    ({ key, worker, startNs, endNs }) =>
      key === own.key &&
      worker !== own.worker &&
      own.startNs < startNs &&
      startNs < atNs &&
      atNs < Math.min(endNs, startNs + ttlMs * 1e6),
  );

export const lateReleaseHadRival: ReachCondition = {
  name: "a worker released its expired lock while another worker held the key",
  usualReason: "Check that the lock expires after the TTL that it is given.",
  reached(round, plan) {
    // A lock that lasts as long as its connection has no expiry, so its release cannot be late.
    if (declaredCapabilities(round).lease === "connection") return othersAsked.reached(round, plan);
    const { ttlMs } = plan;
    const holds = holdWindowsOf(round);
    return callsOf(round, "release").some(({ execution, startNs, endNs }) => {
      const own = holds.find((hold) => hold.execution === execution);
      return own !== undefined && [startNs, endNs].every((atNs) => isHeldByRival(holds, own, atNs, ttlMs));
    });
  },
};

export const somebodyHeld: ReachCondition = {
  name: "a lock was held",
  reached: (round) => holdWindowsOf(round).length > 0,
};

export const faultHappened = (fault: string): ReachCondition => ({
  name: `${fault} happened`,
  reached: (round) => windowsOf(round, fault).length > 0,
});

/** A time interval, in ns since the start of the run. */
interface Window {
  startNs: number;
  endNs: number;
  /** The number of the affected worker, if there is one. */
  worker: number | undefined;
}

type FaultWindow = Window & Pick<FaultDetail, "hits">;

/**
 * Returns the periods in which the named fault was active. An instantaneous fault has zero length, and an unhealed one
 * lasts to the end.
 */
export function windowsOf({ events }: ArmRound, name: string): FaultWindow[] {
  const windows = new Map<string, FaultWindow>();
  // Lasting faults are healed when the round ends. If the round got that far, a fault without a heal event was
  // instantaneous.
  const healed = events.some(({ op, outcome }) => op === "round" && outcome === "healed");
  const endNs = events.at(-1)?.atNs ?? 0;
  for (const { op, detail, error, atNs } of events) {
    if (op !== "fault" || detail?.name !== name || error !== undefined) continue;
    const id = String(detail.id);
    const open = windows.get(id);
    if (detail.action === "heal" && open) Object.assign(open, { endNs: atNs, hits: detail.hits });
    else if (detail.action === "inject") {
      const [worker] = parseTargets(String(detail.target)).workers;
      windows.set(id, {
        startNs: atNs,
        endNs: healed || detail.lasts === false ? atNs : endNs,
        worker,
      });
    }
  }
  return [...windows.values()];
}

/**
 * The period in which a worker believes that it holds a lock: from the acquire until the worker releases it, learns
 * that it is lost, or exits.
 */
interface HoldWindow extends Window {
  worker: number;
  key: string;
  execution: string;
  /** When acquire was called for this lock. */
  askedNs: number;
}

export function holdWindowsOf({ events }: ArmRound): HoldWindow[] {
  const holds: HoldWindow[] = [];
  const open = new Map<string, HoldWindow>();
  const asked = new Map<string, number>();
  const endNs = events.at(-1)?.atNs ?? 0;
  for (const { op, phase, execution = "", worker, key = "", token, outcome, atNs } of events) {
    // Add 1 ns, because in virtual time the kill and the exit have the same timestamp, and the kill must count as while
    // the lock was held.
    if (op === "worker" && (outcome === "killed" || outcome === "crashed"))
      for (const hold of holds) if (hold.worker === worker) hold.endNs = Math.min(hold.endNs, atNs + 1);
    if (op === "acquire" && phase === "invoke") asked.set(execution, atNs);
    if (op === "acquire" && phase === "ok") {
      const hold = { worker, key, execution, startNs: atNs, endNs, askedNs: asked.get(execution) ?? atNs };
      holds.push(hold);
      open.set(token ?? execution, hold);
    }
    if ((op === "release" && phase === "invoke") || op === "lost") {
      const hold = open.get(token ?? execution);
      if (hold && hold.endNs > atNs) hold.endNs = atNs;
    }
  }
  return holds;
}

/** The interval of one lock call, such as an acquire. A call that never returned lasts until the end of the round. */
interface Call extends Window {
  worker: number;
  key: string;
  execution: string;
  outcome: string | undefined;
}

export function callsOf({ events }: ArmRound, operation: "acquire" | "release" | "extend"): Call[] {
  const calls: Call[] = [];
  const open = new Map<string, Call>();
  const endNs = events.at(-1)?.atNs ?? 0;
  for (const { op, phase, execution = "", worker, key = "", outcome, atNs } of events) {
    if (op !== operation) continue;
    if (phase === "invoke") {
      const call: Call = { worker, key, execution, startNs: atNs, endNs, outcome: undefined };
      calls.push(call);
      open.set(execution, call);
      continue;
    }
    const call = open.get(execution);
    if (call) Object.assign(call, { endNs: atNs, outcome });
  }
  return calls;
}

export const overlap = (a: Window, b: Window): boolean => a.startNs <= b.endNs && b.startNs <= a.endNs;

export const lengthMs = ({ startNs, endNs }: Window): number => (endNs - startNs) / 1e6;

export function eventsOf({ events }: ArmRound, op: HistoryEvent["op"], outcome?: string): HistoryEvent[] {
  return events.filter((event) => event.op === op && (outcome === undefined || event.outcome === outcome));
}

/** Returns the capabilities that the lock declared when its workers started. */
export const declaredCapabilities = (round: ArmRound): Partial<LockCapabilities> =>
  eventsOf(round, "worker", "ready").find(({ detail }) => detail?.capabilities)?.detail?.capabilities ?? {};
