import { setMaxListeners } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { TopologyName } from "../../contracts/fault.ts";
import type { FaultDetail } from "../../contracts/history.ts";
import { killUserPrograms, type Supervisor } from "../../core/supervisor/parent.ts";
import { type Journal, journalPath, openJournal } from "../../history/journal.ts";
import { listRedisDatabases } from "../../sandbox/servers/addresses.ts";
import { measureSlowdown } from "../../service/clock.ts";
import { makeEnvironment } from "../../service/environment.ts";
import type { ProcessInstruments } from "../../service/host/instruments.ts";
import { type Balancer, connectTo, startBalancer } from "../../service/http.ts";
import { createLoad, type Load } from "../../service/load.ts";
import { getsPort, listWorkers, roleOf, servesHttp } from "../../service/plan.ts";
import { connectToServers } from "../../service/queues/bullmq-queue.ts";
import { chooseJobOptions } from "../../service/queues/job-options.ts";
import { Activity } from "../../service/record/activity.ts";
import { ARM, Recorder } from "../../service/record/recorder.ts";
import { type Environment, outputFile, runCommand, type Shell } from "../../service/shell.ts";
import { startWorkers, type Workers } from "../../service/workers.ts";
import { readJobs } from "../record/ledger.ts";
import { createsOwnJobs } from "../trial/trial-testbed.ts";
import type { ObservationOptions } from "./command-tracker.ts";
import { makeExpectations } from "./expectations.ts";
import { createFaultTriggers } from "./fault-triggers.ts";
import { monitorCpuStalls } from "./machine.ts";
import { type Observation, observeRound } from "./observe-round.ts";
import type { ProducerThrottle } from "./producer-turns.ts";
import { makeRealClock, type RealTestbed, type RoundSpec } from "./real-testbed.ts";
import { hasConnected } from "./start.ts";
import { makeTimeControl } from "./time-control.ts";

export interface RoundOptions
  extends Pick<
    ObservationOptions,
    | "plan"
    | "round"
    | "servers"
    | "startedAtMonotonicNs"
    | "profiler"
    | "profile"
    | "nameOfScript"
    | "database"
    | "outside"
  > {
  topology: TopologyName;
  /** A free port for each worker, if the program serves HTTP. */
  freePorts: readonly number[];
  /** The routes to the stubs and the hook of each worker. */
  instruments: readonly (ProcessInstruments | undefined)[];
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

const REQUEST_TIMEOUT_MS = { baseline: 60_000, least: 5_000 };

/**
 * Chooses the timeout for Holdfast's HTTP requests: long enough for the slowest job, and to observe a response that
 * misses `--answer-within`.
 */
function chooseRequestTimeoutMs({ plan, profile }: RoundOptions): number {
  if (!profile) return REQUEST_TIMEOUT_MS.baseline;
  return Math.max(3 * profile.paceMs, 2 * (plan.answerWithinMs ?? 0), REQUEST_TIMEOUT_MS.least);
}

/**
 * Opens and owns what one round needs: its journal, observers, workers and load. `close` ends whichever of them were
 * opened.
 */
export class RoundResources {
  readonly options: RoundOptions;
  readonly step: RoundSpec;
  /** Aborted when the round's trial has ended. */
  readonly over = new AbortController();
  /** Runs the user's producer and check commands. */
  readonly shell: Shell;
  /** The HTTP port of each worker. */
  readonly ports: readonly number[];
  readonly signal: AbortSignal;
  private readonly journal: Journal;
  private readonly activity: Activity;
  private readonly recorder: Recorder;
  private readonly producerOutput: ReturnType<typeof outputFile> | undefined;
  private readonly machine: ReturnType<typeof monitorCpuStalls>;
  private readonly moments: RealTestbed["moments"];
  private workers: Workers | undefined;
  private observation: Observation | undefined;
  private balancer: Balancer | undefined;
  private load: Load | undefined;
  private stopWatchingSentinels: (() => void) | undefined;

  constructor(options: RoundOptions, step: RoundSpec) {
    const { plan, round, profile, folder, supervisor, cwd, startedAtMonotonicNs } = options;
    const file = journalPath(folder, round, 0, "app");
    const journal = openJournal({ file, startedAtMonotonicNs, round, arm: ARM, worker: 0 });
    const activity = new Activity(journal.now, profile && new Set(profile.jobLocks.map(({ name }) => name)));
    this.options = options;
    this.step = step;
    this.journal = journal;
    this.activity = activity;
    this.recorder = new Recorder({
      plan,
      round,
      activity,
      now: journal.now,
      store: journal.record,
      quotesCrashes: true,
    });
    this.signal = AbortSignal.any([options.signal, this.over.signal]);
    // Lift the listener limit. Every fault and producer command listens to this signal, and Node warns above ten.
    setMaxListeners(0, this.signal);
    mkdirSync(join(folder, "output"), { recursive: true });
    this.producerOutput = "command" in plan.work ? outputFile(join(folder, this.logOf("start"))) : undefined;
    this.machine = monitorCpuStalls(journal, this.recorder, supervisor, () =>
      listWorkers(plan).map((worker) => ({
        pid: this.workers?.pidOf(worker),
        listServing: (sinceNs) => this.observation?.listServing(worker, sinceNs) ?? [],
      })),
    );
    const readEnv = (): Shell["env"] => this.programOf(0).env;
    this.shell = {
      supervisor,
      cwd,
      get env() {
        return readEnv();
      },
    };
    this.ports = listWorkers(plan).map((worker) => Number(this.programOf(worker).env.PORT));
    this.moments = createFaultTriggers({
      workers: () => this.workers?.all ?? [],
      currentJobState: async (worker) => {
        await this.observation?.caughtUp();
        return activity.currentJobState(worker);
      },
    });
  }

  /** Starts the load balancer, and the observers of effects, commands and failovers. */
  async observe(): Promise<Observation> {
    const { options, ports, shell, journal, recorder, activity, moments } = this;
    const { plan, servers } = options;
    const connect = (worker: number) =>
      this.workers?.isEnding(worker) === false ? connectTo(ports[worker - 1]!) : undefined;
    if (plan.http)
      this.balancer = await startBalancer({
        workers: plan.workers,
        connect,
        onAnswer: (answer) => recorder.noteAnswer(answer),
      });
    this.stopWatchingSentinels = await servers.topology.sentinelGroup?.onFailover(({ former }) =>
      recordFailover(journal, former),
    );
    this.observation = await observeRound({ ...options, shell, journal, recorder, activity, moments });
    return this.observation;
  }

  /** Starts the workers and the load generator, and returns the testbed through which a trial controls them. */
  startTestbed(observation: Observation): RealTestbed {
    const { options, step, signal, machine, journal, recorder, activity, moments } = this;
    const { plan, profile, servers, startedAtMonotonicNs } = options;
    this.workers = this.startWorkers(observation);
    this.load = this.createLoad(observation);
    const { workers, load } = this;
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
      catchUp: async () => void (await Promise.all([observation.effects.caughtUp(), observation.noteBlocked()])),
      isRunning: ({ worker, incarnation }) => incarnation === recorder.incarnationOf(worker),
      restartWorkers: workers.restart,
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
    return testbed;
  }

  /** The path of a process's log file, relative to the run's folder. */
  logOf(who: string): string {
    return join("output", `${this.step.name.replace(/\W+/g, "-").replace(/-$/, "")}-${who}.log`);
  }

  listLogs(): string[] {
    const { plan } = this.options;
    const commands = [...(this.producerOutput ? ["start"] : []), ...(plan.check ? ["check"] : [])];
    return [...listWorkers(plan).map((worker) => this.nameOf(worker)), ...commands].map((who) => this.logOf(who));
  }

  async close(): Promise<void> {
    this.over.abort();
    this.machine.stop();
    this.stopWatchingSentinels?.();
    await Promise.all([this.workers?.close(), this.load?.close(), this.balancer?.close()]);
    await Promise.all([this.observation?.close(), this.producerOutput?.close()]);
    // Kill any daemons that the workers left behind, or they would take the next round's jobs.
    killUserPrograms(this.options.supervisor);
    this.journal.close();
  }

  private nameOf(worker: number): string {
    return `${roleOf(this.options.plan, worker).name ?? "worker"}-${worker}`;
  }

  /** The command and environment of a worker. Worker 0 stands for the producer and the check. */
  private programOf(worker: number): { command: string[] } & Pick<ReturnType<typeof makeEnvironment>, "env" | "fill"> {
    const { options, step, observation, balancer } = this;
    const { plan, servers } = options;
    const instruments = options.outside.hasStubs || step.findsSourceLines ? options.instruments[worker] : undefined;
    const variables = {
      ...instruments?.variables,
      ...servers.variablesOf(worker),
      ...(observation?.effects.urlOf(worker) && { EFFECTS_URL: observation.effects.urlOf(worker) }),
      ...(plan.http && worker === 0 && { APP_URL: balancer?.url }),
      ...(getsPort(plan) && worker > 0 && { PORT: String(options.freePorts[worker - 1]) }),
    };
    const { env, fill } = makeEnvironment(plan, worker, variables, options.environment);
    const timed = servers.clock?.applyTo(env, step.clockBehindS?.(worker)) ?? env;
    const own = { ...timed, ...step.environmentOf?.(worker) };
    return { command: roleOf(plan, worker).command.map(fill), env: instruments?.addHook(own) ?? own, fill };
  }

  private startWorkers(observation: Observation): Workers {
    const { options, recorder, activity } = this;
    const { plan, profile, folder, supervisor, cwd } = options;
    return startWorkers({
      supervisor,
      recorder,
      cwd,
      workers: plan.workers,
      late: this.step.lateWorkers,
      programOf: (worker) => this.programOf(worker),
      logOf: (worker) => join(folder, this.logOf(this.nameOf(worker))),
      hasWorked: () =>
        profile !== undefined ||
        (hasConnected(options) && activity.workedNs() > 0) ||
        /^CROSSSLOT/.test(observation.lastError() ?? ""),
      onLine(worker, line) {
        options.onLine?.(worker, line);
        observation.readLine(worker, line);
      },
    });
  }

  private createLoad(observation: Observation): Load {
    const { options, recorder, signal, shell, balancer, producerOutput } = this;
    const { plan, round, profile, servers, cwd } = options;
    return createLoad({
      nextId: options.nextId,
      seed: plan.seed,
      isFaultFree: () => !profile,
      canRepeat: profile?.canRepeat ?? false,
      hasEffects: plan.effects !== undefined,
      recorder,
      signal,
      isClient: () => servesHttp(plan) && !(profile ? profile.producerUsesRedis : observation.producedNs() > 0),
      bullmq: {
        cwd,
        jobOptions: chooseJobOptions(plan, "timed"),
        databases: servers.topology.cluster || !servers.node.owned ? [] : listRedisDatabases(this.programOf(0).env),
        connect: (ioredis) => connectToServers(ioredis, servers),
      },
      work: "data" in plan.work ? { ...plan.work, data: this.programOf(0).fill(plan.work.data) } : plan.work,
      runProducer(command, signal) {
        const produce = () => runCommand(command, shell, { signal, onLine: producerOutput?.write });
        const batch = profile?.reusesNames ? profile.names.batch : undefined;
        return options.producers.run(
          round,
          signal,
          batch ? () => observation.effects.watchRerun(produce, batch) : produce,
        );
      },
      http: balancer && { balancer, timeoutMs: chooseRequestTimeoutMs(options) },
      producedNs: observation.producedNs,
    });
  }
}

/**
 * Records a failover that Sentinel started by itself, for example on a busy machine. It can lose writes, just like an
 * injected one.
 */
function recordFailover(journal: Journal, former: string): void {
  const effects = { server: "gone", takesKeys: "failover" } as const;
  const named = { id: `failover-${journal.now()}`, name: "sentinel-failover", target: former, params: {} };
  const detail: FaultDetail = { ...named, effects, action: "observed", plannedAtMs: null, lasts: false };
  journal.record({ op: "fault", phase: "info", outcome: "observed", detail: { ...detail } });
}
