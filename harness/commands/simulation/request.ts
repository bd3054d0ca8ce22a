import { randomInt } from "node:crypto";
import { isSetByUser, type ResolvedOptions, shellQuote } from "../../core/config/option.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { chooseFaults } from "../../jobs/virtual/faults.ts";
import type { Shard } from "../../results/shards.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { MIN_SCHEDULES } from "../../search/minimum-depth.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { SimulationSearchOptions } from "../../simulation/explore/search.ts";
import type { Property } from "../../verdict/property.ts";
import type { ReusedProcessOptions } from "../app/warm.ts";
import { exploreOptions } from "../config/command-options.ts";
import { commonOptions, knownFindingsOptions } from "../config/common-options.ts";
import { type CommandRequestContext, type ResolvedCommandOptions, resolveCommandOptions } from "../request.ts";
import { type KnownCounterexample, parseSimulationCounterexample } from "./counterexample.ts";
import { findSimulation, type NamedSimulation, type StoredSimulation } from "./find.ts";

const { lock: _, call: __, ...searchOptions } = exploreOptions;
export const simulationOptionTable = {
  ...searchOptions,
  ...sandboxOptions,
  ...knownFindingsOptions,
  ...commonOptions,
} as const;

export type SimulationOptions = ResolvedOptions<typeof simulationOptionTable>;

export interface SimulationRequest extends ResolvedCommandOptions {
  simulation: NamedSimulation;
  search: Pick<
    SimulationSearchOptions,
    | "seed"
    | "timeMs"
    | "isTimeGiven"
    | "schedules"
    | "minSchedules"
    | "faults"
    | "defaultFaults"
    | "cores"
    | "shard"
    | "goesOn"
  >;
  /** The plan to store with the run. Set only by `harness app`. */
  plan?: AppPlan | undefined;
  /** The faults and checks that the report lists as not tested. */
  leftOut?: readonly string[] | undefined;
  /** The properties that no schedule can test, because only the user can settle them. */
  untested?: readonly Property[] | undefined;
  warm?: ReusedProcessOptions | undefined;
  /** The command that runs the same scenario on real, reused processes. */
  warmCommand?: string | undefined;
  /** A regression test's counterexample, which is replayed first. The search runs only if the replay passes. */
  known?: KnownCounterexample | undefined;
}

/**
 * Returns the `--shard` value.
 * @throws UsageError if `--shard` is used without `--seed`
 */
export function readShardOption({
  shard,
  seed,
}: {
  shard?: Shard | undefined;
  seed?: number | undefined;
}): Shard | undefined {
  if (shard && seed === undefined)
    throw invalidOptionsError(
      "--shard requires --seed, so that all shards split the same search. Give every shard the same --seed.",
    );
  return shard;
}

/** Validates the options for one simulation. @param counterexample passed by a regression test @throws UsageError */
export async function makeSimulationRequest(
  named: StoredSimulation,
  options: SimulationOptions,
  context: CommandRequestContext,
  counterexample?: unknown,
): Promise<SimulationRequest> {
  const { values, origins } = options;
  if (Reflect.get(origins, "lock")?.kind === "flag")
    throw invalidOptionsError(`Give either the simulation ${named} or --lock, not both.`);
  if (origins.skipFaults?.kind === "flag" || origins.skipFaults?.kind === "code")
    throw invalidOptionsError("--skip-faults is for a lock. For a simulation, name the faults to try with --faults.");
  const simulation = findSimulation(named, context.cwd);
  const known = counterexample === undefined ? undefined : parseSimulationCounterexample(counterexample);
  const seed = values.seed ?? known?.seed ?? randomInt(2 ** 32);
  const faults = values.faults.filter((name) => name !== "none");
  if (faults.length > 0 && faults.length < values.faults.length)
    throw invalidOptionsError("--faults none cannot be combined with other faults.");
  return {
    ...(await resolveCommandOptions(`explore ${shellQuote(simulation.name)}`, simulationOptionTable, options, context, {
      seed,
    })),
    simulation,
    known,
    search: {
      seed,
      timeMs: values.time,
      isTimeGiven: isSetByUser(origins.time),
      schedules: values.schedules,
      minSchedules: simulation.app ? undefined : MIN_SCHEDULES.simulation,
      faults: values.faults.length > 0 ? faults : undefined,
      defaultFaults: simulation.app && chooseFaults([], []),
      cores: values.cores,
      shard: readShardOption(values),
    },
  };
}
