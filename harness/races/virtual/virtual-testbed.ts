import type pg from "pg";
import type { Sim } from "../../contracts/simulation.ts";
import { beginRowPause, endRowPause, isPausedAtRow, prepareRowPause } from "../../postgres/row-pause.ts";
import { SHORT_FAULT_MS } from "../../search/strategy.ts";
import {
  advanceSequences,
  listTables,
  readCatalog,
  readChangedRows,
  readWholeTables,
} from "../../service/data/database.ts";
import { type Answer, type Catalog, NO_CATALOG, type Tables } from "../../service/data/outcome.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { SendRequest } from "../../service/scenario/client.ts";
import { scenarioError } from "../../service/scenario/file.ts";
import {
  DEFAULT_RECOVERY_TIMEOUT_MS,
  type Testbed,
  type TestRunSettings,
  type TimedAction,
} from "../../service/scenario/testbed.ts";
import { quotedLines } from "../../service/shell.ts";
import { withDatabase } from "../../service/virtual/database.ts";
import { Service, START_WITHIN_MS } from "../../service/virtual/service.ts";
import type { Actor } from "../../simulation/scene/actor.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import type { Scene } from "../../simulation/scene/scene.ts";
import { fetchFrom } from "../../simulation/scene/sim.ts";

/**
 * The fake host name for Holdfast's own PostgreSQL queries in a simulation, which keeps them out of the report's
 * timeline.
 */
/**
 * The service counts as idle after this long without a command. That exceeds the usual polling interval of queue
 * workers.
 */
const ASSUME_IDLE_AFTER_MS = 6_000;
/**
 * Extra time when waiting for a request's background work, because simulated network delays make it vary from the
 * measured duration.
 */
const NETWORK_JITTER_MARGIN_MS = 50;
/**
 * The idle service is observed for two periods of this length. Each is longer than a test run, so any periodic timer
 * that can affect a test shows up in both.
 */
const IDLE_OBSERVATION_MS = 130_000;
/** A request without a response after this long is assumed to be waiting for a lock. */
const ASSUME_BLOCKED_AFTER_MS = 1_000;
/**
 * How long to wait for a leaked lock to expire: an hour, or more than a day if the service sends few commands
 * meanwhile.
 */
const LOCK_EXPIRY_WAITS = { firstMs: 60_000, leastMs: 3_600_000, maxMs: 90_000_000, mostCommands: 10_000 };

/** Runs the user's service in a simulation with virtual time. Each test case gets a new instance. */
export class VirtualTestbed implements Testbed {
  readonly startedAtMs = Date.now();
  private readonly sim: Sim;
  private readonly scene: Scene;
  private readonly plan: AppPlan;
  private readonly hints: TestRunSettings;
  private workers: readonly Actor[] = [];
  private servers: readonly Actor[] = [];
  private turn = 0;

  constructor(sim: Sim, scene: Scene, plan: AppPlan, hints: TestRunSettings) {
    this.sim = sim;
    this.scene = scene;
    this.plan = plan;
    this.hints = hints;
  }

  async start(place: AppPlace): Promise<void> {
    const { sim, plan } = this;
    const service = new Service(sim, plan, place);
    await service.start();
    this.workers = service.workers;
    const listServers = () => this.workers.filter(({ ports }) => ports.size > 0);
    const isReady = () =>
      listServers().length > 0 && this.workers.every((actor) => actor.ports.size > 0 || actor.hasReachedRedis);
    while (!isReady() && sim.nowMs < (plan.startWithinMs ?? START_WITHIN_MS)) await sim.sleep(100);
    await sim.sleep(500);
    this.servers = listServers();
    if (this.servers.length > 0) return;
    const lines = sim.output.slice(-12).map(({ process, text }) => `${process} | ${text}`);
    throw scenarioError(
      `No process listened on a port, but a scenario needs an HTTP server. If the server starts slowly, raise --start-within.${quotedLines(lines)}`,
    );
  }

  readonly awaitSetup = (): Promise<void> => this.sim.sleep(ASSUME_IDLE_AFTER_MS);

  /**
   * Prepares for a test case. `variant` is its repeat number, which changes the generated ids and the process that gets
   * the first request.
   */
  async beginTrial(variant: number): Promise<void> {
    if (variant > 0) await this.withDatabase((client) => advanceSequences(client, 7 * variant));
    this.turn = variant;
    this.scene.timeline?.clear();
  }

  readonly send: SendRequest = (path, init) => {
    const { servers } = this;
    const first = this.turn++ % servers.length;
    return fetchFrom(this.scene, [...servers.slice(first), ...servers.slice(0, first)], path, init);
  };

  nowMs(): number {
    return this.sim.nowMs;
  }

  withFaults(work: () => Promise<void>): Promise<void> {
    return this.sim.run(work);
  }

  get faultWasInjected(): boolean {
    return this.scene.traffic.struck.length > 0;
  }

  async interleave(first: TimedAction, second: TimedAction): Promise<Answer[]> {
    const { sim } = this;
    const answers: Promise<Answer>[] = [];
    const { afterRows, ms = 0 } = this.scene.order.schedule.faults[0] ?? {};
    if (afterRows) await this.withDatabase((client) => client.query(prepareRowPause(afterRows)));
    await sim.run(async () => {
      let endMs = Number.POSITIVE_INFINITY;
      answers.push(first.start().finally(() => (endMs = sim.nowMs + first.backgroundMs + NETWORK_JITTER_MARGIN_MS)));
      answers[0]!.catch(() => {});
      while (!this.faultWasInjected && sim.nowMs < endMs) await sim.sleep(5);
      // This pause takes effect inside PostgreSQL, just before the commit, so let the statement arrive there before
      // starting the second request.
      if (this.scene.traffic.struck[0]?.isInside) await sim.sleep(SHORT_FAULT_MS / 2);
      const startSecond = () => {
        answers.push(second.start());
        answers[1]!.catch(() => {});
      };
      if (afterRows && this.faultWasInjected) await this.pauseBetweenRows(ms, startSecond);
      else startSecond();
      await Promise.all(answers);
    });
    return await Promise.all(answers);
  }

  /**
   * Blocks a multi-row statement inside PostgreSQL, partway through its rows. If it writes too few rows to block, the
   * pause is not counted as injected.
   */
  private async pauseBetweenRows(ms: number, onPaused: () => void): Promise<void> {
    await this.withDatabase(async (client) => {
      await beginRowPause(client);
      await this.sim.sleep(SHORT_FAULT_MS + SHORT_FAULT_MS / 2);
      if (!(await isPausedAtRow(client))) this.scene.traffic.struck.pop();
      onPaused();
      await this.sim.sleep(ms);
      await endRowPause(client);
    });
  }

  async waitForRival(request: Promise<unknown>): Promise<void> {
    await Promise.race([request, this.sim.sleep(ASSUME_BLOCKED_AFTER_MS)]);
  }

  /**
   * Waits for a request's background work: briefly by default, so that short TTLs survive until the next request, but
   * much longer if a timer picks up the work.
   */
  waitForBackgroundWork(backgroundMs: number): Promise<void> {
    const mayAwaitTimer =
      backgroundMs > NETWORK_JITTER_MARGIN_MS &&
      (this.hints.idleKinds.length > 0 || backgroundMs > ASSUME_IDLE_AFTER_MS);
    return this.sim.sleep(mayAwaitTimer ? this.recoveryMs : 2 * backgroundMs + NETWORK_JITTER_MARGIN_MS);
  }

  async waitBeforeReading(backgroundMs: number): Promise<void> {
    await this.waitForBackgroundWork(backgroundMs);
    const before = this.countCommands();
    await this.sim.sleep(ASSUME_IDLE_AFTER_MS);
    if (this.countCommands() > before) await this.sim.sleep(ASSUME_IDLE_AFTER_MS);
  }

  awaitRecovery(backgroundMs: number): Promise<void> {
    return this.sim.sleep(this.recoveryMs + backgroundMs);
  }

  private get recoveryMs(): number {
    return this.plan.recoverWithinMs ?? DEFAULT_RECOVERY_TIMEOUT_MS;
  }

  backOff(ms: number): Promise<void> {
    return this.sim.sleep(ms);
  }

  observe(subject: "idle" | "background"): Promise<void> {
    return this.sim.sleep(Math.max(this.recoveryMs, subject === "idle" ? IDLE_OBSERVATION_MS : 0));
  }

  async *waitForLockExpiry(): AsyncIterable<number> {
    // Do not wait for locks to expire when this simulation drives real processes (`replay --real`), because that would
    // take hours.
    if (this.scene.steering) return;
    const { firstMs, leastMs, maxMs, mostCommands } = LOCK_EXPIRY_WAITS;
    for (let waitedMs = 0; waitedMs < (this.countCommands() < mostCommands ? maxMs : leastMs);) {
      const stepMs = Math.max(firstMs, waitedMs);
      await this.sim.sleep(stepMs);
      waitedMs += stepMs;
      yield waitedMs;
    }
  }

  private countCommands(): number {
    const kinds = this.workers.flatMap(({ name }) => this.scene.traffic.countCommands(name));
    return kinds.reduce((sum, kind) => sum + kind.count, 0);
  }

  async readTables(): Promise<Tables> {
    await this.sim.settle();
    const tables = await this.withDatabase(async (client) => {
      const listed = await listTables(client);
      const small = listed.filter(({ hasJournal }) => !hasJournal);
      const whole = await readWholeTables(client, small);
      return small.length === listed.length ? whole : { ...whole, ...(await readChangedRows(client, listed)) };
    });
    return tables ?? {};
  }

  async readCatalog(): Promise<Catalog> {
    return (await this.withDatabase(readCatalog)) ?? NO_CATALOG;
  }

  /** Runs `work` with an admin connection to PostgreSQL. Resolves with undefined if the run has no PostgreSQL. */
  withDatabase<Result>(work: (client: pg.Client) => Promise<Result>): Promise<Result | undefined> {
    return withDatabase(this.scene, work);
  }
}
