// Starts the servers and workers on which one job is stepped through its situations.

import { join } from "node:path";
import { HarnessError } from "../../core/errors.ts";
import { killUserPrograms } from "../../core/supervisor/parent.ts";
import { chooseExtraPort } from "../../jobs/outages/servers.ts";
import { CrashTestbed } from "../../jobs/stepped/crash-testbed.ts";
import { type PreparedJob, prepareJob, type ShowActivity } from "../../jobs/stepped/search.ts";
import { JobSource, type JobSummary } from "../../jobs/stepped/source/source.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { Deployment } from "../../service/host/deployment.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { type AppTestEnvironmentOptions, openAppTestEnvironment } from "./surroundings.ts";
import { keepProgressTicking } from "./ticking-progress.ts";

/** A job counts as finished once it has produced its side effect and its worker has then been idle for this long. */
const JOB_END_IDLE_MS = 2_000;

/**
 * Starts servers and workers, records one job, and runs `test` on it. Resolves with the error if the job cannot be
 * tested that way.
 */
export async function withRecordedJob<Outcome>(
  request: AppTestEnvironmentOptions & { showOutput: boolean; job: JobSummary | undefined },
  redis: RedisInstallation,
  run: Run<"app">,
  io: CommandIo,
  test: (prepared: PreparedJob, show: ShowActivity) => Promise<Outcome>,
): Promise<Outcome | HarnessError> {
  const { cwd, signal, progress } = io;
  // Run only one process of each `--role`, so that the order of the job's database commands is deterministic.
  const roles = request.plan.roles?.map((role) => ({ ...role, processes: 1 }));
  const plan = { ...request.plan, roles, workers: roles?.length ?? 1 };
  const scenario = await (await JobSource.open(plan, cwd, plan.hasStubs)).load();
  const surroundings = await openAppTestEnvironment({ ...request, plan, movesClock: true }, run, io);
  const redisEnv = await surroundings.clock?.makeRedisEnvironment(redis).catch(() => undefined);
  const deployment = await Deployment.open(
    {
      plan,
      cwd,
      signal,
      redis,
      redisEnv,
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
