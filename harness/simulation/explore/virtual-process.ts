import { deserialize } from "node:v8";
import { HarnessError, invalidOptionsError } from "../../core/errors.ts";
import { registerObservedSecrets } from "../../core/seen-secrets.ts";
import type { ScheduleRunRequest } from "../../search/observed.ts";
import { withPostgres } from "../postgres/provide.ts";
import { oneAtATime } from "../process/one-at-a-time.ts";
import {
  isSpinning,
  isStuck,
  type ProcessOwner,
  startWatchedProcess,
  type WatchedProcess,
} from "../process/simulation-process.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { VirtualRun, virtualRunner } from "../virtual/runner.ts";

/** A process that runs one simulation in virtual time, as often as it is asked to. */
export interface SimulationProcess extends Disposable {
  run(order: ScheduleRunRequest): Promise<VirtualRun>;
  /** Resolves when a debugger has attached. @throws UsageError if the port is not free */
  awaitDebugger(port: number, onWaiting: (url: string) => void): Promise<void>;
  end(): void;
}

/**
 * An event is suspected of never ending once it uses this much CPU time, plus twice the longest run so far. That only
 * triggers a rerun that counts steps, and decides no verdict.
 */
const STALL_THRESHOLD_MS = 1_500;
/** The stall threshold for a process's first run, which may load all packages within one event. */
const FIRST_RUN_STALL_THRESHOLD_MS = 10_000;
/**
 * The watchdog's limit while a stalled event is rerun with step counting. The step limit ends the event much sooner.
 */
const EXAMINED_MS = 120_000;

/** The simulations in which an event never ended. Their later schedules run with step counting from the start. */
const stalling = new WeakSet<SimulationRef>();

export function startSimulationProcess(simulation: SimulationRef, owner: ProcessOwner): SimulationProcess {
  const start = () =>
    withPostgres(startWatchedProcess("harness/simulation/virtual/entry.js", "ignore", owner), simulation, owner);
  let child = start();
  let [isExamining, isEnded, longestMs] = [stalling.has(simulation), false, 0];
  const replace = () => {
    child.end();
    if (!isEnded) child = start();
  };
  const inTurn = oneAtATime({
    async examine(order: ScheduleRunRequest): Promise<VirtualRun> {
      if (isEnded) throw new Error("The simulation process was terminated");
      child.allowSilence(EXAMINED_MS);
      try {
        return await child.call("examine", simulation, order);
      } catch (error) {
        const lastWords =
          error instanceof HarnessError || owner.signal.aborted ? undefined : await readExitReport(child);
        if (!lastWords) throw error;
        stalling.add(simulation);
        replace();
        return lastWords;
      }
    },
  });
  const run = async (order: ScheduleRunRequest): Promise<VirtualRun> => {
    // When replaying a known busy loop, count steps immediately instead of waiting for the watchdog to fire.
    isExamining ||= order.isSuspect === true;
    if (isExamining) return await inTurn.examine(order);
    if (longestMs === 0) child.allowSilence(FIRST_RUN_STALL_THRESHOLD_MS);
    try {
      const outcome = await child.call("run", simulation, order);
      longestMs = Math.max(longestMs, outcome.cpuMs);
      if (!isExamining) child.allowSilence(Math.min(FIRST_RUN_STALL_THRESHOLD_MS, STALL_THRESHOLD_MS + 2 * longestMs));
      return outcome;
    } catch (error) {
      if (!(isSpinning(error) || isOutOfMemory(error)) || isEnded) throw error;
      // Calls that were queued behind the stalled one fail too, so replace the child process only once.
      if (!isExamining) replace();
      isExamining = true;
      return await inTurn.examine(order);
    }
  };
  return {
    run: (order) =>
      run(order).then(learnSecretsOfRun, (error: unknown) => {
        if (!isStuck(error)) throw error;
        const message = error.message
          .replace(/^.*?(?=kept|blocked)/, "The code under test ")
          .replace(/ `harness .*/, "");
        throw new HarnessError(message, error);
      }),
    async awaitDebugger(port, onWaiting) {
      const url = await child.call("openInspector", port);
      if (!url)
        throw invalidOptionsError(`The debugger's port ${port} is not free. Choose another one with --inspect-port.`);
      onWaiting(url);
      await child.call("waitForDebugger");
    },
    end() {
      isEnded = true;
      child.end();
    },
    [Symbol.dispose]() {
      this.end();
    },
  };
}

function learnSecretsOfRun(run: VirtualRun): VirtualRun {
  registerObservedSecrets(run.seenSecrets);
  return run;
}

/**
 * Whether the child process ran out of memory. An endless loop may fill the heap before the watchdog notices it, and V8
 * then aborts.
 */
const isOutOfMemory = (error: unknown): boolean => error instanceof Error && error.message.endsWith("ended (SIGABRT)");

async function readExitReport(child: WatchedProcess<typeof virtualRunner>): Promise<VirtualRun | undefined> {
  child.end();
  const bytes = await child.lastWords;
  return bytes.length > 0 ? (deserialize(bytes) as VirtualRun) : undefined;
}
