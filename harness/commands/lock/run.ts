import { judgeAssertions } from "../../lock/assertions/judge.ts";
import { withAssertionResults } from "../../results/figures/judged-assertion.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { CommandIo } from "../io.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import { runLockOnRealServers } from "./real-run.ts";
import type { LockRequest } from "./request.ts";
import { recordSweepRun } from "./sweep-run.ts";
import { runLockInVirtualTime } from "./virtual-run.ts";

/** Runs `harness lock` and stores the result. The caller generates the reports. */
export async function recordLockRun(request: LockRequest, io: CommandIo): Promise<RecordedRun<LockResult>> {
  if (!request.metricsAddress) return await recordAndJudge(request, io);
  const { MetricsServer } = await import("../../lock/run/prometheus.ts");
  const metrics = await MetricsServer.start(request.metricsAddress, request.plan);
  try {
    io.progress.announce(`Metrics: ${metrics.url}`);
    const recorded = await recordAndJudge({ ...request, metrics }, io);
    await metrics.awaitScrape(io.signal);
    return recorded;
  } finally {
    metrics.close();
  }
}

async function recordAndJudge(request: LockRequest, io: CommandIo): Promise<RecordedRun<LockResult>> {
  const onStore = request.metrics?.showResult.bind(request.metrics);
  const { sweep, assertions = [], uncontestedLocks = [], amend = (result) => result } = request;
  return await recordRun({ kind: "lock", request, io, onStore }, async (run) => {
    const measured = sweep ? await recordSweepRun(sweep, request, run, io) : amend(await record(request, run, io));
    // Sweeps and long real runs judge their limits as they go.
    const result = measured.assertions
      ? measured
      : withAssertionResults(measured, judgeAssertions(measured, assertions));
    if (result.status !== "passed" || uncontestedLocks.length === 0) return result;
    return await (await import("./search.ts")).markLocksThatDoNotExclude(result, uncontestedLocks, run, io);
  });
}

async function record(request: LockRequest, run: Run<"lock">, io: CommandIo): Promise<LockResult> {
  const { virtual, parts } = request;
  if (virtual) return await runLockInVirtualTime(request, run, io);
  if (!parts) return await runLockOnRealServers(request, run, io);
  return await (await import("./long-real-run.ts")).runLongLockOnRealServers(parts, request, run, io);
}
