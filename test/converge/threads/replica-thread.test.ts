import { describe, expect, it, test } from "vitest";
import { applyPlanDefaults } from "../../../harness/converge/plan.ts";
import {
  ClosedPool,
  type ReplicaThread,
  StallTimer,
  ThreadPool,
} from "../../../harness/converge/threads/replica-thread.ts";
import { BrokenThread } from "../../../harness/converge/world/heartbeat.ts";

it("a thread's stall time grows while it makes no progress, and resets when it does", () => {
  const stall = new StallTimer(100);
  expect([0, 100, 250].map((nowMs) => stall.poll("1", nowMs, nowMs))).toEqual([0, 100, 250]);
  expect([300, 400].map((nowMs) => stall.poll("2", nowMs, nowMs))).toEqual([0, 100]);
});

it("time during which the machine is suspended does not count as a thread stall", () => {
  const stall = new StallTimer(100);
  stall.poll("1", 0, 0);
  expect(stall.poll("1", 3_600_000, 3_600_000)).toBe(200);
  expect(stall.poll("1", 3_600_100, 3_600_100)).toBe(300);
});

it("time spent waiting for a CPU counts only fractionally as a thread stall", () => {
  const stall = new StallTimer(100);
  stall.poll("1", 0, 0);
  expect([100, 200].map((nowMs) => stall.poll("1", nowMs, 25))).toEqual([25, 35]);
});

/** A stub thread whose calls stay pending until it is closed. */
class FakeThread implements ReplicaThread {
  stops = 0;
  isClosed = false;
  private readonly pending: ((error: Error) => void)[] = [];

  call(): Promise<never> {
    return new Promise((_, reject) => {
      if (this.isClosed) reject(new BrokenThread("ended its thread", { index: 0, event: 0, schedule: [] }));
      else this.pending.push(reject);
    });
  }
  stop(): void {
    this.stops++;
  }
  async close(): Promise<void> {
    this.isClosed = true;
    for (const reject of this.pending.splice(0))
      reject(new BrokenThread("ended its thread", { index: 0, event: 0, schedule: [] }));
  }
}

function poolOfFakes({
  signal,
  prepare = async () => {},
}: {
  signal?: AbortSignal;
  prepare?: (thread: ReplicaThread) => Promise<void>;
} = {}) {
  const threads: FakeThread[] = [];
  const start = async () => {
    threads.push(new FakeThread());
    return threads.at(-1)!;
  };
  return { pool: new ThreadPool(start, prepare, signal), threads };
}

const ref = { name: "x", path: "x" };
const plan = applyPlanDefaults({ crdts: [ref], seed: 7 });

describe("closing a thread pool", () => {
  test("rejects pending calls and starts no replacement threads", async () => {
    const { pool, threads } = poolOfFakes();
    await pool.start(3);
    const asked = pool.threads.map((thread) => thread.call("open", ref, plan));
    const ends = Promise.allSettled(asked);
    await pool.close();
    for (const end of await ends) expect(end).toMatchObject({ reason: expect.any(ClosedPool) });
    await expect(pool.threads[0]!.call("open", ref, plan)).rejects.toBeInstanceOf(ClosedPool);
    expect(threads).toHaveLength(3);
    expect(threads.every(({ isClosed }) => isClosed)).toBe(true);
  });

  test("also closes a replacement thread that is still starting", async () => {
    let prepared = 0;
    let goOn = () => {};
    const { pool, threads } = poolOfFakes({
      prepare: async () => {
        if (++prepared > 1) await new Promise<void>((resolve) => (goOn = resolve));
      },
    });
    await pool.start(1);
    const [thread] = pool.threads;
    const broken = thread!.call("open", ref, plan);
    await threads[0]!.close();
    await expect(broken).rejects.toBeInstanceOf(BrokenThread);
    const next = thread!.call("open", ref, plan);
    next.catch(() => {});
    await Promise.resolve();
    const closed = pool.close();
    goOn();
    await closed;
    await expect(next).rejects.toBeInstanceOf(ClosedPool);
    expect(threads).toHaveLength(2);
    expect(threads.every(({ isClosed }) => isClosed)).toBe(true);
  });
});

describe("aborting a thread pool", () => {
  test("during start-up closes every thread and throws the abort reason", async () => {
    const controller = new AbortController();
    const reason = new Error("interrupted");
    const { pool, threads } = poolOfFakes({
      signal: controller.signal,
      prepare: (thread) => thread.call("open", ref, plan).then(() => {}),
    });
    const started = pool.start(2);
    started.catch(() => {});
    await Promise.resolve();
    controller.abort(reason);
    await expect(started).rejects.toBe(reason);
    expect(threads.every(({ isClosed }) => isClosed)).toBe(true);
  });

  test("after start-up asks each thread to stop, without closing it", async () => {
    const controller = new AbortController();
    const { pool, threads } = poolOfFakes({ signal: controller.signal });
    await pool.start(2);
    controller.abort();
    expect(threads.map(({ stops, isClosed }) => [stops, isClosed])).toEqual([
      [1, false],
      [1, false],
    ]);
    await pool.close();
  });
});
