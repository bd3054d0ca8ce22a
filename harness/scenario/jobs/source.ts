// Lets the race search test a queue job instead of an HTTP request. The producer runs once, and each test run re-enqueues the data that it stored.

import type { Redis } from "ioredis";
import { UsageError } from "../../core/errors.ts";
import { importTypeScript } from "../../core/load-module.ts";
import { measureSlowdown } from "../../program/clock.ts";
import type { AppPlan } from "../../program/plan.ts";
import { hasRole } from "../../program/queues.ts";
import { type KeyCopies, listKeyCopies } from "../../redis/key-copies.ts";
import { type LoadedScenario, loadStubsAndIgnores, type StubsAndIgnores } from "../load.ts";
import type { DequeuedJob } from "../outcome.ts";
import type { Checkpoint } from "../real/data.ts";
import type { RecordedJob } from "../real/deliveries.ts";
import type { Deployment } from "../real/deployment.ts";
import type { ActionSource } from "../real/runner.ts";
import { toKeyId } from "../search/access.ts";
import { describeQueueData, isQueueCommand, listNonQueueKeys, listQueueFields } from "../search/job.ts";
import type { ScenarioOutline } from "../trial.ts";
import { classifyJobRow } from "./job-row.ts";
import { addJob } from "./producer.ts";

const JOB_SCENARIO_NAME = "default";
const JOB_ACTION_NAME = "job";
/** How long to wait for a worker to take the first job. Workers may start slowly, and poll rarely. */
const FIRST_DEQUEUE_TIMEOUT_MS = 30_000;
const SLOW_JOB_IDLE_THRESHOLD_MS = 500;
/** The idle time after which a job counts as finished: its longest observed gap, plus a margin for late timers and slow external servers. */
const toIdleTimeoutMs = (longestIdleMs: number): number => 1.5 * longestIdleMs + 40;

/** Thrown if the job cannot be tested. The message is ready to show to the user. */
export class UntestableJob extends UsageError {}

export class JobSource implements ActionSource {
  readonly backgroundWindowMs = 3_000;
  outlines: ScenarioOutline[] = [];
  private readonly additions: StubsAndIgnores;
  private facts: DequeuedJob | undefined;
  /** The longest idle gap between two steps of the job, measured on its first run. */
  private longestIdleMs: number | undefined;

  /** Loads the user's optional file with stubs and ignored fields. @throws UsageError if the file is invalid */
  static async open({ scenario }: AppPlan, cwd: string): Promise<JobSource> {
    return new JobSource(scenario === undefined ? {} : await loadStubsAndIgnores(scenario, cwd, importTypeScript));
  }

  private constructor(additions: StubsAndIgnores) {
    this.additions = additions;
  }

  get hosts(): string[] {
    return Object.keys(this.additions.services ?? {});
  }

  /** The limitations of testing this job, for the report's "Not tested" list. */
  get leftOut(): string[] {
    return [
      ...(this.facts ? [describeQueueData(this.facts)] : []),
      ...(this.hosts.length === 0 ? ["calls to external services, which need stubs (--scenario)"] : []),
    ];
  }

  async load(): Promise<LoadedScenario> {
    // The scenario's action is a no-op, because Holdfast enqueues the job itself by restoring the data that the producer stored.
    return { ...this.additions, actions: { [JOB_ACTION_NAME]: async () => new Response() } };
  }

  /** Runs the job once to learn its queue and duration. The returned checkpoint has everything that the producer stored except the job itself. @throws UsageError */
  async setUp(deployment: Deployment): Promise<Map<string, Checkpoint>> {
    const { data, traffic, testbed, player, processes, options } = deployment;
    const { deliveries } = testbed;
    await deployment.startService();
    await player.setUp();
    const started = await data.makeCheckpoint();
    const readAdded = await deliveries.beginAdding();
    await addJob(deployment);
    const added = await readAdded();
    if (processes.pauseTimeout) throw new UntestableJob(processes.pauseTimeout);
    if (added.names.length === 0)
      throw new UntestableJob(
        "The --start command stored nothing in this run's Redis or PostgreSQL. Make it use REDIS_URL or DATABASE_URL.",
      );
    const queued = await data.makeCheckpoint();

    // Commands that workers send before they receive the job count as background traffic.
    traffic.begin([], []);
    traffic.isStarting = true;
    traffic.isRecording = true;
    const startedAtMs = Date.now();
    const offeredMs = performance.now();
    const sources = await deliveries.offer(
      added,
      "first",
      options.plan.startWithinMs ?? FIRST_DEQUEUE_TIMEOUT_MS * measureSlowdown(),
    );
    const waitedMs = performance.now() - offeredMs;
    if (processes.pauseTimeout) throw new UntestableJob(processes.pauseTimeout);
    if (sources.length === 0)
      throw new UntestableJob(
        `No worker took the job, which is waiting in ${added.names.slice(0, 5).join(", ")}. Check the queue's name. For a slow worker, add --start-within.${processes.quoteOutput()}`,
      );
    const job = added.narrowTo(sources);
    const seemsBusy = deliveries.completion.trackWorker(job);
    await deliveries.freeWorkers();
    const facts = await deliveries.describe(added, sources, waitedMs);
    const knownMs = this.longestIdleMs;
    const idleMs = await deliveries.completion.wait(
      facts,
      knownMs === undefined ? options.backgroundWindowMs : toIdleTimeoutMs(knownMs),
      seemsBusy,
    );
    this.longestIdleMs ??= idleMs;
    facts.idleMs = toIdleTimeoutMs(this.longestIdleMs);
    const lastCommands = this.findLastCommands(deployment, facts);
    if (this.facts) facts.row = this.facts.row;
    else {
      const written = await listWrittenData(deployment, facts, queued);
      facts.row = await classifyJobRow(deployment, { job, facts, queued, startedAtMs });
      this.outlines = [await this.describeOutline(deployment, facts, written)];
    }
    this.facts = facts;
    deliveries.recordedJob = { job, facts, ...lastCommands };

    player.stubs.received.length = 0;
    await deliveries.holdWorkers();
    await data.restore(queued);
    await job.remove();
    const checkpoint = await data.makeCheckpoint();
    traffic.gate.open();
    // Do not reset the workers' heartbeat keys between test runs. They are recognized as the keys with a TTL that existed before any job.
    const spared = [...started.keys].flatMap(([id, { ttlMs }]) => (ttlMs > 0 && checkpoint.keys.has(id) ? id : []));
    return new Map([[JOB_SCENARIO_NAME, { ...checkpoint, spared }]]);
  }

  /** Finds the commands that mark the end of the job, from the traffic of its first run. */
  private findLastCommands(
    { traffic, effects }: Deployment,
    facts: DequeuedJob,
  ): Pick<RecordedJob, "lastStep" | "ending"> {
    const sent = traffic.log.commands.filter(({ kind }) => !traffic.isBackgroundKind(kind));
    const { kind, atMs = 0 } = sent.at(-1) ?? {};
    const isEnding = atMs > effects.lastMs && sent.filter((other) => other.kind === kind).length === 1;
    return {
      lastStep: sent.findLast((command) => !isQueueCommand(command, facts))?.kind,
      ending: isEnding && facts.idleMs! > SLOW_JOB_IDLE_THRESHOLD_MS ? kind : undefined,
    };
  }

  /** Decides which tables and keys to compare, from the effects of the job's first run. @throws UntestableJob */
  private async describeOutline(
    { data, processes }: Deployment,
    facts: DequeuedJob,
    { tables, keys }: WrittenData,
  ): Promise<ScenarioOutline> {
    const queueFields = listQueueFields(facts, await data.readCatalog());
    const changed = tables.filter((name) => !queueFields.includes(name));
    if (changed.length + keys.length === 0)
      throw new UntestableJob(
        "The job changed no row and no key, and called no stub, so a duplicate run cannot be detected. " +
          `Name its effect with --effect, or add --postgres, or stub its external calls with --scenario. If it sleeps before its work, add --background-within.${processes.quoteOutput()}`,
      );
    return {
      name: JOB_SCENARIO_NAME,
      actions: [JOB_ACTION_NAME],
      idempotent: [],
      ignore: [...(this.additions.ignore ?? []), ...queueFields],
      hosts: this.hosts,
      comparedKeys: [...new Set(keys.map(toKeyId))],
      isJob: true,
    };
  }
}

interface WrittenData {
  tables: string[];
  keys: string[];
}

/** Lists the tables that the job's run has changed, and the Redis keys that its own code used. */
async function listWrittenData(
  { data, traffic, player }: Deployment,
  facts: DequeuedJob,
  before: Checkpoint,
): Promise<WrittenData> {
  const keys = traffic.log.commands
    .filter(({ kind }) => !traffic.isBackgroundKind(kind))
    .flatMap((command) => listNonQueueKeys(command, facts));
  keys.push(...(await listFollowUpQueues(data.redis, before.keys)));
  return { tables: Object.keys(await player.readEffects()), keys };
}

/** Redis lists that the job created. They are assumed to be queues of follow-up jobs for workers outside this run. */
export async function listFollowUpQueues(redis: Redis, queued: KeyCopies): Promise<string[]> {
  const lists: string[] = [];
  for (const [id, { db, key }] of await listKeyCopies(redis)) {
    const name = key.toString("latin1");
    const isKnown = queued.has(id) || hasRole("noJobs", name) || hasRole("running", name);
    if (!isKnown && (await redis.select(db).then(() => redis.type(key))) === "list") lists.push(name);
  }
  return lists;
}
