// Connects one round to real servers: its queues, effect logs, journals and command trace.

import { unlessAborted } from "../../core/waiting.ts";
import { type Journal, journalPath, openJournal } from "../../history/journal.ts";
import { startRedisCommandTrace, type TraceRecorder } from "../trace/node-trace.ts";
import { type ArmRoundPhase, type JobHandlerResources, type RoundCommandTrace, runArmRound } from "./arm-round.ts";
import { readEffectLog } from "./effect-log.ts";
import {
  loadQueueProducer,
  type PlannedArmRound,
  type PlannedJobHandler,
  planJobHandlers,
  type WorkerSetup,
} from "./planned-rounds.ts";
import { watchCpuUtilization } from "./processors.ts";
import type { RunServers } from "./run-servers.ts";
import { hasOnlyWorkloadCommands, readServerCounters } from "./server-counters.ts";
import { recordRestarts, watchStandstills } from "./unplanned.ts";
import type { RoundWorkers } from "./worker-process.ts";

export interface EarlyEnd {
  /** Aborts when the caller cancels the run, or when `breakOff` ends it after an error. */
  signal: AbortSignal;
  /** Ends the run early, for this reason. */
  breakOff(error: unknown): void;
}

interface RealRoundOptions extends WorkerSetup, EarlyEnd {
  workers: RoundWorkers;
  finishGraceMs?: number;
  onPhase(phase: ArmRoundPhase): void;
}

/** The orchestrator buffers its journal for this long, to leave processor time to the workers. */
const JOURNAL_AFTER_MS = 20;

export async function runRealRound(armRound: PlannedArmRound, options: RealRoundOptions): Promise<void> {
  const { servers, workers, signal, finishGraceMs, onPhase } = options;
  const { plan, round, arm } = armRound;
  const startNs = BigInt(options.startedAtMonotonicNs);
  const opened: JobHandlerResources[] = [];

  async function openHandler(handler: PlannedJobHandler): Promise<JobHandlerResources> {
    const connectProducer = plan.load.kind === "open" ? await loadQueueProducer(plan) : undefined;
    const connections = {
      round: handler.round,
      journal: openOrchestratorJournal(handler, options),
      queue: connectProducer?.(servers.queueNodes(plan).direct, handler.keyPrefix),
      witness: readEffectLog(handler.witnessNode),
    };
    opened.push(connections);
    await unlessAborted(signal, connections.witness.empty());
    return connections;
  }

  try {
    await unlessAborted(signal, workers.load());
    await unlessAborted(signal, servers.empty());
    const { main, companions } = planJobHandlers(armRound, options);
    const handler = await openHandler(main);
    const others = await Array.fromAsync(companions.values().map(openHandler));
    const usersNodes = plan.topology === "external" && arm.role === "lock" ? servers.topology.nodes : [];
    await recordRestarts(usersNodes, handler.journal);
    using _ = watchStandstills(opened.map(({ journal }) => journal));
    await runArmRound({
      ...handler,
      companions: others,
      plan,
      finishGraceMs,
      arm,
      workers,
      signal,
      onPhase,
      startNs,
      // A baseline sends no lock commands, and no check reads its trace.
      trace: plan.trace && arm.role === "lock" ? armRoundTrace(servers, startNs) : undefined,
      readCounters: hasOnlyWorkloadCommands(plan) ? () => readServerCounters(servers.topology.nodes) : undefined,
      watchProcessors: round.faults.length === 0 ? watchCpuUtilization : undefined,
      system: {
        nodes: servers.topology.nodes,
        topology: servers.topology,
        network: servers.network,
        measuresFailovers: true,
      },
      answers: () => servers.answers().then(() => recordRestarts(usersNodes, handler.journal)),
    });
  } finally {
    workers.kill();
    for (const { journal, witness, queue } of opened) {
      journal.close();
      witness.close();
      await queue?.close();
    }
  }
}

function openOrchestratorJournal(
  { round: { round }, arm, armIndex }: PlannedArmRound,
  { folder, startedAtMonotonicNs, breakOff }: RealRoundOptions,
): Journal {
  return openJournal({
    file: journalPath(folder, round, armIndex, "orchestrator"),
    startedAtMonotonicNs,
    round,
    arm: arm.name,
    worker: 0,
    writeAfterMs: JOURNAL_AFTER_MS,
    onFailure: breakOff,
  });
}

/** How long the end of a trace may wait for commands that are still being read, ms. */
const TRACE_END_MS = 2_000;

function armRoundTrace({ topology, ownersOf, proxyTraces }: RunServers, startNs: bigint): RoundCommandTrace {
  const { clientNodes, cluster } = topology;
  let recorder: Promise<TraceRecorder> | undefined;
  return {
    async start(templates, journal) {
      recorder = startRedisCommandTrace({
        nodes: cluster?.primaries ?? clientNodes,
        isCluster: cluster !== undefined,
        templates,
        journal,
        startNs,
        ownersOf,
        byProxy: proxyTraces,
      });
      await recorder;
    },
    async stop() {
      const begun = recorder;
      recorder = undefined;
      const running = await begun?.catch(() => undefined);
      await running?.stop(TRACE_END_MS);
    },
  };
}
