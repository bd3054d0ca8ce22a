// A program that fails without any fault may have hit a bug in the simulation of Node or of a server. Starting the
// program once as a real process shows whether the program or the simulation is at fault.

import { relative } from "node:path";
import { HarnessError } from "../../core/errors.ts";
import { findInstalledRedis } from "../../redis/find.ts";
import type { FaultSearchResult } from "../../search/explored.ts";
import type { ScheduleRunResult } from "../../search/observed.ts";
import { NO_CRASH_PROPERTY, RUNS_TO_END_PROPERTY } from "../../search/properties.ts";
import { warning } from "../../verdict/warnings.ts";
import type { ProcessOwner } from "../process/simulation-process.ts";
import type { StartupCheck } from "../real/startup-check.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { VirtualRun } from "../virtual/runner.ts";
import { runOnRealStage } from "./real-process.ts";
import { startSimulationProcess } from "./virtual-process.ts";

export interface RealCheckOptions extends ProcessOwner {
  simulation: SimulationRef;
  seed: number;
  cwd: string;
  tell(text: string): void;
}

/**
 * A crash after this much virtual time is not rechecked on real processes, because the real run would have to wait that
 * long.
 */
const LATEST_CRASH_MS = 60_000;
const SIMULATOR_BUG_MESSAGE =
  "The simulation is probably at fault, because the program works when it is started as a real process. Please report this, and test the program without virtual time meanwhile.";

/**
 * Returns the search's result, but withholds a failure if the program's fault-free run fails in virtual time and works
 * as a real process.
 */
export async function confirmStartupFailure(
  search: Promise<FaultSearchResult>,
  question: RealCheckOptions,
): Promise<FaultSearchResult> {
  let explored: FaultSearchResult;
  try {
    explored = await search;
  } catch (error) {
    const isRefusal = error instanceof HarnessError && error.code === "NO_EFFECT";
    if (isRefusal && (await checkOnRealProcesses(question, () => ({ shows: "work" }))).works)
      return blameSimulation(RUNS_TO_END_PROPERTY, SIMULATOR_BUG_MESSAGE, error.message);
    throw error;
  }
  const { violation, foundAfter, timeline } = explored.confirmed ?? {};
  if (violation?.property !== NO_CRASH_PROPERTY || foundAfter !== 1) return explored;
  const { atMs: crashMs, message, place } = violation;
  const describe = (virtual: VirtualRun): StartupCheck => ({
    shows: "no crash",
    crashMs,
    commands: virtual.timeline!.order.length,
  });
  const { works, gap }: Answer = crashMs > LATEST_CRASH_MS ? {} : await checkOnRealProcesses(question, describe);
  const crash = place ? `${message} (${relative(question.cwd, place)})` : message;
  if (gap !== undefined) return { timeline, ...blameSimulation(NO_CRASH_PROPERTY, describeRefusal(gap), crash) };
  if (works === undefined)
    return { ...explored, warnings: [...explored.warnings, warning("simulation: unfinished", NOT_TRIED)] };
  if (works) return { timeline, ...blameSimulation(NO_CRASH_PROPERTY, SIMULATOR_BUG_MESSAGE, crash) };
  question.tell("The program also fails as a real process. (For this check, its file writes were kept in memory.)");
  return explored;
}

const NOT_TRIED =
  "The crash was not tried on real processes, so the simulation itself may have caused it. Try it with harness replay --real.";

const describeRefusal = (gap: string): string =>
  `The simulation may be at fault, because the program does not crash as a real process. However, the real run ended early: ${gap}`;

const blameSimulation = (name: string, why: string, what: string): FaultSearchResult => ({
  properties: [{ name, state: "not tested", message: `${why} In virtual time: ${what}` }],
  leftOut: [],
  limits: [],
  warnings: [],
  schedules: 1,
});

/** The outcome of the run on real processes. Both fields are undefined if the program could not be run. */
type Answer = Pick<ScheduleRunResult, "works" | "gap">;

/** Reruns the fault-free schedule on real processes, with the same restrictions as `replay --real`. */
async function checkOnRealProcesses(
  question: RealCheckOptions,
  describe: (virtual: VirtualRun) => StartupCheck,
): Promise<Answer> {
  const { simulation, seed, supervisor, signal } = question;
  const schedule = { seed, faults: [] };
  using process = startSimulationProcess(simulation, question);
  try {
    // Use only an installed Redis. A virtual run needs no server, so this extra check must not download one.
    const redis = await findInstalledRedis({ supervisor });
    if (!redis) return {};
    question.tell(
      "The program fails without any fault. Starting it once as a real process, to see whether the simulation is at fault.",
    );
    const virtual = await process.run({ schedule, isFresh: true, keeps: "timeline", ignoresError: true });
    process.end();
    return await runOnRealStage({ simulation, schedule, virtual, redis, tryOut: describe(virtual) }, question);
  } catch {
    signal.throwIfAborted();
    return {};
  }
}
