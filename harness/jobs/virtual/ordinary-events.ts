// The workload for races that need no fault. A single worker starts, does two jobs and then idles, so that neither a
// second worker nor a later job can cover up its mistake. A schedule holds one step of the worker or of the `--start`
// command, and meanwhile adds a job, starts the other workers, or both. The same workload without a held step is the
// control run, from whose commands `search/held-steps.ts` chooses the steps.

import type { OrdinaryEvent } from "../../contracts/command-fault.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { AlternativeWorkload } from "../../search/observed.ts";
import { waitUntil } from "../../service/clock.ts";
import { findTimetable, listRoles, listWorkers } from "../../service/plan.ts";
import type { Service } from "../../service/virtual/service.ts";
import type { Actor } from "../../simulation/scene/actor.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import type { JobRecord } from "../judge/record.ts";
import { createsOwnJobs, type TrialTestbed } from "../trial/trial-testbed.ts";
import { listOrdinaryEvents } from "./causes.ts";
import { NO_PROGRESS_TIMEOUT_MS, startWorkers, stopWorkers } from "./simulated-testbed.ts";

export const SINGLE_WORKER_WORKLOAD = "single worker";

/** The second job finds the state that the first has left, and arrives in another phase of the worker's polling. */
const JOBS = 2;
/** How long the worker idles after its jobs, so that a background loop that runs once a minute is seen. */
const IDLE_MS = 65_000;
/**
 * The longest that a held step waits for its event. A longer hold could expire a lease, and would then be a fault. Only
 * a replay on real processes needs seconds, to start a process.
 */
const EVENT_TIMEOUT_MS = { virtual: 200, real: 5_000 };
const EVENT_POLL_MS = 2;
/** How long a worker that has just connected gets to register and take a waiting job. */
const FIRST_JOB_MS = 20;

/** Offers the workload to the search, if Holdfast adds the program's jobs and sees their effects. */
export function listSingleWorkerWorkload(service: Service): AlternativeWorkload[] {
  if (createsOwnJobs(service) || findTimetable(service.plan) || !service.plan.effects) return [];
  const hasSpare = listSpareWorkers(service).length > 0;
  const events: OrdinaryEvent[] = hasSpare ? ["add-job", "start-worker", "start-busy-worker"] : ["add-job"];
  return [{ name: SINGLE_WORKER_WORKLOAD, aimsAt: "steps", events }];
}

/** All workers except the first of each role. */
const listSpareWorkers = ({ plan, workers }: Service): Actor[] =>
  listRoles(plan).flatMap((role) => role.workers.slice(1).map((worker) => workers[worker - 1]!));

/**
 * Runs the workload. Resolves with true if a step was held, so that there is something to judge. All workers are then
 * running again.
 */
export async function runSingleWorker(service: Service, testbed: TrialTestbed): Promise<boolean> {
  const { sim, plan, clock, load, workers } = service;
  const { faults, traffic } = service.place.scene;
  const spares = listSpareWorkers(service);
  const active = workers.filter((actor) => !spares.includes(actor));
  const isIdle = (): boolean => load.pending() === 0 && !testbed.ledger().some(lacksEffect);
  const jobTimeoutMs = Math.max(plan.recoverWithinMs ?? NO_PROGRESS_TIMEOUT_MS, 4 * service.paceMs);
  faults.onEvent = (event) => causeEvent(service, event, spares);
  traffic.targetsSpared = true;

  await stopWorkers(service, listWorkers(plan), "so that a single worker can be tested");
  await sim.run(async () => {
    service.startedMs = clock.nowMs();
    await startAndAwait(service, active);
    // Queues often derive keys from the time. An added job collides with the first one only if both arrive within the
    // same second.
    await clock.sleep(1_000 - (Date.now() % 1_000));
    for (let job = 0; job < JOBS && !service.hasHadFaults && isIdle(); job++) {
      await load.add(1);
      await waitUntil(clock, () => isIdle() || service.hasHadFaults, jobTimeoutMs);
    }
    await waitUntil(clock, () => service.hasHadFaults, IDLE_MS);
    await waitUntil(clock, () => !faults.isHoldingStep);
  });

  if (!service.hasHadFaults) {
    // If a single worker cannot do the jobs, as with a sharded queue, a failure would say nothing about a held step.
    if (!isIdle() || testbed.ledger().some(isRepeated)) traffic.forgetCommands();
    return false;
  }
  await waitUntil(clock, isIdle, jobTimeoutMs);
  if (!isIdle()) await checkForMissedWakeUp(service, testbed, jobTimeoutMs);
  const stopped = spares.filter(({ isExpected }) => !isExpected);
  await startAndAwait(service, stopped);
  return true;
}

async function startAndAwait(service: Service, workers: readonly Actor[]): Promise<void> {
  for (const actor of workers) actor.hasReachedRedis = false;
  startWorkers({ workers });
  await service.awaitStart();
}

/** Resolves once the job is in the queue, and the new workers have sent their first commands. */
async function causeEvent(service: Service, event: OrdinaryEvent, spares: readonly Actor[]): Promise<void> {
  const { stage, traffic } = service.place.scene;
  const clock = { ...service.clock, pollAfterMs: () => EVENT_POLL_MS };
  const timeoutMs = stage.countEvents ? EVENT_TIMEOUT_MS.virtual : EVENT_TIMEOUT_MS.real;
  if (event !== "start-worker") {
    await service.load.add(1);
    await waitUntil(clock, () => service.load.pending() === 0, timeoutMs);
  }
  if (event === "add-job") return;
  const startMs = clock.nowMs();
  const hasConnected = (actor: Actor): boolean =>
    [...traffic.uses].some(([link, { openedMs }]) => link.actor === actor && openedMs >= startMs);
  startWorkers({ workers: spares });
  await waitUntil(clock, () => spares.every(hasConnected), timeoutMs);
  if (event === "start-busy-worker") await clock.sleep(FIRST_JOB_MS);
}

/**
 * Reports a job that waited beside an idle worker until the next job arrived. The usual recovery check would not
 * notice, because its own jobs wake the worker.
 */
async function checkForMissedWakeUp(service: Service, { ledger }: TrialTestbed, waitedMs: number): Promise<void> {
  const { clock, load, paceMs } = service;
  const { scene } = service.place;
  const before = ledger();
  // Identify a job by its position in the ledger. It may have no name, and it takes the name of its effect once it has
  // run.
  function findWoken(): JobRecord | undefined {
    const now = ledger();
    return before.find((job, index) => lacksEffect(job) && !lacksEffect(now[index]!));
  }
  await load.add(1);
  await waitUntil(clock, () => findWoken() !== undefined, 1_000 + 2 * paceMs);
  const woken = findWoken();
  if (!woken) return;
  const label = woken.name === undefined ? "A job" : `Job ${woken.name}`;
  scene.violateUnlessKnown({
    property: "recovery",
    message: `${label} waited in the queue for over ${formatMilliseconds(waitedMs)}, and ran only when the next job arrived.\n${SINGLE_WORKER_NOTE}`,
    atMs: clock.nowMs(),
    span: { fromMs: service.startedMs, untilMs: clock.nowMs() },
    causes: listOrdinaryEvents(service),
  });
}

export const SINGLE_WORKER_NOTE = "This race condition needs no fault. The test began with a single running worker.";
