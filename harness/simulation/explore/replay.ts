import { describeFault } from "../../contracts/command-fault.ts";
import type { FaultSearchResult } from "../../search/explored.ts";
import type { ScheduleRunRequest, ScheduleRunResult } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { SearchResultAggregator } from "../../search/tally.ts";
import type { ProcessOwner } from "../process/simulation-process.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { VirtualRun } from "../virtual/runner.ts";
import { startSimulationProcess } from "./virtual-process.ts";

export const makeReplayOrder = (schedule: FaultSchedule): ScheduleRunRequest => ({
  schedule,
  isFresh: true,
  keeps: "timeline",
  findsPlaces: true,
  skipsStarting: !schedule.waitsForStarts,
  closesHttp: !schedule.keepsHttpAlive,
  joinsAddresses: true,
});

/** Runs one schedule in a fresh process. */
export async function runOnce(
  simulation: SimulationRef,
  schedule: FaultSchedule,
  owner: ProcessOwner,
): Promise<VirtualRun> {
  using process = startSimulationProcess(simulation, owner);
  return await process.run({ isSuspect: !!schedule.budget, ...makeReplayOrder(schedule) });
}

/** How a replay runs under a debugger. */
export interface Debugging {
  /** The inspector's port, or 0 for any free port. */
  port: number;
  /** Whether the debugger breaks at each call whose command is hit by a fault. */
  breaksAtFaults: boolean;
  /** Prints a message for the user, such as the address to attach to. */
  tell(text: string): void;
}

/**
 * Runs one schedule in a process that waits for a debugger.
 * @param first an earlier run of the schedule. It supplies the breakpoints, because the call that a fault hits is known
 * only afterwards
 */
export async function runDebugged(
  simulation: SimulationRef,
  schedule: FaultSchedule,
  owner: ProcessOwner,
  { port, breaksAtFaults, tell }: Debugging,
  first: { run: ScheduleRunResult; hints?: unknown },
): Promise<VirtualRun> {
  const stopsAt = breaksAtFaults ? first.run.timeline?.faults.flatMap(({ stop }) => stop ?? []) : undefined;
  if (stopsAt?.length === 0)
    tell("No fault is injected in this run, so --break has nowhere to stop. Set a breakpoint.");
  // Pass a copy of `simulation`, because simulations that have stalled before are remembered by object identity. They
  // run with a step and CPU limit, which would interfere with debugging.
  using process = startSimulationProcess({ ...simulation }, { ...owner, isDebugged: true });
  await process.awaitDebugger(port, (url) =>
    tell(
      `Waiting for a debugger at ${url}. Attach with VS Code, chrome://inspect or node inspect ${new URL(url).host}.`,
    ),
  );
  return await process.run({ stopsAt, hints: first.hints, ...makeReplayOrder(schedule) });
}

/**
 * Evaluates the properties for a single replayed schedule.
 * @param untestedReason if set and the run has no violation, `property` is reported as untested for this reason
 */
export function judgeReplay(
  schedule: FaultSchedule,
  run: ScheduleRunResult,
  property: string,
  untestedReason?: string,
): FaultSearchResult {
  const { violation, timeline, struck } = run;
  const tally = new SearchResultAggregator();
  // Drop the coverage requirements. They apply to a whole search, and a single replay cannot meet them.
  tally.add({ ...run, situations: {}, support: {} });
  const missed = schedule.faults.find(({ at }) => !struck.some((one) => JSON.stringify(one.at) === JSON.stringify(at)));
  const reason = missed
    ? `The command that triggers this fault was never sent: ${describeFault(missed)} If the code has changed, search again.`
    : untestedReason;
  if (reason && !violation) tally.markUntested(property, reason);
  return {
    properties: tally.properties(violation),
    leftOut: violation ? tally.nameUnfinished(violation) : ["all other schedules"],
    limits: [...tally.limits],
    ...(tally.assumptions.length > 0 && { assumptions: tally.assumptions }),
    warnings: tally.warnings(),
    schedules: 1,
    timeline,
    confirmed: violation && { schedule, violation, timeline: timeline! },
  };
}
