import { randomInt } from "node:crypto";
import { relative } from "node:path";
import { type AppPlan, listUnowedWork } from "../../../app/plan.ts";
import { chooseFaults, ONLY_REAL } from "../../../app/virtual/faults.ts";
import { notVirtual } from "../../../app/virtual/refusal.ts";
import { shellCommand } from "../../../core/config/option.ts";
import { impossible } from "../../../core/errors.ts";
import { learnSecrets } from "../../../core/secrets.ts";
import { type RequestContext, resolveRequest } from "../../request.ts";
import { findSimulation } from "../../simulation/find.ts";
import { readShard, type SimulationRequest } from "../../simulation/request.ts";
import { type AppOptions, appTable, makePlan } from "../request.ts";
import { describeApp, readVirtualPlan } from "./read-options.ts";

const DEFAULT_TIME_MS = 10_000;

/** Checks the options of `harness app --virtual`, which is a search of a simulation. Starts nothing. @throws UsageError */
export async function makeVirtualAppRequest(
  options: AppOptions,
  command: readonly string[],
  context: RequestContext,
): Promise<SimulationRequest & { plan: AppPlan }> {
  const { values } = options;
  learnSecrets(command);
  const seed = values.seed ?? randomInt(2 ** 32);
  const plan = makePlan(options, command, seed, context);
  const hasNoFaults = values.faults.join() === "none";
  const unfit = {
    "--effect-command": values.effectCommand,
    "--faults with faults of your own": values.faults.length > 0 && !hasNoFaults,
    [`--topology ${values.topology}`]: values.topology !== "single",
    "--redis": values.redis,
  };
  for (const [what, isThere] of Object.entries(unfit)) if (isThere) throw notVirtual(what);
  if (values.scenario !== undefined && values.shard)
    throw impossible("--shard cannot split a scenario. Give each job its own --scenario FILE#name.");
  const effectFile = plan.effects?.in === "file" && { effectFile: [relative(context.cwd, plan.effects.path)] };
  const app = describeApp({ ...plan.given.options, ...effectFile }, command);
  const { postgres: _, ...service } = app;
  readVirtualPlan(service, context.cwd);
  const request = await resolveRequest("app", appTable, options, context, { seed });
  return {
    ...request,
    config: { ...request.config, program: [...command] },
    replay: request.replay + (command.length > 0 ? ` -- ${shellCommand(command)}` : ""),
    simulation: findSimulation(
      { app: values.network === "private" ? { ...app, network: "private" } : app },
      context.cwd,
    ),
    leftOut: values.scenario === undefined ? [...listUnowedWork(plan), ...ONLY_REAL] : [],
    plan,
    search: {
      seed,
      timeMs: values.time ?? DEFAULT_TIME_MS,
      isTimeGiven: values.time !== undefined,
      schedules: hasNoFaults ? 1 : values.schedules,
      defaultFaults: chooseFaults(values.onlyFaults, values.skipFaults, values.scenario !== undefined),
      // Without faults, a scenario still has its holds.
      ...(values.scenario !== undefined && hasNoFaults && { schedules: values.schedules, defaultFaults: [] }),
      goesOn: !values.bail,
      cores: values.cores,
      shard: readShard(values),
    },
  };
}
