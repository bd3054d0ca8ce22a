// The LOST-DURING-SYNC check: an edit that survives when made just before or just after a sync must also survive when
// made during the sync. The check reruns the schedule with each of the three timings. A design in which the server wins
// conflicts therefore passes, because it also drops the edit made just before the sync.
import { same, showBeside } from "../values.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import { listGeneratedStrings } from "./copy.ts";
import type { ScheduleExecution } from "./execution.ts";
import { syncUntilIdle } from "./full-sync.ts";
import { type ActionRecord, hasChangedLocalView } from "./history.ts";
import { performStep, runWithReplicas } from "./run-schedule.ts";
import { beginControlRun } from "./sequential-baseline.ts";
import { type ActionStep, DELIVER_ALL_MESSAGES } from "./steps.ts";

/**
 * The check for edits lost during a sync runs only on schedules with at most this many actions, because it reruns the
 * whole schedule several times.
 */
const MAX_ACTIONS = 6;
/**
 * How many reruns must all lose an edit before the loss is reported. Each rerun uses different random numbers and
 * clocks. If random ids or times decide a conflict, one rerun in four loses the edit by chance.
 */
const TRIALS = { plain: 2, withTimeOrRandom: 10 };
/** The step id of the syncs appended to each rerun. It is too large to collide with a generated step's id. */
const CONTROL_STEP_ID = 2 ** 19;

type Timing = "before" | "during" | "after" | "never";

export async function checkEditDuringSync(execution: ScheduleExecution): Promise<void> {
  const { world, devices, history, used } = execution;
  const edit = history.records.at(-1);
  if (!world.hasServer || devices.application.definition.syncChangesView || used.has("restore")) return;
  if (
    !edit ||
    history.records.length > MAX_ACTIONS ||
    !hasChangedLocalView(edit) ||
    edit.outcome !== "returned" ||
    edit.isIndeterminate
  )
    return;
  const { view } = devices.replicas[0]!;
  if (same(view, edit.after!.view) || showsWrittenValue(view, edit)) return;
  const variants = planVariants(execution, edit);
  if (!variants) return;

  const { hadRandom, hadClockReads } = devices.time;
  const expectedViews: unknown[] = [];
  for (let trial = 0; trial < TRIALS[hadRandom || hadClockReads ? "withTimeOrRandom" : "plain"]; trial++) {
    const survived = await findLossOnlyDuringSync(edit, (timing) => runControl(execution, variants[timing], trial));
    if (!survived || same(survived.view, view)) return;
    expectedViews.push(survived.view);
  }
  const expected = `${edit.device.id}'s ${edit.choices.describe()} survives, as it does just before and just after that sync: ${showBeside(expectedViews[0], view)}`;
  world.fail("LOST-DURING-SYNC", edit.device.index, expected, showBeside(view, expectedViews[0]));
  world.failure!.expectedViews = expectedViews;
}

/**
 * Whether a value that the action wrote appears anywhere in the view. A conflict copy counts, because the user can
 * still see it.
 */
const showsWrittenValue = (view: unknown, { choices }: ActionRecord): boolean =>
  listGeneratedStrings(view).some((value) => choices.fresh.includes(value));

/** The data on which the replicas agreed at the end of a rerun. Undefined if the rerun failed or did not converge. */
type Outcome = { view: unknown } | undefined;

/**
 * Reruns an edit before, during and after a sync. If only the edit during the sync is lost, returns the "after" result
 * as the expected one.
 */
async function findLossOnlyDuringSync(edit: ActionRecord, run: (timing: Timing) => Promise<Outcome>): Promise<Outcome> {
  const isTraceable = showsWrittenValue(edit.after!.view, edit);
  const before = await run("before");
  if (!before || (isTraceable && !showsWrittenValue(before.view, edit))) return undefined;
  const during = await run("during");
  if (!during || same(during.view, before.view) || showsWrittenValue(during.view, edit)) return undefined;
  const after = await run("after");
  if (!after) return undefined;
  if (isTraceable) return showsWrittenValue(after.view, edit) ? after : undefined;
  // Some edits, such as deletions, write no unique value to look for. Such an edit is lost if the final view equals
  // that of a run without the edit.
  const never = same(before.view, after.view) ? await run("never") : undefined;
  return never && same(never.view, during.view) ? after : undefined;
}

/**
 * Builds variants of the schedule in which the last edit comes before, during or after the sync that it interrupted, or
 * is omitted. Returns undefined if no sync was running, or if other steps overlapped it, because another replica's
 * write could then legitimately win.
 */
function planVariants({ trail }: ScheduleExecution, edit: ActionRecord): Record<Timing, RecordedStep[]> | undefined {
  const { region, id } = edit.step;
  const editAt = trail.findLastIndex(({ step }) => step.event === "action" && step.id === id);
  const syncAt = trail.findLastIndex(({ syncing }, at) => at <= editAt && !syncing.includes(edit.device));
  if (edit.step.beside || syncAt < 0 || syncAt === editAt) return undefined;
  const steps = trail.map(({ step }) => step);
  const [earlier, start] = [steps.slice(0, syncAt), steps.slice(syncAt, editAt)];
  const belongsToSync = (step: RecordedStep): boolean =>
    step.event === "wait" ||
    ((step.event === "sync" || step.event === "arrive") && [step.region, step.to].includes(region));
  if (!start.every(belongsToSync)) return undefined;
  const action: ActionStep = { ...edit.step, picks: edit.choices.made };
  // Each rerun of the schedule gets two syncs: one to finish the sync that the edit interrupted, and one to upload the
  // edit before any other replica syncs.
  const sync: RecordedStep = {
    event: "sync",
    id: CONTROL_STEP_ID,
    region,
    to: REGION_IDS[0]!,
    deliveries: DELIVER_ALL_MESSAGES,
  };
  return {
    before: [...earlier, action, ...start, sync, sync],
    during: [...earlier, ...start, action, sync, sync],
    after: [...earlier, ...start, sync, action, sync],
    never: [...earlier, ...start, sync, sync],
  };
}

async function runControl(
  original: ScheduleExecution,
  steps: readonly RecordedStep[],
  trial: number,
): Promise<Outcome> {
  const control = beginControlRun(original, trial, trial * 1_001);
  let outcome: Outcome;
  await runWithReplicas(control, async () => {
    for (const step of steps) await performStep(control, step);
    if (await syncUntilIdle(control)) outcome = { view: control.devices.replicas[0]!.view };
  });
  return control.world.failure ? undefined : outcome;
}
