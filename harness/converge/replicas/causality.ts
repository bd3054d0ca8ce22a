// The LATER-WRITE-LOST check: a write must not lose to writes that its replica had already seen. The sequential
// baseline cannot show this for a logical clock that a merge fails to raise, because the baseline's replicas have the
// same bug.
//
// A lost write alone proves nothing: its data may expire, or only an item's owner may be allowed to edit it. So
// controls decide:
// 1. If fault-free sequential runs keep the write, the timing of a sync undid it.
// 2. Otherwise, the acting replica runs all actions itself. If it keeps the write then, the other replica's writes
//    defeated it.
// 3. A write that never showed may have been refused by design. It counts only if merely repeating it makes it succeed.
import { TEMPORARY_REVERT, WRONG_POSITION } from "../oracles/registry.ts";
import { same, showBeside } from "../values.ts";
import { listGeneratedStrings } from "./copy.ts";
import type { ScheduleExecution } from "./execution.ts";
import { type ActionRecord, hasChangedLocalView, hasUnknownOutcome, isUndoneIn } from "./history.ts";
import { findViewWithRightPosition } from "./insert-position.ts";
import { type BaselineRun, moveToOneReplica, runBriefly, SequentialBaseline } from "./sequential-baseline.ts";

/**
 * How many controls must agree, each with other random numbers. If random ids decide, one control in four can agree by
 * chance.
 */
const TRIALS = { plain: 1, withRandom: 10 };

/** Checks the schedule's last action. No earlier actions may have been concurrent. */
export async function checkCausality(execution: ScheduleExecution): Promise<void> {
  const { world, devices, history, used } = execution;
  const write = history.records.at(-1)!;
  if (devices.application.definition.syncChangesView || used.has("restore") || !followsOtherWriter(history.records))
    return;
  if (devices.time.hadClockReads && followsInNoTime(write)) return;
  const { view } = devices.replicas[0]!;
  const isLost = isUndoneIn(view, write);
  if (!isLost && !write.reverted) return await checkPosition(execution);
  const expectedViews =
    (hasChangedLocalView(write) ? await listViewsIfAlwaysKept(execution) : undefined) ??
    (isLost ? await listViewsOfOneReplica(execution) : undefined);
  if (!expectedViews) return;
  const shown = isLost ? view : write.reverted!.view;
  const expected = `${write.device.id}'s ${write.choices.describe()} takes effect: ${showBeside(expectedViews[0], shown)}`;
  const actual = `${isLost ? "" : "in between, "}${showBeside(shown, expectedViews[0])}`;
  world.fail("LATER-WRITE-LOST", write.device.index, expected, actual, isLost ? undefined : TEMPORARY_REVERT);
  if (isLost) world.failure!.expectedViews = expectedViews;
}

async function checkPosition(execution: ScheduleExecution): Promise<void> {
  const { world, devices, history } = execution;
  const { device, choices, concurrentActions } = history.records.at(-1)!;
  const right = concurrentActions.length === 0 ? await findViewWithRightPosition(execution) : undefined;
  if (!right) return;
  const { view } = devices.replicas[0]!;
  const expected = `${device.id}'s ${choices.describe()} inserts where it does on a single replica: ${showBeside(right.view, view)}`;
  world.fail("LATER-WRITE-LOST", device.index, expected, showBeside(view, right.view), WRONG_POSITION);
  world.failure!.expectedViews = [right.view];
}

/**
 * Describes the schedule's last action, if it came after another replica's write, and all replicas ended without its
 * effect.
 */
export function describeLostWrite({ history: { records }, devices }: ScheduleExecution): string | undefined {
  const write = records.at(-1);
  if (!write || !followsOtherWriter(records) || !devices.replicas.every(({ view }) => isUndoneIn(view, write)))
    return undefined;
  const seen = records.findLast(({ device }) => device.index !== write.device.index)!;
  return `${write.device.id}'s ${write.choices.describe()} is lost, although ${write.device.id} had already seen ${seen.device.id}'s ${seen.choices.describe()}.`;
}

/**
 * Whether the last action ran after its replica had seen all earlier actions, and another replica made one of those.
 */
function followsOtherWriter(records: readonly ActionRecord[]): boolean {
  const write = records.at(-1)!;
  if (hasUnknownOutcome(write) || records.every(({ device }) => device.index === write.device.index)) return false;
  return write.concurrentActions.length === 0 || showsAllOf(write.viewBefore, write.concurrentActions);
}

/**
 * Whether a write came sooner after the writes that it saw than real messages allow, so that no wall clock could order
 * them.
 */
function followsInNoTime({ wallMs, concurrentActions: seen }: ActionRecord): boolean {
  return seen.length > 0 && wallMs >= seen.at(-1)!.wallMs && wallMs < seen.at(-1)!.wallMs + seen.length;
}

/**
 * Whether a view proves that its replica has received these actions of another replica, although no full sync has ended
 * since.
 */
function showsAllOf(view: unknown, actions: readonly ActionRecord[]): boolean {
  const last = actions.at(-1)!;
  // Several actions can cancel each other out, and then leave a view that says nothing about them. Unique values rule
  // that out.
  const isTraceable = ({ choices, after }: ActionRecord): boolean =>
    actions.length === 1 || listGeneratedStrings(after?.view).some((value) => choices.fresh.includes(value));
  return (
    actions.every((act) => hasChangedLocalView(act) && !hasUnknownOutcome(act) && isTraceable(act)) &&
    same(view, last.after!.view)
  );
}

const lastActionOf = ({ turns }: BaselineRun): ActionRecord | undefined => turns.at(-1)!.act;

function keepsLastAction(run: BaselineRun): boolean {
  const act = lastActionOf(run);
  return act !== undefined && !isUndoneIn(run.view, act);
}

/** Returns the final views of the sequential baseline, unless one of its runs also loses the last action. */
async function listViewsIfAlwaysKept(execution: ScheduleExecution): Promise<unknown[] | undefined> {
  const baseline = new SequentialBaseline(execution, execution.history.records);
  while (!baseline.isComplete)
    if (!(await baseline.addRun()) || !keepsLastAction(baseline.runs.at(-1)!)) return undefined;
  return baseline.views;
}

/**
 * Returns the final views of runs in which one replica makes all actions, if the last action is lost only with several
 * writers.
 */
async function listViewsOfOneReplica(execution: ScheduleExecution): Promise<unknown[] | undefined> {
  const { records } = execution.history;
  const views: unknown[] = [];
  while (views.length < TRIALS[execution.devices.time.hadRandom ? "withRandom" : "plain"]) {
    const trial = views.length;
    const alone = await runBriefly(execution, moveToOneReplica(records), trial);
    if (!alone || !keepsLastAction(alone)) return undefined;
    const together = await runBriefly(execution, records, trial);
    const write = together && lastActionOf(together);
    if (!write || keepsLastAction(together) || !beganAlike(write, lastActionOf(alone)!)) return undefined;
    if (!hasChangedLocalView(write) && !(await succeedsIfRepeated(execution, trial))) return undefined;
    views.push(alone.view);
  }
  return views;
}

/**
 * Whether two runs of an action began with the same data. Views may name their authors, so the same written values are
 * enough.
 */
function beganAlike(one: ActionRecord, other: ActionRecord): boolean {
  const [values, otherValues] = [one, other].map(({ viewBefore }) => listGeneratedStrings(viewBefore).sort());
  return same(one.viewBefore, other.viewBefore) || (values!.length > 0 && same(values, otherValues));
}

/**
 * Whether the last action takes effect if its replica repeats it, without a sync or a wait in between. A logical clock
 * that lags catches up that way, while a permission or a lock stays as it is.
 */
async function succeedsIfRepeated(execution: ScheduleExecution, trial: number): Promise<boolean> {
  const { records } = execution.history;
  const write = records.at(-1)!;
  // After earlier actions, a repetition can mean something else: each undo reverts another of them.
  if (records.find(({ device }) => device.index === write.device.index) !== write) return false;
  const run = await runBriefly(execution, [...records.slice(0, -1), { ...write, times: records.length + 1 }], trial);
  return run !== undefined && keepsLastAction(run);
}
