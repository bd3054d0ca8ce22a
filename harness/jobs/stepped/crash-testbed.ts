// Saves and restores the service's Redis and PostgreSQL data, and restarts its workers with the fake clock at a chosen
// time.

import { setTimeout as sleep } from "node:timers/promises";
import { groupBy } from "../../core/collections.ts";
import { subtractMultiset } from "../../races/judge/compare.ts";
import { readWithKeyCopies } from "../../redis/key-copies.ts";
import { isMailCall } from "../../results/app-schema.ts";
import { ANY_KEY } from "../../service/data/access.ts";
import type { Checkpoint } from "../../service/data/data.ts";
import { isFileTable } from "../../service/data/job-files.ts";
import type { Tables } from "../../service/data/outcome.ts";
import { type Database, type EffectList, listLines, listRows } from "../../service/effect-lists.ts";
import { jobIn } from "../../service/effects.ts";
import { explainFixedProcesses } from "../../service/fixed-clock.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import type { CheckFailure } from "../../service/host/user-checks.ts";
import type { MovedClock } from "../../service/moved-clock.ts";
import { type AppPlan, isReadFromData } from "../../service/plan.ts";
import { splitBatch } from "../../service/providers/batches.ts";
import { isMail } from "../../service/providers/calls.ts";
import { rejectKnownKey, remembersKey } from "../../service/providers/idempotency-keys.ts";
import type { OutsideEffect, ProviderFault } from "../../service/providers/stubs.ts";
import { type KnownJob, POSTPONED_BY_MS } from "../../service/queues/known-job.ts";
import { listKnownJobs, readKnownJobs } from "../../service/queues/known-jobs.ts";
import { diffFields } from "./fields.ts";
import { indexKeysAndRows, type JobEffect, type Snapshot } from "./snapshot.ts";
import { UntestableJob } from "./source/first-run.ts";
import type { JobSummary } from "./source/source.ts";
import { JobTimeline, PROVIDER } from "./timeline.ts";

/** The harms that take long to confirm, because the work may only be late. */
export type SuspectedHarm = "lost" | "half-done";

const DISCONNECT_TIMEOUT_MS = 2_000;
/**
 * The fraction of busy time that counts as idle time. Without it, the wait for a worker that polls continuously would
 * never end.
 */
const BUSY_FRACTION_COUNTED_AS_IDLE = 0.1;

interface RestartOptions {
  /** The data to restore. */
  snapshot?: Snapshot | undefined;
  /** Whether the snapshot's side effects still count, because it continues an earlier recovery. */
  keepsEffects?: boolean;
  /** The calls that providers had received when the snapshot was taken, whose keys they still know. */
  earlierCalls?: readonly JobEffect[];
  /** How many times faster than real time the new workers' clocks run. */
  speed?: number;
  /** Whether the proxy pauses the new workers' commands. */
  isPaused?: boolean;
  /** Whether the time has come at which a known queue takes back the jobs of dead workers. */
  areStalled?: boolean;
}

/** Recipients differ between jobs, so all emails share one route. */
export const isSameRoute = (one: string, other: string): boolean =>
  one === other || (isMailCall(one) && isMailCall(other));

const REFUSAL_STATUSES = {
  error: "503",
  "rate limit": "429",
  "failed entries": "200, with its last entry under Failed",
  "key in use": "409, because the first call is still running",
};

/** Thrown if the workers' output no longer tells which jobs were done. */
export class MixedOutputError extends Error {}

export class CrashTestbed {
  readonly deployment: Deployment;
  /** The reason why this program's clock cannot be faked, for the report. Undefined if it can. */
  fixedClockReason: string | undefined;
  /**
   * What the job did in its first run. Its effects are then its outside calls or, if it has none, its first write.
   * Undefined if only the user's effect option shows its effects.
   */
  readonly job: JobSummary | undefined;
  readonly timeline: JobTimeline;
  /** The data before any worker took the job. */
  queued: Snapshot | undefined;
  /** Whether the workers have finished a job of a known queue, and have been idle since. */
  isAtRest = false;
  /** Selects the delayed jobs that are not tested, so that no clock jump may start them. */
  isPostponed: (job: KnownJob) => boolean = () => false;
  /** Decides what a stub does with an outside call. */
  onCall: ((call: OutsideEffect) => Promise<ProviderFault | undefined>) | undefined;
  /** Awaited before a stub accepts an outside call. Unlike `onCall`, it stands for no fault. */
  beforeCall: (() => Promise<unknown>) | undefined;
  /** Told whether the job seems to be lost after a step, before that is confirmed. */
  onSuspicion: ((after: string, harm: SuspectedHarm | undefined) => void) | undefined;
  /** The calls since the last provider fault began that the job does not make without a fault. */
  readonly unusualCalls = new Set<string>();
  private readonly database: Database | undefined;
  /** The query of `--effect-sql` or the command of `--effect-command`. */
  private effectList: EffectList | undefined;
  private initialEffectLines: { text: string }[] = [];
  private initialKeys: Tables = {};
  private keptEffects: JobEffect[] = [];
  /** The files that the job had written when the restored snapshot was taken. */
  private keptFiles: readonly string[] = [];
  private earlierCalls: readonly JobEffect[] = [];
  /** The jobs of a known queue when the current workers were started. */
  private inheritedJobs: KnownJob[] = [];
  private hasWorkerStarted = false;
  private usualKeywordsPerLine = Number.POSITIVE_INFINITY;
  private checkpoint!: Checkpoint;

  constructor(deployment: Deployment, database: Database | undefined, job?: JobSummary) {
    this.deployment = deployment;
    this.database = database;
    this.job = job;
    this.timeline = new JobTimeline(deployment);
    if (job) deployment.player.stubs.onEffect = (call) => this.receiveCall(call);
  }

  private async receiveCall(effect: OutsideEffect): Promise<ProviderFault | Response | undefined> {
    const { effects, traffic } = this.deployment;
    const { identity, call, providerKey } = effect;
    // Calls that the job does not normally make, such as an alert about a failure, are not its effects.
    if (!this.job!.calls.some((usual) => isSameRoute(usual, identity))) {
      this.unusualCalls.add(identity);
      traffic.addTimelineEntry(PROVIDER, "output", identity).reply = "accepted";
      return undefined;
    }
    const entry = traffic.addTimelineEntry(PROVIDER, "output", identity);
    if (this.beforeCall) await this.beforeCall();
    const fault = await this.onCall?.(effect);
    const atMs = this.nowMs();
    const seen = { ...effect, atMs, text: identity, key: providerKey?.id };
    if (fault && fault !== "lost reply") {
      Object.assign(entry, { reply: isMail(call) ? "451" : REFUSAL_STATUSES[fault], fault: "the provider refuses" });
      if (fault === "failed entries")
        for (const accepted of splitBatch(seen).slice(0, -1)) effects.add(accepted, PROVIDER, traffic);
      return fault;
    }
    const known = [...this.earlierCalls, ...this.keptEffects, ...(await effects.list())];
    const first = providerKey && known.find((one) => one.key === providerKey.id && remembersKey(one, atMs))?.call;
    const rejection = first && !isMail(call) ? rejectKnownKey(providerKey, call, first) : undefined;
    entry.reply = rejection ? `${rejection.status}, because its key is known` : "accepted";
    entry.fault = fault && "the reply is lost";
    effects.add({ ...seen, wasRejected: rejection !== undefined }, PROVIDER, traffic);
    return fault ?? rejection;
  }

  /** Whether the job has no effect but its data. Such an effect does not tell one job from another. */
  get hasOnlyData(): boolean {
    return this.job?.calls.length === 0;
  }

  /** Whether restoring the data restores the job's effects too. */
  get hasEffectsInData(): boolean {
    return this.hasOnlyData || this.effectQuery !== undefined;
  }

  /** The effect option that reads stored data. Beside calls it is not needed, because the data is compared anyway. */
  private get effectQuery(): Extract<AppPlan["effects"], { in: "sql" | "command" }> | undefined {
    const { effects } = this.deployment.options.plan;
    return !this.job && isReadFromData(effects) ? effects : undefined;
  }

  private findFirstWrite(tables: Tables): JobEffect[] {
    const { data, ignored } = this.job!;
    const isOwn = (name: string) => !ignored.some((entry) => `${name}.`.startsWith(`${entry}.`));
    const fields = this.queued ? [...diffFields(this.queued, { tables })] : [];
    return fields.some(([name, { table }]) => data.includes(table) && isOwn(name))
      ? [{ identity: `write to ${data.join(", ")}` }]
      : [];
  }

  get clock(): MovedClock | undefined {
    return this.fixedClockReason ? undefined : this.deployment.options.clock;
  }

  /** Whether one of the current workers has taken a job of a known queue, and has not finished it. */
  isRunningJob(now: Snapshot): boolean {
    return listKnownJobs(now).some(({ claim }) => claim && !this.inheritedJobs.some((dead) => dead.claim === claim));
  }

  /** Whether the current workers have neither asked a known queue for a job, nor changed one. */
  isStarting(now: Snapshot): boolean {
    const describe = (jobs: readonly KnownJob[]) =>
      jobs
        .map(({ id, state }) => `${id} ${state === "delayed" ? "ready" : state}`)
        .sort()
        .join();
    this.hasWorkerStarted ||=
      this.deployment.traffic.isBlocked() || describe(listKnownJobs(now)) !== describe(this.inheritedJobs);
    return !this.hasWorkerStarted;
  }

  nowMs(): number {
    return this.clock?.nowMs() ?? Date.now();
  }

  /** Starts the workers, and pauses their commands in the proxy. */
  async start(): Promise<void> {
    const { deployment } = this;
    deployment.traffic.describesStatements = true;
    await deployment.startService();
    this.fixedClockReason = deployment.options.clock
      ? explainFixedProcesses(deployment.processes.listPids())
      : "this system or its Redis cannot use libfaketime";
    await deployment.testbed.deliveries.holdWorkers();
    this.checkpoint = await deployment.data.makeCheckpoint();
    this.initialKeys = await deployment.data.readChangedKeys({ ...this.checkpoint, keys: new Map() }, [ANY_KEY], 0);
    deployment.traffic.isRecording = true;
    this.effectList = await this.openEffectList();
    this.initialEffectLines = await this.readEffectLines();
    await deployment.effects.forget();
    deployment.files.tables = this.job?.data.filter(isFileTable) ?? [];
    deployment.files.forget();
  }

  /** Runs the user's `--check` command. @param earlier the effects before the data was last restored */
  async runCheck(earlier: readonly JobEffect[] = []): Promise<CheckFailure | undefined> {
    const { checks, options } = this.deployment;
    if (!checks.hasCommand) return undefined;
    const all = [...(this.hasEffectsInData ? [] : earlier), ...(await this.listEffects())];
    const isCall = ({ identity }: JobEffect) => this.job?.calls.some((usual) => isSameRoute(usual, identity));
    return await checks.runCommand(options.plan.effects ? all.filter((effect) => !isCall(effect)) : []);
  }

  private async openEffectList(): Promise<EffectList | undefined> {
    const { supervisor, cwd } = this.deployment.options;
    const effects = this.effectQuery;
    if (effects?.in === "sql") return this.database && listRows(effects.query, this.database);
    if (effects?.in !== "command") return undefined;
    return listLines(effects.command, { supervisor, cwd, env: await this.deployment.makeTestEnvironment() });
  }

  /** Takes the output so far, which is that of a single job, as the control for the output of concurrent jobs. */
  watchForMixedOutput(): void {
    this.usualKeywordsPerLine = Math.max(1, this.deployment.effects.maxKeywordsPerLine);
  }

  /**
   * Files cannot be restored, so a snapshot records only which of them the job has written. That shows a write that a
   * crash loses.
   * @param files the files that were written before the last command was sent
   * @throws MixedOutputError after `watchForMixedOutput`
   */
  async takeSnapshot(files = this.deployment.files.listWritten()): Promise<Snapshot> {
    const { data } = this.deployment;
    if (this.deployment.effects.maxKeywordsPerLine > this.usualKeywordsPerLine) throw new MixedOutputError();
    // Read the job's side effects before the data, so that the snapshot never has a side effect without the writes that
    // preceded it.
    const effects = await this.listEffects();
    // A job that moves between the two reads would seem to be neither scheduled nor running.
    const { keys, values } = await readWithKeyCopies(data.redis, () => this.readKeyTables());
    const journals = new Map(
      await data.inEachDatabase(async (database) => [database, await database.listJournal()] as const),
    );
    const items = indexKeysAndRows(keys, [...journals.values()].flat());
    const tables = { ...values, ...(await data.readChanges()) };
    for (const key of [...this.keptFiles, ...files])
      tables[key] = { source: "reads", rows: [{ key, value: "written" }] };
    return {
      timeMs: this.nowMs(),
      keys,
      journals,
      items,
      effects: this.hasOnlyData ? this.findFirstWrite(tables) : effects,
      tables,
    };
  }

  /** Reads the changed Redis keys, with the values that they had before the job was enqueued. */
  private async readKeyTables(): Promise<Tables> {
    const tables = await this.deployment.data.readChangedKeys(this.checkpoint, [ANY_KEY], 0);
    for (const [name, table] of Object.entries(tables)) {
      table.before = this.initialKeys[name]?.rows.filter(({ key }) => table.rows.some((row) => row.key === key));
      table.rows = table.rows.filter(({ value }) => value !== null);
    }
    return tables;
  }

  /**
   * Lists the job's side effects since the data was last restored. If they are read from the data, restored ones are
   * included.
   */
  private async listEffects(): Promise<JobEffect[]> {
    const effects = this.effectQuery;
    if (!effects) return [...this.keptEffects, ...(await this.deployment.effects.list())];
    return subtractMultiset(await this.readEffectLines(), this.initialEffectLines)
      .flatMap(({ text }) => jobIn(text, new RegExp(effects.pattern)) ?? [])
      .map((identity) => ({ identity }));
  }

  private async readEffectLines(): Promise<{ text: string }[]> {
    const lines = (await this.effectList?.read()) ?? [];
    return lines.map((line) => ({ text: line.trim() })).filter(({ text }) => text !== "");
  }

  /**
   * Kills the workers, and starts new workers no earlier than `timeMs`.
   * Resolves with the effects that existed before the new workers started.
   */
  async restartAt(
    timeMs: number,
    { snapshot, keepsEffects, earlierCalls = [], speed = 1, isPaused, areStalled }: RestartOptions = {},
  ): Promise<JobEffect[]> {
    let effects: JobEffect[] = [];
    this.isAtRest = false;
    const { processes, traffic, data, signal } = this.deployment;
    await processes.crashAll(async () => {
      // Wait until the killed workers' connections have closed, because a leftover blocking read could take the
      // restored job.
      for (let ms = 0; traffic.connectionCount > 0 && ms < DISCONNECT_TIMEOUT_MS; ms += 5)
        await sleep(5, undefined, { signal });
      traffic.gate.open();
      if (isPaused) traffic.gate.close(processes.listWorkerNames("any"));
      if (snapshot) {
        this.clock?.set(snapshot.timeMs);
        await this.restore(snapshot);
        this.keptEffects = keepsEffects ? snapshot.effects : [];
        this.earlierCalls = earlierCalls;
      }
      this.inheritedJobs = await readKnownJobs(data, this.checkpoint.keys, this.nowMs());
      this.hasWorkerStarted = false;
      for (const job of this.inheritedJobs) {
        if (areStalled && job.state === "running") await job.markStalled?.(data);
        if (this.isPostponed(job)) await job.setDueAt(data, Math.max(job.dueAtMs, job.addedAtMs + POSTPONED_BY_MS));
      }
      if (this.clock) this.clock.programSpeed = speed;
      effects = await this.listEffects();
      if (timeMs > this.nowMs()) this.clock?.set(timeMs);
      processes.beginSchedule();
      traffic.begin([], []);
      traffic.describesStatements = speed === 1;
      this.deployment.checks.isMuted = speed !== 1;
    });
    return effects;
  }

  /** Restores the data under the running workers. Their clock is not set back. */
  async reuseWorkers(snapshot: Snapshot, isPaused = false): Promise<void> {
    const { processes, traffic, testbed } = this.deployment;
    await testbed.deliveries.holdWorkers();
    await this.restore(snapshot);
    this.isAtRest = false;
    this.keptEffects = [];
    this.earlierCalls = [];
    this.inheritedJobs = listKnownJobs(snapshot);
    processes.beginSchedule();
    traffic.begin([], []);
    traffic.describesStatements = true;
    if (!isPaused) traffic.gate.open();
  }

  private async restore({ keys, journals, tables }: Snapshot): Promise<void> {
    const { data, effects } = this.deployment;
    const { tables: failed } = await data.restore({ ...this.checkpoint, keys });
    for (const [database, journal] of journals)
      for (const [table, rows] of groupBy(journal, ({ table }) => table))
        if (!(await database.writeRows(rows))) failed.push(table);
    if (failed.length > 0) throw new UntestableJob(`The table ${failed[0]} could not be restored.`);
    await effects.forget();
    this.deployment.files.forget();
    this.keptFiles = Object.keys(tables).filter(isFileTable);
  }

  /**
   * Returns a function that sleeps, and tells how long the workers were idle since its last call. Waiting for a CPU is
   * not idle time.
   */
  createIdleMeter(): (sleepMs: number) => Promise<number> {
    const { processes, traffic, signal } = this.deployment;
    let polledMs = performance.now();
    return async (sleepMs) => {
      await sleep(sleepMs, undefined, { signal });
      // A worker whose command is paused waits for Holdfast, and has not finished its job.
      const isIdle = (await processes.isIdle()) && !traffic.gate.findNext(processes.listWorkerNames("any"));
      const weight = isIdle ? 1 : BUSY_FRACTION_COUNTED_AS_IDLE;
      const elapsedMs = performance.now() - polledMs;
      polledMs += elapsedMs;
      return weight * elapsedMs;
    };
  }

  async close(): Promise<void> {
    await this.effectList?.close?.();
    await this.deployment.close();
  }
}
