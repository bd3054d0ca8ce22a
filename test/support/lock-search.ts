import { onTestFinished } from "vitest";
import { prepareLockForSearch } from "../../harness/commands/explore/explore.ts";
import { sortDefectsBySeverity } from "../../harness/commands/explore/found-defects.ts";
import { findMatrixLocks } from "../../harness/commands/workloads.ts";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { exploreLock } from "../../harness/lock/explore/explore.ts";
import { startWatchedProcess } from "../../harness/simulation/process/simulation-process.ts";

export async function prepareLock(text: string) {
  const [lock] = await findMatrixLocks([text], ".", true);
  return await prepareLockForSearch(lock);
}

/** Owns the processes that a test starts, and ends them with the test. */
export async function ownerForTest() {
  const supervisor = await startSupervisor({ runId: `lock-search-${crypto.randomUUID()}` });
  onTestFinished(() => supervisor.close());
  return { supervisor, signal: new AbortController().signal };
}

/** A search limits its processor time. With a fixed cost per schedule, it runs the same ones on every machine. */
const SCHEDULE_COST_MS = 20;

function startRunner(owner) {
  const runner = startWatchedProcess("harness/lock/explore/entry.js", "ignore", owner);
  async function call(name, ...args) {
    if (name === "testLongUse") return {};
    const answer = await runner.call(name, ...args);
    return name === "run" ? { ...answer, cpuMs: SCHEDULE_COST_MS } : answer;
  }
  return { call, end: runner.end };
}

/**
 * Runs the search of `harness explore --time 1ms`, and returns the defects that fail the lock, the most severe first.
 * It skips the leak test, which adds no defect to this list.
 */
export async function searchForDefects(text: string) {
  const options = { ...(await ownerForTest()), seed: 1, budget: { timeMs: 1 }, cores: 1 };
  const { defects, suspicions } = await exploreLock(await prepareLock(text), options, startRunner);
  return { defects: sortDefectsBySeverity(defects).filter(({ inherent }) => !inherent), suspicions };
}
