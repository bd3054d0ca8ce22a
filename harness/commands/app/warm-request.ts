import { chooseJobOptions } from "../../service/queues/job-options.ts";
import { resolveOptionPath } from "../config/config-file.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import { isRedeliveryTestRequested, REDELIVER_FAULT } from "./redelivery-plan.ts";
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
      redelivers: isRedeliveryTestRequested(values),
    },
  };
}

/** The time limit of the redelivery search, unless `--only-faults` names that fault. */
const MAX_SEARCH_MS = 120_000;

/** Builds the request for the redelivery search, which precedes the timed trials. */
export async function makeRedeliveryRequest(app: ValidatedAppCommand): Promise<SimulationRequest> {
  const request = await makeReusedProcessRequest(app);
  const isNamed = app.options.values.onlyFaults.includes(REDELIVER_FAULT);
  return {
    ...request,
    // The redelivery test is nested in a `harness app` run, which handles the reports, the plan and the known findings.
    reporters: [],
    plan: undefined,
    accepted: [],
    search: { ...request.search, ...(!isNamed && { timeMs: MAX_SEARCH_MS, isTimeGiven: true }) },
    warm: { ...request.warm, isBeforeTrials: true },
  };
}

/** Builds the request for the worker test's first part, which runs one job and redelivers it. */
export async function makeWorkerRedeliveryRequest(app: ValidatedAppCommand): Promise<SimulationRequest> {
  const { given } = app.plan;
  // Store the job's options, because a counterexample is replayed without the worker test's defaults.
  const jobOptions = chooseJobOptions(app.plan);
  const options = { ...given.options, ...(jobOptions && { jobOptions: [JSON.stringify(jobOptions)] }) };
  const values: typeof app.options.values = { ...app.options.values, onlyFaults: [REDELIVER_FAULT] };
  const request = await makeRedeliveryRequest({
    ...app,
    options: { ...app.options, values },
    plan: { ...app.plan, given: { ...given, options } },
  });
  return {
    ...request,
    warm: { ...request.warm, isBeforeTrials: false, redelivers: isRedeliveryTestRequested(app.options.values) },
  };
}
