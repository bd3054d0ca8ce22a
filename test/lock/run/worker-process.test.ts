import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Supervisor } from "../../../harness/core/supervisor/parent.ts";
import type { WorkerAssignment, WorkerExit } from "../../../harness/lock/messages.ts";
import {
  type ConnectedProcess,
  createRoundWorkers,
  startWorkerProcess,
} from "../../../harness/lock/run/worker-process.ts";

/** A fake process that records the calls it receives. It replies to `load` only when the test says so. */
function slowProcess() {
  const calls: string[] = [];
  const control = { calls, endLoading: () => {}, exit: (_: WorkerExit) => {} };
  const loading = new Promise<void>((resolve) => {
    control.endLoading = resolve;
  });
  const exited = new Promise<WorkerExit>((resolve) => {
    control.exit = resolve;
  });
  const call = async (name: string) => {
    calls.push(name);
    if (name === "load") await loading;
  };
  const process = { exited, channel: { call }, signal() {} } as unknown as ConnectedProcess;
  void exited.then((exit) => process.onExit(exit));
  return { ...control, process };
}

test("a worker that is still starting when its round ends does no work in a later round", async () => {
  const [first, replacement] = [slowProcess(), slowProcess()];
  const workers = createRoundWorkers({
    count: 1,
    assign: (worker, incarnation) => ({ worker, incarnation, arm: { lock: { path: "lock.js" } } }) as WorkerAssignment,
    startProcess(options) {
      const { process, calls } = options.assignment.incarnation === 1 ? first : replacement;
      const recycle = () => calls.push("back in the pool");
      return startWorkerProcess({ ...options, supervisor: {} as Supervisor, reused: process, recycle });
    },
  });
  first.endLoading();
  await workers.load();
  first.exit({ code: 1, signal: undefined, stderr: "" });
  await setImmediate();
  const finished = workers.finish(60_000);
  await setImmediate();
  replacement.endLoading();
  await finished;
  await setImmediate();
  expect(replacement.calls).toEqual(["load", "connect", "finish", "back in the pool"]);
});

test("a worker that several faults terminate gets one SIGTERM, and is restarted once", async () => {
  const calls: string[] = [];
  const workers = createRoundWorkers({
    count: 1,
    assign: (worker, incarnation) => ({ worker, incarnation }),
    startProcess({ assignment }) {
      calls.push(`start ${assignment.incarnation}`);
      let kill = () => {};
      const exited = new Promise((resolve) => {
        kill = () => resolve({ signal: "SIGKILL", stderr: "" });
      });
      return { assignment, exited, kill, terminate: () => calls.push("SIGTERM"), connect() {}, takeJobs() {} };
    },
  });
  await workers.load();
  const [worker] = workers.targets;
  await Promise.all([worker.terminate(5_000), worker.terminate(5_000), worker.kill()]);
  expect(calls).toEqual(["start 1", "SIGTERM", "start 2"]);
});
