import { impossible } from "../../core/errors.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import { serializePlan } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import { recordInNetwork } from "../private-network/record.ts";
import type { RequestContext } from "../request.ts";
import type { PreparedRun, RecordedRun } from "../run.ts";
import { type AppOptions, asksForWarmProcesses, makeAppRequest } from "./request.ts";

export interface PreparedApp extends PreparedRun {
  record(io: CommandIo): Promise<RecordedRun<AppResult | SimulationResult>>;
}

/** Checks the options of `harness app`, with or without `--virtual`. Starts nothing. @throws UsageError */
export async function prepareApp(
  options: AppOptions,
  command: readonly string[],
  context: RequestContext,
): Promise<PreparedApp> {
  const { network, postgres, redis } = options.values;
  const isWarm = asksForWarmProcesses(options);
  const needs = { isPrivate: isWarm ? network !== "host" : network === "private", hasPostgres: postgres !== undefined };
  if (network === "private" && redis)
    throw impossible("A run with --network private cannot reach the server of --redis. Leave one of them out.");
  if (options.values.virtual || isWarm) {
    const request = await (await import("./virtual/request.ts")).makeVirtualAppRequest(options, command, context);
    return {
      request,
      planText: () => serializePlan(request.plan),
      record: (io) => recordInNetwork("simulation", request, io, { ...needs, redis: request.warm }),
    };
  }
  const request = await makeAppRequest(options, command, context);
  return {
    request,
    planText: () => serializePlan({ ...request.plan, faults: request.given?.faults }),
    record: (io) => recordInNetwork("app", request, io, { ...needs, redis: request }),
  };
}
