// Request building shared by both searches of `harness app`: in virtual time and on reused processes.
import { relative } from "node:path";
import { chooseFaults } from "../../jobs/virtual/faults.ts";
import { chooseJobOptions } from "../../service/queues/job-options.ts";
import { appOptionTable } from "../config/option-tables.ts";
import { resolveCommandOptions } from "../request.ts";
import { findSimulation } from "../simulation/find.ts";
import { readShardOption, type SimulationRequest } from "../simulation/request.ts";
import { formatProgramArguments, type ValidatedAppCommand } from "./request.ts";
import { extractServiceOptions, parseServiceOptions } from "./virtual/read-options.ts";

const DEFAULT_TIME_MS = 10_000;

/**
 * Builds the search request, without starting anything.
 * @param ofRunner extra fields to store in a counterexample, so that the same runner replays it
 * @throws UsageError
 */
export async function makeAppFaultSearchRequest(
  { mode, options, command, context, plan }: ValidatedAppCommand,
  ofRunner: object = {},
): Promise<SimulationRequest> {
  const { values } = options;
  const { seed } = plan;
  const hasActions = mode.work === "actions";
  const hasNoFaults = values.faults.join() === "none";
  const effectFile = plan.effects?.in === "file" && { effectFile: [relative(context.cwd, plan.effects.path)] };
  // A counterexample keeps the job's options, even if its producer changes later.
  const jobOptions =
    plan.work.from === "bullmq" && (mode.isVirtual ? plan.work.jobOptions : chooseJobOptions(plan, "stepped"));
  const ofJob = jobOptions && { jobOptions: [JSON.stringify(jobOptions)] };
  const app = extractServiceOptions({ ...plan.given.options, ...effectFile, ...ofJob }, command);
  const { postgres: _, ...service } = app;
  parseServiceOptions(service, context.cwd, mode);
  const request = await resolveCommandOptions("app", appOptionTable, options, context, { seed });
  const stored = { ...app, ...(values.network === "host" && { network: values.network }), ...ofRunner };
  return {
    ...request,
    config: { ...request.config, program: [...command] },
    replay: request.replay + formatProgramArguments(command),
    simulation: findSimulation({ app: stored }, context.cwd),
    plan,
    search: {
      seed,
      timeMs: values.time ?? DEFAULT_TIME_MS,
      isTimeGiven: values.time !== undefined,
      schedules: hasNoFaults ? 1 : values.schedules,
      defaultFaults: chooseFaults(values.onlyFaults, values.skipFaults, hasActions),
      // Even with `--faults none`, a scenario search pauses requests to find races, so it needs more than one schedule.
      ...(hasActions && hasNoFaults && { schedules: values.schedules, defaultFaults: [] }),
      goesOn: !values.bail,
      cores: values.cores,
      shard: readShardOption(values),
    },
  };
}
