import type { AppResult } from "../../results/app-schema.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import { serializePlan } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import type { RequestContext } from "../request.ts";
import type { PreparedRun, RecordedRun } from "../run.ts";
import { type AppOptions, makeAppRequest } from "./request.ts";

export interface PreparedApp extends PreparedRun {
  record(io: CommandIo): Promise<RecordedRun<AppResult | SimulationResult>>;
}

/** Checks the options of `harness app`, with or without `--virtual`. Starts nothing. @throws UsageError */
export async function prepareApp(
  options: AppOptions,
  command: readonly string[],
  context: RequestContext,
): Promise<PreparedApp> {
  if (options.values.virtual) {
    const request = await (await import("./virtual/request.ts")).makeVirtualAppRequest(options, command, context);
    return {
      request,
      planText: () => serializePlan(request.plan),
      record: async (io) => await (await import("../simulation/run.ts")).recordSimulationRun(request, io),
    };
  }
  const request = await makeAppRequest(options, command, context);
  return {
    request,
    planText: () => serializePlan({ ...request.plan, faults: request.given?.faults }),
    record: async (io) => await (await import("./run.ts")).recordAppRun(request, io),
  };
}
