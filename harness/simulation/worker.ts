import type { CreateLock, Lock } from "../contracts/lock-adapter.ts";
import type { Journal } from "../lock/journal.ts";
import {
  type ArmedTrigger,
  createTriggers,
  type TriggerLine,
  type Triggers,
  type WorkerExit,
} from "../lock/messages.ts";
import type { WorkerProcess, WorkerProcessOptions } from "../lock/run/worker-process.ts";
import { WorkerRefusal } from "../lock/run/worker-process.ts";
import type { KeyTemplate } from "../lock/trace/key-templates.ts";
import { type ConnectedWorker, connectWorker, runSaturation } from "../lock/worker/connected-worker.ts";
import { findKeyTemplates, lockFactsOf, tryLock, type Workloads } from "../lock/worker/lock-worker.ts";
import { firstCopyOf, type ProcessWorkloads } from "./load-copies.ts";
import type { SimulatedQueue } from "./queue.ts";
import type { VirtualNetwork } from "./sockets.ts";
import { VirtualProcess, type VirtualTime } from "./virtual-time.ts";
import type { SimulatedWitness } from "./witness.ts";

/** What the workers of a simulation share. */
export interface WorkerWorld {
  time: VirtualTime;
  network: VirtualNetwork;
  /** Undefined: workers use the queue that they have loaded. */
  queue: SimulatedQueue | undefined;
  witness: SimulatedWitness;
  /** The modules of one process of this worker. Each process has its own module state. */
  workloadsOf(worker: number, incarnation: number): ProcessWorkloads;
  journalOf(process: VirtualProcess, worker: number, incarnation: number): Journal;
  /** The address by which the fault proxy knows the worker's connections. */
  addressOf(worker: number): string;
}

/**
 * A real worker blocks its event loop only after the orchestrator's message has arrived, which takes this long. Its job
 * has begun by then.
 */
const MESSAGE_NS = 1e6;

/** A worker of the simulation: the same code as in a worker's own process, in a process of virtual time. */
export function startSimulatedWorker(
  { assignment, onTrigger, onBreach }: Pick<WorkerProcessOptions, "assignment" | "onTrigger" | "onBreach">,
  world: WorkerWorld,
): WorkerProcess {
  const { time, network, queue, witness } = world;
  const { worker, incarnation } = assignment;
  const orchestrator = time.current;
  const process = new VirtualProcess(`worker:${worker}`, time, world.addressOf(worker));
  const workloads = world.workloadsOf(worker, incarnation);
  process.scope = workloads.scope;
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
  /** A process that is killed never answers. */
  const unlessEnded = <Value>(answer: Promise<Value>): Promise<Value> =>
    Promise.race([
      answer,
      exited.then((): never => {
        throw new Error(`${process.name} ended`);
      }),
    ]);
  const toRefusal = (error: unknown) => {
    throw new WorkerRefusal(error instanceof Error ? error.message : String(error));
  };

  async function connect(): Promise<readonly KeyTemplate[] | null> {
    const journal = world.journalOf(process, worker, incarnation);
    connected = await connectWorker(
      assignment,
      queue ? { ...workloads, createConsumer: queue.createConsumer } : workloads,
      {
        clock: { now: () => process.wallMs(), change: (change) => process.changeClock(change), uninstall() {} },
        journal,
        triggers: stoppingTriggers(process, (line) => time.at(time.nowNs, () => onTrigger(line), orchestrator)),
        connectWitness: () => witness.connect(),
        startSampling: () => () => {},
        breach: ({ message }) => time.at(time.nowNs, () => onBreach(new WorkerRefusal(message)), orchestrator),
      },
    );
    journal.record({ op: "worker", phase: "info", outcome: "ready", detail: factsOnce(workloads, connected.lock) });
    // The key names that are found for the first worker are used for all.
    return assignment.plan.trace && worker === 1 ? await keysOnce(workloads, connected.lock, assignment) : null;
  }

  function takeJobs(triggers: readonly ArmedTrigger[]): Promise<void> | void {
    const { load } = assignment.plan;
    return connected && (load.kind === "max" ? runSaturation(connected, load) : connected.takeJobs(triggers));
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
      unlessEnded(network.ask(process, () => tryLock((connected as ConnectedWorker).lock, assignment))).catch(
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
      throw new Error("a simulation has no processor that threads could share");
    },
    async block(durationMs) {
      const startNs = time.nowNs + MESSAGE_NS;
      time.at(startNs, () => process.stop(), orchestrator);
      time.at(startNs + durationMs * 1e6, () => process.resume(), orchestrator);
    },
    async finish() {
      void network.ask(process, close);
      await exited;
    },
    kill: () => end({ signal: "SIGKILL" }),
    terminate(graceMs) {
      process.resume();
      void network.ask(process, close);
      time.at(time.nowNs + graceMs * 1e6, () => end({ signal: "SIGKILL" }), orchestrator);
    },
  };
}

/** Finds the facts of a lock only once. They are the same for each lock of a module, and take long to find. */
function factsOnce({ createLock }: Workloads, lock: Lock): Facts {
  let facts = knownFacts.get(firstCopyOf(createLock));
  if (!facts) {
    facts = { simulated: true, ...lockFactsOf(lock) };
    knownFacts.set(firstCopyOf(createLock), facts);
  }
  return facts;
}

/** Searches for the key names of a lock only once, since many plans may be played with it. */
async function keysOnce({ createLock }: Workloads, lock: Lock, assignment: WorkerProcess["assignment"]) {
  const first = firstCopyOf(createLock);
  if (!knownKeys.has(first)) knownKeys.set(first, await findKeyTemplates(lock, assignment));
  return knownKeys.get(first) ?? null;
}

export const areKeysKnown = ({ createLock }: Workloads): boolean => knownKeys.has(firstCopyOf(createLock));

const knownKeys = new WeakMap<CreateLock, KeyTemplate[] | null>();
type Facts = ReturnType<typeof lockFactsOf> & { simulated: true };
const knownFacts = new WeakMap<CreateLock, Facts>();

/** A worker that stops itself at a trigger goes no further in its code until it is resumed. */
function stoppingTriggers(process: VirtualProcess, tell: (line: TriggerLine) => void): Triggers {
  const triggers = createTriggers(
    (line) => tell(JSON.parse(line) as TriggerLine),
    () => process.stop(),
  );
  return {
    arm: triggers.arm,
    happened(event, atNs) {
      triggers.happened(event, atNs);
      return process.state === "stopped" ? process.resumed() : undefined;
    },
  };
}
