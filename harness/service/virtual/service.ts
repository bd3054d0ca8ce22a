import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Sim } from "../../contracts/simulation.ts";
import { withRealFileSystem } from "../../core/disk.ts";
import { UsageError } from "../../core/errors.ts";
import { MAIN_DATABASE, SUPERUSER } from "../../postgres/address.ts";
import { listRedisDatabases } from "../../sandbox/servers/addresses.ts";
import { findUserServerAddresses, redirectAddressesToTestServers } from "../../sandbox/servers/own-servers.ts";
import type { CommandLine } from "../../simulation/redis/model.ts";
import type { Actor } from "../../simulation/scene/actor.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import { Loader } from "../../simulation/scene/loader.ts";
import { listVariables, spawn } from "../../simulation/scene/sim.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import { warning } from "../../verdict/warnings.ts";
import { requireHarmless } from "../assumptions.ts";
import { type Clock, waitUntil } from "../clock.ts";
import type { Database } from "../effect-lists.ts";
import { type EffectObserver, watchEffects } from "../effects.ts";
import { makeEnvironment } from "../environment.ts";
import { type Balancer, connectTo, startBalancer } from "../http.ts";
import { createLoad, type Load } from "../load.ts";
import { type AppPlan, listCommands, listRoles, servesHttp } from "../plan.ts";
import { LINE_END, plainLine } from "../program.ts";
import { SENDS_ONCE } from "../queues/bullmq-queue.ts";
import { chooseJobOptions } from "../queues/job-options.ts";
import { Activity } from "../record/activity.ts";
import { Recorder } from "../record/recorder.ts";
import { type CommandEnd, type Environment, keepLine, quotable } from "../shell.ts";
import { STOP_GRACE_MS } from "../stops.ts";
import type { Ticker } from "../ticker.ts";
import type { Inventory } from "./inventory.ts";
import { type NodeCommand, readNodeCommand } from "./node-command.ts";

export const START_WITHIN_MS = 30_000;
const REQUEST_TIMEOUT_MS = 5_000;
const CHECK_LIMIT_MS = 120_000;
/** The run reads the rows of `--effect-sql` by this name, so that its statements stay out of the timeline. */
const DATABASE_HOST = "holdfast-database";
/** Statements that follow each other within this time are read as one change. */
const CHANGE_MS = 5;

const RESTARTED = "A worker exited with code 0, and was restarted. Make sure that your supervisor also restarts it.";

const commands = new Map<string, NodeCommand>();

/** The user's program in a simulation, with all that gives it work and writes down what it does. */
export class Service {
  /** The first commands that Redis has executed, kept to explain a lost job or a missing log line. */
  readonly executed: { command: CommandLine; atNs: number }[] = [];
  readonly plan: AppPlan;
  readonly place: AppPlace;
  readonly sim: Sim;
  readonly clock: Clock;
  readonly activity: Activity;
  readonly recorder: Recorder;
  /** Worker 1 comes first. */
  readonly workers: Actor[] = [];
  load!: Load;
  effects!: EffectObserver;
  ticker: Ticker | undefined;
  isInBaseline = true;
  /** How long the program needs for a piece of work without faults. */
  paceMs = 0;
  /** True if a fault struck while the workers started, before there was work. */
  wasStartStruck = false;
  /** When the present workers began to start, apart from restarts after a fault. */
  startedMs = 0;
  /** The servers' state after the first probe, while the old processes were still there. */
  afterProbe: Inventory | undefined;
  private readonly producers: Actor[] = [];
  private balancer: Balancer | undefined;

  constructor(sim: Sim, plan: AppPlan, place: AppPlace) {
    this.sim = sim;
    this.plan = plan;
    this.place = place;
    this.clock = {
      nowMs: () => sim.nowMs,
      sleep: (ms) => sim.sleep(ms),
      // Each look costs real time, so they become ever rarer.
      pollAfterMs: (waitedMs) => Math.max(100, waitedMs / 4),
      stalledMs: () => 0,
      slowdown: () => 1,
    };
    const now = () => Math.round(sim.nowMs * 1e6);
    this.activity = new Activity(now, new Set());
    this.recorder = new Recorder({ plan, round: 1, activity: this.activity, now });
  }

  get hasHadFaults(): boolean {
    const { traffic, injections } = this.place.scene;
    return traffic.struck.length + injections > 0;
  }

  /** The load of this schedule. Undefined if the usual one. */
  get loadName(): string | undefined {
    return this.place.scene.order.schedule.trial?.[0];
  }

  /**
   * Waits until each worker listens, has reached Redis or was stopped. Resolves with false if none listens, though one
   * must.
   */
  async awaitStart(): Promise<boolean> {
    const { plan, clock, workers } = this;
    const listens = () => workers.some(({ ports }) => ports.size > 0);
    const hasSettled = () =>
      workers.every(({ ports, hasReachedRedis, restarts }) => ports.size > 0 || hasReachedRedis || !restarts);
    await waitUntil(
      clock,
      () => hasSettled() && (listens() || !servesHttp(plan)),
      plan.startWithinMs ?? START_WITHIN_MS,
    );
    if (plan.http && !listens()) return false;
    await clock.sleep(500);
    return true;
  }

  /** Keeps the run from passing, unless the user has declared this subject of a warning harmless. */
  doubt(subject: string): void {
    const { remarks } = this.place.scene;
    remarks.untested = [...(remarks.untested ?? []), ...requireHarmless(this.plan, subject)];
  }

  readonly nameWorker = (worker: number): string => this.workers[worker - 1]?.name ?? "a process";

  /** True if the producer sends requests to the workers, and does not write to Redis. */
  readonly isClient = (): boolean => servesHttp(this.plan) && !this.producers.some((one) => one.hasReachedRedis);

  async start(): Promise<void> {
    const { plan, recorder } = this;
    const { scene, host, file } = this.place;
    this.effects = await watchEffects(plan.effects, {
      workers: plan.workers,
      database: plan.effects?.in === "sql" ? this.openDatabase() : undefined,
      onEffect: (effect, worker) => recorder.noteEffect(effect, worker),
    });
    for (let worker = 1; worker <= plan.workers; worker++) {
      const url = this.effects.urlOf(worker);
      if (url) scene.switchboard.receiverPorts.add(Number(new URL(url).port));
    }
    if (plan.http) this.balancer = await this.startBalancer();
    for (const { name, command, workers } of listRoles(plan))
      for (const worker of workers) this.workers.push(this.startWorker(worker, command, name));
    let id = 0;
    const { balancer } = this;
    const leastTimeoutMs = Math.max(2 * (plan.answerWithinMs ?? 0), REQUEST_TIMEOUT_MS);
    const timeoutMs = () => (this.isInBaseline ? CHECK_LIMIT_MS : Math.max(3 * this.paceMs, leastTimeoutMs));
    this.load = createLoad({
      work: "data" in plan.work ? { ...plan.work, data: this.makeEnvironment(0).fill(plan.work.data) } : plan.work,
      nextId: () => ++id,
      seed: plan.seed,
      isFaultFree: () => !this.hasHadFaults,
      canRepeat: true,
      hasEffects: plan.effects !== undefined,
      runProducer: (command, signal) => this.run(command, "start", signal),
      recorder,
      bullmq: {
        cwd: dirname(file),
        jobOptions: chooseJobOptions(plan, "timed"),
        databases:
          plan.work.from === "bullmq"
            ? listRedisDatabases(
                withRealFileSystem(() => this.redirectRedis(listCommands(plan), this.makeEnvironment(0).env)),
              )
            : [],
        require: (
          (loader) => (path: string) =>
            loader.require(path, file)
        )(new Loader(host)),
        connect: (ioredis) => new ioredis.default(this.sim.redis.url, SENDS_ONCE),
      },
      http: balancer && {
        balancer,
        get timeoutMs() {
          return timeoutMs();
        },
      },
      // Without effects and answers, a run in virtual time sees only that work is accepted.
      onAccepted: () => plan.effects || this.isClient() || this.activity.noteWork(0),
      isClient: this.isClient,
      producedNs: () => 0,
      signal: new AbortController().signal,
    });
    this.load.broken.catch((error: unknown) => scene.threw(error));
  }

  private startWorker(worker: number, command: readonly string[], role: string | undefined): Actor {
    const { recorder } = this;
    let lastLines: string[] = [];
    let startedNs = recorder.now();
    const actor = this.spawn(command, worker, {
      name: role,
      onLine: (line) => {
        keepLine(lastLines, line);
        this.effects.read(worker, line);
        recorder.noteLine(worker, line);
      },
    });
    actor.onStart = () => {
      lastLines = [];
      startedNs = recorder.now();
      recorder.noteStart(worker, actor.starts);
    };
    actor.onTerminate = (signal) => {
      if (signal === "SIGTERM") recorder.noteWorker(worker, "stopping", {});
      else recorder.noteWorker(worker, "killed", { ignoredSigterm: true });
    };
    actor.onEnd = ({ code, signal, error }) => {
      recorder.noteEnd(worker, actor.starts, { code, signal, error, wasAsked: actor.wasSignalled, lastLines });
      // A real run starts every worker again. One that ends without any work would start forever in a virtual day.
      if (code !== 0 || actor.wasSignalled || this.activity.workedNs() <= startedNs) return;
      actor.restartSoon();
      this.place.scene.remarks.warnings.restart = warning("app: restarted worker", RESTARTED);
    };
    return actor;
  }

  /** Rows change only by statements, so they are read after each reply to a process. */
  private openDatabase(): Database {
    const { stage, switchboard } = this.place.scene;
    const { postgres } = stage;
    if (!postgres) throw new UsageError("effectSql needs PostgreSQL. Add the postgres option to defineSimulation.");
    switchboard.services.set(DATABASE_HOST, (client) => postgres.accept(client, TEST, 0));
    let hasChanged = false;
    let wake: (() => void) | undefined;
    switchboard.onPostgresReply = () => {
      hasChanged = true;
      if (wake) stage.inTest(0, wake);
      wake = undefined;
    };
    return {
      address: { host: DATABASE_HOST, user: SUPERUSER, database: MAIN_DATABASE, ssl: false },
      awaitChange: async () => {
        if (!hasChanged) await new Promise<void>((resolve) => (wake = resolve));
        await this.sim.sleep(CHANGE_MS);
        hasChanged = false;
      },
    };
  }

  private startBalancer(): Promise<Balancer> {
    return startBalancer({
      workers: this.plan.workers,
      connect: (worker) => {
        const { name, ports, wasSignalled } = this.workers[worker - 1]!;
        return ports.size > 0 && !wasSignalled ? connectTo(this.findPort(worker), [name]) : undefined;
      },
      onAnswer: (answer) => this.recorder.noteAnswer(answer),
    });
  }

  /** Runs the user's check. The workers still run, so that it can ask them. */
  async check(command: string): Promise<void> {
    // Like every file of a simulation, it stays in memory.
    const file = join(dirname(this.place.file), ".holdfast-effects.ndjson");
    writeFileSync(file, this.recorder.formatEffects());
    const signal = AbortSignal.timeout(CHECK_LIMIT_MS);
    const { failure, wasEnded, lastLines } = await this.run(command, "check", signal, { EFFECTS_FILE: file });
    this.recorder.mark("check", { failure, wasEnded, lines: lastLines });
  }

  private run(command: string, name: "start" | "check", signal: AbortSignal, more?: Environment): Promise<CommandEnd> {
    const { stage } = this.place.scene;
    const lastLines: string[] = [];
    const actor = this.spawn([command], 0, { name, more, onLine: (line) => keepLine(lastLines, quotable(line)) });
    if (name === "start") this.producers.push(actor);
    signal.addEventListener("abort", () => actor.isExpected && actor.kill());
    return new Promise((resolve) => {
      actor.onEnd = ({ code, signal: endedBy, error }) => {
        if (error !== undefined) lastLines.push(quotable(error));
        const failure = code === 0 ? undefined : `ended with ${endedBy ?? `code ${code}`}`;
        stage.inTest(0, () => resolve({ failure, wasEnded: endedBy !== undefined && signal.aborted, lastLines }));
      };
    });
  }

  /** @param worker 0: a command of the user, which no fault reaches */
  private spawn(
    command: readonly string[],
    worker: number,
    { name, more, onLine }: { name: string | undefined; more?: Environment | undefined; onLine(line: string): void },
  ): Actor {
    const { scene, file: from } = this.place;
    const { env: given, fill } = this.makeEnvironment(worker);
    const [words, variables] = [command.map(fill), { ...given, ...more }];
    const read = () =>
      withRealFileSystem(() => readNodeCommand(words, dirname(from), this.redirectRedis(words, variables)));
    const { file, args, preloads, env, cwd } = commands.getOrInsertComputed(
      JSON.stringify([words, variables, from]),
      read,
    );
    spawn(
      scene,
      file,
      { name, args, env, restart: worker > 0 },
      { isSpared: worker === 0, graceMs: STOP_GRACE_MS, preloads, cwd },
    );
    const actor = scene.switchboard.actors.at(-1)!;
    actor.onLine = (line) => {
      const known = this.recorder.events.length;
      for (const part of line.split(LINE_END)) onLine(plainLine(part));
      return this.recorder.events.length > known;
    };
    return actor;
  }

  /**
   * Adds the user's variables that contain a Redis address. As in a real run, each leads to the one server and keeps
   * its database number.
   */
  private redirectRedis(command: readonly string[], variables: Environment): Environment {
    const { REDIS_URL: _, ...others } = variables;
    const given = "REDIS_URL" in this.plan.env ? variables : others;
    const { scene, file } = this.place;
    const { REDIS_URL: url = "", REDIS_HOST: host = "", REDIS_PORT: port = "" } = listVariables(scene.stage);
    const project = { cwd: dirname(file), environment: scene.stage.inherited, commands: [command.join(" ")], given };
    const redirected = redirectAddressesToTestServers(findUserServerAddresses(project), {
      redis: { url, host, port, keepsDatabase: true },
    });
    return { ...variables, ...redirected, ...given };
  }

  private findPort(worker: number): number {
    return Number(this.makeEnvironment(worker).env.PORT);
  }

  private makeEnvironment(worker: number) {
    const effectsUrl = this.effects.urlOf(worker);
    return makeEnvironment(this.plan, worker, {
      ...listVariables(this.place.scene.stage),
      ...(effectsUrl && { EFFECTS_URL: effectsUrl }),
      PORT: this.balancer && worker > 0 ? String(3_000 + worker) : undefined,
      ...(this.balancer && worker === 0 && { APP_URL: this.balancer.url }),
    });
  }
}
