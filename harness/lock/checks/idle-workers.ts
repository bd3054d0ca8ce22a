import type { HistoryEvent, SampleDetail } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { formatNanoseconds } from "../../core/words.ts";
import {
  endOfRoundNs,
  estimateCpuWaitNs,
  faultAffectsWorker,
  interruptionsDuring,
  type TimeSpan,
  totalOverlapNs,
  workerOutageNs,
} from "../../history/fault-windows.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import { sum } from "../../statistics/sums.ts";
import type { Anomaly } from "./checker.ts";
import type { LockRound } from "./round.ts";

/** Finds workers that took no job for a long time, although jobs waited and the worker had room for them. */
export function findStuckWorkers({ index, plan, allowedWaitNs }: LockRound): Anomaly[] {
  return idleStretches(index, plan).flatMap((idle): Anomaly[] => {
    const lengthNs = idle.endNs - idle.startNs;
    if (lengthNs <= allowedWaitNs) return [];
    // The estimate also covers the waits of Redis and the proxy, which share the machine with the workers.
    const waitedNs = Math.max(measureOwnWaitNs(index, idle), STEPS_TO_TAKE_A_JOB * estimateCpuWaitNs(index, idle));
    const excusedNs = workerOutageNs(index, idle, idle.worker) + waitedNs;
    if (lengthNs <= allowedWaitNs + excusedNs) return [];
    return [
      {
        tag: "liveness: wedged worker",
        atNs: idle.endNs,
        executions: [],
        weight: lengthNs,
        message: () =>
          `Worker ${idle.worker} took no job for ${formatNanoseconds(lengthNs)} while jobs waited and it had free capacity.`,
        notes: () => [
          [idle.last, `the last recorded activity of worker ${idle.worker}`],
          [index.arrivals.get(idle.waitingJob)?.end, `${idle.waitingJob} waits in the queue`],
          [idle.next, "the stretch ends"],
        ],
      },
    ];
  });
}

/**
 * How often a worker needs a CPU to take one job: to poll the queue, read the reply, call acquire and record the event.
 */
const STEPS_TO_TAKE_A_JOB = 4;

/**
 * How long a worker waited for something that its lock does not control, in the samples that cover a stretch. That is
 * its wait for a CPU, which the kernel counts. A remote worker with an idle event loop also waits for the network, and
 * for the process that relays its connections.
 */
function measureOwnWaitNs({ samples, incarnations }: RoundIndex, { worker, startNs, endNs }: IdleStretch): number {
  const isRemote = incarnations.values().some((one) => one.worker === worker && one.clockErrorNs !== undefined);
  const own = samples.filter((sample) => sample.worker === worker && sample.atNs >= startNs);
  const lastCovering = own.findIndex(({ atNs }) => atNs >= endNs);
  const covering = lastCovering === -1 ? own : own.slice(0, lastCovering + 1);
  const totalMs = (field: keyof SampleDetail): number => sum(covering, ({ detail }) => Number(detail?.[field] ?? 0));
  return (totalMs("cpuWaitMs") + (isRemote ? totalMs("loopIdleMs") : 0)) * 1e6;
}

interface IdleStretch extends TimeSpan {
  worker: number;
  /** A job that waited in the queue while the worker was idle. */
  waitingJob: string;
  last: HistoryEvent | undefined;
  next: HistoryEvent | undefined;
}

/** An event that changes which jobs wait, or which workers have room for a job. */
type LoadChange = { atNs: number } & (
  | { kind: "arrived"; job: string }
  | { kind: "delivered"; worker: number; job: string | undefined; event: HistoryEvent }
  | { kind: "concluded" | "ready" | "gone"; worker: number; event: HistoryEvent }
);

interface WorkerState {
  alive: boolean;
  open: number;
  idleSinceNs?: number | undefined;
  last?: HistoryEvent;
}

function idleStretches(index: RoundIndex, plan: LockPlan): IdleStretch[] {
  const { concurrency } = plan;
  const stretches: IdleStretch[] = [];
  const workers = new Map<number, WorkerState>();
  const waiting = new Set<string>();
  const taken = new Set<string>();
  let waitingSinceNs = 0;

  const end = (worker: number, state: WorkerState, endNs: number, next?: HistoryEvent) => {
    const [waitingJob] = waiting;
    const startNs = Math.max(state.idleSinceNs ?? endNs, waitingSinceNs);
    if (waitingJob !== undefined && endNs > startNs) {
      stretches.push({ startNs, endNs, worker, waitingJob, last: state.last, next });
    }
  };
  for (const change of loadChangesOf(index, plan)) {
    const { atNs } = change;
    if (change.kind === "arrived") {
      // Do not count a job as waiting if it was already delivered, which can happen before the queue confirms it to the
      // producer.
      if (taken.has(change.job)) continue;
      if (waiting.size === 0) waitingSinceNs = atNs;
      waiting.add(change.job);
      continue;
    }
    const state = workers.get(change.worker) ?? { alive: false, open: 0 };
    workers.set(change.worker, state);
    end(change.worker, state, atNs, change.event);
    if (change.kind === "delivered" && change.job !== undefined) taken.add(change.job);
    if (change.kind === "delivered" && change.job !== undefined && waiting.has(change.job)) {
      // Taking the last queued job ends the other workers' idle periods, which count only while a job is waiting.
      if (waiting.size === 1) for (const [other, its] of workers) if (its !== state) end(other, its, atNs);
      waiting.delete(change.job);
    }
    if (change.kind === "delivered") state.open += 1;
    if (change.kind === "concluded") state.open -= 1;
    if (change.kind === "ready" || change.kind === "gone") [state.alive, state.open] = [change.kind === "ready", 0];
    state.idleSinceNs = state.alive && state.open < concurrency ? atNs : undefined;
    state.last = change.event;
  }
  for (const [worker, state] of workers) end(worker, state, endOfRoundNs(index));
  return stretches;
}

function loadChangesOf(index: RoundIndex, plan: LockPlan): LoadChange[] {
  const changes: LoadChange[] = [];
  for (const { job, sinceNs } of jobsInTheQueue(index, plan)) changes.push({ atNs: sinceNs, kind: "arrived", job });
  for (const { deliver, job, worker, last, acquires, releases } of index.executions.values()) {
    if (!deliver) continue;
    changes.push({ atNs: deliver.atNs, kind: "delivered", worker, job, event: deliver });
    // A job execution that never finished its last call, or never released its lock, counts as running until the round
    // ends.
    const isAtWork = releases.length === 0 && acquires.some(({ end }) => end?.phase === "ok");
    if (last.phase !== "invoke" && !isAtWork) changes.push({ atNs: last.atNs, kind: "concluded", worker, event: last });
  }
  for (const { worker, ready, stopping, ended } of index.incarnations.values()) {
    const gone = stopping ?? ended;
    if (ready) changes.push({ atNs: ready.atNs, kind: "ready", worker, event: ready });
    if (gone) changes.push({ atNs: gone.atNs, kind: "gone", worker, event: gone });
  }
  return changes.sort((a, b) => a.atNs - b.atNs);
}

/** A job that any worker could have taken, from `sinceNs` until its first delivery. */
interface QueuedJob {
  job: string;
  sinceNs: number;
}

/**
 * The jobs that any worker could surely have taken. A queue gives a job to one worker, and hides it from the others
 * until the visibility timeout. The history only shows this if the worker records it. So these jobs are excluded:
 * - a job whose first recorded delivery is not its first one: the first worker ended before it could record it;
 * - a job whose first worker was held up by a fault meanwhile: it may have had the job all the time;
 * - any delivered job on BullMQ, whose Worker fetches up to `concurrency` jobs, one round trip each, before it starts
 *   the first.
 *
 * A job without any recorded delivery may be hidden, too, but only until the visibility timeout.
 */
function jobsInTheQueue(index: RoundIndex, { visibilityMs, queue }: LockPlan): QueuedJob[] {
  const first = firstDeliveries(index);
  return [...index.arrivals].flatMap(([job, { end }]): QueuedJob[] => {
    if (end?.phase !== "ok") return [];
    const delivery = first.get(job);
    if (!delivery) return [{ job, sinceNs: end.atNs + visibilityMs * 1e6 }];
    if (queue.name === "bullmq") return [];
    if ((delivery.attempt ?? 1) > 1 || delivery.outcome === "redelivered") return [];
    const wait = { startNs: end.atNs, endNs: delivery.atNs };
    const held = interruptionsDuring(index)(wait).filter((window) => faultAffectsWorker(window, delivery.worker));
    return totalOverlapNs(wait, held) > 0 ? [] : [{ job, sinceNs: end.atNs }];
  });
}

function firstDeliveries(index: RoundIndex): Map<string, HistoryEvent> {
  const first = new Map<string, HistoryEvent>();
  for (const { job, deliver } of index.executions.values()) {
    if (job === undefined || !deliver) continue;
    const known = first.get(job);
    if (!known || deliver.atNs < known.atNs) first.set(job, deliver);
  }
  return first;
}
