// Chooses who searches or replays a simulation. A scenario has a search and a judge of its own.
import type { VirtualReplay } from "../../scenario/virtual/search.ts";
import type { Explored } from "../../search/explored.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { runOnce } from "../../simulation/explore/replay.ts";
import { type SimulationSearchOptions, searchSimulation } from "../../simulation/explore/search.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";
import type { SimulationRef } from "../../simulation/scene/definition.ts";

/** Few simulations need it, and it takes a moment to load. */
const loadScenarioSearch = () => import("../../scenario/virtual/search.ts");

export function searchVirtually(simulation: SimulationRef, options: SimulationSearchOptions): Promise<Explored> {
  return searchSimulation(simulation, {
    ...options,
    searchScenarios: async (...args) => await (await loadScenarioSearch()).searchInVirtualTime(...args),
  });
}

/** Runs one schedule. @param use may judge further runs of it until it resolves */
export async function replayVirtually<Result>(
  simulation: SimulationRef,
  schedule: FaultSchedule,
  owner: ProcessOwner,
  use: (replay: VirtualReplay) => Promise<Result>,
): Promise<Result> {
  const run = await runOnce(simulation, schedule, owner);
  if (!run.scenarios || run.violation || run.gap !== undefined)
    return await use({ run, judgeOther: async (other) => other });
  return await (await loadScenarioSearch()).replayInVirtualTime(simulation, schedule, run, owner, use);
}
