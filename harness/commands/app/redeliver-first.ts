// Tests what happens when a job is delivered twice. This test runs before the other faults, and has its own results
// subfolder.

import { CLAIMED_ONCE, IDEMPOTENT, SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { HarnessError } from "../../core/errors.ts";
import { REDELIVER_FAULT } from "../../jobs/plan-situations.ts";
import type { JobSummary } from "../../jobs/stepped/source/source.ts";
import type { AppResult } from "../../results/app-schema.ts";
import { makeRunSubfolder, type RunFolder } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import { recordSimulationRun } from "../simulation/run.ts";
import { keepProgressTicking } from "./ticking-progress.ts";

interface FirstPart extends Pick<AppResult, "redelivery"> {
  job?: JobSummary;
  /** Why the job cannot be tested. A `FailingJob` rules out every other test, too. */
  error?: HarnessError;
}

/** Runs one job to learn what it does, and then the redelivery test if the request asks for it. */
export async function runRedeliveryTest(
  request: SimulationRequest,
  folder: RunFolder,
  io: CommandIo,
): Promise<FirstPart> {
  const first: FirstPart = {};
  const onFirstRun = (outcome: JobSummary | HarnessError) =>
    Object.assign(first, outcome instanceof Error ? { error: outcome } : { job: outcome });
  const { result, error } = await recordSimulationRun(
    { ...request, warm: { ...request.warm, onFirstRun } },
    { ...io, progress: keepProgressTicking(io.progress), setRunFolder() {} },
    makeRunSubfolder(folder, REDELIVER_FAULT),
  );
  if (error instanceof HarnessError) return { error };
  if (error !== undefined) throw error;
  const { jobPair, claimRace } = request.warm ?? {};
  const redelivers = request.warm?.redelivers && !first.job?.isDeliveredOnce;
  if (first.error || !(redelivers || jobPair || (claimRace && first.job?.isClaimedBySql))) return first;
  const { properties = [] } = result;
  if (!redelivers || properties.some(({ name }) => name === IDEMPOTENT)) return { ...first, redelivery: result };
  const other = properties.find(({ state }) => state !== "held");
  const message = other && other.state !== "held" ? other.message : result.statusReason;
  // With `--bail`, another finding may end the search before it redelivers one.
  const others = properties.filter(
    ({ name, state }) => state === "violated" && (name === CLAIMED_ONCE || (jobPair && name === SERIALIZABLE)),
  );
  const untested = {
    name: IDEMPOTENT,
    state: "not tested",
    message: others[0] ? "--bail ended the run." : message,
  } as const;
  return { ...first, redelivery: { ...result, properties: [...others, untested] } };
}
