import { type ResolvedOptions, shellCommand } from "../../core/config/option.ts";
import { replayCommand } from "../../core/config/rerun-command.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import type { ExperimentOptions } from "../../jobs/outages/experiment.ts";
import { expandAppFaults, makeFaultContext } from "../../jobs/outages/fault-language.ts";
import { listSkippedTests } from "../../jobs/plan-situations.ts";
import { resolvePostgresTarget } from "../../postgres/faults.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { AppPlan } from "../../service/plan.ts";
import { baseFolderOfOption, resolveOptionPath } from "../config/config-file.ts";
import { appOptionTable } from "../config/option-tables.ts";
import { readFaultOptions } from "../lock/request.ts";
import { type CommandRequestContext, type ResolvedCommandOptions, resolveCommandOptions } from "../request.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import type { AppRunMode } from "./modes.ts";
import type { StoredAppArguments } from "./stored-options.ts";

export type AppOptions = ResolvedOptions<typeof appOptionTable>;

/** A command line of `harness app` that its mode has accepted. */
export interface ValidatedAppCommand {
  mode: AppRunMode;
  /** The resolved options, with the mode's defaults applied. */
  options: AppOptions;
  /** The program and its arguments. */
  command: readonly string[];
  context: CommandRequestContext;
  plan: AppPlan & { given: StoredAppArguments };
}

/** The checked options of `harness app`. */
export interface AppRequest
  extends ResolvedCommandOptions,
    Pick<
      ExperimentOptions,
      "plan" | "given" | "skipped" | "only" | "bail" | "topology" | "primaryName" | "externalServer" | "listen"
    > {
  replayAll: AppResult["replayAll"];
  /** The request for the search that runs the first job, and delivers it twice. */
  redelivery?: SimulationRequest | undefined;
  /** The faults that the options rule out, each with its reason. */
  leftOut: string[];
  showOutput: boolean;
  postgres?: string | undefined;
  redisBin?: string | undefined;
}

/** Formats the ` -- PROGRAM ARGS` suffix of a command line. */
export const formatProgramArguments = (command: readonly string[]): string =>
  command.length > 0 ? ` -- ${shellCommand(command)}` : "";

/**
 * Builds the request for a `harness app` run that injects faults into jobs on real processes, without starting it.
 * @throws UsageError
 */
export async function makeAppRequest({
  mode,
  options,
  command,
  context,
  plan,
}: ValidatedAppCommand): Promise<AppRequest> {
  const { values, origins } = options;
  const { seed } = plan;
  if (values.redis?.tls) {
    throw invalidOptionsError(
      "--redis: harness app does not support servers that require TLS. Use a server without TLS for the test.",
    );
  }
  const topology = values.redis === undefined ? values.topology : "external";
  const planContext = makeFaultContext({
    workers: plan.workers,
    topology,
    hasPostgres: values.postgres !== undefined,
    roundMs: values.duration,
  });
  const faultTexts = values.faults.map((text) => resolvePostgresTarget(text, planContext.postgresNode));
  const faults =
    values.faults.length > 0 &&
    (await readFaultOptions(faultTexts, baseFolderOfOption(origins.faults, context), planContext, context.cwd));
  const request = await resolveCommandOptions("app", appOptionTable, options, context, { seed });
  const program = formatProgramArguments(command);
  const { skipFaults: _, onlyFaults: __, bail: ___, ...ofAllFaults } = appOptionTable;
  return {
    ...request,
    plan,
    config: { ...request.config, program: [...command] },
    replay: request.replay + program,
    replayAll: faults ? undefined : replayCommand("app", ofAllFaults, options, { seed }) + program,
    given: faults
      ? {
          faults: expandAppFaults(faults, planContext, seed),
          lastsMs: values.duration,
        }
      : undefined,
    skipped: values.skipFaults,
    only: values.onlyFaults.filter((name) =>
      plan.situations!.some((one) => one.fault === name && one.runs.includes("timed")),
    ),
    leftOut: listSkippedTests(values, plan, mode.isVirtual),
    bail: values.bail,
    topology,
    primaryName: values.sentinelName,
    showOutput: values.showOutput,
    postgres: values.postgres,
    externalServer: values.redis,
    listen: values.listen,
    redisBin: resolveOptionPath(values.redisBin, origins.redisBin, context),
  };
}
