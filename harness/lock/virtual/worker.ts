import { type ArmedTrigger, createTriggers, type TriggerLine, type Triggers } from "../../faults/triggers.ts";
import type { Journal } from "../../history/journal.ts";
import type { VirtualNetwork } from "../../simulation/net/network.ts";
import type { VirtualProcess, VirtualTime } from "../../simulation/time/virtual-time.ts";
import { watchRedisAddresses } from "../call/own-address.ts";
import type { RedirectedProcesses } from "../call/redirect-virtual.ts";
import { hostNameOf } from "../host-name.ts";
import type { WorkerExit } from "../messages.ts";
import { WorkerModuleError, type WorkerProcess, type WorkerProcessOptions } from "../run/worker-process.ts";
import { inferKeyTemplates, type KeyTemplate } from "../trace/key-templates.ts";
import { runClosedLoopLoad } from "../worker/closed-loop.ts";
import { type ConnectedWorker, connectWorker, type WorkloadModules } from "../worker/connected-worker.ts";
import { describeLockForChecks, smokeTestLock } from "../worker/lock-worker.ts";
import type { SimulatedEffectLog } from "./effect-log.ts";
import { IsolatedVirtualProcess } from "./hosted-process.ts";
import type { SimulatedQueue } from "./queue.ts";

/**
 * Loads the modules for a new process of a worker, and runs inside that process. Use the same function for all rounds
 * of one lock.
 */
export type LoadWorkerModules = (worker: number) => WorkloadModules | Promise<WorkloadModules>;

/** What the workers of a simulation share. */
export interface SimulatedWorkerEnvironment {
  time: VirtualTime;
  network: VirtualNetwork;
  redirected: RedirectedProcesses;
  /** The simulated queue. If undefined, workers use the queue module that they loaded. */
  queue: SimulatedQueue | undefined;
  witness: SimulatedEffectLog;
  startProcess: LoadWorkerModules;
  journalOf(process: VirtualProcess, worker: number, incarnation: number): Journal;
  /** The address by which the fault proxy knows the worker's connections. */
  addressOf(worker: number): string;
}

/**
 * The simulated delay of the message that tells a worker to block its event loop. As in a real run, the job has started
 * by then.
 */
const MESSAGE_NS = 1e6;

/** A worker of the simulation: the same code as in a worker's own process, in a process of virtual time. */
export function startSimulatedWorker(
  { assignment, onTrigger, onBreach }: Pick<WorkerProcessOptions, "assignment" | "onTrigger" | "onBreach">,
  world: SimulatedWorkerEnvironment,
): WorkerProcess {
  const { time, network, queue, witness, startProcess } = world;
  const { worker, incarnation } = assignment;
  const orchestrator = time.current;
  const process = new IsolatedVirtualProcess(
    `worker:${worker}`,
    time,
    hostNameOf(assignment.plan, worker),
    world.addressOf(worker),
  );
  process.originsToNote = 50;
  const breach = (message: string) => time.at(time.nowNs, () => onBreach(new WorkerModuleError(message)), orchestrator);
  world.redirected.set(
    process,
    watchRedisAddresses(assignment.arm.lock.path, (reason) => breach(`${reason}.`)),
  );
  let connected: ConnectedWorker | undefined;
  let tellExit: (exit: WorkerExit) => void = () => {};
  const exited = new Promise<WorkerExit>((resolve) => {
    tellExit = (exit) => time.at(time.nowNs, () => resolve(exit), orchestrator);
  });
  const end = (exit: Partial<WorkerExit>) => {
    if (process.state === "ended") return;
    process.end();
    tellExit({ code: undefined, signal: undefined, stderr: "", ...exit });
  };
  process.onCrash = (error) => end({ code: 1, stderr: String(error) });
  /** Rejects if the process exits first, since a killed process never answers. */
  const unlessEnded = <Value>(answer: Promise<Value>): Promise<Value> =>
    Promise.race([
      answer,
      exited.then(({ signal, stderr }): never => {
        throw new Error(
          `${process.name} exited during startup while testing ${assignment.arm.lock.path}: ${signal ?? stderr}`,
        );
      }),
    ]);
  const toRefusal = (error: unknown) => {
    throw new WorkerModuleError(error instanceof Error ? error.message : String(error));
  };

  async function connect(): Promise<readonly KeyTemplate[] | null> {
    const workloads = await startProcess(worker);
    const journal = world.journalOf(process, worker, incarnation);
    process.onConfusedClient = (confusedClient) =>
      journal.record({ op: "sample", phase: "info", detail: { confusedClient } });
    connected = await connectWorker(
      assignment,
      queue ? { ...workloads, createConsumer: queue.createConsumer } : workloads,
      {
        clock: { now: () => process.wallMs(), change: (change) => process.changeClock(change), uninstall() {} },
        journal,
        triggers: stoppingTriggers(process, (line) => time.at(time.nowNs, () => onTrigger(line), orchestrator)),
        connectEffectLog: () => witness.connect(),
        startSampling: () => () => {},
        breach: ({ message }) => breach(message),
      },
    );
    const { lock } = connected;
    const detail = knownFacts.getOrInsertComputed(startProcess, () => ({
      simulated: true as const,
      ...describeLockForChecks(lock),
    }));
    journal.record({ op: "worker", phase: "info", outcome: "ready", detail });
    return worker === 1 ? (inferKeyTemplates(lock) ?? null) : null;
  }

  function takeJobs(triggers: readonly ArmedTrigger[]): Promise<void> | void {
    const { load } = assignment.plan;
    return connected && (load.kind === "max" ? runClosedLoopLoad(connected, load) : connected.takeJobs(triggers));
  }

  async function close(): Promise<void> {
    await connected?.close();
    end({ code: 0 });
  }

  return {
    pid: undefined,
    assignment,
    exited,
    name: process.name,
    loaded: Promise.resolve(),
    connect: () => unlessEnded(network.ask(process, connect)).catch(toRefusal),
    tryLock: () =>
      unlessEnded(network.ask(process, () => smokeTestLock((connected as ConnectedWorker).lock, assignment))).catch(
        toRefusal,
      ),
    takeJobs: (triggers) => unlessEnded(network.ask(process, () => takeJobs(triggers))).catch(() => {}),
    async stop() {
      process.stop();
    },
    async resume() {
      process.resume();
      await unlessEnded(network.ask(process, () => {})).catch(() => {});
    },
    async setClock(change) {
      process.changeClock(change);
    },
    async setCpuLoad() {
      throw new Error("CPU contention cannot be simulated");
    },
    async block(durationMs) {
      const startNs = time.nowNs + MESSAGE_NS;
      time.at(startNs, () => process.stop(), orchestrator);
      time.at(startNs + durationMs * 1e6, () => process.resume(), orchestrator);
    },
    async finish() {
      network.ask(process, close).catch(process.onCrash);
      await exited;
    },
    kill: () => end({ signal: "SIGKILL" }),
    terminate(graceMs) {
      process.resume();
      network.ask(process, close).catch(process.onCrash);
      time.at(time.nowNs + graceMs * 1e6, () => end({ signal: "SIGKILL" }), orchestrator);
    },
  };
}

/**
 * Caches each lock's capabilities and key collisions, which are slow to compute. One lock may run in thousands of
 * plans.
 */
const knownFacts = new WeakMap<LoadWorkerModules, ReturnType<typeof describeLockForChecks> & { simulated: true }>();

/**
 * Creates the hooks by which a simulated worker triggers faults at events such as acquiring a lock. If the fault pauses
 * the worker, its code waits there until it is resumed.
 */
function stoppingTriggers(process: VirtualProcess, tell: (line: TriggerLine) => void): Triggers {
  const triggers = createTriggers(
    (line) => tell(JSON.parse(line) as TriggerLine),
    () => process.stop(),
  );
  return {
    arm: triggers.arm,
    happened(event, atNs, key) {
      triggers.happened(event, atNs, key);
      return process.state === "stopped" ? process.resumed() : undefined;
    },
  };
}
