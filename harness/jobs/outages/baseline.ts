import { existsSync } from "node:fs";
import { UsageError } from "../../core/errors.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import { quotedAnswers } from "../../service/http.ts";
import { listRoles, servesHttp } from "../../service/plan.ts";
import { listAnswers } from "../../service/record/events.ts";
import { quotedLines } from "../../service/shell.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import { formatWorkerName } from "../record/evidence.ts";
import { waitForLateJobs } from "../trial/late-jobs.ts";
import { areWorkersIdle, holdsJobLock, readQueueSizes, sum } from "../trial/progress.ts";
import { verifyCronSchedule } from "../trial/verify-cron-schedule.ts";
import { type RealTestbed, type RoundSpec, until } from "./real-testbed.ts";
import { hasConnected, wrongRedisError } from "./start.ts";
import { runCronBaseline } from "./tick-baseline.ts";

/** The fault-free run stops waiting for its remaining jobs after this long without any progress. */
const NO_PROGRESS_TIMEOUT_MS = 15_000;
/**
 * The longer timeout for a job that is evidently unfinished, because a worker holds its lock or its side effect is
 * missing.
 */
const JOB_TIMEOUT_MS = 50_000;
/** How long the first job may take on an idle machine, in ms. */
const FIRST_JOB_TIMEOUT_MS = 30_000;
/**
 * How long to observe a program without faults if it generates its own jobs, as a scheduler does, and so never
 * finishes.
 */
const BASELINE_DURATION_MS = 8_000;
/**
 * How long a submitted job may take to reach a worker: one that waits in Redis, or one that may be polling a database.
 */
const JOB_DELIVERY_TIMEOUT_MS = { redis: 1_000, other: 10_000 };

/**
 * The number of cron runs to observe without faults, to verify that the program follows the cron schedule given in
 * `--due`.
 */
const MIN_OBSERVED_CRON_RUNS = 3;

/** Defines the initial fault-free run, which verifies that the program works and measures its behavior. */
export const baselineRound = (jobs: number, isFollowed: boolean): RoundSpec => ({
  name: "calm",
  lastsMs: BASELINE_DURATION_MS,
  async play(testbed) {
    const { plan, load, servers } = testbed;
    // Add one job first, so that a misconfigured producer sends only one job to the wrong Redis.
    if ("command" in plan.work) await verifyFirstJobArrives(testbed, plan.work.command);
    if (plan.work.from !== "command") await load.add(jobs - load.calls);
    if (testbed.movedTicks) await runCronBaseline(testbed, testbed.movedTicks);
    else if (await waitForAllJobs(testbed)) await servers.stored.noteAllDone();
    if (testbed.ticker && !testbed.movedTicks) {
      await until(testbed.signal, () => testbed.ledger().length > MIN_OBSERVED_CRON_RUNS, Number.POSITIVE_INFINITY);
      await testbed.catchUp();
      verifyCronSchedule(plan, testbed.ticker, testbed.recorder.events);
    }
    // Stop if a cron job ran exactly once per due time without using the test's Redis or PostgreSQL. Its lock must be
    // on another server, which faults cannot reach.
    if (testbed.ticker && !hasConnected(testbed) && !testbed.ledger().some(isRepeated)) throw wrongRedisError(testbed);
    return { isHealthy: true };
  },
  /**
   * Runs the producer (`--start`) a second time, to learn whether it can supply new jobs for checking recovery after a
   * fault.
   */
  async afterwards(testbed) {
    const { plan, activity, load, journal, signal } = testbed;
    if (plan.work.from !== "command" || !isFollowed || !plan.effects || activity.done.size === 0) return;
    testbed.recorder.mark("again", {});
    await load.add(0, { mayFail: true });
    await until(signal, () => load.pending() === 0, JOB_TIMEOUT_MS);
    const addedNs = journal.now();
    await until(
      signal,
      () => activity.workedNs() > addedNs,
      load.isClient() ? 0 : JOB_DELIVERY_TIMEOUT_MS.redis * testbed.clock.slowdown(),
    );
    await waitForAllJobs(testbed);
    // A list of effects is read only now and then. If part of this batch were missing, the producer would seem unable
    // to repeat.
    await testbed.catchUp();
  },
});

/**
 * Submits one job, and throws a UsageError if neither Redis nor a worker receives anything from the producer.
 * @throws UsageError if neither Redis nor a worker gets anything from the producer
 */
async function verifyFirstJobArrives(testbed: RealTestbed, command: string): Promise<void> {
  const { plan, load, observation, signal } = testbed;
  await load.add(1);
  const hasArrived = async () => {
    await observation.caughtUp();
    return observation.producedNs() > 0 || observation.hasReceived();
  };
  await until(signal, async () => load.pending() === 0 || (await hasArrived()), Number.POSITIVE_INFINITY);
  const waitsInRedis = observation.idleKinds.size > 0 && !servesHttp(plan);
  if (
    await until(
      signal,
      hasArrived,
      JOB_DELIVERY_TIMEOUT_MS[waitsInRedis ? "redis" : "other"] * testbed.clock.slowdown(),
    )
  )
    return;
  throw new UsageError(
    `Neither this run's Redis nor a worker received anything from "${command}". If the command added jobs, it used a different Redis. ` +
      `The Redis address is in REDIS_URL${plan.http ? ", and the workers' address in APP_URL" : ""}. If the command reads another variable, add --env 'NAME={url}'.`,
    { code: "NO_EFFECTS" },
  );
}

/**
 * Waits until the jobs of the fault-free run are done. Resolves with false if Redis Cluster rejected the program's
 * commands with CROSSSLOT.
 */
async function waitForAllJobs(testbed: RealTestbed): Promise<boolean> {
  const firstWorkMs = Math.max(FIRST_JOB_TIMEOUT_MS * testbed.clock.slowdown(), testbed.plan.startWithinMs ?? 0);
  const { plan, servers, activity, load, journal, observation, signal } = testbed;
  const startedNs = journal.now();
  let [movedNs, leastDepth, lastWorkedNs, longestGapMs] = [startedNs, Number.POSITIVE_INFINITY, 0, 0];
  const isRefused = () => activity.workedNs() === 0 && /^CROSSSLOT/.test(observation.lastError() ?? "");
  await until(
    signal,
    async () => {
      const depth = sum((await readQueueSizes(testbed, false)).values());
      const [nowNs, workedNs] = [journal.now(), activity.workedNs()];
      const msSince = (ns: number) => (nowNs - ns) / 1e6;
      if (depth < leastDepth || load.pending() > 0) [movedNs, leastDepth] = [nowNs, depth];
      if (lastWorkedNs > 0) longestGapMs = Math.max(longestGapMs, (workedNs - lastWorkedNs) / 1e6);
      lastWorkedNs = workedNs;
      const idleMs = msSince(Math.max(movedNs, plan.effects || plan.http || depth === 0 ? workedNs : 0));
      if (workedNs === 0 || (plan.effects && activity.done.size === 0)) {
        if (isRefused()) return msSince(startedNs) > BASELINE_DURATION_MS / 2;
        // Fail without further waiting if all HTTP requests have finished and none succeeded.
        const isAnswered = workedNs === 0 && plan.work.from === "requests" && load.pending() === 0;
        if (isAnswered || (msSince(startedNs) > firstWorkMs && !holdsJobLock(testbed)))
          throw explainWhyNoJobRan(testbed, depth);
        return false;
      }
      const untaken = await observation.sharedKeys?.describeUntaken(() => readQueueSizes(testbed, false));
      if (untaken && msSince(startedNs) > firstWorkMs) throw new UsageError(untaken, { code: "NO_EFFECTS" });
      if (untaken) return false;
      if (plan.work.from === "program") return msSince(startedNs) > BASELINE_DURATION_MS;
      if (load.pending() > 0) return false;
      const missing = plan.effects && "jobs" in plan.work ? testbed.ledger().filter(lacksEffect).length : undefined;
      const isDrained = missing === undefined ? depth === 0 && (servers.node.owned || load.isClient()) : missing === 0;
      // Without locks, a running job is invisible in Redis, so look for jobs that were dequeued but have produced no
      // side effect yet.
      const isInProgress =
        missing === undefined && depth === 0 && idleMs > 2 * longestGapMs && observation.undone().length > 0;
      if (isDrained && !isInProgress && areWorkersIdle(testbed, movedNs, longestGapMs)) return true;
      const mayBeLong = holdsJobLock(testbed) || isInProgress || (missing ?? 0) > 0;
      return idleMs > (mayBeLong ? JOB_TIMEOUT_MS : NO_PROGRESS_TIMEOUT_MS);
    },
    Number.POSITIVE_INFINITY,
    250,
  );
  if (isRefused()) return false;
  // A job may wait for a delayed retry, even without faults.
  if (testbed.timeControl && testbed.ledger().some(lacksEffect))
    await waitForLateJobs(testbed, testbed.timeControl, { healedNs: startedNs });
  return true;
}

function explainWhyNoJobRan({ plan, servers, workers, observation, recorder }: RealTestbed, depth: number): UsageError {
  const { effects, work } = plan;
  const lines = workers.lastLines();
  const heldBack =
    " The program printed nothing. Its output may be buffered, as is usual without a terminal. Flush each line (in Ruby: $stdout.sync = true).";
  const failed = listAnswers(recorder.events).flatMap(({ phase, detail }) => (phase === "fail" ? detail : []));
  const refused = observation.lastError();
  const away = servers.connected.has(0)
    ? []
    : listRoles(plan).filter((role) => !role.workers.some((one) => servers.connected.has(one)));
  const names = away.flatMap(({ name, workers }) => workers.map((worker) => formatWorkerName({ worker, role: name })));
  const absent =
    names.length > 0
      ? ` ${capitalizeFirstWord(names.join(" and "))} ${names.length === 1 ? "has" : "have"} not connected to Redis. If start-up takes longer, raise --start-within.`
      : "";
  function findHint(): string {
    if (failed.length > 0) return "";
    if (refused !== undefined) return ` The last Redis error: ${refused}`;
    if (!servers.node.owned || work.from === "program" || servesHttp(plan)) return "";
    if (depth > 0)
      return ` Jobs are waiting in Redis (${depth}), but no worker takes them. Check that the program uses this queue.`;
    return " No jobs are waiting in Redis: either the program processed them, or none were added.";
  }
  const withoutLines = effects?.in === "output" && failed.length === 0 ? heldBack : "";
  const output = lines.length > 0 ? quotedLines(lines) : withoutLines;
  const message = `${describeMissingEffects(plan)}${plan.roles ? absent : ""}${findHint()}${output}${quotedAnswers(failed)}`;
  return new UsageError(message, { code: "NO_EFFECTS" });
}

function describeMissingEffects({ effects, http }: RealTestbed["plan"]): string {
  switch (effects?.in) {
    case undefined:
      return http
        ? "No request to APP_URL succeeded."
        : "No worker wrote to Redis. Specify the output line that marks a finished job: --effect 'sent invoice (\\S+)'.";
    case "requests":
      return "No request reached the --effect-http endpoint. Its address is in EFFECTS_URL. If the program reads another variable, set it: --env 'NAME={effects}'.";
    case "calls":
      return `No call named a job at ${effects.place}, although the calls of the first jobs did.`;
    case "command":
      return `${effects.command} printed no new line that matches ${effects.pattern}. Each job must add a line that was not already there before this run.`;
    case "sql":
      return `${effects.query} returned no new row. Each job must add a row whose first column names the job.`;
    case "file":
      return existsSync(effects.path)
        ? `No line of ${effects.path} matched ${effects.pattern}.`
        : `There is no file ${effects.path}. Check that --effect-file is the file that the program writes.`;
    case "output":
      return `No line of the output matched ${effects.pattern}.`;
  }
}
