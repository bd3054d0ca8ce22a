// Searches and replays a scenario in virtual time.

import type { ScheduleRunRequest } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { makeReplayOrder } from "../../simulation/explore/replay.ts";
import type { SimulationSearchOptions } from "../../simulation/explore/search.ts";
import { startSimulationProcess } from "../../simulation/explore/virtual-process.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";
import type { SimulationRef } from "../../simulation/scene/definition.ts";
import type { VirtualRun } from "../../simulation/virtual/runner.ts";
import { type ReplayResult, replayScenario } from "../search/replay.ts";
import type { ScenariosUnderTest } from "../search/runner.ts";
import { ScenarioSearch } from "../search/search.ts";
import { type SimulatedRunSettings, VirtualRunner } from "./runner.ts";

export const searchInVirtualTime: NonNullable<SimulationSearchOptions["searchScenarios"]> = async (begun, options) => {
  const { seed, cores } = options;
  const runner = new VirtualRunner({ ...begun, subject: begun.scenarios as ScenariosUnderTest, seed, cores });
  const search = new ScenarioSearch(runner, options, begun.tally);
  await search.run();
  return { hasUnconfirmed: search.findings.unconfirmed.length > 0, conclude: () => search.result };
};

export interface VirtualReplay extends Pick<ReplayResult, "judgeOther"> {
  run: VirtualRun;
  /**
   * The measured timings and settings needed to repeat this run, in virtual time (`hints`) or on real processes
   * (`realHints`).
   */
  hints?: unknown;
  realHints?: unknown;
}

/**
 * Replays a stored failure in a simulation, and passes the result to `use`. `first` is an earlier run, which supplies
 * the list of scenarios.
 */
export async function replayInVirtualTime<Result>(
  simulation: SimulationRef,
  schedule: FaultSchedule,
  first: VirtualRun,
  owner: ProcessOwner,
  use: (replay: VirtualReplay) => Promise<Result>,
): Promise<Result> {
  using process = startSimulationProcess(simulation, owner);
  let hints: SimulatedRunSettings | undefined;
  const show = (order: ScheduleRunRequest) => {
    hints = order.hints as SimulatedRunSettings;
    return process.run({ ...makeReplayOrder(schedule), schedule: order.schedule, hints });
  };
  const subject = first.scenarios as ScenariosUnderTest;
  const runner = new VirtualRunner({
    subject,
    seed: schedule.seed,
    first: process,
    start: () => process,
    cores: 1,
    show,
  });
  const { run, judgeOther } = await replayScenario(runner, schedule);
  const realHints = { ...hints, beginsJournal: simulation.app !== undefined };
  return await use({ run: { ...first, ...run }, judgeOther, hints, realHints });
}
