import { randomInt } from "node:crypto";
import { relative } from "node:path";
import { type AppPlan, listUnseenWork } from "../../../app/plan.ts";
import { chooseFaults, ONLY_REAL } from "../../../app/virtual/faults.ts";
import { notVirtual } from "../../../app/virtual/refusal.ts";
import { flagName, shellCommand } from "../../../core/config/option.ts";
import { impossible } from "../../../core/errors.ts";
import { learnSecrets } from "../../../core/secrets.ts";
import { pathOf } from "../../config/config-file.ts";
import { type RequestContext, replayCommand, resolveRequest } from "../../request.ts";
import { findSimulation } from "../../simulation/find.ts";
import { readShard, type SimulationRequest } from "../../simulation/request.ts";
import { type AppOptions, appTable, asksForWarmProcesses, makePlan } from "../request.ts";
import { describeApp, readVirtualPlan } from "./read-options.ts";

const DEFAULT_TIME_MS = 10_000;
const WARM_FAULTS = ["reset", "worker-kill", "worker-stop"];
const ON_BOTH_TESTBEDS = Object.fromEntries(
  Object.entries(appTable).filter(([key]) => !["virtual", "onlyFaults", "time", "cores"].includes(key)),
);

const refuseOnWarm = (what: string): Error =>
  impossible(
    `${what} does not work on warm processes, which have one private Redis and the faults ${WARM_FAULTS.join(", ")}. Leave it out.`,
  );

const ONLY_FOR_REAL_RUNS = ["showOutput", "duration", "listen", "redisBin", "sentinelName"] as const;

/** A command must keep working when `--virtual` is added. So the report names what has no effect, and nothing is refused. */
function listIgnored({ values, origins }: AppOptions): string[] {
  const flags = ONLY_FOR_REAL_RUNS.filter((key) => origins[key]?.kind === "flag").map((key) => `--${flagName(key)}`);
  return [
    ...(values.never.length > 0 ? ["Node's own warnings, which --never does not see in virtual time"] : []),
    ...(flags.length > 0 ? [`${flags.join(", ")}, which virtual time ignores`] : []),
  ];
}

/** Checks the options of `harness app` for a search: in virtual time, or on warm processes. Starts nothing. @throws UsageError */
export async function makeVirtualAppRequest(
  options: AppOptions,
  command: readonly string[],
  context: RequestContext,
): Promise<SimulationRequest & { plan: AppPlan }> {
  const { values, origins } = options;
  const isWarm = asksForWarmProcesses(options);
  const hasActions = (values.scenario ?? values.tests) !== undefined;
  learnSecrets(command);
  const seed = values.seed ?? randomInt(2 ** 32);
  const plan = makePlan(options, command, seed, context);
  const hasNoFaults = values.faults.join() === "none";
  const unfit = {
    "--effect-command": values.effectCommand,
    "--faults with faults of your own": values.faults.length > 0 && !hasNoFaults,
    [`--topology ${values.topology}`]: values.topology !== "single",
    "--redis": values.redis,
    "--tests": !isWarm && values.tests,
    "--background-within": !isWarm && values.backgroundWithin,
    ...Object.fromEntries(
      values.onlyFaults.map((name) => [`--only-faults ${name}`, isWarm && !WARM_FAULTS.includes(name)]),
    ),
  };
  for (const [what, isThere] of Object.entries(unfit))
    if (isThere) throw isWarm ? refuseOnWarm(what) : notVirtual(what);
  const effectFile = plan.effects?.in === "file" && { effectFile: [relative(context.cwd, plan.effects.path)] };
  const app = describeApp({ ...plan.given.options, ...effectFile }, command);
  const { postgres: _, ...service } = app;
  readVirtualPlan(service, context.cwd);
  const request = await resolveRequest("app", appTable, options, context, { seed });
  const program = command.length > 0 ? ` -- ${shellCommand(command)}` : "";
  const network = values.network ?? (isWarm ? "private" : "host");
  const stored = {
    ...app,
    ...(network === "private" && { network }),
    ...(isWarm && { warm: true, listen: values.listen }),
  };
  return {
    ...request,
    config: { ...request.config, program: [...command] },
    replay: request.replay + program,
    simulation: findSimulation({ app: stored }, context.cwd),
    leftOut: hasActions ? [] : [...listUnseenWork(plan), ...ONLY_REAL, ...listIgnored(options)],
    ...(isWarm && {
      warm: {
        redisBin: pathOf(values.redisBin, origins.redisBin, context),
        showOutput: values.showOutput,
        areFaultsNamed: values.onlyFaults.length > 0,
      },
    }),
    ...(hasActions && !isWarm && { warmCommand: replayCommand("app", ON_BOTH_TESTBEDS, options, { seed }) + program }),
    plan,
    search: {
      seed,
      timeMs: values.time ?? DEFAULT_TIME_MS,
      isTimeGiven: values.time !== undefined,
      schedules: hasNoFaults ? 1 : values.schedules,
      defaultFaults: chooseFaults(values.onlyFaults, values.skipFaults, hasActions),
      // Without faults, a scenario still has its pauses.
      ...(hasActions && hasNoFaults && { schedules: values.schedules, defaultFaults: [] }),
      goesOn: !values.bail,
      cores: values.cores,
      shard: readShard(values),
    },
  };
}
