import { copyFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { formatSweepStep } from "../../../reports/summary/sweep.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { withStorageErrors } from "../../core/storage-error.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import type { LockAssertion } from "../../lock/assertions/assertion.ts";
import { measureUntilSettled } from "../../lock/assertions/judge.ts";
import { judgeSweep, judgeSweepStep } from "../../lock/assertions/of-sweep.ts";
import { MAIN_BASELINE } from "../../lock/plan/plain-handler.ts";
import { decideRunStatus } from "../../lock/result/status.ts";
import { summariseServers } from "../../lock/sweep/servers.ts";
import {
  nextCapacityCheck,
  nextSweepStep,
  type PlannedSweep,
  roundMsForJobs,
  type SweepStep,
} from "../../lock/sweep/steps.ts";
import { mergeRoundMetrics } from "../../results/add-figures.ts";
import { assembleSweep, mergeSweepPoints } from "../../results/assemble-sweep.ts";
import { hasGrowingBacklog } from "../../results/backlog.ts";
import { mergeFindingLists } from "../../results/causes.ts";
import { withAssertionResults } from "../../results/figures/judged-assertion.ts";
import {
  type ChosenTtl,
  isSweepOfLoad,
  isSweptUnderFaults,
  type LockResult,
  type ParameterSweep,
  type SweepPoint,
} from "../../results/lock-schema.ts";
import { openRunFolder, type RunFolder } from "../../results/store.ts";
import { findMissedLimit, groupSweepPointsByLock } from "../../results/sweep.ts";
import { findShortestSafeTtlMs, ignoresTtl } from "../../results/ttl.ts";
import type { Property } from "../../verdict/property.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import { type Warning, warningAbout } from "../../verdict/warnings.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";

// A sweep is a series of ordinary runs, called parts. Each is judged when it ends, and only its metrics are kept, which
// bounds memory and disk use. The run folder keeps the plan and history of the first failed part, or else of the first
// part.

export interface SweepRunContext {
  run: Run<"lock">;
  io: CommandIo;
  virtual: boolean;
  assertions: readonly LockAssertion[];
  /** Runs the plan of one sweep step, checks its history, and returns its result. */
  recordPart(plan: LockPlan, step: SweepStep, folder: RunFolder, io: CommandIo): Promise<LockResult>;
  /** Builds the placeholder result that is stored until the sweep's first run has finished. */
  unfinished(interrupted: string | undefined): LockResult;
}

/** Runs `harness lock` for each value of the swept option in sequence, and merges the results. */
export async function recordSweep(sweep: PlannedSweep, tools: SweepRunContext): Promise<LockResult> {
  const { run } = tools;
  const recorder = new SweepRecorder(sweep, tools);
  run.begin((reason) => recorder.result(reason));
  const chooseStep = (): SweepStep | undefined =>
    nextSweepStep(sweep, recorder.points) ??
    nextCapacityCheck(sweep, recorder.points, tools.virtual ? "virtual" : "real");
  for (let step = chooseStep(); step && !tools.io.signal.aborted; step = chooseStep()) {
    await recorder.measure(step);
    run.save();
  }
  if (sweep.choosesTtl) await recorder.confirmTtls();
  return recorder.result(run.interruption());
}

/** A row for each lock about which a sweep of the TTL gave no answer. Its other properties keep their results. */
function listUnansweredTtls({ of, ttls = [], points }: ParameterSweep): Property[] {
  if (of !== "ttl") return [];
  return [...groupSweepPointsByLock(points)].flatMap(([arm, own]): Property[] => {
    const row = { name: "choice of TTL", arm, state: "not tested" } as const;
    if (ignoresTtl(own))
      return [{ ...row, message: `${arm} sets its own TTL. Pass it the TTL, for example as ttlMs in --call.` }];
    return ttls.some((one) => one.arm === arm && one.ttlMs === null)
      ? [{ ...row, message: `None of the TTLs was safe for ${arm}. To try longer ones: --sweep ttl=5min,10min.` }]
      : [];
  });
}

/** A row for each lock whose backlog grew even at the lowest rate, so that the sweep found no capacity. */
function listOverloaded({ knees = [], points }: ParameterSweep): Property[] {
  return knees.flatMap(({ arm, heldPerSecond }): Property[] => {
    const lowest = points.find(({ name, role }) => name === arm && role === "lock");
    if (heldPerSecond !== null || !lowest || !hasGrowingBacklog(lowest)) return [];
    const message = `The backlog of ${arm} grew even at ${formatSweepStep("rate", lowest.value)}. Try lower rates, more --workers or a higher --concurrency.`;
    return [{ name: "capacity", arm, state: "not tested", message }];
  });
}

/** With how many other seeds a chosen TTL is confirmed. */
const CONFIRMATIONS = 2;

class SweepRecorder {
  points: SweepPoint[] = [];
  private readonly sweep: PlannedSweep;
  private readonly tools: SweepRunContext;
  private readonly startedMs = performance.now();
  private readonly judged: (Pick<LockResult, "properties" | "findings" | "warnings" | "doubts"> & { value: number })[] =
    [];
  private stored: { result: LockResult; plan: LockPlan; value: number } | undefined;
  private ttls: ChosenTtl[] | undefined;

  constructor(sweep: PlannedSweep, tools: SweepRunContext) {
    this.sweep = sweep;
    this.tools = tools;
  }

  /**
   * Measures one step of the sweep. Rounds that are short relative to the job time can mimic a growing backlog, so they
   * are rerun for longer.
   */
  async measure(step: SweepStep): Promise<void> {
    const latest = new Map<string, SweepPoint>();
    let next = step;
    const measureOnce = async (): Promise<void> => {
      let points = await this.runStep(next);
      const roundMs = roundMsForJobs(points.filter(hasGrowingBacklog));
      if (this.sweep.of === "rate" && roundMs > next.roundMs) {
        next = { ...next, roundMs };
        points = await this.runStep(next);
      }
      for (const point of points) latest.set(point.name, point);
      if (this.sweep.of === "rate") next = { ...next, arms: points.filter(findMissedLimit).map(({ name }) => name) };
    };
    // Counts under faults are no timings, and a backlog ends the search anyway, so neither is measured again.
    const mayRepeat = !this.tools.virtual && isSweepOfLoad(this.sweep.of);
    const judge = () =>
      [...latest.values()].flatMap((point) => (mayRepeat && !hasGrowingBacklog(point) && point.assertions) || []);
    await measureUntilSettled(measureOnce, judge, this.tools.io.signal);
    if (!step.checksCapacity) {
      this.points = mergeSweepPoints([...this.points, ...latest.values()]);
      return;
    }
    // The short rounds stay, because a comparison pairs them with those of the same step in another sweep.
    this.points = this.points.map((point) => {
      const longer = point.value === step.value ? latest.get(point.name) : undefined;
      return longer ? { ...longer, confirmedMs: longer.roundMs, roundMs: point.roundMs, rounds: point.rounds } : point;
    });
  }

  /**
   * Runs each lock's shortest safe TTL with other seeds. A lock without one gets its longest, which shows what is wrong
   * with it.
   */
  async confirmTtls(): Promise<void> {
    this.ttls = [];
    for (const [arm, points] of groupSweepPointsByLock(this.points)) {
      const ttlMs = ignoresTtl(points) ? undefined : findShortestSafeTtlMs(points);
      const step = { ...this.sweep.first, value: ttlMs ?? points.at(-1)!.value, arms: [MAIN_BASELINE, arm] };
      let confirmedJobs = 0;
      for (let confirmation = 1; confirmation <= CONFIRMATIONS && !this.tools.io.signal.aborted; confirmation += 1) {
        const measured = await this.runStep({ ...step, confirmation });
        confirmedJobs += measured.find(({ name }) => name === arm)?.jobs.executed ?? 0;
      }
      this.ttls.push({ arm, ttlMs: ttlMs ?? null, confirmedJobs });
    }
  }

  result(interrupted: string | undefined): LockResult {
    const { stored, judged, ttls } = this;
    const { of, names } = this.sweep;
    const sweep = { ...assembleSweep(of, this.points), ttls, stored: stored?.value };
    if (!stored) return { ...this.tools.unfinished(interrupted), sweep };
    const doubts = [...new Set(judged.flatMap((part) => part.doubts ?? []))];
    const whole = {
      ...stored.result,
      ...this.tools.run.envelope(),
      environment: stored.result.environment,
      sweep,
      // Each step has its own benchmarks, which its points keep.
      latency: undefined,
      fullLoad: undefined,
      // The stored step may be a confirmation, which has a seed of its own.
      seed: Number(stored.result.config.seed),
      findings: mergeFindingLists(judged.map(({ findings }) => findings)),
      warnings: this.listWarnings(),
      doubts: doubts.length > 0 ? doubts : undefined,
    };
    const rows = judged.flatMap((part) => part.properties);
    const properties = [...mergePropertyResults(rows), ...listUnansweredTtls(sweep), ...listOverloaded(sweep)];
    // A pass at one step must not hide that the lock made no progress at another, or that the faults there could not
    // test its jobs. Each choice of servers needs a verdict of its own.
    const needed = isSweptUnderFaults(of) ? ["progress", "jobs"] : ["progress"];
    const untested = judged.flatMap(({ value, properties }) =>
      properties.flatMap(({ arm, name, ...row }) =>
        (names || needed.includes(name)) && row.state === "not tested"
          ? [{ arm, property: name, message: `With ${this.nameStep(value)}: ${row.message}` }]
          : [],
      ),
    );
    const isTested = (line: string) => properties.some(({ name }) => line.startsWith(`${name}: `));
    const result = {
      ...whole,
      leftOut: whole.leftOut?.filter((line) => !isTested(line)),
      ...decideRunStatus({
        ...whole,
        plan: stored.plan,
        properties,
        doubts: [...doubts.map((message) => ({ message })), ...untested],
        interrupted,
      }),
    };
    return withAssertionResults(
      result,
      judgeSweep(sweep, this.tools.assertions, (value) => this.nameStep(value)),
    );
  }

  /** In a sweep of the servers, a warning names its servers, unless all had it. */
  private listWarnings(): Warning[] {
    const { judged, sweep } = this;
    const isCommon = (text: Warning): boolean =>
      !sweep.names || judged.every(({ warnings }) => warnings.includes(text));
    const named = judged.flatMap(({ value, warnings }) =>
      warnings.map((text) => (isCommon(text) ? text : warningAbout(`With ${this.nameStep(value)}`, text))),
    );
    return [...new Set(named)];
  }

  private nameStep(value: number): string {
    return this.sweep.names?.[value] ?? formatSweepStep(this.sweep.of, value);
  }

  /** Runs one sweep step, and returns the measurements of each lock and baseline. Empty if the step was interrupted. */
  private async runStep(step: SweepStep): Promise<SweepPoint[]> {
    const { value, roundMs } = step;
    const whole = this.sweep.planOf(step);
    const plan = step.checksCapacity ? { ...whole, rounds: whole.rounds.slice(0, 1) } : whole;
    // A real round at a high rate has tens of thousands of jobs, so each round is judged separately to bound memory.
    const isWhole = this.tools.virtual || !isSweepOfLoad(this.sweep.of);
    const parts = isWhole ? [plan] : plan.rounds.map((round) => ({ ...plan, rounds: [round] }));
    const points: SweepPoint[] = [];
    let result: LockResult | undefined;
    for (const part of parts) {
      result = await this.runPart(part, step);
      if (!result) return [];
      for (const { name, lock, role, givenTtlMs, rounds } of result.arms) {
        const servers = this.sweep.names && summariseServers(this.nameStep(value), result, name);
        points.push({ name, lock, role, givenTtlMs, value, roundMs, rounds, servers, ...mergeRoundMetrics(rounds) });
      }
    }
    const limits = { of: this.sweep.of, assertions: this.tools.assertions };
    return result ? judgeSweepStep(mergeSweepPoints(points), result, limits) : [];
  }

  private async runPart(plan: LockPlan, step: SweepStep): Promise<LockResult | undefined> {
    const { run, io, recordPart } = this.tools;
    const folder = openRunFolder(await run.temporaryFolder(), run.folder.id);
    try {
      const result = await recordPart(plan, step, folder, this.withStepInProgress(step));
      if (io.signal.aborted) return undefined;
      if (this.sweep.choosesTtl && !step.confirmation) return result;
      const { properties, findings, warnings, doubts } = result;
      this.judged.push({ value: step.value, properties, findings, warnings, doubts });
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

  private withStepInProgress({ value, confirmation, checksCapacity }: SweepStep): CommandIo {
    const { io } = this.tools;
    const { values } = this.sweep;
    const listed = values?.includes(value) ? ` (${values.indexOf(value) + 1} of ${values.length})` : "";
    const place = confirmation
      ? ` (confirmation ${confirmation} of ${CONFIRMATIONS})`
      : checksCapacity
        ? " (longer round)"
        : listed;
    const update: CommandIo["progress"]["update"] = (state) =>
      io.progress.update({
        ...state,
        phase: `${this.nameStep(value)}${place}, ${state.phase}`,
        elapsedMs: performance.now() - this.startedMs,
        totalMs: undefined,
      });
    return { ...io, progress: { ...io.progress, update } };
  }
}
