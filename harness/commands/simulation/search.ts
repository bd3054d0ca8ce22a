// Dispatches virtual-time searches and replays: scenarios have their own search and checks, and other simulations use
// the generic ones.
import type { VirtualReplay } from "../../races/virtual/search.ts";
import type { FaultSearchResult } from "../../search/explored.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { runOnce } from "../../simulation/explore/replay.ts";
import { type SimulationSearchOptions, searchSimulation } from "../../simulation/explore/search.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";
import type { SimulationRef } from "../../simulation/scene/definition.ts";

/** The scenario search is imported lazily, because it is slow to load and few simulations need it. */
const loadScenarioSearch = () => import("../../races/virtual/search.ts");

export function searchVirtually(
  simulation: SimulationRef,
  options: SimulationSearchOptions,
): Promise<FaultSearchResult> {
  return searchSimulation(simulation, {
    ...options,
    searchScenarios: async (...args) => await (await loadScenarioSearch()).searchInVirtualTime(...args),
  });
}

/**
 * Replays one schedule in virtual time.
 * @param use receives the replay, and can check other runs of the schedule until it resolves
 */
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
