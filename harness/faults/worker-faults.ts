import { nowNs, type ProcessFaultDefinition, targetsIn } from "./fault.ts";

/** Defines a worker fault, filling in the defaults that all worker faults share. */
function workerFault(
  definition: Omit<ProcessFaultDefinition, "group" | "targets" | "parameters"> &
    Partial<Pick<ProcessFaultDefinition, "parameters">>,
): ProcessFaultDefinition {
  return { group: "worker", targets: ["worker"], parameters: {}, ...definition };
}

/** Stops a worker process, as a long garbage collection, a paused virtual machine or a closed laptop does. */
export const workerStop = workerFault({
  name: "worker-stop",
  summary: "The worker process is stopped (SIGSTOP) and resumes later, as after a long pause of the machine",
  lasts: true,
  effects: () => ({ worker: "stopped" }),
  style: { colour: "worker", pattern: "hatch" },
  async inject({ workers }, fault) {
    const stopped = targetsIn(workers, fault);
    await Promise.all(stopped.map((worker) => worker.stop()));
    return {
      async heal() {
        const atNs = nowNs();
        await Promise.all(stopped.map((worker) => worker.resume()));
        return atNs;
      },
    };
  },
});

/** Keeps a worker's event loop busy, as a long computation does. Unlike a stopped process it still receives data. */
export const workerBlock = workerFault({
  name: "worker-block",
  summary: "The worker's event loop is blocked: its timers fire late, but its sockets still receive data",
  needsOwnWorker: true,
  lasts: true,
  effects: () => ({ worker: "blocked" }),
  style: { colour: "worker", pattern: "cross" },
  async inject({ workers }, fault) {
    const blocked = targetsIn(workers, fault);
    const { forMs } = fault;
    if (forMs === undefined) throw new Error("worker-block needs a duration: for=2s");
    const injectedAtNs = nowNs();
    await Promise.all(blocked.map((worker) => worker.block(forMs)));
    // The event loop unblocks by itself, so `heal` only waits until each worker responds again.
    return { injectedAtNs, heal: () => Promise.all(blocked.map((worker) => worker.resume())) };
  },
});

/** Kills a worker. Its locks remain until their TTLs expire, and its jobs wait until the queue redelivers them. */
export const workerKill = workerFault({
  name: "worker-kill",
  summary: "The worker process is killed (SIGKILL), and a new one replaces it",
  lasts: false,
  effects: () => ({ worker: "killed" }),
  style: { colour: "worker", pattern: "solid" },
  async inject({ workers }, fault) {
    return { injectedAtNs: earliest(await Promise.all(targetsIn(workers, fault).map((worker) => worker.kill()))) };
  },
});

/** Ends a worker as a deployment does: SIGTERM, some time to finish, then SIGKILL. */
export const workerTerminate = workerFault({
  name: "worker-terminate",
  summary:
    "The worker is asked to shut down (SIGTERM), killed after a grace period, and replaced, as in a rolling deployment",
  parameters: {
    grace: {
      type: "duration",
      summary: "Time that the worker has to finish its jobs before it is killed",
      default: "5s",
      min: 0,
    },
  },
  lasts: false,
  effects: () => ({ worker: "told to end" }),
  style: { colour: "worker", pattern: "dots" },
  async inject({ workers }, fault) {
    const graceMs = Number(fault.parameters.grace);
    const terminated = targetsIn(workers, fault).map((worker) => worker.terminate(graceMs));
    return { injectedAtNs: earliest(await Promise.all(terminated)) };
  },
});

/** Changes a worker's wall clock (`Date`, `Temporal`, `performance.timeOrigin`). Its monotonic clock stays right. */
export const workerClock = workerFault({
  name: "worker-clock",
  summary: "The worker's wall clock has a fixed offset, jumps, or runs fast or slow",
  parameters: {
    offset: { type: "signed-duration", summary: "Difference from true time while the fault lasts" },
    step: { type: "signed-duration", summary: "A single clock jump, added to the current offset" },
    speed: { type: "number", summary: "Clock speed, in seconds per real second", min: 0, max: 1000 },
  },
  needsOwnWorker: true,
  lasts: true,
  effects: ({ speed = 1 }) => ({ clock: { of: "worker", speed: Number(speed) } }),
  style: { colour: "clock", pattern: "dots" },
  async inject({ workers }, fault) {
    const moved = targetsIn(workers, fault);
    const { offset, step, speed } = fault.parameters;
    const change = { offsetMs: numberOf(offset), stepMs: numberOf(step), speed: numberOf(speed) };
    await Promise.all(moved.map((worker) => worker.setClock(change)));
    return { heal: () => Promise.all(moved.map((worker) => worker.setClock({ offsetMs: 0, speed: 1 }))) };
  },
});

const numberOf = (value: number | string | undefined) => (value === undefined ? undefined : Number(value));

/** Starts threads in the worker that only compute, so that its event loop gets less of the processor. */
export const workerSlow = workerFault({
  name: "worker-slow",
  aliases: ["slow"],
  summary: "The worker competes for the CPU with busy threads",
  parameters: {
    threads: { type: "integer", summary: "Number of busy threads", default: "2", min: 1, max: 64 },
  },
  needsOwnWorker: true,
  lasts: true,
  effects: () => ({}),
  style: { colour: "worker", pattern: "dots" },
  async inject({ workers }, fault) {
    const slowed = targetsIn(workers, fault);
    const threads = Number(fault.parameters.threads);
    await Promise.all(slowed.map((worker) => worker.setCpuLoad(threads)));
    return { heal: () => Promise.all(slowed.map((worker) => worker.setCpuLoad(0))) };
  },
  // Code takes no virtual time, so busy threads would slow nothing down.
  inVirtualTime: "not simulated",
});

/**
 * Returns the earliest of several times in ns. A fault with several targets counts as starting when it hits the first
 * one.
 */
function earliest(timesNs: readonly bigint[]): bigint {
  const [first] = [...timesNs].sort((a, b) => (a < b ? -1 : 1));
  if (first === undefined) throw new Error("cannot record the time of a fault that has no target");
  return first;
}
