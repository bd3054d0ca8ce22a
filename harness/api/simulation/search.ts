// Chooses who searches or replays a simulation. A scenario has a search and a judge of its own.
import type { VirtualReplay } from "../../app/scenario/virtual/search.ts";
import { runOnce } from "../../simulation/explore/replay.ts";
import { type Explored, type SearchOptions, searchSimulation } from "../../simulation/explore/search.ts";
import type { SimulationRef } from "../../simulation/scene/definition.ts";
import type { FaultSchedule } from "../../simulation/search/strategy.ts";
import type { ProcessOwner } from "../../simulation/simulation-process.ts";

/** Few simulations need it, and it takes a moment to load. */
const loadScenarioSearch = () => import("../../app/scenario/virtual/search.ts");

export function searchVirtually(simulation: SimulationRef, options: SearchOptions): Promise<Explored> {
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
