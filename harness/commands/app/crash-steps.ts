// Kills the worker at each step of one job. This test starts its own servers, and runs before the timed fault trials.

import { join } from "node:path";
import { HarnessError, invalidOptionsError } from "../../core/errors.ts";
import { killUserPrograms } from "../../core/supervisor/parent.ts";
import { chooseExtraPort } from "../../jobs/outages/servers.ts";
import {
  killAtEachStep,
  type PreparedJob,
  prepareJob,
  type SaveSteps,
  type ShowActivity,
} from "../../jobs/stepped/search.ts";
import { FailingJob } from "../../jobs/stepped/source/first-run.ts";
import { JobSource, type JobSummary } from "../../jobs/stepped/source/source.ts";
import { CrashTestbed } from "../../jobs/stepped/testbed.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import type { CrashSteps } from "../../results/app-schema.ts";
import { Deployment } from "../../service/host/deployment.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { type AppTestEnvironmentOptions, openAppTestEnvironment } from "./surroundings.ts";
import { keepProgressTicking } from "./ticking-progress.ts";
import { STUBS_UNSUPPORTED_MESSAGE } from "./warm.ts";

/** A job counts as finished once it has produced its side effect and its worker has then been idle for this long. */
const JOB_END_IDLE_MS = 2_000;

/**
 * Tests crash recovery by killing the worker at each step of one job. If that is impossible, `leftOut` gives the reason, and the run
 * later kills workers at planned times instead.
 */
export async function testCrashAtEachJobStep(
  request: AppTestEnvironmentOptions & { showOutput: boolean },
  redis: RedisInstallation,
  run: Run<"app">,
  io: CommandIo,
  save: SaveSteps,
): Promise<{ crashSteps?: CrashSteps; leftOut: string[]; jobFailure?: string }> {
  if ((await JobSource.open(request.plan, io.cwd)).hosts.length > 0)
    throw invalidOptionsError(STUBS_UNSUPPORTED_MESSAGE);
  const outcome = await withRecordedJob(request, redis, run, io, (prepared, show) =>
    killAtEachStep(prepared, (activity) => show(`worker-kill: ${activity}`), { save }),
  );
  if (!(outcome instanceof HarnessError)) return outcome;
  if (outcome instanceof FailingJob) return { leftOut: [], jobFailure: outcome.message };
  const [reason] = outcome.message.split(/\.( |\n|$)/, 1);
  io.progress.note(`worker-kill cannot try every step of a job, and uses timed kills instead. ${reason}.`);
  return { leftOut: [`worker-kill at every step (${reason})`] };
}

/** Starts servers and workers, records one job, and runs `test` on it. Resolves with the error if the job cannot be tested that way. */
export async function withRecordedJob<Outcome>(
  request: AppTestEnvironmentOptions & { showOutput: boolean; job?: JobSummary },
  redis: RedisInstallation,
  run: Run<"app">,
  io: CommandIo,
  test: (prepared: PreparedJob, show: ShowActivity) => Promise<Outcome>,
): Promise<Outcome | HarnessError> {
  const { cwd, signal, progress } = io;
  // Run only one process of each `--role`, so that the order of the job's database commands is deterministic.
  const roles = request.plan.roles?.map((role) => ({ ...role, processes: 1 }));
  const plan = { ...request.plan, roles, workers: roles?.length ?? 1 };
  const scenario = await (await JobSource.open(plan, cwd, request.job !== undefined)).load();
  const surroundings = await openAppTestEnvironment({ ...request, plan, movesClock: true }, run, io);
  const redisEnv = await surroundings.clock?.makeRedisEnvironment(redis).catch(() => undefined);
  const deployment = await Deployment.open(
    {
      ...{ plan, cwd, signal, redis, redisEnv },
      clock: redisEnv && surroundings.clock,
      listen: request.listen ?? (await chooseExtraPort()),
      backgroundWindowMs: plan.backgroundWithinMs ?? JOB_END_IDLE_MS,
      supervisor: await run.supervisor(),
      outputFolder: join(run.folder.path, "output", "worker-kill"),
      openSurroundings: async () => surroundings,
      onUnstubbedHost() {},
      onLine: request.showOutput ? (name, line) => progress.note(`${name} | ${line}`) : undefined,
    },
    scenario,
  );
  const testbed = new CrashTestbed(deployment, surroundings.database, request.job);
  const ticking = keepProgressTicking(progress);
  const show = (phase: string) => ticking.update({ phase, elapsedMs: Date.now() - run.startedAt.getTime() });
  try {
    return await deployment.runUntilAborted(async () =>
      test(await prepareJob(testbed, scenario.ignore ?? [], show), show),
    );
  } catch (error) {
    if (!(error instanceof HarnessError) || surroundings.stopped.aborted) throw error;
    return error;
  } finally {
    ticking.end();
    await testbed.close();
    // Kill any daemons that the workers started, or they would consume the jobs of the later trials.
    killUserPrograms(deployment.options.supervisor);
  }
}
