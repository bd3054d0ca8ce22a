import { describeFault } from "../../contracts/command-fault.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { Observed } from "../scene/observed.ts";
import type { FaultSchedule } from "../search/strategy.ts";
import type { ProcessOwner } from "../simulation-process.ts";
import type { VirtualRun } from "../virtual/runner.ts";
import type { Explored } from "./search.ts";
import { Tally } from "./tally.ts";
import { startSimulationProcess } from "./virtual-process.ts";

/** Runs one schedule in a fresh process. */
export async function runOnce(
  simulation: SimulationRef,
  schedule: FaultSchedule,
  owner: ProcessOwner,
): Promise<VirtualRun> {
  const process = startSimulationProcess(simulation, owner);
  try {
    const asStored = {
      skipsStarting: !schedule.waitsForStarts,
      closesHttp: !schedule.keepsHttpAlive,
      joinsAddresses: true,
    };
    return await process.run({ schedule, isFresh: true, keeps: "timeline", isSuspect: !!schedule.budget, ...asStored });
  } finally {
    process.end();
  }
}

/** What one run says about the properties. @param doubt why it says nothing about the property of the counterexample, unless it fails */
export function judgeReplay(schedule: FaultSchedule, run: Observed, property: string, doubt?: string): Explored {
  const { violation, timeline, struck } = run;
  const tally = new Tally();
  // One schedule need not reach each situation.
  tally.add({ ...run, situations: {} });
  const missed = schedule.faults.find(({ at }) => !struck.some((one) => JSON.stringify(one.at) === JSON.stringify(at)));
  const reason = missed
    ? `The command of this fault did not come: ${describeFault(missed)} If the code has changed, search again.`
    : doubt;
  if (reason && !violation) tally.doubt(property, reason);
  return {
    properties: tally.properties(violation),
    leftOut: violation ? tally.nameUnfinished(violation) : ["all other schedules"],
    limits: [],
    warnings: tally.warnings(),
    schedules: 1,
    timeline,
    confirmed: violation && { schedule, violation, timeline: timeline! },
  };
}
