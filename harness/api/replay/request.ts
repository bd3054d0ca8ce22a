import { relative, resolve } from "node:path";
import { convergeOptions } from "../../converge/options.ts";
import { checkTestFile } from "../../converge/replay-file.ts";
import { flag, type Resolved, shellQuote } from "../../core/config/option.ts";
import { impossible } from "../../core/errors.ts";
import { peekJson } from "../../core/text-file.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { lockOptions } from "../../lock/options.ts";
import { describePlan } from "../../lock/plan/make-lock-plan.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { serializePlan } from "../../results/store.ts";
import { isCounterexample } from "../../results/stored-document.ts";
import { commonOptions } from "../config/common-options.ts";
import { pathOf } from "../config/config-file.ts";
import { recordConvergeRun } from "../converge/run.ts";
import { outputRequest, type RequestContext } from "../request.ts";
import type { PreparedRun } from "../run.ts";
import { counterexamplePath, simulationReplay } from "../simulation/replay.ts";
import { counterexampleReplay } from "./counterexample.ts";
import { aboutDefect, defectOf, outcomeOf } from "./defect.ts";
import { isConvergePlan, planPath, readConvergePlan, readLockPlan } from "./stored-plan.ts";

const { emitTest } = convergeOptions;
const { redis, redisBin, runtime, allowFaultsOnExternal, virtual } = lockOptions;
const real = flag({
  group: "Servers",
  summary: "Run a defect of harness explore on a real Redis, and say whether it happens there, too",
});

export const replayTable = {
  redis,
  redisBin,
  runtime,
  allowFaultsOnExternal,
  virtual,
  real,
  emitTest,
  ...commonOptions,
} as const;

/**
 * Reads and checks a plan, a defect or a counterexample. Starts nothing.
 * @param named its file or the folder of its run. Default: the latest run
 */
export async function makeReplay(
  options: Resolved<typeof replayTable>,
  named: string | undefined,
  context: RequestContext,
): Promise<PreparedRun> {
  const { values, origins } = options;
  const { cwd } = context;
  const output = await outputRequest(options, context);
  const converge = { ...output, emitTest: pathOf(values.emitTest, origins.emitTest, context) };
  checkTestFile(converge.emitTest);
  if (values.real && values.virtual) throw impossible("--real and --virtual exclude each other: give one.");
  const ofSimulation = counterexamplePath(named, cwd);
  if (ofSimulation !== undefined) {
    if (values.redis.length > 0) throw impossible("A simulation starts its own Redis: leave out --redis.");
    const servers = { redisBin: pathOf(values.redisBin, origins.redisBin, context), runtime: values.runtime };
    return simulationReplay({ ...output, path: ofSimulation, real: values.real ? servers : undefined }, cwd);
  }
  const counterexample = named !== undefined && isCounterexample(peekJson(resolve(cwd, named))) ? named : undefined;
  const path = counterexample === undefined ? planPath(named, cwd) : resolve(cwd, counterexample);
  const defect = defectOf(path);
  if (values.real && !defect) {
    throw impossible(
      `--real needs a defect of harness explore in the folder of its run, such as harness-results/latest/defect-1.json, or counterexample.json for a simulation. ${named ?? path} is not one. Without --real, a plan runs on real processes, too.`,
    );
  }
  if (counterexample !== undefined) return counterexampleReplay(counterexample, converge, cwd);
  const replay = `npx harness replay ${shellQuote(relative(cwd, path) || path)}`;
  if (isConvergePlan(path)) {
    const plan = readConvergePlan(path);
    const request = { ...converge, plan, replay, config: { plan: path, seed: String(plan.seed) } };
    return {
      request,
      planText: () => serializePlan(plan),
      record: (io) => recordConvergeRun(request, io, { ownsProcess: true }),
    };
  }
  const plan = await readLockPlan(path, values);
  const request = {
    ...output,
    plan,
    replay: values.virtual ? `${replay} --virtual` : values.real ? `${replay} --real` : replay,
    config: { plan: path, seed: String(plan.seed) },
    virtual: values.virtual,
    searchedLocks: [],
    externalServers: values.redis,
    redisBin: pathOf(values.redisBin, origins.redisBin, context),
    runtime: values.runtime,
    amend: defect && ((result: LockResult) => aboutDefect(result, defect)),
  };
  return {
    request,
    planText: () => (values.json ? serializePlan(plan) : `${describePlan(plan, faultRegistry)}\n`),
    async record(io) {
      const { recordLockRun } = await import("../lock/run.ts");
      const recorded = await recordLockRun(request, io);
      const remarks: string[] = [];
      if (defect && recorded.result.status !== "interrupted") remarks.push(outcomeOf(defect, recorded.result, plan));
      if (defect?.inherent) remarks.push("This is a limit of leases, and `harness explore` does not count it.");
      return { ...recorded, remarks };
    },
  };
}
