import { replayCommand } from "../../core/config/rerun-command.ts";
import { HarnessError } from "../../core/errors.ts";
import { isFaultRequested, listSkippedTests } from "../../jobs/plan-situations.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import { serializePlan } from "../../results/store.ts";
import { isNetworkIsolated } from "../../sandbox/current.ts";
import { type AppPlan, listSteppedFaults } from "../../service/plan.ts";
import { appOptionTable } from "../config/option-tables.ts";
import type { CommandIo } from "../io.ts";
import type { CommandRequestContext } from "../request.ts";
import type { PreparedRun, RecordedRun } from "../run.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import { validateAppOptions } from "./check.ts";
import { NothingToCheckError } from "./contradictions.ts";
import { type AppRunMode, chooseAppRunMode } from "./modes.ts";
import { buildAppPlanFromOptions } from "./read-plan.ts";
import { type AppOptions, formatProgramArguments, makeAppRequest, type ValidatedAppCommand } from "./request.ts";

export interface PreparedAppRun extends PreparedRun {
  record(io: CommandIo): Promise<RecordedRun<AppResult | SimulationResult>>;
}

/** The functions that prepare each kind of `harness app` run. Search code is imported only when a run needs it. */
const RUNNERS: Record<AppRunMode["runner"], (app: ValidatedAppCommand) => Promise<PreparedAppRun>> = {
  async trials(app) {
    const request = await makeAppRequest(app);
    if (app.plan.redelivery || (needsFirstJob(app.plan) && !request.externalServer))
      request.redelivery = await (await import("./warm-request.ts")).makeRedeliveryRequest(app);
    return {
      request,
      planText: () => formatPlan(app, { faults: request.given?.faults }),
      record: async (io) => await (await import("./run.ts")).recordAppRun(request, io),
    };
  },
  async virtualSearch(app) {
    const { makeVirtualAppRequest } = await import("./virtual/request.ts");
    return prepareSearch(app, await makeVirtualAppRequest(app));
  },
  async warmSearch(app) {
    const { makeReusedProcessRequest } = await import("./warm-request.ts");
    return prepareSearch(app, await makeReusedProcessRequest(app));
  },
};

/** Validates the options of `harness app`, and returns a run that is ready to start. @throws UsageError */
export async function prepareAppRun(
  options: AppOptions,
  command: readonly string[],
  context: CommandRequestContext,
): Promise<PreparedAppRun> {
  const app = await validateAppOptions(options, command, context);
  return await RUNNERS[app.mode.runner](app);
}

/**
 * Replaces the error of a command that has neither jobs nor a check with the command to run, if its program is a worker
 * of a known queue. The program is started for that, but only if it cannot reach the user's servers.
 */
export async function explainRejectedRun(
  error: unknown,
  options: AppOptions,
  command: readonly string[],
  io: CommandIo,
): Promise<unknown> {
  const { values } = options;
  const namesJobsOrServer = [values.start, values.bullmq, values.redis].some((value) => value !== undefined);
  const hasOtherPlans = namesJobsOrServer || values.virtual || values.dryRun || values.topology !== "single";
  if (!(error instanceof NothingToCheckError) || hasOtherPlans || !isNetworkIsolated()) return error;
  const request = {
    plan: buildAppPlanFromOptions({ ...values, workers: 1 }, command, chooseAppRunMode({})),
    postgres: values.postgres,
    redisBin: values.redisBin,
    commandLine: replayCommand("app", appOptionTable, options, {}) + formatProgramArguments(command),
  };
  return await (await import("./suggest-queue.ts"))
    .suggestQueue(request, io)
    .catch((other: unknown) => (other instanceof HarnessError && other.code !== error.code ? error : other));
}

/** Whether one job must run first, to show that it succeeds and what its effects are. */
function needsFirstJob(plan: AppPlan): boolean {
  const { effects, hasStubs, scenario, http, work } = plan;
  if (listSteppedFaults(plan).length > 0) return !effects || hasStubs === true || scenario !== undefined;
  return hasStubs === true && !effects && !http && "jobs" in work;
}

function prepareSearch(app: ValidatedAppCommand, search: SimulationRequest): PreparedAppRun {
  const leftOut = [...listSkippedTests(app.options.values, app.plan, app.mode.isVirtual), ...(search.leftOut ?? [])];
  const request = { ...search, leftOut };
  return {
    request,
    planText: () => formatPlan(app),
    record: async (io) => await (await import("../simulation/run.ts")).recordSimulationRun(request, io),
  };
}

/** Formats the `--dry-run` output: the plan, plus the mode's name, network, possible faults and skipped tests. */
function formatPlan({ mode, options, plan }: ValidatedAppCommand, ofRunner: object = {}): string {
  const { schema, kind, ...rest } = plan;
  return serializePlan({
    schema,
    kind,
    mode: mode.name,
    network: options.values.network,
    possibleFaults:
      plan.situations?.flatMap(({ fault, runs }) => (runs.length > 0 ? fault : [])) ??
      mode.faults.filter((fault) => isFaultRequested(options.values, fault)),
    skippedTests: listSkippedTests(options.values, plan, mode.isVirtual),
    ...rest,
    ...ofRunner,
  });
}
