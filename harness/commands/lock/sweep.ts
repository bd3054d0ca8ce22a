import { copyFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { formatSweptValue } from "../../../reports/summary/sweep.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { withStorageErrors } from "../../core/storage-error.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import { decideRunStatus } from "../../lock/result/status.ts";
import { nextSweepStep, type PlannedSweep, roundMsForJobs, type SweepStep } from "../../lock/sweep/steps.ts";
import { hasGrowingBacklog, mergeRoundMetrics } from "../../results/add-figures.ts";
import { mergeFindingLists } from "../../results/causes.ts";
import type { LockResult, SweepPoint } from "../../results/lock-schema.ts";
import { openRunFolder, type RunFolder } from "../../results/store.ts";
import { assembleSweep, mergeSweepPoints } from "../../results/sweep.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";

// A sweep is a series of ordinary runs, called parts. Each is judged when it ends, and only its metrics are kept, which bounds
// memory and disk use. The run folder keeps the plan and history of the first failed part, or else of the first part.

export interface SweepRunContext {
  run: Run<"lock">;
  io: CommandIo;
  virtual: boolean;
  /** Runs the plan of one sweep step, checks its history, and returns its result. */
  recordPart(plan: LockPlan, folder: RunFolder, io: CommandIo): Promise<LockResult>;
  /** Builds the placeholder result that is stored until the sweep's first run has finished. */
  unfinished(interrupted: string | undefined): LockResult;
}

/** Runs `harness lock` for each value of the swept option in sequence, and merges the results. */
export async function recordSweep(sweep: PlannedSweep, tools: SweepRunContext): Promise<LockResult> {
  const { run } = tools;
  const recorder = new SweepRecorder(sweep, tools);
  run.begin((reason) => recorder.result(reason));
  for (
    let step = nextSweepStep(sweep, []);
    step && !tools.io.signal.aborted;
    step = nextSweepStep(sweep, recorder.points)
  ) {
    await recorder.measure(step);
    run.save();
  }
  return recorder.result(run.interruption());
}

class SweepRecorder {
  points: SweepPoint[] = [];
  private readonly sweep: PlannedSweep;
  private readonly tools: SweepRunContext;
  private readonly startedMs = performance.now();
  private readonly judged: Pick<LockResult, "properties" | "findings" | "warnings" | "doubts">[] = [];
  private stored: { result: LockResult; plan: LockPlan; value: number } | undefined;

  constructor(sweep: PlannedSweep, tools: SweepRunContext) {
    this.sweep = sweep;
    this.tools = tools;
  }

  /**
   * Measures one step of the sweep. Rounds that are short relative to the job time can mimic a growing backlog, so they are rerun
   * for longer.
   */
  async measure(step: SweepStep): Promise<void> {
    let points = await this.runStep(step);
    const roundMs = roundMsForJobs(points.filter(hasGrowingBacklog));
    if (this.sweep.of === "rate" && roundMs > step.roundMs) points = await this.runStep({ ...step, roundMs });
    this.points = mergeSweepPoints([...this.points, ...points]);
  }

  result(interrupted: string | undefined): LockResult {
    const { stored, judged } = this;
    const sweep = { ...assembleSweep(this.sweep.of, this.points), stored: stored?.value };
    if (!stored) return { ...this.tools.unfinished(interrupted), sweep };
    const doubts = [...new Set(judged.flatMap((part) => part.doubts ?? []))];
    const whole = {
      ...stored.result,
      ...this.tools.run.envelope(),
      sweep,
      findings: mergeFindingLists(judged.map(({ findings }) => findings)),
      warnings: [...new Set(judged.flatMap(({ warnings }) => warnings))],
      doubts: doubts.length > 0 ? doubts : undefined,
    };
    const rows = judged.flatMap((part) => part.properties ?? []);
    const properties = mergePropertyResults(rows);
    // Successful acquires at one sweep step must not hide that the lock made no progress at another.
    const standstills = rows.flatMap(({ arm, name, ...row }) =>
      name === "progress" && row.state === "not tested" ? [{ arm, property: name, message: row.message }] : [],
    );
    const isTested = (line: string) => properties.some(({ name }) => line.startsWith(`${name}: `));
    return {
      ...whole,
      leftOut: whole.leftOut?.filter((line) => !isTested(line)),
      ...decideRunStatus({
        ...whole,
        plan: stored.plan,
        properties,
        doubts: [...doubts.map((message) => ({ message })), ...standstills],
        interrupted,
      }),
    };
  }

  /** Runs one sweep step, and returns the measurements of each lock and baseline. Empty if the step was interrupted. */
  private async runStep(step: SweepStep): Promise<SweepPoint[]> {
    const { value, roundMs } = step;
    const plan = this.sweep.planOf(step);
    // A real round at a high rate has tens of thousands of jobs, so each round is judged separately to bound memory.
    const parts = this.tools.virtual ? [plan] : plan.rounds.map((round) => ({ ...plan, rounds: [round] }));
    const points: SweepPoint[] = [];
    for (const part of parts) {
      const result = await this.runPart(part, step);
      if (!result) return [];
      for (const { name, lock, role, rounds } of result.arms)
        points.push({ name, lock, role, value, roundMs, rounds, ...mergeRoundMetrics(rounds) });
    }
    return mergeSweepPoints(points);
  }

  private async runPart(plan: LockPlan, step: SweepStep): Promise<LockResult | undefined> {
    const { run, io, recordPart } = this.tools;
    const folder = openRunFolder(await run.temporaryFolder(), run.folder.id);
    try {
      const result = await recordPart(plan, folder, this.withStepInProgress(step));
      if (io.signal.aborted) return undefined;
      const { properties, findings, warnings, doubts } = result;
      this.judged.push({ properties, findings, warnings, doubts });
      if (!this.stored || (result.status === "failed" && this.stored.result.status !== "failed")) {
        this.stored = { result, plan, value: step.value };
        run.storing(() => {
          run.folder.writePlan(plan);
          const history = join(run.folder.path, HISTORY_FILE);
          withStorageErrors(history, () => copyFileSync(join(folder.path, HISTORY_FILE), history));
        });
      }
      return result;
    } finally {
      rmSync(folder.path, { recursive: true, force: true });
    }
  }

  private withStepInProgress({ value }: SweepStep): CommandIo {
    const { io } = this.tools;
    const { of, values } = this.sweep;
    const place = values ? ` (${values.indexOf(value) + 1} of ${values.length})` : "";
    const update: CommandIo["progress"]["update"] = (state) =>
      io.progress.update({
        ...state,
        phase: `${formatSweptValue(of, value)}${place}, ${state.phase}`,
        elapsedMs: performance.now() - this.startedMs,
        totalMs: undefined,
      });
    return { ...io, progress: { ...io.progress, update } };
  }
}
