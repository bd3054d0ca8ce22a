import { hasOwnCheck, isFaultRequested, REDELIVER_FAULT } from "../../jobs/plan-situations.ts";
import { resolveOptionPath } from "../config/config-file.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import type { ValidatedAppCommand } from "./request.ts";
import { makeAppFaultSearchRequest } from "./search-request.ts";

/** Makes the request for a search on reused processes. Starts nothing. @throws UsageError */
export async function makeReusedProcessRequest(app: ValidatedAppCommand): Promise<SimulationRequest> {
  const { values, origins } = app.options;
  return {
    ...(await makeAppFaultSearchRequest(app, { warm: true, listen: values.listen })),
    warm: {
      redisBin: resolveOptionPath(values.redisBin, origins.redisBin, app.context),
      showOutput: values.showOutput,
      namedFaults: values.onlyFaults,
      skippedFaults: values.skipFaults,
      redelivers: isFaultRequested(values, REDELIVER_FAULT),
    },
  };
}

/**
 * The time limit of a redelivery search that shares its run with the timed trials, unless `--only-faults` names that
 * fault.
 */
const MAX_SEARCH_MS = 120_000;

/** Builds the request for the first part of a test of jobs, which runs one job and redelivers it. */
export async function makeRedeliveryRequest(app: ValidatedAppCommand): Promise<SimulationRequest> {
  const { plan, options } = app;
  const request = await makeReusedProcessRequest(app);
  const hasTimeLimit = hasOwnCheck(options.values) && !options.values.onlyFaults.includes(REDELIVER_FAULT);
  return {
    ...request,
    // The redelivery test is nested in a `harness app` run, which handles the reports, the plan and the known findings.
    reporters: [],
    plan: undefined,
    accepted: [],
    search: { ...request.search, ...(hasTimeLimit && { timeMs: MAX_SEARCH_MS, isTimeGiven: true }) },
    warm: { ...request.warm, redelivers: plan.redelivery !== undefined },
  };
}
