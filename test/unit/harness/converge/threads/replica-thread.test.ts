import { describe, expect, it, test } from "vitest";
import { decidePlan } from "../../../../../harness/converge/plan.ts";
import {
  ClosedPool,
  type ReplicaThread,
  Stall,
  ThreadPool,
} from "../../../../../harness/converge/threads/replica-thread.ts";
import { BrokenThread } from "../../../../../harness/converge/world/heartbeat.ts";

it("grows while nothing moves, and begins anew when something does", () => {
  const stall = new Stall(100);
  expect([0, 100, 250].map((nowMs) => stall.poll("1", nowMs, nowMs))).toEqual([0, 100, 250]);
  expect([300, 400].map((nowMs) => stall.poll("2", nowMs, nowMs))).toEqual([0, 100]);
});

it("does not take the sleep of the machine for a stall", () => {
  const stall = new Stall(100);
  stall.poll("1", 0, 0);
  expect(stall.poll("1", 3_600_000, 3_600_000)).toBe(200);
  expect(stall.poll("1", 3_600_100, 3_600_100)).toBe(300);
});

it("does not take a thread that waits for a processor for a stall, unless it waits very long", () => {
  const stall = new Stall(100);
  stall.poll("1", 0, 0);
  expect([100, 200].map((nowMs) => stall.poll("1", nowMs, 25))).toEqual([25, 35]);
});

/** A thread whose calls end only with itself, as those of a thread do. */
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
const plan = decidePlan({ crdts: [ref], seed: 7 });

describe("a closed pool", () => {
  test("starts no thread in the place of those whose calls it ended", async () => {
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

  test("ends a replacement that was just starting", async () => {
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

describe("a pool whose signal comes", () => {
  test("while it starts: every thread is ended, and the reason of the signal is thrown", async () => {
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

  test("while it works: what runs is to stop, and no thread is ended", async () => {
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
