// Runs and replays fault searches on real processes that are reused between schedules, for `--scenario`, `--tests` and
// the redelivery test.

import { join } from "node:path";
import { IDEMPOTENT } from "../../contracts/app-scenario.ts";
import { expandSecretPlaceholders } from "../../core/config/secret-variables.ts";
import { chooseExtraPort } from "../../jobs/outages/servers.ts";
import { UntestableJob } from "../../jobs/stepped/source/first-run.ts";
import { JobSource, type JobSummary } from "../../jobs/stepped/source/source.ts";
import { type ActionSource, RealTimeRunner } from "../../races/real/runner.ts";
import { openScenarioFile } from "../../races/real/scenario-source.ts";
import { RecordedRequestSource } from "../../races/recorded/source.ts";
import type { JobRedeliveryOptions } from "../../races/search/job-search.ts";
import { replayScenario } from "../../races/search/replay.ts";
import { createUntestedRouteRow } from "../../races/search/routes.ts";
import { ScenarioSearch } from "../../races/search/search.ts";
import type { FaultSearchResult } from "../../search/explored.ts";
import type { ScheduleRunResult } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { JOB_PAIR_SCENARIO } from "../../service/scenario/trial.ts";
import type { SimulationSearchOptions } from "../../simulation/explore/search.ts";
import type { SimulationRef } from "../../simulation/scene/definition.ts";
import { warning } from "../../verdict/warnings.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { discardRunButKeepOutput } from "./output.ts";
import { openAppTestEnvironment } from "./surroundings.ts";
import { parseServiceOptions } from "./virtual/read-options.ts";

/** Options for a run on reused processes. Counterexample files do not store these options. */
export interface ReusedProcessOptions extends JobRedeliveryOptions {
  redisBin?: string | undefined;
  showOutput?: boolean | undefined;
  /**
   * Set if the search is part of a larger run, which owns the folder. Receives what the job did without any fault, or
   * why it cannot be tested.
   */
  onFirstRun?(outcome: JobSummary | UntestableJob): void;
}

export interface ReusedProcessContext extends ReusedProcessOptions {
  /** Overrides the `--network` value stored with the service. */
  network?: string | undefined;
  simulation: SimulationRef;
  run: Run<"simulation">;
  io: CommandIo;
}

/**
 * Searches for failing schedules on real processes, which are reused between schedules.
 * @param live receives `listRoutes`, for reporting route coverage during the search
 */
export async function searchOnReusedProcesses(
  context: ReusedProcessContext,
  options: SimulationSearchOptions,
  live: { listRoutes?(): FaultSearchResult["routes"] },
): Promise<FaultSearchResult> {
  const { namedFaults = [], skippedFaults, deliveries, jobPair, onFirstRun } = context;
  let { redelivers, claimRace } = context;
  const own = {
    seed: options.seed,

    killsSlowStarters: namedFaults.length > 0 || onFirstRun !== undefined || options.isTimeGiven,
    onTestsOpened(tests: RecordedRequestSource) {
      tests.knownNames = (options.known ?? []).flatMap(({ kind }) => kind ?? []);
      live.listRoutes = () => tests.listRecordedRoutes().map(createUntestedRouteRow);
    },
  };
  let followUps: string[] | undefined;
  async function searchOn(runner: RealTimeRunner, source: ActionSource): Promise<FaultSearchResult> {
    if (source instanceof JobSource && !followUps) {
      if (onFirstRun && source.summary!.isDeliveredOnce) redelivers = false;
      followUps = redelivers ? source.followUps : [];
      onFirstRun?.(source.summary!);
      if (!source.summary!.isClaimedBySql) claimRace = undefined;
      if (!redelivers && !jobPair && !claimRace) return NOTHING_SEARCHED;
    } else claimRace = undefined;
    const unrecorded = source instanceof RecordedRequestSource ? source.unrecorded : undefined;
    const search = new ScenarioSearch(runner, {
      ...options,
      namedFaults,
      skippedFaults,
      redelivers,
      deliveries,
      jobPair,
      claimRace,
      unrecorded,
    });
    live.listRoutes = () => search.listRoutes();
    await search.run();
    const { result } = search;
    result.leftOut.push(...(source.leftOut ?? []));
    if (source instanceof RecordedRequestSource)
      result.warnings.push(
        ...source.adaptations.assumptions.map((text) => warning("scenario: adapted to the tests", text)),
      );
    return result;
  }
  try {
    let result = await withRunner(context, own, searchOn);
    for (const scenario of followUps ?? []) {
      if (result.confirmed || result.properties.some(({ state }) => state === "not tested"))
        result.leftOut.push(`redelivery of the follow-up job in ${scenario}* (its origin did not pass)`);
      else result = joinSearches(result, await withRunner(context, { ...own, scenario }, searchOn));
    }
    return result;
  } catch (error) {
    if (!(error instanceof UntestableJob)) throw error;
    if (!followUps) onFirstRun?.(error);
    const properties = [{ name: IDEMPOTENT, state: "not tested" as const, message: error.message }];
    return { ...NOTHING_SEARCHED, properties };
  }
}

const NOTHING_SEARCHED: FaultSearchResult = { properties: [], leftOut: [], limits: [], warnings: [], schedules: 0 };

/** Adds the search of a follow-up job to that of its origin, which found nothing new. */
const joinSearches = (origin: FaultSearchResult, next: FaultSearchResult): FaultSearchResult => ({
  ...origin,
  ...next,
  properties: [
    ...next.properties.map(
      (own) => (own.state === "held" && origin.properties.find(({ name }) => name === own.name)) || own,
    ),
    ...origin.properties.filter((own) => !next.properties.some(({ name }) => name === own.name)),
  ],
  leftOut: [...new Set([...origin.leftOut, ...next.leftOut])],
  limits: [...origin.limits, ...next.limits],
  warnings: [...new Set([...origin.warnings, ...next.warnings])],
  passedOver: [...(origin.passedOver ?? []), ...(next.passedOver ?? [])],
  schedules: origin.schedules + next.schedules,
});

export function replayOnReusedProcesses(
  context: ReusedProcessContext,
  schedule: FaultSchedule,
): Promise<ScheduleRunResult> {
  const own = { seed: schedule.seed, killsSlowStarters: true, replayed: schedule, scenario: schedule.trial?.[0] };
  return withRunner(context, own, async (runner) => (await replayScenario(runner, schedule)).run);
}

async function withRunner<Result>(
  { simulation, run, io, redisBin, showOutput, network, jobPair, onFirstRun }: ReusedProcessContext,
  {
    replayed,
    scenario,
    onTestsOpened,
    ...own
  }: {
    seed: number;
    onTestsOpened?(tests: RecordedRequestSource): void;
    killsSlowStarters: boolean;
    replayed?: FaultSchedule;
    /** In a test of jobs, selects a follow-up job. */
    scenario?: string | undefined;
  },
  work: (runner: RealTimeRunner, source: ActionSource) => Promise<Result>,
): Promise<Result> {
  const { cwd, signal, progress } = io;
  const { postgres, listen: port, warm: _, network: stored, ...service } = expandSecretPlaceholders(simulation.app!);
  const { plan } = parseServiceOptions(service, cwd, { isVirtual: false });
  // A worker with a hard-coded port 6379 must reach the test's Redis, not the user's.
  const listen = port === undefined ? plan.redelivery && (await chooseExtraPort()) : Number(port);
  const wanted = {
    plan,
    listen,
    postgres: postgres?.toString(),
    topology: "single",
    externalServer: undefined,
  };
  const tell = (sentence: string) => progress.note(sentence);
  const tests =
    plan.tests === undefined ? undefined : await RecordedRequestSource.open(plan.tests, plan.scenario, cwd, tell);
  if (tests) onTestsOpened?.(tests);
  if (replayed) tests?.stopAt(replayed);
  const hasDefaultStubs = (network ?? stored) !== "host";
  const job =
    plan.redelivery && (await JobSource.open(plan, cwd, hasDefaultStubs, scenario ?? (jobPair && JOB_PAIR_SCENARIO)));
  const source = tests ?? job ?? (await openScenarioFile(plan.scenario!, cwd));
  const runner = new RealTimeRunner(source, {
    ...own,
    plan,
    cwd,
    signal,
    listen,
    tell,
    redis: await run.findRedis({ redisBin }),
    supervisor: await run.supervisor(),
    outputFolder: join(run.folder.path, "output"),
    openSurroundings: () => openAppTestEnvironment({ ...wanted, listen: listen ?? 0 }, run, io),
    onLine: showOutput ? (name, line) => tell(`${name} | ${line}`) : undefined,
  });
  try {
    progress.update({
      phase: tests
        ? "starting the service, and running the tests"
        : job
          ? "starting the workers, and running one job"
          : "starting the service",
      elapsedMs: 0,
    });
    if (tests ?? job) await runner.prepare();
    while (tests?.reasonToRunAgain) {
      tell(`${tests.reasonToRunAgain} Running the tests again.`);
      await runner.stop();
      await runner.prepare();
    }
    return await work(runner, source).finally(() => runner.stop());
  } catch (error) {
    if (runner.spentMs === 0 && !signal.aborted && !(error instanceof UntestableJob) && !onFirstRun)
      discardRunButKeepOutput(error, run.folder, cwd);
    throw error;
  }
}
