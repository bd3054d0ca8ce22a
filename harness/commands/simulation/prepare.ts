import { invalidOptionsError } from "../../core/errors.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import type { CommandIo } from "../io.ts";
import type { CommandRequestContext } from "../request.ts";
import type { PreparedRun, RecordedRun } from "../run.ts";
import type { StoredSimulation } from "./find.ts";
import { isFolderOrGlob } from "./list.ts";
import { prepareDistributedSearch, readRemoteAgentOptions } from "./on-agents.ts";
import { makeSimulationRequest, type SimulationOptions, type SimulationRequest } from "./request.ts";
import { recordSimulationRun } from "./run.ts";
import { makeSimulationSuiteRequest, runSimulationsLocally } from "./suite.ts";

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
  context: CommandRequestContext,
  counterexample?: unknown,
): Promise<PreparedSimulations> {
  const texts = given.filter((one) => typeof one === "string");
  const agents = readRemoteAgentOptions(options);
  const isOne = given.length === 1 && !texts.some((text) => isFolderOrGlob(text, context.cwd));
  if ((counterexample !== undefined || texts.length < given.length) && (!isOne || agents))
    throw invalidOptionsError(
      "The options `counterexample` and `app` apply to a single local simulation. Pass only one simulation, and no agents.",
    );
  const request = isOne
    ? await makeSimulationRequest(given[0]!, options, context, counterexample)
    : await makeSimulationSuiteRequest(texts, options, context);
  const plan = "members" in request ? { simulations: request.members.map(planSearch) } : planSearch(request);
  const recordLocally = (io: CommandIo) =>
    "members" in request ? runSimulationsLocally(request, io) : recordSimulationRun(request, io);
  const record = agents ? prepareDistributedSearch(request, agents, context.cwd) : recordLocally;
  return { request, planText: () => `${JSON.stringify(plan, null, 2)}\n`, record };
}

const planSearch = ({ simulation, search }: SimulationRequest) => ({ ...simulation, ...search });
