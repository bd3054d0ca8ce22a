// Tests what happens when a job is delivered twice. This test runs before the other faults, and has its own results subfolder.

import { IDEMPOTENT } from "../../contracts/app-scenario.ts";
import { HarnessError } from "../../core/errors.ts";
import { FailingJob } from "../../jobs/stepped/source/first-run.ts";
import type { JobSummary } from "../../jobs/stepped/source/source.ts";
import type { AppResult } from "../../results/app-schema.ts";
import { makeRunSubfolder, type RunFolder } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import { recordSimulationRun } from "../simulation/run.ts";
import { REDELIVER_FAULT } from "./redelivery-plan.ts";
import { keepProgressTicking } from "./ticking-progress.ts";
import { STUBS_UNSUPPORTED_MESSAGE } from "./warm.ts";

/**
 * Runs the redelivery test. If the job cannot be tested, the test is skipped and the later trials diagnose the program.
 * With `--only-faults redeliver`, the error is thrown instead.
 */
export async function runRedeliveryTest(
  request: SimulationRequest,
  folder: RunFolder,
  io: CommandIo,
): Promise<Pick<AppResult, "redelivery" | "leftOut"> & { job?: JobSummary | undefined; jobFailure?: string }> {
  const firstRun: { job?: JobSummary; error?: Error } = {};
  const onFirstRun = (outcome: JobSummary | Error) =>
    Object.assign(firstRun, outcome instanceof Error ? { error: outcome } : { job: outcome });
  const isNamed = request.warm?.namedFaults?.includes(REDELIVER_FAULT) === true;
  const leaveOut = (reason: string) => ({ leftOut: [`${REDELIVER_FAULT} (${reason.split(/\.( |\n|$)/, 1)[0]})`] });
  const { result, error } = await recordSimulationRun(
    { ...request, warm: { ...request.warm, onFirstRun } },
    { ...io, progress: keepProgressTicking(io.progress), setRunFolder() {} },
    makeRunSubfolder(folder, REDELIVER_FAULT),
  );
  if (error !== undefined) {
    if (isNamed || !(error instanceof HarnessError) || error.message === STUBS_UNSUPPORTED_MESSAGE) throw error;
    return leaveOut(error.message);
  }
  const { job } = firstRun;
  if (firstRun.error instanceof FailingJob) return { leftOut: [], jobFailure: firstRun.error.message };
  const { properties = [] } = result;
  const own = properties.find(({ name }) => name === IDEMPOTENT);
  if (own && (isNamed || own.state !== "not tested")) return { job, redelivery: result, leftOut: [] };
  const other = own ?? properties.find(({ state }) => state !== "held");
  const reason = other && other.state !== "held" ? other.message : result.statusReason;
  if (!isNamed) return leaveOut(reason);
  return {
    job,
    redelivery: { ...result, properties: [{ name: IDEMPOTENT, state: "not tested", message: reason }] },
    leftOut: [],
  };
}
