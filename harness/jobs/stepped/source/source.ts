// Lets the race search test a queue job instead of an HTTP request. The producer runs once, and each test run
// re-enqueues the data that it stored.

import type { Redis } from "ioredis";
import { UsageError } from "../../../core/errors.ts";
import { importTypeScript } from "../../../core/load-module.ts";
import { listListeningPorts } from "../../../core/open-files.ts";
import type { ActionSource } from "../../../races/real/runner.ts";
import { type KeyCopies, listKeyCopies } from "../../../redis/key-copies.ts";
import { measureSlowdown } from "../../../service/clock.ts";
import { toKeyId } from "../../../service/data/access.ts";
import type { Checkpoint, Databases } from "../../../service/data/data.ts";
import { findExtraWorkSources } from "../../../service/data/extra-work.ts";
import type { DequeuedJob } from "../../../service/data/outcome.ts";
import type { RecordedJob } from "../../../service/host/deliveries.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { findLongLoops } from "../../../service/host/long-loops.ts";
import { type ProxiedCommand, QUEUE_POLL } from "../../../service/host/traffic.ts";
import { type AppPlan, JOB_PAIR_IDS } from "../../../service/plan.ts";
import { nameCall } from "../../../service/providers/calls.ts";
import { listBullQueues, listFinishedFollowUps } from "../../../service/queues/bull-keys.ts";
import {
  describeQueueData,
  isQueueCommand,
  listNonQueueKeys,
  listQueueFields,
} from "../../../service/queues/job-commands.ts";
import { adviseOnJobName } from "../../../service/queues/job-options.ts";
import { readKnownJobs } from "../../../service/queues/known-jobs.ts";
import { hasRole } from "../../../service/queues/queues.ts";
import { type LoadedScenario, loadStubsAndIgnores } from "../../../service/scenario/load.ts";
import { JOB_PAIR_SCENARIO, type ScenarioOutline } from "../../../service/scenario/trial.ts";
import { OWN_PORT_ADVICE } from "../../../service/workers.ts";
import { explainRefusals, FailingJob, UntestableJob, watchFirstRun } from "./first-run.ts";
import { captureFollowUp } from "./follow-up.ts";
import { classifyJobRow } from "./job-row.ts";
import { explainMissingRows } from "./missing-rows.ts";
import { addJob } from "./producer.ts";
import { explainStartUpWork } from "./start-up-work.ts";
import { planReadControls } from "./unused-reads.ts";

export const JOB_SCENARIO_NAME = "default";
const JOB_ACTION_NAME = "job";
const nameJob = (id: number): string => `job ${id}`;
/** How long to wait for a worker to take the first job. Workers may start slowly, and poll rarely. */
const FIRST_DEQUEUE_TIMEOUT_MS = 30_000;
const NOT_CONNECTED =
  "No worker is connected to this run's servers. Holdfast sets REDIS_URL, REDIS_HOST and REDIS_PORT, and PORT is a free port for HTTP. If the worker reads Redis's address elsewhere, add --env 'NAME={url}' or --env 'NAME={port}'.";
const NO_POSTGRES =
  "This run has no PostgreSQL. If the worker needs one, add --postgres with its schema, or --postgres empty.";
const EXITED_EARLY =
  "It may have exited before its write was sent: await that write, or remove the call that ends the process.";
const SLOW_JOB_IDLE_THRESHOLD_MS = 500;
/**
 * The idle time after which a job counts as finished: its longest observed gap, plus a margin for late timers and slow
 * external servers.
 */
const toIdleTimeoutMs = (longestIdleMs: number): number => 1.5 * longestIdleMs + 40;

const isEmptyPoll = ({ sql = "", rowCount }: ProxiedCommand, { library }: DequeuedJob): boolean =>
  library !== undefined && QUEUE_POLL.test(sql) && rowCount === 0;

/** What the job did in its first run. */
export interface JobSummary {
  /** The outside calls and emails that count as effects, and those that do not, such as reads. */
  calls: string[];
  uncountedCalls: string[];
  /** The GET requests that may be effects, because the job does not need their replies. */
  unusedReads?: string[];
  /** The tables, key patterns and files in which the job left its own data. */
  data: string[];
  /** The files that the job wrote, but that contain only a log. */
  logs: string[];
  /** The tables and columns that are not compared. */
  ignored: readonly string[];
  /** True if a known queue would not run the job again after its worker's death. */
  isDeliveredOnce?: boolean;
  /** True if the job is a row that the program claims with its own SQL. */
  isClaimedBySql?: boolean;
  /**
   * How long idle workers can still be busy with the job. Absent if they also do other work, which takes longer to tell
   * from the job's.
   */
  idleMs?: number | undefined;
}

export class JobSource implements ActionSource {
  readonly backgroundWindowMs = 3_000;
  outlines: ScenarioOutline[] = [];
  summary: JobSummary | undefined;
  /** The scenarios that redeliver this job's follow-up jobs. Each is named by the start of its queue's keys. */
  followUps: string[] = [];
  /** Whether `outlines` gets the scenario with two different jobs. */
  private readonly hasPair: boolean;
  private readonly name: string;
  private readonly additions: Omit<LoadedScenario, "actions">;
  private readonly hasChecks: boolean;
  private deployment: Deployment | undefined;
  private facts: DequeuedJob | undefined;
  /** The longest idle gap between two steps of the job, measured on its first run. */
  private longestIdleMs: number | undefined;

  /** Loads the user's optional file with stubs and ignored fields. @throws UsageError if the file is invalid */
  static async open(
    { scenario, check, never = [], assume }: AppPlan,
    cwd: string,
    hasDefaultStubs = false,
    name = JOB_SCENARIO_NAME,
  ): Promise<JobSource> {
    const given = scenario === undefined ? {} : await loadStubsAndIgnores(scenario, cwd, importTypeScript);
    return new JobSource({ ...given, hasDefaultStubs, assume }, name, check !== undefined || never.length > 0);
  }

  private constructor(additions: JobSource["additions"], name: string, hasChecks: boolean) {
    this.hasChecks = hasChecks;
    this.hasPair = name === JOB_PAIR_SCENARIO;
    this.name = this.hasPair ? JOB_SCENARIO_NAME : name;
    this.additions = additions;
  }

  get hosts(): string[] {
    return Object.keys(this.additions.services ?? {});
  }

  /** The limitations of testing this job, for the report's "Not tested" list. */
  get leftOut(): string[] {
    return [
      ...(this.facts ? [describeQueueData(this.facts)] : []),
      ...(this.hosts.length === 0 && !this.additions.hasDefaultStubs
        ? ["calls to external services, which have no stubs with --network host"]
        : []),
    ];
  }

  async load(): Promise<LoadedScenario> {
    // The scenario's action is a no-op, because Holdfast enqueues the job itself by restoring the data that the
    // producer stored.
    const ofPair = JOB_PAIR_IDS.map((id) => [nameJob(id), () => this.runProducer(id)]);
    const actions = { [JOB_ACTION_NAME]: async () => new Response(), ...Object.fromEntries(ofPair) };
    return { ...this.additions, actions, ...(this.hasChecks && { observe: () => this.readChecks() }) };
  }

  /** The results of `--never` and `--check`. They are compared with those of a single delivery, as the data is. */
  private async readChecks(): Promise<Record<string, string>> {
    const { checks, effects, options } = this.deployment!;
    const failure = await checks.runCommand(options.plan.effects ? await effects.list() : []);
    const hasLine = checks.takeFailures().length > 0;
    return { "--check": failure ? "fails" : "passes", "--never": hasLine ? "matches a line" : "matches no line" };
  }

  /** A producer that fails has reported its failure, so its job counts as rejected, like a request with status 409. */
  private async runProducer(id: number): Promise<Response> {
    try {
      await addJob(this.deployment!, id, true);
      return new Response();
    } catch (error) {
      if (!(error instanceof UsageError) || error.code !== "START_FAILED") throw error;
      return new Response(null, { status: 409 });
    }
  }

  /**
   * Runs the job once to learn its queue and duration. The returned checkpoint has everything that the producer stored
   * except the job itself.
   * @throws UsageError
   */
  async setUp(deployment: Deployment): Promise<Map<string, Checkpoint>> {
    const { data, traffic, testbed, player, processes, effects, options } = deployment;
    const { deliveries } = testbed;
    this.deployment = deployment;
    const firstTransaction = await data.readNextTransactionId();
    await deployment.startService();
    await player.setUp();
    const started = await data.makeCheckpoint();
    const readAdded = await deliveries.beginAdding();
    const startUp = { from: firstTransaction, until: await data.readNextTransactionId() };
    const effectsBefore = (await effects.list()).length;
    const forcedEnd = await addJob(deployment);
    const dequeueTimeoutMs = options.plan.startWithinMs ?? FIRST_DEQUEUE_TIMEOUT_MS * measureSlowdown();
    const added =
      this.name === JOB_SCENARIO_NAME
        ? await readAdded()
        : await captureFollowUp(deployment, this.name, dequeueTimeoutMs);
    if (processes.pauseTimeout) throw new UntestableJob(processes.pauseTimeout);
    if (added.names.length === 0)
      throw new UntestableJob(
        `The --start command stored nothing in this run's Redis or PostgreSQL. ${forcedEnd ?? `${EXITED_EARLY} It must also use REDIS_URL or DATABASE_URL.`}`,
      );
    const jobs = await readKnownJobs(data, started.keys);
    const queued = await data.makeCheckpoint();
    player.stubs.received.length = 0;
    const noteChangedFiles = deployment.files.discover();
    const requireSuccess = watchFirstRun(deployment, started.keys);

    // Commands that workers send before they receive the job count as background traffic.
    traffic.begin([], []);
    traffic.isStarting = true;
    traffic.describesStatements = true;
    traffic.isRecording = true;
    const startedAtMs = Date.now();
    const offeredMs = performance.now();
    // A worker that a store has refused fails its first run anyway, and `explainError` names that store.
    const isHopeless = () => explainRefusals(deployment) !== undefined;
    const sources = await deliveries.offer(added, "first", dequeueTimeoutMs, { isHopeless });
    const waitedMs = performance.now() - offeredMs;
    const claimKind = traffic.log.commands.findLast(({ sql }) =>
      sources.some((name) => sql?.includes(name.split(".").at(-1)!)),
    )?.kind;
    if (processes.pauseTimeout) throw new UntestableJob(processes.pauseTimeout);
    if (sources.length === 0) {
      // Bull and BullMQ would list a job in any of their queues.
      const whyMissing = forcedEnd ?? (listBullQueues(started.keys).length > 0 && EXITED_EARLY);
      if (whyMissing && jobs.length === 0 && traffic.connectionCount > 0)
        throw new UntestableJob(
          `No worker took a job, and --start may not have added one: it had stored only ${added.names.slice(0, 5).join(", ")}. ${whyMissing}`,
        );
      const advice =
        traffic.connectionCount > 0 ? `Check the queue's name${describeServedQueues(started.keys)}.` : NOT_CONNECTED;
      throw new UntestableJob(
        `No worker took the job, which is waiting in ${added.names.slice(0, 5).join(", ")}. ${advice} For a slow worker, add --start-within.${processes.quoteOutput()}`,
      );
    }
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
    const lastActivity = traffic.log.commands.findLast((command) => !isEmptyPoll(command, facts));
    testbed.knownSilenceMs = traffic.nowMs() - Math.max(effects.lastMs, lastActivity?.atMs ?? 0);
    await requireSuccess();
    this.longestIdleMs ??= idleMs;
    facts.idleMs = toIdleTimeoutMs(this.longestIdleMs);
    const lastCommands = this.findLastCommands(deployment, facts);
    const own = traffic.log.commands.filter(
      (one) => !traffic.isBackgroundKind(one.kind) && !isQueueCommand(one, facts),
    );
    const extraWork = await findExtraWorkSources(
      data,
      queued.keys,
      own.map(({ words = [] }) => words),
    );
    noteChangedFiles(this.additions.ignore ?? []);
    if (this.facts) facts.row = this.facts.row;
    else {
      const hasOtherWork = traffic.log.commands.some(
        (one) => traffic.isBackgroundKind(one.kind) && !isQueueCommand(one, facts) && !isEmptyPoll(one, facts),
      );
      const missingRows = await explainMissingRows(deployment);
      const written = await listWrittenData(deployment, facts, queued);
      const hasSeenEffect = (await effects.list()).length > effectsBefore;
      const startUpWork =
        hasSeenEffect || this.name !== JOB_SCENARIO_NAME ? undefined : await explainStartUpWork(deployment, startUp);
      this.followUps = listFinishedFollowUps(queued.keys, await listKeyCopies(data.redis));
      const listUnusedReads = await planReadControls(deployment, { job, facts, queued });
      facts.row = await classifyJobRow(deployment, { job, facts, queued, startedAtMs });
      if (startUpWork && !(await hasCallsOrData(data, facts, written)))
        throw new UntestableJob(`The job did nothing. ${startUpWork}`);
      this.outlines = [await this.describeOutline(deployment, facts, written, missingRows)];
      const { ignore } = this.outlines[0]!;
      const pair = { name: JOB_PAIR_SCENARIO, actions: JOB_PAIR_IDS.map(nameJob), isJobPair: true };
      if (this.hasPair) this.outlines.push({ ...this.outlines[0]!, ...pair });
      this.summary = {
        ...written.summary,
        data: written.summary.data.filter((name) => !ignore.includes(name)),
        unusedReads: this.name === JOB_SCENARIO_NAME ? await listUnusedReads() : [],
        ignored: ignore,
        isDeliveredOnce: jobs.length > 0 && jobs.every(({ isRedeliverable }) => !isRedeliverable),
        isClaimedBySql: jobs.length === 0 && !facts.library && job.tables.length > 0,
        idleMs: jobs.length > 0 && !hasOtherWork ? facts.idleMs : undefined,
      };
    }
    this.facts = facts;
    deliveries.recordedJob = { job, facts, claimKind, extraWork, longLoops: findLongLoops(own), ...lastCommands };

    player.stubs.received.length = 0;
    await deliveries.holdWorkers();
    await data.restore(queued);
    await job.remove();
    const checkpoint = await data.makeCheckpoint();
    traffic.gate.open();
    deployment.checks.takeFailures();
    // Do not reset the workers' heartbeat keys between test runs. They are recognized as the keys with a TTL that
    // existed before any job.
    const spared = [...started.keys].flatMap(([id, { ttlMs }]) => (ttlMs > 0 && checkpoint.keys.has(id) ? id : []));
    return new Map([
      [this.name, { ...checkpoint, spared }],
      [JOB_PAIR_SCENARIO, { ...started, spared }],
    ]);
  }

  /** A worker that cannot reach its store often exits or takes no job. The store is then the better explanation. */
  explainError(deployment: Deployment, error: UsageError): UsageError {
    // Mention TLS only after a failure, because the job may not need the connection that uses it.
    if (deployment.tlsClient) error.message = `${adviseOnRedisTls(deployment.tlsClient)}\n${error.message}`;
    if (error.code === "PROGRAM_ENDED" && !error.message.includes(OWN_PORT_ADVICE))
      error.message += explainExit(deployment);
    if (error instanceof FailingJob || error.code === "OWN_SERVER") return error;
    // Timing decides whether a worker without Redis fails its start or its job, so both must give the same verdict.
    const refusal = explainRefusals(deployment) || (deployment.tlsClient && error.message);
    return refusal ? new FailingJob(refusal) : error;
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
    { data, processes, options, player }: Deployment,
    facts: DequeuedJob,
    written: WrittenData,
    missingRows: string | undefined,
  ): Promise<ScenarioOutline> {
    const { tables, keys } = written;
    const queueFields = listQueueFields(facts, await data.readCatalog());
    const changed = tables.filter((name) => !queueFields.includes(name));
    // A job may use a key and leave nothing behind, as with a lock around the query that found no row.
    const hasEffect = options.plan.effects || (await hasCallsOrData(data, facts, written));
    if ((changed.length + keys.length === 0 || (missingRows && !hasEffect)) && this.name === JOB_SCENARIO_NAME)
      throw new UntestableJob(
        missingRows
          ? `The job did nothing. ${missingRows}`
          : describeMissingEffect(options.plan) + processes.quoteOutput(),
      );
    return {
      name: this.name,
      actions: [JOB_ACTION_NAME],
      idempotent: [],
      ignore: [...(this.additions.ignore ?? []), ...queueFields],
      hosts: this.hosts,
      ignoredCalls: [...player.stubs.usedIgnoreEntries],
      comparedKeys: [...new Set(keys.map(toKeyId))],
      isJob: true,
    };
  }
}

interface WrittenData {
  tables: string[];
  keys: string[];
  summary: Omit<JobSummary, "ignored">;
}

async function hasCallsOrData(data: Databases, facts: DequeuedJob, { summary }: WrittenData): Promise<boolean> {
  const queueFields = listQueueFields(facts, await data.readCatalog());
  return summary.calls.length > 0 || summary.data.some((name) => !queueFields.includes(name));
}

export const describeMissingEffect = (plan: AppPlan): string =>
  `The job changed no row and no key, and called no stub, so a duplicate run cannot be detected.${adviseOnJobName(plan)} ` +
  `If it writes to PostgreSQL, add --postgres; for a log line, add --effect. If it sleeps before its work, add --background-within.`;

/** Names what a worker that has exited may have lacked: a port that another worker has taken, or PostgreSQL. */
function explainExit({ processes, hasPostgres }: Deployment): string {
  const given = processes.members.map(({ port }) => port);
  const fixed = listListeningPorts(processes.listPids()).find((port) => !given.includes(port));
  if (fixed !== undefined)
    return `\nAnother worker listens on port ${fixed}, which only one can do. ${OWN_PORT_ADVICE}`;
  return hasPostgres ? "" : `\n${NO_POSTGRES}`;
}

const adviseOnRedisTls = (process: string): string =>
  `${process} connects to Redis with TLS, which this run's Redis does not offer. Turn TLS off for the test, for example by setting the client's \`tls\` option only if REDIS_URL begins with rediss://.`;

function describeServedQueues(keys: KeyCopies): string {
  const names = listBullQueues(keys).map(({ name }) => name);
  return names.length > 0 ? `: the workers serve ${names.join(", ")}` : "";
}

/** Lists the tables that the job's run has changed, and the Redis keys that its own code used. */
async function listWrittenData(
  { data, traffic, player, files }: Deployment,
  facts: DequeuedJob,
  before: Checkpoint,
): Promise<WrittenData> {
  const keys = traffic.log.commands
    .filter(({ kind }) => !traffic.isBackgroundKind(kind))
    .flatMap((command) => listNonQueueKeys(command, facts));
  keys.push(...(await listFollowUpQueues(data.redis, before.keys)));
  const { stubs } = player;
  const nameCalls = (areEffects: boolean) =>
    stubs.received.filter((call) => stubs.isEffect(call) === areEffects).map(nameCall);
  const keyIds = [...new Set(keys.map(toKeyId))];
  const stored = { ...(await data.readChanges()), ...(await data.readChangedKeys(before, keyIds, 0)) };
  const summary = {
    calls: nameCalls(true),
    uncountedCalls: [...new Set(nameCalls(false))],
    data: [...Object.keys(stored), ...files.tables],
    logs: [...files.logs],
  };
  return { tables: [...Object.keys(await player.readEffects()), ...files.tables], keys, summary };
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
