import { setMaxListeners } from "node:events";
import type { ArmRound } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import type { LockPlan, PlannedArm, PlannedRound } from "../../contracts/lock-plan.ts";
import { MUTEX_SERVER } from "../../contracts/mutex-server.ts";
import { randomStream } from "../../core/random-stream.ts";
import { sourceAddress } from "../../faults/proxy/sources.ts";
import type { Journal, JournalEntry } from "../../history/journal.ts";
import type { VirtualNetwork } from "../../simulation/net/network.ts";
import { simulatedFault } from "../../simulation/servers/server-faults.ts";
import { SimulatedServer } from "../../simulation/servers/servers.ts";
import { runWorld, startServers, type VirtualWorld } from "../../simulation/servers/world.ts";
import { VirtualProcess, type VirtualTime } from "../../simulation/time/virtual-time.ts";
import { redirectToSimulatedRedis } from "../call/redirect-virtual.ts";
import type { WorkerAssignment } from "../messages.ts";
import { runArmRound } from "../run/arm-round.ts";
import { startMutexServer } from "../run/mutex-server.ts";
import { type ConnectQueueProducer, listArmRounds, loadQueueProducer } from "../run/planned-rounds.ts";
import { sentinelAddress } from "../run/run-servers.ts";
import { hasOnlyWorkloadCommands, type ServerCounters } from "../run/server-counters.ts";
import { createRoundWorkers } from "../run/worker-process.ts";
import { KEY_PREFIX } from "./direct-calls.ts";
import { SimulatedEffectLog } from "./effect-log.ts";
import { SimulatedQueue, usesSimulatedQueue } from "./queue.ts";
import { traceSimulatedRedisServers } from "./trace.ts";
import { type LoadWorkerModules, startSimulatedWorker } from "./worker.ts";

export interface PlanToSimulate extends Pick<RoundToSimulate, "areTimersExact" | "onWorld"> {
  plan: LockPlan;
  /** The simulation's random seed. Default: the plan's seed. */
  seed?: number;
  /** Gets each event as it is recorded. */
  onEvent?: OnEvent;
  startProcess: LoadWorkerModules;
}

/**
 * Carries out a lock plan in virtual time. The same input gives the same output, to the byte. `prepareThread` must have
 * been called.
 */
export async function simulateRounds({
  plan,
  seed = plan.seed,
  onEvent,
  ...rest
}: PlanToSimulate): Promise<ArmRound[]> {
  const armRounds: ArmRound[] = [];
  for (const armRound of listArmRounds(plan)) {
    const events: HistoryEvent[] = [];
    await streamSimulatedRoundEvents({ seed, ...rest, ...armRound }, (event) => {
      events.push(event);
      onEvent?.(event);
    });
    events.sort((a, b) => a.atNs - b.atNs);
    armRounds.push({ arm: armRound.arm.name, round: armRound.round.round, events });
  }
  return armRounds;
}

export interface RoundToSimulate {
  plan: LockPlan;
  round: PlannedRound;
  arm: PlannedArm;
  /** Decides the random choices that the plan leaves open, such as tokens and the delays of packets. */
  seed: number;
  /** The start of the round, ns since the start of the run. */
  startNs?: number;
  /** True: timers fire without their usual delay. */
  areTimersExact?: boolean | undefined;
  startProcess: LoadWorkerModules;
  /** Called with the round's simulated clock and network, before anything runs. */
  onWorld?: ((world: VirtualWorld) => void) | undefined;
}

/**
 * Simulates one round of a lock or no-lock baseline, and emits each event as soon as it is recorded, so a few are out
 * of time order. The same input gives byte-identical events.
 */
export async function streamSimulatedRoundEvents(options: RoundToSimulate, onEvent: OnEvent): Promise<void> {
  const connectProducer = usesSimulatedQueue(options.plan) ? undefined : await loadQueueProducer(options.plan);
  // A client stored in the user's module keeps its simulation reachable forever. Clearing the listener lets the events
  // be garbage-collected.
  let listener: OnEvent | undefined = onEvent;
  await runInVirtualTime({ connectProducer, ...options }, (event) => listener?.(event));
  listener = undefined;
}

interface RoundWithQueue extends RoundToSimulate {
  /** Connects to the queue's real implementation. Undefined if `SimulatedQueue` is used. */
  connectProducer: ConnectQueueProducer | undefined;
}

async function runInVirtualTime(options: RoundWithQueue, onEvent: OnEvent): Promise<void> {
  const { round, arm, seed, startNs = 0 } = options;
  const random = randomStream(seed, "simulation", arm.name, round.round).float;
  await runWorld({ random, startNs, areTimersExact: options.areTimersExact }, (world) => {
    options.onWorld?.(world);
    return runRound(options, world, onEvent);
  });
}

type OnEvent = (event: HistoryEvent) => void;

async function runRound(
  { plan, round, arm, seed, startProcess, connectProducer }: RoundWithQueue,
  { time, network }: VirtualWorld,
  onEvent: OnEvent,
): Promise<void> {
  const { servers, proxy, topology } = await startServers(
    { time, network },
    { topology: plan.topology, faults: round.faults, proxied: plan.proxied, slowsFloods: plan.slowsFloods, seed },
  );
  const outside = new VirtualProcess("outside of all faults", time);
  const enforceFencing = plan.fencing === "on";
  const witness = new SimulatedEffectLog(outside, network, { enforceFencing });
  const model = new SimulatedQueue(outside, network, plan.visibilityMs);
  const ownQueueNode = connectProducer && plan.queueOn === "own" ? startQueueServer(time, network) : undefined;
  const producer = connectProducer?.(ownQueueNode ?? topology.nodes[0]!.direct, KEY_PREFIX) ?? model.producer;
  const mutex = arm.lock.name === MUTEX_SERVER ? await startMutexServer() : undefined;
  const lock = mutex ? { ...arm.lock, options: { ...arm.lock.options, address: mutex.address } } : arm.lock;
  const lockNodes = topology.clientNodes.map(({ address: { host, port, db } }) => ({
    host,
    port,
    db,
    ...sentinelAddress(topology.sentinelGroup),
  }));
  const { rounds: _, trials: __, ...settings } = plan;
  const assign = (worker: number, incarnation: number): WorkerAssignment => ({
    plan: settings,
    arm: { ...arm, lock },
    round: round.round,
    worker,
    incarnation,
    lockNodes,
    queueNode: ownQueueNode ?? lockNodes[0]!,
    witnessNode: lockNodes[0]!,
    keyPrefix: KEY_PREFIX,
    startedAtMonotonicNs: "0",
    journalFile: "",
  });
  const journalOf = (process: VirtualProcess, worker: number, incarnation?: number): Journal =>
    journalOn(process, onEvent, {
      round: round.round,
      arm: arm.name,
      worker,
      incarnation,
    });
  const queue = connectProducer ? undefined : model;
  const redirected = redirectToSimulatedRedis(network, lockNodes[0]!.port);
  const world = { time, network, redirected, queue, witness, startProcess, journalOf, addressOf };
  const workers = createRoundWorkers({
    count: plan.workers,
    assign,
    startProcess: (process) => startSimulatedWorker(process, world),
  });
  await workers.load();
  const { signal } = new AbortController();
  // Disable Node's listener leak warning, because every pending fault listens to this abort signal.
  setMaxListeners(0, signal);
  await Promise.race([
    workers.broken,
    runArmRound({
      plan,
      arm,
      round,
      workers,
      queue: plan.load.kind === "open" ? producer : undefined,
      witness: witness.reader,
      trace: plan.trace
        ? traceSimulatedRedisServers(servers.slice(0, topology.clientNodes.length), { harness: time.current, proxy })
        : undefined,
      readCounters: hasOnlyWorkloadCommands(plan) ? countCommands(servers) : undefined,
      startNs: 0n,
      journal: journalOf(time.current, 0),
      system: { nodes: topology.nodes, topology, network: proxy, measuresFailovers: !plan.excusesLimits },
      async answers() {},
      definitionOf: (name) => simulatedFault(name, servers),
      signal,
      waitUntil: (atNs) => new Promise((resolve) => void time.at(atNs, resolve)),
      onPhase() {},
    }),
  ]);
  await mutex?.close();
}

/**
 * Starts counting the simulated servers' commands. The returned function reads the counts without advancing virtual
 * time.
 */
function countCommands(servers: readonly SimulatedServer[]): () => Promise<ServerCounters> {
  const calls: Record<string, number> = {};
  for (const server of servers) {
    server.onCommand = ({ words }) => {
      const name = String(words[0]).toLowerCase();
      calls[name] = (calls[name] ?? 0) + 1;
    };
  }
  return async () => ({ calls: { ...calls } });
}

/** Starts a simulated Redis for the queue, which no fault affects. */
function startQueueServer(time: VirtualTime, network: VirtualNetwork): LockNode {
  const { port } = new SimulatedServer("queue", time, network);
  return { host: "127.0.0.1", port, db: 0 };
}

const addressOf = (worker: number) => sourceAddress(`client:${worker}`);

/** The packages whose own code started a timer that is still open. */
function packagesWithTimers({ timerOrigins }: VirtualProcess): string[] {
  const packages = [...timerOrigins].flatMap(
    ({ stack }) => /.*node_modules[\\/]((?:@[^\\/]+[\\/])?[^\\/]+)/.exec(stack)?.[1] ?? [],
  );
  return [...new Set(packages)].filter((name) => name !== "holdfast");
}

/**
 * Adds what only a simulation knows to an event: who left timers open, and for how long a grant was preceded by no
 * reply.
 */
function withSimulatedFacts({ op, phase, detail }: JournalEntry, process: VirtualProcess): HistoryEvent["detail"] {
  if (detail?.leftOpen) return { ...detail, leftBy: packagesWithTimers(process) };
  const silentForNs = process.time.nowNs - process.lastReceivedNs;
  return op === "acquire" && phase === "ok" && silentForNs > 0 ? { silentForNs, ...detail } : detail;
}

/** An unbuffered journal for a simulated process. It records nothing once the process has ended. */
function journalOn(
  process: VirtualProcess,
  onEvent: OnEvent,
  who: Pick<HistoryEvent, "round" | "arm" | "worker"> & { incarnation: number | undefined },
): Journal {
  let closed = false;
  const record: Journal["record"] = (entry, of = entry) => {
    if (closed || process.state === "ended") return;
    // List the fields explicitly, because object spread would take a tenth of the run time. A uniform object shape also
    // speeds up the checks.
    const event: Record<keyof HistoryEvent, unknown> = {
      atNs: entry.atNs ?? process.time.nowNs,
      round: who.round,
      arm: who.arm,
      worker: entry.worker ?? who.worker,
      incarnation: entry.incarnation ?? who.incarnation,
      op: entry.op,
      phase: entry.phase,
      outcome: entry.outcome,
      job: of.job,
      key: of.key,
      execution: of.execution,
      attempt: of.attempt,
      token: entry.token,
      fencingToken: entry.fencingToken,
      wallMs: entry.wallMs,
      validUntilMs: entry.validUntilMs,
      error: entry.error,
      detail: withSimulatedFacts(entry, process),
    };
    onEvent(event as unknown as HistoryEvent);
  };
  return {
    record,
    now: () => process.time.nowNs,
    recordJson: (fields, atNs) => record({ ...JSON.parse(`{${fields}}`), atNs }),
    flush() {},
    close() {
      closed = true;
    },
  };
}
