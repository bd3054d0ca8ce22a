import { setMaxListeners } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TopologyName } from "../../contracts/fault.ts";
import type { FaultDetail } from "../../contracts/history.ts";
import { UsageError } from "../../core/errors.ts";
import { listRedisDatabases } from "../../core/own-servers/addresses.ts";
import { killUserPrograms, type Supervisor } from "../../core/supervisor/parent.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import { type Journal, journalPath, openJournal } from "../../history/journal.ts";
import { connectToServers } from "../../program/bullmq-queue.ts";
import { measureSlowdown } from "../../program/clock.ts";
import { makeEnvironment } from "../../program/environment.ts";
import { type Balancer, connectTo, startBalancer } from "../../program/http.ts";
import { chooseJobOptions } from "../../program/job-options.ts";
import { createLoad, type Load } from "../../program/load.ts";
import { findTimetable, getsPort, listWorkers, roleOf, servesHttp } from "../../program/plan.ts";
import { Activity } from "../../program/record/activity.ts";
import { ARM, Recorder } from "../../program/record/recorder.ts";
import { type Environment, outputFile, quotedLines, runCommand, type Shell } from "../../program/shell.ts";
import { Ticker } from "../../program/ticker.ts";
import { startWorkers, type Workers } from "../../program/workers.ts";
import { firstBatchEvents } from "../infer/job-names.ts";
import type { BaselineFacts } from "../infer/profile.ts";
import { isMissing, isRepeated } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import { MAX_DIAGNOSED_JOBS } from "../record/read-record.ts";
import { createsOwnJobs } from "../trial/testbed.ts";
import { makeExpectations } from "./expectations.ts";
import { createFaultTriggers } from "./fault-triggers.ts";
import { monitorCpuStalls } from "./machine.ts";
import { moveToFirstTick, TickRunner } from "./moved-ticks.ts";
import { type Observation, type ObservationOptions, observeRound } from "./observe-round.ts";
import type { ProducerThrottle } from "./producer-turns.ts";
import { hasConnected, rejectIfNeverConnected, untilStarted } from "./start.ts";
import { makeRealClock, type RealTestbed, type RoundSpec } from "./testbed.ts";
import { findStartDelayMs } from "./ticks.ts";
import { makeTimeControl } from "./time-control.ts";

export interface RoundOptions
  extends Pick<
    ObservationOptions,
    "plan" | "round" | "servers" | "startedAtMonotonicNs" | "profiler" | "profile" | "nameOfScript" | "database"
  > {
  topology: TopologyName;
  /** A free port for each worker, if the program serves HTTP. */
  freePorts: readonly number[];
  /** Returns a job id that is unique within the run. */
  nextId(): number;
  /** Runs the `--check` commands of all rounds sequentially, because they may share scratch files. */
  runSequentially(check: () => Promise<void>): Promise<void>;
  producers: ProducerThrottle;
  supervisor: Supervisor;
  folder: string;
  temporaryFolder: string;
  cwd: string;
  environment: Environment;
  onLine?: ((worker: number, line: string) => void) | undefined;
  onPhase(phase: RoundPhase): void;
  signal: AbortSignal;
}

export interface RoundPhase {
  step: RoundSpec;
  activity: string;
  effects(): number;
  activeFaults(): readonly string[];
}

interface PlayedRound {
  again: RoundSpec | undefined;
  facts: BaselineFacts;
}

/** The grace period for workers whose shutdown is not under test. */
const CLEANUP_GRACE_MS = 1_000;
const CHECK_TIMEOUT_MS = 300_000;
const MAX_LOST_JOBS = 1_000;
const REQUEST_TIMEOUT_MS = { baseline: 60_000, least: 5_000 };

/** Chooses the timeout for Holdfast's HTTP requests: long enough for the slowest job, and to observe a response that misses `--answer-within`. */
function chooseRequestTimeoutMs({ plan, profile }: RoundOptions): number {
  if (!profile) return REQUEST_TIMEOUT_MS.baseline;
  return Math.max(3 * profile.paceMs, 2 * (plan.answerWithinMs ?? 0), REQUEST_TIMEOUT_MS.least);
}

/**
 * Runs one round, and writes its events to a journal file. It starts new workers on an empty Redis, runs the trial and the user's check, stops
 * the workers, and records the commands of failed jobs.
 * @throws UsageError if the program cannot be tested
 */
export async function playRound(options: RoundOptions, step: RoundSpec): Promise<PlayedRound> {
  const { plan, round, profile, folder, servers, supervisor, cwd, startedAtMonotonicNs } = options;
  await servers.empty();
  // Reset the fake clock to real time, unless there is a PostgreSQL: its rows survive the round, and their timestamps must not lie in the future.
  if (!servers.postgres && !findTimetable(plan)) servers.clock?.set(Date.now());
  const file = journalPath(folder, round, 0, "app");
  const journal = openJournal({ file, startedAtMonotonicNs, round, arm: ARM, worker: 0 });
  const over = new AbortController();
  const signal = AbortSignal.any([options.signal, over.signal]);
  // Lift the listener limit. Every fault and producer command listens to this signal, and Node warns above ten.
  setMaxListeners(0, signal);
  const activity = new Activity(journal.now, profile && new Set(profile.jobLocks.map(({ name }) => name)));
  const recorder = new Recorder({
    plan,
    round,
    activity,
    now: journal.now,
    store: journal.record,
    quotesCrashes: true,
  });
  mkdirSync(join(folder, "output"), { recursive: true });
  const logOf = (who: string) => join("output", `${step.name.replace(/\W+/g, "-").replace(/-$/, "")}-${who}.log`);
  const nameOf = (worker: number) => `${roleOf(plan, worker).name ?? "worker"}-${worker}`;
  const producerOutput = "command" in plan.work ? outputFile(join(folder, logOf("start"))) : undefined;
  const machine = monitorCpuStalls(journal, recorder, supervisor, () =>
    listWorkers(plan).map((worker) => ({
      pid: workers?.pidOf(worker),
      listServing: (sinceNs) => observation?.listServing(worker, sinceNs) ?? [],
    })),
  );
  // These resources are declared here so that `finally` can close whichever of them were opened.
  let workers: Workers | undefined;
  let observation: Observation | undefined;
  let balancer: Balancer | undefined;
  let load: Load | undefined;
  let stopWatchingSentinels: (() => void) | undefined;

  const variablesOf = (worker: number) => ({
    ...servers.variablesOf(worker),
    ...(observation?.effects.urlOf(worker) && { EFFECTS_URL: observation.effects.urlOf(worker) }),
    ...(plan.http && worker === 0 && { APP_URL: balancer?.url }),
    ...(getsPort(plan) && worker > 0 && { PORT: String(options.freePorts[worker - 1]) }),
  });
  const programOf = (worker: number) => {
    const { env, fill } = makeEnvironment(plan, worker, variablesOf(worker), options.environment);
    const timed = servers.clock?.applyTo(env, step.clockBehindS?.(worker)) ?? env;
    return {
      command: roleOf(plan, worker).command.map(fill),
      env: { ...timed, ...step.environmentOf?.(worker) },
      fill,
    };
  };
  const shell: Shell = {
    supervisor,
    cwd,
    get env() {
      return programOf(0).env;
    },
  };
  const ports = listWorkers(plan).map((worker) => Number(programOf(worker).env.PORT));
  const moments = createFaultTriggers({
    workers: () => workers?.all ?? [],
    async currentJobState(worker) {
      await observation?.caughtUp();
      return activity.currentJobState(worker);
    },
  });
  try {
    const connect = (worker: number) =>
      workers?.isEnding(worker) === false ? connectTo(ports[worker - 1]!) : undefined;
    if (plan.http)
      balancer = await startBalancer({
        workers: plan.workers,
        connect,
        onAnswer: (answer) => recorder.noteAnswer(answer),
      });
    stopWatchingSentinels = await servers.topology.sentinelGroup?.onFailover(({ former }) =>
      recordFailover(journal, former),
    );
    const seen = await observeRound({ ...options, shell, journal, recorder, activity, moments });
    observation = seen;
    const tickClock = findTimetable(plan) && servers.clock?.isMoved ? servers.clock : undefined;
    const leadMs = tickClock ? moveToFirstTick(plan, tickClock, profile?.ticks) : 0;
    if (!tickClock) await sleepUnlessAborted(findStartDelayMs(plan), signal);
    const running = startWorkers({
      supervisor,
      recorder,
      cwd,
      workers: plan.workers,
      programOf,
      logOf: (worker) => join(folder, logOf(nameOf(worker))),
      hasWorked: () =>
        round > 1 || (hasConnected(options) && activity.workedNs() > 0) || /^CROSSSLOT/.test(seen.lastError() ?? ""),
      onLine(worker, line) {
        options.onLine?.(worker, line);
        seen.readLine(worker, line);
      },
    });
    workers = running;
    load = createLoad({
      nextId: options.nextId,
      seed: plan.seed,
      isFaultFree: () => !profile,
      canRepeat: profile?.canRepeat ?? false,
      hasEffects: plan.effects !== undefined,
      recorder,
      signal,
      isClient: () => servesHttp(plan) && !(profile ? profile.producerUsesRedis : seen.producedNs() > 0),
      bullmq: {
        cwd,
        jobOptions: chooseJobOptions(plan),
        databases: servers.topology.cluster || !servers.node.owned ? [] : listRedisDatabases(programOf(0).env),
        connect: (ioredis) => connectToServers(ioredis, servers),
      },
      work: "data" in plan.work ? { ...plan.work, data: programOf(0).fill(plan.work.data) } : plan.work,
      runProducer: (command, signal) =>
        options.producers.run(round, signal, () =>
          runCommand(command, shell, { signal, onLine: producerOutput?.write }),
        ),
      http: balancer && { balancer, timeoutMs: chooseRequestTimeoutMs(options) },
      producedNs: seen.producedNs,
    });
    const expected = makeExpectations(plan, profile, servers);
    const testbed: RealTestbed = {
      plan,
      expected,
      clock: { ...makeRealClock(signal), stalledMs: machine.stalledMs, slowdown: measureSlowdown },
      recorder,
      activity,
      load,
      stored: servers.stored,
      ledger: () => readJobs(plan, recorder.events, { names: profile?.names }).units,
      catchUp: async () => void (await Promise.all([seen.effects.caughtUp(), seen.noteBlocked()])),
      isRunning: ({ worker, incarnation }) => incarnation === recorder.incarnationOf(worker),
      restartWorkers: running.restart,
      show(doing) {
        const activeFaults = () => testbed.faults.flatMap((active) => active());
        options.onPhase({ step, activity: doing, effects: () => activity.done.size, activeFaults });
      },
      profile,
      topology: options.topology,
      servers,
      workers,
      observation,
      moments,
      journal,
      startedAtMonotonicNs,
      loadStartNs: 0,
      faults: [],
      signal,
    };

    if (!createsOwnJobs(testbed)) testbed.timeControl = makeTimeControl(testbed);
    testbed.show("starting the workers");
    const broken = Promise.race([
      workers.broken,
      servers.broken,
      seen.broken,
      load.broken,
      rejectIfNeverConnected(testbed),
    ]);
    broken.catch(() => {});
    let played: Awaited<ReturnType<RoundSpec["play"]>> = { isHealthy: false };
    let started: Pick<BaselineFacts, "eagerWorkers" | "listeners"> = { eagerWorkers: [], listeners: [] };
    let baselineUndone: string[] = [];
    const play = async () => {
      const startedMs = performance.now();
      if (tickClock) testbed.movedTicks = new TickRunner(testbed, tickClock, { ...profile?.ticks, leadMs });
      else started = await untilStarted(testbed, ports);
      expected.startupMs = performance.now() - startedMs;
      seen.startAdding();
      const timetable = findTimetable(plan);
      testbed.ticker = testbed.movedTicks?.ticker ?? (timetable && new Ticker(timetable, recorder));
      // Ignore the rejection with which the tick timer stops at the end of the round.
      testbed.ticker?.run(testbed.clock.sleep).catch(() => {});
      testbed.loadStartNs = journal.now();
      const commands = [...(producerOutput ? ["start"] : []), ...(plan.check ? ["check"] : [])];
      recorder.mark("load-start", { output: [...listWorkers(plan).map(nameOf), ...commands].map(logOf) });
      recorder.mark("step", { name: step.name });
      testbed.show("working");
      played = await step.play(testbed);
      recorder.mark("healed", {});
      await seen.effects.caughtUp();
      await seen.recordRemains();
      recorder.mark("drained", { givenUp: await servers.stored.givenUp().catch(() => []) });
      if (plan.check !== undefined)
        await options.runSequentially(() =>
          runUserCheck(plan.check!, testbed, { ...options, shell, log: logOf("check") }),
        );
      if (!profile && plan.work.from === "command") baselineUndone = seen.undone();
      await step.afterwards?.(testbed);
    };
    // Ignore the error from an interruption, so that the events recorded so far are still judged.
    await Promise.race([broken, unlessAborted(signal, play())]).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });

    testbed.show("ending");
    over.abort();
    const ignoresSigterm = await endWorkers(testbed, played.isHealthy && !options.signal.aborted);
    const producerUsesRedis = seen.producedNs() > 0;
    recordFailedJobs(testbed, baselineUndone);
    const facts = {
      ...started,
      idleKinds: seen.idleKinds,
      periodicCommands: seen.periodicCommands.measurePeriods(),
      producerUsesRedis,
      ticks: testbed.movedTicks?.tickProfile,
      ignoresSigterm,
      usesOnlyPostgres: servers.connected.size === 0 && servers.isPostgresUsed,
      isProducerProxied: servers.connected.has(0),
    };
    return { again: played.again, facts };
  } finally {
    over.abort();
    machine.stop();
    stopWatchingSentinels?.();
    await Promise.all([workers?.close(), load?.close(), balancer?.close()]);
    await Promise.all([observation?.close(), producerOutput?.close()]);
    // Kill any daemons that the workers left behind, or they would take the next round's jobs.
    killUserPrograms(supervisor);
    journal.close();
  }
}

/** Stops the workers, and resolves with true if one exceeded its grace period. Workers that are stuck, or known to ignore SIGTERM, get only a short one. */
async function endWorkers({ workers, profile, observation }: RealTestbed, areHealthy: boolean): Promise<boolean> {
  let isInTime = true;
  if (areHealthy && !profile?.ignoresSigterm) isInTime = await workers.stop();
  else await workers.end(CLEANUP_GRACE_MS);
  await observation.caughtUp();
  return !isInTime;
}

/**
 * Records the commands of duplicated and lost jobs. If effects are only counted, lost jobs are identified from Redis traffic.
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

/** Records a failover that Sentinel started by itself, for example on a busy machine. It can lose writes, just like an injected one. */
function recordFailover(journal: Journal, former: string): void {
  const effects = { server: "gone", takesKeys: "failover" } as const;
  const named = { id: `failover-${journal.now()}`, name: "sentinel-failover", target: former, params: {} };
  const detail: FaultDetail = { ...named, effects, action: "observed", plannedAtMs: null, lasts: false };
  journal.record({ op: "fault", phase: "info", outcome: "observed", detail: { ...detail } });
}

/** Runs the user's `--check` command while the workers are still running, so that it can query them. */
async function runUserCheck(
  command: string,
  testbed: RealTestbed,
  at: { shell: Shell; folder: string; temporaryFolder: string; log: string },
) {
  testbed.signal.throwIfAborted();
  testbed.show("checking");
  const file = join(at.temporaryFolder, "effects.ndjson");
  writeFileSync(file, testbed.recorder.formatEffects());
  const output = outputFile(join(at.folder, at.log));
  const shell = { ...at.shell, env: { ...at.shell.env, EFFECTS_FILE: file } };
  const signal = AbortSignal.any([testbed.signal, AbortSignal.timeout(CHECK_TIMEOUT_MS)]);
  const { failure, wasEnded, lastLines } = await runCommand(command, shell, { signal, onLine: output.write });
  await output.close();
  if (!testbed.profile && /code 12[67]$/.test(failure ?? ""))
    throw new UsageError(`--check ${command} cannot be run.${quotedLines(lastLines)}`, { code: "BAD_VALUE" });
  testbed.recorder.mark("check", { failure, wasEnded, lines: lastLines });
}
