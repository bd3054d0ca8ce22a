// The work behind each function of the API that may run the user's code. It runs in the caller's process, or else in a
// sandbox.
import { prepareAppRun } from "../commands/app/prepare.ts";
import { appOptionTable, convergeOptionTable, lockOptionTable } from "../commands/config/option-tables.ts";
import { makeConvergeRequest } from "../commands/converge/request.ts";
import { requireLoadableCrdt } from "../commands/converge/require-loadable.ts";
import { recordConvergeRun } from "../commands/converge/run.ts";
import { exploreOptionTable, makeExploreRequest, recordExploreRun } from "../commands/explore/explore.ts";
import type { CommandIo } from "../commands/io.ts";
import { makeLockRequest } from "../commands/lock/request.ts";
import { recordLockRun } from "../commands/lock/run.ts";
import { makeMatrixRequest, matrixOptionTable, recordMatrixRun } from "../commands/matrix/matrix.ts";
import type { CommandRequestContext } from "../commands/request.ts";
import { type RecordedRun, type RunRequest, reportRun } from "../commands/run.ts";
import type { StoredSimulation } from "../commands/simulation/find.ts";
import { prepareSimulations } from "../commands/simulation/prepare.ts";
import { simulationOptionTable } from "../commands/simulation/request.ts";
import type { CrdtRef } from "../converge/plan.ts";
import type { AnyContent } from "../converge/replay-file.ts";
import { type RunReplayOptions, runReplay } from "../converge/run-converge.ts";
import type { Counterexample } from "../converge/search/counterexample.ts";
import type { OptionTable, ResolvedOptions } from "../core/config/option.ts";
import type { Result } from "../results/result-schema.ts";

export interface StoredResult<Made extends Result = Result> {
  result: Made;
  folder: string;
}

/** Records a run, and makes its reports. */
export async function recordAndReport<Request extends RunRequest, Made extends Result>(
  record: (request: Request, io: CommandIo) => Promise<RecordedRun<Made>>,
  request: Request,
  io: CommandIo,
): Promise<StoredResult<Made>> {
  const recorded = await record(request, io);
  await reportRun(recorded, { ...request, json: false }, io);
  return { result: recorded.result, folder: recorded.folder.path };
}

export interface ApiWork<Table extends OptionTable = OptionTable, Extra = unknown> {
  /** The command that the function stands for. */
  command: string;
  table: Table;
  /** @param extra the function's arguments that are no options of the command */
  run(
    options: ResolvedOptions<Table>,
    context: CommandRequestContext,
    io: CommandIo,
    extra: Extra,
  ): Promise<StoredResult>;
}

const define = <Table extends OptionTable, Extra = undefined>(
  command: string,
  table: Table,
  run: ApiWork<Table, Extra>["run"],
): ApiWork<Table, Extra> => ({ command, table, run });

export const API_WORK = {
  lock: define("lock", lockOptionTable, async (options, context, io) =>
    recordAndReport(recordLockRun, await makeLockRequest(options, context), io),
  ),
  converge: define("converge", convergeOptionTable, async (options, context, io) =>
    recordAndReport(recordConvergeRun, await makeConvergeRequest(options, context), io),
  ),
  matrix: define("matrix", matrixOptionTable, async (options, context, io) =>
    recordAndReport(recordMatrixRun, await makeMatrixRequest(options, context), io),
  ),
  lockSearch: define(
    "explore",
    exploreOptionTable,
    async (options, context, io, known: Parameters<typeof makeExploreRequest>[2]) =>
      recordAndReport(recordExploreRun, await makeExploreRequest(options, context, known), io),
  ),
  simulations: define(
    "explore",
    simulationOptionTable,
    async (options, context, io, given: { named: readonly StoredSimulation[]; counterexample: unknown }) => {
      const { request, record } = await prepareSimulations(given.named, options, context, given.counterexample);
      return await recordAndReport(() => record(io), request, io);
    },
  ),
  app: define("app", appOptionTable, async (options, context, io, command: readonly string[]) => {
    const { request, record } = await prepareAppRun(options, command, context);
    return await recordAndReport(() => record(io), request, io);
  }),
};

export interface ReplicaReplay {
  crdt: CrdtRef;
  stored: AnyContent;
  options: RunReplayOptions;
}

export const replayReplicas = async ({ crdt, stored, options }: ReplicaReplay): Promise<Counterexample> =>
  await runReplay(await requireLoadableCrdt(crdt), stored, options);
