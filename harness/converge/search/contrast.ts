// Finds the nearest run that passes: a counterexample without one fault or delivery. For an application, it then finds
// the first view in which the two runs differ.
import type { ConvergeFailure, ConvergeStep } from "../../results/converge-schema.ts";
import { type ComparedStep, findFirstDifference } from "../../search/contrast.ts";
import { listGeneratedStrings, listWrittenValues } from "../replicas/copy.ts";
import { StepLog } from "../replicas/step-log.ts";
import { listDifferences } from "../replicas/view-differences.ts";
import { type Task, wait } from "../task.ts";
import { show } from "../values.ts";
import type { Recording } from "../world/recorded-steps.ts";
import type { Runner } from "../world/runner.ts";

/** Steps that say nothing when they are removed: without a write or its transfer, there is nothing to lose. */
const WORKLOAD = [
  "action",
  "sync",
  "rest",
  "backlog",
  "wrong clock",
  "operation",
  "send",
  "deliver",
  "forward",
  "backup",
  "heal",
];
const MAX_TRIES = 4;

interface ShownView extends ComparedStep {
  region: number;
  view: unknown;
}

interface ObservedRun {
  hasFailed: boolean;
  views: ShownView[];
  /** The generated values that the steps of the report name. */
  written: string[];
  /** For each recorded step: its position among the steps of the report, or -1 if the report omits it. */
  positions: number[];
}

export function* contrastWithPassingRun(runner: Runner, recording: Recording): Task<ConvergeFailure["contrast"]> {
  const failing = yield* observe(runner, recording);
  const isDelivery = (at: number): number => Number(recording.steps[at]!.event === "arrive");
  // Try the faults before the deliveries, and the last ones first.
  const candidates = [...recording.steps.keys()]
    .filter((at) => !WORKLOAD.includes(recording.steps[at]!.event) && (failing.positions[at] ?? -1) >= 0)
    .sort((a, b) => isDelivery(a) - isDelivery(b) || b - a);
  for (const at of candidates.slice(0, MAX_TRIES)) {
    const passing = yield* observe(runner, { ...recording, steps: recording.steps.toSpliced(at, 1) });
    if (passing.hasFailed) continue;
    const view = compareViews(failing.views, cutAtUnknownValue(passing.views, failing.written));
    return { step: failing.positions[at]!, event: recording.steps[at]!.event, view };
  }
  return undefined;
}

function* observe(runner: Runner, recording: Recording): Task<ObservedRun> {
  if (!runner.world.adapter.application) {
    const hasFailed = (yield* wait(runner.replay(recording))) !== undefined;
    return { hasFailed, views: [], written: [], positions: [...recording.steps.keys()] };
  }
  const stepLog = new StepLog();
  const starts: number[] = [];
  const failure = yield* wait(runner.replay(recording, { stepLog, before: () => void starts.push(stepLog.length) }));
  const firstSteps = recording.steps.map((_, at): ConvergeStep | undefined =>
    starts[at] === undefined || starts[at] === starts[at + 1] ? undefined : stepLog.stepAt(starts[at]),
  );
  const { steps } = stepLog.conclude(failure, runner.lastExecution!.isIdle, runner.world.hasServer);
  const views = stepLog.shownViews.map(({ region, view }, at) => ({
    actor: String(region),
    action: "shows",
    // A removed step shifts later timestamps, which is no difference.
    outcome: show(view).replace(/\d{10,}/g, "0"),
    at,
    region,
    view,
  }));
  return {
    hasFailed: failure !== undefined,
    views,
    written: listGeneratedStrings(steps.map(({ text }) => text)),
    positions: firstSteps.map((step) => (step ? steps.indexOf(step) : -1)),
  };
}

/** A passing run continues beyond the failing step. The report has no step that wrote the values from there on. */
function cutAtUnknownValue(views: readonly ShownView[], written: readonly string[]): readonly ShownView[] {
  const known = [...written, ...listGeneratedStrings(views[0]?.view)];
  const end = views.findIndex(({ view }) => listWrittenValues(view).some((value) => !known.includes(value)));
  return end < 0 ? views : views.slice(0, end);
}

function compareViews(
  failing: readonly ShownView[],
  passing: readonly ShownView[],
): NonNullable<ConvergeFailure["contrast"]>["view"] {
  const difference = findFirstDifference(failing, passing);
  const region = (difference?.failing ?? difference?.passing)?.region;
  if (!difference || region === undefined) return undefined;
  // A replica whose view does not change again keeps its last one.
  const lastOf = (views: readonly ShownView[]) => views.findLast((one) => one.region === region);
  const [wrong, right] = [difference.failing ?? lastOf(failing), difference.passing ?? lastOf(passing)];
  const [change] = wrong && right ? listDifferences([right.view], wrong.view) : [];
  return change && { region, ...change };
}
