import { setTimeout as sleep } from "node:timers/promises";
import type { MovableSessions } from "../../postgres/movable-sessions.ts";
import type { Checkpoint, UnrestoredData } from "../data/data.ts";
import { countExtraWork, type ExtraWork } from "../data/extra-work.ts";
import type { Answer, Catalog, DequeuedJob, Tables } from "../data/outcome.ts";
import { isQueueCommand, mayAcquireRedisLock } from "../queues/job-commands.ts";
import { hasRole } from "../queues/queues.ts";
import type { SendRequest } from "../scenario/client.ts";
import { DEFAULT_RECOVERY_TIMEOUT_MS, type Testbed, type TimedAction } from "../scenario/testbed.ts";
import { LONG_PAUSE, type Mode } from "../scenario/trial.ts";
import { raceForClaim } from "./claim-race.ts";
import { JobDeliveryController } from "./deliveries.ts";
import { JobOverlapper } from "./job-overlap.ts";
import { countLoopCommands } from "./long-loops.ts";
import type { TestbedDependencies } from "./testbed-parts.ts";
import type { PausedCommandHandle, ProxiedCommand } from "./traffic.ts";

const IDLE_OBSERVATION_MS = 1_100;
/**
 * If a request makes no progress for this much longer than it usually takes, it is assumed to be waiting for a lock in
 * memory or in Redis.
 */
const IN_PROCESS_LOCK_WAIT_MS = 250;
/** The maximum wait for background work, for services that never stop sending commands. */
const MAX_BACKGROUND_WAIT_MS = 12_000;
/** How long to wait for Redis clients to reconnect, since they may then resend a command. */
const REDIS_RECONNECT_WAIT_MS = 500;
/**
 * Redis keys that a job writes count as data if their TTL exceeds a day, like a monthly quota. Shorter-lived keys are
 * ignored as locks or caches.
 */
const MIN_TTL_OF_DURABLE_KEYS_MS = 25 * 3_600_000;
const JOB_END_POLL_MS = 50;
const ROW_PAUSE_POLL_MS = 3;
const RECOVERY_POLL_MS = 1_000;

/** Runs the user's service on real processes, which are reused from one test case to the next. */
export class RealTimeTestbed implements Testbed {
  readonly startedAtMs = Date.now();
  /**
   * The URL of a load balancer in front of the service. If unset, requests go directly to the service's processes in
   * round-robin order.
   */
  frontUrl: string | undefined;
  /** The commands that the second request or worker sent while the first was paused. */
  duringPause: ProxiedCommand[] | undefined;
  /** Patterns for the Redis keys whose final values are compared with those of a sequential run. */
  comparedKeys: readonly string[] = [];
  /** If set, shortens the wait for an action's background work. */
  shortWindowMs: number | undefined;
  /** If set, overrides how long to wait for the service to repair the data of a request that a fault left half-done. */
  repairWaitMs: number | undefined;
  /**
   * If set before the service starts, its PostgreSQL connections can be moved to another database without a restart.
   */
  movableSessions: MovableSessions | undefined;
  /**
   * The longest time it took to restart the service on another database. A slow restart can explain a timeout in the
   * user's tests.
   */
  longestSwitchMs = 0;
  /** How long the service has been seen to stay silent without work. */
  knownSilenceMs = 0;
  readonly deliveries: JobDeliveryController;
  private readonly parts: TestbedDependencies;
  private checkpoint: Checkpoint | undefined;
  private isRepaired: (() => Promise<boolean>) | undefined;
  private redisConnections = 0;

  constructor(parts: TestbedDependencies) {
    this.parts = parts;
    this.deliveries = new JobDeliveryController(parts, this);
  }

  get jobs(): JobDeliveryController | undefined {
    return this.parts.processes.workers.length > 0 ? this.deliveries : undefined;
  }

  /**
   * Restores the databases to a checkpoint before a test run. If `isRepaired` is given, that run waits after its fault
   * until it returns true, or a timeout.
   */
  async reset(checkpoint: Checkpoint, isRepaired?: () => Promise<boolean>): Promise<UnrestoredData> {
    const { processes, data, traffic, effects, files } = this.parts;
    await processes.awaitAllUp();
    files.forgetContent();
    await effects.forget();
    await this.serve(checkpoint.served);
    const unrestored = await data.restore(checkpoint);
    if (traffic.hasSeenElection) await data.noteStandbySessions();
    this.checkpoint = checkpoint;
    this.isRepaired = isRepaired;
    this.duringPause = undefined;
    this.redisConnections = traffic.redisConnections;
    return unrestored;
  }

  /**
   * Switches the service to another database. By default it is restarted, because it may read or migrate the schema at
   * start-up.
   */
  async serve(oid: number | undefined): Promise<void> {
    const { processes, data } = this.parts;
    const before = data.served?.oid;
    if (oid !== before) await data.serve(oid);
    if (data.served?.oid === before) return;
    if (this.movableSessions) return this.movableSessions.reconnect();
    const startMs = performance.now();
    await processes.restartAll();
    this.longestSwitchMs = Math.max(this.longestSwitchMs, performance.now() - startMs);
  }

  readonly send: SendRequest = (path, init) => {
    // Disable keep-alive, because a pooled connection may have been broken by an earlier kill.
    const headers = new Headers(init.headers);
    if (!headers.has("connection")) headers.set("connection", "close");
    return fetch((this.frontUrl ?? this.nextServerUrl()) + path, { ...init, headers });
  };

  private nextServerUrl(): string {
    const { host = "", port } = this.parts.processes.nextServer();
    return `http://${host.includes(":") ? `[${host}]` : host}:${port}`;
  }

  nowMs(): number {
    return this.parts.traffic.nowMs();
  }

  async withFaults(work: () => Promise<void>): Promise<void> {
    const { traffic } = this.parts;
    traffic.isRecording = true;
    await work().finally(() => (traffic.isRecording = false));
  }

  get faultWasInjected(): boolean {
    return this.parts.traffic.log.struck.length > 0;
  }

  nextPause(): Promise<void> {
    return new Promise((resolve) => (this.parts.traffic.onPause = resolve));
  }

  async interleave(first: TimedAction, second: TimedAction): Promise<Answer[]> {
    const { traffic, processes } = this.parts;
    const { pauses, commands } = traffic.log;
    const useLane = (lane?: string) => (traffic.lane = processes.members.length === 1 ? lane : undefined);
    const answers: Promise<Answer>[] = [];
    const run = async ({ start, backgroundMs }: TimedAction) => {
      answers.push(start());
      await answers.at(-1)!.catch(() => {});
      if (backgroundMs > 0) await this.waitForBackgroundWork(backgroundMs).catch(() => {});
    };
    const afterRows = traffic.faults[0]?.afterRows;
    if (afterRows) await this.parts.data.inEachDatabase((database) => database.prepareRowPause(afterRows));
    await this.withFaults(async () => {
      useLane("request 1");
      const firstRun = run(first);
      await Promise.race([firstRun, this.nextPause()]);
      const pause = pauses.shift();
      if (!pause) return;
      if (pause.fault.name === LONG_PAUSE) await this.expireLeases(pause);
      const resume = afterRows ? await this.pauseBetweenRows(pause, firstRun) : pause.release;
      const sentBefore = commands.length;
      useLane("request 2");
      const rival = await this.waitForRival(Promise.race([run(second), this.nextPause()]), second);
      this.duringPause = commands.slice(sentBefore);
      traffic.endFaults();
      useLane(rival === "finished" ? "request 1" : undefined);
      await resume();
      if (pauses.length > 0)
        useLane((await this.waitForRival(firstRun, first)) === "finished" ? "request 2" : undefined);
      pauses.shift()?.release();
      await Promise.all(answers);
    });
    if (answers.length === 1) answers.push(second.start());
    return await Promise.all(answers);
  }

  raceForClaim(job: DequeuedJob): Promise<boolean> {
    return raceForClaim(this.parts, this.deliveries, job);
  }

  overlapJobs(first: TimedAction, second: TimedAction, mode: Mode): ReturnType<JobOverlapper["play"]> {
    return new JobOverlapper(this.parts, this, this.deliveries).play(first, second, mode);
  }

  /**
   * Lets a paused SQL statement start, but blocks it partway through its rows. Resolves with a function that unblocks
   * it. If the statement writes too few rows to block, the pause is not counted as injected.
   */
  private async pauseBetweenRows(pause: PausedCommandHandle, request: Promise<void>): Promise<() => Promise<unknown>> {
    const { traffic, data } = this.parts;
    const ends = await data.inEachDatabase((database) => database.beginRowPause());
    traffic.describesStatements = true;
    pause.release();
    const finished = request.then(() => true);
    let hasFinished = false;
    while (!hasFinished && !(await data.isPausedAtRow()))
      hasFinished = (await Promise.race([finished, this.sleep(ROW_PAUSE_POLL_MS)])) === true;
    if (hasFinished) traffic.log.struck.pop();
    return () => Promise.all(ends.map((end) => end()));
  }

  /**
   * Expires the Redis locks taken in this run, as if their holder had been paused too long. The locks of `job`'s queue
   * are kept. Resolves with false if none existed.
   */
  async expireLeases(pause: PausedCommandHandle | undefined, job?: DequeuedJob): Promise<boolean> {
    const leftMs = await this.parts.data.expire(this.checkpoint!, this.findLeases(job));
    if (pause) pause.fault.ms = leftMs;
    if (pause && leftMs === 0) this.parts.traffic.log.struck.pop();
    return leftMs > 0;
  }

  /** Keeps the Redis locks taken in this run from expiring. Resolves with a function that restores their TTLs. */
  freezeLeases(): Promise<() => Promise<void>> {
    const isLease = this.findLeases();
    // Let a queue's rate limit expire, or no worker could take the redelivered job.
    return this.parts.data.freeze(this.checkpoint!, (key) => isLease(key) && !hasRole("rateLimit", key));
  }

  private findLeases(job?: DequeuedJob): (key: string) => boolean {
    const taking = this.parts.traffic.log.commands.filter(
      (command) => mayAcquireRedisLock(command) && !(job && isQueueCommand(command, job)),
    );
    const words = new Set(taking.flatMap((command) => command.words!));
    return (key) => words.has(key);
  }

  /**
   * Waits until a request finishes or is blocked: it waits for a PostgreSQL lock, polls for a lock, or stays idle
   * unusually long.
   */
  async waitForRival(
    request: Promise<unknown>,
    { answerMs, backgroundMs } = { answerMs: 0, backgroundMs: 0 },
  ): Promise<"finished" | "blocked"> {
    const { traffic, processes, data } = this.parts;
    traffic.describesStatements = true;
    const ended = request.then(() => true);
    const startMs = this.nowMs();
    let [idleForMs, kinds] = [0, traffic.log.counts.size];
    while (idleForMs < IN_PROCESS_LOCK_WAIT_MS + 2 * (answerMs + backgroundMs)) {
      const { packetCount } = traffic;
      const pollAfterMs = Math.min(25, 3 + (this.nowMs() - startMs) / 10);
      if (await Promise.race([ended, this.sleep(pollAfterMs)])) return "finished";
      if (traffic.isPolling(startMs)) return "blocked";
      // Reset the timeout only when the request sends a command that it has not sent before. Otherwise a loop that
      // polls for a lock would look like progress forever.
      if (kinds < traffic.log.counts.size) [idleForMs, kinds] = [0, traffic.log.counts.size];
      if (
        traffic.hasPendingCommand("postgres") &&
        (traffic.packetCount === packetCount || pollAfterMs > 10) &&
        (await data.hasLockWaiter())
      )
        return "blocked";
      if (pollAfterMs > 10 && (await processes.isIdle())) idleForMs += pollAfterMs;
    }
    return "blocked";
  }

  /**
   * Waits until the service is idle and has sent no new work for `backgroundMs`, the measured duration of the request's
   * background work.
   */
  async waitForBackgroundWork(backgroundMs: number): Promise<void> {
    const { traffic, processes } = this.parts;
    const findEndMs = () => performance.now() + MAX_BACKGROUND_WAIT_MS + 2 * backgroundMs;
    // The limit begins only after the long loops of two jobs, however long they take.
    const workAfterLoops = traffic.workCount + 2 * countLoopCommands(this.deliveries.recordedJob?.longLoops);
    let endMs = findEndMs();
    await processes.waitUntilIdle();
    await this.awaitPolls(endMs);
    await this.deliveries.completion.awaitDelayedJobs();
    for (let work = -1; backgroundMs > 0 && work < traffic.workCount && performance.now() < endMs;) {
      work = traffic.workCount;
      const untilMs = performance.now() + 1.2 * backgroundMs + 5;
      while (performance.now() < untilMs && !this.deliveries.haveEnded)
        await this.sleep(Math.min(JOB_END_POLL_MS, Math.max(1, untilMs - performance.now())));
      await processes.waitUntilIdle();
      if (traffic.workCount < workAfterLoops) endMs = findEndMs();
      await this.awaitPolls(endMs);
      await this.deliveries.completion.awaitDelayedJobs();
    }
  }

  /**
   * Waits until the service has polled for pending work again. A fixed wait would not do, because the time until the
   * next poll varies.
   */
  private async awaitPolls(endMs: number): Promise<void> {
    const { traffic, processes, waits } = this.parts;
    while (traffic.duePolls.size > 0 && performance.now() < endMs) {
      waits.pollNow();
      await this.sleep(10);
      if (traffic.duePolls.size === 0) await processes.waitUntilIdle();
    }
  }

  waitBeforeReading(backgroundMs: number): Promise<void> {
    return this.waitForBackgroundWork(backgroundMs);
  }

  async awaitRecovery(backgroundMs: number): Promise<void> {
    await this.awaitReconnect();
    await this.waitForBackgroundWork(backgroundMs);
    const endMs = performance.now() + (this.repairWaitMs ?? this.parts.recoverWithinMs ?? DEFAULT_RECOVERY_TIMEOUT_MS);
    while (this.isRepaired && performance.now() < endMs && !(await this.isRepaired())) {
      if (this.deliveries.recordedJob) await this.parts.waits.skipBackoff(Date.now() + endMs - performance.now());
      await this.sleep(RECOVERY_POLL_MS);
      await this.waitForBackgroundWork(0);
    }
  }

  async staysSilent(ms: number): Promise<boolean> {
    const { traffic, processes } = this.parts;
    const endMs = performance.now() + ms;
    const isSilent = () => traffic.log.commands.length === 0 && processes.crashes.length === 0;
    traffic.begin([], []);
    traffic.isRecording = true;
    while (isSilent() && performance.now() < endMs) await this.sleep(RECOVERY_POLL_MS);
    await processes.waitUntilIdle();
    return isSilent();
  }

  /**
   * Waits before a client's retry, but only until the service is reachable again. A realistic backoff in every test run
   * would take hours.
   */
  async backOff(): Promise<void> {
    await this.awaitReconnect();
  }

  private async awaitReconnect(): Promise<void> {
    const { traffic, processes } = this.parts;
    await processes.waitUntilIdle();
    await processes.awaitAllUp();
    for (
      let idleForMs = 0;
      idleForMs < REDIS_RECONNECT_WAIT_MS && traffic.redisConnections < this.redisConnections;
      idleForMs += 10
    ) {
      await this.sleep(10);
      await processes.waitUntilIdle();
    }
    this.redisConnections = traffic.redisConnections;
  }

  async observe(subject: "idle" | "background"): Promise<void> {
    await this.parts.processes.waitUntilIdle();
    // Both halves of the idle observation would show nothing that an earlier, longer silence has not.
    if (subject === "idle" && this.knownSilenceMs >= 2 * IDLE_OBSERVATION_MS) return;
    await this.sleep(
      subject === "idle"
        ? IDLE_OBSERVATION_MS
        : Math.min(this.parts.backgroundWindowMs, this.shortWindowMs ?? this.parts.backgroundWindowMs),
    );
    await this.parts.processes.waitUntilIdle();
  }

  /**
   * Expires Redis locks immediately, and yields the time skipped. Other locks need a real wait, which happens only in
   * the rerun that confirms a failure.
   */
  async *waitForLockExpiry(): AsyncIterable<number> {
    const leftMs = await this.parts.data.expire(this.checkpoint!, () => true);
    if (leftMs > 0) yield leftMs;
    const limitMs = this.isRepaired ? (this.parts.recoverWithinMs ?? DEFAULT_RECOVERY_TIMEOUT_MS) : 0;
    for (let waitedMs = 0; waitedMs < limitMs;) {
      const stepMs = Math.min(limitMs - waitedMs, Math.max(RECOVERY_POLL_MS, waitedMs));
      await this.sleep(stepMs);
      waitedMs += stepMs;
      yield waitedMs;
    }
  }

  async readTables(): Promise<Tables> {
    const { data, effects } = this.parts;
    const { comparedKeys } = this;
    const leastTtlMs = this.deliveries.recordedJob && MIN_TTL_OF_DURABLE_KEYS_MS;
    const rows = { ...(await data.readChanges()), ...(await effects.readTables()) };
    return {
      ...rows,
      ...(this.isRecordedJobRun && this.parts.files.readChanges().tables),
      ...(comparedKeys.length > 0 && (await data.readChangedKeys(this.checkpoint!, comparedKeys, leastTtlMs))),
    };
  }

  /** Files are not restored, so only a job that has run before changes them in the same way each time. */
  private get isRecordedJobRun(): boolean {
    return this.deliveries.recordedJob !== undefined && !this.deliveries.runsProducer && this.checkpoint !== undefined;
  }

  async countExtraWork(): Promise<ExtraWork | undefined> {
    if (!this.isRecordedJobRun) return undefined;
    const { data, files } = this.parts;
    return {
      ...(await countExtraWork(data, this.checkpoint!, this.deliveries.recordedJob!.extraWork)),
      ...Object.fromEntries(files.readChanges().opaque.map((table) => [`write to ${table}`, Infinity])),
    };
  }

  readCatalog(): Promise<Catalog> {
    return this.parts.data.readCatalog();
  }

  private sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.parts.signal });
  }
}
