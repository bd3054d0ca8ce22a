// Runs test cases on real processes. For speed, the databases are reset between cases, and the service keeps running.
import { setTimeout as sleep } from "node:timers/promises";
import { UsageError } from "../../core/errors.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import { unlessAborted } from "../../core/waiting.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { NO_CRASH_PROPERTY } from "../../search/properties.ts";
import type { Checkpoint } from "../../service/data/data.ts";
import { formatStatus, type Outcome } from "../../service/data/outcome.ts";
import { Deployment, type DeploymentOptions } from "../../service/host/deployment.ts";
import { FixedPortError, RestartFailedError } from "../../service/host/processes.ts";
import type { LoadedScenario } from "../../service/scenario/load.ts";
import { DEFAULT_RUN_SETTINGS, type TestRunSettings } from "../../service/scenario/testbed.ts";
import { PAUSE, type ScenarioOutline, type Schedule, serializeTrial } from "../../service/scenario/trial.ts";
import { withLuaScriptTitles } from "../../traffic/timeline.ts";
import { playTrial } from "../play.ts";
import { describeDeadlock } from "../search/deadlock.ts";
import { FlakyRunError } from "../search/profiler.ts";
import {
  HangsPastLimitError,
  type ProcessControl,
  type Run,
  type ScenarioRunner,
  type ScenariosUnderTest,
  type ScheduleRunOptions,
} from "../search/runner.ts";

/** Supplies the requests or jobs to test, for example from a scenario file or from a recording of the user's tests. */
export interface ActionSource {
  /**
   * The default time to wait after a response for background work, such as a late write. `--background-within`
   * overrides it.
   */
  readonly backgroundWindowMs: number;
  /** The scenarios to search. May be empty until `setUp` has run. */
  readonly outlines: readonly ScenarioOutline[];
  /** Fields that most requests change, such as request logs, and that are therefore not compared. */
  readonly bookkeeping?: string[] | undefined;
  /** The limitations of these requests, for the report's "Not tested" list. */
  readonly leftOut?: readonly string[];
  /** Replaces an error of `setUp` with one that names its cause. */
  explainError?(deployment: Deployment, error: UsageError): UsageError;
  load(scenario: string | undefined): Promise<LoadedScenario>;
  /** Starts the service and runs the setup. Resolves with the checkpoint from which each scenario starts. */
  setUp(deployment: Deployment, scenario: string | undefined): Promise<Map<string, Checkpoint>>;
}

export interface RealProcessRunnerOptions extends Omit<DeploymentOptions, "backgroundWindowMs" | "onUnstubbedHost"> {
  seed: number;
  /** Whether to inject kills even if the service restarts slowly, because the user gave `--time` or named the fault. */
  killsSlowStarters: boolean;
  tell(sentence: string): void;
}

/**
 * Process kills are not tested if the service needs more CPU time than this to start, because each kill costs a
 * restart. `--time` overrides this.
 */
const SKIP_KILLS_IF_STARTUP_EXCEEDS_MS = 2_000;
const JUST_OVER_A_SECOND_MS = 1_050;
/** After the time limit, a request gets this long to respond, instead of the full response timeout. */
const HANG_AFTER_LIMIT_MS = 10_000;
const HANG_CHECK_EVERY_MS = 500;

interface RunningService {
  deployment: Deployment;
  checkpoints: Map<string, Checkpoint>;
  restoreCookies(): void;
  /**
   * The scenarios that were checked to still work after the service was restarted without rerunning the user's tests.
   * Undefined before such a restart.
   */
  verified?: Set<string>;
}

export class RealTimeRunner implements ScenarioRunner, ProcessControl {
  readonly concurrency = 1;
  readonly warm: ProcessControl = this;
  generation = 0;
  servers = 0;
  spentMs = 0;
  timeLimitMs = Number.POSITIVE_INFINITY;
  private readonly source: ActionSource;
  private readonly options: RealProcessRunnerOptions;
  private readonly backgroundWindowMs: number;
  private readonly unstubbedHosts = new Set<string>();
  private running: RunningService | undefined;
  /**
   * Each scenario's response status before any restart. A different status afterwards shows that the request needs
   * in-memory state.
   */
  private readonly usualStatuses = new Map<string, string>();
  /**
   * Whether the service can be restarted without rerunning the user's tests. False once it has needed in-memory state
   * from them, such as sessions.
   */
  private canSkipSetup = true;
  /** The hard-coded HTTP port of a service that ignores the PORT environment variable. */
  private fixedPort: number | undefined;
  private whyNoKills: string | undefined;

  constructor(source: ActionSource, options: RealProcessRunnerOptions) {
    this.source = source;
    this.options = options;

    this.backgroundWindowMs = options.plan.backgroundWithinMs ?? source.backgroundWindowMs;
  }

  get subject(): ScenariosUnderTest {
    const { guarantee, recoverWithinMs, assume } = this.options.plan;
    return { outlines: this.source.outlines, guarantee, recoverWithinMs, assume };
  }

  get canKill(): boolean {
    return this.whyNoKills === undefined;
  }

  get leftOut(): string[] {
    return [
      this.options.plan.http
        ? `background work more than ${formatMilliseconds(this.backgroundWindowMs)} after the response (--background-within)`
        : `what the job does after being idle for more than ${formatMilliseconds(this.backgroundWindowMs)} (--background-within)`,
      ...(this.fixedPort ? [`races between processes, because the service has the fixed port ${this.fixedPort}`] : []),
      ...(this.unstubbedHosts.size > 0
        ? [`calls to hosts without a stub, which were refused (${[...this.unstubbedHosts].join(", ")})`]
        : []),
    ];
  }

  get faultsLeftOut(): string[] {
    return [
      ...(this.whyNoKills ? [`kills, because ${this.whyNoKills}`] : []),
      "faults at reads, server restarts, late responses, and failures long after a fault (--virtual tests these for Node)",
    ];
  }

  /** Starts the servers and the service for a scenario (by default the first), unless they are already running. */
  async prepare(scenario?: string): Promise<void> {
    if (scenario !== undefined) await this.verifyAfterRestart(scenario);
    if (this.running && (scenario === undefined || this.running.checkpoints.has(scenario))) return;
    await this.stop();
    const { source, options, backgroundWindowMs, fixedPort } = this;
    const plan = fixedPort ? { ...options.plan, workers: 1 } : options.plan;
    const onUnstubbedHost = (host: string) => this.unstubbedHosts.add(host);
    const deployment = await Deployment.open(
      { ...options, plan, fixedPort, backgroundWindowMs, onUnstubbedHost },
      await source.load(scenario),
    );
    try {
      const checkpoints = await deployment.runUntilAborted(() => source.setUp(deployment, scenario));
      const jars = [deployment.player, ...deployment.playersByScenario.values()].map((player) => player.keepCookies());
      const restoreCookies = () => {
        for (const restore of jars) restore();
      };
      this.running = { deployment, checkpoints, restoreCookies };
    } catch (thrown) {
      const error = (thrown instanceof UsageError && source.explainError?.(deployment, thrown)) || thrown;
      await deployment.close();
      if (!(error instanceof FixedPortError) || fixedPort) throw error;
      this.fixedPort = error.port;
      options.tell(`${error.message} Holdfast assumes that this port is fixed, and starts only one process.`);
      return await this.prepare(scenario);
    }
    if (scenario !== undefined && !this.running.checkpoints.has(scenario))
      throw new FlakyRunError("was not sent again when the tests ran a second time");
    const { servers, startCpuMs } = deployment.processes;
    this.servers = servers.length;
    if (this.spentMs === 0 && startCpuMs > SKIP_KILLS_IF_STARTUP_EXCEEDS_MS && !options.killsSlowStarters)
      this.whyNoKills = `each restart takes ${formatMilliseconds(startCpuMs)} of CPU time (set --time to test kills anyway)`;
  }

  get hasSkippedSetup(): boolean {
    return this.running?.verified !== undefined;
  }

  async restart(): Promise<void> {
    const { running } = this;
    if (!running || !this.canSkipSetup || !this.source.outlines[0]?.recorded) return await this.stop();
    const { deployment } = running;
    const startMs = performance.now();
    try {
      await deployment.runUntilAborted(() => deployment.processes.restartAll());
      running.verified = new Set();
      this.generation += 1;
    } catch (error) {
      // The service did not restart, perhaps because its start command fails on the data that the tests left. Start
      // over with empty databases.
      if (!(error instanceof UsageError) || error.code === "OWN_SERVER") throw error;
      this.canSkipSetup = false;
      await this.stop();
    }
    this.spentMs += performance.now() - startMs;
  }

  /**
   * Checks that a recorded request gets the same status after a restart. If not, stops the service, so that the user's
   * tests run again and rebuild its state.
   */
  private async verifyAfterRestart(scenario: string): Promise<void> {
    const { verified, checkpoints } = this.running ?? {};
    const outline = this.source.outlines.find(({ name }) => name === scenario);
    if (!outline || !verified || verified.has(scenario) || !checkpoints?.has(scenario)) return;
    verified.add(scenario);
    const { outcome } = await this.play(
      { trial: { scenario, mode: "profiling", actions: outline.actions.slice(0, 1) }, faults: [] },
      DEFAULT_RUN_SETTINGS,
    );
    const [answer] = outcome?.answers ?? [];
    const usual = this.usualStatuses.get(scenario);
    if (answer && (answer.status === 429 || formatStatus(answer) === (usual ?? String(outline.recorded?.status))))
      return;
    if (usual !== undefined) this.canSkipSetup = false;
    await this.stop();
  }

  async stop(): Promise<void> {
    const { running } = this;
    this.running = undefined;
    if (running) this.generation += 1;
    await running?.deployment.close();
  }

  async staysSilent(ms: number): Promise<boolean> {
    if (!this.running) return false;
    const { deployment } = this.running;
    const startMs = performance.now();
    this.options.tell(
      `Several requests left inconsistent state after a fault. Waiting ${formatMilliseconds(ms)} to see if the service repairs any of them (shorten the wait with --recover-within).`,
    );
    const isSilent = await deployment.runUntilAborted(() => deployment.testbed.staysSilent(ms));
    this.spentMs += performance.now() - startMs;
    return isSilent;
  }

  awaitNextSecond(sinceMs: number): Promise<void> {
    return sleep(Math.max(0, sinceMs + JUST_OVER_A_SECOND_MS - Date.now()));
  }

  async play(schedule: Schedule, hints: TestRunSettings, options: ScheduleRunOptions = {}): Promise<Run> {
    await this.prepare(schedule.trial.scenario);
    const running = this.running!;
    const startMs = performance.now();
    if (options.isRepaired && options.repairWaitMs === undefined && !hints.waitsForLockExpiry)
      this.options.tell(
        `${schedule.trial.actions[0]} left inconsistent state after a fault. Waiting to see if the service repairs it (shorten the wait with --recover-within).`,
      );
    const { deployment } = running;
    const player = deployment.playersByScenario.get(schedule.trial.scenario) ?? deployment.player;
    const hang = new AbortController();
    const hangCheck = setInterval(() => {
      const isLate = this.spentMs + performance.now() - startMs >= this.timeLimitMs;
      if (isLate && player.longestWaitMs >= HANG_AFTER_LIMIT_MS)
        hang.abort(new HangsPastLimitError(schedule.trial.actions[0]));
    }, HANG_CHECK_EVERY_MS);
    try {
      const run = await deployment.runUntilAborted(() =>
        unlessAborted(hang.signal, this.playOn(running, schedule, hints, options)),
      );
      const [answer] = run.outcome?.answers ?? [];
      if (answer && answer.status !== 429 && !running.verified)
        this.usualStatuses.getOrInsertComputed(schedule.trial.scenario, () => formatStatus(answer));
      return { ...run, spentMs: performance.now() - startMs };
    } catch (error) {
      if (error instanceof HangsPastLimitError) await this.stop();
      if (!(error instanceof RestartFailedError) || schedule.faults.length === 0) throw error;
      this.whyNoKills = "the start command failed to restart the service";
      await this.stop();
      // The service cannot restart after a kill, so rerun without the fault. The fault is then reported as not tested.
      return await this.play({ ...schedule, faults: [] }, hints, options);
    } finally {
      clearInterval(hangCheck);
      this.spentMs += performance.now() - startMs;
    }
  }

  private async playOn(
    running: RunningService,
    schedule: Schedule,
    hints: TestRunSettings,
    { isForReport, isRepaired, repairWaitMs }: ScheduleRunOptions,
  ): Promise<Run> {
    const { deployment, checkpoints, restoreCookies } = running;
    const { testbed, traffic, processes, places } = deployment;
    const { trial, faults, variant } = schedule;
    const player = deployment.playersByScenario.get(trial.scenario) ?? deployment.player;
    testbed.shortWindowMs = hints.backgroundWindowMs;
    testbed.repairWaitMs = repairWaitMs;
    const unrestored = await testbed.reset(
      checkpoints.get(trial.scenario)!,
      isRepaired && (async () => isRepaired(await player.readOutcome([]))),
    );
    restoreCookies();
    // Skip comparing Redis keys in fault tests, which are those with `hints.probe` set, because a Redis counter may
    // legitimately count each retry.
    testbed.comparedKeys = trial.mode !== "idle" && hints.probe === undefined ? (hints.comparedKeys ?? []) : [];
    if (isForReport) await places.begin();
    processes.beginSchedule(variant);
    traffic.begin(
      faults,
      hints.idleKinds,
      trial.actions.flatMap((action) => hints.timings[action]?.polls ?? []),
    );
    traffic.isRecording = isForReport === true || trial.mode === "serial" || trial.mode === "consecutive-jobs";
    traffic.describesStatements = isForReport === true;
    const outcome = await playTrial(player, trial, hints);
    // Holdfast's own verification requests may have started background work. Wait for it, so that it cannot affect the
    // next test run.
    if (hints.probe !== undefined || outcome.tables.observe)
      await testbed.waitForBackgroundWork(hints.timings[hints.probe ?? ""]?.backgroundMs ?? 0);
    await processes.awaitAllUp();
    if (isForReport) await places.finish(traffic.log.commands, this.options.cwd);
    return {
      ...this.describeRun(deployment, schedule, outcome, isForReport),
      unrestored,
      routineKinds: [...traffic.routineKinds],
    };
  }

  private describeRun(
    { traffic, processes, testbed }: Deployment,
    { trial }: Schedule,
    outcome: Outcome,
    isForReport = false,
  ): Run {
    const { struck, commands, entries, requests } = traffic.log;
    const endMs = traffic.nowMs();
    const crashes = [...processes.crashes];
    // Report a crash as a bug if Holdfast only delayed commands, because the same interleaving can happen in production
    // without any fault.
    const hasCrashed =
      crashes.length > 0 && struck.every(({ name }) => name === PAUSE) && !outcome.hasStubFault && !outcome.redelivery;
    const gap = processes.pauseTimeout;
    const isRace = trial.mode === "interleaved" || trial.mode === "together";
    const message = `${isRace ? `When ${trial.actions.join(" and ")} overlapped, ` : ""}${crashes[0]}`;
    return {
      struck,
      endMs,
      situations: {},
      shape: 0,
      checked: [NO_CRASH_PROPERTY],
      ...(gap
        ? { gap }
        : hasCrashed
          ? { violation: redactSecretsIn({ property: NO_CRASH_PROPERTY, message, atMs: endMs }) }
          : { outcome }),
      crashes: hasCrashed ? [] : crashes,
      deadlock: describeDeadlock(entries),
      commands: testbed.duringPause ?? [...commands],
      stored: {
        seed: this.options.seed,
        trial: serializeTrial(trial),
        faults: struck,
        bookkeeping: this.source.bookkeeping,
      },
      timeline: isForReport
        ? {
            entries: entries.map((entry) => ({ ...entry, text: withLuaScriptTitles(entry.text) })),
            faults: requests.listFaults(),
            hashes: [],
            order: [],
            starts: 0,
          }
        : undefined,
    };
  }
}
