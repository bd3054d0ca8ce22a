import type { ArmRound } from "../../contracts/check.ts";
import { awaitsCommand, type PlannedFault } from "../../contracts/fault.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { PlannedArm } from "../../contracts/lock-plan.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { faultNamed } from "../../faults/registry.ts";
import { type FaultWindow, failedInjections, faultWindows, loadStartNs } from "../../history/fault-windows.ts";
import { indexRoundEvents, type RoundIndex } from "../../history/round-index.ts";
import type { FaultRecord } from "../../results/lock-schema.ts";

/** The part of a plan that says which faults each round has. */
interface PlannedFaults {
  rounds: readonly { round: number; faults: readonly PlannedFault[] }[];
  arms: readonly Pick<PlannedArm, "name" | "role">[];
}

/**
 * Returns a record for every planned fault of the rounds that ran. It says when the fault happened, or why it did not.
 */
export function faultRecordsOf(armRounds: readonly ArmRound[], plan: PlannedFaults): FaultRecord[] {
  return armRounds.flatMap((armRound) => {
    const index = indexRoundEvents(armRound);
    const startNs = loadStartNs(index);
    const windows = faultWindows(index);
    const planned = plan.rounds.find(({ round }) => round === armRound.round)?.faults ?? [];
    const happened = windows.map((window) => ({
      ...ofWindow(window, startNs, planned),
      ...measureRecoveryTime(window, index),
    }));
    const failed = failedInjections(index).map(ofFailure);
    const named = new Set([...happened, ...failed].map(({ id }) => id));
    const isControl = plan.arms.some(({ name, role }) => name === armRound.arm && role === "control");
    const isExcused = (fault: PlannedFault) =>
      // The baseline uses no lock, so a fault that is triggered by a lock command never fires there.
      wasCutShort(index) || (isControl && awaitsCommand(fault));
    const missed = planned.filter(({ id }) => !named.has(id)).map((fault) => ofMissed(fault, isExcused(fault)));
    return [...happened, ...failed, ...missed].map((record) => ({
      ...record,
      arm: armRound.arm,
      round: armRound.round,
      // Fall back to a default chart style, because a stored run may have a fault that this version does not know.
      look: faultNamed(record.name)?.style ?? { colour: "network", pattern: "solid" },
    }));
  });
}

/** What happened to one planned fault, without the lock and round that it belongs to, or its chart style. */
type FaultFacts = Omit<FaultRecord, "arm" | "round" | "look">;

function ofWindow(window: FaultWindow, startNs: number, planned: readonly PlannedFault[]): FaultFacts {
  const { id, name, target, params, plannedAtMs, startNs: injectedNs, healed, error } = window;
  const plannedForMs = planned.find((fault) => fault.id === id)?.forMs;
  const unhealed = plannedForMs !== undefined && !healed;
  const problem = error ?? (unhealed ? "was never undone" : undefined);
  return {
    id,
    name,
    target,
    params: { ...params },
    plannedAtMs,
    plannedForMs,
    injectedAtMs: (injectedNs - startNs) / 1e6,
    healedAtMs: healed ? (healed.atNs - startNs) / 1e6 : null,
    error: problem,
  };
}

function ofFailure({ detail = {}, error }: HistoryEvent): FaultFacts {
  const { id, name, target, params, plannedAtMs } = detail;
  return {
    id: String(id),
    name: String(name),
    target: String(target),
    params: { ...(params as FaultRecord["params"] | undefined) },
    plannedAtMs: typeof plannedAtMs === "number" ? plannedAtMs : null,
    injectedAtMs: null,
    healedAtMs: null,
    error: `could not be injected: ${error}`,
  };
}

function ofMissed({ id, name, targets, parameters, trigger }: PlannedFault, isExcused: boolean): FaultFacts {
  const waited =
    trigger.kind === "at"
      ? `was not injected, although it was planned at ${trigger.atMs} ms`
      : `was not injected, because its trigger (${trigger.command ?? trigger.event} number ${trigger.nth}) did not occur in time`;
  return {
    id,
    name,
    target: targets.join(" "),
    params: { ...parameters },
    plannedAtMs: trigger.kind === "at" ? trigger.atMs : null,
    injectedAtMs: null,
    healedAtMs: null,
    error: isExcused ? undefined : waited,
  };
}

function wasCutShort({ milestones }: RoundIndex): boolean {
  return !milestones.has("drained") && !milestones.has("gave-up");
}

/** A gap in lock grants that starts within this time after a fault is attributed to that fault. */
const CONSEQUENCE_NS = 1e9;

/**
 * For a fault that ended a server: when workers got locks again. This is the end of the longest time without a grant
 * after the fault.
 */
export function measureRecoveryTime(
  { effects, startNs, endNs }: Pick<FaultWindow, "effects" | "startNs" | "endNs">,
  index: RoundIndex,
): { grantsAgainAfterMs?: number | null } {
  if (effects.server !== "gone") return {};
  const grants = grantTimesNs(index);
  const before = grants.findLast((atNs) => atNs <= startNs) ?? startNs;
  const after = grants.filter((atNs) => atNs > startNs);
  if (after.length === 0) return { grantsAgainAfterMs: null };
  const latestBeginNs = Math.max(endNs, startNs + CONSEQUENCE_NS);
  let longest = { lengthNs: -1, endNs: startNs };
  let previous = before;
  for (const atNs of after) {
    if (previous > latestBeginNs) break;
    if (atNs - previous > longest.lengthNs) longest = { lengthNs: atNs - previous, endNs: atNs };
    previous = atNs;
  }
  return { grantsAgainAfterMs: (longest.endNs - startNs) / 1e6 };
}

/** The times of all grants of a round, in ns. */
const grantTimesNs = memoizePerObject((index: RoundIndex): readonly number[] =>
  index.armRound.events.filter(({ op, phase }) => op === "acquire" && phase === "ok").map(({ atNs }) => atNs),
);
