import { Worker } from "node:worker_threads";
import { Channel, threadPort } from "../core/channel.ts";
import { builtFile } from "../core/folders.ts";
import { neverYields } from "./never-yields.ts";
import type { SimulationListener, SimulationServer } from "./simulation-server.ts";

/**
 * A thread in which lock plans are carried out in virtual time, one after the other. Its functions throw a `HarnessError`
 * if the code under test blocks the thread for ever.
 */
export interface SimulationThread extends Pick<SimulationServer, "run" | "judge" | "runCell"> {
  close(): Promise<void>;
}

/** Code counts as stuck if it uses this much processor time without an event, in s. */
const LONGEST_S = 20;
const LOOK_EVERY_MS = 1_000;

/**
 * @param options.signal ends the thread. A running call rejects with the signal's reason
 * @param options.onProgress gets the number of complete rounds of the current plan
 */
export function startSimulationThread({
  signal,
  onProgress = () => {},
}: {
  signal: AbortSignal;
  onProgress?: (done: number) => void;
}): SimulationThread {
  const pulse = new Int32Array(new SharedArrayBuffer(4));
  const thread = new Worker(builtFile("harness/simulation/entry.js"), {
    workerData: pulse,
    stdout: true,
    stderr: true,
  });
  // What a lock prints is dropped, as in a real worker. It would otherwise get into the output of --json.
  thread.stdout.resume();
  thread.stderr.resume();
  const channel = new Channel<SimulationServer, SimulationListener>(threadPort(thread), { progress: onProgress });
  const end = (reason: Error) => {
    channel.close(reason);
    void thread.terminate();
  };
  const abort = () => end(signal.reason);
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort, { once: true });

  /** Checks that events still happen while a plan runs. Returns the function that ends the checking. */
  function watch(): () => void {
    let seen = pulse[0];
    let since = process.cpuUsage();
    const timer = setInterval(() => {
      // 0 means that the thread loads modules or writes the history.
      if (pulse[0] === 0 || pulse[0] !== seen) since = process.cpuUsage();
      seen = pulse[0];
      // This is the processor time of the whole process, so it does not matter how busy the machine is.
      if (process.cpuUsage(since).user > LONGEST_S * 1e6) end(neverYields(LONGEST_S * 1_000));
    }, LOOK_EVERY_MS);
    return () => clearInterval(timer);
  }

  return {
    run: (plan, file, header) => channel.call("run", plan, file, header).finally(watch()),
    judge: (plan, meta) => channel.call("judge", plan, meta).finally(watch()),
    runCell: (plan, order) => channel.call("runCell", plan, order).finally(watch()),
    async close() {
      signal.removeEventListener("abort", abort);
      await thread.terminate();
    },
  };
}
