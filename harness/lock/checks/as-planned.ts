import type { ArmRound } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { sampledCpuWaitMs } from "../../history/fault-windows.ts";
import { indexRoundEvents } from "../../history/round-index.ts";
import { measureTraceDelays, subtractServerPauses } from "../../history/trace-times.ts";

// Starts the message for a failure test that proved nothing, because the situation it was meant to provoke never
// occurred.

export const SCENARIO_NOT_REACHED_PREFIX = "A situation that this test requires did not occur:";

/** Explains which of the scenario's required situations did not occur, and why. Undefined if all occurred. */
export function whyScenarioNotReached(
  { reach }: Pick<Scenario, "reach">,
  armRounds: readonly ArmRound[],
  plan: LockPlan,
): string | undefined {
  const missed = reach.filter((condition) => !armRounds.some((round) => condition.reached(round, plan)));
  if (missed.length === 0) return undefined;
  const why = whyMachineTooBusy(armRounds, plan) ?? missed[0]!.usualReason;
  const needed = missed.map(({ name }) => name).join("; ");
  return `${SCENARIO_NOT_REACHED_PREFIX} ${needed}.${why === undefined ? "" : ` ${why}`}`;
}

/**
 * If a job or a fault starts more than this late, the machine counts as too busy for the test's timing to be trusted.
 */
export const MAX_START_DELAY_MS = 150;

/** Why the run was not the planned one: a fault failed, or it was cut short. Undefined: it ran as planned. */
export function explainDeviationFromPlan(armRounds: readonly ArmRound[]): string | undefined {
  const events = armRounds.flatMap((round) => round.events);
  const failed = events.find(({ op, error }) => op === "fault" && error !== undefined);
  if (failed) return `The fault ${String(failed.detail?.name)} could not be injected or healed: ${failed.error}.`;
  const silent = events.find(({ op, outcome }) => op === "round" && outcome === "no-answer");
  if (silent) return `After everything was healed, ${String(silent.detail?.error)}.`;
  if (!events.some(({ op, outcome }) => op === "round" && outcome === "healed")) return "It was cut short.";
  return undefined;
}

/**
 * Describes evidence that the machine was too busy for timing-dependent findings to count. Undefined if there is none.
 */
export function whyMachineTooBusy(armRounds: readonly ArmRound[], plan: LockPlan): string | undefined {
  return lateStart(armRounds, plan) ?? lateTrace(armRounds) ?? starvedWorker(armRounds, plan);
}

/** Scheduling delays up to this length occur even on an idle machine. */
const USUAL_DELAY_MS = 50;

/**
 * Finds a worker whose wait for a processor used up much of a lease or of a command's time limit. Waits that a fault
 * caused do not count.
 */
function starvedWorker(armRounds: readonly ArmRound[], { ttlMs, commandTimeoutMs }: LockPlan): string | undefined {
  const limitMs = Math.max(USUAL_DELAY_MS, Math.min(ttlMs / 5, (commandTimeoutMs ?? Number.POSITIVE_INFINITY) / 2));
  for (const index of armRounds.map(indexRoundEvents)) {
    for (const sample of index.samples) {
      const delayMs = sampledCpuWaitMs(index, sample);
      if (delayMs <= limitMs) continue;
      return `The machine was too busy: worker ${sample.worker} had to wait ${Math.round(delayMs)} ms for a CPU.`;
    }
  }
  return undefined;
}

/** If the command trace was read more than this many ms late, its timestamps are unreliable. */
const LATE_TRACE_MS = 250;

function lateTrace(armRounds: readonly ArmRound[]): string | undefined {
  let worstNs = 0;
  for (const index of armRounds.map(indexRoundEvents)) {
    for (const [event, lateNs] of measureTraceDelays(index))
      worstNs = Math.max(worstNs, subtractServerPauses(index, event, lateNs));
  }
  if (worstNs <= LATE_TRACE_MS * 1e6) return undefined;
  return `The machine was too busy: the Redis command trace was read up to ${Math.round(worstNs / 1e6)} ms late.`;
}

function lateStart(armRounds: readonly ArmRound[], { roundMs }: LockPlan): string | undefined {
  let worst: { what: string; byMs: number } | undefined;
  for (const { events } of armRounds) {
    const loadStartNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
    for (const { op, phase, job, atNs, detail } of events) {
      let plannedNs: number | undefined;
      if (op === "arrive" && phase === "invoke") plannedNs = Number(detail?.plannedAtNs);
      const at = detail?.plannedAtMs;
      const timed = op === "fault" && detail?.action === "inject" && typeof at === "number" && at > 0 && at < roundMs;
      if (timed) plannedNs = loadStartNs + Number(at) * 1e6;
      if (plannedNs === undefined) continue;
      const byMs = (atNs - plannedNs) / 1e6;
      const what = timed ? `the fault ${String(detail?.name)}` : `the job ${job}`;
      if (byMs > MAX_START_DELAY_MS && byMs > (worst?.byMs ?? 0)) worst = { what, byMs };
    }
  }
  return worst && `The machine was too busy: ${worst.what} started ${Math.round(worst.byMs)} ms late.`;
}
