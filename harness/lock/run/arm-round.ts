import { setTimeout as sleep } from "node:timers/promises";
import type { FaultDetail } from "../../contracts/history.ts";
import { type LockPlan, otherTimesMs, type PlannedArm, type PlannedRound } from "../../contracts/lock-plan.ts";
import type { QueueProducer } from "../../contracts/queue.ts";
import { messageOf } from "../../core/errors.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import { driveFaults } from "../../faults/driver.ts";
import type { FaultDefinition, SystemUnderTest } from "../../faults/fault.ts";
import { redisFailover } from "../../faults/redis/failover.ts";
import { type Journal, teeJournal } from "../../history/journal.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { roleOf } from "../../redis/server-info.ts";
import type { RunningTopology } from "../../redis/topologies/topology.ts";
import type { KeyTemplate } from "../trace/key-templates.ts";
import type { EffectLogReader } from "./effect-log.ts";
import { produceJobs, warmUpProducer } from "./load-generator.ts";
import { redisUsageBetween, type ServerCounters } from "./server-counters.ts";
import type { RoundWorkers } from "./worker-process.ts";

/** The orchestrator's resources for one job handler in a round: the planned jobs, queue, journal and effect log. */
export interface JobHandlerResources {
  round: PlannedRound;
  /** The orchestrator's event journal, which is closed at the end of the round. */
  journal: Journal;
  queue: QueueProducer | undefined;
  witness: EffectLogReader;
}

/** The inputs for running one round of a lock or baseline. The servers must be running and empty. */
interface ArmRoundOptions extends JobHandlerResources {
  arm: PlannedArm;
  /** The job handlers of other arms, which run in the same workers under the same faults. */
  companions?: readonly JobHandlerResources[] | undefined;
  plan: LockPlan;
  /** How long a worker may take to end, beyond the TTL and the longest job, ms. */
  finishGraceMs?: number | undefined;
  /** CLOCK_MONOTONIC at the start of the run, ns. */
  startNs: bigint;
  workers: RoundWorkers;
  /** Records the Redis commands on the lock's servers, if tracing is on. */
  trace: RoundCommandTrace | undefined;
  /** Reads Redis's command and CPU counters. Present only if they can be attributed to the lock. */
  readCounters?: (() => Promise<ServerCounters>) | undefined;
  /** Starts measuring CPU usage, so that the report can say whether the machine was the bottleneck. */
  watchProcessors?: (() => () => number | undefined) | undefined;
  system: Omit<SystemUnderTest, "workers">;
  /** Rejects if a Redis server is unreachable at the address that workers use. */
  answers(): Promise<void>;
  /** Looks up a fault's implementation. Default: the fault registry. */
  definitionOf?: (name: string) => FaultDefinition;
  signal: AbortSignal;
  /** Lets the load generator wait until a time in the run. By default it uses short sleeps, which need a warm-up. */
  waitUntil?: (atNs: number) => Promise<void>;
  onPhase(phase: ArmRoundPhase): void;
}

/** Records the Redis commands of one test round, from when the workers have connected until they have exited. */
export interface RoundCommandTrace {
  start(keys: readonly KeyTemplate[], journal: Journal): Promise<void>;
  /** Records the commands that are still being read, and ends the trace. May be called again. */
  stop(): Promise<void>;
}

const FINISH_GRACE_MS = 10_000;
/** How long the queue may take to drain, beyond the time after which it delivers a lost job again, ms. */
const DRAIN_GRACE_MS = 5_000;

/**
 * After an abort, how long to wait for the workers to exit. The next constant limits the wait for the log of job side
 * effects.
 */
const ABORTED_FINISH_MS = 500;
const ABORTED_READ_MS = 3_000;

/** How long simulated locks get to connect before the first fault. It matches the warm-up of real processes. */
const CONNECTING_NS = 50e6;

export type ArmRoundPhase = "load" | "drain" | "end";

/**
 * Connects the workers, runs the load and the faults, heals the faults, drains the queue, ends the workers, and records
 * the effect log. Everything that happened is in the journals afterwards, also when the signal ended the round early.
 */
export async function runArmRound(options: ArmRoundOptions): Promise<void> {
  const { workers } = options;
  // Faults and process events affect every job handler in the workers, so each handler's journal records them.
  const journal = handlersIn(options)
    .map((handler) => handler.journal)
    .reduce(teeJournal);
  try {
    const before = await runLoad(options, journal);
    await endRound(options, journal);
    if (before) await recordUsage(before, options);
  } finally {
    workers.kill();
    await options.trace?.stop();
    journal.close();
  }
}

const handlersIn = (options: ArmRoundOptions): JobHandlerResources[] => [options, ...(options.companions ?? [])];

/**
 * Runs a round's jobs and faults, and drains the queue. Returns Redis's counters from before the load, if they are
 * read.
 */
async function runLoad(options: ArmRoundOptions, journal: Journal): Promise<ServerCounters | undefined> {
  const { plan, round, workers, queue, trace, system, definitionOf, signal, onPhase } = options;
  const { startNs, waitUntil, readCounters } = options;
  for (const handler of handlersIn(options)) await unlessAborted(signal, handler.queue?.setup());
  const keys = await unlessAborted(signal, workers.connect(journal));
  await unlessAborted(signal, trace?.start(keys ?? [], options.journal));
  const takeoversOver = new AbortController();
  const driver = driveFaults({
    faults: round.faults,
    system: { workers: workers.targets, ...system },
    startNs,
    definitionOf,
    journal,
    roundMs: plan.roundMs,
    signal,
    fulfilled: ({ takeoverWaitMs }) => (takeoverWaitMs ? takeoversOver.signal : undefined),
    isControl: options.arm.role === "control",
    // Faults that the user timed stay at their times, and virtual time is never late.
    keepsGaps: plan.profile === "article" && !waitUntil,
  });
  workers.onTrigger(driver.triggered);
  const stopRecordingFailovers = await recordFailovers(system.topology, journal, startNs);
  let before: ServerCounters | undefined;
  try {
    if (waitUntil) await waitUntil(journal.now() + CONNECTING_NS);
    else if (queue) await unlessAborted(signal, warmUpProducer());
    await unlessAborted(signal, driver.injectInitial());
    if (readCounters) before = await unlessAborted(signal, readCounters());
    await unlessAborted(signal, workers.takeJobs(driver.triggersFor));
    const readBusyShare = options.watchProcessors?.();
    const loadStartNs = journal.now();
    mark(journal, "load-start", loadStartNs);
    driver.start(loadStartNs);
    const loads = handlersIn(options).flatMap(({ round, queue, journal }) =>
      queue
        ? { queue, journal, ...produceJobs(round.arrivals, { queue, journal, loadStartNs, signal, waitUntil }) }
        : [],
    );
    onPhase("load");
    await sleepUnlessAborted(plan.roundMs - (journal.now() - loadStartNs) / 1e6, signal);
    for (const { sent } of loads) await sent;
    mark(journal, "load-end", journal.now(), readBusyShare && { busyShare: readBusyShare() });
    const faultsOver = driver.allOver();
    if (queue && round.faults.some(({ takeoverWaitMs }) => takeoverWaitMs)) {
      // A fault may last until another worker takes over the paused holder's lock. End it once the queue is empty,
      // because no takeover can happen then.
      const drained = drainQueue(queue, Number.POSITIVE_INFINITY, takeoversOver.signal);
      await Promise.race([faultsOver, drained]).finally(() => takeoversOver.abort());
    }
    await faultsOver;
    await driver.healAll();
    mark(journal, "healed");
    await unlessAborted(signal, verifyAnswers(options, journal));
    onPhase("drain");
    await Promise.all(
      loads.map(async (load) => {
        await unlessAborted(signal, load.settled());
        const promoteEveryMs = plan.usesDoneMarker ? plan.visibilityMs : undefined;
        const limitMs = longestExecutionMs(plan, round) + 2 * plan.visibilityMs + DRAIN_GRACE_MS;
        const result = await unlessAborted(signal, drainQueue(load.queue, limitMs, signal, promoteEveryMs));
        mark(load.journal, result.drained ? "drained" : "gave-up", undefined, result);
      }),
    );
  } catch (error) {
    // After an abort, keep what was recorded and skip the rest of the round.
    if (!signal.aborted) throw error;
  } finally {
    await driver.healAll();
    stopRecordingFailovers();
  }
  return before;
}

async function recordUsage(before: ServerCounters, options: ArmRoundOptions): Promise<void> {
  const { plan, queue, journal, readCounters, signal } = options;
  if (!readCounters || signal.aborted) return;
  const usage = redisUsageBetween(before, await readCounters(), plan.queueOn === "lock" ? queue : undefined);
  if (usage) mark(journal, "usage", undefined, usage);
}

/**
 * Records an event if a server is still unreachable after all faults have been healed, which makes the run
 * inconclusive.
 */
async function verifyAnswers({ answers }: ArmRoundOptions, journal: Journal): Promise<void> {
  try {
    await answers();
  } catch (error) {
    mark(journal, "no-answer", undefined, { error: messageOf(error) });
  }
}

/** How long a worker may need for one job: it waits until another's lease ends, and then does the longest job. */
const longestExecutionMs = (plan: LockPlan, { arrivals }: PlannedRound): number =>
  plan.ttlMs +
  otherTimesMs(plan) +
  arrivals.reduce((longest, { durationUs }) => Math.max(longest, durationUs / 1000), 0);

async function endRound(options: ArmRoundOptions, journal: Journal): Promise<void> {
  const { plan, round, workers, trace, finishGraceMs = FINISH_GRACE_MS, signal, onPhase } = options;
  onPhase("end");
  const limitMs = longestExecutionMs(plan, round) + finishGraceMs;
  const killed = await workers.finish(signal.aborted ? ABORTED_FINISH_MS : limitMs);
  for (const name of killed) mark(journal, "worker-killed", undefined, { name });
  await trace?.stop();
  for (const handler of handlersIn(options)) await recordEffectLog(handler, signal);
}

async function recordEffectLog({ witness, journal }: JobHandlerResources, signal: AbortSignal): Promise<void> {
  const entries = witness.entries();
  const inTime = signal.aborted ? Promise.race([entries, sleep(ABORTED_READ_MS, [])]) : entries;
  for (const { execution, job, key, outcome, fencingToken, ...detail } of await inTime) {
    journal.record({ op: "witness", phase: "info", execution, job, key, outcome, fencingToken, detail });
  }
}

function mark(journal: Journal, outcome: string, atNs?: number, detail?: DrainResult | Record<string, unknown>): void {
  journal.record({
    op: "round",
    phase: "info",
    outcome,
    atNs,
    detail: detail && { ...detail },
  });
}

interface DrainResult {
  drained: boolean;
  waiting: number;
  pending: number;
}

const DRAIN_POLL_MS = 40;

/**
 * Waits until nothing is waiting or pending in the queue, for at most `limitMs`.
 * @param promoteEveryMs how often scheduled retries are made due. A worker whose clock was ahead has scheduled them too
 * late
 */
async function drainQueue(
  queue: QueueProducer,
  limitMs: number,
  signal: AbortSignal,
  promoteEveryMs?: number,
): Promise<DrainResult> {
  const deadline = performance.now() + limitMs;
  let promoteAtMs = 0;
  for (;;) {
    if (promoteEveryMs !== undefined && performance.now() >= promoteAtMs) {
      await queue.promoteRetries?.();
      promoteAtMs = performance.now() + promoteEveryMs;
    }
    const { waiting, pending } = await queue.depth();
    if (waiting === 0 && pending === 0) return { drained: true, waiting, pending };
    if (signal.aborted || performance.now() > deadline) return { drained: false, waiting, pending };
    await sleepUnlessAborted(DRAIN_POLL_MS, signal);
  }
}

const POLL_MS = 100;

/**
 * Records each Sentinel failover as a fault, because it explains later events even though it was not injected. The
 * fault lasts until the old primary steps down. Returns a function that stops recording.
 */
async function recordFailovers(
  { nodes, sentinelGroup }: Pick<RunningTopology, "nodes" | "sentinelGroup">,
  journal: Journal,
  startNs: bigint,
): Promise<() => void> {
  if (!sentinelGroup) return () => {};
  const ended = new AbortController();
  let count = 0;
  const unsubscribe = await sentinelGroup.onFailover(({ atNs, node, former }) => {
    count += 1;
    const id = `failover-${count}`;
    const record = (action: "observed" | "heal", at: number) => {
      const detail: FaultDetail = {
        id,
        name: "failover",
        target: node,
        params: {},
        plannedAtMs: null,
        action,
        lasts: true,
        effects: redisFailover.effects({}),
      };
      journal.record({ op: "fault", phase: "info", outcome: action, atNs: at, detail: { ...detail } });
    };
    record("observed", Number(atNs - startNs));
    const old = nodes.find(({ name }) => name === former);
    void untilDemoted(old, ended.signal).then(() => record("heal", journal.now()));
  });
  return () => {
    unsubscribe();
    ended.abort();
  };
}

async function untilDemoted(node: RedisNodeHandle | undefined, signal: AbortSignal): Promise<void> {
  while (node?.server?.alive && !signal.aborted) {
    const role = await roleOf(node.admin).catch(() => "gone");
    if (role !== "master") return;
    await sleep(POLL_MS);
  }
}
