import { setMaxListeners } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TopologyName } from "../../contracts/fault.ts";
import type { FaultDetail } from "../../contracts/history.ts";
import { UsageError } from "../../core/errors.ts";
import { endForeign, type Supervisor } from "../../core/supervisor/parent.ts";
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
import { beforeSecondBatch } from "../infer/job-names.ts";
import type { BaselineFacts } from "../infer/profile.ts";
import { isMissing, isRepeated } from "../judge/guarantee.ts";
import { readLedger } from "../record/ledger.ts";
import { MAX_DIAGNOSED_JOBS } from "../record/read-record.ts";
import { findsOwnWork } from "../trial/testbed.ts";
import { makeExpectations } from "./expectations.ts";
import { createFaultTriggers } from "./fault-triggers.ts";
import { watchMachine } from "./machine.ts";
import { MovedTicks, moveToFirstTick } from "./moved-ticks.ts";
import { type Observation, type ObservationOptions, observeRound } from "./observe-round.ts";
import type { ProducerTurns } from "./producer-turns.ts";
import { hasConnected, rejectIfNeverConnected, untilStarted } from "./start.ts";
import { makeRealTime, type RealTestbed, type Step } from "./testbed.ts";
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
  /** All jobs of a run have different numbers. */
  nextId(): number;
  /** Runs the checks of all rounds sequentially, because they may share scratch files. */
  runSequentially(check: () => Promise<void>): Promise<void>;
  producers: ProducerTurns;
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
  step: Step;
  activity: string;
  effects(): number;
  activeFaults(): readonly string[];
}

interface PlayedRound {
  again: Step | undefined;
  facts: BaselineFacts;
}

/** The grace period for workers whose shutdown is not under test. */
const CLEANUP_GRACE_MS = 1_000;
const CHECK_LIMIT_MS = 300_000;
const MAX_UNDONE = 1_000;
const REQUEST_TIMEOUT_MS = { baseline: 60_000, least: 5_000 };

/** How long a request of the run waits for its answer. After the baseline, that is long enough for the slowest job, and to see a late answer. */
function chooseRequestTimeoutMs({ plan, profile }: RoundOptions): number {
  if (!profile) return REQUEST_TIMEOUT_MS.baseline;
  return Math.max(3 * profile.paceMs, 2 * (plan.answerWithinMs ?? 0), REQUEST_TIMEOUT_MS.least);
}

/**
 * Plays one round. The journal has what happened.
 *
 * 1. New workers start on an empty Redis.
 * 2. The step is played, and the user's check runs.
 * 3. The workers are ended, and the commands of the jobs that went wrong are recorded.
 *
 * @throws UsageError if the program cannot be tested. The message says why.
 */
export async function playRound(options: RoundOptions, step: Step): Promise<PlayedRound> {
  const { plan, round, profile, folder, servers, supervisor, cwd, startedAtMonotonicNs } = options;
  await servers.empty();
  // Rows outlast a round, and must not lie in the future. Without them, a clock that has jumped can go back.
  if (!servers.postgres && !findTimetable(plan)) servers.clock?.set(Date.now());
  const file = journalPath(folder, round, 0, "app");
  const journal = openJournal({ file, startedAtMonotonicNs, round, arm: ARM, worker: 0 });
  const over = new AbortController();
  const signal = AbortSignal.any([options.signal, over.signal]);
  // Every fault and every command that adds a job listens, and Node warns of a leak from the eleventh listener on.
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
  const machine = watchMachine(journal, recorder, supervisor, () =>
    listWorkers(plan).map((worker) => ({
      pid: workers?.pidOf(worker),
      listServing: (sinceNs) => observation?.listServing(worker, sinceNs) ?? [],
    })),
  );
  // Each of these is closed at the end, if the round came far enough to open it.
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
      bullmq: { cwd, jobOptions: chooseJobOptions(plan), connect: (ioredis) => connectToServers(ioredis, servers) },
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
      clock: { ...makeRealTime(signal), stalledMs: machine.stalledMs, slowdown: measureSlowdown },
      recorder,
      activity,
      load,
      stored: servers.stored,
      ledger: () => readLedger(plan, recorder.events, { names: profile?.names }).units,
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

    if (!findsOwnWork(testbed)) testbed.timeControl = makeTimeControl(testbed);
    testbed.show("starting the workers");
    const broken = Promise.race([
      workers.broken,
      servers.broken,
      seen.broken,
      load.broken,
      rejectIfNeverConnected(testbed),
    ]);
    broken.catch(() => {});
    let played: Awaited<ReturnType<Step["play"]>> = { isHealthy: false };
    let started: Pick<BaselineFacts, "eagerWorkers" | "listeners"> = { eagerWorkers: [], listeners: [] };
    let baselineUndone: string[] = [];
    const play = async () => {
      const startedMs = performance.now();
      if (tickClock) testbed.movedTicks = new MovedTicks(testbed, tickClock, { ...profile?.ticks, leadMs });
      else started = await untilStarted(testbed, ports);
      expected.startupMs = performance.now() - startedMs;
      seen.startAdding();
      const timetable = findTimetable(plan);
      testbed.ticker = testbed.movedTicks?.ticker ?? (timetable && new Ticker(timetable, recorder));
      // The ticker ends by rejecting when the round is over.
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
        await options.runSequentially(() => check(plan.check!, testbed, { ...options, shell, log: logOf("check") }));
      if (!profile && plan.work.from === "command") baselineUndone = seen.undone();
      await step.afterwards?.(testbed);
    };
    // If the run is interrupted, what it has recorded until now counts.
    await Promise.race([broken, unlessAborted(signal, play())]).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });

    testbed.show("ending");
    over.abort();
    const ignoresSigterm = await endWorkers(testbed, played.isHealthy && !options.signal.aborted);
    const producerUsesRedis = seen.producedNs() > 0;
    recordWrongJobs(testbed, baselineUndone);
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
    // A daemon of this round would take jobs of the next.
    endForeign(supervisor);
    journal.close();
  }
}

/**
 * Resolves with true if a worker outlasted its grace. Waiting that long would show nothing new if the workers are stuck, or if those of the
 * baseline have ignored SIGTERM already.
 */
async function endWorkers({ workers, profile, observation }: RealTestbed, areHealthy: boolean): Promise<boolean> {
  let isInTime = true;
  if (areHealthy && !profile?.ignoresSigterm) isInTime = await workers.stop();
  else await workers.end(CLEANUP_GRACE_MS);
  await observation.caughtUp();
  return !isInTime;
}

/**
 * Records the commands of the jobs that were done twice or never. Where effects are only counted, a lost job has no name in the ledger, and
 * only its traces in Redis give one.
 * @param baselineUndone the jobs of the baseline's first batch that had no effect, which no ledger can show
 */
function recordWrongJobs({ plan, profile, recorder, observation }: RealTestbed, baselineUndone: string[]): void {
  const { units } = readLedger(plan, beforeSecondBatch(recorder.events), { names: profile?.names });
  const wrong = units.filter((unit) => isMissing(unit) || isRepeated(unit));
  const named = wrong.flatMap(({ name }) => name ?? []);
  const undone = (named.length < wrong.length ? observation.undone() : baselineUndone).slice(0, MAX_UNDONE);
  recorder.mark("copies-ended", { undone });
  observation.recordJobs([...named.slice(0, MAX_DIAGNOSED_JOBS), ...undone.slice(0, MAX_DIAGNOSED_JOBS)]);
}

/** Sentinels also promote a replica when a busy machine lets the primary wait. Such a failover loses writes, too. */
function recordFailover(journal: Journal, former: string): void {
  const effects = { server: "gone", takesKeys: "failover" } as const;
  const named = { id: `failover-${journal.now()}`, name: "sentinel-failover", target: former, params: {} };
  const detail: FaultDetail = { ...named, effects, action: "observed", plannedAtMs: null, lasts: false };
  journal.record({ op: "fault", phase: "info", outcome: "observed", detail: { ...detail } });
}

/** Runs the user's check. The workers still run, so that it can ask them. */
async function check(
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
  const signal = AbortSignal.any([testbed.signal, AbortSignal.timeout(CHECK_LIMIT_MS)]);
  const { failure, wasEnded, lastLines } = await runCommand(command, shell, { signal, onLine: output.write });
  await output.close();
  if (!testbed.profile && /code 12[67]$/.test(failure ?? ""))
    throw new UsageError(`--check ${command} cannot be run.${quotedLines(lastLines)}`, { code: "BAD_VALUE" });
  testbed.recorder.mark("check", { failure, wasEnded, lines: lastLines });
}
