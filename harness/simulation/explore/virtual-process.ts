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
export interface SimulationProcess {
  run(order: ScheduleRunRequest): Promise<VirtualRun>;
  /** Resolves when a debugger has attached. @throws UsageError if the port is not free */
  awaitDebugger(port: number, onWaiting: (url: string) => void): Promise<void>;
  end(): void;
}

/** So much processor time in one event is a reason to look closer, beside twice that of the longest run so far. It decides no verdict. */
const SUSPICIOUS_MS = 1_500;
/** The first run of a process loads the packages, and that may be one event. */
const SUSPICIOUS_AT_FIRST_MS = 10_000;
/** An examined event ends by itself long before this. */
const EXAMINED_MS = 120_000;

/** The simulations in which an event did not end. Their further schedules are examined from the start. */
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
          error instanceof HarnessError || owner.signal.aborted ? undefined : await readLastWords(child);
        if (!lastWords) throw error;
        stalling.add(simulation);
        replace();
        return lastWords;
      }
    },
  });
  const run = async (order: ScheduleRunRequest): Promise<VirtualRun> => {
    // The replay of a busy loop need not stall first.
    isExamining ||= order.isSuspect === true;
    if (isExamining) return await inTurn.examine(order);
    if (longestMs === 0) child.allowSilence(SUSPICIOUS_AT_FIRST_MS);
    try {
      const outcome = await child.call("run", simulation, order);
      longestMs = Math.max(longestMs, outcome.cpuMs);
      if (!isExamining) child.allowSilence(Math.min(SUSPICIOUS_AT_FIRST_MS, SUSPICIOUS_MS + 2 * longestMs));
      return outcome;
    } catch (error) {
      if (!(isSpinning(error) || isOutOfMemory(error)) || isEnded) throw error;
      // The calls that waited behind this one come here, too.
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
  };
}

function learnSecretsOfRun(run: VirtualRun): VirtualRun {
  registerObservedSecrets(run.seenSecrets);
  return run;
}

/** A loop may fill the heap before it is noticed. V8 then aborts. */
const isOutOfMemory = (error: unknown): boolean => error instanceof Error && error.message.endsWith("ended (SIGABRT)");

async function readLastWords(child: WatchedProcess<typeof virtualRunner>): Promise<VirtualRun | undefined> {
  child.end();
  const bytes = await child.lastWords;
  return bytes.length > 0 ? (deserialize(bytes) as VirtualRun) : undefined;
}
