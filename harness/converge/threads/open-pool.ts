import { NOTHING_PROBED, type ProbeResult } from "../adapter/probe-adapter.ts";
import type { CrdtRef, PlanWithDefaults } from "../plan.ts";
import { BrokenThread } from "../world/heartbeat.ts";
import { type StartThread, ThreadPool } from "./replica-thread.ts";
import type { AdapterFacts } from "./replica-worker.ts";

/**
 * Starts a thread pool, loads the adapter in each thread, probes which operations it supports, and then runs `work`.
 * @throws HarnessError if the adapter cannot be used
 */
export async function withOpenPool<Result>(
  ref: CrdtRef,
  plan: PlanWithDefaults,
  { startThread, signal }: { startThread: StartThread; signal?: AbortSignal | undefined },
  work: (pool: ThreadPool, facts: AdapterFacts) => Promise<Result>,
): Promise<Result> {
  let probed: ProbeResult = NOTHING_PROBED;
  const pool = new ThreadPool(
    startThread,
    async (thread) => void (await thread.call("open", ref, plan, probed)),
    signal,
  );
  try {
    await pool.start(Math.max(1, plan.threads));
    try {
      probed = await pool.threads[0]!.call("probe");
    } catch (error) {
      // Ignore a hang or crash during probing. The search will hit it again, and report it with a schedule.
      if (!(error instanceof BrokenThread)) throw error;
    }
    const [facts] = await Promise.all(pool.threads.map((thread) => thread.call("narrow", probed)));
    return await work(pool, facts!);
  } finally {
    await pool.close();
  }
}
