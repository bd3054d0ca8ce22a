import { randomInt } from "node:crypto";
import { shellQuote } from "../../core/config/option.ts";
import { impossible } from "../../core/errors.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import type { CommandIo } from "../io.ts";
import { type RequestContext, resolveRequest } from "../request.ts";
import type { PreparedRun, RecordedRun } from "../run.ts";
import type { StoredSimulation } from "./find.ts";
import { listSimulations, namesSeveral } from "./list.ts";
import {
  makeSimulationRequest,
  readShard,
  type SimulationOptions,
  type SimulationRequest,
  simulationTable,
} from "./request.ts";
import { recordSimulationRun } from "./run.ts";
import { recordSuite, type SuiteRequest } from "./suite.ts";

export interface PreparedSimulations extends PreparedRun {
  record(io: CommandIo): Promise<RecordedRun<SimulationResult>>;
}

/**
 * Checks the options of `harness explore` for one simulation or several. Starts nothing.
 * @param counterexample as a regression test gives it
 * @throws UsageError
 */
export async function prepareSimulations(
  given: readonly StoredSimulation[],
  options: SimulationOptions,
  context: RequestContext,
  counterexample?: unknown,
): Promise<PreparedSimulations> {
  const texts = given.filter((one) => typeof one === "string");
  if (given.length === 1 && !texts.some((text) => namesSeveral(text, context.cwd))) {
    const request = await makeSimulationRequest(given[0]!, options, context, counterexample);
    return {
      request,
      planText: () => formatPlan(planSearch(request)),
      record: (io) => recordSimulationRun(request, io),
    };
  }
  if (counterexample !== undefined || texts.length < given.length)
    throw impossible("A counterexample or an app belongs to one simulation: name only that one.");
  const request = await makeSuiteRequest(texts, options, context);
  return {
    request,
    planText: () => formatPlan({ simulations: request.members.map(planSearch) }),
    record: (io) => recordSuite(request, io),
  };
}

const planSearch = ({ simulation, search }: SimulationRequest) => ({ ...simulation, ...search });
const formatPlan = (plan: object): string => `${JSON.stringify(plan, null, 2)}\n`;

async function makeSuiteRequest(
  given: readonly string[],
  options: SimulationOptions,
  context: RequestContext,
): Promise<SuiteRequest> {
  const shard = readShard(options.values);
  const seed = options.values.seed ?? randomInt(2 ** 32);
  const seeded = { ...options, values: { ...options.values, seed } };
  const members: SimulationRequest[] = [];
  for (const name of await listSimulations(given, context.cwd))
    members.push(await makeSimulationRequest(name, seeded, context));
  const command = `explore ${given.map(shellQuote).join(" ")}`;
  return {
    ...(await resolveRequest(command, simulationTable, options, context, { seed })),
    name: given.join(" "),
    seed,
    shard,
    members,
  };
}
