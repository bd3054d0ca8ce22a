import { describe, expect, test } from "vitest";
import type { WorkerAssignment } from "../../../harness/lock/messages.ts";
import { createWorkerPool } from "../../../harness/lock/run/worker-pool.ts";
import type {
  ConnectedProcess,
  WorkerProcess,
  WorkerProcessOptions,
} from "../../../harness/lock/run/worker-process.ts";

/** Creates a worker pool with fake processes, and records which of them are started and killed. */
function pool() {
  const started: WorkerProcessOptions[] = [];
  const killed: number[] = [];
  const deaths = new Map<number, () => void>();
  let lastPid = 0;
  const { start, close } = createWorkerPool((options) => {
    started.push(options);
    return {} as WorkerProcess;
  });
  return {
    started,
    killed,
    deaths,
    close,
    start(lock: string) {
      start({ assignment: { arm: { lock: { path: lock } } } as WorkerAssignment } as WorkerProcessOptions);
      return started.at(-1)!;
    },
    body(): ConnectedProcess {
      lastPid += 1;
      const pid = lastPid;
      const child = { pid, signal: () => killed.push(pid) } as unknown as ConnectedProcess;
      deaths.set(pid, () => child.onExit({ code: 1, signal: undefined, stderr: "" }));
      return child;
    },
  };
}

describe("the worker process pool", () => {
  test("the worker process pool reuses an idle process only for the same lock, and otherwise starts a new one", () => {
    const { start, body } = pool();
    const own = body();
    start("/a.js").recycle?.(own);
    expect(start("/b.js").reused).toBeUndefined();
    expect(start("/a.js").reused).toBe(own);
    expect(start("/a.js").reused).toBeUndefined();
  });

  test("the worker process pool does not reuse a process that died while idle", () => {
    const { start, body, deaths } = pool();
    const own = body();
    start("/a.js").recycle?.(own);
    deaths.get(own.pid!)?.();
    expect(start("/a.js").reused).toBeUndefined();
  });

  test("the worker process pool kills the oldest idle processes beyond its limit, and all on close", () => {
    const { start, body, close, killed } = pool();
    const working = Array.from({ length: 66 }, () => start("/a.js"));
    for (const { recycle } of working) recycle?.(body());
    expect(killed).toEqual([1, 2]);
    close();
    expect(killed).toHaveLength(66);
  });
});
