import { readProcFile } from "../../core/open-files.ts";
import { waitedForProcessorMs } from "../../core/process-state.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { descendantsOf, readProcessGroupTag } from "../../core/supervisor/process-identity.ts";
import type { Journal } from "../../history/journal.ts";
import { type AppPlan, listWorkers } from "../../service/plan.ts";
import { type Usage, WAITS_EVERY_MS } from "../../service/record/events.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import type { Workers } from "../../service/workers.ts";
import type { AppServers } from "./servers.ts";

const STALL_POLL_MS = 100;
const MIN_LOOP_STALL_MS = 250;

interface MonitoredWorker {
  pid: number | undefined;
  /** The ids of the server and relay processes that may have delayed this worker since `sinceNs`. */
  listServing(sinceNs: number): number[];
}

/**
 * Records event-loop stalls and the time that the run's processes wait for a CPU. Either can make a missed deadline
 * inconclusive.
 */
export function monitorCpuStalls(
  journal: Journal,
  recorder: Recorder,
  { runId, group = 0 }: Supervisor,
  listMonitored: () => MonitoredWorker[],
): { stalledMs(): number; stop(): void } {
  let stalledMs = 0;
  let lastNs = journal.now();
  const stalls = setInterval(() => {
    const loopDelayMaxMs = (journal.now() - lastNs) / 1e6 - STALL_POLL_MS;
    lastNs = journal.now();
    stalledMs += Math.max(0, loopDelayMaxMs);
    if (loopDelayMaxMs > MIN_LOOP_STALL_MS) journal.record({ op: "sample", phase: "info", detail: { loopDelayMaxMs } });
  }, STALL_POLL_MS);

  // Monitor this test's processes and Holdfast itself, which proxies their HTTP and SQL. Skip the processes of tests
  // that run in parallel.
  const isOwn = ({ pid }: { pid: number }) => (readProcessGroupTag(pid, runId) ?? group) === group;
  const listOwn = () => [
    process.pid,
    ...descendantsOf([{ pid: process.pid, startTime: "" }], isOwn).map(({ pid }) => pid),
  ];
  const readWaits = () => new Map(listOwn().map((pid) => [pid, waitedForProcessorMs(pid)]));
  let before = process.platform === "linux" ? readWaits() : new Map<number, number>();
  let polledNs = 0;
  const noteWaits = () => {
    const now = readWaits();
    const findLongestMs = (pids: readonly number[]) =>
      Math.round(Math.max(0, ...pids.map((pid) => (now.get(pid) ?? 0) - (before.get(pid) ?? 0))));
    const waitedMs = findLongestMs([...now.keys()]);
    if (waitedMs > WAITS_EVERY_MS / 10) {
      const byWorkerMs = listMonitored().map(({ pid, listServing }) =>
        findLongestMs([...(pid ? listProcessTree(pid) : []), ...listServing(polledNs)]),
      );
      recorder.mark("waited", { waitedMs, byWorkerMs });
    }
    before = now;
    polledNs = journal.now();
  };
  const waits = process.platform === "linux" ? setInterval(noteWaits, WAITS_EVERY_MS) : undefined;
  return { stalledMs: () => stalledMs, stop: () => [stalls, waits].forEach(clearInterval) };
}

export async function measureWorkerResourceUsage(testbed: {
  servers: AppServers;
  workers: Workers;
  recorder: Recorder;
}): Promise<Usage[]> {
  const { servers, workers, recorder } = testbed;
  const owners = (await servers.stored.clients().catch(() => [])).map(({ address }) => servers.workerAt(address));
  return workers.all.map((_, index) => {
    const pid = workers.pidOf(index + 1) ?? 0;
    const family = pid > 0 ? listProcessTree(pid) : [];
    return {
      incarnation: recorder.incarnationOf(index + 1),
      connections: owners.filter((worker) => worker === index + 1).length,
      memoryMb: Math.round(family.reduce((sum, one) => sum + readResidentKb(one), 0) / 1024),
    };
  });
}

export const listWorkerPids = ({ plan, workers }: { plan: AppPlan; workers: Pick<Workers, "pidOf"> }): number[] =>
  listWorkers(plan)
    .flatMap((worker) => workers.pidOf(worker) ?? [])
    .flatMap(listProcessTree);

export function listProcessTree(pid: number): number[] {
  const descendants = descendantsOf([{ pid, startTime: "" }]);
  return [...new Set([pid, ...descendants.map((descendant) => descendant.pid)])];
}

/** A process's resident memory, or 0 if it has exited or the system is not Linux. */
export const readResidentKb = (pid: number): number =>
  Number(/^VmRSS:\s*(\d+)/m.exec(readProcFile(`${pid}/status`))?.[1] ?? 0);
