import { show, showBeside } from "../values.ts";
import { checkCausality } from "./causality.ts";
import { differsFromAll } from "./compare-views.ts";
import type { ScheduleExecution } from "./execution.ts";
import { type ActionRecord, hasChangedLocalView, hasUnknownOutcome } from "./history.ts";
import { checkForLostUpdate, describeActions } from "./lost-update.ts";
import { SequentialBaseline } from "./sequential-baseline.ts";

/**
 * A schedule with any of these faults is not checked for lost updates, because the fault, and not concurrency, could
 * explain the loss.
 */
const FAULTS_EXCUSING_LOSS = ["clock", "loss", "duplicate", "repeated request", "restart", "server restart", "restore"];

export async function compareWithSequentialRun(execution: ScheduleExecution): Promise<void> {
  const { history, used, world } = execution;
  const { records } = history;
  if (!history.fitsBaseline || !world.hasChanged) return;
  const [previous, last] = [records.at(-2), records.at(-1)!];
  // Skip the comparison if earlier actions were concurrent, or the last one failed. A failed action may be partly
  // applied, which a rerun cannot reproduce.
  if (last.outcome !== "returned" || records.slice(0, -1).some(({ concurrentActions }) => concurrentActions.length > 0))
    return;
  const isPair =
    last.concurrentActions.length === 1 &&
    last.concurrentActions[0] === previous &&
    previous!.device.index !== last.device.index;
  if (last.concurrentActions.length === 0) await checkSequentialHistory(execution);
  else if (isPair && !records.some(hasUnknownOutcome) && !FAULTS_EXCUSING_LOSS.some((fault) => used.has(fault)))
    await checkForLostUpdate(execution);
  if (!world.failure) await checkCausality(execution);
}

/**
 * Checks a schedule without concurrent actions: despite the injected faults, its final state must equal that of a
 * fault-free run.
 */
async function checkSequentialHistory(execution: ScheduleExecution): Promise<void> {
  const { world, devices, history, used } = execution;
  const { records } = history;
  const { view, index } = devices.replicas[0]!;
  const baseline = new SequentialBaseline(execution, records);
  do {
    if (!(await baseline.addRun())) return;
    const withoutLast = baseline.runs.map(({ turns }) => turns.at(-1)!.viewBefore);
    if (
      !differsFromAll(view, baseline.views) ||
      (mayLackLastAction(execution, baseline) && !differsFromAll(view, withoutLast))
    ) {
      world.coverage.count("calm runs");
      return;
    }
  } while (!baseline.isComplete);
  if (!records.every((act, turn) => hadSameEffectAsInBaseline(act, turn, baseline))) return;
  const [expected] = baseline.views;
  if (used.has("restore")) {
    const example = `${describeActions(records, ", ")} end as ${show(view)}, and without the restore as ${show(expected)}`;
    world.coverage.noteLimit({ kind: "restore", actions: records.length, example });
    return;
  }
  const sentence = `as in the sequential baseline of the same actions, ${showBeside(expected, view)}`;
  world.fail("CALM-RUN", index, sentence, showBeside(view, expected));
  world.failure!.expectedViews = baseline.views;
}

/**
 * Whether the last action's effect may legitimately be missing, because a fault hit it or a timer deferred it. Deferral
 * is ruled out if the action takes effect immediately in fault-free runs.
 */
function mayLackLastAction({ history }: ScheduleExecution, { runs }: SequentialBaseline): boolean {
  const { isIndeterminate, mayBeDeferred = false } = history.records.at(-1)!;
  const isImmediate = runs.map(({ turns }) => turns.at(-1)!.act).every((act) => act && hasChangedLocalView(act));
  return isIndeterminate || (mayBeDeferred && !isImmediate);
}

/**
 * Whether an action had the same effect on its own replica as in the sequential baseline. A correct replica can act
 * differently, for example after a restart has cleared its undo history. The final views then cannot be compared, so a
 * bug that first shows in such an action is missed.
 */
function hadSameEffectAsInBaseline(act: ActionRecord, turn: number, { runs }: SequentialBaseline): boolean {
  const { beganFullySynced, device, choices, viewBefore, after } = act;
  if (beganFullySynced && (device.incarnation === 1 || choices.fresh.length > 0)) return true;
  const turns = runs.map((run) => run.turns[turn]!);
  const befores = turns.map((each) => each.viewBefore);
  const afters = turns.map((each) => (each.act?.after ? each.act.after.view : each.viewBefore));
  return !differsFromAll(viewBefore, befores) && !differsFromAll(after?.view, afters);
}
