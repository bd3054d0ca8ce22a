import { pathOf } from "../config/config-file.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import { REDELIVER, wantsRedelivery } from "./redelivery-plan.ts";
import type { CheckedApp } from "./request.ts";
import { makeSearchRequest } from "./search-request.ts";

/** Makes the request for a search on reused processes. Starts nothing. @throws UsageError */
export async function makeWarmAppRequest(app: CheckedApp): Promise<SimulationRequest> {
  const { values, origins } = app.options;
  return {
    ...(await makeSearchRequest(app, { warm: true, listen: values.listen })),
    warm: {
      redisBin: pathOf(values.redisBin, origins.redisBin, app.context),
      showOutput: values.showOutput,
      namedFaults: values.onlyFaults,
      redelivers: wantsRedelivery(values),
    },
  };
}

/** The time limit of the redelivery search, unless `--only-faults` names that fault. */
const MAX_SEARCH_MS = 120_000;

/** Builds the request for the redelivery search, which precedes the timed trials. */
export async function makeRedeliveryRequest(app: CheckedApp): Promise<SimulationRequest> {
  const request = await makeWarmAppRequest(app);
  const isNamed = app.options.values.onlyFaults.includes(REDELIVER);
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
