import type { ArmRound } from "../../harness/contracts/check.ts";
import { parseTargets } from "../../harness/contracts/fault.ts";
import type { FaultDetail, HistoryEvent } from "../../harness/contracts/history.ts";
import type { LockCapabilities } from "../../harness/contracts/lock-adapter.ts";
import type { ReachCondition } from "../../harness/contracts/scenario.ts";

// Reach conditions: what must happen in a run, so that the scenario can judge the lock. The shared conditions come
// first, then the functions that read the history.

/** A fault of this name began while a lock was held. If the fault targets a worker, this worker must be the holder. */
export function faultWithinHold(fault: string): ReachCondition {
  return {
    name: `${fault} began while a lock was held`,
    reached: (round) => withinHold(round, fault).length > 0,
  };
}

/** Each fault of this name with each hold during which it began. */
export function withinHold(round: ArmRound, fault: string): { window: FaultWindow; hold: HoldWindow }[] {
  const holds = holdWindowsOf(round);
  return windowsOf(round, fault).flatMap((window) =>
    holds
      .filter(({ worker }) => window.worker === undefined || window.worker === worker)
      .filter(({ startNs, endNs }) => startNs <= window.startNs && window.startNs < endNs)
      .map((hold) => ({ window, hold })),
  );
}

/** A fault of this name was in force while an acquire waited for its answer. */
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

/** A call that is still waiting when an outage ends must have spent this long in it. Otherwise it may not have sent anything yet. */
const MIN_WAIT_IN_OUTAGE_MS = 500;

/**
 * Whether a fault affected one of the call's commands. The proxy records this for a fault that selects commands. It cannot see a
 * connection that an outage refused, so an outage hit the call if the call ran, or waited, while nothing could reach Redis.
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

/** Another job asked for a key after the TTL of its holder had ended, and before the holder stopped using it. */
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

/** A request from before the fault shows nothing about it. A holder that was told of its loss needs no rival. */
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

/** Whether a living worker that got the key after `own` still held it at this time, within its TTL. */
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

/** A span of time, ns since the start of the run. */
interface Window {
  startNs: number;
  endNs: number;
  /** The number of the affected worker, if there is one. */
  worker: number | undefined;
}

type FaultWindow = Window & Pick<FaultDetail, "hits">;

/** When the faults of this name were active. An instant fault has no length. An unhealed fault lasts to the end. */
export function windowsOf({ events }: ArmRound, name: string): FaultWindow[] {
  const windows = new Map<string, FaultWindow>();
  // At the end of a round, every lasting fault is healed. So a fault without a heal event was instant.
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

/** The time in which a worker believes that it holds a lock: from its grant until it releases, hears of the loss, or ends. */
interface HoldWindow extends Window {
  worker: number;
  key: string;
  execution: string;
  /** When its acquire was called. */
  askedNs: number;
}

export function holdWindowsOf({ events }: ArmRound): HoldWindow[] {
  const holds: HoldWindow[] = [];
  const open = new Map<string, HoldWindow>();
  const asked = new Map<string, number>();
  const endNs = events.at(-1)?.atNs ?? 0;
  for (const { op, phase, execution = "", worker, key = "", token, outcome, atNs } of events) {
    // In virtual time a kill and the death share one instant, which still belongs to the hold.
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

/** One call of the lock, from call to return. A call that never returned lasts to the end. */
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

/** What the lock said about itself when its workers started. */
export const declaredCapabilities = (round: ArmRound): Partial<LockCapabilities> =>
  eventsOf(round, "worker", "ready").find(({ detail }) => detail?.capabilities)?.detail?.capabilities ?? {};
