import { join } from "node:path";
import { UsageError } from "../../core/errors.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import { runCheckCommand } from "../../service/host/user-checks.ts";
import { findTimetable } from "../../service/plan.ts";
import { outputFile, quotedLines, type Shell } from "../../service/shell.ts";
import { Ticker } from "../../service/ticker.ts";
import { firstBatchEvents } from "../infer/job-names.ts";
import type { BaselineFacts } from "../infer/profile.ts";
import { isMissing, isRepeated } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import { MAX_DIAGNOSED_JOBS } from "../record/read-record.ts";
import { moveToFirstTick, TickRunner } from "./moved-ticks.ts";
import type { RealTestbed, RoundSpec } from "./real-testbed.ts";
import { type RoundOptions, RoundResources } from "./round-resources.ts";
import { rejectIfNeverConnected, untilStarted } from "./start.ts";
import { findStartDelayMs } from "./ticks.ts";

interface PlayedRound {
  again: RoundSpec | undefined;
  facts: BaselineFacts;
}

/** What a round has learned so far. It is filled in step by step, because an interrupted round is still judged. */
interface RoundProgress {
  started: Pick<BaselineFacts, "eagerWorkers" | "listeners">;
  played: Awaited<ReturnType<RoundSpec["play"]>>;
  /** The jobs in the baseline's first batch that had no effect. */
  baselineUndone: string[];
}

/** The grace period for workers whose shutdown is not under test. */
const CLEANUP_GRACE_MS = 1_000;
const MAX_LOST_JOBS = 1_000;

/**
 * Runs one round, and writes its events to a journal file. It starts new workers on an empty Redis, runs the trial and
 * the user's check, stops the workers, and records the commands of failed jobs.
 * @throws UsageError if the program cannot be tested
 */
export async function playRound(options: RoundOptions, step: RoundSpec): Promise<PlayedRound> {
  const { plan, profile, servers } = options;
  await servers.empty();
  // Reset the fake clock to real time, unless there is a PostgreSQL: its rows survive the round, and their timestamps
  // must not lie in the future.
  if (!servers.postgres && !findTimetable(plan)) servers.clock?.set(Date.now());
  const resources = new RoundResources(options, step);
  try {
    const observation = await resources.observe();
    const tickClock = findTimetable(plan) && servers.clock?.isMoved ? servers.clock : undefined;
    const leadMs = tickClock ? moveToFirstTick(plan, tickClock, profile?.ticks) : 0;
    if (!tickClock) await sleepUnlessAborted(findStartDelayMs(plan), resources.signal);
    const testbed = resources.startTestbed(observation);
    const progress: RoundProgress = {
      started: { eagerWorkers: [], listeners: [] },
      played: { isHealthy: false },
      baselineUndone: [],
    };

    testbed.show("starting the workers");
    await runUnlessBroken(testbed, async () => {
      const startedMs = performance.now();
      if (tickClock) testbed.movedTicks = new TickRunner(testbed, tickClock, { ...profile?.ticks, leadMs });
      else progress.started = await untilStarted(testbed, resources.ports);
      testbed.expected.startupMs = performance.now() - startedMs;
      await options.outside.serveLocalPorts();
      startLoad(testbed, resources);
      await runTrial(testbed, resources, progress);
    });

    testbed.show("ending");
    resources.over.abort();
    return await finishRound(testbed, progress, options.signal.aborted);
  } finally {
    await resources.close();
  }
}

/** Runs the round's work, and rejects as soon as a worker, a server or the load cannot go on. */
async function runUnlessBroken(testbed: RealTestbed, play: () => Promise<void>): Promise<void> {
  const { workers, servers, observation, load, signal } = testbed;
  const broken = Promise.race([
    workers.broken,
    servers.broken,
    observation.broken,
    load.broken,
    rejectIfNeverConnected(testbed),
  ]);
  broken.catch(() => {});
  // Ignore the error from an interruption, so that the events recorded so far are still judged.
  await Promise.race([broken, unlessAborted(signal, play())]).catch((error: unknown) => {
    if (!signal.aborted) throw error;
  });
}

function startLoad(testbed: RealTestbed, resources: RoundResources): void {
  const { plan, observation, recorder, journal } = testbed;
  observation.startAdding();
  const timetable = findTimetable(plan);
  testbed.ticker = testbed.movedTicks?.ticker ?? (timetable && new Ticker(timetable, recorder));
  // Ignore the rejection with which the tick timer stops at the end of the round.
  testbed.ticker?.run(testbed.clock.sleep).catch(() => {});
  testbed.loadStartNs = journal.now();
  recorder.mark("load-start", { output: resources.listLogs() });
}

async function runTrial(testbed: RealTestbed, resources: RoundResources, progress: RoundProgress): Promise<void> {
  const { plan, profile, servers, observation, recorder } = testbed;
  const { options, step, shell } = resources;
  recorder.mark("step", { name: step.name });
  testbed.show("working");
  progress.played = await step.play(testbed);
  recorder.mark("healed", {});
  await observation.effects.caughtUp();
  await observation.recordRemains();
  recorder.mark("drained", { givenUp: await servers.stored.givenUp().catch(() => []) });
  if (plan.check !== undefined)
    await options.runSequentially(() =>
      runUserCheck(plan.check!, testbed, { ...options, shell, log: resources.logOf("check") }),
    );
  if (!profile && plan.work.from === "command") progress.baselineUndone = observation.undone();
  await step.afterwards?.(testbed);
}

/** Stops the workers, records the evidence on failed jobs, and returns what the round has shown about the program. */
async function finishRound(
  testbed: RealTestbed,
  { started, played, baselineUndone }: RoundProgress,
  wasInterrupted: boolean,
): Promise<PlayedRound> {
  const { servers, observation } = testbed;
  const ignoresSigterm = await endWorkers(testbed, played.isHealthy && !wasInterrupted);
  const producerUsesRedis = observation.producedNs() > 0;
  recordFailedJobs(testbed, baselineUndone);
  const facts = {
    ...started,
    idleKinds: observation.idleKinds,
    periodicCommands: observation.periodicCommands.measurePeriods(),
    producerUsesRedis,
    ticks: testbed.movedTicks?.tickProfile,
    ignoresSigterm,
    usesOnlyPostgres: servers.connected.size === 0 && servers.isPostgresUsed,
    isProducerProxied: servers.connected.has(0),
  };
  return { again: played.again, facts };
}

/**
 * Stops the workers, and resolves with true if one exceeded its grace period. Workers that are stuck, or known to
 * ignore SIGTERM, get only a short one.
 */
async function endWorkers({ workers, profile, observation }: RealTestbed, areHealthy: boolean): Promise<boolean> {
  let isInTime = true;
  if (areHealthy && !profile?.ignoresSigterm) isInTime = await workers.stop();
  else await workers.end(CLEANUP_GRACE_MS);
  await observation.caughtUp();
  return !isInTime;
}

/**
 * Records the commands of duplicated and lost jobs. If effects are only counted, lost jobs are identified from Redis
 * traffic.
 * @param baselineUndone the jobs in the baseline's first batch that had no effect
 */
function recordFailedJobs({ plan, profile, recorder, observation }: RealTestbed, baselineUndone: string[]): void {
  const { units } = readJobs(plan, firstBatchEvents(recorder.events), { names: profile?.names });
  const wrong = units.filter((unit) => isMissing(unit) || isRepeated(unit));
  const named = wrong.flatMap(({ name }) => name ?? []);
  const undone = (named.length < wrong.length ? observation.undone() : baselineUndone).slice(0, MAX_LOST_JOBS);
  recorder.mark("copies-ended", { undone });
  observation.recordJobs([...named.slice(0, MAX_DIAGNOSED_JOBS), ...undone.slice(0, MAX_DIAGNOSED_JOBS)]);
}

/** Runs the user's `--check` command while the workers are still running, so that it can query them. */
async function runUserCheck(
  command: string,
  testbed: RealTestbed,
  at: { shell: Shell; folder: string; temporaryFolder: string; log: string },
) {
  testbed.signal.throwIfAborted();
  testbed.show("checking");
  const output = outputFile(join(at.folder, at.log));
  const { failure, wasEnded, lastLines } = await runCheckCommand(command, {
    shell: at.shell,
    folder: at.temporaryFolder,
    effects: testbed.recorder.formatEffects(),
    signal: testbed.signal,
    onLine: output.write,
  });
  await output.close();
  if (!testbed.profile && /code 12[67]$/.test(failure ?? ""))
    throw new UsageError(`--check ${command} cannot be run.${quotedLines(lastLines)}`, { code: "BAD_VALUE" });
  testbed.recorder.mark("check", { failure, wasEnded, lines: lastLines });
}
