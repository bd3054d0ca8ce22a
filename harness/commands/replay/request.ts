import { relative, resolve } from "node:path";
import { convergeOptions } from "../../converge/options.ts";
import { parseReplayFile } from "../../converge/replay-file.ts";
import { flag, integerParser, isSetByUser, option, type ResolvedOptions } from "../../core/config/option.ts";
import { formatReplayCommand } from "../../core/config/rerun-command.ts";
import { expandSecretPlaceholders } from "../../core/config/secret-variables.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { readTextFile, tryReadJsonFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { lockOptions } from "../../lock/options.ts";
import { describePlan } from "../../lock/plan/make-lock-plan.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { serializePlan } from "../../results/store.ts";
import { isCounterexample, kindOfPlan, readStoredPlan } from "../../results/stored-document.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { appPlanSchema } from "../../service/plan.ts";
import { commonOptions } from "../config/common-options.ts";
import { resolveOptionPath } from "../config/config-file.ts";
import { checkTestFileCreatable } from "../converge/emit-test.ts";
import { recordConvergeRun } from "../converge/run.ts";
import { listReplayedLockTests } from "../lock/tests.ts";
import { followMovedRun } from "../moved-run.ts";
import { type CommandRequestContext, resolveOutputOptions } from "../request.ts";
import type { PreparedRun, RunRequest } from "../run.ts";
import { readCounterexample } from "../simulation/counterexample.ts";
import { isBuiltInSimulation } from "../simulation/find.ts";
import { counterexamplePath, prepareSimulationReplay } from "../simulation/replay.ts";
import { crdtOfCounterexample } from "../workloads.ts";
import { prepareCounterexampleReplay } from "./counterexample.ts";
import { describeDefectReplay, findDefectOfPlanFile, judgeScheduleReplay } from "./defect.ts";
import {
  isConvergePlan,
  isSearchSchedule,
  namesUserModule,
  planPath,
  ranInVirtualTime,
  readConvergePlan,
  readLockPlan,
} from "./stored-plan.ts";

const { redis, redisBin, runtime, allowFaultsOnExternal, virtual } = lockOptions;
const real = flag({
  group: "Servers",
  summary: "Replay on a real Redis what was found in virtual time, and report whether it reproduces",
});

const inspect = flag({
  group: "Debugging",
  summary: "Wait for a debugger, and run the counterexample of a simulation under it without a time limit",
});
const inspectPort = option({
  group: "Debugging",
  summary: "Debugger port on 127.0.0.1 for --inspect. 0 picks a free port",
  type: integerParser({ min: 0, max: 65_535 }),
  default: "9229",
});
const breakAtFaults = flag({
  group: "Debugging",
  summary: "Like --inspect, but also break at each call whose command is hit by a fault",
});

export const replayOptionTable = {
  redis,
  redisBin,
  runtime,
  allowFaultsOnExternal,
  virtual,
  real,
  ...sandboxOptions,
  inspect,
  inspectPort,
  break: breakAtFaults,
  emitTest: convergeOptions.emitTest,
  ...commonOptions,
} as const;

/**
 * Reads and checks a plan, a defect or a counterexample. Starts nothing.
 * @param named its file or the folder of its run. Default: the latest run
 */
export async function prepareReplayRun(
  options: ResolvedOptions<typeof replayOptionTable>,
  named: string | undefined,
  context: CommandRequestContext,
): Promise<PreparedRun> {
  const { values, origins } = options;
  const { cwd } = context;
  const output = await resolveOutputOptions(options, context);
  const emitTest = resolveOptionPath(values.emitTest, origins.emitTest, context);
  checkTestFileCreatable(emitTest);
  if (values.real && values.virtual)
    throw invalidOptionsError("--real and --virtual are mutually exclusive: use only one of them.");
  const { kind, path } = findStored(named && followMovedRun(named, cwd), cwd);
  const isFromVirtualTime = kind === "simulation" || (kind === "lock plan" && ranInVirtualTime(path));
  if (values.real && !isFromVirtualTime) {
    throw invalidOptionsError(
      `--real needs a file from a run in virtual time, such as harness-results/latest/defect-1.json, or counterexample.json for a simulation. ${named ?? path} is not one. To replay a plan on real processes, omit --real.`,
    );
  }
  const debugging =
    values.inspect || values.break ? { port: values.inspectPort, breaksAtFaults: values.break } : undefined;
  if (!debugging && isSetByUser(origins.inspectPort))
    throw invalidOptionsError("--inspect-port needs --inspect or --break: add one.");
  if (debugging && kind !== "simulation")
    throw invalidOptionsError(
      `--inspect and --break need the counterexample.json of a simulation, and ${named ?? path} is not one. Remove these options.`,
    );
  if (debugging && values.real)
    throw invalidOptionsError(
      "--inspect and --break work only in virtual time, where a breakpoint also stops the clock. Remove --real.",
    );
  const redisBin = resolveOptionPath(values.redisBin, origins.redisBin, context);
  switch (kind) {
    case "simulation":
      if (values.redis.length > 0) throw invalidOptionsError("A simulation starts its own Redis: remove --redis.");
      return prepareSimulationReplay(
        {
          ...output,
          path,
          debugging,
          network: isSetByUser(origins.network) ? values.network : undefined,
          real: values.real ? { redisBin, runtime: values.runtime } : undefined,
        },
        cwd,
      );
    case "replicas":
      return prepareCounterexampleReplay(path, { ...output, emitTest }, cwd);
    case "app plan":
      if (values.virtual) throw invalidOptionsError("This harness app run used real processes: remove --virtual.");
      return await (await import("./app.ts")).prepareAppReplay(path, options, context);
    case "converge plan":
      return convergePlanReplay(path, { ...output, emitTest }, cwd);
    case "lock plan": {
      const namesServer = [origins.redis, origins.redisBin, origins.runtime].some((origin) => origin?.kind === "flag");
      const virtual = isSetByUser(origins.virtual) ? values.virtual : isFromVirtualTime && !values.real && !namesServer;
      const real = isFromVirtualTime && !virtual;
      return await lockPlanReplay(path, output, { ...values, redisBin, virtual, real }, cwd);
    }
  }
}

/** Whether a replay loads the user's code. If the file cannot be read, the replay says why. */
export function replaysUserCode(named: string | undefined, cwd: string): boolean {
  return tryOr(() => {
    const { kind, path } = findStored(named, cwd);
    switch (kind) {
      case "app plan":
        return true;
      case "simulation": {
        const { name, app } = readCounterexample(path, cwd).simulation;
        return app !== undefined || !isBuiltInSimulation(name);
      }
      case "replicas": {
        const file = resolve(cwd, path);
        return !isBuiltInWorkload(crdtOfCounterexample(parseReplayFile(readTextFile(file), path).crdt, file, cwd));
      }
      case "converge plan":
        return !readConvergePlan(path).crdts.every(isBuiltInWorkload);
      case "lock plan":
        return namesUserModule(path);
    }
  }, true);
}

/**
 * The options of `harness app` in a stored plan or counterexample. Undefined if it has none, or if the replay will
 * reject the file.
 */
export function findStoredApp(named: string | undefined, cwd: string): Readonly<Record<string, unknown>> | undefined {
  return tryOr(() => {
    const { kind, path } = findStored(named, cwd);
    if (kind === "simulation") return readCounterexample(path, cwd).simulation.app;
    if (kind !== "app plan") return undefined;
    const { given } = expandSecretPlaceholders(readStoredPlan(path, "app", (value) => appPlanSchema.parse(value)));
    return given && { ...given.options, command: given.command };
  }, undefined);
}

/**
 * Resolves the argument of `harness replay` to a file, and detects which kind of counterexample or plan it contains.
 */
function findStored(named: string | undefined, cwd: string) {
  const ofSimulation = counterexamplePath(named, cwd);
  if (ofSimulation !== undefined) return { kind: "simulation", path: ofSimulation } as const;
  if (named !== undefined && isCounterexample(tryReadJsonFile(resolve(cwd, named))))
    return { kind: "replicas", path: named } as const;
  const path = planPath(named, cwd);
  if (kindOfPlan(tryReadJsonFile(path)) === "app") return { kind: "app plan", path } as const;
  return { kind: isConvergePlan(path) ? "converge plan" : "lock plan", path } as const;
}

const replayCommand = (path: string, cwd: string): string => formatReplayCommand(relative(cwd, path) || path);

function convergePlanReplay(
  path: string,
  output: RunRequest & { emitTest: string | undefined },
  cwd: string,
): PreparedRun {
  const plan = readConvergePlan(path);
  const request = {
    ...output,
    plan,
    replay: replayCommand(path, cwd),
    config: { plan: path, seed: String(plan.seed) },
  };
  return {
    request,
    planText: () => serializePlan(plan),
    record: (io) => recordConvergeRun(request, io, { ownsProcess: true }),
  };
}

async function lockPlanReplay(
  path: string,
  output: RunRequest,
  values: ResolvedOptions<typeof replayOptionTable>["values"],
  cwd: string,
): Promise<PreparedRun> {
  const defect = findDefectOfPlanFile(path);
  const plan = await readLockPlan(path, values);
  const replay = replayCommand(path, cwd);
  const request = {
    ...output,
    plan,
    replay: values.virtual ? `${replay} --virtual` : values.real ? `${replay} --real` : replay,
    config: { plan: path, seed: String(plan.seed) },
    virtual: values.virtual,
    tests: listReplayedLockTests(plan),
    searchedLocks: [],
    externalServers: values.redis,
    redisBin: values.redisBin,
    runtime: values.runtime,
    amend: isSearchSchedule(plan) ? (result: LockResult) => judgeScheduleReplay(result, defect) : undefined,
  };
  return {
    request,
    planText: () => (values.json ? serializePlan(plan) : `${describePlan(plan, faultRegistry)}\n`),
    async record(io) {
      const { recordLockRun } = await import("../lock/run.ts");
      const recorded = await recordLockRun(request, io);
      const remarks: string[] = [];
      if (defect && recorded.result.status !== "interrupted")
        remarks.push(describeDefectReplay(defect, recorded.result, plan));
      if (defect?.inherent)
        remarks.push(
          "No lock with a TTL can prevent this failure, so `harness explore` does not count it as a defect.",
        );
      return { ...recorded, remarks };
    },
  };
}
